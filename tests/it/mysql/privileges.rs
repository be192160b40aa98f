//! Privileges with MySQL shards.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::operation::server_settings::wait_for;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use crate::security::{internal_privileges, revoke_in_session};
use mysql_async::Conn;

async fn only_superusers_change_superusers(port: u16, mut root: Conn) {
    let setup = [
        "CREATE DATABASE office",
        "CREATE USER chief IDENTIFIED BY 'p', deputy IDENTIFIED BY 'p', clerk IDENTIFIED BY 'p'",
        "CREATE ROLE dba",
        "GRANT ALL ON *.* TO chief, dba WITH GRANT OPTION",
        "GRANT dba TO deputy",
        "GRANT CREATE USER, SUPER, SELECT, CREATE VIEW ON *.* TO clerk WITH GRANT OPTION",
    ];
    run(&mut root, &setup).await;
    let mut clerk = connect_as(port, "clerk", "p").await;
    for sql in [
        "ALTER USER chief IDENTIFIED BY 'taken'",
        "SET PASSWORD FOR chief = 'taken'",
        "ALTER USER deputy IDENTIFIED BY 'taken'",
        "ALTER USER chief ACCOUNT LOCK",
        "RENAME USER chief TO former",
        "REVOKE SELECT ON *.* FROM chief",
        "REVOKE ALL PRIVILEGES, GRANT OPTION FROM chief",
        "REVOKE dba FROM deputy",
        "GRANT dba TO clerk",
        "DROP ROLE dba",
        "DROP USER chief",
        "CREATE DEFINER = chief VIEW office.v AS SELECT 1",
        "CREATE DEFINER = sha2 VIEW office.v AS SELECT 1",
    ] {
        assert_eq!(error_of(&mut clerk, sql).await.0, 1227, "{sql}");
    }
    let ordinary = [
        "CREATE USER intern",
        "ALTER USER intern IDENTIFIED BY 'p'",
        "DROP USER intern",
    ];
    run(&mut clerk, &ordinary).await;
    let own = ["ALTER USER deputy IDENTIFIED BY 'q'"];
    run(&mut connect_as(port, "deputy", "p").await, &own).await;
    run(
        &mut connect_as(port, "chief", "p").await,
        &["DROP USER deputy"],
    )
    .await;
}

async fn select_alone_takes_no_exclusive_locks(port: u16, mut root: Conn) {
    let setup = [
        "CREATE DATABASE seats",
        "USE seats",
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "CREATE TABLE own (id INT PRIMARY KEY)",
        "CREATE PROCEDURE locker() SQL SECURITY INVOKER SELECT id FROM t FOR UPDATE",
        "CREATE USER reader IDENTIFIED BY 'p', writer IDENTIFIED BY 'p'",
        "GRANT SELECT, EXECUTE ON *.* TO reader, writer",
        "GRANT INSERT, UPDATE ON seats.own TO writer",
    ];
    run(&mut root, &setup).await;
    let mut reader = connect_as(port, "reader", "p").await;
    let mut writer = connect_as(port, "writer", "p").await;
    for c in [&mut reader, &mut writer] {
        run(c, &["USE seats", "SELECT * FROM t FOR SHARE"]).await;
        for sql in [
            "SELECT * FROM (SELECT * FROM t FOR UPDATE) x",
            "WITH x AS (SELECT * FROM t FOR UPDATE) SELECT * FROM x",
            "(SELECT * FROM t) FOR UPDATE",
            "SELECT * FROM (t JOIN own USING (id)) FOR UPDATE",
            "SELECT * FROM (SELECT id FROM t AS a JOIN own USING (id) FOR UPDATE OF a) x",
            "SET @id = (SELECT id FROM t FOR UPDATE)",
            "INSERT INTO own SELECT * FROM t FOR UPDATE",
        ] {
            assert_eq!(error_of(c, sql).await.0, 1142, "{sql}");
        }
    }
    assert_eq!(error_of(&mut reader, "CALL locker()").await.0, 1142);
    let allowed = [
        "SELECT * FROM t JOIN (SELECT * FROM own FOR UPDATE) x USING (id)",
        "SELECT * FROM own WHERE id IN (SELECT id FROM t) FOR UPDATE",
        "SELECT * FROM t JOIN own AS o USING (id) FOR UPDATE OF o",
    ];
    run(&mut writer, &allowed).await;
}

#[tokio::test]
async fn users_cannot_exceed_their_privileges() {
    let dir = TestDir::new("mysql-privileges");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let proxy = ProxyProcess::start(
        "mysql-privileges-proxy",
        &servers.each_ref().map(shard),
        &users(),
    );
    let port = proxy.port;
    let root = async || connect_as(port, "sha2", PASSWORD).await;
    let first_shard = connect(servers[0].port).await;
    // Separate tasks, so that one failure does not hide the others.
    let tasks = tokio::task::LocalSet::new();
    let checks = [
        tasks.spawn_local(internal_privileges::check(port, root().await, first_shard)),
        tasks.spawn_local(revoke_in_session::check_definers(root().await)),
        tasks.spawn_local(only_superusers_change_superusers(port, root().await)),
        tasks.spawn_local(select_alone_takes_no_exclusive_locks(port, root().await)),
    ];
    tasks.await;
    for check in checks {
        check.await.unwrap();
    }

    let mut observer = root().await;
    let activate = ["SET GLOBAL activate_all_roles_on_login = ON"];
    run(&mut connect(servers[0].port).await, &activate).await;
    wait_for(&mut observer, |state| state.contains("activate_all_roles")).await;
}
