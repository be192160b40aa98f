//! Creates the temporary tables of a gather and copies rows from the shards into them.

use super::connection::GatherConn;
use super::exact_definition;
use super::exact_definition::InexactDdl;
use super::key_order::KeyOrderMerge;
use super::pushdown_error::is_expression_error;
use super::shard_query::ShardQuery;
use super::source::Sources;
use crate::exec::backend::bound_statement::BoundStatement;
use crate::exec::backend::row_streams::{ServerConns, Streams};
use crate::session::ExecError;
use crate::session::multi_step::Steps;
use crate::worker::Worker;
use catalog::{ShardId, TableName};
use errors::{AvailabilityError, ReadError};
use router::Refusal;
use router::plan::dml::staged_write::{StagedEffect, StagedWrite, StagingDefinition};
use router::plan::select::gather::full_text::RELEVANCE_COLUMN;
use router::plan::select::gather::{GatherRoute, GatherTable, GatherTableRoute};
use schema::staging::{StagingMode, staging_table};
use schema::temp_table::{
    TempTableDefinition, ViewColumns, temp_table_for_table, temp_table_for_view,
};
use shard::{Batch, ServerConn, ShardError, StreamEnd};
use sql::Flavor;
use std::time::Duration;

/// ER_BAD_FIELD_ERROR.
const UNKNOWN_COLUMN: u16 = 1054;

/// The row and byte limits of a gather, and the amounts used so far.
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
            bytes_max: config.gather_bytes_max.size(),
            rows_max: config.gather_rows_max.get(),
            bytes: 0,
            rows: 0,
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), ExecError> {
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

/// Runs `work` under `pool.gather_timeout_ms`; 0 means no limit.
pub(in crate::exec) async fn with_gather_timeout<T>(
    (worker, steps): (&Worker, &Steps),
    work: impl Future<Output = Result<T, ExecError>>,
) -> Result<T, ExecError> {
    match worker.shared.pool.gather_timeout_ms.get() {
        0 => work.await,
        ms => {
            let late = || Refusal::from(ReadError::GatherTimeout { ms }).into();
            steps.within(Duration::from_millis(ms), late, work).await
        }
    }
}

/// The result of copying a statement's rows.
pub(in crate::exec) struct Gathered {
    pub bytes: usize,
    /// The temporary tables for the tables that the statement may modify.
    pub targets: Vec<(TableName, StagingDefinition)>,
}

/// Creates all temporary tables, empty. Returns those for the tables that the statement may modify.
pub(super) async fn create_tables(
    sources: &mut Sources<'_>,
    gather: &mut GatherConn,
    route: &GatherRoute,
    staged: Option<&StagedWrite>,
) -> Result<Vec<(TableName, StagingDefinition)>, ExecError> {
    let (mut targets, flavor) = (Vec::new(), sources.worker.flavor.get());
    for copied in &route.tables {
        let (table, name) = (&copied.table, &copied.table.name);
        let first = copied.shards.first().ok_or_else(router::plan::no_shards)?;
        // The scale of a division in a view depends on a session setting.
        sources.use_session_settings(table.is_view);
        if let Some(staged) = staged.filter(|s| s.changes(name)) {
            let create = read_table_ddl(sources, *first, name).await?;
            let target = target_definition((&create, flavor), name, staged)?;
            gather.create(name, &target.columns, &target.create).await?;
            targets.push((name.clone(), target));
        } else {
            let mut shadow = read_only_definition(sources, *first, table).await?;
            if copied.relevance.is_some() {
                shadow.add_invisible_double((&name.database, &name.table), RELEVANCE_COLUMN);
            }
            gather.create_shadow(table, shadow, flavor).await?;
        }
    }
    Ok(targets)
}

/// Returns the locking clause for a table: the query's own, or else the one that the staged write implies.
pub(super) fn lock_of<'c>(copied: &'c GatherTableRoute, staged: Option<&StagedWrite>) -> &'c [u8] {
    match staged {
        Some(staged) if copied.lock.is_empty() => staged.lock_of(&copied.table.name),
        _ => &copied.lock,
    }
}

fn temp_table_error(name: &TableName, why: impl ToString) -> ExecError {
    let (table, why) = (name.to_string(), why.to_string());
    Refusal::from(ReadError::GatherDefinition { table, why }).into()
}

/// Derives the temporary table definition for a table that the statement modifies.
pub(in crate::exec) fn target_definition(
    create: (&str, Flavor),
    name: &TableName,
    staged: &StagedWrite,
) -> Result<StagingDefinition, ExecError> {
    let change = match staged.effect {
        StagedEffect::Changed if staged.row_by_row.is_some() => StagingMode::UpdateRowByRow,
        StagedEffect::Changed => StagingMode::Update,
        StagedEffect::Added(_) => StagingMode::Insert,
    };
    staging_table(create, &name.database, &name.table, change)
        .map_err(|why| temp_table_error(name, why))
}

/// Returns a table's CREATE TABLE statement, including characters that SHOW CREATE TABLE cannot show.
pub(in crate::exec) async fn read_table_ddl(
    sources: &mut Sources<'_>,
    shard: ShardId,
    name: &TableName,
) -> Result<String, ExecError> {
    let shown = sources.definition(shard, name).await?;
    if schema::exact_definition::may_be_inexact(&shown) {
        exact_ddl(sources, shard, name, &shown).await
    } else {
        Ok(shown)
    }
}

/// Returns the exact CREATE TABLE statement of a table for which SHOW CREATE TABLE returned `shown`.
async fn exact_ddl(
    sources: &mut Sources<'_>,
    shard: ShardId,
    name: &TableName,
    shown: &str,
) -> Result<String, ExecError> {
    let read = if schema::show_create::is_temporary_table(shown) {
        schema::exact_definition::definition(sources.conn(shard).await?, name).await
    } else {
        exact_definition::exact_ddl(sources.worker, (shard, name), InexactDdl::Table(shown)).await
    };
    read.map_err(|e| inexact_ddl_error(name, &e))
}

fn inexact_ddl_error(name: &TableName, error: &ShardError) -> ExecError {
    let why = format!("its definition contains a ? that may replace another character ({error})");
    temp_table_error(name, why)
}

/// Derives the temporary table definition for a table or view that is only read, from its definition on
/// `shard`.
async fn read_only_definition(
    sources: &mut Sources<'_>,
    shard: ShardId,
    table: &GatherTable,
) -> Result<TempTableDefinition, ExecError> {
    let (name, flavor) = (&table.name, sources.worker.flavor.get());
    let keeps = |c: &str| table.needs_column(c);
    if !table.is_view {
        let (of, shows) = ((&*name.database, &*name.table), |c: &str| {
            table.needs_index_on(c)
        });
        let derive = |create: &str| {
            temp_table_for_table((create, flavor), of, keeps, shows)
                .map_err(|why| temp_table_error(name, why))
        };
        let shown = sources.definition(shard, name).await?;
        let shadow = derive(&shown)?;
        return if schema::exact_definition::may_be_inexact(&shadow.create) {
            derive(&exact_ddl(sources, shard, name, &shown).await?)
        } else {
            Ok(shadow)
        };
    }
    // MySQL describes a view's columns as of its creation, so longer values would be truncated.
    let settings = &sources.client.settings.all;
    let mut widening = ["div_precision_increment", "lc_time_names"].into_iter();
    if !flavor.mariadb
        && let Some(variable) = widening.find(|variable| settings.get(variable).is_some())
    {
        let why =
            format!("the session's {variable} may change its column types; set that to DEFAULT");
        return Err(temp_table_error(name, why));
    }
    let (conn, view) = (sources.conn(shard).await?, name.quoted());
    let rows = conn.ignoring_state_changes(async |conn| conn.column_definitions(&view).await);
    let rows = rows.await?;
    let is_outdated = |row: &Vec<String>| match &row[..] {
        [c, kind, ..] => keeps(c) && (kind == "json") != table.encoding.is_document(c),
        _ => false,
    };
    if rows.iter().any(is_outdated) {
        let why = "a column has changed to or from JSON since the view was created (run ALTER VIEW to \
            refresh it)";
        return Err(temp_table_error(name, why.to_string()));
    }
    let merges = async |conn: &mut ServerConn| conn.merges_view(name, flavor.mariadb).await;
    if table.must_be_merged && !conn.ignoring_state_changes(merges).await? {
        let why = "the rows of the base tables cannot be locked through this view (ALGORITHM = TEMPTABLE, \
            or an outer join on MySQL); use the base tables in the statement";
        return Err(temp_table_error(name, why.to_string()));
    }
    let may_be_json = |row: &&Vec<String>| {
        let is_text =
            matches!(&row[..], [c, _, collation, ..] if keeps(c) && collation.starts_with("utf8"));
        is_text && flavor.mariadb
    };
    let texts = Vec::from_iter(rows.iter().filter(may_be_json).map(|row| &*row[0]));
    let json = conn.ignoring_state_changes(async |conn| conn.json_columns(&view, &texts).await);
    let json = json.await?;
    let read = async |conn: &mut ServerConn| schema::read::table(conn, name).await;
    let defined = if table.shows_defaults {
        conn.ignoring_state_changes(read).await?
    } else {
        None
    };
    let columns = ViewColumns {
        shown: &rows,
        json: &json,
        with_defaults: defined.as_ref().map_or(&[], |t| &t.definition.columns),
    };
    let shadow = temp_table_for_view(columns, (&name.database, &name.table), keeps);
    let mut shadow = shadow.map_err(|why| temp_table_error(name, why))?;
    if schema::exact_definition::may_be_inexact(&shadow.create) {
        let create = InexactDdl::View(&shadow.create);
        let create = exact_definition::exact_ddl(sources.worker, (shard, name), create).await;
        shadow.create = create.map_err(|e| inexact_ddl_error(name, &e))?;
    }
    Ok(shadow)
}

/// Runs `query` on its shards in parallel and inserts the rows as they arrive. Returns the warning count.
pub(super) async fn copy_from_shards(
    sources: &mut Sources<'_>,
    gather: &mut GatherConn,
    batch: Batch,
    (query, bound): (ShardQuery<'_>, Option<&BoundStatement<'_>>),
    budget: &mut Budget,
) -> Result<u32, ExecError> {
    let (mut streams, profile) = (Streams::default(), &sources.client.statement.profile);
    let (profiled, before) = (
        profile.enter("fetch", query.select),
        (budget.rows, budget.bytes),
    );
    // Acquire all connections first, so that a failure does not leave queries running on other shards.
    for &shard in query.shards {
        sources.conn(shard).await?;
    }
    let work = async {
        for &shard in query.shards {
            let conn = sources.conn(shard).await?;
            if let Some(time) = query.time {
                conn.plan_clock(time);
            }
            let per_shard = query.per_shard.iter().find(|(of, _)| *of == shard);
            let select = per_shard.map_or(query.select, |(_, select)| select);
            let stream = query.start(conn, select, bound).await?;
            streams.add(shard, stream);
        }
        copy(sources, (&mut streams, query.order), gather, batch, budget).await
    };
    let copied: Result<(), ExecError> = work.await;
    profile.leave(
        profiled,
        query.shards,
        (budget.rows - before.0, budget.bytes - before.1),
    );
    let copied = copied.map_err(|error| map_schema_mismatch(sources.worker, &streams, error));
    if copied.is_err() && sources.uses_session_conns() {
        // A transaction survives a statement error, so no response may stay pending on its connections.
        for n in 0..streams.len() {
            streams.drain(n, sources).await?;
        }
        // The copy can be retried after some errors, but not if another shard has reported a deadlock.
        let mut errors = (0..streams.len()).filter_map(|n| match streams.get(n).1.end() {
            Some(StreamEnd::Err(err)) => Some(ExecError::Server(err.clone())),
            _ => None,
        });
        let may_be_replaced = |error: &ExecError| {
            !matches!(error, ExecError::Server(_)) || is_expression_error(error)
        };
        if copied.as_ref().is_err_and(may_be_replaced)
            && let Some(worse) = errors.find(|e| !is_expression_error(e))
        {
            return Err(worse);
        }
    }
    copied?;
    Ok(streams.warnings())
}

/// Turns an unknown-column error into a schema mismatch. The column list comes from the first shard, not from
/// the client, so a shard that lacks a column has not applied an ALTER TABLE yet.
fn map_schema_mismatch(worker: &Worker, streams: &Streams, error: ExecError) -> ExecError {
    let is_ours = |text: &str| text.ends_with("in 'SELECT'") || text.ends_with("in 'field list'");
    match &error {
        ExecError::Server(err) if err.code == UNKNOWN_COLUMN && is_ours(&err.message) => {}
        _ => return error,
    }
    let failed = |n: &usize| matches!(streams.get(*n).1.end(), Some(StreamEnd::Err(_)));
    let Some(n) = (0..streams.len()).find(failed) else {
        return error;
    };
    let shard = worker.catalog().shard_name(streams.get(n).0).to_string();
    AvailabilityError::SchemaMismatch { shard }.into()
}

async fn copy(
    sources: &mut Sources<'_>,
    streams: (&mut Streams, &[usize]),
    gather: &mut GatherConn,
    mut batch: Batch,
    budget: &mut Budget,
) -> Result<(), ExecError> {
    let copied = insert_rows(sources, streams, gather, &mut batch, budget).await;
    // Even after an error, no response may stay pending on a connection that is reused.
    let finished = batch.finish(gather.conn()?).await;
    // A server holds megabytes for a prepared statement with this many parameters.
    batch.close(gather.conn()?);
    copied?;
    finished?;
    Ok(())
}

async fn insert_rows(
    sources: &mut Sources<'_>,
    (streams, order): (&mut Streams, &[usize]),
    gather: &mut GatherConn,
    batch: &mut Batch,
    budget: &mut Budget,
) -> Result<(), ExecError> {
    let mut merge = KeyOrderMerge::new(order, streams);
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
        if batch.may_be_full() && batch.is_full_for(gather.conn()?).await? {
            sources.check_interruption()?;
            batch.send(gather.conn()?).await?;
        }
    }
    Ok(batch.send(gather.conn()?).await?)
}
