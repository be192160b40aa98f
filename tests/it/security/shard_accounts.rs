//! The proxy's accounts on each shard: minimal privileges, new accounts for each start, and none left behind.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// Lists the base account of each proxy process. Accounts for privilege sets have an additional suffix.
const ACCOUNTS: &str = "SELECT User FROM mysql.user WHERE User REGEXP '^shardwright_[0-9]+$'";
/// Suffixes of the two accounts that superusers use: one for DML, one for DDL.
const SUPERUSER_SUFFIXES: [&str; 2] = ["1rwd", "1srwd"];

async fn accounts(shard: &mut Conn) -> Vec<String> {
    shard.query(ACCOUNTS).await.unwrap()
}

/// Waits until there is exactly one account and it differs from `before`, and returns it.
async fn next_account(shard: &mut Conn, before: &str) -> String {
    let until = Instant::now() + DEADLINE;
    loop {
        let now = accounts(shard).await;
        match now.as_slice() {
            [one] if one != before => return one.clone(),
            _ => assert!(Instant::now() < until, "{now:?}, before {before}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Retries a statement until it succeeds, because replacing an account breaks its connections.
async fn retry(port: u16, sql: &str) {
    let until = Instant::now() + DEADLINE;
    while let Err(e) = connect(port).await.query_drop(sql).await {
        assert!(Instant::now() < until, "{sql}: {e}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn database(cluster: &Cluster) {
    let mut c = connect(cluster.port).await;
    for sql in [
        "CREATE DATABASE acc_one",
        "USE acc_one",
        "CREATE TABLE h (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE s (id INT PRIMARY KEY)",
        "INSERT INTO h VALUES (1), (2), (3)",
        "INSERT INTO s VALUES (1)",
        "CREATE VIEW v AS SELECT id FROM s",
        "CREATE PROCEDURE p() SELECT id + 1 FROM s",
    ] {
        c.query_drop(sql).await.unwrap();
    }
}

#[tokio::test]
async fn each_start_has_a_minimal_account_and_leaves_none_behind() {
    let cluster = Cluster::start("acc", 2, &["--meta", "1"]);
    database(&cluster).await;
    // Fence a proxy that exits without deregistering sooner than after the default 30 seconds.
    ctl_ok(&cluster, &["settings", "set", "fence_after_ms", "5000"]);
    let mut shard = connect(cluster.shard_port).await;
    let first = next_account(&mut shard, "").await;
    for (account, needed, forbidden) in [
        (
            first.clone(),
            "PROCESS",
            &["SELECT ON `acc", "INSERT", "CREATE,", "DROP"][..],
        ),
        (
            format!("{first}_{}", SUPERUSER_SUFFIXES[0]),
            "INSERT",
            &["CREATE,", "DROP", "PROCESS"],
        ),
        (
            format!("{first}_{}", SUPERUSER_SUFFIXES[1]),
            "DROP",
            &["PROCESS"],
        ),
    ] {
        let show = format!("SHOW GRANTS FOR '{account}'@'%'");
        let grants: Vec<String> = shard.query(show).await.unwrap();
        // The privileges on `shardwright_sys` are needed for distributed commits.
        let grants = grants.iter().filter(|g| !g.contains("shardwright_sys"));
        let all = grants.map(String::as_str).collect::<Vec<_>>().join("\n");
        assert!(
            all.contains("`acc\\_one`.*") && all.contains(needed),
            "{all}"
        );
        for forbidden in ["ALL PRIV", "SUPER", "FILE", "GRANT OPTION"]
            .iter()
            .chain(forbidden)
        {
            assert!(!all.contains(forbidden), "{forbidden}: {all}");
        }
    }
    let mut c = connect(cluster.port).await;
    let denied = error_of(&mut c, "SELECT * FROM mysql.global_priv").await;
    assert_eq!(denied.0, 1142);
    assert!(!denied.1.contains("shardwright_"), "{}", denied.1);

    // A dropped account is recreated.
    shard
        .query_drop(format!("DROP USER '{first}'@'%'"))
        .await
        .unwrap();
    eventually("the account is recreated", async || {
        accounts(&mut shard).await == [first.as_str()]
    })
    .await;
    retry(cluster.port, "SELECT * FROM acc_one.h").await;

    // A fenced proxy continues as a new incarnation, and the old account is dropped.
    let incarnation = json(&cluster, &["proxy", "list"])[0]["incarnation"].to_string();
    assert_eq!(first, format!("shardwright_{incarnation}"));
    ctl_ok(&cluster, &["proxy", "fence", &incarnation, "--yes"]);
    let second = next_account(&mut shard, &first).await;
    retry(cluster.port, "SELECT * FROM acc_one.h").await;

    // A restart gets a new account, and views and routines created earlier still run.
    let cluster = cluster.restart(2, &["--meta", "1"]);
    let mut shard = connect(cluster.shard_port).await;
    let third = next_account(&mut shard, &second).await;
    assert_ne!(third, first);
    let mut c = connect(cluster.port).await;
    c.query_drop("USE acc_one").await.unwrap();
    assert_eq!(c.query_first("SELECT id FROM v").await.unwrap(), Some(1));
    assert_eq!(c.query_first("CALL p()").await.unwrap(), Some(2));
    let body: Vec<mysql_async::Row> = c.query("SHOW CREATE PROCEDURE p").await.unwrap();
    let text: String = body[0].get(2).unwrap();
    assert!(text.contains("id + 1"), "{text}");

    c.query_drop("DROP DATABASE acc_one").await.unwrap();
    let accounts = SUPERUSER_SUFFIXES.map(|set| format!("{third}_{set}"));
    for account in std::iter::once(third).chain(accounts) {
        let show = format!("SHOW GRANTS FOR '{account}'@'%'");
        let grants: Vec<String> = shard.query(show).await.unwrap();
        assert!(!grants.join("\n").contains("acc"), "{grants:?}");
    }
    let left = format!("SELECT COUNT(*) FROM mysql.user WHERE User LIKE '{second}%'");
    assert_eq!(shard.query_first(left).await.unwrap(), Some(0));
    drop(shard);
    cluster.stop();
}

#[tokio::test]
async fn routine_grants_are_repeated_only_after_the_routine_was_dropped() {
    let cluster = Cluster::start("acc-routines", 2, &[]);
    database(&cluster).await;
    let mut root = connect(cluster.port).await;
    let mut shard = connect(cluster.shard_port).await;
    let grant = "GRANT EXECUTE ON PROCEDURE acc_one.p TO caller";
    let call = async || {
        let mut c = connect_as(cluster.port, "caller", "p").await;
        assert_eq!(c.query_first("CALL acc_one.p()").await.unwrap(), Some(2));
    };
    root.query_drop(format!("CREATE USER caller IDENTIFIED BY 'p'; {grant}"))
        .await
        .unwrap();
    call().await;

    shard
        .query_drop("SET GLOBAL log_output = 'TABLE', general_log = ON")
        .await
        .unwrap();
    root.query_drop("CREATE TABLE acc_one.unrelated (id INT PRIMARY KEY)")
        .await
        .unwrap();
    call().await;
    let repeated =
        "SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'GRANT EXECUTE ON PROC%'";
    assert_eq!(shard.query_first(repeated).await.unwrap(), Some(0));

    let again = "USE acc_one; DROP PROCEDURE p; CREATE PROCEDURE p() SELECT id + 1 FROM s";
    root.query_drop(again).await.unwrap();
    root.query_drop(grant).await.unwrap();
    call().await;
    cluster.stop();
}
