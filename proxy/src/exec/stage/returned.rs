//! RETURNING of an INSERT on copies. Its rows are on their shards as the stand-in has them, but for their
//! ids: with these, a DELETE ... RETURNING there gives the client's columns, in the order of the rows.

use crate::exec::Run;
use crate::exec::request::Request;
use router::plan::insert::Param;
use router::plan::staged::{Added, Changing};
use shard::prepared::ONCE;
use sql::splice::excerpt;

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
