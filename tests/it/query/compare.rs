//! Differential tests: the proxy must return the same rows, columns, affected rows, insert ids, warnings and
//! errors as a single plain server, for both text and prepared statements.

mod types;

use crate::harness::cluster::{connect, plain, shared};
use crate::harness::tier::by_tier;
use crate::query::corpus::checker::{Checker, Execution};
use crate::query::corpus::{Condition, Corpus, Line};
use crate::query::schemas::script::{has_order, sequence_tables};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// Everything that a client can observe of a statement's result.
#[derive(Debug, Clone, PartialEq)]
pub enum Seen {
    Error(u16, String, String),
    Success {
        columns: Vec<(String, String, u8, u16, u16, u8)>,
        rows: Vec<Vec<Value>>,
        affected: u64,
        insert_id: Option<u64>,
        warnings: u16,
        info: String,
    },
}

/// NOT_NULL_FLAG, NO_DEFAULT_VALUE_FLAG and the key flags, which depend on the execution plan. A column that
/// passes through a temporary table loses its key flags, and may gain or lose NO_DEFAULT_VALUE_FLAG.
const PLAN_FLAGS: u16 = 1 | NO_DEFAULT_FLAG | PART_KEY_FLAG | 1 << 15 | KEY_FLAGS;
const PART_KEY_FLAG: u16 = 1 << 14;
const NO_DEFAULT_FLAG: u16 = 1 << 12;
/// The column is AUTO_INCREMENT.
const AUTO_INCREMENT_FLAG: u16 = 1 << 9;

/// PRI_KEY_FLAG, UNIQUE_KEY_FLAG and MULTIPLE_KEY_FLAG.
const KEY_FLAGS: u16 = 2 | 4 | 8;

/// The `decimals` of a column without a fixed scale.
const DECIMALS_UNKNOWN: u8 = 39;
const DECIMALS_UNKNOWN_ON_MYSQL: u8 = 31;

impl Seen {
    /// The code, if this is an error.
    pub fn error(&self) -> Option<u16> {
        match self {
            Seen::Error(code, ..) => Some(*code),
            Seen::Success { .. } => None,
        }
    }

    /// Formats the result for failure messages, without truncating values.
    pub fn shown(&self) -> String {
        match self {
            Seen::Success {
                rows,
                columns,
                affected,
                insert_id,
                warnings,
                info,
            } => {
                let row = |r: &Vec<Value>| {
                    r.iter()
                        .map(|v| v.as_sql(false))
                        .collect::<Vec<_>>()
                        .join(", ")
                };
                let rows: Vec<_> = rows.iter().map(row).collect();
                format!(
                    "{rows:?}, {affected} affected, id {insert_id:?}, {warnings} warnings, {info:?}, \
                     {columns:?}"
                )
            }
            error => format!("{error:?}"),
        }
    }

    /// Removes what depends on the server's execution plan: the warning count, the NOT NULL flag of outer
    /// join columns, and the key flags of derived table columns.
    pub fn normalized(&self) -> Seen {
        let mut out = self.clone();
        if let Seen::Success {
            columns,
            warnings,
            info,
            ..
        } = &mut out
        {
            for c in columns {
                c.3 &= !PLAN_FLAGS;
                // String columns report 0 or "unknown", depending on whether they passed through a temporary
                // table.
                c.5 %= DECIMALS_UNKNOWN;
            }
            *warnings = 0;
            *info = info
                .split("Warnings")
                .next()
                .unwrap_or_default()
                // A server omits this if its optimizer finds the condition impossible.
                .replace("Rows matched: 0  Changed: 0  ", "");
        }
        out
    }
}

impl Seen {
    /// Like [`Self::normalized`], for MySQL. There, columns also lose their key flags in a temporary table,
    /// and the type of a user variable depends on its earlier value.
    pub fn normalized_for_mysql(&self) -> Seen {
        let mut out = self.normalized();
        if let Seen::Success { columns, rows, .. } = &mut out {
            for (i, c) in columns.iter_mut().enumerate() {
                c.3 &= !KEY_FLAGS & !PART_KEY_FLAG & !AUTO_INCREMENT_FLAG;
                c.5 %= DECIMALS_UNKNOWN_ON_MYSQL;
                if c.0.starts_with('@') {
                    c.2 = 0;
                    c.3 = 0;
                    c.4 = 0;
                    for row in rows.iter_mut() {
                        row[i] = Value::from(row[i].as_sql(true).trim_matches('\''));
                    }
                }
            }
        }
        out
    }
}

impl Seen {
    /// Whether this is an error "at row 2 of shard s1", whose row number differs from a single server's.
    fn has_shard_row_number(&self) -> bool {
        let Seen::Error(_, _, text) = self else {
            return false;
        };
        let row = text.rsplit_once(" at row ");
        row.is_some_and(|(_, row)| row.contains(" of shard "))
    }

    /// Shows CHAR columns as VARCHAR.
    pub fn with_varchars(&self) -> Seen {
        let mut out = self.clone();
        if let Seen::Success { columns, .. } = &mut out {
            let chars = columns.iter_mut().filter(|c| c.2 == 254);
            chars.for_each(|c| c.2 = 253);
        }
        out
    }

    /// Removes the number of affected rows.
    pub fn without_count(mut self) -> Seen {
        if let Seen::Success { affected, .. } = &mut self {
            *affected = 0;
        }
        self
    }

    fn without_keys(&self) -> Seen {
        let mut out = self.clone();
        if let Seen::Success { columns, .. } = &mut out {
            columns
                .iter_mut()
                .for_each(|c| c.3 &= !KEY_FLAGS & !PART_KEY_FLAG);
        }
        out
    }
}

/// Runs a statement and returns what the client observes. `sorted` sorts the rows, for results without a
/// defined order.
pub async fn see(c: &mut Conn, sql: &str, prepared: bool, params: Params, sorted: bool) -> Seen {
    let result: Result<Seen, mysql_async::Error> = async {
        let mut seen = if prepared {
            let statement = c.prep(sql).await?;
            let mut r = c.exec_iter(&statement, params).await?;
            let columns = columns(r.columns_ref());
            let rows: Vec<mysql_async::Row> = r.collect().await?;
            (columns, rows)
        } else {
            let mut r = c.query_iter(sql).await?;
            let columns = columns(r.columns_ref());
            let rows: Vec<mysql_async::Row> = r.collect().await?;
            r.drop_result().await?;
            (columns, rows)
        };
        let mut rows: Vec<Vec<Value>> = seen.1.drain(..).map(mysql_async::Row::unwrap).collect();
        if sorted {
            rows.sort_by_key(|r| r.iter().map(|v| v.as_sql(false)).collect::<Vec<_>>());
        }
        Ok(Seen::Success {
            columns: seen.0,
            rows,
            affected: c.affected_rows(),
            insert_id: c.last_insert_id(),
            warnings: c.get_warnings(),
            info: c.info().into_owned(),
        })
    }
    .await;
    match result {
        Ok(mut seen) => {
            if let Seen::Success { warnings, .. } = &mut seen
                && *warnings > 0
                && ["CREATE ", "ALTER "]
                    .iter()
                    .any(|verb| sql.to_ascii_uppercase().contains(verb))
            {
                // Only the proxy has a reason to warn of a table that cannot be resharded or undone.
                let all: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
                let own = all.iter().filter(|w| {
                    w.2.contains("cannot be resharded")
                        || w.2.starts_with("In transaction mode compensating")
                });
                *warnings -= own.count() as u16;
            }
            seen
        }
        Err(mysql_async::Error::Server(e)) => Seen::Error(e.code, e.state, e.message),
        Err(e) => panic!("{sql}: {e}"),
    }
}

fn columns(list: &[mysql_async::Column]) -> Vec<(String, String, u8, u16, u16, u8)> {
    list.iter()
        .map(|c| {
            (
                c.name_str().into_owned(),
                c.table_str().into_owned(),
                c.column_type() as u8,
                flags(c),
                c.character_set(),
                c.decimals(),
            )
        })
        .collect()
}

/// A column's flags, without BINARY_FLAG for numbers, where it only tells whether they passed through a
/// temporary table.
fn flags(c: &mysql_async::Column) -> u16 {
    const BINARY: u16 = 1 << 7;
    if c.column_type().is_numeric_type() {
        c.flags().bits() & !BINARY
    } else {
        c.flags().bits()
    }
}

/// Executions of each read, as text and prepared: more than a single-shard read needs before it may be
/// pipelined.
const READ_RUNS: [usize; 2] = [5, 5];

/// A connection to the proxy and one to a plain server.
pub struct Pair {
    pub ours: Conn,
    pub theirs: Conn,
    /// Ignore the order of rows for statements without ORDER BY.
    any_order: bool,
    /// Executions of each read, as text and prepared. A read counts as [`READ_RUNS`] comparisons in every
    /// tier.
    runs: [usize; 2],
    checker: Checker,
}

impl Pair {
    pub async fn new(database: &str) -> Pair {
        let ours = connect(shared().port);
        let theirs = connect(plain().shard_port);
        Self::between(ours.await, theirs.await, database).await
    }

    /// Pairs a proxy connection with a server connection, and creates `database` on both.
    pub async fn between(ours: Conn, theirs: Conn, database: &str) -> Pair {
        let mut pair = Pair {
            checker: Checker::new(&ours, &theirs).await,
            ours,
            theirs,
            any_order: false,
            runs: READ_RUNS,
        };
        pair.same(&format!("CREATE DATABASE {database}")).await;
        pair.same(&format!("USE {database}")).await;
        pair
    }

    /// For servers that group by hashing: without ORDER BY, rows are compared in any order.
    #[cfg(feature = "mysql-server")]
    pub fn in_any_order(mut self) -> Pair {
        self.any_order = true;
        self
    }

    /// Outside soak runs, executes each read only once in each protocol.
    #[cfg(feature = "mysql-server")]
    pub fn without_repeated_reads(mut self) -> Pair {
        self.runs = by_tier([1, 1], READ_RUNS);
        self
    }

    async fn compare(&mut self, line: &Line, prepared: bool) {
        let sql = &line.sql;
        let any_order = self.any_order;
        let is_compensating = self.checker.has(Condition::Compensating);
        let has_other_plans = is_compensating || self.checker.has(Condition::Repartition);
        let agree = |ours: &Seen, theirs: &Seen| match theirs {
            // A syntax error found by the tokenizer has its own message.
            Seen::Error(1064, ..) => ours.error() == Some(1064),
            // Either side may report a different duplicate row first.
            Seen::Error(1062, ..) if any_order => ours.error() == Some(1062),
            Seen::Error(code, state, text) if ours.has_shard_row_number() => {
                let head = |text: &str| text.split(" at row ").next().map(str::to_string);
                matches!(ours, Seen::Error(c, s, t) if (c, s) == (code, state) && head(t) == head(text))
            }
            _ if any_order => ours.normalized_for_mysql() == theirs.normalized_for_mysql(),
            // The count includes the statements of the undo triggers.
            _ if is_compensating && sql.starts_with("CALL ") => {
                ours.without_keys().without_count() == theirs.without_keys().without_count()
            }
            // Column flags depend on whether a derived table is materialized. They also depend on the join
            // order, which a server chooses by row counts, and temporary tables have fewer rows.
            // Undo logs make a corpus slow enough for InnoDB to update those counts on one side first.
            _ if has_other_plans || sql.contains("FROM (SELECT") || sql.contains("any plan") => {
                ours.without_keys() == theirs.without_keys()
            }
            _ => ours == theirs,
        };
        let execution = Execution {
            ours: &mut self.ours,
            theirs: &mut self.theirs,
            params: prepared.then_some(Params::Empty),
            in_any_order: any_order && !has_order(sql),
        };
        self.checker.compare(line, execution, agree).await;
    }

    /// Asserts that all results agree, that all marks hold, and that more than `at_least` were compared.
    pub fn check(&self, at_least: usize) {
        self.checker.check(at_least);
    }

    /// Returns what [`Self::check`] would report.
    pub fn violations(self) -> Vec<String> {
        self.checker.violations
    }

    async fn same(&mut self, text: &str) {
        self.compare(&Line::parse("statement", text), false).await;
    }

    /// Compares a read, which is safe to repeat, several times in both protocols.
    pub async fn read(&mut self, text: &str) {
        self.repeat(&Line::parse("statement", text)).await;
    }

    async fn repeat(&mut self, line: &Line) {
        for (protocol, prepared) in [false, true].into_iter().enumerate() {
            let before = self.checker.compared;
            for _ in 0..self.runs[protocol] {
                self.compare(line, prepared).await;
            }
            let compared = self.checker.compared - before;
            self.checker.compared = before + compared * READ_RUNS[protocol] / self.runs[protocol];
        }
    }

    /// Compares each line of `tests/compare/{name}.sql`.
    pub async fn file(&mut self, name: &str) {
        self.run(&Corpus::file(name)).await;
    }

    /// Compares each line of `text`.
    pub async fn corpus(&mut self, text: &str) {
        self.run(&Corpus::parse("line", text)).await;
    }

    /// Compares each line of a corpus.
    pub async fn run(&mut self, corpus: &Corpus) {
        if corpus.has_cross_shard_reads {
            // Cross-shard reads are never pipelined: one run plans them, and one finds the cached plan.
            self.runs = self.runs.min(by_tier([2, 1], READ_RUNS));
        }
        if self.checker.has(Condition::MySql) {
            for table in sequence_tables(corpus.lines.iter().map(|line| &line.sql)) {
                self.same(&table.create).await;
                self.same(&table.insert).await;
            }
        }
        for line in &corpus.lines {
            if line.is_read() && !line.is_sorted() {
                self.repeat(line).await;
            } else {
                self.compare(line, false).await;
            }
        }
    }
}

#[tokio::test]
async fn cross_shard_writes_agree() {
    let mut p = Pair::new("writes").await;
    p.file("writes").await;
    p.check(150);
}

#[tokio::test]
async fn staged_writes_preserve_row_order() {
    let mut p = Pair::new("in_order").await;
    p.file("ordered_dml").await;
    // For these statements the proxy cannot determine the row order, or which rows are returned.
    for sql in [
        "DELETE FROM tree ORDER BY -id LIMIT 3 RETURNING id",
        "DELETE FROM falls WHERE ROWNUM() <= 2 ORDER BY k, id",
        "DELETE FROM falls ORDER BY k, id LIMIT 3 RETURNING id",
        "DELETE FROM falls WHERE k IN (SELECT MIN(k) FROM tree) ORDER BY id LIMIT 3",
    ] {
        let (code, text) = crate::harness::cluster::error_of(&mut p.ours, sql).await;
        // Mode `compensating` refuses the cascade before it considers the order.
        let has_reason = text.contains("order of the rows") || text.contains("cannot be undone");
        assert!(code == 1235 && has_reason, "{sql}: {text}");
    }
    p.corpus("SELECT * FROM tree ORDER BY k, id\nSELECT * FROM falls ORDER BY k, id")
        .await;
    p.check(50);
}

#[tokio::test]
async fn select_columns_in_on_duplicate_key_update_agree() {
    let mut p = Pair::new("upsert_source_columns").await;
    p.file("upsert_source_columns").await;
    let sql = "INSERT INTO t SELECT id, a FROM s ON DUPLICATE KEY UPDATE v = DEFAULT(a)";
    let (code, text) = crate::harness::cluster::error_of(&mut p.ours, sql).await;
    assert!(code == 1235 && text.contains("DEFAULT(a)"), "{text}");
    p.check(20);
}

#[tokio::test]
async fn upserts_that_change_the_sharding_key_move_rows() {
    let mut p = Pair::new("upsert").await;
    p.file("upsert").await;
    let sql = "INSERT INTO t (v, id) VALUES (?, ?), (?, ?) ON DUPLICATE KEY UPDATE id = id + ?";
    let values = || Params::from((1, 3, 2, 900, 1000));
    let ours = see(&mut p.ours, sql, true, values(), false).await;
    assert_eq!(ours, see(&mut p.theirs, sql, true, values(), false).await);
    p.read("SELECT * FROM t ORDER BY id").await;
    p.check(50);

    // A staged write cannot tell in which order a foreign key needs the rows.
    let tree = "CREATE TABLE tree (k INT, n INT, up INT, PRIMARY KEY (k, n), \
                FOREIGN KEY (k, up) REFERENCES tree (k, n)) SHARD BY HASH (k)";
    p.ours.query_drop(tree).await.unwrap();
    let sql = "INSERT INTO tree VALUES (1, 1, NULL) ON DUPLICATE KEY UPDATE k = k + 1";
    assert_eq!(
        crate::harness::cluster::error_of(&mut p.ours, sql).await.0,
        1235
    );

    // Rows with other keys are neither fetched nor locked.
    let mut other = connect(shared().port).await;
    let hold = "BEGIN; UPDATE upsert.t SET v = 1 WHERE id = 101; \
                UPDATE upsert.u SET m = 8 WHERE k = 'b' AND id = 9";
    other.query_drop(hold).await.unwrap();
    for sql in [
        "SET innodb_lock_wait_timeout = 1",
        "INSERT INTO t (id) VALUES (900) ON DUPLICATE KEY UPDATE id = 901",
        "INSERT INTO u VALUES ('d', 1, 1) ON DUPLICATE KEY UPDATE k = 'z'",
    ] {
        p.ours.query_drop(sql).await.unwrap();
    }
}

#[tokio::test]
async fn shard_local_triggers_agree() {
    let mut p = Pair::new("with_triggers").await;
    p.file("triggers").await;
    p.check(30);
}

#[tokio::test]
async fn ignored_and_adjusted_rows_agree() {
    let mut p = Pair::new("left_out").await;
    p.file("ignore_and_coercion").await;
    for id in 40..46 {
        let sql = "INSERT INTO t (id, n) VALUES (?, ?), (?, ?)";
        let values = || Params::from((id, None::<u32>, id + 17, None::<u32>));
        let ours = see(&mut p.ours, sql, true, values(), false).await;
        assert_eq!(ours, see(&mut p.theirs, sql, true, values(), false).await);
    }
    p.check(30);
}

#[tokio::test]
async fn batch_jobs_agree() {
    let mut p = Pair::new("batch_jobs").await;
    p.file("batch_jobs").await;
    p.check(40);
}

#[tokio::test]
async fn statements_by_key_agree() {
    let mut p = Pair::new("by_key").await;
    p.file("by_key").await;
    p.check(500);
}

#[tokio::test]
async fn merged_reads_agree() {
    let mut p = Pair::new("merged").await;
    p.file("merge").await;
    p.check(1000);
}

#[tokio::test]
async fn gathered_reads_agree() {
    let mut p = Pair::new("several").await;
    p.file("cross_shard").await;
    p.check(700);
}

#[tokio::test]
async fn hard_cases_all_succeed_and_agree() {
    let corpus = Corpus::file("hard_cases");
    assert!(corpus.lines.len() >= 85);
    let mut p = Pair::new("hard_cases").await;
    p.run(&corpus).await;
    p.check(600);
}

#[tokio::test]
async fn single_shard_corpus_agrees() {
    let mut p = Pair::new("single_shard").await;
    p.file("single_shard").await;
    p.check(500);
}

#[tokio::test]
async fn schema_changes_in_a_session_agree() {
    for name in ["schema_changes", "temporary", "insert_select"] {
        let mut p = Pair::new(name).await;
        p.file(name).await;
        p.check(15);
    }
}

#[tokio::test]
async fn cross_shard_functions_expressions_and_table_locks_agree() {
    for name in ["stored_functions", "expressions", "locked_tables"] {
        let mut p = Pair::new(name).await;
        p.file(name).await;
        p.check(30);
    }
}

#[tokio::test]
async fn parameters_in_added_columns_and_fulltext_searches_agree() {
    let mut p = Pair::new("parameters").await;
    p.corpus(
        "CREATE TABLE t (id INT PRIMARY KEY, g INT, b TEXT, FULLTEXT (b)) COMMENT 'shard by hash(id)'
         INSERT INTO t SELECT seq, seq MOD 5, ELT(1 + seq MOD 3, 'apple', 'pear', 'plum') FROM seq_1_to_30
         CREATE TABLE words (id INT PRIMARY KEY, w TEXT, FULLTEXT (w))
         INSERT INTO words SELECT seq, CONCAT(REPEAT('plum ', seq MOD 4), 'pear') FROM seq_1_to_9",
    )
    .await;
    let numbers = |list: &[i32]| list.iter().map(|n| Value::from(*n)).collect::<Vec<_>>();
    for (sql, values) in [
        (
            "SELECT id, g + ? FROM t WHERE id > ? ORDER BY FIELD(g, ?, ?) DESC, id LIMIT ?, ?",
            numbers(&[100, 4, 3, 1, 2, 7]),
        ),
        (
            "SELECT g FROM t WHERE id IN (?, ?) AND id = 4 LIMIT ?, ?",
            numbers(&[4, 5, 0, 1]),
        ),
        ("SELECT id FROM t ORDER BY id LIMIT ?", numbers(&[0])),
        (
            "SELECT id, RANK() OVER (ORDER BY g) FROM t WHERE id > ? AND MATCH (b) AGAINST (? IN BOOLEAN \
             MODE) AND g < ? ORDER BY id LIMIT ? OFFSET ?",
            vec![2.into(), "pear".into(), 4.into(), 3.into(), 2.into()],
        ),
        (
            "SELECT id, w FROM t JOIN words USING (id) WHERE MATCH (w) AGAINST (? IN BOOLEAN MODE) \
             ORDER BY MATCH (w) AGAINST (?) DESC, id LIMIT ?",
            vec!["pear".into(), "plum".into(), 4.into()],
        ),
    ] {
        let params = Params::Positional(values);
        let ours = see(&mut p.ours, sql, true, params.clone(), false).await;
        let theirs = see(&mut p.theirs, sql, true, params, false).await;
        assert!(matches!(theirs, Seen::Success { .. }), "{theirs:?}");
        assert_eq!(ours.normalized(), theirs.normalized(), "{sql}");
        p.same("SELECT FOUND_ROWS()").await;
    }
    p.check(4);
}
