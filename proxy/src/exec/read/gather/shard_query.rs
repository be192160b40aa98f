//! Internal queries that are sent to shards with parameters of the client's statement.

use crate::exec::backend::bound_statement::BoundStatement;
use crate::session::ExecError;
use catalog::ShardId;
use shard::{RowStream, ServerConn};
use wire::command::execute::ParamList;

/// A SELECT that reads rows from a set of shards.
#[derive(Clone, Copy)]
pub(in crate::exec) struct ShardQuery<'q> {
    pub shards: &'q [ShardId],
    pub select: &'q [u8],
    /// Per-shard replacements for `select`, with the same parameters.
    pub per_shard: &'q [(ShardId, Vec<u8>)],
    pub params: &'q [u16],
    /// The indexes of the columns that each shard sorts by and that rows are merged by; empty for any order.
    pub order: &'q [usize],
    /// The value of NOW() on all shards.
    pub time: Option<&'q str>,
    /// The query reads a view. Views that call stored programs are never copied.
    pub reads_view: bool,
}

impl<'q> ShardQuery<'q> {
    /// Creates a plain SELECT of a table, for a shard that the caller chooses.
    pub(in crate::exec) fn plain(select: &'q [u8], params: &'q [u16]) -> Self {
        Self {
            shards: &[],
            select,
            per_shard: &[],
            params,
            order: &[],
            time: None,
            reads_view: false,
        }
    }

    /// Sends `text`: this SELECT, or another statement with the same tables and parameters.
    pub(super) async fn start(
        &self,
        conn: &mut ServerConn,
        text: &[u8],
        bound: Option<&BoundStatement<'_>>,
    ) -> Result<RowStream, ExecError> {
        let send = async |conn: &mut ServerConn| start(conn, text, (self.params, bound)).await;
        if !self.reads_view {
            return send(conn).await;
        }
        let rows = conn.ignoring_state_changes(send).await?;
        conn.expect_no_changes();
        Ok(rows)
    }
}

/// Sends a SELECT with the client statement's parameters at the indexes `numbers`.
pub(crate) async fn start(
    conn: &mut ServerConn,
    select: &[u8],
    (numbers, bound): (&[u16], Option<&BoundStatement<'_>>),
) -> Result<RowStream, ExecError> {
    let (mut params, mut long) = (ParamList::default(), Vec::new());
    for n in numbers {
        if let Some(bound) = bound {
            bound.copy_param(*n, &mut params, &mut long);
        }
    }
    Ok(RowStream::select(conn, select, (&params, &long)).await?)
}
