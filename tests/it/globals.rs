//! SET GLOBAL: the servers of all shards have it, also those that start again.

use crate::cluster::{Cluster, connect, error_of, try_connect};
use crate::configured::servers_of;
use crate::failures::Victim;
use crate::wait::DEADLINE;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

async fn value(c: &mut Conn, name: &str) -> Option<String> {
    let sql = format!("SELECT CAST(@@global.{name} AS CHAR)");
    c.query_first(sql).await.unwrap()
}

/// Waits for it on every shard.
async fn is_everywhere(cluster: &Cluster, name: &str, wanted: &str) {
    let until = Instant::now() + DEADLINE;
    for server in servers_of(cluster, 2) {
        loop {
            assert!(Instant::now() < until, "{name} on {}", server.port);
            // One that has just started resets connections.
            if let Ok(mut c) = try_connect(server.port, "root", "").await
                && value(&mut c, name).await.as_deref() == Some(wanted)
            {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test]
async fn global_settings_hold_on_every_shard() {
    let cluster = Cluster::start("globals", 2, &[]);
    let mut c = connect(cluster.port).await;
    for sql in [
        "SET GLOBAL max_connections = @@global.max_connections",
        "SET @@global.sql_mode = @@GLOBAL.sql_mode",
        "SET GLOBAL max_connect_errors = @@global.max_connect_errors + 1",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    is_everywhere(&cluster, "max_connect_errors", "101").await;
    let set = "SET GLOBAL max_connect_errors = 77, long_query_time = 3";
    c.query_drop(set).await.unwrap();
    assert_eq!(
        value(&mut c, "max_connect_errors").await.as_deref(),
        Some("77")
    );
    let mut behind = connect(servers_of(&cluster, 2)[1].port).await;
    assert_eq!(
        value(&mut behind, "long_query_time").await.as_deref(),
        Some("3.000000")
    );

    for (sql, code, part) in [
        ("SET GLOBAL sql_mode = ''", 1235, "in each session"),
        // It would keep the texts of all sessions' statements.
        (
            "SET GLOBAL optimizer_trace = 'enabled=on'",
            1235,
            "in each session",
        ),
        (
            "SET @@global.read_only = 1",
            1235,
            "how shards work together",
        ),
        (
            "SET GLOBAL max_connections = (SELECT 500)",
            1235,
            "constants",
        ),
        ("SET GLOBAL max_connections = 5, @a = 1", 1235, "constants"),
        ("SET GLOBAL no_such_thing = 1", 1193, "no_such_thing"),
        (
            "SET GLOBAL max_connect_errors = 'many'",
            1232,
            "max_connect_errors",
        ),
        ("SET GLOBAL version = 'x'", 1238, "version"),
    ] {
        let (got, text) = error_of(&mut c, sql).await;
        assert!(got == code && text.contains(part), "{sql}: {got} {text}");
    }
    assert_eq!(
        value(&mut c, "max_connect_errors").await.as_deref(),
        Some("77")
    );

    // A server that starts again has forgotten it.
    Victim::of(&cluster, "s2").kill_and_start();
    is_everywhere(&cluster, "max_connect_errors", "77").await;
    while c
        .query_drop("SET GLOBAL max_connect_errors = DEFAULT")
        .await
        .is_err()
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    is_everywhere(&cluster, "max_connect_errors", "100").await;
    drop((c, behind));
    cluster.stop();
}
