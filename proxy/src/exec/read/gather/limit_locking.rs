//! Locks the first rows across all shards with a merged read, before a locking read with LIMIT copies them.
//! Otherwise every shard would lock LIMIT rows.

use super::pushdown_error::is_expression_error;
use crate::exec::Run;
use crate::exec::read::{internal_query, merge};
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::TransactionError;
use router::bind::gather::locking_limit::FirstRowsRead;
use router::{Operator, QueryPlan};

/// Locks the rows and returns the shard and key of each, or `None` if every shard must lock its own first
/// rows.
pub(super) async fn lock(
    session: &mut Session,
    read: &FirstRowsRead,
    run: Run<'_>,
) -> Result<Option<Vec<(ShardId, String)>>, ExecError> {
    let is_readable = session.client.settings.strings.preserves_text(&read.text);
    if !is_readable
        || !session.branches.in_transaction()
        || session.branches.locked().next().is_some()
    {
        return Ok(None);
    }
    let lock = async |session: &mut Session, f: &QueryPlan, run: Run<'_>| {
        let Ok(Operator::Merge(route)) = f.route_without_rows(&run.route_context(session)) else {
            return Ok(None);
        };
        merge::lock_first_rows(session, &route, read.may_tie, run).await
    };
    let locking = internal_query::run(session, &read.text, &read.params, run.format(), run, lock);
    match Box::pin(locking).await {
        Some(Err(error)) if is_expression_error(&error) => {
            if session.branches.in_transaction() {
                // The read that copies the rows hits the same error and handles it.
                Ok(None)
            } else {
                // Another shard has rolled the transaction back in the meantime.
                Err(TransactionError::Deadlock.into())
            }
        }
        locked => Ok(locked.transpose()?.flatten()),
    }
}
