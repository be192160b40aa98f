//! Old and new are compared before anybody relies on the new: sums over stretches of the primary key, and
//! row by row where they differ. Rows that change all the time are compared once more when everything
//! stands still. What is copied later is compared by its lane.

use crate::Trouble;
use crate::conns::{Conns, Role};
use crate::copy::{STRETCH_ROWS, Shared, bound};
use crate::differences::{DOUBTS_MAX, Doubt, differences, settle};
use crate::key::Literal;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// How often rows in doubt are compared again before they count as different.
const DOUBT_ROUNDS: u32 = 10;
/// Pause between two of these rounds.
const DOUBT_PAUSE: Duration = Duration::from_millis(300);

/// Compares the copies of a job over connections of its own.
pub(crate) struct Comparison {
    shared: Rc<Shared>,
    conns: Conns,
}

impl Comparison {
    pub(crate) fn new(shared: Rc<Shared>) -> Self {
        let conns = Conns::new(shared.servers.clone(), Role::Compare);
        Self { shared, conns }
    }

    /// Opens its connections, so that no statement waits for that.
    pub(crate) async fn connect(&mut self) -> Result<(), Trouble> {
        for table in self.shared.tables.iter() {
            for shard in table.sources.iter().chain(&table.targets) {
                self.conns.on(*shard).await?;
            }
        }
        Ok(())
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
        let doubts = differences(
            &mut self.conns,
            (n, table),
            (&table.sources, &serving),
            &rows,
        )
        .await?;
        Ok((high, doubts))
    }

    /// Those of the rows in doubt that differ still.
    pub(crate) async fn settle(
        &mut self,
        doubts: &BTreeSet<Doubt>,
    ) -> Result<BTreeSet<Doubt>, Trouble> {
        let shared = &self.shared;
        settle(
            &mut self.conns,
            &shared.tables,
            |t| shared.serving(t),
            doubts,
        )
        .await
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
        let one = tables.get(n).map(|t| t.differs_in(&row));
        Err(Trouble::new(format!(
            "more than {DOUBTS_MAX} rows differ; for one, {}",
            one.unwrap_or_default()
        )))
    }
}
