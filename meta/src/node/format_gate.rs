//! The format gate: the leader writes a change of a higher catalog format to the log only once every node and
//! proxy can read it. See `docs/decisions/upgrades.md`.

use super::{ATTEMPT_TIMEOUT, MetaNode};
use catalog::format::{NO_FORMAT, OLDEST_FORMAT};
use catalog::{Change, ChangeResult, Proposal, Rejected};
use meta_client::MetaError;
use meta_client::http::needs_upgrade;
use openraft::error::{ClientWriteError, RaftError};

/// The outcome of one attempt to write a proposal to the log.
pub(super) enum WriteAttempt {
    /// The proposal was applied or rejected.
    Done(ChangeResult),
    /// This node is not the leader. Has the leader's address, if it is known.
    NotLeader(Option<String>),
    /// No majority responded in time. The entry may be in the log.
    TimedOut,
}

impl MetaNode {
    /// Returns the format of the applied catalog.
    pub(crate) fn catalog_format(&self) -> u32 {
        self.0.machine.with_state(|s| s.catalog.format)
    }

    /// Writes a proposal to the log, if this node is the leader and the format gate lets it pass.
    pub(super) async fn write(&self, proposal: &Proposal) -> Result<WriteAttempt, MetaError> {
        let format = proposal.change.format();
        let unchecked = match proposal.change {
            Change::Import(_) => self.catalog_format(),
            // A new cluster starts in the oldest format, without waiting for a node that is down.
            _ => self.catalog_format().max(OLDEST_FORMAT),
        };
        if format <= unchecked {
            let _registering = match proposal.change {
                Change::Register(_) => Some(self.0.registrations.read().await),
                _ => None,
            };
            return self.append(proposal).await;
        }
        if let Some(leader) = self.leader().await? {
            return Ok(WriteAttempt::NotLeader(Some(leader)));
        }
        // Even a rejected entry would keep older versions from reading the log.
        let dry_run = self.0.machine.state().apply(proposal);
        if matches!(dry_run, ChangeResult::Rejected(_)) {
            return Ok(WriteAttempt::Done(dry_run));
        }
        let mut older = self.older_nodes(format).await;
        // An older proxy must not register between the check and the write.
        let _no_registrations = self.0.registrations.write().await;
        older.extend(self.older_proxies(format));
        if !older.is_empty() {
            let refusal = needs_upgrade(format, &older.join(", and "));
            return Ok(WriteAttempt::Done(refusal));
        }
        self.append(proposal).await
    }

    async fn append(&self, proposal: &Proposal) -> Result<WriteAttempt, MetaError> {
        match tokio::time::timeout(ATTEMPT_TIMEOUT, self.0.raft.client_write(proposal.clone()))
            .await
        {
            Ok(Ok(written)) => Ok(WriteAttempt::Done(written.data)),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(f)))) => {
                Ok(WriteAttempt::NotLeader(self.forward_address(&f)))
            }
            // The entry may already be in the log.
            Ok(Err(e)) => Err(MetaError::Unknown(e.to_string())),
            Err(_) => Ok(WriteAttempt::TimedOut),
        }
    }

    /// Describes the nodes that are not known to support `format`. One that is down counts with the format
    /// that it last reported.
    async fn older_nodes(&self, format: u32) -> Vec<String> {
        self.refresh_node_info().await;
        let members = self.view().members.into_iter();
        let older = members.filter_map(|m| {
            let node = format!("metadata node {} at {}", m.id, m.address);
            match m.info {
                Some(info) if info.format >= format => None,
                Some(info) => Some(format!("{node} supports only format {}", info.format)),
                None => Some(format!("{node} is unreachable and its format is unknown")),
            }
        });
        older.collect()
    }

    /// Describes the registered proxies that do not support `format`.
    fn older_proxies(&self, format: u32) -> Vec<String> {
        // The only proxy of an embedded node is this process.
        if self.0.http.is_none() {
            return Vec::new();
        }
        let registered = self.0.machine.with_state(|s| s.incarnations.clone());
        registered
            .values()
            .filter(|proxy| proxy.format < format)
            .map(|proxy| format!("proxy {} supports only format {}", proxy.name, proxy.format))
            .collect()
    }

    /// Fails if the node at `address` has another id than `id`, or may be unable to read the catalog.
    pub(super) async fn check_new_node(&self, id: u64, address: &str) -> Result<(), MetaError> {
        if self.0.http.is_none() {
            return Ok(());
        }
        let format = self.catalog_format();
        match self.fetch_node_info(id, address).await {
            Ok(info) if info.format < format => {
                Err(MetaError::Rejected(Rejected::Invalid(format!(
                    "the catalog has format {format}, but node {id} at {address} supports only format {}; \
                 upgrade the node",
                    info.format
                ))))
            }
            Ok(info) => {
                self.remember_node_info(vec![(id, info)]).await;
                Ok(())
            }
            Err(refused @ MetaError::Rejected(_)) => Err(refused),
            Err(_) if format == NO_FORMAT => Ok(()),
            Err(error) => Err(MetaError::Unavailable(format!(
                "cannot read the version of node {id}: {error}"
            ))),
        }
    }
}
