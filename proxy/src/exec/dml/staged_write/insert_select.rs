//! INSERT ... SELECT with an input: a read operator streams the query's rows into the staging table, where a
//! server converts them and adds defaults. If the query reads one shard that is not written, each batch is
//! written as it arrives. Otherwise writing begins after the last row, so that the statement never reads its
//! own output; a large result waits in staging tables on all shards, which take turns to get a block of rows.
//!
//! Errors and warnings name rows and depend on the statement, so the operator declines on any of them, after
//! rolling back the batches that it has written.

use super::input_stream::{BEFORE_BATCHES, InputStream};
use super::response::WriteResponse;
use super::{
    SAVEPOINT, check_read_only, finish_returning, insert, prepare_targets, respond, run_statement,
};
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::read::gather::connection::{GatherConn, copy_settings, release_all};
use crate::exec::read::gather::pass::reads_as_writer;
use crate::exec::read::gather::source::{client_settings, run_steps};
use crate::exec::read::gather::table_sink::{Conversion, TableSink};
use crate::exec::read::gather::temp_tables::create_tables;
use crate::exec::read::input::input_error;
use crate::exec::read::internal_query;
use crate::exec::session_state::statement_variables::run_with_variables;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write::common_time;
use crate::exec::transaction::{control, key_updates};
use crate::session::branches::Branches;
use crate::session::{ExecError, Outcome, Session};
use crate::worker::lock_waits;
use catalog::definition::Column;
use catalog::{Placement, ShardId};
use errors::TransactionError;
use errors::number::{ER_BAD_NULL_ERROR, ER_LOCK_DEADLOCK};
use router::bind::args::time_zone::SessionZone;
use router::bind::insert_select::InsertSelectRoute;
use router::bind::node::Node;
use router::bind::staged_write::StageRoute;
use router::plan::dml::staged_write::{Added, StagedEffect, StagingTable};
use router::plan::global_keys::GlobalKeys;
use router::{Operator, QueryPlan};
use wire::column::{ResultColumn, column_type as t};
use wire::reply::OkPacket;
use wire::resultset::RowFormat;

/// Id of the `binary` collation.
const BINARY: u16 = 63;
/// ENUM_FLAG and SET_FLAG of a column definition.
const ENUM_OR_SET: u16 = 1 << 8 | 1 << 11;
/// A decimal of this scale may have been rounded. A greater scale marks a floating-point number as unrounded.
const SCALE_MAX: u8 = 30;

/// The rows that one staging table gets before the next has its turn.
const BLOCK_ROWS: u64 = 50_000;

const INEXACT: NoResult =
    NoResult::Declined("a value may change on its way, or raises a warning or an error");
const NEEDS_GATHER: NoResult = NoResult::Declined("the query needs temporary tables");

impl Execute for InsertSelectRoute {
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let next = session.branches.next.clone();
        let writing = async |session: &mut Session| match write(session, self, run, tree).await {
            Err(NoResult::Failed(error)) => Err(error),
            written => Ok(written),
        };
        let response = run_atomically(session, SAVEPOINT, writing).await?;
        // SET TRANSACTION must apply to the next attempt too.
        let response = response.inspect_err(|_| session.branches.next = next)?;
        respond(session, &self.stage, response, run).await
    }
}

async fn write(
    session: &mut Session,
    route: &InsertSelectRoute,
    run: Run<'_>,
    tree: Tree<'_>,
) -> Result<WriteResponse, NoResult> {
    let stage = &route.stage;
    let StagedEffect::Added(added) = &stage.staged.effect else {
        return Err(NEEDS_GATHER);
    };
    let strings = session.client.settings.strings;
    if !strings.preserves_text(run.text)
        || run.bound.is_some() && !session.client.settings.is_utf8()
    {
        return Err(INEXACT);
    }
    check_read_only(session, stage).await?;
    // The last row decides what these report.
    let is_one_block = added.returning.is_some() || run.plan.flags.sets_last_insert_id;
    let shards = match &route.spool_shards[..] {
        shards @ [_, ..] if !is_one_block => shards,
        _ => &[stage.gather.gather_shard],
    };
    let mut gathers = GatherConn::open_all(session, shards, run.plan.flags).await?;
    let mut response = WriteResponse::default();
    let mut spool = create_staging(session, &mut gathers, stage, run, &mut response).await?;
    let mut stream = None;
    let mut has_written = false;
    let is_pending = |stream: &InputStream| stream.rows.end().is_none();
    let batches = async {
        loop {
            let batch = load(
                session,
                &mut gathers,
                route,
                &spool[0],
                &mut stream,
                run,
                &tree,
            )
            .await?;
            key_updates::check(session)?;
            has_written = true;
            response
                .append(write_blocks(session, &mut gathers, &mut spool, added, batch, run).await?);
            if !stream.as_ref().is_some_and(is_pending) {
                return Ok::<_, NoResult>(());
            }
            let conn = gathers[0].conn()?;
            conn.plan_session(&copy_settings(&session.worker), None);
            conn.run(&spool[0].clear()).await?;
        }
    };
    let Err(mut why) = batches.await else {
        return Ok(finish_returning(session, gathers, stage, &spool[..1], run, response).await?);
    };
    if stream.as_ref().is_some_and(is_pending)
        && is_deadlock_victim(&mut session.branches, &why).await
    {
        // The rest of the query may wait for the session that needs this one's locks.
        session.branches.rollback_all().await;
        return Err(TransactionError::Deadlock.into());
    }
    if let Some(mut stream) = stream.filter(is_pending)
        && session.branches.in_transaction()
        && let Err(error) = stream.read(session, None).await
        && (matches!(why, NoResult::Declined(_)) || !session.branches.in_transaction())
    {
        why = input_error(error);
    }
    if !has_written {
        release_all(gathers, &session.worker).await;
    } else if !matches!(why, NoResult::Failed(_)) {
        control::rollback_to_savepoint(&mut session.branches, BEFORE_BATCHES).await?;
    }
    Err(why)
}

/// Inserts the rows of `batch` on their shards, in the order in which they were staged.
async fn write_blocks(
    session: &mut Session,
    gathers: &mut [GatherConn],
    spool: &mut [StagingTable],
    added: &Added,
    mut batch: WriteResponse,
    run: Run<'_>,
) -> Result<WriteResponse, ExecError> {
    let settings = copy_settings(&session.worker);
    let rows = batch.ok.affected_rows;
    if gathers.len() < 2 || rows <= BLOCK_ROWS {
        gathers[0].conn()?.plan_session(&settings, None);
        insert::write(session, &mut gathers[0], &spool[0], added, run, &mut batch).await?;
        return Ok(batch);
    }
    let mut response = WriteResponse {
        bytes: batch.bytes,
        ..WriteResponse::default()
    };
    let turns = (0..gathers.len()).cycle();
    for (first, turn) in (0..rows).step_by(BLOCK_ROWS as usize).zip(turns) {
        let rows = BLOCK_ROWS.min(rows - first);
        let staging = &mut spool[turn];
        let conn = gathers[turn].conn()?;
        conn.plan_session(&settings, None);
        let last = conn.run(&staging.end_of_block(rows)).await?.number();
        let last = last.ok_or_else(|| conn.broken("a staging table has lost rows"))?;
        staging.last = Some(last);
        let mut block = response_for(rows, 0);
        insert::write(session, &mut gathers[turn], staging, added, run, &mut block).await?;
        response.append(block);
        staging.copied = last;
    }
    Ok(response)
}

/// Returns the response of a server that has inserted `rows` new rows.
fn response_for(rows: u64, bytes: usize) -> WriteResponse {
    let ok = OkPacket {
        affected_rows: rows,
        info: format!("Records: {rows}  Duplicates: 0  Warnings: 0").into_bytes(),
        ..OkPacket::default()
    };
    WriteResponse {
        ok,
        bytes,
        ..WriteResponse::default()
    }
}

async fn is_deadlock_victim(branches: &mut Branches, why: &NoResult) -> bool {
    lock_waits::was_victim(branches.watch.take()).await
        || matches!(why, NoResult::Failed(ExecError::Server(err)) if err.code == ER_LOCK_DEADLOCK)
}

/// True if batches need no connection to `source`, and a rollback undoes all their effects.
fn can_write_while_reading(source: ShardId, staging: &StagingTable, run: Run<'_>) -> bool {
    let table = &staging.table;
    let is_elsewhere = match &table.placement {
        Placement::Single(shard) => *shard != source,
        _ => table
            .sharding()
            .is_some_and(|s| !s.shards().contains(&source)),
    };
    is_elsewhere
        && staging.target.is_transactional
        && table.definition.triggers.is_empty()
        && matches!(GlobalKeys::of(run.catalog, table), Ok(None))
        && !(run.plan.flags.sets_last_insert_id || run.plan.flags.writes_user_variables)
        && matches!(&run.plan.statement, sql::Statement::Insert(Some(insert)) if !insert.returning)
}

/// Creates the staging table on each connection, and has a server check the whole statement by running it on
/// empty tables. Its warnings about deprecated syntax, such as VALUES() on MySQL, begin the `response`.
async fn create_staging(
    session: &mut Session,
    gathers: &mut [GatherConn],
    stage: &StageRoute,
    run: Run<'_>,
    response: &mut WriteResponse,
) -> Result<Vec<StagingTable>, NoResult> {
    let gather = &mut gathers[0];
    let writes = reads_as_writer(session, &stage.gather, &stage.staged);
    let targets = run_steps(session, gather.thread(), async |mut sources| {
        if writes {
            sources = sources.writing();
            sources.acquire(&stage.properties().read_shards()).await?;
        }
        create_tables(&mut sources, gather, &stage.gather, Some(&stage.staged)).await
    });
    let targets = targets.await?;
    let mut spool = prepare_targets(session, gathers, stage, targets)
        .await?
        .concat();
    let staging = spool.first_mut().ok_or(NEEDS_GATHER)?;
    let mut checked = run_statement(session, &mut gathers[..1], run)
        .await
        .pop()
        .ok_or(NEEDS_GATHER)?;
    let gather = &mut gathers[0];

    let is_clean = checked
        .as_ref()
        .is_ok_and(|(ok, diagnostics)| usize::from(ok.warnings) == diagnostics.deprecations());
    if let Ok((ok, diagnostics)) = &mut checked
        && ok.warnings > 0
    {
        response.ok.warnings = ok.warnings;
        response.ok.info =
            format!("Records: 0  Duplicates: 0  Warnings: {}", ok.warnings).into_bytes();
        response.diagnostics = std::mem::take(diagnostics);
    }
    match checked {
        // An aggregate yields one row, which must not be written.
        Ok((ok, _)) if is_clean && ok.affected_rows > 0 => {
            gather
                .conn()?
                .plan_session(&copy_settings(&session.worker), None);
            staging.copied = gather
                .conn()?
                .run(&staging.last_row())
                .await?
                .number()
                .ok_or(INEXACT)?;
        }
        Ok(_) if is_clean => {}
        // An aggregate of no rows may raise this error.
        Err(ExecError::Server(err)) if err.code == ER_BAD_NULL_ERROR => {}
        Ok(_) | Err(ExecError::Server(_)) => return Err(INEXACT),
        Err(error) => return Err(error.into()),
    }
    Ok(spool)
}

/// Stages all rows, or the next batch of a `stream`. Returns the response that a server would have given.
async fn load(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &InsertSelectRoute,
    staging: &StagingTable,
    stream: &mut Option<InputStream>,
    run: Run<'_>,
    tree: &Tree<'_>,
) -> Result<WriteResponse, NoResult> {
    let is_spread = gathers.len() > 1;
    let mut conns = Vec::new();
    for gather in gathers {
        let conn = gather.conn()?;
        conn.plan_session(&client_settings(&session.worker, &session.client), None);
        if let Some(time) = common_time(&session.client) {
            conn.plan_clock(&time);
        }
        conns.push(conn);
    }
    let zone = run.route_context(session).args.context.zone;
    let accepts = |values: &[ResultColumn]| {
        let mut pairs = values.iter().zip(&route.columns);
        values.len() == route.columns.len()
            && pairs.all(|(value, target)| is_exact(value, target, zone))
    };
    let conversion = Conversion {
        accepts: &accepts,
        rows: 0.into(),
    };
    let names = Vec::from_iter(route.columns.iter().map(|column| column.name.clone()));
    let steps = session.client.statement.steps.clone();
    let mut sink = TableSink::new(conns, &staging.table.name, &names, &steps);
    sink.conversion = Some(&conversion);
    sink.block_rows = is_spread.then_some(BLOCK_ROWS);
    let mut read = match stream {
        None => read_input(session, route, staging, stream, run.with_sink(&sink), tree).await,
        Some(_) => Ok(Outcome::default()),
    };
    if let Some(stream) = stream {
        read = stream.read(session, Some(&sink)).await.map_err(input_error);
        if read.is_ok() && !accepts(stream.rows.columns()) {
            read = Err(INEXACT);
        }
    }
    let stored: Result<(), ExecError> = sink.finish(Ok(())).await;
    if !session.branches.in_transaction() && !matches!(read, Err(NoResult::Failed(_))) {
        // Another shard has rolled the transaction back, so the statement must not be tried again.
        return Err(TransactionError::Deadlock.into());
    }
    let bytes = read?.bytes;
    stored.map_err(|_| INEXACT)?;
    Ok(response_for(conversion.rows.get(), bytes))
}

/// Runs the query or opens it as a `stream`. A small one that needs temporary tables is cheaper to stage.
async fn read_input(
    session: &mut Session,
    route: &InsertSelectRoute,
    staging: &StagingTable,
    stream: &mut Option<InputStream>,
    run: Run<'_>,
    tree: &Tree<'_>,
) -> Attempt {
    let mut variables = vec![("sql_select_limit".into(), "DEFAULT".into())];
    if !session.client.settings.sends_utf8() {
        variables.push(("character_set_results".into(), "utf8mb4".into()));
    }
    if let Some(time) = common_time(&session.client).filter(|_| run.plan.flags.clock) {
        variables.push(("timestamp".into(), time));
    }
    let is_large = !route.spool_shards.is_empty();
    let can_stream = |shard| !is_large && can_write_while_reading(shard, staging, run);
    let execute = async |session: &mut Session, plan: &QueryPlan, run: Run<'_>| {
        let operator = plan.route_without_rows(&run.route_context(session))?;
        if let Operator::One(shard) = operator
            && session.client.statement.temporary_shard.is_none()
            && can_stream(shard)
        {
            *stream = Some(InputStream::open(session, shard, run).await?);
            return Ok(Outcome::default());
        }
        if !matches!(operator, Operator::One(_) | Operator::Any)
            && !operator.properties().only_streams
        {
            return if is_large {
                Ok((tree.run_query)(session, plan, run).await?.into_result()?)
            } else {
                Err(NEEDS_GATHER)
            };
        }
        let child = Tree {
            plan,
            gathered: None,
            ..*tree
        };
        Ok((tree.run_operator)(session, &operator, run, child)
            .await?
            .into_result()?)
    };
    let sql = &route.input;
    let reading = async |session: &mut Session| {
        let attempt = internal_query::run(
            session,
            &sql.text,
            &sql.params,
            RowFormat::Binary,
            run,
            execute,
        )
        .await;
        attempt.ok_or(NEEDS_GATHER)?
    };
    match run_with_variables(session, &variables.into(), reading).await {
        Err(NoResult::Failed(error)) => Err(input_error(error)),
        attempt => attempt,
    }
}

/// True if `target` stores the same for a value as for the parameter that it becomes.
fn is_exact(value: &ResultColumn, target: &Column, zone: SessionZone) -> bool {
    let name = target.base_type();
    let is_stored = !value.org_table.is_empty();
    let is_integer = matches!(
        name,
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint"
    );
    let is_date = matches!(name, "date" | "datetime");
    match value.kind {
        t::NULL => true,
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG => {
            is_integer || matches!(name, "decimal" | "double")
        }
        t::NEWDECIMAL if is_integer => value.decimals == 0,
        t::NEWDECIMAL => name == "decimal" && value.decimals < SCALE_MAX,
        t::DOUBLE => name == "double" && (is_stored || value.decimals > SCALE_MAX),
        t::FLOAT => name == "float" && is_stored,
        t::YEAR => name == "year" && is_stored,
        t::BIT => name == "bit" && is_stored,
        t::TIME => name == "time",
        // With daylight saving time, a local time may be ambiguous.
        t::DATE | t::DATETIME | t::TIMESTAMP => {
            is_date || name == "timestamp" && matches!(zone, SessionZone::Offset(_))
        }
        t::JSON | t::GEOMETRY => false,
        _ if value.collation == BINARY => name.ends_with("binary") || name.ends_with("blob"),
        // A string that is no date raises a warning. An ENUM or a SET may be converted as a number.
        _ if is_date || name == "time" => value.flags & ENUM_OR_SET == 0,
        _ => !target.collation.is_empty() || matches!(name, "uuid" | "inet4" | "inet6"),
    }
}
