//! A node of the metadata service. It ties together Raft, storage and the state machine, and serves requests.

mod format_gate;
mod members;
mod node_info;
mod readiness;
mod witness;

use crate::disk::{Disk, DiskError, RedbDisk};
use crate::leases::Leases;
use crate::raft::log_store::LogStore;
use crate::raft::network::{Network, Transport};
use crate::raft::state_machine::{CatalogUpdate, StateMachine};
use crate::raft::{self, Raft};
use catalog::{Catalog, Change, ChangeResult, Fence, Proposal, State};
use format_gate::WriteAttempt;
use meta_client::http::{Forwarding, Http, HttpError};
use meta_client::protocol::{CatalogUpdateResponse, Renew, RenewReply};
use meta_client::request::{accepted, proposal};
use meta_client::{
    BoxFuture, ClusterView, MemberChange, MemberRole, MemberView, MetaError, MetaService, NodeInfo,
    ProxyView,
};
use openraft::BasicNode;
use openraft::error::{ForwardToLeader, RaftError};
use readiness::LeaderContact;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use supervisor::Backoff;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
pub use witness::WitnessRequest;

/// Total timeout of a change, after which its outcome may be unknown.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a heartbeat waits for a majority to confirm the leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between attempts while there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Timeout of a membership change, including replication to a new node.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the leader checks for expired proxy leases.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A leader that has not heard from a quorum for this long may have been replaced.
const LEADER_CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
/// Name of the file that stores a node's log and snapshot.
const FILE: &str = "meta.redb";
const NOT_LEADER: &str = "this node is not the leader";

/// An error starting a node.
#[derive(Debug, thiserror::Error)]
pub enum NodeStartError {
    /// A storage error.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The data directory cannot be created.
    #[error("{0}: {1}")]
    Directory(PathBuf, std::io::Error),
    /// A Raft error.
    #[error("raft: {0}")]
    Raft(String),
    /// The service.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

fn raft_error(e: impl std::fmt::Display) -> NodeStartError {
    NodeStartError::Raft(e.to_string())
}

struct Inner {
    id: u64,
    raft: Raft,
    machine: StateMachine,
    http: Option<Http>,
    leases: Mutex<Leases>,
    leader_contact: Mutex<LeaderContact>,
    disk: Arc<dyn Disk>,
    /// The last report of each other node, by id.
    node_info: Mutex<BTreeMap<u64, NodeInfo>>,
    /// Shared while a proxy registers, and exclusive while the catalog format is raised.
    registrations: tokio::sync::RwLock<()>,
    stopping: watch::Sender<bool>,
    witness: Mutex<Option<mpsc::Sender<WitnessRequest>>>,
}

/// A handle to a running node.
#[derive(Clone)]
pub struct MetaNode(Arc<Inner>);

impl MetaNode {
    /// Starts a node in a data directory. The node stays idle unless it is already a member of a service.
    pub async fn start(id: u64, dir: &Path, http: Option<Http>) -> Result<Self, NodeStartError> {
        std::fs::create_dir_all(dir)
            .map_err(|e| NodeStartError::Directory(dir.to_path_buf(), e))?;
        let disk: Arc<dyn Disk> = Arc::new(RedbDisk::open(&dir.join(FILE))?);
        Self::start_on(id, disk, http).await
    }

    /// Starts a node on the given storage.
    pub async fn start_on(
        id: u64,
        disk: Arc<dyn Disk>,
        http: Option<Http>,
    ) -> Result<Self, NodeStartError> {
        let transport = http.clone().map(|h| Arc::new(h) as Arc<dyn Transport>);
        Self::start_with_transport(id, disk, transport, http).await
    }

    /// Starts a node with the given storage and Raft transport. Without `http`, it does not forward requests.
    pub async fn start_with_transport(
        id: u64,
        disk: Arc<dyn Disk>,
        transport: Option<Arc<dyn Transport>>,
        http: Option<Http>,
    ) -> Result<Self, NodeStartError> {
        let machine = StateMachine::open(disk.clone())?;
        let config = Arc::new(raft::config().map_err(raft_error)?);
        let network = Network { transport };
        let node_info = Mutex::new(node_info::load(&*disk)?);
        let log = LogStore(disk.clone());
        log.step_down(id).await?;
        let raft = Raft::new(id, config, network, log, machine.clone()).await;
        let node = Self(Arc::new(Inner {
            id,
            raft: raft.map_err(raft_error)?,
            machine,
            http,
            leases: Mutex::default(),
            leader_contact: Mutex::new(LeaderContact {
                at: Instant::now(),
                committed: None,
            }),
            disk,
            node_info,
            registrations: Default::default(),
            stopping: watch::Sender::new(false),
            witness: Mutex::default(),
        }));
        let watcher = node.clone();
        supervisor::spawn("lease_expiry", move || watcher.clone().watch_leases());
        if node.0.http.is_some() {
            let poller = node.clone();
            supervisor::spawn("node_info", move || poller.clone().poll_node_info());
        }
        Ok(node)
    }

    /// Starts a single-node service inside this process.
    pub async fn embedded(dir: &Path) -> Result<Self, NodeStartError> {
        let node = Self::start(1, dir, None).await?;
        node.bootstrap("embedded").await?;
        // A single node need not wait for the election timeout.
        node.0.raft.trigger().elect().await.map_err(raft_error)?;
        let leads = |m: &openraft::RaftMetrics<u64, BasicNode>| m.current_leader == Some(1);
        let wait = node.0.raft.wait(Some(SUBMIT_TIMEOUT));
        wait.metrics(leads, "the node becomes leader")
            .await
            .map_err(raft_error)?;
        // Commit the existing log through an entry of the new term.
        node.0
            .raft
            .ensure_linearizable()
            .await
            .map_err(raft_error)?;
        Ok(node)
    }

    /// Bootstraps a new service with this node as its only member, unless the node already belongs to one.
    pub async fn bootstrap(&self, address: &str) -> Result<(), NodeStartError> {
        if self.0.raft.is_initialized().await.map_err(raft_error)? {
            return Ok(());
        }
        let members = BTreeMap::from([(self.0.id, BasicNode::new(address))]);
        self.0.raft.initialize(members).await.map_err(raft_error)
    }

    /// Returns true if this node belongs to a service.
    pub(crate) async fn is_member(&self) -> Result<bool, NodeStartError> {
        let known = self.0.raft.is_initialized().await.map_err(raft_error)?;
        Ok(known)
    }

    /// Returns the Raft handle, to deliver messages from other nodes.
    pub fn raft(&self) -> &Raft {
        &self.0.raft
    }

    /// Waits until the node is told to stop.
    pub async fn stopping(&self) {
        let mut stopping = self.0.stopping.subscribe();
        let _ = stopping.wait_for(|s| *s).await;
    }

    /// Waits until Raft stops with a fatal error, such as a disk failure, and returns the error. A restart
    /// may help.
    pub async fn failed(&self) -> String {
        let mut metrics = self.0.raft.metrics();
        loop {
            if let Err(why) = &metrics.borrow_and_update().running_state {
                return why.to_string();
            }
            if metrics.changed().await.is_err() {
                return "Raft has shut down".to_string();
            }
        }
    }

    /// Stops the node: completes pending long polls, then shuts Raft down.
    pub async fn stop(&self) {
        self.0.stopping.send_replace(true);
        let _ = self.0.raft.shutdown().await;
    }

    fn forward_address(
        &self,
        forward_to_leader: &ForwardToLeader<u64, BasicNode>,
    ) -> Option<String> {
        let node = forward_to_leader
            .leader_node
            .as_ref()
            .filter(|_| forward_to_leader.leader_id != Some(self.0.id));
        node.map(|n| n.addr.clone())
    }

    /// Returns the leader's address, or `None` if this node is the leader. Waits for an election for a
    /// limited time.
    async fn leader(&self) -> Result<Option<String>, MetaError> {
        let mut retries = Backoff::fixed(RETRY_DELAY).within(SUBMIT_TIMEOUT);
        loop {
            match tokio::time::timeout(ATTEMPT_TIMEOUT, self.0.raft.ensure_linearizable()).await {
                Ok(Ok(_)) => return Ok(None),
                Ok(Err(RaftError::APIError(
                    openraft::error::CheckIsLeaderError::ForwardToLeader(f),
                ))) => {
                    if let Some(address) = self.forward_address(&f) {
                        return Ok(Some(address));
                    }
                }
                Ok(Err(RaftError::Fatal(e))) => return Err(MetaError::Unavailable(e.to_string())),
                Ok(Err(_)) | Err(_) => {}
            }
            if !retries.wait().await {
                let why = "there is no leader: a majority of the nodes is not responding";
                return Err(MetaError::Unavailable(why.to_string()));
            }
        }
    }

    fn http(&self) -> Result<&Http, MetaError> {
        let none = || MetaError::Unavailable("an embedded node has no peers".to_string());
        self.0.http.as_ref().ok_or_else(none)
    }

    /// Returns the client with which to forward a request to the leader, if that is allowed.
    fn forwarder(&self, forwarding: Forwarding) -> Result<&Http, MetaError> {
        match forwarding {
            Forwarding::Allowed => self.http(),
            Forwarding::Forbidden => Err(MetaError::Unavailable(NOT_LEADER.to_string())),
        }
    }

    /// Commits a proposal, forwarding it to the leader if that is allowed. Retrying the same proposal is
    /// safe.
    pub async fn commit_proposal(
        &self,
        proposal: Proposal,
        forwarding: Forwarding,
    ) -> Result<ChangeResult, MetaError> {
        let mut retries = Backoff::fixed(RETRY_DELAY).within(SUBMIT_TIMEOUT);
        let mut maybe_done = false;
        let mut why = "there is no leader: a majority of the nodes is not responding".to_string();
        loop {
            let mut to = None;
            match self.write(&proposal).await {
                Ok(WriteAttempt::Done(result)) => return Ok(result),
                Ok(WriteAttempt::NotLeader(leader)) => to = leader,
                Err(MetaError::Unavailable(e)) => {
                    why = e;
                    break;
                }
                Err(e) => return Err(e),
                Ok(WriteAttempt::TimedOut) => {
                    maybe_done = true;
                    why = "a majority of the nodes is not responding".into();
                }
            }
            if let Some(address) = to {
                if forwarding == Forwarding::Forbidden {
                    why = NOT_LEADER.to_string();
                    break;
                }
                let sent = self.http()?.submit(
                    &address,
                    &proposal,
                    Forwarding::Forbidden,
                    ATTEMPT_TIMEOUT,
                );
                match sent.await {
                    Ok(result) => return Ok(result),
                    Err(HttpError::Refused(MetaError::Unavailable(e))) => why = e,
                    Err(HttpError::Refused(e @ MetaError::Unauthorized)) => return Err(e),
                    Err(e @ HttpError::NotSent { .. }) => why = e.to_string(),
                    Err(e) => {
                        maybe_done = true;
                        why = e.to_string();
                    }
                }
            }
            if !retries.wait().await {
                break;
            }
        }
        Err(if maybe_done {
            MetaError::Unknown(why)
        } else {
            MetaError::Unavailable(why)
        })
    }

    /// Returns true if this node receives changes: it is in contact with a leader, or is a leader with a
    /// quorum.
    fn is_current(&self) -> bool {
        let m = self.0.raft.metrics().borrow().clone();
        match m.current_leader {
            None => false,
            // A removed node receives no more messages, not even about its removal.
            Some(id) if id != self.0.id => {
                self.leader_contact().at.elapsed() < LEADER_CONTACT_TIMEOUT
            }
            // A partitioned leader still considers itself the leader.
            Some(_) => {
                let alone = m.membership_config.voter_ids().count() == 1;
                let silence = m.millis_since_quorum_ack;
                alone
                    || silence.is_some_and(|ms| u128::from(ms) < LEADER_CONTACT_TIMEOUT.as_millis())
            }
        }
    }

    /// Returns the leader's address without confirming it with a quorum, or `None` if this node is a leader
    /// with a quorum.
    fn last_known_leader(&self) -> Result<Option<String>, MetaError> {
        let lost = || {
            MetaError::Unavailable("this node has lost contact with the other nodes".to_string())
        };
        if !self.is_current() {
            return Err(lost());
        }
        let view = self.view();
        let leader = view.members.iter().find(|m| Some(m.id) == view.leader);
        let leader = leader.ok_or_else(lost)?;
        Ok((leader.id != self.0.id).then(|| leader.address.clone()))
    }

    /// Waits up to `wait` for catalog updates after `epoch`.
    pub async fn poll_catalog(
        &self,
        epoch: u64,
        wait: Duration,
    ) -> Result<CatalogUpdateResponse, MetaError> {
        let until = Instant::now() + wait;
        let mut watch = self.0.machine.watch();
        loop {
            if !self.is_current() {
                let why = "this node has lost contact with the other nodes".to_string();
                return Err(MetaError::Unavailable(why));
            }
            let known = watch.borrow_and_update().epoch;
            if known != epoch || Instant::now() >= until {
                return Ok(self.updates_now(epoch));
            }
            let slice = until
                .saturating_duration_since(Instant::now())
                .min(LEADER_CONTACT_TIMEOUT);
            tokio::select! {
                _ = tokio::time::timeout(slice, watch.changed()) => {}
                () = self.stopping() => {
                    return Err(MetaError::Unavailable("this node is shutting down".to_string()));
                }
            }
        }
    }

    fn updates_now(&self, epoch: u64) -> CatalogUpdateResponse {
        match self.0.machine.updates_since(epoch) {
            None => CatalogUpdateResponse::default(),
            Some(CatalogUpdate::Changes(changes)) => CatalogUpdateResponse {
                changes,
                catalog: None,
            },
            Some(CatalogUpdate::Full(c)) => CatalogUpdateResponse {
                changes: Vec::new(),
                catalog: Some((*c).clone()),
            },
        }
    }

    /// Renews a proxy's lease. Only the leader tracks leases.
    pub async fn renew(
        &self,
        renew: Renew,
        forwarding: Forwarding,
    ) -> Result<RenewReply, MetaError> {
        // A renewal needs no consensus. Only fencing does, and that goes through the log.
        match self.last_known_leader()? {
            Some(address) => {
                let http = self.forwarder(forwarding)?;
                let sent = http.post(&address, "/v1/renew?forwarded=1", &renew, ATTEMPT_TIMEOUT);
                Ok(sent.await?)
            }
            None => {
                // A new leader may not have applied the registration yet.
                let applied = self.0.machine.with_state(|s| s.last_incarnation);
                if renew.incarnation > applied && self.sequence_generation().await.is_none() {
                    let why = "the leader has not applied its log yet";
                    return Err(MetaError::Unavailable(why.to_string()));
                }
                let known = self.0.machine.with_state(|s| {
                    let found = s.incarnations.get(&renew.incarnation);
                    found.map(|i| (lease_ms(s), i.draining))
                });
                let Some((lease_ms, draining)) = known else {
                    return Ok(RenewReply::Fenced);
                };
                self.leases().renew(&renew, Instant::now());
                Ok(RenewReply::Leased {
                    lease_ms,
                    draining,
                    generation: self.sequence_generation().await,
                })
            }
        }
    }

    /// Reads the generation of the sequence holders. A deposed leader must not renew their claims.
    async fn sequence_generation(&self) -> Option<u64> {
        let confirmed = tokio::time::timeout(CONFIRM_TIMEOUT, self.0.raft.ensure_linearizable());
        confirmed.await.ok()?.ok()?;
        Some(self.0.machine.with_state(|s| s.holders.generation))
    }

    fn leases(&self) -> std::sync::MutexGuard<'_, Leases> {
        self.0.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn watch_leases(self) {
        let mut tick = tokio::time::interval(LEASE_CHECK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut metrics = self.0.raft.metrics();
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                changed = metrics.changed() => match changed {
                    Ok(()) => {}
                    Err(_) => return,
                },
            }
            let is_leader = metrics.borrow_and_update().current_leader == Some(self.0.id);
            // A leader without a quorum refuses heartbeats.
            if !is_leader || !self.is_current() {
                self.leases().forget();
                continue;
            }
            let (registered, silence) = self.0.machine.with_state(|s| {
                let ms = s.setting("fence_after_ms").and_then(|v| v.parse().ok());
                (
                    s.incarnations.clone(),
                    Duration::from_millis(ms.unwrap_or(30_000)),
                )
            });
            let now = Instant::now();
            self.leases().renew_after_suspension(now);
            let overdue = self.leases().overdue(&registered, now, silence);
            supervisor::succeeded();
            for incarnation in overdue {
                let why = format!("no heartbeat for more than {} ms", silence.as_millis());
                let fence = Change::Fence(Fence::new(incarnation, why));
                if let Err(error) = self.submit("meta", fence, None).await {
                    tracing::warn!(incarnation, %error, "cannot fence an unresponsive proxy");
                }
            }
        }
    }

    /// Returns the state of the Raft cluster as this node sees it.
    pub fn view(&self) -> ClusterView {
        let m = self.0.raft.metrics().borrow().clone();
        let voters: BTreeSet<u64> = m.membership_config.voter_ids().collect();
        let replication = m.replication.unwrap_or_default();
        let member = |(id, node): (&u64, &BasicNode)| MemberView {
            id: *id,
            address: node.addr.clone(),
            role: if m.current_leader == Some(*id) {
                MemberRole::Leader
            } else if voters.contains(id) {
                MemberRole::Follower
            } else {
                MemberRole::Learner
            },
            log_index: match replication.get(id) {
                Some(matched) => matched.map(|l| l.index),
                None if *id == self.0.id => m.last_log_index,
                None => None,
            },
            info: self.node_info(*id),
        };
        ClusterView {
            node: self.0.id,
            leader: m.current_leader,
            term: m.current_term,
            applied_index: m.last_applied.map(|l| l.index),
            epoch: self.0.machine.with_state(|s| s.catalog.epoch),
            members: m.membership_config.nodes().map(member).collect(),
            info: self.own_info(),
        }
    }

    /// Returns the number of changes that this node has applied.
    pub fn applied_changes(&self) -> u64 {
        self.0.machine.with_state(|state| state.changes)
    }

    /// Returns the state through a linearizable read.
    pub async fn read(&self, forwarding: Forwarding) -> Result<State, MetaError> {
        match self.leader().await? {
            None => Ok(self.0.machine.state()),
            Some(address) => {
                let http = self.forwarder(forwarding)?;
                let path = "/v1/state?forwarded=1";
                Ok(http.get(&address, path, ATTEMPT_TIMEOUT).await?)
            }
        }
    }

    /// Returns the registered proxies as the leader sees them.
    pub(crate) async fn proxy_list(
        &self,
        forwarding: Forwarding,
    ) -> Result<Vec<ProxyView>, MetaError> {
        match self.leader().await? {
            None => {
                let mut leases = self.leases();
                let now = Instant::now();
                leases.renew_after_suspension(now);
                let view = |s: &State| leases.view(&s.incarnations, now);
                Ok(self.0.machine.with_state(view))
            }
            Some(address) => {
                let http = self.forwarder(forwarding)?;
                let path = "/v1/proxies?forwarded=1";
                Ok(http.get(&address, path, ATTEMPT_TIMEOUT).await?)
            }
        }
    }
}

fn lease_ms(s: &State) -> u64 {
    s.setting("lease_ms")
        .and_then(|v| v.parse().ok())
        .unwrap_or(3_000)
}

impl MetaService for MetaNode {
    fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.0.machine.watch()
    }

    fn submit(
        &self,
        who: &str,
        change: Change,
        expected_epoch: Option<u64>,
    ) -> BoxFuture<Result<ChangeResult, MetaError>> {
        let node = self.clone();
        let needs_witness = witness::needs_witness(&change);
        let p = proposal(who, change, expected_epoch);
        Box::pin(async move {
            let result = accepted(node.commit_proposal(p?, Forwarding::Allowed).await?)?;
            if needs_witness {
                node.await_witness().await;
            }
            Ok(result)
        })
    }

    fn state(&self) -> BoxFuture<Result<State, MetaError>> {
        let node = self.clone();
        Box::pin(async move { node.read(Forwarding::Allowed).await })
    }

    fn cluster(&self) -> BoxFuture<Result<ClusterView, MetaError>> {
        let node = self.clone();
        Box::pin(async move { Ok(node.view()) })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<Result<ClusterView, MetaError>> {
        let node = self.clone();
        Box::pin(async move { node.members(change, Forwarding::Allowed).await })
    }

    fn proxies(&self) -> BoxFuture<Result<Vec<ProxyView>, MetaError>> {
        let node = self.clone();
        Box::pin(async move { node.proxy_list(Forwarding::Allowed).await })
    }
}
