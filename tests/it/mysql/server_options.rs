//! MySQL shards with settings that are common on production servers.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::wait::eventually;
use crate::operation::server_options::{
    check_database_collation, check_gather_with_forced_primary_keys, run,
};
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn mysql_server_settings_do_not_change_results() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-options");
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
    let proxy = ProxyProcess::start("mysql-options-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    check_database_collation(&mut c, &mut second).await;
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
    check_gather_with_forced_primary_keys(&mut c).await;
}

#[tokio::test]
async fn ddl_works_with_sql_require_primary_key() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-keys");
    let keys = ["--sql-require-primary-key=1"];
    let servers = [
        MySql::start(&dir, &keys).await,
        MySql::start(&dir, &keys).await,
    ];
    let proxy = ProxyProcess::start("mysql-keys-proxy", &servers.each_ref().map(shard), &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    crate::schema_change::create_select::check_definitions(&mut c).await;
    for option in [
        "TABLESPACE innodb_system",
        "COMPRESSION 'zlib'",
        "ENCRYPTION 'N'",
    ] {
        let sql = format!("CREATE TABLE special (PRIMARY KEY (k)) {option} SELECT * FROM u");
        assert_eq!(error_of(&mut c, &sql).await.0, 1235, "{sql}");
    }
    run(&mut c, &["ALTER TABLE u MODIFY k BIGINT NOT NULL"]).await;
    let set = async |sql: &str| {
        for server in &servers {
            run(&mut connect(server.port).await, &[sql]).await;
        }
    };
    set("SET GLOBAL sql_generate_invisible_primary_key = 1").await;
    let widened = [
        "CREATE TABLE counted (k INT AUTO_INCREMENT PRIMARY KEY) SHARD BY HASH (k)",
        "ALTER TABLE counted MODIFY k BIGINT NOT NULL AUTO_INCREMENT",
        "CREATE TABLE keyless (k INT NOT NULL) SHARD BY HASH (k)",
        "ALTER TABLE keyless MODIFY k BIGINT NOT NULL",
    ];
    run(&mut c, &widened).await;
    // A session that has used temporary tables ends with the connection that held them.
    let database: Option<String> = c.query_first("SELECT DATABASE()").await.unwrap();
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    run(&mut c, &[&format!("USE {}", database.unwrap())]).await;
    set("SET GLOBAL show_gipk_in_create_table_and_information_schema = 0").await;
    eventually("the proxy notices the setting", async || {
        c.query_drop("SELECT * FROM u").await.is_err()
    })
    .await;
    let (_, text) = error_of(&mut c, "SELECT * FROM u").await;
    assert!(text.contains("show_gipk"), "{text}");
}
