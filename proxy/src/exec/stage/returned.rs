//! RETURNING on copies. The rows of an INSERT are on their shards as the stand-in has them, but for their
//! ids: with these, a DELETE ... RETURNING there gives the client's columns, in the order of the rows.

use crate::exec::request::Request;
use crate::exec::{Run, leased};
use crate::session::{Session, Stop};
use router::Refusal;
use router::plan::insert::Param;
use router::plan::staged::{Added, Changing, without_condition};
use shard::prepared::ONCE;
use sql::Lexed;
use sql::splice::excerpt;
use wire::reply::OkPacket;

/// What gives the client its rows; `None` without RETURNING.
pub(super) fn request(one: &Changing, added: &Added, run: Run<'_>) -> Option<Request> {
    let clause = excerpt(run.text, &run.lexed.tokens, added.returning?);
    let text = one.returning(&clause).into();
    Some(match run.bound {
        None => Request::Query(text),
        Some(bound) => {
            let params = (added.params_before..bound.refs.len() as u16).map(Param::Client);
            bound.request_of(text, ONCE, &params.collect::<Vec<_>>())
        }
    })
}

/// The request of a DELETE, for a stand-in that holds only what went. `ok` is what its first run said.
pub(super) fn of_delete(
    s: &Session,
    same: Request,
    run: Run<'_>,
    ok: &mut OkPacket,
) -> Result<Request, Stop> {
    let text: &[u8] = match &same {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => b"",
    };
    let lexed = Lexed::new(text, s.client.settings.mode, s.worker.flavor.get());
    Ok(
        match without_condition(text, &lexed.map_err(Refusal::syntax)?.tokens) {
            Some(text) => leased::request_with(s, run, text),
            None => {
                // It warns again.
                ok.warnings = 0;
                same
            }
        },
    )
}
