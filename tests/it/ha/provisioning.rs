//! Provisioning: a rebuilt MariaDB replica is an exact copy of its primary, whichever donor it had.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::server_status::global_status;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json, refused};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Created directly on the primary, so that the test does not depend on what the proxy supports.
const OBJECTS: &[&str] = &[
    "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+05:00'",
    "CREATE DATABASE p COLLATE utf8mb4_bin",
    "USE p",
    "CREATE SEQUENCE numbers",
    "CREATE TABLE kinds (id INT AUTO_INCREMENT PRIMARY KEY, f FLOAT, d DOUBLE, n DECIMAL(30, 9), b BIT(64), \
     e ENUM('1', '0', '😀') DEFAULT '😀', s SET('a', 'b'), y YEAR, day DATE, at TIMESTAMP(6) NULL, u UUID, \
     g POINT, l VARCHAR(9) CHARSET latin1, w VARCHAR(9) CHARSET utf16, raw BINARY(3) DEFAULT x'ff00fe', \
     hidden INT INVISIBLE, twice INT AS (hidden * 2) STORED, q BIGINT DEFAULT NEXTVAL(numbers))",
    "INSERT INTO kinds (id, f, d, n, b, e, s, y, day, at, u, g, l, w, raw, hidden) VALUES \
     (0, 1.2345678, 0.1e0 + 0.2e0, -1.000000001, ~0, '0', 'a,b', 0, '0000-00-00', '2020-01-01 01:02:03.4', \
     UUID(), POINT(1.5, 2), 'é''\\\\', '😀', x'00275c', 7)",
    "INSERT INTO kinds (e, day) VALUES ('invalid', '2021-02-31'), (DEFAULT, NULL)",
    "CREATE TABLE blobs (id INT PRIMARY KEY, b LONGBLOB)",
    "INSERT INTO blobs VALUES (1, ''), (2, REPEAT(x'27ff00', 1500000)), (3, 'x')",
    "CREATE TABLE legacy ENGINE = MyISAM AS SELECT 7 AS n",
    "CREATE FUNCTION one() RETURNS INT DETERMINISTIC RETURN 1",
    "CREATE VIEW z AS SELECT id, one() AS n, '😀' AS face FROM kinds",
    "CREATE VIEW a AS SELECT * FROM z",
    "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DO SELECT 1",
    "CREATE ROLE reader",
    "GRANT SELECT (id) ON p.kinds TO reader",
    "CREATE USER visitor IDENTIFIED BY 'secret'",
    "GRANT reader TO visitor",
    "SET sql_mode = 'ANSI_QUOTES'",
    "CREATE TRIGGER t1 BEFORE INSERT ON \"kinds\" FOR EACH ROW SET NEW.hidden = 1",
    "CREATE TRIGGER t2 BEFORE INSERT ON kinds FOR EACH ROW PRECEDES t1 SET NEW.w = '😁'",
];

const COMPARED: &[&str] = &[
    "CHECKSUM TABLE bank.accounts, p.blobs, p.kinds, p.legacy, mysql.columns_priv, mysql.roles_mapping",
    "SELECT *, CAST(f AS DOUBLE), hidden FROM p.kinds ORDER BY id",
    "SELECT * FROM p.numbers",
    "SELECT * FROM p.a ORDER BY id",
    "SHOW CREATE TABLE p.kinds",
    "SHOW CREATE FUNCTION p.one",
    "SHOW GRANTS FOR visitor",
    "SELECT TRIGGER_NAME, ACTION_ORDER, SQL_MODE, DEFINER, ACTION_STATEMENT \
     FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'p' ORDER BY 1",
    "SELECT name, body FROM mysql.event",
    "SHOW DATABASES",
];

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        c.query_drop(*sql)
            .await
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn rows(c: &mut Conn, sql: &str) -> Vec<Vec<Value>> {
    c.query_map(sql, |row: Row| row.unwrap())
        .await
        .unwrap_or_else(|e| panic!("{sql}: {e}"))
}

pub fn instance(cluster: &Cluster, name: &str) -> serde_json::Value {
    let all = json(cluster, &["instance", "list"]);
    all.as_array()
        .unwrap()
        .iter()
        .find(|i| i["name"] == name)
        .unwrap()
        .clone()
}

pub async fn connect_to(cluster: &Cluster, name: &str) -> Conn {
    let instance = instance(cluster, name);
    let (_, port) = instance["address"]
        .as_str()
        .unwrap()
        .rsplit_once(':')
        .unwrap();
    connect(port.parse().unwrap()).await
}

async fn assert_exact_replica(cluster: &Cluster, name: &str) {
    let mut primary = connect_to(cluster, "s1-1").await;
    let mut replica = connect_to(cluster, name).await;
    run(&mut primary, &["INSERT INTO p.kinds (f, q) VALUES (1, 0)"]).await;
    eventually("the replica has caught up", async || {
        let sql = "SELECT @@gtid_binlog_pos";
        rows(&mut primary, sql).await == rows(&mut replica, sql).await
    })
    .await;
    for sql in COMPARED {
        assert_eq!(
            rows(&mut replica, sql).await,
            rows(&mut primary, sql).await,
            "{sql}"
        );
    }
    eventually("the replica is in service", async || {
        let replica = instance(cluster, name);
        replica["state"] == "active" && replica["replicating"] == true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebuild_under_cross_shard_writes_makes_an_exact_replica() {
    let cluster = Cluster::start("provisioning", 2, &["--replicas", "1"]);
    let mut client = connect(cluster.port).await;
    let bank = [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.accounts (id INT PRIMARY KEY, n INT) SHARD BY HASH (id)",
        "INSERT INTO bank.accounts VALUES (1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0), (7, 0), (8, 0)",
    ];
    run(&mut client, &bank).await;
    run(&mut connect_to(&cluster, "s1-1").await, OBJECTS).await;
    let mut replica = connect_to(&cluster, "s1-2").await;
    let leftovers = [
        "SET sql_log_bin = 0",
        "CREATE DATABASE stale",
        "CREATE TABLE stale.t (id INT PRIMARY KEY)",
        "XA START 'stale'",
        "INSERT INTO stale.t VALUES (1)",
        "XA END 'stale'",
        "XA PREPARE 'stale'",
    ];
    run(&mut replica, &leftovers).await;

    let is_done = Arc::new(AtomicBool::new(false));
    let stop = is_done.clone();
    let writer = tokio::spawn(async move {
        while !stop.load(Ordering::Relaxed) {
            match client
                .query_drop("UPDATE bank.accounts SET n = n + 1")
                .await
            {
                // A busy machine can delay the release of the previous update's global row locks.
                Err(mysql_async::Error::Server(e)) if e.code == 1213 => {}
                other => other.unwrap(),
            }
        }
    });
    ctl_ok(
        &cluster,
        &["instance", "rebuild", "s1-2", "--force", "--yes"],
    );
    is_done.store(true, Ordering::Relaxed);
    writer.await.unwrap();

    assert_exact_replica(&cluster, "s1-2").await;
    let mut primary = connect_to(&cluster, "s1-1").await;
    let jobs = json(&cluster, &["job", "list"]);
    assert!(
        jobs[0]["job_type"] == "provision" && jobs[0]["state"] == "completed",
        "{jobs}"
    );

    // A refused copy pauses its job, and a cancelled one never becomes a replica.
    run(
        &mut primary,
        &["CREATE TABLE p.versioned (id INT) WITH SYSTEM VERSIONING"],
    )
    .await;
    let rebuild = ["instance", "rebuild", "s1-2", "--force", "--yes"];
    refused(&cluster, &rebuild, "p.versioned cannot be copied");
    let job = json(&cluster, &["job", "list"])[0].clone();
    assert_eq!(job["state"], "paused");
    ctl_ok(&cluster, &["job", "cancel", &job["job"].to_string()]);
    eventually("the instance is removed", async || {
        let all = json(&cluster, &["instance", "list"]);
        all.as_array().unwrap().iter().all(|i| i["name"] != "s1-2")
    })
    .await;
    cluster.stop();
}

/// Rebuilds a replica, and returns the instances of which that has taken a snapshot.
async fn donors_of_rebuild(
    cluster: &Cluster,
    name: &str,
    others: &[&'static str],
) -> Vec<&'static str> {
    let mut watched = Vec::new();
    for other in others {
        let mut server = connect_to(cluster, other).await;
        let locks = global_status(&mut server, "Com_backup").await;
        watched.push((*other, server, locks));
    }
    ctl_ok(cluster, &["instance", "rebuild", name, "--force", "--yes"]);
    assert_exact_replica(cluster, name).await;
    let mut donors = Vec::new();
    for (other, mut server, locks) in watched {
        let has_donated = global_status(&mut server, "Com_backup").await > locks;
        donors.extend(has_donated.then_some(other));
    }
    donors
}

#[tokio::test]
async fn a_rebuild_copies_a_replica_or_a_backup_and_the_primary_last() {
    let cluster = Cluster::start("donors", 1, &["--replicas", "2"]);
    let bank = [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.accounts (id INT PRIMARY KEY, n INT)",
        "INSERT INTO bank.accounts VALUES (1, 0), (2, 0)",
    ];
    let mut client = connect(cluster.port).await;
    run(&mut client, &bank).await;
    let mut primary = connect_to(&cluster, "s1-1").await;
    run(&mut primary, OBJECTS).await;
    assert_exact_replica(&cluster, "s1-3").await;
    assert_eq!(
        donors_of_rebuild(&cluster, "s1-2", &["s1-1", "s1-3"]).await,
        ["s1-3"]
    );

    let location = cluster.dir.join("backups").display().to_string();
    let back_up = ["backup", "create", "--to", &location];
    ctl_ok(&cluster, &back_up);
    ctl_ok(
        &cluster,
        &["instance", "remove", "s1-3", "--force", "--yes"],
    );
    run(
        &mut client,
        &["UPDATE bank.accounts SET n = 1", "CREATE USER late"],
    )
    .await;
    run(&mut primary, &["REVOKE reader FROM visitor"]).await;
    assert!(
        donors_of_rebuild(&cluster, "s1-2", &["s1-1"])
            .await
            .is_empty()
    );

    // The backup may be of the replica that differs.
    let damage = [
        "SET sql_log_bin = 0",
        "UPDATE bank.accounts SET n = 9 WHERE id = 2",
    ];
    run(&mut connect_to(&cluster, "s1-2").await, &damage).await;
    refused(
        &cluster,
        &["instance", "verify", "s1-2"],
        "bank.accounts differ",
    );
    assert_eq!(
        donors_of_rebuild(&cluster, "s1-2", &["s1-1"]).await,
        ["s1-1"]
    );

    // This one is of a damaged primary, which is repaired without its binlog.
    run(&mut primary, &damage).await;
    refused(
        &cluster,
        &["instance", "verify", "s1-2"],
        "bank.accounts differ",
    );
    ctl_ok(&cluster, &back_up);
    let repair = ["UPDATE bank.accounts SET n = 1", "SET sql_log_bin = 1"];
    run(&mut primary, &repair).await;
    ctl_ok(&cluster, &["instance", "verify", "s1-2"]);
    assert_eq!(
        donors_of_rebuild(&cluster, "s1-2", &["s1-1"]).await,
        ["s1-1"]
    );

    ctl_ok(&cluster, &back_up);
    run(&mut client, &["UPDATE bank.accounts SET n = 2"]).await;
    run(&mut primary, &["FLUSH BINARY LOGS"]).await;
    eventually("the binlog is purged", async || {
        run(
            &mut primary,
            &["PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY"],
        )
        .await;
        rows(&mut primary, "SHOW BINARY LOGS").await.len() == 1
    })
    .await;
    assert_eq!(
        donors_of_rebuild(&cluster, "s1-2", &["s1-1"]).await,
        ["s1-1"]
    );
    cluster.stop();
}

/// A replica discards the events that have its own `server_id`.
#[tokio::test]
async fn a_former_primary_is_not_rebuilt_from_a_backup_that_lacks_its_commits() {
    let cluster = Cluster::start("own-commits", 1, &["--replicas", "1"]);
    let mut client = connect(cluster.port).await;
    let table = ["CREATE DATABASE d", "CREATE TABLE d.t (id INT PRIMARY KEY)"];
    run(&mut client, &table).await;
    let location = cluster.dir.join("backups").display().to_string();
    ctl_ok(&cluster, &["backup", "create", "--to", &location]);
    run(&mut client, &["INSERT INTO d.t VALUES (1)"]).await;
    ctl_ok(&cluster, &["shard", "switchover", "s1", "--yes"]);
    let rebuild = ["instance", "rebuild", "s1-1", "--force", "--yes"];
    ctl_ok(&cluster, &rebuild);
    run(&mut client, &["INSERT INTO d.t VALUES (2)"]).await;
    let mut rebuilt = connect_to(&cluster, "s1-1").await;
    eventually("the replica has caught up", async || {
        let last = rows(&mut rebuilt, "SELECT id FROM d.t WHERE id = 2").await;
        !last.is_empty()
    })
    .await;
    assert_eq!(rows(&mut rebuilt, "SELECT id FROM d.t").await.len(), 2);
    cluster.stop();
}
