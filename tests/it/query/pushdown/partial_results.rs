//! Subqueries, derived tables and UNION branches transfer partial aggregates and distinct rows, not whole
//! tables.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of, plain, shared};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::query::compare::{Pair, see};
use mysql_async::consts::StatusFlags;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// Returns 1,000 rows for a large table of the corpus. INSERT ... SELECT would exceed the gather limit.
pub fn rows(table: &str) -> Vec<String> {
    let text = |i: u32| ["'a'", "'A'", "'b '", "'é'", "NULL", "'b'", "'E'"][i as usize % 7];
    let or_null = |is_null: bool, v: u32| {
        if is_null {
            "NULL".to_string()
        } else {
            v.to_string()
        }
    };
    let t = |i: u32| {
        let g = or_null(i % 50 == 49, i % 5);
        let v = or_null(i % 9 == 8, i * 37 % 211);
        let p = f64::from(i % 400) / 4.0;
        let u = u64::MAX - u64::from(i % 60);
        let s = text(i);
        let d = format!("2025-0{}-1{}", 1 + i % 3, i % 10);
        let f = ["0.3333", "0.333333333", "0.3333333332"][i as usize % 3];
        format!(
            "({i}, {g}, {v}, {p}, {u}, '{d}', '{d} 00:00:00.{}', {s}, {f}, NULL)",
            i % 4
        )
    };
    let o = |i: u32| {
        format!(
            "({}, {}, {}, {}, {})",
            i / 2 + 2000 * (i % 2),
            i % 2,
            i % 3,
            i % 97,
            text(i + 1)
        )
    };
    Vec::from_iter((1..=1000).map(|i| if table == "t" { t(i) } else { o(i) }))
}

async fn parameters_agree(ours: &mut Conn) {
    let mut theirs = connect(plain().shard_port).await;
    theirs.query_drop("USE partial_results").await.unwrap();
    for sql in [
        "SELECT id FROM t WHERE g <> ? AND v > (SELECT MAX(v) - 50 * ? FROM t WHERE g = ?) \
         ORDER BY id LIMIT ?",
        "SELECT g, n + ? FROM (SELECT g, COUNT(*) * ? AS n FROM t WHERE v > ? GROUP BY g) x \
         ORDER BY g LIMIT ?",
        "SELECT g FROM t WHERE v > ? UNION SELECT g FROM o WHERE w IN (?, ?) ORDER BY g LIMIT ?",
        "SELECT s, id FROM t WHERE v > ? UNION ALL SELECT s, -a FROM o WHERE w > ? ORDER BY s, id LIMIT ?, ?",
    ] {
        let params = Params::Positional([1, 2, 3, 4].map(Value::from).to_vec());
        let seen = see(ours, sql, true, params.clone(), false).await;
        let expected = see(&mut theirs, sql, true, params, false).await;
        assert_eq!(seen.normalized(), expected.normalized(), "{sql}");
    }
}

#[tokio::test]
async fn partial_results_agree_where_tables_cannot_be_copied() {
    let cluster = Cluster::start("partial", 3, &[]);
    let [native, _] = verifiers("pw");
    let settings = format!(
        "[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n[pool]\ngather_rows_max = 200\n"
    );
    let proxy = ProxyProcess::start("partial-proxy", &servers_of(&cluster, 3), &settings);
    let ours = connect_as(proxy.port, "app", "pw");
    let theirs = connect(plain().shard_port);
    let mut pair = Pair::between(ours.await, theirs.await, "partial_results").await;
    pair.file("partial_results").await;
    pair.check(700);
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("USE partial_results").await.unwrap();
    parameters_agree(&mut c).await;
    for setting in [
        "shardwright_transaction_mode = 'single'",
        "shardwright_consistent_read = ON",
    ] {
        c.query_drop(format!("SET {setting}")).await.unwrap();
        for last in [
            "SELECT id FROM t WHERE id =",
            "SELECT MIN(id) FROM t WHERE id >=",
        ] {
            let sql = format!("{last} (SELECT MAX(id) FROM t)");
            assert_eq!(c.query(sql).await.ok(), Some(vec![1000]), "{setting}");
            // The proxy's internal transaction around both reads is not reported to the client.
            let status = c.last_ok_packet().unwrap().status_flags();
            assert!(!status.contains(StatusFlags::SERVER_STATUS_IN_TRANS));
        }
    }
    // An aggregate that depends on row order and is not folded needs all rows.
    for sql in [
        "SELECT STD(v) + 1 FROM t",
        "SELECT MD5(GROUP_CONCAT(v)) FROM t",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 3170);
    }
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn queries_that_only_look_partially_aggregable_agree() {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    let mut pair = Pair::between(ours.await, theirs.await, "lookalikes").await;
    pair.file("partial_lookalikes").await;
    pair.check(300);
}

/// Some row always has the largest value, however the rows change.
#[tokio::test]
async fn a_subquery_and_its_statement_see_the_same_rows() {
    let (mut c, db) = crate::harness::cluster::database().await;
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";
    c.query_drop(create).await.unwrap();
    c.query_drop("INSERT INTO t SELECT seq, 0 FROM seq_1_to_8")
        .await
        .unwrap();
    let mut writer = super::session(&db).await;
    let writing = async {
        for _ in 0..300 {
            writer
                .query_drop("UPDATE t SET v = v + 1 WHERE id = 1")
                .await
                .unwrap();
        }
    };
    let reading = async {
        for _ in 0..100 {
            let largest = "SELECT COUNT(*) FROM t WHERE v = (SELECT MAX(v) FROM t)";
            assert_ne!(c.query_first(largest).await.unwrap(), Some(0));
        }
    };
    tokio::join!(writing, reading);
}

#[tokio::test]
async fn subquery_honors_read_uncommitted() {
    let (mut c, db) = crate::harness::cluster::database().await;
    let open = "CREATE TABLE k (id INT PRIMARY KEY, n INT) SHARD BY HASH (id); \
                INSERT INTO k VALUES (1, 1), (2, 2), (3, 3), (4, 4); BEGIN; UPDATE k SET n = 50 WHERE id = 1";
    c.query_drop(open).await.unwrap();
    let mut reader = connect(shared().port).await;
    let dirty = format!("USE {db}; SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED");
    reader.query_drop(dirty).await.unwrap();
    let largest = reader.query("SELECT id FROM k WHERE n = (SELECT MAX(n) FROM k)");
    assert_eq!(largest.await.ok(), Some(vec![1]));
}
