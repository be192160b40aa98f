//! Cross-shard CREATE TABLE ... SELECT: the table appears with all its rows or not at all, and has the
//! definition that a single server would create.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::wait::{DEADLINE, eventually};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::{Duration, Instant};

const SETUP: [&str; 4] = [
    "CREATE DATABASE filled",
    "USE filled",
    "CREATE TABLE u (k INT PRIMARY KEY, cc BIGINT) SHARD BY HASH (k)",
    "INSERT INTO u VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)",
];

async fn session(port: u16) -> Conn {
    let mut c = connect(port).await;
    run(&mut c, &["USE filled"]).await;
    c
}

async fn text(c: &mut Conn, sql: &str) -> String {
    let found = c.query_first(sql).await;
    found.unwrap_or_else(|e| panic!("{sql}: {e}")).unwrap()
}

async fn job(c: &mut Conn) -> Option<u64> {
    let jobs: Vec<Row> = c.query("SHOW DDL JOBS").await.unwrap();
    jobs.first().and_then(|job| job.get(0))
}

/// Starts a statement that blocks on a row of `u`. Returns the lock holder, the blocked session's id and its
/// task.
async fn start_blocked(port: u16, sql: &'static str) -> (Conn, u32, tokio::task::JoinHandle<bool>) {
    let mut holder = session(port).await;
    let mut c = session(port).await;
    run(
        &mut holder,
        &["BEGIN", "UPDATE u SET cc = cc + 1 WHERE k = 2"],
    )
    .await;
    let id = c.id();
    let end = tokio::spawn(async move {
        c.query_drop(sql)
            .await
            .inspect_err(|e| println!("{sql}: {e}"))
            .is_ok()
    });
    let mut other = session(port).await;
    let until = Instant::now() + DEADLINE;
    loop {
        let jobs: Vec<Row> = other.query("SHOW DDL JOBS").await.unwrap();
        let shown = |job: &Row| Vec::from_iter((0..job.len()).map(|n| job[n].as_sql(true)));
        let shown = jobs.iter().flat_map(shown).collect::<String>();
        if shown.contains("done") && !shown.contains("sent") && !shown.contains("pending") {
            return (holder, id, end);
        }
        assert!(Instant::now() < until, "{sql}: {shown}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn table_is_hidden_until_all_its_rows_are_inserted() {
    let mut cluster = Cluster::start("filled", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &SETUP).await;
    let single = "CREATE TABLE cc AS SELECT k FROM u";
    let (mut holder, id, end) = start_blocked(cluster.port, single).await;
    for sql in [
        "SELECT COUNT(*) FROM cc",
        "SELECT 1 FROM u USE INDEX FOR ORDER BY (PRIMARY), filled.cc",
        "INSERT INTO cc VALUES (777)",
        "INSERT cc (k) SELECT 777",
        "UPDATE (cc) SET k = 1",
        "LOCK TABLES cc WRITE",
        "CHECKSUM TABLE cc",
        "SHOW CREATE TABLE cc",
        "SET @n = (SELECT COUNT(*) FROM cc)",
        "CREATE TABLE other SELECT * FROM cc",
        "CREATE VIEW other AS SELECT * FROM cc",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1146, "{sql}");
    }
    for sql in ["SHOW TABLES", "SHOW FULL TABLES", "SHOW TABLE STATUS"] {
        assert_eq!(c.query::<Row, _>(sql).await.unwrap().len(), 1, "{sql}");
    }
    let mut other = session(cluster.port).await;
    run(&mut other, &["CREATE TEMPORARY TABLE own (a INT)"]).await;
    for sql in ["SELECT * FROM cc", "INSERT INTO cc VALUES (777)"] {
        assert_eq!(error_of(&mut other, sql).await.0, 1146, "{sql}");
    }
    let columns = [
        "SELECT cc, u.cc FROM u WHERE cc > 0 ORDER BY cc",
        "INSERT INTO u (k, cc) VALUES (1, 1) ON DUPLICATE KEY UPDATE cc = 1",
    ];
    run(&mut c, &columns[..1]).await;
    run(&mut c, &[&format!("KILL QUERY {id}")]).await;
    assert!(!end.await.unwrap());
    run(&mut holder, &["ROLLBACK"]).await;
    assert_eq!(job(&mut c).await, None);
    assert_eq!(error_of(&mut c, "SELECT * FROM cc").await.0, 1146);

    // After a crash, the DDL job hides the table until the job runner has dropped it.
    let sharded = "CREATE TABLE cc (id INT AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 50 \
                   COMMENT 'shard by hash(id)' SELECT k FROM u";
    for sql in [single, sharded] {
        let (holder, _, end) = start_blocked(cluster.port, sql).await;
        cluster = cluster.kill_and_start(2);
        assert!(!end.await.unwrap());
        drop(holder);
        c = session(cluster.port).await;
        assert_eq!(error_of(&mut c, "SELECT * FROM cc").await.0, 1146);
        run(&mut c, &columns).await;
        eventually("the job is cancelled", async || job(&mut c).await.is_none()).await;
        assert_eq!(error_of(&mut c, "SELECT * FROM cc").await.0, 1146);
    }
    let compensating = "SET shardwright_transaction_mode = 'compensating'";
    run(
        &mut c,
        &[compensating, sharded, "INSERT INTO cc (k) VALUES (7)"],
    )
    .await;
    assert_eq!(job(&mut c).await, None);
    let ids = "SELECT CONCAT_WS(' ', COUNT(DISTINCT id), MIN(id), SUM(k)) FROM cc";
    assert_eq!(text(&mut c, ids).await, "7 50 28");
    cluster.stop();
}

#[tokio::test]
async fn session_settings_do_not_change_the_definition() {
    check_definitions(&mut connect(crate::harness::cluster::shared().port).await).await;
}

/// Returns the output of SHOW CREATE TABLE after the table name.
async fn definition(c: &mut Conn, table: &str) -> String {
    let shown = c.query_first(format!("SHOW CREATE TABLE {table}")).await;
    let (_, create): (String, String) = shown.unwrap().unwrap();
    create[create.find('(').unwrap()..].to_string()
}

/// Checks that session settings do not affect the created definition. Runs on MariaDB and MySQL; all tables
/// have a primary key.
pub async fn check_definitions(c: &mut Conn) {
    run(c, &SETUP).await;
    let source = r"CREATE TABLE s (k INT PRIMARY KEY, `order` VARCHAR(9) DEFAULT 'a\\b''c\n', `a b` BLOB,
                   e ENUM('a\\b', 'c') COMMENT 'x\\y') SHARD BY HASH (k)";
    run(
        c,
        &[
            source,
            "INSERT INTO s (k, e) VALUES (1, 1), (2, 1), (3, 1), (4, 1)",
        ],
    )
    .await;
    let create = "CREATE TABLE made (PRIMARY KEY (k)) SELECT * FROM s";
    run(c, &[create]).await;
    let expected = definition(c, "made").await;
    let temporary = "CREATE TEMPORARY TABLE own (PRIMARY KEY (k)) ENGINE = InnoDB SELECT * FROM s";
    for statements in [
        &[create][..],
        &["CREATE TABLE made (PRIMARY KEY (k)) /*!50000 SELECT */ * FROM s"],
        &["CREATE TABLE made (PRIMARY KEY (k)) /*!50000 SELECT * FROM s */"],
        &[
            temporary,
            "CREATE TABLE made (PRIMARY KEY (k)) SELECT * FROM own",
            "DROP TABLE own",
        ],
        &[
            temporary,
            "CREATE TABLE made LIKE own",
            "INSERT INTO made SELECT * FROM own",
            "DROP TABLE own",
        ],
    ] {
        let unusual = "SET sql_mode = 'NO_BACKSLASH_ESCAPES', sql_quote_show_create = 0, \
                       default_tmp_storage_engine = MEMORY";
        run(c, &["DROP TABLE made", unusual]).await;
        run(c, statements).await;
        let settings = "SELECT CONCAT(@@sql_quote_show_create + 0, @@default_tmp_storage_engine)";
        assert_eq!(text(c, settings).await, "0MEMORY");
        run(
            c,
            &["SELECT a.e, b.order FROM s a JOIN s b ON a.k = b.k + 1"],
        )
        .await;
        let usual = "SET sql_mode = DEFAULT, sql_quote_show_create = 1, default_tmp_storage_engine = InnoDB";
        run(c, &[usual]).await;
        assert_eq!(definition(c, "made").await, expected, "{statements:?}");
        assert_eq!(text(c, "SELECT COUNT(*) FROM made WHERE e = 1").await, "4");
    }
    for option in [
        ", FULLTEXT (`order`))",
        ") ROW_FORMAT = COMPRESSED",
        ") KEY_BLOCK_SIZE = 8",
    ] {
        let sql = format!("CREATE TABLE special (PRIMARY KEY (k){option} SELECT * FROM s");
        let (code, message) = error_of(c, &sql).await;
        assert!(
            code == 1235 && message.contains("ALTER TABLE"),
            "{sql}: {code} {message}"
        );
    }
}
