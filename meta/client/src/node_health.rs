//! The health of the metadata nodes. Each node is asked for itself, which works without a quorum too.

use crate::http::Http;
use crate::{ClusterView, MemberRole, MemberView};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Timeout of one request to a node.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The metadata service as one process reaches it.
#[derive(Debug, Clone, Default)]
pub struct NodeHealth {
    /// True if a node is in contact with a leader that has a majority.
    pub has_quorum: bool,
    /// The number of voting nodes; 0 if no node responds.
    pub voters: usize,
    /// The voting nodes that do not respond or, while there is a quorum, take no part in it.
    pub failed: Vec<MemberView>,
}

impl NodeHealth {
    /// Returns how many more nodes may fail.
    pub fn spare_nodes(&self) -> usize {
        self.voters
            .saturating_sub(self.failed.len() + self.voters / 2 + 1)
    }
}

/// The Raft cluster as one node sees it, and which nodes work.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// The view of the leader, or of any node while there is none.
    #[serde(flatten)]
    pub view: ClusterView,
    /// See [`NodeHealth::has_quorum`]; absent if the nodes were not asked.
    pub has_quorum: Option<bool>,
    /// The ids of the voting nodes that are down or cut off.
    #[serde(default)]
    pub failed_nodes: Vec<u64>,
}

impl ClusterStatus {
    /// Combines a node's view with the result of asking every node.
    pub fn new(view: ClusterView, health: Option<NodeHealth>) -> Self {
        let failed = health.iter().flat_map(|health| &health.failed);
        Self {
            view,
            has_quorum: health.as_ref().map(|health| health.has_quorum),
            failed_nodes: failed.map(|node| node.id).collect(),
        }
    }
}

struct NodeReport {
    view: ClusterView,
    is_ready: bool,
}

async fn ask(http: &Http, address: &str) -> Option<NodeReport> {
    let view = http.get(address, "/v1/cluster?forwarded=1", PROBE_TIMEOUT);
    Some(NodeReport {
        view: view.await.ok()?,
        is_ready: http.is_ready(address, PROBE_TIMEOUT).await,
    })
}

async fn ask_all(http: &Http, addresses: &[String]) -> Vec<NodeReport> {
    let reports = join_all(addresses.iter().map(|address| ask(http, address))).await;
    reports.into_iter().flatten().collect()
}

/// Asks the nodes at `endpoints`, and then the members that these do not include.
pub(crate) async fn probe(http: &Http, endpoints: &[String]) -> NodeHealth {
    let mut reports = ask_all(http, endpoints).await;
    let latest = reports
        .iter()
        .max_by_key(|report| report.view.applied_index);
    let mut members = latest.map_or(Vec::new(), |report| report.view.members.clone());
    members.retain(|member| member.role != MemberRole::Learner);
    let mut others = Vec::new();
    for member in &members {
        let has_reported = reports.iter().any(|report| report.view.node == member.id);
        if !has_reported && !endpoints.contains(&member.address) {
            others.push(member.address.clone());
        }
    }
    reports.extend(ask_all(http, &others).await);
    let has_quorum = reports.iter().any(|report| report.is_ready);
    reports.retain(|report| report.is_ready || !has_quorum);
    let voters = members.len();
    members.retain(|member| reports.iter().all(|report| report.view.node != member.id));
    NodeHealth {
        has_quorum,
        voters,
        failed: members,
    }
}
