//! Copies rows of every table into its stand-in.

use super::in_order::InOrder;
use super::objection::is_about_values;
use super::scratch::Scratch;
use super::select::Selected;
use super::source::Sources;
use super::unshown::{self, Unshown};
use crate::exec::bound::Bound;
use crate::exec::streams::{ServerConns, Streams};
use crate::session::Stop;
use crate::session::steps::Steps;
use crate::worker::Worker;
use catalog::{ShardId, TableName};
use errors::{AvailabilityError, ReadError};
use router::Refusal;
use router::plan::gather::{Copied, GatherRoute, GatherTable};
use router::plan::staged::{Staged, StagedEffect, TargetShadow};
use schema::exact;
use schema::shadow::{Shadow, ViewColumns, shadow, shadow_of_view};
use schema::target::{TargetUse, target};
use shard::{Batch, ServerConn, ShardError, StreamEnd};
use sql::Flavor;
use std::time::Duration;

/// ER_BAD_FIELD_ERROR.
const UNKNOWN_COLUMN: u16 = 1054;

/// How much may be copied, and how much was.
pub(super) struct Budget {
    bytes_max: usize,
    rows_max: u64,
    pub bytes: usize,
    rows: u64,
}

impl Budget {
    pub(super) fn new(worker: &Worker) -> Self {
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
pub(in crate::exec) async fn in_time<T>(
    (worker, steps): (&Worker, &Steps),
    work: impl Future<Output = Result<T, Stop>>,
) -> Result<T, Stop> {
    match worker.shared.pool.gather_timeout_ms {
        0 => work.await,
        ms => {
            let late = || Refusal::from(ReadError::GatherTime { ms }).into();
            steps.within(Duration::from_millis(ms), late, work).await
        }
    }
}

/// What was copied.
pub(in crate::exec) struct Filled {
    pub bytes: usize,
    /// The stand-ins of tables that the statement may change.
    pub targets: Vec<(TableName, TargetShadow)>,
}

/// Makes them all, without rows; returns those of tables that the statement may change.
pub(super) async fn stand_ins(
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
        if !copied.partitions.is_empty() {
            // A name that no partition has is an error also where no rows are needed.
            let conn = sources.conn(*first).await?;
            conn.check_readable(&copied.on_shards()).await?;
        }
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
        Some(staged) if copied.lock.is_empty() => staged.lock_of(&copied.table.name),
        _ => &copied.lock,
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
        StagedEffect::Changed if staged.row_by_row.is_some() => TargetUse::UpdateInTurns,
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
    let shown = sources.definition(shard, name).await?;
    match exact::may_be_inexact(&shown) {
        true => exactly(sources, shard, name, &shown).await,
        false => Ok(shown),
    }
}

/// The same for a table of which that was `shown`.
async fn exactly(
    sources: &mut Sources<'_>,
    shard: ShardId,
    name: &TableName,
    shown: &str,
) -> Result<String, Stop> {
    let read = match schema::shown::is_temporary_table(shown) {
        true => exact::definition(sources.conn(shard).await?, name).await,
        false => unshown::exactly(sources.worker, (shard, name), Unshown::Table(shown)).await,
    };
    read.map_err(|e| not_shown(name, &e))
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
    if !table.is_view {
        let (of, shows) = ((&*name.database, &*name.table), |c: &str| table.shows(c));
        let made = |create: &str| {
            shadow((create, flavor), of, keeps, shows).map_err(|why| no_stand_in(name, why))
        };
        let shown = sources.definition(shard, name).await?;
        let shadow = made(&shown)?;
        return match exact::may_be_inexact(&shadow.create) {
            true => made(&exactly(sources, shard, name, &shown).await?),
            false => Ok(shadow),
        };
    }
    let (conn, view) = (sources.conn(shard).await?, name.quoted());
    let rows = conn.only_reading(async |conn| conn.column_definitions(&view).await);
    let rows = rows.await?;
    let is_outdated = |row: &Vec<String>| match &row[..] {
        [c, kind, ..] => keeps(c) && (kind == "json") != table.as_bytes.is_document(c),
        _ => false,
    };
    if rows.iter().any(is_outdated) {
        let why = "a column has become JSON, or ceased to be, since the view was made (ALTER VIEW renews it)";
        return Err(no_stand_in(name, why.to_string()));
    }
    let merges = async |conn: &mut ServerConn| conn.merges_view(name, flavor.mariadb).await;
    if table.must_be_merged && !conn.only_reading(merges).await? {
        let why = "the rows behind this view cannot be locked through it (ALGORITHM = TEMPTABLE, on MySQL \
                   also an outer join); name its tables in the statement";
        return Err(no_stand_in(name, why.to_string()));
    }
    let may_be_json = |row: &&Vec<String>| {
        let is_text =
            matches!(&row[..], [c, _, collation, ..] if keeps(c) && collation.starts_with("utf8"));
        is_text && flavor.mariadb
    };
    let texts = Vec::from_iter(rows.iter().filter(may_be_json).map(|row| &*row[0]));
    let json = conn.only_reading(async |conn| conn.json_columns(&view, &texts).await);
    let json = json.await?;
    let read = async |conn: &mut ServerConn| schema::read::table(conn, name).await;
    let defined = match table.shows_defaults {
        true => conn.only_reading(read).await?,
        false => None,
    };
    let columns = ViewColumns {
        shown: &rows,
        json: &json,
        with_defaults: defined.as_ref().map_or(&[], |t| &t.definition.columns),
    };
    let shadow = shadow_of_view(columns, (&name.database, &name.table), keeps);
    let mut shadow = shadow.map_err(|why| no_stand_in(name, why))?;
    if exact::may_be_inexact(&shadow.create) {
        let create = Unshown::View(&shadow.create);
        let create = unshown::exactly(sources.worker, (shard, name), create).await;
        shadow.create = create.map_err(|e| not_shown(name, &e))?;
    }
    Ok(shadow)
}

/// Copies what shards select: all work at once, and their rows are taken as they come. Gives the number of
/// warnings.
pub(super) async fn from_shards(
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
            let stream = query.start(conn, select, bound).await?;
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
        // Copying may begin again after some errors, but not where another shard has had a deadlock.
        let mut errors = (0..streams.len()).filter_map(|n| match streams.get(n).1.end() {
            Some(StreamEnd::Err(err)) => Some(Stop::Server(err.clone())),
            _ => None,
        });
        let is_own = |stop: &Stop| !matches!(stop, Stop::Server(_)) || is_about_values(stop);
        if copied.as_ref().is_err_and(is_own)
            && let Some(graver) = errors.find(|e| !is_about_values(e))
        {
            return Err(graver);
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
        if let Some(why) = batch.inexact() {
            return Err(ReadError::InexactJson { why }.into());
        }
        if batch.may_be_full() && batch.is_full_for(scratch.conn()?).await? {
            sources.check_interruption()?;
            batch.send(scratch.conn()?).await?;
        }
    }
    Ok(batch.send(scratch.conn()?).await?)
}
