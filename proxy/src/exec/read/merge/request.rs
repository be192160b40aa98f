//! Builds the requests that a merge sends to the shards.

use crate::exec::Run;
use crate::exec::backend::bound_statement::statement_key;
use crate::exec::backend::request::Request;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use router::bind::insert::split::Param;
use router::bind::merge::MergeRoute;
use shard::prepared::ONCE;

/// Builds a request for `text` with the route's parameters.
pub(super) fn request(
    worker: &Worker,
    client: &ClientState,
    text: &[u8],
    route: &MergeRoute,
    run: Run<'_>,
) -> Request {
    request_with(worker, client, text, route.params.iter().copied(), run)
}

/// Builds a request for `text` with the client statement's parameters at the indexes `params`.
pub(crate) fn request_with(
    worker: &Worker,
    client: &ClientState,
    text: &[u8],
    params: impl Iterator<Item = u16>,
    run: Run<'_>,
) -> Request {
    let Some(bound) = run.bound else {
        return Request::Query(text.into());
    };
    // The text of a one-off statement has values that would fill the cache.
    let key = match bound.key {
        ONCE => ONCE,
        _ => statement_key(worker, client, text, client.database.on_servers()),
    };
    let params: Vec<Param> = params.map(Param::Client).collect();
    bound.request_of(text.into(), key, &params)
}
