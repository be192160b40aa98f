//! Staged writes that read views, have subqueries in ON DUPLICATE KEY UPDATE, or fire triggers; and the DO
//! statement.

use crate::harness::cluster::{connect, database, error_of, plain, shared};
use crate::harness::wait::DEADLINE;
use crate::operation::shardctl::{ctl_cluster, ctl_ok};
use crate::query::compare::Seen;
use crate::query::corpus::checker::{Checker, Execution, assert_none};
use crate::query::corpus::{Condition, Corpus, Line};
use crate::security::users::{add, databases, log_in};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Params};

/// A corpus that runs twice: over the text protocol, and with its queries and DML prepared.
pub struct StagedCorpus {
    pub name: &'static str,
    /// A statement with two numeric parameters whose effect shows in table `t`.
    with_values: &'static str,
}

/// The corpora of staged writes.
pub const CORPORA: [StagedCorpus; 9] = [
    StagedCorpus {
        name: "writes_by_key",
        with_values: "UPDATE t JOIN o ON o.g = t.id SET v = v + ? WHERE o.id < ?",
    },
    StagedCorpus {
        name: "dml_reading_views",
        with_values: "UPDATE t JOIN totals ON total > id SET v = ? WHERE t_id = 1 AND id < ?",
    },
    StagedCorpus {
        name: "duplicate_subqueries",
        with_values: "INSERT INTO t (id) VALUES (?) \
            ON DUPLICATE KEY UPDATE v = (SELECT SUM(w) FROM o WHERE id < ?)",
    },
    StagedCorpus {
        name: "updates_with_triggers",
        with_values: "UPDATE t SET v = v + ?, touched = NULL ORDER BY k, id LIMIT ?",
    },
    StagedCorpus {
        name: "view_values",
        with_values: "UPDATE t JOIN parts USING (id) SET g = parts.d + ? WHERE id < ?",
    },
    StagedCorpus {
        name: "side_effects",
        with_values: "UPDATE t SET v = v + ? ORDER BY id LIMIT ?",
    },
    StagedCorpus {
        name: "insert_ids",
        with_values: "UPDATE t SET v = v + ? WHERE id < ?",
    },
    StagedCorpus {
        name: "sql_prepare",
        with_values: "UPDATE t SET v = v + ? WHERE id < ?",
    },
    StagedCorpus {
        name: "create_table_select",
        with_values: "UPDATE t SET v = v + ? WHERE id < ?",
    },
];

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

impl StagedCorpus {
    /// Runs the corpus on the servers of two sessions, and returns the violations.
    pub async fn compare(&self, ours: &Conn, theirs: &Conn) -> Vec<String> {
        let mut checker = Checker::new(ours, theirs).await;
        let is_mysql = checker.has(Condition::MySql);
        let mut lines = Corpus::file(self.name).lines;
        for sql in [self.with_values, "SELECT * FROM t ORDER BY 1, 2"] {
            lines.push(Line::parse(self.name, sql));
        }
        let with_values = Line::parse(self.name, self.with_values).sql;
        for prepared in [false, true] {
            // The driver caches prepared statements, which stay bound to their first database.
            let ours = &mut Conn::new(ours.opts().clone()).await.unwrap();
            let theirs = &mut Conn::new(theirs.opts().clone()).await.unwrap();
            let database = format!("{}_{prepared}", self.name);
            let start = Corpus::parse(
                self.name,
                &format!("CREATE DATABASE {database}\nUSE {database}"),
            );
            for line in start.lines.iter().chain(&lines) {
                let sql = &line.sql;
                let params = if *sql == with_values {
                    Some(Params::from((3, 4)))
                } else {
                    (prepared && is_query_or_dml(sql)).then_some(Params::Empty)
                };
                let agree = |ours: &Seen, theirs: &Seen| {
                    if line.is_read() || is_mysql && !is_query_or_dml(sql) {
                        ours.normalized_for_mysql() == theirs.normalized_for_mysql()
                    } else {
                        ours == theirs
                    }
                };
                let execution = Execution {
                    ours,
                    theirs,
                    params,
                    in_any_order: false,
                };
                checker.compare(line, execution, agree).await;
            }
        }
        checker.violations
    }
}

fn is_query_or_dml(sql: &str) -> bool {
    let verbs = ["SELECT", "INSERT", "UPDATE", "DELETE", "DO"];
    verbs.iter().any(|verb| sql.starts_with(verb))
}

#[tokio::test]
async fn views_subqueries_and_triggers_agree() {
    let ours = connect(shared().port).await;
    let theirs = connect(plain().shard_port).await;
    let mut violations = Vec::new();
    for corpus in CORPORA {
        violations.extend(corpus.compare(&ours, &theirs).await);
    }
    assert_none(&violations);
}

#[tokio::test]
async fn unchanged_upsert_row_is_not_treated_as_inserted() {
    let (mut c, db) = database().await;
    let tables = [
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, k INT UNIQUE, n INT) SHARD BY HASH (k)",
        "INSERT INTO t (k) VALUES (1), (2), (3), (4)",
    ];
    run(&mut c, &tables).await;
    let counts_found = OptsBuilder::from_opts(c.opts().clone()).client_found_rows(true);
    let mut c = Conn::new(counts_found.db_name(Some(db))).await.unwrap();
    for (old, new) in (1..=4).zip(11..) {
        let upsert =
            format!("INSERT INTO t (k) VALUES ({old}), ({new}) ON DUPLICATE KEY UPDATE n = n");
        run(&mut c, &[&upsert]).await;
        let found = c.query_first("SELECT k FROM t WHERE id = LAST_INSERT_ID()");
        assert_eq!(found.await.unwrap(), Some(new));
    }
}

#[tokio::test]
async fn mariadb_only_features_agree() {
    let (mut ours, db) = database().await;
    let mut theirs = connect(plain().shard_port).await;
    run(
        &mut theirs,
        &[&format!("CREATE DATABASE alone_{db}; USE alone_{db}")],
    )
    .await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, v VARCHAR(9)) COMMENT 'shard by hash(id)'",
        "INSERT INTO t (id, n) VALUES (1, ROWNUM()), (2, ROWNUM()), (3, ROWNUM()), (4, ROWNUM())",
        "SELECT DISTINCT id, n FROM t GROUP BY id, n",
        "SET @bytes = x'c3a9'",
        "EXECUTE IMMEDIATE 'UPDATE t SET n = n + CHAR_LENGTH(?)' USING @bytes",
        "CREATE PROCEDURE p(OUT n INT) SET n = 7",
        "EXECUTE IMMEDIATE 'CALL p(?)' USING @out",
        "UPDATE t SET n = n * @out",
        r#"PREPARE two FROM 'UPDATE t SET n = 0 WHERE v <> "\\_" AND v = ? AND v = ?'"#,
        "SET sql_mode = 'NO_BACKSLASH_ESCAPES'",
        r"EXECUTE two USING 'x\', ' OR 1 = 1 -- '",
        "SELECT id, n FROM t ORDER BY id",
    ] {
        let rows = async |c: &mut Conn| c.query::<(i32, i32), _>(sql).await.expect(sql);
        assert_eq!(rows(&mut ours).await, rows(&mut theirs).await, "{sql}");
    }
    run(&mut ours, &["SET sql_mode = ORACLE"]).await;
    assert_eq!(
        error_of(&mut ours, "UPDATE t SET n = 0 WHERE rownum < 3")
            .await
            .0,
        1235
    );
}

#[tokio::test]
async fn rejected_session_state_fails_a_read_under_lock_tables() {
    let (mut c, _) = database().await;
    run(
        &mut c,
        &["CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)"],
    )
    .await;
    // No literal can reproduce this invalid string on another connection.
    c.query_drop(&b"SET @broken = '\xff'"[..]).await.unwrap();
    run(&mut c, &["LOCK TABLES t READ"]).await;
    let read = c.query_drop("SELECT COUNT(*) FROM t");
    let ended = tokio::time::timeout(DEADLINE, read).await;
    assert!(ended.expect("a response").is_err());
}

#[tokio::test]
async fn a_view_that_its_server_cannot_read_blocks_nothing() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &["CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)"],
    )
    .await;
    error_of(
        &mut c,
        "CREATE VIEW v AS SELECT * FROM (SELECT '' FROM t) AS a",
    )
    .await;
    run(
        &mut c,
        &[
            "CREATE VIEW v AS SELECT * FROM t",
            &format!("DROP DATABASE {db}"),
        ],
    )
    .await;
}

#[tokio::test]
async fn write_by_composite_key_locks_only_its_row() {
    let (mut c, db) = database().await;
    let tables = [
        "CREATE TABLE t (k INT, id INT, v INT, PRIMARY KEY (k, id)) SHARD BY HASH (k)",
        "INSERT INTO t SELECT seq, seq, 0 FROM seq_1_to_400",
    ];
    run(&mut c, &tables).await;
    let mut other = connect(shared().port).await;
    let start = format!("USE {db}; SET innodb_lock_wait_timeout = 1");
    run(&mut other, &[&start]).await;
    for change in [
        "UPDATE t SET k = 1000 WHERE k = 5 AND id = 5",
        "DELETE FROM t ORDER BY k LIMIT 1",
    ] {
        run(&mut c, &["BEGIN", change]).await;
        for k in 200..220 {
            let unrelated = format!("UPDATE t SET v = v + 1 WHERE k = {k} AND id = {k}");
            run(&mut other, &[&unrelated]).await;
        }
        run(&mut c, &["COMMIT"]).await;
    }
    let left = c
        .query_first("SELECT COUNT(*), MIN(k), MAX(k) FROM t")
        .await;
    assert_eq!(left.unwrap(), Some((399, 2, 1000)));
}

/// Checks that writes read the latest rows through views and lock them. `c` and `other` use the same empty
/// database.
pub async fn check_views_lock_latest_rows(c: &mut Conn, other: &mut Conn) {
    let tables = [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TABLE o (id INT PRIMARY KEY, w INT) SHARD BY HASH (id)",
        "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (4, 0)",
        "INSERT INTO o VALUES (1, 0), (2, 0), (3, 0), (4, 0)",
        "CREATE VIEW merged AS SELECT w FROM o",
        "CREATE VIEW nested AS SELECT w FROM merged",
        "CREATE VIEW grouped AS SELECT id, MAX(w) AS w FROM o GROUP BY id",
        "CREATE VIEW asking AS SELECT (SELECT w FROM o WHERE o.id = t.id) AS w FROM t",
    ];
    run(c, &tables).await;
    run(other, &["SET innodb_lock_wait_timeout = 1"]).await;
    run(other, &["UPDATE o SET w = 4"]).await;
    for (value, expected) in [
        ("SELECT SUM(w) FROM o", 24),
        ("SELECT w FROM o WHERE id = 1", 6),
        ("SELECT MAX(w) FROM o WHERE id IN (SELECT id FROM t)", 6),
        ("SELECT w FROM o ORDER BY id LIMIT 1", 6),
    ] {
        run(c, &["BEGIN", "SELECT * FROM o"]).await;
        run(other, &["UPDATE o SET w = w + 2"]).await;
        run(c, &[&format!("SET @read = 0 + ({value})")]).await;
        let read = c.query_first("SELECT CAST(@read AS SIGNED)").await;
        assert_eq!(read.unwrap(), Some(expected), "{value}");
        let change = "SELECT 1 FROM o WHERE id = 1 FOR UPDATE NOWAIT";
        let (code, _) = error_of(other, change).await;
        assert!([1205, 3572].contains(&code), "{value}: {code}");
        run(c, &["ROLLBACK", "UPDATE o SET w = w - 2"]).await;
    }
    for (n, from) in (5..).zip(["merged", "nested", "grouped"]) {
        run(c, &["BEGIN", "SELECT * FROM o"]).await;
        run(other, &["UPDATE o SET w = w + 1"]).await;
        run(
            c,
            &[&format!("UPDATE t SET v = (SELECT SUM(w) FROM {from})")],
        )
        .await;
        let stored = c.query_first("SELECT v FROM t WHERE id = 1").await;
        assert_eq!(stored.unwrap(), Some(4 * n), "{from}");
        assert_eq!(
            error_of(other, "UPDATE o SET w = 0 WHERE id = 1").await.0,
            1205
        );
        run(c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn dml_reads_and_locks_the_latest_rows_through_a_view() {
    let (mut c, db) = database().await;
    let mut other = connect(shared().port).await;
    run(&mut other, &[&format!("USE {db}")]).await;
    check_views_lock_latest_rows(&mut c, &mut other).await;
}

#[tokio::test]
async fn dml_reads_only_what_its_user_may_read() {
    let ctl = ctl_cluster();
    let mut root = databases(&["oc_mine", "oc_shown", "oc_bank"]).await;
    let objects = [
        "CREATE TABLE oc_bank.pin (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TABLE oc_mine.t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO oc_bank.pin VALUES (1, 1), (2, 2), (3, 300), (4, 400)",
        "INSERT INTO oc_mine.t VALUES (1, 0), (2, 0)",
        "CREATE VIEW oc_shown.small AS SELECT id, v FROM oc_bank.pin WHERE v < 9",
        "CREATE SQL SECURITY INVOKER VIEW oc_shown.own AS SELECT id, v FROM oc_bank.pin",
        "CREATE VIEW oc_shown.grouped AS SELECT id, SUM(v) AS v FROM oc_bank.pin GROUP BY id",
        "CREATE VIEW oc_bank.hidden AS SELECT id, v FROM oc_bank.pin",
    ];
    run(&mut root, &objects).await;
    add(ctl, "copier", "p");
    ctl_ok(ctl, &["user", "grant", "copier", "oc_mine", "read,write"]);
    ctl_ok(ctl, &["user", "grant", "copier", "oc_shown", "read"]);
    let mut c = log_in("copier", "p", "oc_mine").await.unwrap();
    run(
        &mut c,
        &["UPDATE t SET v = (SELECT SUM(v) FROM oc_shown.small)"],
    )
    .await;
    for from in [
        "oc_shown.own",
        "oc_shown.grouped",
        "oc_bank.hidden",
        "oc_bank.pin",
    ] {
        let sum = format!("(SELECT SUM(v) FROM {from})");
        for sql in [
            format!("UPDATE t SET v = {sum}"),
            format!("DELETE FROM t WHERE {sum} > 0"),
        ] {
            let (code, text) = error_of(&mut c, &sql).await;
            assert!(
                [1044, 1142, 1143, 1356].contains(&code),
                "{sql}: {code} {text}"
            );
        }
    }
    let upsert =
        "INSERT INTO t VALUES (1, 0) ON DUPLICATE KEY UPDATE v = (SELECT SUM(v) FROM oc_bank.pin)";
    assert!([1044, 1142].contains(&error_of(&mut c, upsert).await.0));
    assert_eq!(c.query::<u32, _>("SELECT v FROM t").await.unwrap(), [3, 3]);
}

#[tokio::test]
async fn view_over_another_views_quotients_is_refused_not_rounded() {
    let (mut c, _) = database().await;
    let objects = [
        "CREATE TABLE o (id INT PRIMARY KEY, w INT) SHARD BY HASH (id)",
        "INSERT INTO o VALUES (1, 1), (2, 1), (3, 1)",
        "CREATE VIEW thirds AS SELECT id, w / 3 AS third FROM o ORDER BY w",
        "CREATE VIEW shown AS SELECT id, third FROM thirds",
    ];
    run(&mut c, &objects).await;
    let shown = c.query::<String, _>("SELECT third FROM shown").await;
    assert_eq!(shown.unwrap(), ["0.3333"; 3]);
    // Each of these views is computed from a temporary table that holds the first view's rows.
    for (name, query) in [
        ("tripled", "SELECT third * 30000 AS n FROM shown"),
        (
            "starred",
            "SELECT third * 30000 AS n FROM (SELECT * FROM thirds) d",
        ),
    ] {
        let sql = format!("CREATE VIEW {name} AS {query}; SELECT 1 FROM {name}");
        let mut results = Vec::new();
        for statement in sql.split("; ") {
            results.push(c.query_drop(statement).await);
        }
        let refused = results.into_iter().find_map(Result::err);
        assert!(
            refused.is_some_and(|e| e.to_string().contains("quotient")),
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_column_may_be_named_like_a_view() {
    let (mut c, db) = database().await;
    let objects = [
        "CREATE TABLE t (id INT PRIMARY KEY, g INT) SHARD BY HASH (id)",
        "INSERT INTO t VALUES (1, 1), (2, 1), (3, 1), (4, 1)",
        "CREATE VIEW v AS SELECT g, COUNT(*) n FROM t GROUP BY g",
    ];
    run(&mut c, &objects).await;
    // A statement that copied the view's rows with locks would wait for these locks.
    let mut other = connect(shared().port).await;
    run(
        &mut other,
        &[&format!("USE {db}"), "BEGIN", "UPDATE t SET g = 2"],
    )
    .await;
    run(&mut c, &["SET innodb_lock_wait_timeout = 1"]).await;
    for (o, rule) in [
        ("one", ""),
        ("every", "COMMENT 'shard by reference'"),
        ("parted", "SHARD BY HASH (id)"),
    ] {
        let statements = [
            format!("CREATE TABLE {o} (id INT PRIMARY KEY, v INT) {rule}"),
            format!("INSERT INTO {o} (id, v) VALUES (1, 0), (2, 0), (3, 7)"),
            format!("UPDATE {o} SET v = 1 WHERE id = 2"),
            format!("DELETE FROM {o} WHERE id = 3 AND v = 7"),
        ];
        run(&mut c, &statements.each_ref().map(String::as_str)).await;
        let rows = c.query::<u32, _>(format!("SELECT v FROM {o} ORDER BY id FOR UPDATE"));
        assert_eq!(rows.await.unwrap(), [0, 1], "{o}");
    }
    run(&mut other, &["ROLLBACK"]).await;
    run(&mut c, &["UPDATE one SET v = (SELECT n FROM v)"]).await;
    assert_eq!(
        c.query::<u32, _>("SELECT v FROM one").await.unwrap(),
        [4, 4]
    );
}

/// MariaDB cannot prepare this on a table with undo triggers.
#[tokio::test]
async fn prepared_update_reads_its_own_table() {
    let (mut c, _) = database().await;
    let setup = "CREATE TABLE t (k INT, id INT, v INT, PRIMARY KEY (k, id)) SHARD BY HASH (k); \
                 INSERT INTO t VALUES (1, 1, 1), (1, 2, 2); \
                 CREATE TABLE u (id INT PRIMARY KEY, v INT); INSERT INTO u SELECT id, v FROM t";
    c.query_drop(setup).await.unwrap();
    for sql in [
        "UPDATE u SET v = (SELECT MAX(v) + ? FROM u other)",
        "UPDATE t SET v = (SELECT MAX(v) + ? FROM t other WHERE other.k = 1) WHERE k = 1",
    ] {
        c.exec_drop(sql, (1,)).await.expect(sql);
        assert_eq!(c.affected_rows(), 2, "{sql}");
    }
}
