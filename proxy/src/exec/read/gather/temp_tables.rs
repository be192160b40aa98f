//! Creates the temporary tables of a gather, and limits what is copied into them.

use super::connection::GatherConn;
use super::exact_definition;
use super::exact_definition::InexactDdl;
use super::source::Sources;
use crate::session::ExecError;
use crate::session::multi_step::Steps;
use crate::worker::Worker;
use catalog::{ShardId, TableName};
use errors::ReadError;
use router::Refusal;
use router::bind::gather::fetch::RELEVANCE_COLUMN;
use router::bind::gather::{GatherRoute, GatherTableRoute};
use router::plan::dml::staged_write::{StagedEffect, StagedWrite, StagingDefinition};
use router::plan::select::gather::GatherTable;
use schema::staging::{StagingMode, staging_table};
use schema::temp_table::{
    TempTableDefinition, ViewColumns, temp_table_for_table, temp_table_for_view,
};
use shard::{ServerConn, ShardError};
use std::time::Duration;

/// The row and byte limits of a gather, and the amounts used so far.
#[derive(Clone)]
pub(super) struct Budget {
    bytes_max: usize,
    rows_max: u64,
    pub bytes: usize,
    pub rows: u64,
    /// The bytes that a repartition has sent to each of its shards.
    pub partition_bytes: Vec<u64>,
}

impl Budget {
    pub(super) fn new(worker: &Worker) -> Self {
        let config = &worker.shared.pool;
        Self {
            bytes_max: config.gather_bytes_max.size(),
            rows_max: config.gather_rows_max.get(),
            bytes: 0,
            rows: 0,
            partition_bytes: Vec::new(),
        }
    }

    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), ExecError> {
        self.bytes += bytes;
        self.rows += 1;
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
    worker: &Worker,
    steps: &Steps,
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
pub(in crate::exec) async fn create_tables(
    sources: &mut Sources<'_>,
    gather: &mut GatherConn,
    route: &GatherRoute,
    staged: Option<&StagedWrite>,
) -> Result<Vec<(TableName, StagingDefinition)>, ExecError> {
    let mut targets = Vec::new();
    let flavor = sources.worker.flavor.get();
    for copied in &route.tables {
        let table = &copied.table;
        let name = &copied.table.name;
        gather.has_partition_clauses |= table.partitions.is_some();
        let first = copied.shards.first().ok_or_else(router::plan::no_shards)?;
        // The scale of a division in a view depends on a session setting.
        sources.use_session_settings(table.is_view);
        if let Some(staged) = staged.filter(|s| s.changes(name)) {
            let target = create_target(sources, gather, *first, name, staged).await?;
            targets.push((name.clone(), target));
        } else {
            let mut shadow = read_only_definition(sources, *first, table).await?;
            if copied.relevance.is_some() {
                shadow.add_invisible_double(&name.database, &name.table, RELEVANCE_COLUMN);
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

pub(super) fn temp_table_error(name: &TableName, why: impl ToString) -> ExecError {
    let table = name.to_string();
    let why = why.to_string();
    Refusal::from(ReadError::GatherDefinition { table, why }).into()
}

/// Creates the temporary table for a table that the statement modifies, from its definition on `shard`.
pub(in crate::exec) async fn create_target(
    sources: &mut Sources<'_>,
    gather: &mut GatherConn,
    shard: ShardId,
    name: &TableName,
    staged: &StagedWrite,
) -> Result<StagingDefinition, ExecError> {
    let mut create = sources.definition(shard, name).await?;
    if schema::exact_definition::may_be_inexact(&create) {
        create = exact_ddl(sources, shard, name, &create).await?;
    }
    let change = match staged.effect {
        StagedEffect::Changed if staged.triggered.is_some() => StagingMode::MarkedUpdate,
        StagedEffect::Changed => StagingMode::Update,
        StagedEffect::Added(_) => StagingMode::Insert,
    };
    let flavor = sources.worker.flavor.get();
    let target = staging_table(&create, flavor, &name.database, &name.table, change)
        .map_err(|why| temp_table_error(name, why))?;
    gather.create(name, &target.columns, &target.create).await?;
    Ok(target)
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
        exact_definition::exact_ddl(sources.worker, shard, name, InexactDdl::Table(shown)).await
    };
    read.map_err(|e| inexact_ddl_error(name, &e))
}

fn inexact_ddl_error(name: &TableName, error: &ShardError) -> ExecError {
    let why = format!(
        "its definition has a FLOAT default, or a ? that may replace another character ({error})"
    );
    temp_table_error(name, why)
}

/// Derives the temporary table definition for a table or view that is only read, from its definition on
/// `shard`.
async fn read_only_definition(
    sources: &mut Sources<'_>,
    shard: ShardId,
    table: &GatherTable,
) -> Result<TempTableDefinition, ExecError> {
    let name = &table.name;
    let flavor = sources.worker.flavor.get();
    let keeps = |c: &str| table.needs_column(c);
    if !table.is_view {
        let shows = |c: &str| table.needs_index_on(c);
        let derive = |create: &str| {
            temp_table_for_table(create, flavor, name, keeps, shows)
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
    let conn = sources.conn(shard).await?;
    let view = name.quoted();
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
    let shadow = temp_table_for_view(columns, &name.database, &name.table, keeps);
    let mut shadow = shadow.map_err(|why| temp_table_error(name, why))?;
    if schema::exact_definition::may_be_inexact(&shadow.create) {
        let create = InexactDdl::View(&shadow.create);
        let create = exact_definition::exact_ddl(sources.worker, shard, name, create).await;
        shadow.create = create.map_err(|e| inexact_ddl_error(name, &e))?;
    }
    Ok(shadow)
}
