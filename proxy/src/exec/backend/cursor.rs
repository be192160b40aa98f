//! Server-side cursors. A cursor lives on one connection, which stays pinned to the session until the cursor
//! is closed.

use crate::epoch_tracker::EpochGuard;
use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::prepared_statements::ClientStatement;
use catalog::ShardId;

/// Records the cursor that an execution opened on a shard, or that it opened none (`uses` is `None`).
pub(crate) fn note_cursor(
    client: &ClientState,
    branches: &mut Branches,
    statement: &ClientStatement,
    key: u64,
    shard: ShardId,
    uses: Option<EpochGuard>,
) -> Result<(), ExecError> {
    let open = uses.is_some();
    let branch = branches.get(shard).filter(|_| open);
    let id = match branch {
        // The cursor takes ownership of its statement: cache eviction or another execution would close it.
        Some(branch) => branch.conn()?.prepared.take(key),
        None => None,
    };
    statement.cursor.set(id.map(|id| (shard, id)));
    let uses = uses.filter(|_| id.is_some());
    statement.cursor_epoch.set(uses);
    if id.is_none() {
        unpin(client, branches, shard);
    }
    Ok(())
}

/// Closes the cursor of a statement, if one is open.
pub(crate) fn close_cursor(
    client: &ClientState,
    branches: &mut Branches,
    statement: &ClientStatement,
) {
    let Some((shard, cursor)) = statement.cursor.take() else {
        return;
    };
    statement.cursor_epoch.take();
    if let Some(conn) = branches.get(shard).and_then(|b| b.lease.conn().ok()) {
        conn.queue_close(cursor);
    }
    unpin(client, branches, shard);
}

/// Unpins the connection unless another cursor is open on it.
fn unpin(client: &ClientState, branches: &mut Branches, shard: ShardId) {
    if client.statements.has_cursor_on(shard) {
        return;
    }
    if let Some(branch) = branches.get(shard) {
        branch.pins.cursor = false;
    }
}
