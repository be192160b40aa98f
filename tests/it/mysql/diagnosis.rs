//! The diagnosis of slow statements with MySQL's own sources of evidence.

use super::{MySql, shard};
use crate::harness::cluster::connect_as;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::operation::capacity::Monitored;
use crate::operation::diagnosis::{UNINDEXED, create_tables, plant, plant_lock_wait, plant_query};
use crate::operation::server_options::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn lock_waits_and_missing_indexes_are_named() {
    let dir = TestDir::new("mysql-causes");
    // Without performance_schema, s2 still reports the lock wait, but not its blocker.
    // The format is the default of MySQL 9.
    let options = ["--performance-schema=ON", "--loose-explain-format=TREE"];
    let servers = [
        MySql::start(&dir, &options).await,
        MySql::start(&dir, &[]).await,
    ];
    let settings = [("SHARDWRIGHT_SLOW_LOG__THRESHOLD_MS", "100")];
    let proxy = ProxyProcess::start_with_env(
        "mysql-causes-proxy",
        &servers.each_ref().map(shard),
        &users(),
        &settings,
    );
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    create_tables(&mut c).await;
    plant_lock_wait(&mut c, &mut connect_as(proxy.port, "sha2", PASSWORD).await).await;
    let sql = format!("SELECT id AS scanning {UNINDEXED} 7");
    plant_query(&mut c, "scanning", "missing index", &sql).await;
    // MySQL does not explain a running prepared statement.
    let sql = format!("SELECT id AS prepared {UNINDEXED} ?");
    plant(&mut c, "prepared", "missing index", async |c| {
        c.exec_drop(&sql, (7,)).await.unwrap()
    })
    .await;
}

#[tokio::test]
async fn a_failing_event_is_an_alert() {
    let dir = TestDir::new("mysql-events");
    let server = MySql::start(&dir, &["--performance-schema=ON"]).await;
    let mut cluster = Monitored::start("mysql-events-proxy", shard(&server)).await;
    let schema = [
        "CREATE TABLE t (name CHAR(9) PRIMARY KEY)",
        "CREATE EVENT twice ON SCHEDULE EVERY 1 SECOND DO INSERT INTO t VALUES ('Ann')",
    ];
    run(&mut cluster.session, &schema).await;
    let texts = ["event shop.twice", "Duplicate entry ? for key"];
    cluster.find("failures", "failures", &texts).await;
    let alert = cluster.find("alert list", "firing", &texts).await;
    assert_eq!(alert["name"], "EventFailing");
}
