//! Copies rows of every table into its stand-in.

use super::in_order::InOrder;
use super::reduce;
use super::scratch::{Scratch, quoted};
use super::select::{Selected, start};
use super::source::Sources;
use crate::exec::bound::Bound;
use crate::exec::streams::{ServerConns, Streams};
use crate::session::Stop;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::{Catalog, ShardId, TableName};
use errors::{AvailabilityError, ReadError};
use router::Refusal;
use router::plan::gather::schedule::{FetchStep, Schedule};
use router::plan::gather::{Copied, GatherRoute, GatherTable};
use router::plan::merge::PartialRoute;
use router::plan::staged::{Staged, StagedEffect};
use schema::exact;
use schema::shadow::{Shadow, shadow, shadow_of_view};
use schema::target::{TargetShadow, TargetUse, target};
use shard::{Batch, ConnClass, ServerConn, ShardError, StreamEnd};
use sql::Flavor;
use std::rc::Rc;
use std::time::Duration;

/// How long a second connection waits for a table, which the session itself may have locked.
const BESIDE_WAIT_S: u32 = 2;
/// ER_BAD_FIELD_ERROR.
const UNKNOWN_COLUMN: u16 = 1054;

/// How much may be copied, and how much was.
struct Budget {
    bytes_max: usize,
    rows_max: u64,
    bytes: usize,
    rows: u64,
}

impl Budget {
    fn new(worker: &Worker) -> Self {
        let config = &worker.shared.pool;
        Self {
            bytes_max: config.gather_bytes_max,
            rows_max: config.gather_rows_max,
            bytes: 0,
            rows: 0,
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Stop> {
        (self.bytes, self.rows) = (self.bytes + bytes, self.rows + 1);
        let (what, setting, max) = if self.bytes > self.bytes_max {
            ("bytes", "gather_bytes_max", self.bytes_max as u64)
        } else if self.rows > self.rows_max {
            ("rows", "gather_rows_max", self.rows_max)
        } else {
            return Ok(());
        };
        Err(Refusal::from(ReadError::GatherLimit { max, what, setting }).into())
    }
}

/// Ends the copying of rows when it has taken as long as it may.
pub(super) async fn in_time<T>(
    worker: &Worker,
    work: impl Future<Output = Result<T, Stop>>,
) -> Result<T, Stop> {
    match worker.shared.pool.gather_timeout_ms {
        0 => work.await,
        ms => tokio::time::timeout(Duration::from_millis(ms), work)
            .await
            .unwrap_or_else(|_| Err(Refusal::from(ReadError::GatherTime { ms }).into())),
    }
}

/// What was copied.
pub(in crate::exec) struct Filled {
    pub bytes: usize,
    /// The stand-ins of tables that the statement may change.
    pub targets: Vec<(TableName, TargetShadow)>,
}

/// Makes and fills the stand-ins of all tables. Where the statement changes some, the rows are locked as one
/// server would lock them.
pub(in crate::exec) async fn all(
    worker: &Worker,
    client: &ClientState,
    branches: &mut Branches,
    scratch: &mut Scratch,
    statement: (&Catalog, &GatherRoute, Option<&Bound<'_>>),
    staged: Option<&Staged>,
) -> Result<Filled, Stop> {
    let work = tables(worker, client, branches, scratch, statement, staged);
    in_time(worker, work).await
}

async fn tables(
    worker: &Worker,
    client: &ClientState,
    branches: &mut Branches,
    scratch: &mut Scratch,
    (catalog, route, bound): (&Catalog, &GatherRoute, Option<&Bound<'_>>),
    staged: Option<&Staged>,
) -> Result<Filled, Stop> {
    let mut sources = Sources::new(worker, client, branches, reads_of(route));
    if staged.is_some() {
        // What the shards need for changes, they need before the transaction uses the tables.
        sources = sources.writing();
    }
    let (mut budget, statement) = (Budget::new(worker), (catalog, route, bound));
    let targets = copies(
        client,
        (&mut sources, &mut budget),
        scratch,
        statement,
        staged,
    )
    .await?;
    sources.close().await?;
    for table in route.tables.iter().map(|t| &t.table) {
        if let Some(query) = table.computed() {
            scratch
                .compute(worker, client, (catalog, &table.name), query)
                .await?;
        }
    }
    let bytes = budget.bytes;
    Ok(Filled { bytes, targets })
}

/// How many reads there are, and whether one has conditions.
fn reads_of(route: &GatherRoute) -> (usize, bool) {
    let fetches = || route.tables.iter().flat_map(|t| &t.fetches);
    let filtered = fetches().any(|f| f.filter.is_some() || !f.links.is_empty());
    (fetches().count(), filtered)
}

/// Makes all stand-ins, and fills those whose rows come from shards.
async fn copies(
    client: &ClientState,
    (sources, budget): (&mut Sources<'_>, &mut Budget),
    scratch: &mut Scratch,
    (catalog, route, bound): (&Catalog, &GatherRoute, Option<&Bound<'_>>),
    staged: Option<&Staged>,
) -> Result<Vec<(TableName, TargetShadow)>, Stop> {
    let worker = sources.worker;
    scratch.searches = route.searches.clone();
    super::constants::check(sources, catalog, route).await?;
    let targets = stand_ins(sources, scratch, route, staged).await?;
    let mut schedule = Schedule::new(route);
    while let Some(step) = schedule.step() {
        let read = match &step {
            FetchStep::Keys(source, link) => {
                let keys = reduce::keys((worker, client), scratch, source, link);
                schedule.note_keys(link, keys.await?.as_ref());
                continue;
            }
            FetchStep::Estimate(read) | FetchStep::Copy(read) => read,
        };
        let name = &read.copied.table.name;
        sources.compute(read.copied.table.has_computed_columns);
        let (columns, order) = scratch.columns_of(name);
        // EXPLAIN has the clause too: a row that it reads without would fix the transaction's snapshot.
        let with_lock =
            |select: Vec<u8>| [&select[..], b" ", lock_of(read.copied, staged)].concat();
        let select = with_lock(read.select(columns, &order));
        let own = read.selects_of_locked(columns, &order);
        let own = Vec::from_iter(own.map(|(shard, select)| (shard, with_lock(select))));
        let query = Selected {
            shards: &read.shards,
            select: &select,
            own: &own,
            params: read.params(),
            order: &order,
            time: None,
        };
        if let FetchStep::Estimate(_) = step {
            schedule.note_estimate(reduce::estimate(sources, (query, bound)).await?);
        } else {
            let batch = Batch::new(name, columns);
            from_shards(sources, scratch, batch, (query, bound), budget).await?;
        }
    }
    Ok(targets)
}

/// Makes them all, without rows; returns those of tables that the statement may change.
async fn stand_ins(
    sources: &mut Sources<'_>,
    scratch: &mut Scratch,
    route: &GatherRoute,
    staged: Option<&Staged>,
) -> Result<Vec<(TableName, TargetShadow)>, Stop> {
    let (mut targets, flavor) = (Vec::new(), sources.worker.flavor.get());
    for copied in &route.tables {
        let (table, name) = (&copied.table, &copied.table.name);
        let first = copied.shards.first().ok_or_else(router::plan::no_shards)?;
        // How many digits a view's quotient has is a setting.
        sources.compute(table.is_view);
        if let Some(staged) = staged.filter(|s| s.changes(name)) {
            let create = create_of(sources, *first, name).await?;
            let target = target_of((&create, flavor), name, staged)?;
            scratch
                .create(name, &target.columns, &target.create)
                .await?;
            targets.push((name.clone(), target));
        } else {
            let shadow = shadow_of(sources, *first, table).await?;
            scratch.create_shadow(table, shadow, flavor).await?;
        }
    }
    Ok(targets)
}

/// How a server locks the rows of a table: as the query says, or on its way to a change.
pub(super) fn lock_of<'c>(copied: &'c Copied, staged: Option<&Staged>) -> &'c [u8] {
    match staged {
        None => &copied.lock,
        Some(s) if s.changes(&copied.table.name) && s.effect == StagedEffect::Changed => {
            b"FOR UPDATE"
        }
        Some(_) => b"LOCK IN SHARE MODE",
    }
}

fn no_stand_in(name: &TableName, why: String) -> Stop {
    let table = name.to_string();
    Refusal::from(ReadError::GatherDefinition { table, why }).into()
}

/// The stand-in of a table that the statement changes.
pub(in crate::exec) fn target_of(
    create: (&str, Flavor),
    name: &TableName,
    staged: &Staged,
) -> Result<TargetShadow, Stop> {
    let change = match staged.effect {
        StagedEffect::Changed => TargetUse::Update,
        StagedEffect::Added(_) => TargetUse::Insert,
    };
    target(create, &name.database, &name.table, change).map_err(|why| no_stand_in(name, why))
}

/// What SHOW CREATE TABLE says, and what it does not show.
pub(in crate::exec) async fn create_of(
    sources: &mut Sources<'_>,
    shard: ShardId,
    name: &TableName,
) -> Result<String, Stop> {
    let shown = shown(sources.conn(shard).await?, name).await?;
    match exact::may_be_inexact(&shown) {
        true => exactly(sources, shard, name, &shown).await,
        false => Ok(shown),
    }
}

async fn shown(conn: &mut ServerConn, name: &TableName) -> Result<String, Stop> {
    let create = conn.table_definition(&quoted(name)).await?;
    Ok(schema::with_backticks(create))
}

/// The same for a table of which that was `shown`.
async fn exactly(
    sources: &mut Sources<'_>,
    shard: ShardId,
    name: &TableName,
    shown: &str,
) -> Result<String, Stop> {
    let read = match shown.starts_with("CREATE TEMPORARY") {
        true => exact::definition(sources.conn(shard).await?, name).await,
        false => exact::definition(&mut beside(sources.worker, shard).await?, name).await,
    };
    read.map_err(|e| not_shown(name, &e))
}

/// A connection that may make a temporary table, which the session's transaction must not.
async fn beside(worker: &Worker, shard: ShardId) -> Result<ServerConn, ShardError> {
    let (pool, shards) = (worker.pool(shard)?, worker.shared.shards());
    let handle = shards.get(worker.catalog().shard_name(shard));
    let login = handle.map_or(&pool.login, |h| h.strongest());
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    let set = format!("SET NAMES utf8mb4, sql_mode = '', lock_wait_timeout = {BESIDE_WAIT_S}");
    conn.run(&set).await?;
    Ok(conn)
}

fn not_shown(name: &TableName, error: &ShardError) -> Stop {
    let why = format!("its definition has a ? that may stand for another letter ({error})");
    no_stand_in(name, why)
}

/// The stand-in of a table that is only read, as a shard defines it.
async fn shadow_of(
    sources: &mut Sources<'_>,
    shard: ShardId,
    table: &GatherTable,
) -> Result<Shadow, Stop> {
    let (name, flavor) = (&table.name, sources.worker.flavor.get());
    let keeps = |c: &str| table.keeps(c);
    let conn = sources.conn(shard).await?;
    if !table.is_view {
        let (of, shows) = ((&*name.database, &*name.table), |c: &str| table.shows(c));
        let made = |create: &str| {
            shadow((create, flavor), of, keeps, shows).map_err(|why| no_stand_in(name, why))
        };
        let shown = shown(conn, name).await?;
        let shadow = made(&shown)?;
        return match exact::may_be_inexact(&shadow.create) {
            true => made(&exactly(sources, shard, name, &shown).await?),
            false => Ok(shadow),
        };
    }
    let rows = conn.column_definitions(&quoted(name)).await?;
    let may_be_json = |row: &&Vec<String>| {
        let is_text =
            matches!(&row[..], [c, _, collation, ..] if keeps(c) && collation.starts_with("utf8"));
        is_text && flavor.mariadb
    };
    let texts = Vec::from_iter(rows.iter().filter(may_be_json).map(|row| &*row[0]));
    let json = conn.json_columns(&quoted(name), &texts).await?;
    let mut shadow = shadow_of_view((&rows, &json), &name.database, &name.table, keeps);
    if exact::may_be_inexact(&shadow.create) {
        let mut conn = beside(sources.worker, shard).await?;
        let create = exact::with_values(&mut conn, name, &shadow.create).await;
        shadow.create = create.map_err(|e| not_shown(name, &e))?;
    }
    Ok(shadow)
}

/// Fills the tables of aggregates with what shards select under the session's settings, and makes the copies
/// that are needed besides, from one read view. Gives the bytes; `None` if shards warn.
pub(in crate::exec) async fn aggregates(
    (worker, client, branches): (&Worker, &ClientState, &mut Branches),
    scratch: &mut Scratch,
    (catalog, route, bound): (&Catalog, &PartialRoute, Option<&Bound<'_>>),
    time: Option<&str>,
) -> Result<Option<usize>, Stop> {
    let mut budget = Budget::new(worker);
    let reads = route.parts.len() + route.copies.as_ref().map_or(0, |c| reads_of(c).0);
    let sources = Sources::new(worker, client, branches, (reads, true));
    let mut sources = match route.copies {
        Some(_) => sources.naming_tables(),
        None => sources.for_client_text(),
    };
    let work = async {
        sources.compute(route.copies.is_some());
        for part in &route.parts {
            let query = Selected {
                order: &[],
                shards: &part.shards,
                select: &part.select,
                own: &[],
                params: &part.params,
                time,
            };
            let batch = Batch::new(&part.table, &part.columns);
            if from_shards(&mut sources, scratch, batch, (query, bound), &mut budget).await? > 0 {
                return Ok(false);
            }
        }
        if let Some(rest) = &route.copies {
            let reading = (&mut sources, &mut budget);
            copies(client, reading, scratch, (catalog, rest, bound), None).await?;
        }
        Ok(true)
    };
    let is_quiet = in_time(worker, work).await?;
    sources.close().await?;
    Ok(is_quiet.then_some(budget.bytes))
}

/// Copies what shards select: all work at once, and their rows are taken as they come. Gives the number of
/// warnings.
async fn from_shards(
    sources: &mut Sources<'_>,
    scratch: &mut Scratch,
    batch: Batch,
    (query, bound): (Selected<'_>, Option<&Bound<'_>>),
    budget: &mut Budget,
) -> Result<u32, Stop> {
    let mut streams = Streams::default();
    // All before one is asked: what cannot be had must not leave others at work.
    for &shard in query.shards {
        sources.conn(shard).await?;
    }
    let work = async {
        for &shard in query.shards {
            let conn = sources.conn(shard).await?;
            if let Some(time) = query.time {
                conn.plan_clock(time);
            }
            let own = query.own.iter().find(|(of, _)| *of == shard);
            let select = own.map_or(query.select, |(_, select)| select);
            let stream = start(conn, select, (query.params, bound)).await?;
            streams.add(shard, stream);
        }
        copy(sources, (&mut streams, query.order), scratch, batch, budget).await
    };
    let copied: Result<(), Stop> = work.await;
    let copied = copied.map_err(|stop| of_structure(sources.worker, &streams, stop));
    if copied.is_err() && sources.stay_with_session() {
        // A transaction goes on after an error of a statement: no answer may stay due on its connections.
        for n in 0..streams.len() {
            streams.drain(n, sources).await?;
        }
    }
    copied?;
    Ok(streams.warnings())
}

/// The columns are those of the first shard: one that lacks some has not followed an ALTER TABLE yet, and the
/// client has named none of them.
fn of_structure(worker: &Worker, streams: &Streams, stop: Stop) -> Stop {
    let is_ours = |text: &str| text.ends_with("in 'SELECT'") || text.ends_with("in 'field list'");
    match &stop {
        Stop::Server(err) if err.code == UNKNOWN_COLUMN && is_ours(&err.message) => {}
        _ => return stop,
    }
    let failed = |n: &usize| matches!(streams.get(*n).1.end(), Some(StreamEnd::Err(_)));
    let Some(n) = (0..streams.len()).find(failed) else {
        return stop;
    };
    let shard = worker.catalog().shard_name(streams.get(n).0).to_string();
    AvailabilityError::OtherStructure { shard }.into()
}

async fn copy(
    sources: &mut Sources<'_>,
    streams: (&mut Streams, &[usize]),
    scratch: &mut Scratch,
    mut batch: Batch,
    budget: &mut Budget,
) -> Result<(), Stop> {
    let copied = rows(sources, streams, scratch, &mut batch, budget).await;
    // Whatever became of the rows: no answer may stay due on a connection that goes on.
    let finished = batch.finish(scratch.conn()?).await;
    // A server keeps megabytes for a statement of so many parameters.
    batch.close(scratch.conn()?);
    copied?;
    finished?;
    Ok(())
}

async fn rows(
    sources: &mut Sources<'_>,
    (streams, order): (&mut Streams, &[usize]),
    scratch: &mut Scratch,
    batch: &mut Batch,
    budget: &mut Budget,
) -> Result<(), Stop> {
    let mut merge = InOrder::new(order, streams);
    while let Some(n) = merge.next(streams, sources).await? {
        let (shard, stream) = streams.get(n);
        let row = stream.row();
        budget.spend(row.len())?;
        if let Err(e) = batch.add(stream.columns(), row) {
            return Err(sources.server_conn(shard)?.broken(e).into());
        }
        if batch.is_full() {
            batch.send(scratch.conn()?).await?;
        }
    }
    Ok(batch.send(scratch.conn()?).await?)
}
