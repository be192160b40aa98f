//! RESOLVE TRANSACTION: an operator commits or rolls back branches that recovery cannot resolve.
//!
//! The coordinator decides as long as it is reachable. If it is lost permanently, so is its decision. The
//! operator then decides, and all participants must be resolved the same way.

use crate::Gid;
use crate::in_doubt_listing::{
    BranchState, CoordinatorState, InDoubtBranch, ShardConnections, coordinator_state, list,
};
use crate::recovery_service::force_decision;
use crate::undo::recovery::resolve;
use errors::TransactionError;
use shard::Decision;
use shard::commands::stream_markers::StreamMarker;

/// A validated request to resolve a transaction manually.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    gid: Gid,
    decision: Decision,
    branches: Vec<InDoubtBranch>,
    coordinator: CoordinatorState,
}

/// The result of a manual resolution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolved {
    /// Number of branches resolved.
    pub ended: u64,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

/// Checks that an operator may resolve the transaction with `decision`. Changes nothing. Fails if a
/// participant may be on an unreachable shard, no branch is in doubt, or the coordinator contradicts
/// `decision`.
pub async fn validate(
    servers: &mut ShardConnections<'_>,
    gid: Gid,
    decision: Decision,
) -> Result<Resolution, TransactionError> {
    let all = list(servers).await;
    // A branch on a shard that returns later would wait forever, or be resolved differently.
    if let Some((shard, why)) = all
        .unreachable
        .iter()
        .find(|(s, _)| *s != gid.coordinator())
    {
        let shard = servers.catalog.shard_name(*shard).to_string();
        return Err(TransactionError::ParticipantUnreachable {
            shard,
            why: why.clone(),
        });
    }
    let all = all.branches.into_iter();
    let branches: Vec<InDoubtBranch> = all.filter(|w| w.xid.gid == gid).collect();
    if branches.is_empty() {
        let gid = gid.to_string();
        return Err(TransactionError::NothingToResolve { gid });
    }
    let coordinator = coordinator_state(servers, gid).await;
    // For a blocked branch the coordinator has decided, but its decision cannot be applied.
    let blocked = branches.iter().any(|b| b.obstacle().is_some());
    match contradiction(&coordinator, decision).filter(|_| !blocked) {
        Some(outcome) => Err(already_decided(servers, gid, outcome)),
        None => Ok(Resolution {
            gid,
            decision,
            branches,
            coordinator,
        }),
    }
}

fn already_decided(
    servers: &ShardConnections<'_>,
    gid: Gid,
    outcome: &'static str,
) -> TransactionError {
    TransactionError::CoordinatorReachable {
        gid: gid.to_string(),
        coordinator: servers.catalog.shard_name(gid.coordinator()).to_string(),
        outcome,
    }
}

/// Describes the coordinator's state if it contradicts `wanted`, as a fragment of the error message.
fn contradiction(coordinator: &CoordinatorState, wanted: Decision) -> Option<&'static str> {
    match (coordinator, wanted) {
        (CoordinatorState::Decided(Decision::Committed), Decision::Aborted) => {
            Some("has committed")
        }
        (CoordinatorState::Decided(Decision::Aborted), Decision::Committed) => {
            Some("has rolled back")
        }
        (CoordinatorState::Undecided, Decision::Committed) => Some("has not committed"),
        _ => None,
    }
}

impl Resolution {
    /// Returns the warnings to show before the resolution is applied.
    pub fn notes(&self, servers: &ShardConnections<'_>) -> Vec<String> {
        let coordinator = servers.catalog.shards.get(&self.gid.coordinator());
        let coordinator = coordinator.map_or("the coordinator shard", |s| s.name.as_str());
        let note = match (&self.coordinator, self.decision) {
            (CoordinatorState::Unreachable(_), _) => format!(
                "{coordinator} is unreachable, so its decision is unknown: if it comes back, check whether \
                 it committed the transaction"
            ),
            (CoordinatorState::Decided(Decision::Aborted), Decision::Committed) => {
                format!("{coordinator} has rolled back its part of the transaction")
            }
            _ => return Vec::new(),
        };
        vec![note]
    }

    /// Commits or rolls back the branches. Fails if the coordinator now contradicts the decision; failures of
    /// single branches become notes.
    pub async fn apply(
        self,
        servers: &mut ShardConnections<'_>,
    ) -> Result<Resolved, TransactionError> {
        let mut notes = self.notes(servers);
        // The coordinator may have come back since validation.
        let coordinator = coordinator_state(servers, self.gid).await;
        if coordinator != self.coordinator
            && let Some(outcome) = contradiction(&coordinator, self.decision)
        {
            return Err(already_decided(servers, self.gid, outcome));
        }
        if !matches!(coordinator, CoordinatorState::Unreachable(_))
            && self.decision == Decision::Aborted
        {
            // The coordinator's COMMIT may have completed in the meantime.
            let coordinator = servers.conn(self.gid.coordinator()).await;
            let outcome = match coordinator {
                Ok(coordinator) => force_decision(coordinator, self.gid)
                    .await
                    .map_err(|e| e.to_string()),
                Err(why) => Err(why),
            };
            match outcome {
                Ok(Decision::Aborted) => {}
                Ok(Decision::Committed) => {
                    return Err(already_decided(servers, self.gid, "has committed"));
                }
                Err(why) => {
                    tracing::warn!(gid = %self.gid, why, "cannot get the decision from the coordinator \
                        shard");
                    return Err(already_decided(
                        servers,
                        self.gid,
                        "has not reported the outcome of",
                    ));
                }
            }
        }
        // The change stream would wait for a decision to commit that never comes.
        let is_kept = self.decision == Decision::Committed
            && contradiction(&coordinator, self.decision).is_some()
            && servers.catalog.is_streaming();
        let marker = is_kept.then_some(StreamMarker::Keep(self.gid.bytes()));
        let mut ended = 0;
        for branch in &self.branches {
            let done = resolve_branch(servers, branch, self.decision, marker).await;
            let shard = servers.catalog.shard_name(branch.xid.shard);
            match done {
                Ok(true) => ended += 1,
                Ok(false) => notes.push(format!(
                    "the branch on {shard} was already resolved, or its connection is still open"
                )),
                Err(why) => notes.push(format!("the branch on {shard} is still in doubt: {why}")),
            }
        }
        Ok(Resolved { ended, notes })
    }
}

/// Commits or rolls back a branch. Returns false if it is still attached to its connection or was already
/// resolved.
async fn resolve_branch(
    servers: &mut ShardConnections<'_>,
    branch: &InDoubtBranch,
    decision: Decision,
    marker: Option<StreamMarker>,
) -> Result<bool, String> {
    let xid = branch.xid;
    match &branch.state {
        BranchState::Prepared => {
            let conn = servers.conn(xid.shard).await?;
            let done = conn.end_prepared(&xid.to_string(), decision).await;
            done.map_err(|e| e.to_string())
        }
        BranchState::Provisional { .. } => {
            let login = servers.privileged_login(xid.shard)?;
            let done = resolve(&login, xid.gid, decision, marker).await;
            done.map_err(|e| e.to_string())?.map(|()| true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reachable_coordinator_cannot_be_overruled() {
        use Decision::*;
        let lost = CoordinatorState::Unreachable("gone".to_string());
        for (coordinator, may_commit, may_abort) in [
            (lost, true, true),
            (CoordinatorState::Decided(Committed), true, false),
            (CoordinatorState::Decided(Aborted), false, true),
            (CoordinatorState::Undecided, false, true),
        ] {
            assert_eq!(
                contradiction(&coordinator, Committed).is_none(),
                may_commit,
                "{coordinator:?}"
            );
            assert_eq!(
                contradiction(&coordinator, Aborted).is_none(),
                may_abort,
                "{coordinator:?}"
            );
        }
    }
}
