//! Old and new are compared before anybody relies on the new: sums over stretches of the primary key, and
//! row by row where they differ. Rows that change all the time are compared once more when everything
//! stands still.

use crate::Trouble;
use crate::conns::{Conns, Role};
use crate::copy::{STRETCH_ROWS, Shared, bound};
use crate::key::Literal;
use crate::table::MovingTable;
use catalog::{Placement, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Rows in doubt that are remembered; with more the copies are not like each other at all.
const DOUBTS_MAX: usize = 10_000;
/// Rows that one statement names.
const NAMED_MAX: usize = 250;
/// How often rows in doubt are compared again before they count as different.
const DOUBT_ROUNDS: u32 = 10;
/// Pause between two of these rounds.
const DOUBT_PAUSE: Duration = Duration::from_millis(300);

/// Number of rows, and their fingerprints as one.
type Sum = (u64, u64);

/// A row in doubt: the number of its table, and the condition that names it.
pub(crate) type Doubt = (usize, String);

/// Compares the copies of a job over connections of its own.
pub(crate) struct Comparison {
    shared: Rc<Shared>,
    conns: Conns,
}

/// What both sides have of some rows, by their conditions.
type Rows = BTreeMap<String, u64>;

impl Comparison {
    pub(crate) fn new(shared: Rc<Shared>) -> Self {
        let conns = Conns::new(shared.servers.clone(), Role::Compare);
        Self { shared, conns }
    }

    /// Targets that have all the rows together: one by one where each has them all.
    fn targets(table: &MovingTable) -> Vec<Vec<ShardId>> {
        match table.to {
            Placement::Reference => table.targets.iter().map(|t| vec![*t]).collect(),
            _ => vec![table.targets.clone()],
        }
    }

    async fn sum(
        &mut self,
        table: &MovingTable,
        (shards, copy): (&[ShardId], &str),
        rows: &str,
    ) -> Result<Sum, Trouble> {
        let print = &table.fingerprint;
        let sql = format!("SELECT COUNT(*), BIT_XOR({print}) FROM {copy} WHERE {rows}");
        let mut sum = (0, 0);
        for shard in shards {
            let conn = self.conns.on(*shard).await?;
            let answer = conn.run(&sql).await?.text_rows()?;
            let number = |n: usize| answer.first()?.get(n)?.parse::<u64>().ok();
            let (count, prints) = number(0).zip(number(1)).ok_or(wire::Malformed("a sum"))?;
            sum = (sum.0 + count, sum.1 ^ prints);
        }
        Ok(sum)
    }

    async fn rows(
        &mut self,
        table: &MovingTable,
        (shards, copy): (&[ShardId], &str),
        rows: &str,
    ) -> Result<Rows, Trouble> {
        let (print, key) = (&table.fingerprint, table.key.shown());
        let sql = format!("SELECT {print}, {key} FROM {copy} WHERE {rows}");
        let mut out = Rows::new();
        for shard in shards {
            let conn = self.conns.on(*shard).await?;
            for row in conn.run(&sql).await?.text_rows()? {
                let Some((print, key)) = row.split_first() else {
                    continue;
                };
                let condition = table.key.condition_of(&table.key.literals(key));
                // A row that is there twice differs from one that is there once.
                let print: u64 = print.parse().unwrap_or_default();
                let entry = out.entry(condition).or_default();
                *entry = entry.wrapping_mul(31).wrapping_add(print);
            }
        }
        Ok(out)
    }

    /// Rows for which the sides differ.
    async fn differences(&mut self, n: usize, rows: &str) -> Result<BTreeSet<Doubt>, Trouble> {
        let (shared, mut out) = (self.shared.clone(), BTreeSet::new());
        let (table, next) = (&shared.tables[n], shared.tables[n].next());
        let serving = shared.serving(table);
        for targets in Self::targets(table) {
            let old = self.sum(table, (&table.sources, &serving), rows).await?;
            if old == self.sum(table, (&targets, &next), rows).await? {
                continue;
            }
            let old = self.rows(table, (&table.sources, &serving), rows).await?;
            let new = self.rows(table, (&targets, &next), rows).await?;
            let differs = |key: &&String| old.get(*key) != new.get(*key);
            out.extend(
                old.keys()
                    .chain(new.keys())
                    .filter(differs)
                    .map(|k| (n, k.clone())),
            );
        }
        Ok(out)
    }

    /// Compares the next stretch of a table behind `low`; gives its end, the rows that differ, and how many
    /// rows it has. Changes that are not copied yet differ too.
    pub(crate) async fn stretch(
        &mut self,
        n: usize,
        low: Option<&[Literal]>,
    ) -> Result<(Option<Vec<Literal>>, BTreeSet<Doubt>), Trouble> {
        let shared = self.shared.clone();
        let (table, mut high) = (&shared.tables[n], None);
        let serving = shared.serving(table);
        for source in &table.sources {
            high = bound(
                self.conns.on(*source).await?,
                table,
                &serving,
                (low, STRETCH_ROWS),
            )
            .await?;
            if high.is_some() {
                break;
            }
        }
        let rows = table.key.between(low, high.as_deref());
        let doubts = self.differences(n, &rows).await?;
        Ok((high, doubts))
    }

    /// Those of the rows in doubt that differ still.
    pub(crate) async fn settle(
        &mut self,
        doubts: &BTreeSet<Doubt>,
    ) -> Result<BTreeSet<Doubt>, Trouble> {
        let mut out = BTreeSet::new();
        for n in 0..self.shared.tables.len() {
            let rows: Vec<&str> = doubts.iter().filter(|d| d.0 == n).map(|d| &*d.1).collect();
            for some in rows.chunks(NAMED_MAX) {
                out.extend(self.differences(n, &some.join(" OR ")).await?);
            }
        }
        Ok(out)
    }
}

/// A comparison of all rows, stretch by stretch.
pub(crate) struct Pass {
    comparison: Comparison,
    table: usize,
    /// The last key that was compared in this table.
    low: Option<Vec<Literal>>,
    /// Stretches of this table so far.
    stretches: u64,
    rounds: u32,
    doubts: BTreeSet<Doubt>,
}

/// How far a pass is.
pub(crate) enum Compared {
    /// So many stretches of the table with this number.
    Some(usize, u64),
    /// Everything; these rows differ still, which may be because they change all the time.
    All(BTreeSet<Doubt>),
}

impl Pass {
    pub(crate) fn new(shared: Rc<Shared>) -> Self {
        Self {
            comparison: Comparison::new(shared),
            table: 0,
            low: None,
            stretches: 0,
            rounds: 0,
            doubts: BTreeSet::new(),
        }
    }

    /// True until the first rows are compared.
    pub(crate) fn is_new(&self) -> bool {
        (self.table, self.stretches) == (0, 0)
    }

    /// Compares the next stretch, or looks once more at what differed.
    pub(crate) async fn go_on(&mut self) -> Result<Compared, Trouble> {
        let comparison = &mut self.comparison;
        if self.table == comparison.shared.tables.len() {
            if self.doubts.is_empty() || self.rounds == DOUBT_ROUNDS {
                return Ok(Compared::All(std::mem::take(&mut self.doubts)));
            }
            self.rounds += 1;
            tokio::time::sleep(DOUBT_PAUSE).await;
            self.doubts = comparison.settle(&self.doubts).await?;
            return Ok(Compared::Some(self.table, 0));
        }
        let stretch = comparison.stretch(self.table, self.low.as_deref());
        let (high, more) = stretch.await?;
        self.doubts.extend(more);
        self.check_doubts().await?;
        self.stretches += 1;
        let done = Compared::Some(self.table, self.stretches);
        if high.is_none() {
            (self.table, self.stretches) = (self.table + 1, 0);
        }
        self.low = high;
        Ok(done)
    }

    /// Many rows may have changed at once: these are copied in a moment.
    async fn check_doubts(&mut self) -> Result<(), Trouble> {
        for _ in 0..DOUBT_ROUNDS {
            if self.doubts.len() <= DOUBTS_MAX {
                return Ok(());
            }
            tokio::time::sleep(DOUBT_PAUSE).await;
            self.doubts = self.comparison.settle(&self.doubts).await?;
        }
        let (n, row) = self.doubts.first().cloned().unwrap_or_default();
        let tables = &self.comparison.shared.tables;
        let name = tables.get(n).map(|t| t.name.to_string());
        Err(Trouble::new(format!(
            "more than {DOUBTS_MAX} rows of the copies differ, such as that of {} with {row}",
            name.unwrap_or_default()
        )))
    }
}
