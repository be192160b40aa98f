//! Rewrites the client's statement so that the server can run it on the temporary tables.

use super::connection::GatherConn;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::exec::session_state::session_functions;
use crate::session::cancellation::StatementCanceller;
use crate::session::{ExecError, Session};
use catalog::TableName;
use sql::Statement;

/// Builds the request for the gather connection, and creates any extra temporary tables that it needs.
pub(in crate::exec) async fn build(
    session: &Session,
    gather: &mut GatherConn,
    run: Run<'_>,
) -> Result<Request, ExecError> {
    let text = run.text;
    let tokens = &run.lexed.tokens;
    // A statement has at most one of these, or full-text searches.
    let marked = gather
        .triggered
        .as_ref()
        .and_then(|t| t.with_mark(text, tokens));
    let sorted = gather
        .tie_breakers
        .as_ref()
        .and_then(|t| t.add_to(text, tokens));
    let request = match sorted
        .or(marked)
        .or_else(|| gather.searches.strip_pushed_down(text, tokens))
    {
        None => leased::request(session, run),
        Some(text) => {
            let tokens = session.lex(&text)?.tokens;
            leased::request_with(
                &session.worker,
                &session.client,
                run,
                session_functions::replace(&session.worker, &session.client, &text, &tokens),
            )
        }
    };
    let text = match &request {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => return Ok(request),
    };
    let ctx = session.client.plan_context(&session.worker, run.catalog);
    let added = match &run.plan.statement {
        Statement::Insert(Some(insert)) => {
            let database = insert.table.database.as_deref().or(ctx.database);
            database.map(|d| TableName::new(d, &insert.table.name))
        }
        _ => None,
    };
    let (_, login) = gather.pool_and_login()?;
    let ending = StatementCanceller::with_client(login, gather.conn()?.thread_id);
    let rewrite = gather.adapt(&session.worker, ctx, text, added.as_ref());
    let Some(text) = ending
        .wait(&session.io, &session.client.info, rewrite)
        .await?
    else {
        return Ok(request);
    };
    Ok(leased::request_with(
        &session.worker,
        &session.client,
        run,
        text,
    ))
}
