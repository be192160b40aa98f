//! RETURNING for staged writes. The temporary table holds the inserted rows as the shards have them, except
//! for their ids. Once those are filled in, a DELETE ... RETURNING on it gives the client's columns in row
//! order.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::session::{ExecError, Session};
use router::plan::dml::staged_write::{Added, StagingTable, without_condition};
use sql::splice::excerpt;
use wire::reply::OkPacket;

/// Builds the request that returns the rows of an INSERT; `None` without RETURNING.
pub(super) fn request(staging: &StagingTable, added: &Added, run: Run<'_>) -> Option<Request> {
    let clause = excerpt(run.text, &run.lexed.tokens, added.returning?);
    let count = run.bound.map_or(0, |bound| bound.refs.len() as u16);
    let params = Vec::from_iter(added.params_before..count);
    Some(run.request_once(&staging.returning(&clause), &params))
}

/// Builds the request that returns the rows of a DELETE from a temporary table that holds only the deleted
/// rows. `ok` is the response to its first run.
pub(super) fn of_delete(
    session: &Session,
    same: Request,
    run: Run<'_>,
    ok: &mut OkPacket,
) -> Result<Request, ExecError> {
    let text: &[u8] = match &same {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => b"",
    };
    Ok(match without_condition(text, &session.lex(text)?.tokens) {
        Some(text) => leased::request_with(&session.worker, &session.client, run, text),
        None => {
            // The second run raises the same warnings.
            ok.warnings = 0;
            same
        }
    })
}
