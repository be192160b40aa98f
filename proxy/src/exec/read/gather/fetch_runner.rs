//! Runs the reads that load the temporary tables, one at a time in schedule order.

use super::connection::{GatherConn, share_tables};
use super::fetch::copy_from_shards;
use super::partitioner::Partitioner;
use super::pushdown_error::is_expression_error;
use super::reference_locks;
use super::semi_join;
use super::shard_query::ShardQuery;
use super::source::{Reads, Sources};
use super::temp_tables::{Budget, create_tables, lock_of};
use crate::estimate_cache::EstimateCache;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::{ShardId, TableName};
use errors::number::ER_KEY_DOES_NOT_EXITS;
use router::bind::gather::GatherRoute;
use router::bind::gather::estimate::{LockScope, ReadEstimate};
use router::bind::gather::locking_limit::FirstRowsRead;
use router::bind::gather::reference_row_locks::ReferenceRowLocker;
use router::bind::gather::schedule::{FetchSchedule, FetchStep, TableRead};
use router::plan::dml::staged_write::{StagedWrite, StagingDefinition};
use schema::indexes::indexes;

/// The locking behavior of a gather.
#[derive(Clone, Copy)]
pub(super) struct Locking<'r> {
    /// What the reads lock, which determines the order of the tables.
    pub locks: LockScope,
    /// The staged write that the rows are read for, if any.
    pub staged: Option<&'r StagedWrite>,
    /// A dry run reads without locks, only to find out which rows are needed.
    pub is_dry_run: bool,
}

impl Locking<'_> {
    pub(super) const NOTHING: Self = Self {
        locks: LockScope::Nothing,
        staged: None,
        is_dry_run: false,
    };
}

/// The reason why [`Fetcher::advance`] returned.
pub(super) enum Progress {
    /// All rows have been copied.
    Done,
    /// A predicate pushed down for this table raised a warning or an error on a shard.
    PushdownFailed(TableName),
    /// The caller should lock the next table's first rows with this read. Fetching then resumes, with or
    /// without a call to [`Fetcher::restrict_to`].
    FirstRows(FirstRowsRead),
}

/// What a read is sent for.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Estimate,
    Copy,
}

/// Fetches the tables of one route into temporary tables.
pub(super) struct Fetcher<'r> {
    route: &'r GatherRoute,
    run: Run<'r>,
    locking: Locking<'r>,
    time: Option<&'r str>,
    schedule: FetchSchedule<'r>,
    /// Rows have been locked since the last read without locks.
    has_new_locks: bool,
    /// The estimates of earlier executions.
    pub estimates: Option<&'r EstimateCache>,
    /// The suspended read whose first rows are being locked.
    next: Option<TableRead<'r>>,
    /// The temporary tables for the tables that the statement may modify.
    pub targets: Vec<(TableName, StagingDefinition)>,
}

impl<'r> Fetcher<'r> {
    /// Creates a fetcher. `time` is the value of NOW() on all shards.
    pub(super) fn new(
        route: &'r GatherRoute,
        run: Run<'r>,
        locking: Locking<'r>,
        time: Option<&'r str>,
    ) -> Self {
        let mut schedule = FetchSchedule::new(route, locking.locks);
        if locking.staged.is_none() && !locking.is_dry_run {
            schedule.lock_first();
        }
        Self {
            route,
            run,
            locking,
            time,
            schedule,
            has_new_locks: false,
            estimates: None,
            next: None,
            targets: Vec::new(),
        }
    }

    /// Returns the shards of the read that [`Progress::FirstRows`] suspended.
    pub(super) fn next_shards(&self) -> &[ShardId] {
        self.next.as_ref().map_or(&[], |read| &read.shards)
    }

    /// Restricts the read that [`Progress::FirstRows`] suspended to the locked `rows`.
    pub(super) fn restrict_to(&mut self, first: &FirstRowsRead, rows: &[(ShardId, String)]) {
        self.next
            .iter_mut()
            .for_each(|read| read.restrict_to(first, rows));
    }

    /// Creates all temporary tables and loads those whose rows come from shards. Resumes after
    /// [`Progress::FirstRows`].
    pub(super) async fn advance(
        &mut self,
        sources: &mut Sources<'_>,
        budget: &mut Budget,
        gathers: &mut [GatherConn],
    ) -> Result<Progress, ExecError> {
        let catalog = self.run.catalog;
        let route = self.route;
        let mut resumed = self.next.take().map(FetchStep::Copy);
        if resumed.is_none() {
            let gather = &mut gathers[0];
            gather.searches = route.searches.clone();
            gather.tie_breakers = route.tie_breakers.clone();
            super::view_collation::check(sources, catalog, route).await?;
            Box::pin(super::view_query::check_computed(sources, catalog, route)).await?;
            self.targets = create_tables(sources, gather, route, self.locking.staged).await?;
            share_tables(gathers).await?;
        }
        loop {
            let is_new = resumed.is_none();
            let (read, purpose) = match resumed.take().or_else(|| self.schedule.step()) {
                None => return Ok(Progress::Done),
                Some(FetchStep::Keys(source, link)) => {
                    let gather = &mut gathers[0];
                    let keys =
                        semi_join::keys(sources.worker, sources.client, gather, source, link);
                    let keys = keys.await?;
                    let packet = gather.conn()?.packet_bytes_max().await?;
                    self.schedule.record_keys(link, keys.as_ref(), packet);
                    continue;
                }
                Some(FetchStep::Estimate(read)) => match self.cached_estimate(&read) {
                    Some(estimate) => {
                        self.schedule.record_estimate(estimate);
                        continue;
                    }
                    None => (read, Purpose::Estimate),
                },
                Some(FetchStep::Copy(read)) => (read, Purpose::Copy),
            };
            if is_new
                && purpose == Purpose::Copy
                && sources.uses_session_conns()
                && let Some(first) = read.first_rows_read(catalog, self.lock_of(&read))
            {
                self.next = Some(read);
                return Ok(Progress::FirstRows(first));
            }
            let result = self
                .execute_read(sources, budget, gathers, &read, purpose)
                .await;
            let pushdown_failed = result
                .as_ref()
                .map_or_else(is_expression_error, |warnings| *warnings > 0);
            let lacks_index =
                // An ALTER TABLE has not reached all shards yet.
                matches!(&result, Err(ExecError::Server(e)) if e.code == ER_KEY_DOES_NOT_EXITS);
            if pushdown_failed && read.copied.needs_session()
                || lacks_index && read.wants_indexes(self.locking.locks)
            {
                return Ok(Progress::PushdownFailed(read.copied.table.name.clone()));
            }
            result?;
        }
    }

    fn cached_estimate(&self, read: &TableRead<'r>) -> Option<ReadEstimate> {
        self.estimates?.get(&read.estimate_key()?)
    }

    fn lock_of(&self, read: &TableRead<'r>) -> &'r [u8] {
        if self.locking.is_dry_run {
            b""
        } else {
            lock_of(read.copied, self.locking.staged)
        }
    }

    /// Returns the indexes of a read's table if the read should name one, and none otherwise.
    async fn hintable_indexes(
        &self,
        sources: &mut Sources<'_>,
        gather: &GatherConn,
        read: &TableRead<'r>,
    ) -> Result<Vec<(String, String)>, ExecError> {
        // A full-text search fails if index hints exclude its index.
        let is_wanted = read.wants_indexes(self.locking.locks) && gather.searches.is_empty();
        let Some(shard) = read.shards.first().filter(|_| is_wanted) else {
            return Ok(Vec::new());
        };
        sources.use_session_settings(false);
        let create = sources.definition(*shard, &read.copied.table.name).await?;
        Ok(indexes(&create, sources.worker.flavor.get()))
    }

    /// Copies the rows of a read, or only estimates their number. Returns the warning count.
    async fn execute_read(
        &mut self,
        sources: &mut Sources<'_>,
        budget: &mut Budget,
        gathers: &mut [GatherConn],
        read: &TableRead<'r>,
        purpose: Purpose,
    ) -> Result<u32, ExecError> {
        let table = &read.copied.table;
        let needs_session = read.copied.needs_session();
        let lock = self.lock_of(read);
        if lock.is_empty() && std::mem::take(&mut self.has_new_locks) {
            sources.follow_locks(&read.shards).await?;
        }
        let known = self.hintable_indexes(sources, &gathers[0], read).await?;
        if needs_session {
            sources.use_predicate_settings()
        } else {
            sources.use_session_settings(table.has_computed_columns)
        }
        let expanded = super::view_locks::expanded_read(sources, read, lock).await?;
        let read = expanded.as_ref().unwrap_or(read);
        let Run { catalog, bound, .. } = self.run;
        let time = self.time.filter(|_| needs_session);
        let locks = purpose == Purpose::Copy && !lock.is_empty();
        self.has_new_locks |= locks;
        let claimed = match ReferenceRowLocker::of(read, catalog, lock).filter(|_| locks) {
            Some(free) => {
                reference_locks::lock_same_rows(sources, read, free, &known, time, bound).await?
            }
            None => None,
        };
        let read = claimed.as_ref().unwrap_or(read);
        let (columns, order) = gathers[0].loaded_columns(&table.name);
        // EXPLAIN needs the locking clause too: a non-locking read would establish the transaction's
        // snapshot.
        let with_lock = |select: Vec<u8>| [&select[..], b" ", lock].concat();
        let select = with_lock(read.select(columns, &order, &known));
        let per_shard = read.selects_of_locked(columns, &order);
        let per_shard = Vec::from_iter(per_shard.map(|(shard, select)| (shard, with_lock(select))));
        let query = ShardQuery {
            shards: &read.shards,
            select: &select,
            per_shard: &per_shard,
            params: &read.params(),
            bound,
            order: &order,
            time,
            reads_view: table.is_view,
            is_set: false,
        };
        if purpose == Purpose::Estimate {
            let estimate = if self.locking.locks != LockScope::Nothing
                && let Some(beside) = sources.for_locking_explain()
            {
                semi_join::try_estimate(beside, query).await
            } else {
                semi_join::estimate(sources, query).await?
            };
            if let Some((cache, key)) = self.estimates.zip(read.estimate_key()) {
                cache.insert(key, estimate);
            }
            self.schedule.record_estimate(estimate);
            return Ok(0);
        }
        let warnings = match &self.route.partitioning {
            None => copy_from_shards(sources, &mut gathers[0], &table.name, query, budget).await?,
            Some(partitioning) => {
                let mut partitioner =
                    Partitioner::new(sources, catalog, partitioning, &table.name, budget);
                Box::pin(partitioner.copy(sources, gathers, query)).await?
            }
        };
        if locks && claimed.is_none() && !read.copied.also_locked_on.is_empty() {
            // With LIMIT, another shard could lock different rows.
            let (columns, _) = gathers[0].loaded_columns(&table.name);
            let select = &with_lock(read.without_limit().select(columns, &[], &known));
            // One shard at a time, in lock order.
            for shards in read.copied.also_locked_on.chunks(1) {
                let query = ShardQuery {
                    shards,
                    select,
                    per_shard: &[],
                    order: &[],
                    ..query
                };
                query.read(sources, async |_, _| Ok(())).await?;
            }
        }
        Ok(warnings)
    }
}

/// Returns the number of reads, and whether any of them has predicates.
pub(super) fn count_reads(route: &GatherRoute) -> Reads {
    let fetches = || route.tables.iter().flat_map(|t| &t.fetches);
    Reads {
        count: fetches().count(),
        are_filtered: fetches().any(|f| f.filter.is_some() || !f.links.is_empty()),
    }
}
