//! What each node knows about the versions of the others. Every node polls and stores it, so that any future
//! leader knows the format of a node that is down.

use super::MetaNode;
use crate::disk::{Disk, DiskResult, Durable};
use crate::raft::log_store::{blocking, decode, encode};
use catalog::Rejected;
use catalog::format::LATEST_FORMAT;
use meta_client::http::HttpError;
use meta_client::{ClusterView, MetaError, NodeInfo};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Name of the blob with the last report of each node.
const NODE_INFO: &str = "node_info";
/// Interval between polls of the other nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one poll. The format gate polls too, within the timeout of one attempt of a change.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Reads the stored reports, by node id.
pub(super) fn load(disk: &dyn Disk) -> DiskResult<BTreeMap<u64, NodeInfo>> {
    let stored = disk.get(NODE_INFO)?.map(|b| decode(NODE_INFO, &b));
    Ok(stored.transpose()?.unwrap_or_default())
}

impl MetaNode {
    /// Returns this node's own report.
    pub(crate) fn own_info(&self) -> NodeInfo {
        // The certificates in the process of an embedded node are those of its proxy.
        let served = self.0.http.as_ref().map(|_| tls::certificate_expiry());
        NodeInfo {
            version: env!("CARGO_PKG_VERSION").to_string(),
            format: LATEST_FORMAT,
            certificate_expires_ms: served.and_then(|files| files.into_values().min()),
        }
    }

    /// Returns the last report of a node.
    pub(super) fn node_info(&self, id: u64) -> Option<NodeInfo> {
        if id == self.0.id {
            return Some(self.own_info());
        }
        self.reports().get(&id).cloned()
    }

    fn reports(&self) -> MutexGuard<'_, BTreeMap<u64, NodeInfo>> {
        let reports = self.0.node_info.lock();
        reports.unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks a node for its report. The error is a rejection if another node has the address.
    pub(super) async fn fetch_node_info(
        &self,
        id: u64,
        address: &str,
    ) -> Result<NodeInfo, MetaError> {
        let path = "/v1/cluster?forwarded=1";
        let view: Result<ClusterView, HttpError> =
            self.http()?.get(address, path, POLL_TIMEOUT).await;
        let view = view?;
        if view.node != id {
            let why = format!("the node at {address} has the id {}, not {id}", view.node);
            return Err(Rejected::Invalid(why).into());
        }
        Ok(view.info)
    }

    /// Records reports, and stores them if any has changed.
    pub(super) async fn remember_node_info(&self, received: Vec<(u64, NodeInfo)>) {
        let changed = {
            let mut reports = self.reports();
            let before = reports.clone();
            reports.extend(received);
            (*reports != before).then(|| reports.clone())
        };
        let Some(reports) = changed else { return };
        let store =
            move |d: &dyn Disk| d.put(NODE_INFO, &encode(NODE_INFO, &reports)?, Durable::Now);
        if let Err(error) = blocking(&self.0.disk, store).await {
            tracing::warn!(%error, "cannot store the versions of the other nodes");
        }
    }

    /// Polls all other members at once. One that does not respond keeps its last report.
    pub(super) async fn refresh_node_info(&self) {
        let mut polls = JoinSet::new();
        for m in self
            .view()
            .members
            .into_iter()
            .filter(|m| m.id != self.0.id)
        {
            let node = self.clone();
            polls.spawn(async move {
                let info = node.fetch_node_info(m.id, &m.address).await;
                info.ok().map(|info| (m.id, info))
            });
        }
        let mut received = Vec::new();
        while let Some(polled) = polls.join_next().await {
            received.extend(polled.ok().flatten());
        }
        self.remember_node_info(received).await;
    }

    /// Polls the other members periodically and after each membership change, until the node stops.
    pub(super) async fn poll_node_info(self) {
        let mut metrics = self.0.raft.metrics();
        loop {
            let members = metrics.borrow().membership_config.clone();
            self.refresh_node_info().await;
            supervisor::succeeded();
            let changed = async {
                let changed = metrics.wait_for(|m| m.membership_config != members).await;
                changed.is_ok()
            };
            tokio::select! {
                () = self.stopping() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                is_running = changed => if !is_running { return },
            }
        }
    }
}
