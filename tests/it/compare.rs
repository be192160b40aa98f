//! What one plain server answers, the proxy answers the same: rows, columns, affected rows, ids,
//! warnings and errors, as text and prepared.

mod types;

use crate::cluster::{connect, plain, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// Everything that a client can see of an answer.
#[derive(Debug, Clone, PartialEq)]
pub enum Seen {
    Error(u16, String, String),
    Answer {
        columns: Vec<(String, String, u8, u16, u16, u8)>,
        rows: Vec<Vec<Value>>,
        affected: u64,
        insert_id: Option<u64>,
        warnings: u16,
        info: String,
    },
}

/// NOT_NULL_FLAG, PART_KEY_FLAG, and what else says that a column is a key: on their way through a temporary
/// table columns lose it. There they also gain or lose that they have no default.
const PLAN_FLAGS: u16 = 1 | NO_DEFAULT_FLAG | PART_KEY_FLAG | 1 << 15 | KEY_FLAGS;
const PART_KEY_FLAG: u16 = 1 << 14;
const NO_DEFAULT_FLAG: u16 = 1 << 12;
/// The column numbers its rows.
const AUTO_INCREMENT_FLAG: u16 = 1 << 9;

/// PRI_KEY_FLAG, UNIQUE_KEY_FLAG and MULTIPLE_KEY_FLAG.
const KEY_FLAGS: u16 = 2 | 4 | 8;

/// Decimals of a value that has none of its own.
const DECIMALS_UNKNOWN: u8 = 39;
const DECIMALS_UNKNOWN_ON_MYSQL: u8 = 31;

impl Seen {
    /// For people, values whole.
    pub fn shown(&self) -> String {
        match self {
            Seen::Answer {
                rows,
                columns,
                affected,
                warnings,
                info,
                ..
            } => {
                let row = |r: &Vec<Value>| {
                    r.iter()
                        .map(|v| v.as_sql(false))
                        .collect::<Vec<_>>()
                        .join(", ")
                };
                let rows: Vec<_> = rows.iter().map(row).collect();
                format!("{rows:?}, {affected} affected, {warnings} warnings, {info:?}, {columns:?}")
            }
            error => format!("{error:?}"),
        }
    }

    /// Without what depends on how a server finds the rows: the number of warnings, whether a column of an
    /// outer join says that it is never NULL, and one of a derived table that it is part of a key.
    pub fn without_chance(&self) -> Seen {
        let mut out = self.clone();
        if let Seen::Answer {
            columns,
            warnings,
            info,
            ..
        } = &mut out
        {
            for c in columns {
                c.3 &= !PLAN_FLAGS;
                // Texts have 0 or "unknown", by whether they went through a temporary table.
                c.5 %= DECIMALS_UNKNOWN;
            }
            *warnings = 0;
            *info = info
                .split("Warnings")
                .next()
                .unwrap_or_default()
                .to_string();
        }
        out
    }
}

impl Seen {
    /// There, columns also lose that they are keys on their way through a temporary table, and what a user
    /// variable was once decides its type.
    pub fn without_chance_on_mysql(&self) -> Seen {
        let mut out = self.without_chance();
        if let Seen::Answer { columns, rows, .. } = &mut out {
            for (i, c) in columns.iter_mut().enumerate() {
                c.3 &= !KEY_FLAGS & !PART_KEY_FLAG & !AUTO_INCREMENT_FLAG;
                c.5 %= DECIMALS_UNKNOWN_ON_MYSQL;
                if c.0.starts_with('@') {
                    (c.2, c.3, c.4) = (0, 0, 0);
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
    /// True for an error "at row 2 of shard s1", which says that one server's number is another.
    fn counts_rows_of_shard(&self) -> bool {
        let Seen::Error(_, _, text) = self else {
            return false;
        };
        let row = text.rsplit_once(" at row ");
        row.is_some_and(|(_, row)| row.contains(" of shard "))
    }

    fn without_keys(&self) -> Seen {
        let mut out = self.clone();
        if let Seen::Answer { columns, .. } = &mut out {
            columns
                .iter_mut()
                .for_each(|c| c.3 &= !KEY_FLAGS & !PART_KEY_FLAG);
        }
        out
    }
}

/// What a client sees of one statement; rows sorted if they have no order.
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
        Ok(Seen::Answer {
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
        Ok(seen) => seen,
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

/// Without BINARY_FLAG of numbers, which says whether they went through a temporary table.
fn flags(c: &mysql_async::Column) -> u16 {
    const BINARY: u16 = 1 << 7;
    match c.column_type().is_numeric_type() {
        true => c.flags().bits() & !BINARY,
        false => c.flags().bits(),
    }
}

/// More than the runs after which a single-shard read may be pipelined.
const READ_RUNS: [usize; 2] = [5, 5];

/// A connection to the proxy and one to a plain server.
pub struct Pair {
    ours: Conn,
    theirs: Conn,
    /// Rows without ORDER BY come in an order that says nothing.
    any_order: bool,
    /// An error is a difference, even if both give it.
    without_errors: bool,
    /// Executions of each read, as text and prepared.
    runs: [usize; 2],
    /// A read counts as [`READ_RUNS`] comparisons in every tier.
    compared: usize,
    different: Vec<String>,
}

impl Pair {
    pub async fn new(database: &str) -> Pair {
        let (ours, theirs) = (connect(shared().port), connect(plain().shard_port));
        Self::between(ours.await, theirs.await, database).await
    }

    /// One between a proxy and a server; the database is made on both.
    pub async fn between(ours: Conn, theirs: Conn, database: &str) -> Pair {
        let mut pair = Pair {
            ours,
            theirs,
            any_order: false,
            without_errors: false,
            runs: READ_RUNS,
            compared: 0,
            different: Vec::new(),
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

    /// For statements that must all be answered.
    pub fn without_errors(mut self) -> Pair {
        self.without_errors = true;
        self
    }

    async fn compare(&mut self, sql: &str, prepared: bool, sorted: bool) {
        let sorted = sorted || self.any_order && !crate::schemas::script::has_order(sql);
        let ours = see(&mut self.ours, sql, prepared, Params::Empty, sorted).await;
        let theirs = see(&mut self.theirs, sql, prepared, Params::Empty, sorted).await;
        if self.without_errors && matches!(theirs, Seen::Error(..)) {
            return self.different.push(format!("{sql}\n  theirs: {theirs:?}"));
        }
        // What no server would run may be refused as "not supported" before a server sees it.
        // A syntax error that the tokenizer finds has words of its own.
        if let (Seen::Error(1235 | 1064, ..), Seen::Error(..)) = (&ours, &theirs) {
            return;
        }
        let agree = match (self.any_order, &theirs) {
            // Temporary tables that a session made can be read twice here where the values are few.
            (true, Seen::Error(1137, ..)) => true,
            // Which of several rows is in the way first.
            (true, Seen::Error(1062, ..)) => matches!(ours, Seen::Error(1062, ..)),
            (_, Seen::Error(code, state, text)) if ours.counts_rows_of_shard() => {
                let head = |text: &str| text.split(" at row ").next().map(str::to_string);
                matches!(&ours, Seen::Error(c, s, t) if (c, s) == (code, state) && head(t) == head(text))
            }
            (true, _) => ours.without_chance_on_mysql() == theirs.without_chance_on_mysql(),
            // Whether a derived table is one of its own when it runs decides what its columns remember. So
            // does the order of a join, which a server chooses by the numbers of rows; copies have fewer.
            (false, _) if sql.contains("FROM (SELECT") || sql.contains("any join order") => {
                ours.without_keys() == theirs.without_keys()
            }
            (false, _) => ours == theirs,
        };
        if !agree {
            let how = if prepared { "prepared" } else { "text" };
            let lines = format!("{sql} ({how})\n  ours:   {ours:?}\n  theirs: {theirs:?}");
            self.different.push(lines);
        }
        self.compared += 1;
    }

    /// At least so many answers were compared and all were the same.
    pub fn check(&self, at_least: usize) {
        let list = self.different.join("\n");
        assert!(list.is_empty(), "{} differ:\n{list}", self.different.len());
        assert!(self.compared > at_least, "{}", self.compared);
    }

    async fn same(&mut self, sql: &str) {
        self.compare(sql, false, false).await;
    }

    /// Reads, which may be run twice.
    pub async fn read(&mut self, sql: &str) {
        for (protocol, prepared) in [false, true].into_iter().enumerate() {
            let (before, runs) = (self.compared, self.runs[protocol]);
            for _ in 0..runs {
                self.compare(sql, prepared, false).await;
            }
            self.compared = before + (self.compared - before) * READ_RUNS[protocol] / runs;
        }
    }
}

impl Pair {
    /// Each line of a corpus; `sorted:` in front of it says that its rows have no order.
    pub async fn corpus(&mut self, text: &str) {
        for line in text.lines().map(str::trim) {
            if line == "-- reads: cross-shard" {
                // These are never pipelined: one run plans them, and one finds the cached plan.
                self.runs = crate::tier::by_tier([2, 1], READ_RUNS);
            }
            // MySQL knows no RETURNING, and the ids of such an INSERT are gone.
            let unknown = self.any_order && line.contains(" RETURNING ");
            if line.is_empty() || line.starts_with("--") || unknown {
                continue;
            }
            match line.strip_prefix("sorted: ") {
                Some(sql) => self.compare(sql, false, true).await,
                None if line.to_ascii_lowercase().starts_with("select") => self.read(line).await,
                None => self.same(line).await,
            }
        }
    }
}

/// Statements over a hash table, a range table, a reference table and a single table.
const CORPUS: &str = include_str!("../compare/one_shard.sql");

/// Reads of several shards, put together on one.
pub const SEVERAL: &str = include_str!("../compare/several_shards.sql");

/// Reads whose parts are merged.
pub const MERGE: &str = include_str!("../compare/merge.sql");

/// Statements that look at one sharding key at a time, and some that only seem to.
pub const BY_KEY: &str = include_str!("../compare/by_key.sql");

/// Writes that run on copies.
pub const WRITES: &str = include_str!("../compare/writes.sql");

#[tokio::test]
async fn writes_over_several_shards_agree() {
    let mut p = Pair::new("writes").await;
    p.corpus(WRITES).await;
    p.check(150);
}

#[tokio::test]
async fn changes_on_copies_keep_their_order() {
    let mut p = Pair::new("in_order").await;
    p.corpus(include_str!("../compare/in_order.sql")).await;
    // The order is not known here, or which rows come back.
    for sql in [
        "DELETE FROM tree ORDER BY -id LIMIT 3",
        "DELETE FROM falls WHERE ROWNUM() <= 2 ORDER BY k, id",
        "DELETE FROM falls ORDER BY k, id LIMIT 3 RETURNING id",
        "DELETE FROM falls WHERE k IN (SELECT MIN(k) FROM tree) ORDER BY id LIMIT 3",
    ] {
        let (code, text) = crate::cluster::error_of(&mut p.ours, sql).await;
        assert!(
            code == 1235 && text.contains("order of the rows"),
            "{sql}: {text}"
        );
    }
    p.corpus("SELECT * FROM tree ORDER BY k, id\nSELECT * FROM falls ORDER BY k, id")
        .await;
    p.check(50);
}

#[tokio::test]
async fn columns_of_the_query_in_on_duplicate_key_update_agree() {
    let mut p = Pair::new("of_query").await;
    p.corpus(include_str!("../compare/of_query.sql")).await;
    let sql = "INSERT INTO t SELECT id, a FROM s ON DUPLICATE KEY UPDATE v = DEFAULT(a)";
    let (code, text) = crate::cluster::error_of(&mut p.ours, sql).await;
    assert!(code == 1235 && text.contains("DEFAULT(a)"), "{text}");
    p.check(20);
}

#[tokio::test]
async fn duplicates_that_get_another_key_move() {
    let mut p = Pair::new("upsert").await;
    p.corpus(include_str!("../compare/upsert.sql")).await;
    let sql = "INSERT INTO t (v, id) VALUES (?, ?), (?, ?) ON DUPLICATE KEY UPDATE id = id + ?";
    let values = || Params::from((1, 3, 2, 900, 1000));
    let ours = see(&mut p.ours, sql, true, values(), false).await;
    assert_eq!(ours, see(&mut p.theirs, sql, true, values(), false).await);
    p.read("SELECT * FROM t ORDER BY id").await;
    p.check(50);

    // Copies do not know in which order a foreign key needs the rows.
    let tree = "CREATE TABLE tree (k INT, n INT, up INT, PRIMARY KEY (k, n), \
                FOREIGN KEY (k, up) REFERENCES tree (k, n)) SHARD BY HASH (k)";
    p.ours.query_drop(tree).await.unwrap();
    let sql = "INSERT INTO tree VALUES (1, 1, NULL) ON DUPLICATE KEY UPDATE k = k + 1";
    assert_eq!(crate::cluster::error_of(&mut p.ours, sql).await.0, 1235);

    // Rows with other keys are neither copied nor locked.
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
async fn triggers_that_stay_on_their_shard_agree() {
    let mut p = Pair::new("with_triggers").await;
    p.corpus(include_str!("../compare/triggers.sql")).await;
    p.check(30);
}

#[tokio::test]
async fn rows_that_are_left_out_or_mended_agree() {
    let mut p = Pair::new("left_out").await;
    p.corpus(include_str!("../compare/left_out.sql")).await;
    for id in 40..46 {
        let sql = "INSERT INTO t (id, n) VALUES (?, ?), (?, ?)";
        let values = || Params::from((id, None::<u32>, id + 17, None::<u32>));
        let ours = see(&mut p.ours, sql, true, values(), false).await;
        assert_eq!(ours, see(&mut p.theirs, sql, true, values(), false).await);
    }
    p.check(30);
}

#[tokio::test]
async fn statements_by_key_agree() {
    let mut p = Pair::new("by_key").await;
    p.corpus(BY_KEY).await;
    p.check(500);
}

#[tokio::test]
async fn merged_reads_agree() {
    let mut p = Pair::new("merged").await;
    p.corpus(MERGE).await;
    p.check(1000);
}

#[tokio::test]
async fn reads_of_several_shards_agree() {
    let mut p = Pair::new("several").await;
    p.corpus(SEVERAL).await;
    p.check(700);
}

#[tokio::test]
async fn the_hard_cases_are_all_answered_and_agree() {
    let corpus = include_str!("../compare/hard_cases.sql");
    let statements = corpus.lines().skip_while(|l| !l.starts_with("-- Joins"));
    assert!(statements.filter(|l| !l.starts_with("--")).count() >= 75);
    let mut p = Pair::new("hard_cases").await.without_errors();
    p.corpus(corpus).await;
    p.check(600);
}

#[tokio::test]
async fn the_corpus_agrees() {
    let mut p = Pair::new("corpus").await;
    p.corpus(CORPUS).await;
    p.check(500);
}

#[tokio::test]
async fn changes_of_structure_in_a_session_agree() {
    for (name, corpus) in [
        ("structure", include_str!("../compare/structure.sql")),
        ("temporary", include_str!("../compare/temporary.sql")),
    ] {
        let mut p = Pair::new(name).await;
        p.corpus(corpus).await;
        p.check(15);
    }
}

#[tokio::test]
async fn functions_counts_and_locks_over_several_shards_agree() {
    for name in ["stored_functions", "expressions", "locked_tables"] {
        let file = format!("{}/tests/compare/{name}.sql", env!("CARGO_MANIFEST_DIR"));
        let mut p = Pair::new(name).await;
        p.corpus(&std::fs::read_to_string(file).unwrap()).await;
        p.check(30);
    }
}

#[tokio::test]
async fn parameters_of_added_columns_and_of_searches_agree() {
    let mut p = Pair::new("parameters").await;
    p.corpus(
        "CREATE TABLE t (id INT PRIMARY KEY, g INT, b TEXT, FULLTEXT (b)) COMMENT 'shard by hash(id)'
         INSERT INTO t SELECT seq, seq MOD 5, ELT(1 + seq MOD 3, 'apple', 'pear', 'plum') FROM seq_1_to_30",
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
    ] {
        let params = Params::Positional(values);
        let ours = see(&mut p.ours, sql, true, params.clone(), false).await;
        let theirs = see(&mut p.theirs, sql, true, params, false).await;
        assert!(matches!(theirs, Seen::Answer { .. }), "{theirs:?}");
        assert_eq!(ours.without_chance(), theirs.without_chance(), "{sql}");
        p.same("SELECT FOUND_ROWS()").await;
    }
    p.check(4);
}
