//! Derives metadata from empty temporary tables: the definition of a table created from a query, and the
//! parameters and columns of a statement whose tables are not all on one shard.

use super::connection::GatherConn;
use super::source::{Sources, run_steps};
use super::temp_tables::{create_tables, create_target};
use super::view_collation;
use crate::session::cancellation::cancellable;
use crate::session::{ExecError, Session};
use catalog::{Catalog, TableName};
use router::bind::gather::GatherRoute;
use router::plan::ddl::steps::shards_of;
use router::plan::dml::staged_write::{StagedEffect, StagedWrite};
use router::plan::select::gather::gather_for_new_table;
use router::{Refusal, RouteContext, SessionFacts, StatementFlags};
use shard::{ServerConn, ShardError};
use sql::ident::quote_names;
use wire::column::ResultColumn;
use wire::command::prepare::Prepared;
use wire::reply::ErrPacket;

/// Runs `create`, a CREATE TEMPORARY TABLE ... SELECT, on empty tables. Returns the text that follows the
/// table name in SHOW CREATE TABLE, and the quoted list of columns that the query fills.
pub(crate) async fn table_from_query(
    session: &mut Session,
    catalog: &Catalog,
    name: &TableName,
    query: &[u8],
    create: &str,
) -> Result<(String, String), ExecError> {
    let mode = session.client.settings.mode;
    let lexed = session.lex(query)?;
    let plan = gather_for_new_table(
        session.client.plan_context(&session.worker, catalog),
        query,
        &lexed,
    )?;
    let route = plan.without_rows(&RouteContext {
        catalog,
        args: session
            .client
            .args(&session.worker.text_keys, query, &lexed.tokens, &[]),
        session: SessionFacts::default(),
    })?;
    let mut gather =
        GatherConn::open(session, route.gather_shard, StatementFlags::default()).await?;
    let worker = &session.worker;
    let client = &session.client;
    let branches = &mut session.branches;
    let work = async {
        let mut sources = Sources::new(worker, client, branches);
        view_collation::check(&mut sources, catalog, &route).await?;
        create_tables(&mut sources, &mut gather, &route, None).await?;
        sources.close().await?;
        gather
            .compute_views(worker, client, catalog, &route)
            .await?;
        let database = client.database.on_servers();
        let ctx = client.plan_context(worker, catalog);
        let rewritten = gather.adapt(worker, ctx, query, None).await?;
        let read = rewritten.as_deref().unwrap_or(query);
        // The query is the last part of the CREATE statement.
        let head = create.as_bytes().strip_suffix(query);
        let create = match (&rewritten, head) {
            (Some(rewritten), Some(head)) => [head, rewritten].concat(),
            (Some(_), None) => {
                return Err(Refusal::syntax("unexpected clause after the query").into());
            }
            (None, _) => create.as_bytes().to_vec(),
        };
        let create = String::from_utf8_lossy(&create);
        let conn = gather.conn()?;
        conn.plan_session(&client.settings.all, database);
        let columns = describe_columns(conn, read)
            .await?
            .map_err(ExecError::Server)?;
        gather.create(name, &[], &create).await?;
        let create = schema::exact_definition::definition(gather.conn()?, name).await?;
        let definition = schema::for_mode(schema::show_create::table_body(&create), mode);
        Ok((definition, quote_names(columns.iter().map(|c| &c.name))))
    };
    let result = cancellable(worker, &session.io, &client.info, work).await?;
    gather.close(&session.worker).await;
    result
}

/// Prepares a statement on empty temporary tables and returns its metadata.
pub(crate) async fn prepare_statement(
    session: &mut Session,
    catalog: &Catalog,
    route: &GatherRoute,
    staged: Option<&StagedWrite>,
    text: &[u8],
) -> Result<Prepared, ExecError> {
    let mut gather =
        GatherConn::open(session, route.gather_shard, StatementFlags::default()).await?;
    let prepared = run_steps(session, gather.thread(), async |mut sources| {
        let Sources { worker, client, .. } = sources;
        let targets = create_tables(&mut sources, &mut gather, route, staged).await?;
        let mut added = None;
        if let Some(staged) = staged.filter(|s| s.effect != StagedEffect::Changed)
            && let Some(table) = staged.targets.first()
        {
            let name = &table.name;
            let shard = shards_of(catalog, table).first().copied();
            added = Some(name);
            if let Some(shard) = shard.filter(|_| targets.is_empty()) {
                create_target(&mut sources, &mut gather, shard, name, staged).await?;
            }
        }
        sources.close().await?;
        let ctx = client.plan_context(worker, catalog);
        let rewritten = gather.adapt(worker, ctx, text, added).await?;
        let conn = gather.conn_for(client)?;
        let prepared = conn.prepare(rewritten.as_deref().unwrap_or(text)).await?;
        let prepared = prepared.map_err(ExecError::Server)?;
        conn.queue_close(prepared.id);
        Ok(prepared)
    })
    .await?;
    gather.close(&session.worker).await;
    Ok(prepared)
}

/// Returns the result columns of a query by preparing it, or the server's error if that fails.
pub(in crate::exec) async fn describe_columns(
    conn: &mut ServerConn,
    query: &[u8],
) -> Result<Result<Vec<ResultColumn>, ErrPacket>, ShardError> {
    let prepared = match conn.prepare(query).await? {
        Ok(prepared) => prepared,
        Err(err) => return Ok(Err(err)),
    };
    conn.queue_close(prepared.id);
    let columns = prepared.columns.iter().map(|c| ResultColumn::decode(c));
    let columns: Result<Vec<_>, _> = columns.collect();
    columns.map(Ok).map_err(|e| conn.broken(e))
}
