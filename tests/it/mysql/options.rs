//! MySQL shards with settings that production servers have.

use super::{MySql, shard};
use crate::cluster::{connect, connect_as, error_of};
use crate::configured::Configured;
use crate::logins::{PASSWORD, users};
use crate::server_options::{copies_need_no_primary_key, databases_have_one_default, run};

#[tokio::test]
async fn settings_of_mysql_servers_change_no_answer() {
    let dir = crate::folder::Folder::new("mysql-options");
    let keys = "--sql-require-primary-key=1";
    let servers = [
        MySql::start(&dir, &[keys]).await,
        MySql::start(&dir, &[keys]).await,
    ];
    let mut second = connect(servers[1].port).await;
    let others = [
        "SET GLOBAL collation_server = utf8mb4_bin",
        "SET GLOBAL default_collation_for_utf8mb4 = utf8mb4_general_ci",
    ];
    run(&mut second, &others).await;
    let shards = servers.each_ref().map(shard);
    let proxy = Configured::start("mysql-options-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    databases_have_one_default(&mut c, &mut second).await;
    for sql in [
        "CREATE TABLE u (id INT PRIMARY KEY, s TEXT) CHARSET = utf8mb4 SHARD BY HASH (id)",
        "ALTER TABLE t ADD x TEXT CHARACTER SET utf8mb4",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && text.contains("utf8mb4_general_ci on another"),
            "{text}"
        );
    }
    let named =
        "ALTER TABLE t ADD x TEXT CHARSET utf8mb4 COLLATE utf8mb4_bin, ADD y TEXT CHARSET latin1";
    run(&mut c, &[named]).await;
    copies_need_no_primary_key(&mut c).await;
}
