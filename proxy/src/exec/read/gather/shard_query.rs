//! Internal queries that are sent to shards with parameters of the client's statement.

use super::key_order::KeyOrderMerge;
use super::pushdown_error::is_expression_error;
use super::source::Sources;
use crate::exec::backend::bound_statement::{BoundStatement, select_params};
use crate::exec::backend::row_streams::Streams;
use crate::session::ExecError;
use crate::worker::Worker;
use catalog::ShardId;
use errors::AvailabilityError;
use errors::number::ER_BAD_FIELD_ERROR;
use futures_util::future::join_all;
use shard::{RowStream, ServerConn, ShardError, StreamEnd};
use std::collections::HashSet;

/// The maximum size of the rows that are remembered in order to skip their duplicates.
const SEEN_BYTES_MAX: usize = 1 << 20;

/// A SELECT that reads rows from a set of shards.
#[derive(Clone, Copy, Default)]
pub(crate) struct ShardQuery<'q> {
    pub shards: &'q [ShardId],
    pub select: &'q [u8],
    /// Per-shard replacements for `select`, with the same parameters.
    pub per_shard: &'q [(ShardId, Vec<u8>)],
    /// The indexes of the query's parameters in `bound`.
    pub params: &'q [u16],
    pub bound: Option<&'q BoundStatement<'q>>,
    /// The indexes of the columns that each shard sorts by and that rows are merged by; empty for any order.
    pub order: &'q [usize],
    /// The value of NOW() on all shards.
    pub time: Option<&'q str>,
    /// The query reads a view. Views that call stored programs are never copied.
    pub reads_view: bool,
    /// Duplicates do not matter, so a row that another shard has sent may be skipped.
    pub is_set: bool,
}

impl<'q> ShardQuery<'q> {
    /// Creates a SELECT without parameters.
    pub(crate) fn new(shards: &'q [ShardId], select: &'q [u8]) -> Self {
        Self {
            shards,
            select,
            ..Self::default()
        }
    }

    /// Uses the parameters of the client's statement at the indexes `params`.
    pub(crate) fn with_params(
        mut self,
        params: &'q [u16],
        bound: Option<&'q BoundStatement<'q>>,
    ) -> Self {
        self.params = params;
        self.bound = bound;
        self
    }

    /// Sends the query on `conn` instead of to its shards.
    pub(crate) async fn start(&self, conn: &mut ServerConn) -> Result<RowStream, ShardError> {
        let id = self.prepare(conn, self.select).await?;
        self.execute(conn, id).await
    }

    /// Runs the query on its shards in parallel, and passes each binary-protocol row to `each`. Returns the
    /// warning count.
    pub(in crate::exec) async fn read(
        &self,
        sources: &mut Sources<'_>,
        mut each: impl AsyncFnMut(ShardId, &RowStream) -> Result<(), ExecError>,
    ) -> Result<u32, ExecError> {
        let mut streams = Streams::default();
        let reading = async {
            self.start_all(sources, &mut streams).await?;
            let mut merge = KeyOrderMerge::new(self.order, &streams);
            let mut seen = HashSet::<Box<[u8]>>::new();
            let mut room = if self.is_set { SEEN_BYTES_MAX } else { 0 };
            while let Some(n) = merge.next(&mut streams, sources).await? {
                let (shard, rows) = streams.get(n);
                if seen.contains(rows.row()) {
                    continue;
                }
                if rows.row().len() < room {
                    room -= rows.row().len();
                    seen.insert(rows.row().into());
                }
                each(shard, rows).await?;
            }
            Ok(())
        };
        let Err(error) = reading.await else {
            return Ok(streams.warnings());
        };
        let mut error = map_schema_mismatch(sources.worker, &streams, error);
        if sources.uses_session_conns() {
            // A transaction survives a statement error, so no response may stay pending on its connections.
            for n in 0..streams.len() {
                streams.drain(n, sources).await?;
                if let Some(StreamEnd::Err(err)) = streams.get(n).1.end() {
                    error = worse_of(error, ExecError::Server(err.clone()));
                }
            }
        }
        Err(error)
    }

    async fn start_all(
        &self,
        sources: &mut Sources<'_>,
        streams: &mut Streams,
    ) -> Result<(), ExecError> {
        let steps = &sources.client.statement.steps;
        let mut conns = sources.conns(self.shards).await?;
        let preparing = conns.iter_mut().zip(self.shards).map(|(conn, shard)| {
            let own = self.per_shard.iter().find(|(of, _)| of == shard);
            self.prepare(conn, own.map_or(self.select, |(_, select)| select))
        });
        let ids = join_all(preparing).await;
        let errors = ids.iter().filter_map(|id| id.clone().err());
        let error = errors.map(ExecError::from).min_by_key(is_expression_error);
        let mut error = error.or(steps.check().err());
        // The executions are sent in shard order, so that concurrent statements tend to lock in one order.
        for ((conn, shard), id) in conns.into_iter().zip(self.shards).zip(ids) {
            match id {
                Ok(id) if error.is_none() => match self.execute(conn, id).await {
                    Ok(stream) => streams.add(*shard, stream),
                    Err(failed) => error = Some(failed.into()),
                },
                Ok(id) => conn.queue_close(id),
                Err(_) => {}
            }
        }
        error.map_or(Ok(()), Err)
    }

    async fn prepare(&self, conn: &mut ServerConn, select: &[u8]) -> Result<u32, ShardError> {
        if let Some(time) = self.time {
            conn.plan_clock(time);
        }
        let prepare = async |conn: &mut ServerConn| conn.prepare_internal(select).await;
        if self.reads_view {
            conn.ignoring_state_changes(prepare).await
        } else {
            prepare(conn).await
        }
    }

    async fn execute(&self, conn: &mut ServerConn, id: u32) -> Result<RowStream, ShardError> {
        let (params, long) = select_params(self.bound, self.params);
        let rows = RowStream::execute(conn, id, &params, &long).await?;
        // MariaDB reports views and NOWAIT as changes of the session's state.
        conn.expect_no_changes();
        Ok(rows)
    }
}

/// Chooses the error to report. A read can be retried after some, but not if another shard had a deadlock.
fn worse_of(first: ExecError, later: ExecError) -> ExecError {
    let is_final =
        |error: &ExecError| matches!(error, ExecError::Server(_)) && !is_expression_error(error);
    if is_final(&later) && !is_final(&first) {
        later
    } else {
        first
    }
}

/// Turns an unknown-column error into a schema mismatch. The column list comes from the first shard, not from
/// the client, so a shard that lacks a column has not applied an ALTER TABLE yet.
fn map_schema_mismatch(worker: &Worker, streams: &Streams, error: ExecError) -> ExecError {
    let is_ours = |text: &str| text.ends_with("in 'SELECT'") || text.ends_with("in 'field list'");
    match &error {
        ExecError::Server(err) if err.code == ER_BAD_FIELD_ERROR && is_ours(&err.message) => {}
        _ => return error,
    }
    let failed = |n: &usize| matches!(streams.get(*n).1.end(), Some(StreamEnd::Err(_)));
    let Some(n) = (0..streams.len()).find(failed) else {
        return error;
    };
    let shard = worker.catalog().shard_name(streams.get(n).0).to_string();
    AvailabilityError::SchemaMismatch { shard }.into()
}
