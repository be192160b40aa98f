//! Whether a node is ready: it is a member, is in contact with a leader, and has applied what is committed.

use super::MetaNode;
use crate::raft::LogId;
use serde::Deserialize;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::time::Instant;

/// How long a probe waits for entries that were committed a moment before it.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The last message from a leader.
#[derive(Clone, Copy)]
pub(super) struct LeaderContact {
    /// When the message arrived; the start of this node if there was none.
    pub(super) at: Instant,
    /// The leader's commit index; `None` if no leader has reported one since this node started.
    pub(super) committed: Option<u64>,
}

/// The part of an AppendEntries message that readiness needs.
#[derive(Deserialize)]
struct AppendHeader {
    leader_commit: Option<LogId>,
}

impl MetaNode {
    /// Records that the AppendEntries message `append` has arrived from a leader.
    pub(crate) fn record_leader_contact(&self, append: &[u8]) {
        let header = serde_json::from_slice::<AppendHeader>(append).ok();
        let contact = LeaderContact {
            at: Instant::now(),
            committed: header.and_then(|h| h.leader_commit).map(|l| l.index),
        };
        let last = self.0.leader_contact.lock();
        *last.unwrap_or_else(PoisonError::into_inner) = contact;
    }

    pub(super) fn leader_contact(&self) -> LeaderContact {
        let last = self.0.leader_contact.lock();
        *last.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the reason if this node is not ready.
    pub(crate) async fn readiness(&self) -> Result<(), &'static str> {
        let m = self.0.raft.metrics().borrow().clone();
        if !m.membership_config.nodes().any(|(id, _)| *id == self.0.id) {
            return Err(
                "this node is not a member of a metadata service; see shardctl cluster init",
            );
        }
        let lost = "this node has no contact with a leader that has a majority";
        if !self.is_current() {
            return Err(lost);
        }
        let wait = self.0.raft.wait(Some(APPLY_TIMEOUT));
        let applied = if m.current_leader == Some(self.0.id) {
            // An entry of its own term commits all earlier ones.
            let term = m.current_term;
            wait.metrics(
                move |now| now.last_applied.is_some_and(|l| l.leader_id.term >= term),
                "readiness",
            )
            .await
        } else {
            let committed = self.leader_contact().committed.ok_or(lost)?;
            wait.applied_index_at_least(Some(committed), "readiness")
                .await
        };
        let applied = applied.map(drop);
        applied.map_err(|_| "this node is catching up with the log")
    }
}
