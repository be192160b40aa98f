//! Safeguards that keep DBA operations from causing damage.

use crate::harness::cluster::{
    Cluster, connect, connect_as, database, error_of, shared, xa_cluster,
};
use crate::operation::shardctl::{ctl_ok, refused};
use mysql_async::prelude::Queryable;
use mysql_async::{Row, Value};

/// A server that holds the rows of one shard cannot serve as another shard.
#[tokio::test]
async fn one_server_cannot_serve_as_two_shards() {
    let cluster = xa_cluster();
    let first = cluster.shard_port.to_string();
    let add = ["shard", "add", "s2", "127.0.0.1", "--port", &first, "--yes"];
    refused(cluster, &add, "the server holds the data of shard s1");
}

/// Otherwise only the client could end the transaction of a session whose user was dropped.
#[tokio::test]
async fn dropped_user_holds_no_locks() {
    let (mut c, db) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 1)").await.unwrap();
    c.query_drop("CREATE USER leaver IDENTIFIED BY 'pw'")
        .await
        .unwrap();
    c.query_drop(format!("GRANT ALL ON {db}.* TO leaver"))
        .await
        .unwrap();
    let mut leaver = connect_as(shared().port, "leaver", "pw").await;
    leaver.query_drop("BEGIN").await.unwrap();
    leaver
        .query_drop(format!("UPDATE {db}.t SET v = 2"))
        .await
        .unwrap();
    c.query_drop("DROP USER leaver").await.unwrap();
    assert_eq!(error_of(&mut leaver, "SELECT 1").await.0, 1045);
    assert!(leaver.query_drop("SELECT 1").await.is_err());
    c.query_drop("SET innodb_lock_wait_timeout = 5")
        .await
        .unwrap();
    c.query_drop("UPDATE t SET v = 3").await.unwrap();
}

/// A dump contains the sharding rules, in comments that plain servers skip.
#[tokio::test]
async fn show_create_table_includes_the_sharding_rule() {
    let (mut c, db) = database().await;
    for (table, rule) in [
        ("h", "HASH (id)"),
        ("r", "REFERENCE"),
        (
            "g",
            "RANGE (id) (PARTITION a VALUES LESS THAN (10) ON s1, \
             PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)",
        ),
        (
            "l",
            "LIST (id) (PARTITION a VALUES IN ((1), (2)) ON s1, PARTITION b DEFAULT ON s2)",
        ),
        ("s", "SINGLE ON s2"),
    ] {
        c.query_drop(format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, v INT) SHARD BY {rule}"
        ))
        .await
        .unwrap();
        let show = format!("SHOW CREATE TABLE {table}");
        let (_, text): (String, String) = c.query_first(&show).await.unwrap().unwrap();
        assert!(
            text.ends_with(&format!(" /*!999990 SHARD BY {rule} */")),
            "{text}"
        );
        let before: Vec<Row> = c.query("SHOW SHARDED TABLES").await.unwrap();
        c.query_drop(format!("DROP TABLE {table}")).await.unwrap();
        c.query_drop(&text).await.unwrap();
        let after: Vec<Row> = c.query("SHOW SHARDED TABLES").await.unwrap();
        let placed = |rows: &[Row]| {
            let name = |r: &Row| [0, 1].map(|n| r.get::<String, _>(n).unwrap());
            let row = rows.iter().find(|r| name(r) == [&db, table]).unwrap();
            // Compare everything except the table group id.
            [2, 3, 4, 6].map(|n| row.get::<Value, _>(n).unwrap())
        };
        assert_eq!(placed(&before), placed(&after), "{table}");
    }
}

/// The effect of resharding on views is decided when the job starts, so no view can be added later.
#[tokio::test]
async fn create_view_is_refused_on_tables_being_resharded() {
    let cluster = Cluster::start("view-moves", 2, &[]);
    let mut c = connect(cluster.port).await;
    for sql in [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO t SELECT seq, seq FROM seq_1_to_100",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let rule = ["reshard", "start", "--rule", "d.t", "HASH (id) ON (s1)"];
    ctl_ok(&cluster, &[&rule[..], &["--auto"]].concat());
    let (code, why) = error_of(&mut c, "CREATE VIEW w AS SELECT * FROM t").await;
    assert!(why.contains("resharding job"), "{code} {why}");
    cluster.stop();
}

/// A server holds megabytes for a prepared statement with thousands of parameters.
#[tokio::test]
async fn gather_leaks_no_prepared_statements() {
    // The counter is server-wide, so no other test may use these servers.
    let cluster = Cluster::start("left-statements", 2, &[]);
    let mut c = connect(cluster.port).await;
    for sql in [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE a (id INT PRIMARY KEY, v INT, KEY (v)) SHARD BY HASH (id)",
        "INSERT INTO a SELECT seq, seq % 13 FROM seq_1_to_20000",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let prepared = "SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'";
    let mut seen = Vec::new();
    for _ in 0..4 {
        for _ in 0..3 {
            let rows: Option<u64> = c
                .query_first("SELECT COUNT(*) FROM a x JOIN a y ON x.v = y.id")
                .await
                .unwrap();
            assert_eq!(rows, Some(18_462));
        }
        let (_, count): (String, u64) = c.query_first(prepared).await.unwrap().unwrap();
        seen.push(count);
    }
    // A leak of one statement per query would add three per round. Those of the last query may not be closed
    // yet.
    assert!(seen.iter().any(|count| *count < 3), "{seen:?}");
    cluster.stop();
}

/// If one shard has already prepared a statement and another fails to prepare it, the statement fails but the
/// transaction continues.
#[tokio::test]
async fn prepare_failure_on_one_shard_keeps_the_transaction() {
    let (mut c, _) = database().await;
    for sql in [
        "CREATE TABLE t (d DATE, n INT, PRIMARY KEY (d, n)) SHARD BY HASH (d)",
        "INSERT INTO t SELECT '2026-01-01' + INTERVAL seq DAY, 1 FROM seq_1_to_20",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let select = "SELECT n FROM t WHERE d = ? FOR UPDATE";
    for _ in 0..3 {
        c.exec_drop(select, ("2026-01-05",)).await.unwrap();
    }
    c.query_drop("START TRANSACTION READ ONLY").await.unwrap();
    c.query_drop("SELECT * FROM t ORDER BY d").await.unwrap();
    // The proxy does not parse this format as a date, so the statement goes to every shard.
    match c.exec_drop(select, ("20260106",)).await {
        Err(mysql_async::Error::Server(e)) => assert_eq!(e.code, 1792, "{e}"),
        other => panic!("{other:?}"),
    }
    let rows: Vec<Row> = c.query("SELECT * FROM t ORDER BY d").await.unwrap();
    assert_eq!(rows.len(), 20);
    c.query_drop("COMMIT").await.unwrap();
}
