//! Drains or kills results that the merge has not read to the end.

use crate::exec::backend::row_streams::Streams;
use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::session::cancellation::spawn_kill;
use crate::worker::lock_waits::try_kill_query;
use std::time::Duration;

/// How long draining a result may take before its query is killed. This is longer than a reconnect takes.
const DRAIN_WAIT: Duration = Duration::from_millis(50);

/// Ends all pending results. Connections that belong to a transaction stay open.
pub(super) async fn drain_all(
    branches: &mut Branches,
    streams: &mut Streams,
) -> Result<(), ExecError> {
    for n in 0..streams.len() {
        let (shard, stream) = streams.get(n);
        let is_over = stream.end().is_some();
        let Some(branch) = branches.get(shard).filter(|_| !is_over) else {
            continue;
        };
        let keep = branch.open || !branch.pins.is_empty();
        let Ok(conn) = branch.conn() else {
            continue;
        };
        let thread_id = conn.thread_id;
        let login = branch.lease.login();
        let drain = streams.drain(n, branches);
        if let Ok(Ok(())) = tokio::time::timeout(DRAIN_WAIT, drain).await {
            continue;
        }
        let mut drained = false;
        if keep {
            try_kill_query(&login, thread_id).await;
            drained = streams.drain(n, branches).await.is_ok();
        } else {
            spawn_kill(login, thread_id);
        }
        if drained {
            continue;
        }
        let branch = branches.held(shard)?;
        let lost = branch.conn().map(|conn| conn.lost());
        branch.lease.discard();
        if keep && let Ok(lost) = lost {
            return Err(branches.abort(lost).await);
        }
    }
    Ok(())
}
