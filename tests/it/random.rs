//! Statements that nobody wrote: seeded random SQL over tables of every placement, on the proxy and on one
//! plain server. What is not refused must agree in everything that a client sees, and the tables after it.
//! A statement that differs is reported with the smallest part of it that still does.
//!
//! More of them: SHARDWRIGHT_RANDOM_SEEDS=100..200, each SHARDWRIGHT_RANDOM_STATEMENTS=1000 long.

mod expressions;
mod grammar;
mod literals;
mod rare;
mod reads;
mod schema;
mod sessions;
mod shrink;
mod warnings;

use crate::cluster::{connect, plain, shared};
use crate::compare::{Seen, see};
use grammar::{Grammar, Kind, Sql};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params};
use schema::TABLES;
use std::ops::Range;

/// Seeds of a soak run.
const SEEDS: Range<u64> = 1..7;
/// Statements of each.
const STATEMENTS: usize = 250;
/// Statements between two looks at all the rows.
const LOOK_EVERY: usize = 50;
/// How the sessions are set, by seed.
const SETTINGS: [&str; 6] = [
    "SET sql_mode = DEFAULT",
    "SET sql_mode = ''",
    "SET sql_mode = 'ANSI_QUOTES,PIPES_AS_CONCAT,STRICT_ALL_TABLES'",
    "SET sql_mode = 'NO_BACKSLASH_ESCAPES', time_zone = '+05:00'",
    "SET sql_mode = 'STRICT_TRANS_TABLES,NO_ZERO_DATE,NO_ZERO_IN_DATE,ONLY_FULL_GROUP_BY'",
    "SET NAMES latin1, sql_mode = 'PAD_CHAR_TO_FULL_LENGTH,HIGH_NOT_PRECEDENCE'",
];

/// Numbers from a seed (splitmix64, Steele, Lea and Flood 2014).
pub struct Rng(u64);

impl Rng {
    /// From a seed.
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

    /// Less than `n`.
    pub fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    /// True `percent` times of a hundred.
    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// One of a list.
    pub fn pick<'a, T>(&mut self, list: &'a [T]) -> &'a T {
        &list[self.below(list.len())]
    }
}

/// Statements of each seed in this run.
pub fn statements() -> usize {
    crate::tier::count("SHARDWRIGHT_RANDOM_STATEMENTS", 60, STATEMENTS)
}

/// The two sides and what they said.
struct Duel {
    seed: u64,
    ours: Conn,
    theirs: Conn,
    compared: usize,
    refused: usize,
    /// What may bear on the state of the sessions, for the report of a difference.
    told: Vec<String>,
    /// Writes since the last look at all rows.
    writes: Vec<String>,
    database: String,
    /// All but reads that both sides have run, and whether prepared: what leads to the present rows.
    history: Vec<(Sql, bool)>,
}

/// What one side said to a statement.
struct Said {
    seen: Seen,
    warnings: Vec<String>,
}

impl Said {
    async fn by(conn: &mut Conn, sql: &Sql, prepared: bool) -> Said {
        let (text, params) = match prepared {
            true => sql.prepared(),
            false => (sql.text(), Params::Empty),
        };
        let seen = see(conn, &text, prepared, params, !sql.is_ordered).await;
        let warnings = warnings::of_change(conn, sql, &seen).await;
        Said { seen, warnings }
    }

    /// 1526: there is no partition for a row, where the plain server has none at all.
    fn is_refusal(&self) -> bool {
        matches!(self.seen, Seen::Error(1235 | 1526, ..))
    }

    fn error(&self) -> Option<u16> {
        match self.seen {
            Seen::Error(code, ..) => Some(code),
            Seen::Answer { .. } => None,
        }
    }

    fn agrees_with(&self, theirs: &Said, sql: &Sql) -> bool {
        agree(sql, &self.seen, &theirs.seen) && self.warnings == theirs.warnings
    }

    fn shown(&self) -> String {
        format!("{} {:?}", self.seen.shown(), self.warnings)
    }
}

impl Duel {
    async fn start(name: &str, seed: u64, ours: Conn, theirs: Conn) -> Duel {
        let mut duel = Duel {
            seed,
            ours,
            theirs,
            compared: 0,
            refused: 0,
            told: Vec::new(),
            writes: Vec::new(),
            database: format!("{name}{seed}"),
            history: Vec::new(),
        };
        duel.make_tables().await;
        duel
    }

    async fn make_tables(&mut self) {
        for verb in ["CREATE DATABASE", "USE"] {
            self.both(&format!("{verb} {}", self.database)).await;
        }
        for t in &TABLES {
            self.both(&t.create()).await;
        }
        self.both("SET @v = 5").await;
        self.both(SETTINGS[self.seed as usize % SETTINGS.len()])
            .await;
    }

    async fn both(&mut self, sql: &str) {
        self.ours
            .query_drop(sql)
            .await
            .unwrap_or_else(|e| panic!("ours: {sql}: {e}"));
        self.theirs
            .query_drop(sql)
            .await
            .unwrap_or_else(|e| panic!("theirs: {sql}: {e}"));
    }

    /// One statement on both, unless the proxy refuses it. Gives what the proxy said, or a report.
    async fn try_run(&mut self, sql: &Sql, prepared: bool) -> Result<Said, String> {
        let ours = Said::by(&mut self.ours, sql, prepared).await;
        if ours.is_refusal() {
            self.refused += 1;
            return Ok(ours);
        }
        let text = shown(sql, prepared);
        if sql.kind == Kind::Session || ours.error().is_some() {
            self.told.push(format!("{text}: {}", ours.shown()));
        }
        let theirs = Said::by(&mut self.theirs, sql, prepared).await;
        self.compared += 1;
        if !ours.agrees_with(&theirs, sql) {
            let smallest = self.smallest(sql, prepared, theirs.error()).await;
            return Err(format!(
                "seed {}, smallest: {smallest}\nfrom {text} after\n  {}\n  ours:   {}\n  theirs: {}",
                self.seed,
                self.told[self.told.len().saturating_sub(12)..].join("\n  "),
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

    async fn run(&mut self, sql: &Sql, prepared: bool) -> Said {
        let said = self.try_run(sql, prepared).await;
        said.unwrap_or_else(|report| panic!("{report}"))
    }

    /// The rows as they were before a write that differed, in a new database.
    async fn replay(&mut self) {
        for sql in ["ROLLBACK", "SET autocommit = 1, sql_mode = DEFAULT"] {
            self.both(sql).await;
        }
        self.database += "_again";
        self.make_tables().await;
        for (sql, prepared) in &self.history {
            for conn in [&mut self.ours, &mut self.theirs] {
                Said::by(conn, sql, *prepared).await;
            }
        }
    }

    /// Both answers if they differ and the plain server's ends as `error` says. Changes are taken back.
    async fn difference(
        &mut self,
        sql: &Sql,
        prepared: bool,
        error: Option<u16>,
    ) -> Option<String> {
        let theirs = tried(&mut self.theirs, sql, prepared).await;
        if theirs.error() != error {
            return None;
        }
        let ours = tried(&mut self.ours, sql, prepared).await;
        let (text, differs) = (
            shown(sql, prepared),
            !ours.is_refusal() && !ours.agrees_with(&theirs, sql),
        );
        differs.then(|| {
            format!(
                "{text}\n  ours:   {}\n  theirs: {}",
                ours.shown(),
                theirs.shown()
            )
        })
    }

    /// The smallest statement that differs like this one, with both answers.
    async fn smallest(&mut self, sql: &Sql, prepared: bool, error: Option<u16>) -> String {
        match sql.kind {
            Kind::Session => return sql.text(),
            Kind::Write => {
                self.replay().await;
                self.both("SET autocommit = 0").await;
            }
            Kind::Select => {}
        }
        // Without it, a statement that loses its GROUP BY shows any row's values.
        self.both("SET @mode = @@sql_mode, sql_mode = CONCAT(@@sql_mode, ',ONLY_FULL_GROUP_BY')")
            .await;
        if self.difference(sql, prepared, error).await.is_none() {
            self.both("SET sql_mode = @mode").await;
        }
        let differs = async |sql: &Sql| self.difference(sql, prepared, error).await.is_some();
        let smallest = shrink::smallest(sql, differs).await;
        let report = self.difference(&smallest, prepared, error).await;
        self.both("SET sql_mode = @mode").await;
        report.unwrap_or("none, it does not differ a second time".to_string())
    }

    async fn look(&mut self) {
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
    match prepared {
        true => format!("{} with {:?}", sql.prepared().0, sql.prepared().1),
        false => sql.text(),
    }
}

/// Runs a statement and takes back what it changed; that needs autocommit to be off.
async fn tried(conn: &mut Conn, sql: &Sql, prepared: bool) -> Said {
    if sql.kind == Kind::Select {
        return Said::by(conn, sql, prepared).await;
    }
    conn.query_drop("SAVEPOINT tried").await.unwrap();
    let said = Said::by(conn, sql, prepared).await;
    conn.query_drop("ROLLBACK TO tried").await.unwrap();
    said
}

/// A condition compares a text that is no number with one.
const NO_NUMBER: u16 = 1292;

/// What may differ is what depends on a server's own plan: how often a condition is evaluated, and warns, or
/// fails where it belongs to a change.
fn agree(sql: &Sql, ours: &Seen, theirs: &Seen) -> bool {
    match (ours, theirs) {
        (Seen::Answer { .. }, Seen::Answer { .. }) if sql.rounds_a_key() => true,
        // Each shard finds the first fault of its own rows.
        (Seen::Error(..), Seen::Error(..)) if sql.gives_several_rows() => true,
        (Seen::Error(a, ..), Seen::Error(b, ..)) => {
            a == b || sql.has_condition() && [a, b].contains(&&NO_NUMBER)
        }
        (Seen::Error(NO_NUMBER, ..), Seen::Answer { affected: 0, .. })
        | (Seen::Answer { affected: 0, .. }, Seen::Error(NO_NUMBER, ..)) => sql.has_condition(),
        (Seen::Answer { warnings: a, .. }, Seen::Answer { warnings: b, .. }) => {
            let told_alike = a == b || !sql.writes_given_rows() || sql.has_condition();
            told_alike && ours.without_chance() == theirs.without_chance()
        }
        _ => false,
    }
}

/// Random statements of one seed on a proxy and on a server: how many were compared, and how many refused.
pub async fn compare(seed: u64, ours: Conn, theirs: Conn) -> (usize, usize) {
    let mut duel = Duel::start("random", seed, ours, theirs).await;
    let mut grammar = Grammar::new(Rng(seed), SETTINGS[seed as usize % SETTINGS.len()]);
    for n in 0..statements() {
        let sql = match n < 3 * TABLES.len() {
            true => grammar.first_rows(&TABLES[n % TABLES.len()]),
            false => grammar.statement(),
        };
        // MySQL prepares no transaction control.
        let prepared = sql.kind != Kind::Session && grammar.rng.chance(40);
        duel.run(&sql, prepared).await;
        if n % LOOK_EVERY == LOOK_EVERY - 1 {
            duel.look().await;
        }
    }
    (duel.compared, duel.refused)
}

/// The seeds of this run.
pub fn seeds() -> Range<u64> {
    seeds_or(SEEDS)
}

/// The seeds of a test whose soak run has `usual`; `make test` takes the first few.
fn seeds_or(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("SHARDWRIGHT_RANDOM_SEEDS") else {
        let each_setting_once = usual.start..usual.end.min(usual.start + SETTINGS.len() as u64);
        return crate::tier::by_tier(each_setting_once, usual);
    };
    let (from, to) = text
        .split_once("..")
        .expect("SHARDWRIGHT_RANDOM_SEEDS=FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[tokio::test]
async fn random_statements_agree() {
    let (mut compared, mut refused) = (0, 0);
    for seed in seeds() {
        let (ours, theirs) = (connect(shared().port), connect(plain().shard_port));
        let one = compare(seed, ours.await, theirs.await).await;
        (compared, refused) = (compared + one.0, refused + one.1);
    }
    println!("{compared} statements compared, {refused} refused");
    assert!(compared > refused, "{compared} compared, {refused} refused");
}

/// Tables with rows on the shared proxy and on the plain server.
async fn filled(name: &str, seed: u64) -> (Duel, Grammar) {
    let (ours, theirs) = (connect(shared().port), connect(plain().shard_port));
    let mut duel = Duel::start(name, seed, ours.await, theirs.await).await;
    let mut grammar = Grammar::new(Rng(seed), SETTINGS[seed as usize % SETTINGS.len()]);
    for table in TABLES.iter().cycle().take(3 * TABLES.len()) {
        duel.run(&grammar.first_rows(table), false).await;
    }
    (duel, grammar)
}

#[tokio::test]
async fn nested_reads_agree() {
    let (mut answered, mut with_rows, mut refused, mut all) = (0, 0, 0, 0);
    let mut different = Vec::new();
    for seed in seeds_or(1..4) {
        let (mut duel, _) = filled("nested", seed).await;
        for t in &TABLES {
            duel.both(&format!("UPDATE {} SET v = NULL WHERE v MOD 7 = 0", t.name))
                .await;
        }
        let mut reads = reads::Reads::new(Rng(seed));
        for _ in 0..statements() {
            let (sql, prepared) = (reads.statement(), reads.rng.chance(40));
            // Reads leave nothing behind that a report would have to mention.
            duel.told.clear();
            all += 1;
            match duel.try_run(&sql, prepared).await.map(|said| said.seen) {
                Ok(Seen::Answer { rows, .. }) => {
                    answered += 1;
                    with_rows += usize::from(!rows.is_empty());
                }
                Ok(Seen::Error(1235, _, why)) => {
                    if Said::by(&mut duel.theirs, &sql, prepared)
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
    println!("{all} reads: {answered} answered, {with_rows} with rows, {refused} refused");
    assert!(different.is_empty(), "differences with seeds {different:?}");
    assert!(with_rows * 2 > all && refused * 100 < answered);
}

#[tokio::test]
async fn updates_and_deletes_warn_alike() {
    let mut warnings = 0;
    for seed in seeds_or(1..3) {
        let (mut duel, mut grammar) = filled("warned", seed).await;
        for _ in 0..statements() / 5 {
            let (sql, prepared) = (grammar.change_that_warns(), grammar.rng.chance(40));
            warnings += duel.run(&sql, prepared).await.warnings.len();
        }
        duel.look().await;
    }
    assert!(warnings > statements() / 5, "{warnings}");
}

#[tokio::test]
async fn a_difference_is_reported_as_the_smallest_statement_that_shows_it() {
    let (mut duel, _) = filled("shrunk", 0).await;
    let sql = |kind, text: &str| Sql::new(kind, false, text.to_string(), Vec::new());
    let read = "SELECT h.id, ABS(q.p + 1) FROM h JOIN (SELECT v, @side AS p FROM o) q ON q.v > h.v";
    let write = "DELETE FROM h WHERE id < 100 AND (id = -1 OR @side = 1) AND b <> 'x'";
    duel.ours.query_drop("SET @side = 1").await.unwrap();
    duel.theirs.query_drop("SET @side = 2").await.unwrap();
    let report = duel
        .try_run(&sql(Kind::Select, read), false)
        .await
        .err()
        .unwrap();
    assert!(report.contains("smallest: SELECT @side\n"), "{report}");
    let report = duel
        .try_run(&sql(Kind::Write, write), false)
        .await
        .err()
        .unwrap();
    assert!(
        report.contains("smallest: DELETE FROM h WHERE @side = 1\n"),
        "{report}"
    );
}
