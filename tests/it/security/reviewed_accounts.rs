//! What a DBA does with accounts before a security review: list them, dump with them, and recreate them.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_cluster;
use crate::security::logins::{PASSWORD, users};
use crate::security::users::{column, databases, log_in};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        c.query_drop(*sql).await.expect(sql);
    }
}

#[tokio::test]
async fn login_options_and_privileges_can_be_listed() {
    let mut root = databases(&["rv_listed"]).await;
    let create = "CREATE USER `listed`@`10.%` REQUIRE SSL PASSWORD EXPIRE INTERVAL 90 DAY ACCOUNT LOCK \
                  FAILED_LOGIN_ATTEMPTS 5 PASSWORD_LOCK_TIME UNBOUNDED";
    let grant = "GRANT SELECT, UPDATE ON rv_listed.h TO listed@'10.%' WITH GRANT OPTION";
    let watcher = "CREATE USER rv_watcher IDENTIFIED BY 'p'; GRANT PROCESS ON *.* TO rv_watcher";
    run(&mut root, &[create, grant, watcher]).await;
    let show = "SHOW CREATE USER listed@'10.%'";
    assert_eq!(column(&mut root, show, 0).await, [create]);
    assert_eq!(
        error_of(&mut root, "SHOW CREATE USER nobody_listed")
            .await
            .0,
        1396
    );
    let granted = "SELECT CONCAT_WS(' ', GRANTEE, TABLE_NAME, PRIVILEGE_TYPE, IS_GRANTABLE) \
                   FROM information_schema.table_privileges WHERE TABLE_SCHEMA = 'rv_listed' ORDER BY 1";
    let wanted = [
        "'listed'@'10.%' h SELECT YES",
        "'listed'@'10.%' h UPDATE YES",
    ];
    assert_eq!(column(&mut root, granted, 0).await, wanted);

    let mut watcher = connect_as(ctl_cluster().port, "rv_watcher", "p").await;
    assert_eq!(error_of(&mut watcher, show).await.0, 1044);
    assert!(column(&mut watcher, granted, 0).await.is_empty());
    let global = "SELECT CONCAT(GRANTEE, PRIVILEGE_TYPE) FROM information_schema.USER_PRIVILEGES";
    assert_eq!(
        column(&mut watcher, global, 0).await,
        ["'rv_watcher'@'%'PROCESS"]
    );
}

#[tokio::test]
async fn routines_are_visible_to_a_dump_user_and_work_again_with_a_recreated_definer() {
    let mut root = databases(&["rv_code"]).await;
    let author = "CREATE USER rv_author IDENTIFIED BY 'p'; GRANT ALL ON rv_code.* TO rv_author";
    let dumper = "CREATE USER rv_dumper IDENTIFIED BY 'p'; GRANT SELECT ON *.* TO rv_dumper";
    run(&mut root, &[author, dumper]).await;
    let mut c = log_in("rv_author", "p", "rv_code").await.unwrap();
    run(&mut c, &["CREATE PROCEDURE p() SELECT COUNT(*) FROM s"]).await;

    let mut c = log_in("rv_dumper", "p", "rv_code").await.unwrap();
    let listing = "SHOW PROCEDURE STATUS WHERE Db = 'rv_code'";
    assert_eq!(column(&mut c, listing, 1).await, ["p"]);

    run(&mut root, &["DROP USER rv_author"]).await;
    let call = "CALL rv_code.p()";
    eventually("the definer is gone", async || {
        root.query_drop(call).await.is_err()
    })
    .await;
    run(&mut root, &[author]).await;
    eventually("the procedure works again", async || {
        root.query_drop(call).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn ddl_cannot_read_a_table_outside_the_catalog_or_rename_a_temporary_one() {
    let cluster = Cluster::start("direct-table", 1, &[]);
    let mut root = connect(cluster.port).await;
    run(&mut root, &["CREATE DATABASE rv_direct"]).await;
    let direct = "CREATE TABLE rv_direct.direct AS SELECT 7 AS secret";
    run(&mut connect(cluster.shard_port).await, &[direct]).await;
    let grants = [
        "CREATE USER rv_copier IDENTIFIED BY 'p'",
        "GRANT CREATE, INSERT, SELECT ON rv_direct.copy TO rv_copier",
        "GRANT CREATE TEMPORARY TABLES ON rv_direct.* TO rv_copier",
    ];
    run(&mut root, &grants).await;
    let mut c = connect_as(cluster.port, "rv_copier", "p").await;
    run(&mut c, &["USE rv_direct"]).await;
    for source in ["direct", ".direct", "rv_direct.direct"] {
        let sql = format!("CREATE TABLE copy AS SELECT * FROM {source}");
        assert_eq!(error_of(&mut c, &sql).await.0, 1142, "{sql}");
    }
    // Replicas would rename the permanent table of this name.
    run(&mut c, &["CREATE TEMPORARY TABLE s (id INT)"]).await;
    for sql in ["ALTER TABLE s RENAME x", "RENAME TABLE s TO x"] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    cluster.stop();
}

#[tokio::test]
async fn invoker_code_is_refused_while_a_proxy_has_no_accounts_on_a_shard() {
    let cluster = Cluster::start("no-accounts", 1, &[]);
    let proxy = ProxyProcess::start("no-accounts-proxy", &servers_of(&cluster, 1), &users());
    let mut root = connect_as(proxy.port, "native", PASSWORD).await;
    let setup = [
        "CREATE DATABASE bare",
        "CREATE TABLE bare.secret (id INT PRIMARY KEY)",
        "CREATE PROCEDURE bare.as_definer() SELECT id FROM secret",
        "CREATE PROCEDURE bare.as_invoker() SQL SECURITY INVOKER SELECT id FROM secret",
        "CREATE USER caller IDENTIFIED BY 'p'",
        "GRANT EXECUTE ON bare.* TO caller",
        "CALL bare.as_invoker()",
    ];
    run(&mut root, &setup).await;
    let mut c = connect_as(proxy.port, "caller", "p").await;
    run(&mut c, &["CALL bare.as_definer()"]).await;
    assert_eq!(error_of(&mut c, "CALL bare.as_invoker()").await.0, 1227);
    drop(proxy);
    cluster.stop();
}
