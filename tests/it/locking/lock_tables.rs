//! LOCK TABLES on one or several shards, and DDL under it. Every lock wait ends on KILL or client disconnect.

use crate::harness::cluster::{connect, database, error_of, shared, xa_cluster, xa_database};
use crate::harness::wait::{
    IN_SLEEP, IN_TABLE_LOCK_WAIT, ShardMonitor, eventually, within_deadline,
};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        within_deadline(sql, c.query_drop(*sql))
            .await
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

#[tokio::test]
async fn dump_can_disable_keys_under_lock_tables() {
    let (mut c, _) = database().await;
    let tables = [
        "CREATE TABLE post (id INT PRIMARY KEY, n INT, KEY (n))",
        "CREATE TABLE spread (id INT PRIMARY KEY, n INT, KEY (n)) SHARD BY HASH (id)",
        "CREATE TABLE everywhere (id INT PRIMARY KEY, n INT, KEY (n)) SHARD BY REFERENCE",
    ];
    run(&mut c, &tables).await;
    for table in ["post", "spread", "everywhere"] {
        // Every dump contains this sequence.
        let sql = [
            format!("LOCK TABLES `{table}` WRITE"),
            format!("/*!40000 ALTER TABLE `{table}` DISABLE KEYS */"),
            format!("INSERT INTO `{table}` VALUES (1,1),(2,2),(3,3),(4,4)"),
            format!("/*!40000 ALTER TABLE `{table}` ENABLE KEYS */"),
        ];
        run(&mut c, &sql.each_ref().map(|s| s.as_str())).await;
        run(&mut c, &["UNLOCK TABLES"]).await;
        let sum: Option<u32> = c
            .query_first(format!("SELECT SUM(n) FROM {table}"))
            .await
            .unwrap();
        assert_eq!(sum, Some(10), "{table}");
    }
}

#[tokio::test]
async fn every_kind_of_table_can_be_altered_under_lock_tables_in_mode_xa() {
    let (mut c, _) = xa_database().await;
    for rule in ["SINGLE", "HASH (id)", "REFERENCE"] {
        let statements = [
            &format!("CREATE TABLE t (id INT PRIMARY KEY) SHARD BY {rule}"),
            "LOCK TABLES t WRITE",
            "INSERT INTO t VALUES (1), (2), (3), (4)",
            "ALTER TABLE t ADD COLUMN more INT DEFAULT 2",
            "UNLOCK TABLES",
        ];
        run(&mut c, &statements).await;
        let sum = c.query_first("SELECT SUM(more) FROM t").await.unwrap();
        assert_eq!(sum, Some(8), "{rule}");
        run(&mut c, &["DROP TABLE t"]).await;
    }
}

#[tokio::test]
async fn tables_on_several_shards_are_locked_on_all_of_them() {
    let (mut c, db) = database().await;
    let setup = [
        "CREATE TABLE one (id INT PRIMARY KEY) ENGINE=InnoDB",
        "CREATE TABLE spread (id INT PRIMARY KEY, n INT) SHARD BY HASH (id)",
        "INSERT INTO spread VALUES (1,0),(2,0),(3,0),(4,0),(5,0),(6,0)",
        "LOCK TABLES one READ, spread AS s READ LOCAL, spread WRITE",
        // The cross-shard statement is atomic, and the table locks are retained.
        "UPDATE spread SET n = n + 1",
    ];
    run(&mut c, &setup).await;
    let (code, _) = error_of(&mut c, "INSERT INTO spread VALUES (7,0),(8,0),(1,0)").await;
    assert_eq!(code, 1062);
    let counted: Vec<Row> = c.query("SELECT n FROM spread WHERE n = 1").await.unwrap();
    assert_eq!(counted.len(), 6, "the INSERT was rolled back completely");
    let (code, _) = error_of(&mut c, "INSERT INTO one VALUES (1)").await;
    // The server may first notice that the undo table is not locked.
    assert!([1099, 1100].contains(&code), "locked for reading: {code}");
    // Another session blocks, whichever shard the row is on.
    let mut other = connect(shared().port).await;
    other.query_drop(format!("USE {db}")).await.unwrap();
    other.query_drop("SET lock_wait_timeout = 1").await.unwrap();
    for id in 1..=6 {
        let sql = format!("UPDATE spread SET n = 9 WHERE id = {id}");
        assert_eq!(error_of(&mut other, &sql).await.0, 1205, "{id}");
    }
    // A new LOCK TABLES, BEGIN and UNLOCK TABLES each release the locks.
    for ends in ["LOCK TABLES one READ", "BEGIN", "UNLOCK TABLES"] {
        run(&mut c, &["LOCK TABLES spread WRITE", ends]).await;
        let update = "UPDATE spread SET n = 2 WHERE id = 1 OR id = 2";
        within_deadline(ends, other.query_drop(update))
            .await
            .unwrap();
        run(&mut c, &["ROLLBACK", "UNLOCK TABLES"]).await;
    }
    // A failure on one shard leaves no locks on the others.
    let sql = "LOCK TABLES spread WRITE, nothing WRITE";
    assert_eq!(error_of(&mut c, sql).await.0, 1146);
    within_deadline(
        "after a failure",
        other.query_drop("UPDATE spread SET n = 3"),
    )
    .await
    .unwrap();
    // Closing the session releases its locks.
    run(&mut c, &["SET autocommit = 0", "LOCK TABLES spread WRITE"]).await;
    run(&mut c, &["UPDATE spread SET n = 4", "COMMIT"]).await;
    let sql = "UPDATE spread SET n = 9 WHERE id = 1";
    assert_eq!(
        error_of(&mut other, sql).await.0,
        1205,
        "COMMIT keeps locks"
    );
    drop(c);
    within_deadline(
        "after the session is closed",
        other.query_drop("UPDATE spread SET n = n + 1"),
    )
    .await
    .unwrap();
    let sql = "SELECT MIN(n), MAX(n) FROM spread";
    let n: Option<(u32, u32)> = other.query_first(sql).await.unwrap();
    assert_eq!(n, Some((5, 5)));
}

/// Starts a statement and waits until it blocks. Returns its session id and its task.
async fn start_blocked(
    db: &str,
    sql: &'static str,
    prepared: bool,
) -> (u32, tokio::task::JoinHandle<Option<u16>>) {
    let mut c = connect(shared().port).await;
    c.query_drop(format!("USE {db}")).await.unwrap();
    let id = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    let mut monitor = ShardMonitor::new(shared(), db).await;
    let blocked = format!("{IN_TABLE_LOCK_WAIT} OR {IN_SLEEP}");
    let earlier = monitor.statements(&blocked).await;
    let task = tokio::spawn(async move {
        let done = if prepared {
            c.exec_drop(sql, ()).await
        } else {
            c.query_drop(sql).await
        };
        match done {
            Ok(()) => None,
            Err(mysql_async::Error::Server(e)) => Some(e.code),
            Err(_) => Some(0),
        }
    });
    eventually(&format!("{sql} blocks on a shard"), async || {
        let now = monitor.statements(&blocked).await;
        assert!(!task.is_finished(), "{sql} does not wait");
        now.iter().any(|s| !earlier.contains(s))
    })
    .await;
    (id, task)
}

#[tokio::test]
async fn blocked_statements_end_on_kill_and_on_disconnect() {
    let (mut c, db) = database().await;
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY) ENGINE=InnoDB",
        "CREATE TABLE s (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "LOCK TABLES t WRITE, s WRITE",
    ];
    run(&mut c, &setup).await;
    let waiting = [
        ("ALTER TABLE t ADD COLUMN a INT", false),
        ("ALTER TABLE s ADD COLUMN a INT", false),
        ("DROP TABLE t", false),
        ("TRUNCATE s", false),
        ("SELECT * FROM t", true),
        ("SELECT COUNT(DISTINCT s.id, t.id) FROM s, t", false),
        ("SET @n = (SELECT COUNT(*) FROM t)", false),
        ("SET @n = SLEEP(1000)", false),
        ("LOCK TABLES t READ", false),
        ("LOCK TABLES s READ", false),
        (
            "CREATE TRIGGER tr BEFORE INSERT ON t FOR EACH ROW SET @a = 1",
            false,
        ),
    ];
    for (sql, prepared) in waiting {
        let (id, task) = start_blocked(&db, sql, prepared).await;
        c.query_drop(format!("KILL QUERY {id}")).await.unwrap();
        assert_eq!(
            within_deadline(sql, task).await.unwrap(),
            Some(1317),
            "KILL QUERY of {sql}"
        );
        let (id, task) = start_blocked(&db, sql, prepared).await;
        c.query_drop(format!("KILL {id}")).await.unwrap();
        assert!(
            within_deadline(sql, task).await.unwrap().is_some(),
            "KILL of {sql}"
        );
        let (id, task) = start_blocked(&db, sql, prepared).await;
        task.abort();
        eventually(&format!("the session of {sql} is closed"), async || {
            !sessions(&mut c).await.contains(&id)
        })
        .await;
    }
    run(&mut c, &["UNLOCK TABLES"]).await;
    // None of the statements took effect, and none is still waiting.
    let columns: Vec<Row> = c.query("SHOW COLUMNS FROM s").await.unwrap();
    assert_eq!(columns.len(), 1);
    run(
        &mut c,
        &[
            "ALTER TABLE t ADD COLUMN b INT",
            "ALTER TABLE s ADD COLUMN b INT",
        ],
    )
    .await;
}

async fn sessions(c: &mut Conn) -> Vec<u32> {
    let rows: Vec<Row> = c.query("SHOW PROXY SESSIONS").await.unwrap();
    rows.iter()
        .filter_map(|r| r.get("Id").or_else(|| r.get(0)))
        .collect()
}

#[tokio::test]
async fn alter_runs_under_lock_tables_while_others_wait() {
    // Mode `compensating` refuses DDL under LOCK TABLES.
    let (mut c, db) = xa_database().await;
    let setup = [
        "CREATE TABLE one (id INT PRIMARY KEY)",
        "CREATE TABLE spread (id INT PRIMARY KEY, n INT) SHARD BY HASH (id)",
        "SET lock_wait_timeout = 1",
        "LOCK TABLES one WRITE, spread WRITE",
    ];
    run(&mut c, &setup).await;
    // This change could fail on one shard's rows, so it is refused under LOCK TABLES.
    assert_eq!(
        error_of(&mut c, "ALTER TABLE spread MODIFY n TINYINT")
            .await
            .0,
        1192
    );
    let mut readers = Vec::new();
    for table in ["one", "spread"] {
        let mut other = connect(xa_cluster().port).await;
        let sql = format!("SELECT * FROM {db}.{table}");
        let text = Some(Some(sql.clone()));
        readers.push(tokio::spawn(async move {
            other.query::<(u32, u32), _>(sql).await.unwrap()
        }));
        let is_waiting = async {
            while !c
                .query::<Row, _>("SHOW PROCESSLIST")
                .await
                .unwrap()
                .iter()
                .any(|r| r.get("Info") == text)
            {}
        };
        within_deadline("the reader", is_waiting).await;
    }
    run(
        &mut c,
        &["ALTER TABLE one ADD n INT", "INSERT INTO one VALUES (1, 2)"],
    )
    .await;
    // The waiting reader was planned against the old schema.
    assert_eq!(
        error_of(&mut c, "ALTER TABLE spread ADD m INT").await.0,
        1205
    );
    assert!(readers.iter().all(|r| !r.is_finished()));
    run(&mut c, &["UNLOCK TABLES"]).await;
    assert_eq!(readers.remove(0).await.unwrap(), [(1, 2)]);
    assert_eq!(readers.remove(0).await.unwrap(), []);
}

/// Checks that SKIP LOCKED gives each worker one job. Needs an empty current database.
pub async fn workers_take_one_job_each(workers: &mut [Conn]) {
    let setup = [
        "CREATE TABLE jobs (id INT PRIMARY KEY, done INT DEFAULT 0) SHARD BY HASH (id)",
        "INSERT INTO jobs (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)",
    ];
    run(&mut workers[0], &setup).await;
    let take = "SELECT id FROM jobs WHERE done = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
    for (id, c) in (1..).zip(workers.iter_mut()) {
        run(
            c,
            &[if id % 2 == 0 {
                "BEGIN"
            } else {
                "SET autocommit = 0"
            }],
        )
        .await;
        assert_eq!(c.exec_first(take, ()).await.unwrap(), Some(id));
    }
    for (id, c) in (1..).zip(workers.iter_mut()) {
        let finish = format!("UPDATE jobs SET done = 1 WHERE id = {id}");
        run(
            c,
            &[
                &finish,
                "INSERT INTO jobs VALUES (20, 1), (21, 1), (22, 1), (23, 1)",
            ],
        )
        .await;
        run(c, &["DELETE FROM jobs WHERE id >= 20", "COMMIT"]).await;
    }
    let done = workers[0]
        .query_first("SELECT SUM(done) FROM jobs")
        .await
        .unwrap();
    assert_eq!(done, Some(workers.len()));
}

#[tokio::test]
async fn skip_locked_leaves_other_shards_rows_to_other_workers() {
    let (_, db) = database().await;
    let mut workers = Vec::new();
    for _ in 0..6 {
        let mut c = connect(shared().port).await;
        run(&mut c, &[&format!("USE {db}")]).await;
        workers.push(c);
    }
    workers_take_one_job_each(&mut workers).await;
}
