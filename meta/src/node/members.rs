//! Raft membership: listing, adding, promoting and removing nodes.

use super::{ATTEMPT_TIMEOUT, MEMBERSHIP_TIMEOUT, MetaNode};
use meta_client::http::Forwarding;
use meta_client::{ClusterView, MemberChange, MemberRole, MetaError};
use openraft::{BasicNode, ChangeMembers};
use std::collections::BTreeSet;

impl MetaNode {
    /// Returns the leader's view of the cluster, or this node's if the leader does not respond.
    pub(crate) async fn cluster_view(&self, forwarding: Forwarding) -> ClusterView {
        let own = self.view();
        let leader = own
            .leader
            .filter(|l| *l != self.0.id && forwarding == Forwarding::Allowed);
        let at = leader.and_then(|l| own.members.iter().find(|m| m.id == l));
        let (Some(at), Some(http)) = (at, &self.0.http) else {
            return own;
        };
        let asked = http.get(&at.address, "/v1/cluster?forwarded=1", ATTEMPT_TIMEOUT);
        asked.await.unwrap_or(own)
    }

    async fn apply_member_change(&self, change: &MemberChange) -> Result<(), MetaError> {
        let raft = &self.0.raft;
        let members = self.view().members;
        let find = |id: u64| members.iter().find(|m| m.id == id);
        // A removed leader keeps its role for a moment, but openraft allows it no further changes.
        let votes = find(self.0.id).is_some_and(|m| m.role != MemberRole::Learner);
        if !votes {
            let why = "this node was removed from the service; retry once a new leader is elected";
            return Err(MetaError::Unavailable(why.to_string()));
        }
        let missing =
            |id: u64| MetaError::Rejected(catalog::Rejected::Missing(format!("node {id}")));
        let invalid = |why: String| MetaError::Rejected(catalog::Rejected::Invalid(why));
        let call = async {
            let done = match change {
                MemberChange::Add { id, address } => {
                    if let Some(m) = find(*id).filter(|m| m.address != *address) {
                        let why = format!(
                            "node {id} already has the address {}; remove it first",
                            m.address
                        );
                        return Err(invalid(why));
                    }
                    self.check_new_node(*id, address).await?;
                    let node = BasicNode::new(address);
                    raft.add_learner(*id, node, true).await
                }
                MemberChange::Promote { id } => {
                    find(*id).ok_or_else(|| missing(*id))?;
                    let add = ChangeMembers::AddVoterIds(BTreeSet::from([*id]));
                    raft.change_membership(add, false).await
                }
                MemberChange::Remove { id } => {
                    let member = find(*id).ok_or_else(|| missing(*id))?;
                    let voters = members
                        .iter()
                        .filter(|m| m.role != MemberRole::Learner)
                        .count();
                    if member.role != MemberRole::Learner && voters == 1 {
                        return Err(invalid(
                            "the last voting node cannot be removed".to_string(),
                        ));
                    }
                    let ids = BTreeSet::from([*id]);
                    let remove = match member.role {
                        MemberRole::Learner => ChangeMembers::RemoveNodes(ids),
                        _ => ChangeMembers::RemoveVoters(ids),
                    };
                    raft.change_membership(remove, false).await
                }
            };
            done.map(drop)
                .map_err(|e| MetaError::Unavailable(e.to_string()))
        };
        let late = |_| MetaError::Unknown("the membership change timed out".to_string());
        tokio::time::timeout(MEMBERSHIP_TIMEOUT, call)
            .await
            .map_err(late)?
    }

    /// Changes the membership, forwarding the request to the leader if that is allowed.
    pub async fn members(
        &self,
        change: MemberChange,
        forwarding: Forwarding,
    ) -> Result<ClusterView, MetaError> {
        match self.leader().await? {
            None => {
                self.apply_member_change(&change).await?;
                Ok(self.view())
            }
            Some(address) => {
                let http = self.forwarder(forwarding)?;
                let path = "/v1/members?forwarded=1";
                Ok(http
                    .post(&address, path, &change, MEMBERSHIP_TIMEOUT)
                    .await?)
            }
        }
    }
}
