//! The reads that fill the copies, one after the other in the order of their schedule.

use super::fill::{Budget, from_shards, lock_of, stand_ins};
use super::objection::is_about_values;
use super::reduce;
use super::reference_locks;
use super::scratch::Scratch;
use super::select::Selected;
use super::source::Sources;
use crate::exec::bound::Bound;
use crate::session::Stop;
use crate::session::client_state::ClientState;
use catalog::{Catalog, ShardId, TableName};
use router::plan::gather::GatherRoute;
use router::plan::gather::estimate::Locks;
use router::plan::gather::first_locked::FirstRowsRead;
use router::plan::gather::free_rows::FreeRows;
use router::plan::gather::schedule::{FetchStep, Schedule, TableRead};
use router::plan::staged::{Staged, TargetShadow};
use schema::indexes::indexes;
use shard::Batch;

/// ER_KEY_DOES_NOT_EXITS: an ALTER TABLE has not reached all shards.
const NO_SUCH_INDEX: u16 = 1176;

/// How the statement locks its rows.
#[derive(Clone, Copy)]
pub(super) struct Locking<'r> {
    /// It decides the order of the tables.
    pub locks: Locks,
    /// The change that the rows are read for.
    pub staged: Option<&'r Staged>,
    /// The rows are read without locks all the same, to see which they are.
    pub is_trial: bool,
}

impl Locking<'_> {
    pub(super) const NOTHING: Self = Self {
        locks: Locks::Nothing,
        staged: None,
        is_trial: false,
    };
}

/// Why copying has stopped.
pub(super) enum Progress {
    /// All rows are there.
    Done,
    /// A shard has warned of a condition on this table, or failed at it.
    Objected(TableName),
    /// This read should lock the next rows first; copying goes on with or without [`Copying::keep_to`].
    FirstRows(FirstRowsRead),
}

/// The copies of one route while they are made.
pub(super) struct Copying<'r> {
    statement: (&'r Catalog, &'r GatherRoute, Option<&'r Bound<'r>>),
    locking: Locking<'r>,
    time: Option<&'r str>,
    schedule: Schedule<'r>,
    /// The read whose first rows are being locked.
    next: Option<TableRead<'r>>,
    /// The stand-ins of tables that the statement may change.
    pub targets: Vec<(TableName, TargetShadow)>,
}

impl<'r> Copying<'r> {
    /// `time` is NOW() for all shards.
    pub(super) fn new(
        statement: (&'r Catalog, &'r GatherRoute, Option<&'r Bound<'r>>),
        locking: Locking<'r>,
        time: Option<&'r str>,
    ) -> Self {
        Self {
            statement,
            locking,
            time,
            schedule: Schedule::new(statement.1, locking.locks),
            next: None,
            targets: Vec::new(),
        }
    }

    /// The shards that [`Progress::FirstRows`] is about.
    pub(super) fn next_shards(&self) -> &[ShardId] {
        self.next.as_ref().map_or(&[], |read| &read.shards)
    }

    /// The answer to [`Progress::FirstRows`].
    pub(super) fn keep_to(&mut self, first: &FirstRowsRead, rows: &[(ShardId, String)]) {
        self.next
            .iter_mut()
            .for_each(|read| read.keep_to(first, rows));
    }

    /// Makes all stand-ins, and fills those whose rows come from shards.
    pub(super) async fn advance(
        &mut self,
        client: &ClientState,
        (sources, budget): (&mut Sources<'_>, &mut Budget),
        scratch: &mut Scratch,
    ) -> Result<Progress, Stop> {
        let (catalog, route, _) = self.statement;
        let mut resumed = self.next.take().map(FetchStep::Copy);
        if resumed.is_none() {
            (scratch.searches, scratch.partitions) =
                (route.searches.clone(), route.partition_clauses());
            super::constants::check(sources, catalog, route).await?;
            self.targets = stand_ins(sources, scratch, route, self.locking.staged).await?;
        }
        loop {
            let is_new = resumed.is_none();
            let (read, is_estimate) = match resumed.take().or_else(|| self.schedule.step()) {
                None => return Ok(Progress::Done),
                Some(FetchStep::Keys(source, link)) => {
                    let keys = reduce::keys((sources.worker, client), scratch, source, link);
                    let keys = keys.await?;
                    let packet = scratch.conn()?.packet_bytes_max().await?;
                    self.schedule.note_keys(link, keys.as_ref(), packet);
                    continue;
                }
                Some(FetchStep::Estimate(read)) => (read, true),
                Some(FetchStep::Copy(read)) => (read, false),
            };
            if is_new
                && !is_estimate
                && sources.stay_with_session()
                && let Some(first) = read.first_rows_read(catalog, self.lock_of(&read))
            {
                self.next = Some(read);
                return Ok(Progress::FirstRows(first));
            }
            let asked = self
                .ask((sources, budget), scratch, &read, is_estimate)
                .await;
            let objects = asked
                .as_ref()
                .map_or_else(is_about_values, |warnings| *warnings > 0);
            let lacks_index = matches!(&asked, Err(Stop::Server(e)) if e.code == NO_SUCH_INDEX);
            if objects && read.copied.needs_session()
                || lacks_index && read.wants_indexes(self.locking.locks)
            {
                return Ok(Progress::Objected(read.copied.table.name.clone()));
            }
            asked?;
        }
    }

    fn lock_of(&self, read: &TableRead<'r>) -> &'r [u8] {
        match self.locking.is_trial {
            true => b"",
            false => lock_of(read.copied, self.locking.staged),
        }
    }

    /// Copies the rows of a read, or asks how many they are. Gives the number of warnings.
    async fn ask(
        &mut self,
        (sources, budget): (&mut Sources<'_>, &mut Budget),
        scratch: &mut Scratch,
        read: &TableRead<'r>,
        is_estimate: bool,
    ) -> Result<u32, Stop> {
        let (table, needs_session) = (&read.copied.table, read.copied.needs_session());
        let (lock, mut known) = (self.lock_of(read), Vec::new());
        if let Some(shard) = read.shards.first()
            && read.wants_indexes(self.locking.locks)
            // A search fails where its own index may not be used.
            && scratch.searches.is_empty()
        {
            sources.compute(false);
            let create = sources.definition(*shard, &table.name).await?;
            known = indexes(&create, sources.worker.flavor.get());
        }
        match needs_session {
            true => sources.compute_conditions(),
            false => sources.compute(table.has_computed_columns),
        }
        let ((catalog, _, bound), time) = (self.statement, self.time.filter(|_| needs_session));
        let locks = !is_estimate && !lock.is_empty();
        let claimed = match FreeRows::of(read, catalog, lock).filter(|_| locks) {
            Some(free) => {
                reference_locks::claim(sources, (read, free), &known, (time, bound)).await?
            }
            None => None,
        };
        let read = claimed.as_ref().unwrap_or(read);
        let (columns, order) = scratch.columns_of(&table.name);
        // EXPLAIN has the clause too: a row that it reads without would fix the transaction's snapshot.
        let with_lock = |select: Vec<u8>| [&select[..], b" ", lock].concat();
        let select = with_lock(read.select(columns, &order, &known));
        let own = read.selects_of_locked(columns, &order);
        let own = Vec::from_iter(own.map(|(shard, select)| (shard, with_lock(select))));
        let query = Selected {
            shards: &read.shards,
            select: &select,
            own: &own,
            params: read.params(),
            order: &order,
            time,
            of_view: table.is_view,
        };
        if is_estimate {
            let estimate = reduce::estimate(sources, (query, bound)).await?;
            self.schedule.note_estimate(estimate);
            return Ok(0);
        }
        let batch = Batch::new(&table.name, columns);
        let warnings = from_shards(sources, scratch, batch, (query, bound), budget).await?;
        if locks && claimed.is_none() && !read.copied.also_locked_on.is_empty() {
            // The first rows of another shard could be others.
            let (columns, _) = scratch.columns_of(&table.name);
            let select = &with_lock(read.without_limit().select(columns, &[], &known));
            let query = Selected { select, ..query };
            reference_locks::repeat(sources, &read.copied.also_locked_on, (&query, bound)).await?;
        }
        Ok(warnings)
    }
}

/// How many reads there are, and whether one has conditions.
pub(super) fn reads_of(route: &GatherRoute) -> (usize, bool) {
    let fetches = || route.tables.iter().flat_map(|t| &t.fetches);
    let filtered = fetches().any(|f| f.filter.is_some() || !f.links.is_empty());
    (fetches().count(), filtered)
}
