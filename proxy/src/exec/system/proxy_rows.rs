//! Collects the rows of a system table from all proxies.

use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Session};
use peers::{PeerReplies, Rpc};

/// Calls all proxies, and adds a warning for each one whose rows are missing.
pub(super) async fn ask_proxies<A: Rpc>(
    session: &mut Session,
    request: A,
    warnings: &mut Diagnostics,
) -> Result<PeerReplies<A::Reply>, ExecError> {
    let peers = session.worker.shared.peers.clone();
    let replies = session.cancellable(peers.call_all(request)).await?;
    for text in replies.warnings("rows") {
        warnings.add_warning(text);
    }
    Ok(replies)
}
