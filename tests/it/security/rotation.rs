//! Proxies with old and new secrets serve side by side. `ha::rotation` follows the whole procedure.

use super::logins::{PASSWORD, users};
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{Netns, ProxyProcess, Server};
use crate::harness::meta_node::MetaNodes;
use crate::harness::temp_dir::secret_file;
use crate::operation::server_options::run;
use crate::operation::shardctl::ctl_at;

const OLD: &str = "the-token-before-the-rotation";
const NEW: &str = "the-token-after-the-rotation";

#[tokio::test]
async fn old_and_new_secrets_work_side_by_side() {
    let server = BareServer::start("rotation-server");
    let accounts = [
        "CREATE USER earlier@'%' IDENTIFIED BY 'p'",
        "CREATE USER later@'%' IDENTIFIED VIA mysql_native_password USING PASSWORD('other') \
         OR mysql_native_password USING PASSWORD('p')",
        "GRANT ALL ON *.* TO earlier@'%', later@'%' WITH GRANT OPTION",
    ];
    run(&mut connect(server.port).await, &accounts).await;
    let mut nodes = MetaNodes::new(1, false);
    std::fs::remove_file(nodes.dir.join("cluster.token")).unwrap();
    secret_file(&nodes.dir, "cluster.token", &format!("{OLD}\n{NEW}\n"));
    nodes.start(1).await;
    nodes.init(&[1]);
    let old = secret_file(&nodes.dir, "old.token", OLD);
    let both = secret_file(&nodes.dir, "both.token", &format!("{NEW}\n{OLD}\n"));
    let start = |user: &'static str, token_file: &str| {
        let servers = [Server {
            port: server.port,
            user,
            password: "p",
            manages: true,
        }];
        let meta = format!(
            "endpoints = ['{}']\ntoken_file = '{token_file}'\ndir = '{}/{user}'\n",
            nodes.address(1),
            nodes.dir.display()
        );
        let settings = [
            ("SHARDWRIGHT_ADMIN__TOKEN_FILE", token_file),
            ("SHARDWRIGHT_PROXY__NAME", user),
        ];
        let name = format!("rotation-{user}");
        ProxyProcess::start_at(&Netns::LOCAL, &name, &servers, &users(), &meta, &settings)
    };

    let earlier = start("earlier", &old);
    let schema = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.t (n INT)",
        // This user's account needs the temporary role and the database's roles too.
        "CREATE USER app IDENTIFIED BY 'p'",
        "GRANT SELECT, INSERT ON shop.t TO app",
    ];
    run(
        &mut connect_as(earlier.port, "native", PASSWORD).await,
        &schema,
    )
    .await;
    let insert = ["INSERT INTO shop.t VALUES (1)"];
    let mut session = connect_as(earlier.port, "app", "p").await;
    run(&mut session, &insert).await;

    let later = start("later", &both);
    run(&mut connect_as(later.port, "app", "p").await, &insert).await;
    run(&mut session, &insert).await;

    let accepts = |proxy: &ProxyProcess, token_file: &str| {
        ctl_at(proxy.admin, &["--token-file", token_file, "shard", "list"]).0 == 0
    };
    assert!(accepts(&later, &old));
    assert!(accepts(&later, &both));
    assert!(
        !accepts(&earlier, &both),
        "shardctl sends only the first token"
    );
}
