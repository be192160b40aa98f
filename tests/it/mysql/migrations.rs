//! Migrations on MySQL. The MariaDB test covers the second proxy.

use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::operation::shardctl::ctl_at;
use crate::schema_change::migrations::{LONG_PAUSE, check_migrations};
use crate::security::logins::{PASSWORD, users};

#[tokio::test]
async fn migrations_leave_correct_results() {
    let dir = TestDir::new("mysql-migrations");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards = servers.each_ref().map(shard);
    let token = dir.join("token");
    meta_client::token::read_or_create(&token).unwrap();
    let token = token.to_str().unwrap();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", token)];
    let proxy = ProxyProcess::start_with_env("mysql-migrations-proxy", &shards, &users(), &open);
    let [name, value] = LONG_PAUSE;
    let (code, output) = ctl_at(
        proxy.admin,
        &["settings", "set", name, value, "--token-file", token],
    );
    assert_eq!(code, 0, "{output}");
    check_migrations(async |_: usize| connect_as(proxy.port, "sha2", PASSWORD).await).await;
}
