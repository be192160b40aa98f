//! What runs on the copies: the client's statement, written so that the server can open them.

use super::scratch::Scratch;
use crate::exec::request::Request;
use crate::exec::{Run, leased, session_values};
use crate::session::waiting::Ending;
use crate::session::{Session, Stop};
use catalog::TableName;
use router::Refusal;
use sql::{Lexed, Statement};

/// The request, for which all copies are there.
pub(in crate::exec) async fn on_copies(
    s: &Session,
    scratch: &mut Scratch,
    run: Run<'_>,
) -> Result<Request, Stop> {
    let (searches, partitions) = (&scratch.searches, &scratch.partitions);
    let request = match searches.taken_out(partitions, run.text, &run.lexed.tokens) {
        None => leased::request(s, run),
        Some(text) => {
            let lexed = Lexed::new(&text, s.client.settings.mode, s.worker.flavor.get());
            let tokens = lexed.map_err(Refusal::syntax)?.tokens;
            leased::request_with(s, run, session_values::replace(s, &text, &tokens))
        }
    };
    let text = match &request {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => return Ok(request),
    };
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    let added = match &run.plan.statement {
        Statement::Insert(Some(insert)) => {
            let database = insert.table.database.as_deref().or(ctx.database);
            database.map(|d| TableName::new(d, &insert.table.name))
        }
        _ => None,
    };
    let (_, login) = scratch.origin()?;
    let ending = Ending::with_client(login, scratch.conn()?.thread_id);
    let writing = scratch.opened_once(&s.worker, (ctx, text), added.as_ref());
    let Some(text) = ending.waits(&s.io, &s.client.info, writing).await? else {
        return Ok(request);
    };
    Ok(leased::request_with(s, run, text))
}
