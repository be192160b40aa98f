//! Seeded random SQL over tables of every placement, run through the proxy and on one plain server. Unless
//! the proxy refuses a statement, everything that a client sees must agree, and so must the table contents
//! afterwards. A statement that differs is reported with the smallest part of it that still differs.
//!
//! For a longer run, set `SHARDWRIGHT_RANDOM_SEEDS=100..200` and `SHARDWRIGHT_RANDOM_STATEMENTS=1000` (per
//! seed).

mod expressions;
mod grammar;
mod literals;
mod nested_queries;
mod rare_syntax;
mod rollup;
mod schema;
mod sessions;
mod shrink;
mod tally;
mod warnings;

use crate::harness::cluster::{connect, effective_mode, plain, shared};
use crate::postgres::{ON_PG1, assert_default_is_postgres};
use crate::query::compare::{Seen, see};
use grammar::{Grammar, Kind, Sql};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Params};
use schema::TABLES;
use std::ops::Range;
pub use tally::Tally;

/// The seeds of a soak run.
const SEEDS: Range<u64> = 1..7;
/// The number of statements per seed in a soak run.
const STATEMENTS: usize = 250;
/// The number of statements between two comparisons of all table contents.
const COMPARE_TABLES_EVERY: usize = 50;
/// Session settings; the seed selects one.
const SETTINGS: [&str; 6] = [
    "SET sql_mode = DEFAULT",
    "SET sql_mode = ''",
    "SET sql_mode = 'ANSI_QUOTES,PIPES_AS_CONCAT,STRICT_ALL_TABLES'",
    "SET sql_mode = 'NO_BACKSLASH_ESCAPES', time_zone = '+05:00'",
    "SET sql_mode = 'STRICT_TRANS_TABLES,NO_ZERO_DATE,NO_ZERO_IN_DATE,ONLY_FULL_GROUP_BY'",
    "SET NAMES latin1, sql_mode = 'PAD_CHAR_TO_FULL_LENGTH,HIGH_NOT_PRECEDENCE'",
];

/// A seeded pseudo-random number generator (splitmix64, Steele, Lea and Flood 2014).
pub struct Rng(u64);

impl Rng {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..n`.
    pub fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    /// Returns true with a probability of `percent` percent.
    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// Returns a random element of `list`.
    pub fn pick<'a, T>(&mut self, list: &'a [T]) -> &'a T {
        &list[self.below(list.len())]
    }
}

/// Returns the number of statements per seed in this run.
pub fn statements() -> usize {
    crate::harness::tier::count("SHARDWRIGHT_RANDOM_STATEMENTS", 60, STATEMENTS)
}

/// A differential test of one seed: a proxy session, a plain server session, and their history.
struct DiffTest {
    seed: u64,
    ours: Conn,
    theirs: Conn,
    tally: Tally,
    /// Statements that may have affected session state, for the report of a difference.
    session_log: Vec<String>,
    /// The writes since the last comparison of all table contents.
    writes: Vec<String>,
    database: String,
    /// Rewrites the statements that create the database and its tables.
    place: fn(&str) -> String,
    /// Every statement except reads that both sides have run, and whether it was prepared. Replaying them
    /// reproduces the current rows.
    history: Vec<(Sql, bool)>,
}

/// One side's response to a statement.
struct Response {
    seen: Seen,
    warnings: Vec<String>,
}

impl Response {
    async fn of(conn: &mut Conn, sql: &Sql, prepared: bool) -> Response {
        let (text, params) = if prepared {
            sql.prepared()
        } else {
            (sql.text(), Params::Empty)
        };
        let seen = see(conn, &text, prepared, params, !sql.is_ordered).await;
        let warnings = warnings::of_dml(conn, sql, &seen).await;
        Response { seen, warnings }
    }

    /// Error 1526 (no partition for a row) counts as a refusal, because the plain server has no partitions.
    fn is_refusal(&self) -> bool {
        matches!(
            self.seen,
            Seen::Error(1235 | 1526 | crate::postgres::NOT_ON_POSTGRES, ..)
        )
    }

    fn error(&self) -> Option<u16> {
        self.seen.error()
    }

    fn agrees_with(&self, theirs: &Response, sql: &Sql) -> bool {
        agree(sql, &self.seen, &theirs.seen) && self.warnings == theirs.warnings
    }

    /// Like [`Self::agrees_with`], if the sides examine different rows, and so warn about other conversions.
    fn agrees_on_other_rows(&self, theirs: &Response, sql: &Sql) -> bool {
        let others = |r: &Response| {
            let is_other = |w: &&String| !w.starts_with(&format!("Warning {NOT_A_NUMBER} "));
            Vec::from_iter(r.warnings.iter().filter(is_other).cloned())
        };
        // MySQL warns of this syntax, but does not see a translated statement.
        let is_deprecated = sql.text().contains("= VALUES(");
        let same_result = if is_deprecated {
            self.seen.normalized() == theirs.seen.normalized()
        } else {
            sql.has_condition() && agree(sql, &self.seen, &theirs.seen)
        };
        same_result && others(self) == others(theirs)
    }

    fn shown(&self) -> String {
        format!("{} {:?}", self.seen.shown(), self.warnings)
    }
}

impl DiffTest {
    async fn start(
        name: &str,
        seed: u64,
        ours: Conn,
        theirs: Conn,
        place: fn(&str) -> String,
    ) -> DiffTest {
        let mut test = DiffTest {
            seed,
            ours,
            theirs,
            tally: Tally::default(),
            session_log: Vec::new(),
            writes: Vec::new(),
            database: format!("{name}{seed}"),
            history: Vec::new(),
            place,
        };
        test.create_tables().await;
        test
    }

    async fn create_tables(&mut self) {
        for verb in ["CREATE DATABASE", "USE"] {
            self.both(&(self.place)(&format!("{verb} {}", self.database)))
                .await;
        }
        if self.is_on_postgres() {
            assert_default_is_postgres(&mut self.ours).await;
        }
        for t in &TABLES {
            self.both(&(self.place)(&t.create())).await;
        }
        if !self.is_on_postgres() && effective_mode(&mut self.ours).await == "compensating" {
            // The shards have undo triggers, and any DELETE trigger changes what REPLACE counts.
            for name in TABLES.iter().map(|table| table.name) {
                let trigger =
                    format!("CREATE TRIGGER {name} AFTER DELETE ON {name} FOR EACH ROW BEGIN END");
                self.theirs.query_drop(trigger).await.unwrap();
            }
        }
        self.both("SET @v = 5").await;
        self.both(SETTINGS[self.seed as usize % SETTINGS.len()])
            .await;
    }

    fn is_on_postgres(&self) -> bool {
        self.database.starts_with("on_pg")
    }

    async fn both(&mut self, sql: &str) {
        self.ours
            .query_drop(sql)
            .await
            .unwrap_or_else(|e| panic!("ours: {sql}: {e}"));
        self.theirs
            .query_drop(sql.trim_end_matches(ON_PG1))
            .await
            .unwrap_or_else(|e| panic!("theirs: {sql}: {e}"));
    }

    /// Runs a statement on both sides, unless the proxy refuses it. Returns the proxy's response, or a report
    /// of the difference.
    async fn try_run(&mut self, sql: &Sql, prepared: bool) -> Result<Response, String> {
        let ours = Response::of(&mut self.ours, sql, prepared).await;
        if ours.is_refusal() {
            self.tally.refused += 1;
            return Ok(ours);
        }
        let text = shown(sql, prepared);
        if sql.kind == Kind::Session || ours.error().is_some() {
            self.session_log.push(format!("{text}: {}", ours.shown()));
        }
        let theirs = Response::of(&mut self.theirs, sql, prepared).await;
        self.tally.compared += 1;
        let agrees = ours.agrees_with(&theirs, sql)
            || self.is_on_postgres() && ours.agrees_on_other_rows(&theirs, sql);
        if !agrees {
            let smallest = self.smallest(sql, prepared, theirs.error()).await;
            return Err(format!(
                "seed {}, smallest: {smallest}\nfrom {text} after\n  {}\n  ours:   {}\n  theirs: {}",
                self.seed,
                self.session_log[self.session_log.len().saturating_sub(12)..].join("\n  "),
                ours.shown(),
                theirs.shown()
            ));
        }
        if sql.kind != Kind::Select {
            self.history.push((sql.clone(), prepared));
            self.writes
                .push(format!("{text}: {} | {}", ours.shown(), theirs.shown()));
        }
        Ok(ours)
    }

    async fn run(&mut self, sql: &Sql, prepared: bool) -> Response {
        let response = self.try_run(sql, prepared).await;
        response.unwrap_or_else(|report| panic!("{report}"))
    }

    /// True for an `INSERT ... VALUES` with a subquery on its own table, if the plain server rejects it.
    /// MySQL does, while the proxy may run it; see known-differences.md.
    async fn is_known_to_differ(&mut self, sql: &Sql) -> bool {
        let text = sql.text();
        let has_subquery =
            sql.is_insert() && text.contains("VALUES (") && text.contains("(SELECT ");
        has_subquery
            && self.theirs.server_version().0 < 10
            && matches!(self.theirs.prep(text).await, Err(Error::Server(e)) if e.code == 1093)
    }

    /// Recreates, in a new database, the rows as they were before a write that differed.
    async fn replay(&mut self) {
        for sql in ["ROLLBACK", "SET autocommit = 1, sql_mode = DEFAULT"] {
            self.both(sql).await;
        }
        self.database += "_again";
        self.create_tables().await;
        for (sql, prepared) in &self.history {
            for conn in [&mut self.ours, &mut self.theirs] {
                Response::of(conn, sql, *prepared).await;
            }
        }
    }

    /// Returns a report of both responses if they differ and the plain server's error is `error`. Rolls back
    /// any changes.
    async fn difference(
        &mut self,
        sql: &Sql,
        prepared: bool,
        error: Option<u16>,
    ) -> Option<String> {
        let theirs = run_and_roll_back(&mut self.theirs, sql, prepared).await;
        if theirs.error() != error {
            return None;
        }
        let ours = run_and_roll_back(&mut self.ours, sql, prepared).await;
        let text = shown(sql, prepared);
        let differs = !ours.is_refusal() && !ours.agrees_with(&theirs, sql);
        differs.then(|| {
            format!(
                "{text}\n  ours:   {}\n  theirs: {}",
                ours.shown(),
                theirs.shown()
            )
        })
    }

    /// Returns a report of the smallest statement that differs in the same way as `sql`.
    async fn smallest(&mut self, sql: &Sql, prepared: bool, error: Option<u16>) -> String {
        match sql.kind {
            Kind::Session => return sql.text(),
            Kind::Write => {
                self.replay().await;
                self.both("SET autocommit = 0").await;
            }
            Kind::Select => {}
        }
        // Without `ONLY_FULL_GROUP_BY`, a statement that loses its GROUP BY returns the values of an
        // arbitrary row.
        self.both("SET @mode = @@sql_mode, sql_mode = CONCAT(@@sql_mode, ',ONLY_FULL_GROUP_BY')")
            .await;
        if self.difference(sql, prepared, error).await.is_none() {
            self.both("SET sql_mode = @mode").await;
        }
        let differs = async |sql: &Sql| self.difference(sql, prepared, error).await.is_some();
        let smallest = shrink::smallest(sql, differs).await;
        let report = self.difference(&smallest, prepared, error).await;
        self.both("SET sql_mode = @mode").await;
        report.unwrap_or("none, the difference is not reproducible".to_string())
    }

    async fn compare_tables(&mut self) {
        for t in &TABLES {
            let sql = format!("SELECT * FROM {}", t.name);
            let ours = see(&mut self.ours, &sql, false, Params::Empty, true).await;
            let theirs = see(&mut self.theirs, &sql, false, Params::Empty, true).await;
            let writes: Vec<_> = self
                .writes
                .iter()
                .filter(|w| w.contains(t.name))
                .cloned()
                .collect();
            assert!(
                ours == theirs,
                "seed {}: {} differs after\n  {}\n  ours:   {}\n  theirs: {}",
                self.seed,
                t.name,
                writes.join("\n  "),
                ours.shown(),
                theirs.shown()
            );
        }
        self.writes.clear();
    }
}

fn shown(sql: &Sql, prepared: bool) -> String {
    if prepared {
        format!("{} with {:?}", sql.prepared().0, sql.prepared().1)
    } else {
        sql.text()
    }
}

/// Runs a statement and rolls back its changes. Requires autocommit to be off.
async fn run_and_roll_back(conn: &mut Conn, sql: &Sql, prepared: bool) -> Response {
    if sql.kind == Kind::Select {
        return Response::of(conn, sql, prepared).await;
    }
    conn.query_drop("SAVEPOINT tried").await.unwrap();
    let response = Response::of(conn, sql, prepared).await;
    conn.query_drop("ROLLBACK TO tried").await.unwrap();
    response
}

/// The error for a condition that compares a non-numeric string with a number.
const NOT_A_NUMBER: u16 = 1292;

/// Compares two responses, ignoring what depends on a server's query plan: how often a condition is
/// evaluated, and so how often it warns or, in DML, whether it fails.
fn agree(sql: &Sql, ours: &Seen, theirs: &Seen) -> bool {
    match (ours, theirs) {
        (Seen::Success { .. }, Seen::Success { .. }) if sql.rounds_a_key() => true,
        // Each shard reports the first error among its own rows.
        (Seen::Error(..), Seen::Error(..)) if sql.is_multi_row_insert() => true,
        // MySQL rejects a subquery on the target table before running it, and the proxy runs it first.
        (Seen::Error(1242, ..), Seen::Error(1093, ..)) => sql.is_insert(),
        (Seen::Error(a, ..), Seen::Error(b, ..)) => {
            a == b || sql.has_condition() && [a, b].contains(&&NOT_A_NUMBER)
        }
        (Seen::Error(NOT_A_NUMBER, ..), Seen::Success { affected: 0, .. })
        | (Seen::Success { affected: 0, .. }, Seen::Error(NOT_A_NUMBER, ..)) => sql.has_condition(),
        (Seen::Success { warnings: a, .. }, Seen::Success { warnings: b, .. }) => {
            let warnings_agree = a == b || !sql.is_insert() || sql.has_condition();
            let [ours, theirs] = rollup::comparable(sql, ours.normalized(), theirs.normalized());
            warnings_agree && ours == theirs
        }
        _ => false,
    }
}

/// Runs the random statements of one seed on a proxy and on a server.
pub async fn compare(seed: u64, ours: Conn, theirs: Conn) -> Tally {
    compare_placed("random", seed, ours, theirs, str::to_string).await
}

/// Like [`compare`], in a database whose name starts with `name`, and with the tables where `place` puts
/// them.
pub async fn compare_placed(
    name: &str,
    seed: u64,
    ours: Conn,
    theirs: Conn,
    place: fn(&str) -> String,
) -> Tally {
    let mut test = DiffTest::start(name, seed, ours, theirs, place).await;
    let mut grammar = Grammar::new(Rng(seed), SETTINGS[seed as usize % SETTINGS.len()]);
    for n in 0..statements() {
        let sql = if n < 3 * TABLES.len() {
            grammar.initial_rows(&TABLES[n % TABLES.len()])
        } else {
            grammar.statement()
        };
        // MySQL cannot prepare transaction control statements.
        let prepared = sql.kind != Kind::Session && grammar.rng.chance(40);
        if !test.is_known_to_differ(&sql).await {
            test.run(&sql, prepared).await;
        }
        if n % COMPARE_TABLES_EVERY == COMPARE_TABLES_EVERY - 1 {
            test.compare_tables().await;
        }
    }
    test.tally
}

/// Returns the seeds of this run.
pub fn seeds() -> Range<u64> {
    seeds_or(SEEDS)
}

/// Returns the seeds for a test whose soak run uses `usual`; `make test` takes the first few.
pub fn seeds_or(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("SHARDWRIGHT_RANDOM_SEEDS") else {
        let each_setting_once = usual.start..usual.end.min(usual.start + SETTINGS.len() as u64);
        return crate::harness::tier::by_tier(each_setting_once, usual);
    };
    let (from, to) = text
        .split_once("..")
        .expect("SHARDWRIGHT_RANDOM_SEEDS=FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[tokio::test]
async fn random_statements_agree() {
    let mut tally = Tally::default();
    for seed in seeds() {
        let ours = connect(shared().port);
        let theirs = connect(plain().shard_port);
        tally += compare(seed, ours.await, theirs.await).await;
    }
    tally.check_refusals(3);
}

/// Creates and fills the tables on the shared proxy and on the plain server.
async fn filled(name: &str, seed: u64) -> (DiffTest, Grammar) {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    filled_on(name, seed, ours.await, theirs.await).await
}

async fn filled_on(name: &str, seed: u64, ours: Conn, theirs: Conn) -> (DiffTest, Grammar) {
    let mut test = DiffTest::start(name, seed, ours, theirs, str::to_string).await;
    let mut grammar = Grammar::new(Rng(seed), SETTINGS[seed as usize % SETTINGS.len()]);
    for table in TABLES.iter().cycle().take(3 * TABLES.len()) {
        test.run(&grammar.initial_rows(table), false).await;
    }
    (test, grammar)
}

#[tokio::test]
async fn nested_reads_agree() {
    let mut succeeded = 0;
    let mut with_rows = 0;
    let mut refused = 0;
    let mut all = 0;
    let mut different = Vec::new();
    for seed in seeds_or(1..4) {
        let (mut test, _) = filled("nested", seed).await;
        for t in &TABLES {
            test.both(&format!("UPDATE {} SET v = NULL WHERE v MOD 7 = 0", t.name))
                .await;
        }
        let mut reads = nested_queries::Reads::new(Rng(seed));
        for _ in 0..statements() {
            let sql = reads.statement();
            let prepared = reads.rng.chance(40);
            // Reads change no state that a report would have to mention.
            test.session_log.clear();
            all += 1;
            match test
                .try_run(&sql, prepared)
                .await
                .map(|response| response.seen)
            {
                Ok(Seen::Success { rows, .. }) => {
                    succeeded += 1;
                    with_rows += usize::from(!rows.is_empty());
                }
                Ok(Seen::Error(1235, _, why)) => {
                    if Response::of(&mut test.theirs, &sql, prepared)
                        .await
                        .error()
                        .is_none()
                    {
                        println!("refused: {}\n  {why}", sql.text());
                        refused += 1;
                    }
                }
                Ok(Seen::Error(..)) => {}
                Err(report) => {
                    println!("{report}");
                    different.push(seed);
                }
            }
        }
    }
    println!("{all} reads: {succeeded} succeeded, {with_rows} with rows, {refused} refused");
    assert!(different.is_empty(), "differences with seeds {different:?}");
    assert!(with_rows * 2 > all && refused * 100 < succeeded);
}

#[tokio::test]
async fn writes_with_an_input_agree_by_key_and_staged() {
    for seed in seeds_or(1..2) {
        let ours = connect(shared().port).await;
        compare_writes_with_input(seed, ours, connect(plain().shard_port).await).await;
    }
}

/// Compares one seed's writes with LIMIT, joins and subqueries with a server, by key and staged.
pub async fn compare_writes_with_input(seed: u64, ours: Conn, theirs: Conn) {
    let (mut test, mut grammar) = filled_on("with_input", seed, ours, theirs).await;
    for _ in 0..statements() / 5 {
        let sql = grammar.write_with_input();
        let prepared = grammar.rng.chance(40);
        for plan in ["auto", "gather", "repartition"] {
            let choice = format!("SET shardwright_query_plan = '{plan}'");
            test.ours.query_drop(choice).await.unwrap();
            test.both("BEGIN").await;
            test.run(&sql, prepared).await;
            test.compare_tables().await;
            test.both("ROLLBACK").await;
        }
    }
}

#[tokio::test]
async fn update_and_delete_warnings_agree() {
    let mut warnings = 0;
    for seed in seeds_or(1..3) {
        let (mut test, mut grammar) = filled("warned", seed).await;
        for _ in 0..statements() / 5 {
            let sql = grammar.dml_with_warnings();
            let prepared = grammar.rng.chance(40);
            warnings += test.run(&sql, prepared).await.warnings.len();
        }
        test.compare_tables().await;
    }
    assert!(warnings > statements() / 5, "{warnings}");
}

#[tokio::test]
async fn a_difference_is_reported_as_the_smallest_statement_that_shows_it() {
    let (mut test, _) = filled("shrunk", 0).await;
    let sql = |kind, text: &str| Sql::new(kind, false, text.to_string(), Vec::new());
    let read = "SELECT h.id, ABS(q.p + 1) FROM h JOIN (SELECT v, @side AS p FROM o) q ON q.v > h.v";
    let write = "DELETE FROM h WHERE id < 100 AND (id = -1 OR @side = 1) AND b <> 'x'";
    test.ours.query_drop("SET @side = 1").await.unwrap();
    test.theirs.query_drop("SET @side = 2").await.unwrap();
    let report = test
        .try_run(&sql(Kind::Select, read), false)
        .await
        .err()
        .unwrap();
    assert!(report.contains("smallest: SELECT @side\n"), "{report}");
    let report = test
        .try_run(&sql(Kind::Write, write), false)
        .await
        .err()
        .unwrap();
    assert!(
        report.contains("smallest: DELETE FROM h WHERE @side = 1\n"),
        "{report}"
    );
}
