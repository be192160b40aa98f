//! What probes have found out about the instances of one shard, and the facts that follow. No I/O.

mod disk_stall;
mod heartbeats;
mod primary_history;

pub use disk_stall::{BusyReceiver, SlowCommit};
pub use heartbeats::{CommitInterruption, HeartbeatReport};
pub use peers::call::CommitOutage;

use catalog::{Catalog, Instance, InstanceId, Shard};
use disk_stall::StallDetector;
use errors::number::{
    CR_AUTH_PLUGIN_ERR, ER_ACCESS_DENIED_ERROR, ER_BINLOG_FATAL_ERROR,
    ER_MASTER_FATAL_ERROR_READING_BINLOG, ER_MUST_CHANGE_PASSWORD_LOGIN, ER_PLUGIN_IS_NOT_LOADED,
    ER_REPLICA_FATAL_ERROR, ER_REPLICA_RELAY_LOG_READ_FAILURE, ER_REPLICA_RELAY_LOG_WRITE_FAILURE,
    ER_SERVER_SOURCE_FATAL_ERROR_READING_BINLOG, ER_SLAVE_RELAY_LOG_READ_FAILURE,
    ER_SLAVE_RELAY_LOG_WRITE_FAILURE, ER_XAER_RMFAIL,
};
use primary_history::PrimaryHistory;
use shard::{GtidSet, TermMarker};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How the error of MySQL's multi-threaded applier begins.
pub(crate) const COORDINATOR_STOPPED: &str = "Coordinator stopped";
/// The login errors that a new account cures. To hide that an account is missing, MySQL picks an
/// authentication plugin for its name at random, and then fails in that plugin's way.
const LOGIN_FAILURE: [u16; 4] = [
    ER_ACCESS_DENIED_ERROR,
    ER_PLUGIN_IS_NOT_LOADED,
    CR_AUTH_PLUGIN_ERR,
    ER_MUST_CHANGE_PASSWORD_LOGIN,
];
/// ER_SLAVE_RELAY_LOG_WRITE_FAILURE, on MariaDB and on MySQL.
const RELAY_LOG_WRITE_FAILURE: [u16; 2] = [
    ER_SLAVE_RELAY_LOG_WRITE_FAILURE,
    ER_REPLICA_RELAY_LOG_WRITE_FAILURE,
];
/// ER_SLAVE_RELAY_LOG_READ_FAILURE, and ER_SLAVE_FATAL_ERROR for a file without a header, on both servers.
const RELAY_LOG_READ_FAILURE: [u16; 4] = [
    ER_SLAVE_RELAY_LOG_READ_FAILURE,
    ER_REPLICA_RELAY_LOG_READ_FAILURE,
    ER_BINLOG_FATAL_ERROR,
    ER_REPLICA_FATAL_ERROR,
];
/// ER_MASTER_FATAL_ERROR_READING_BINLOG, on MariaDB and on MySQL.
const BINLOG_READ_FAILURE: [u16; 2] = [
    ER_MASTER_FATAL_ERROR_READING_BINLOG,
    ER_SERVER_SOURCE_FATAL_ERROR_READING_BINLOG,
];

/// The cluster settings that govern failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPolicy {
    /// `failover_after_ms`.
    pub failed_after: Duration,
    /// `failover_interval_s`.
    pub interval: Duration,
    /// `switchover_drain_ms`.
    pub drain: Duration,
    /// True if `without_replica` is `wait`.
    pub waits_for_replica: bool,
    /// True if `auto_rebuild` is `on`.
    pub rebuilds: bool,
    /// See [`Catalog::evacuated_zones`].
    pub evacuated_zones: BTreeSet<String>,
}

impl FailoverPolicy {
    /// Reads the policy from the catalog.
    pub fn of(catalog: &Catalog) -> Self {
        Self {
            failed_after: Duration::from_millis(catalog.integer_setting("failover_after_ms")),
            interval: Duration::from_secs(catalog.integer_setting("failover_interval_s")),
            drain: Duration::from_millis(catalog.integer_setting("switchover_drain_ms")),
            waits_for_replica: catalog.setting("without_replica") == Some("wait"),
            rebuilds: catalog.setting("auto_rebuild") == Some("on"),
            evacuated_zones: catalog.evacuated_zones.clone(),
        }
    }

    /// How long an instance may refuse connections before it counts as failed.
    fn refused_after(&self) -> Duration {
        self.failed_after / 3
    }

    /// Seconds of silence after which a replica reports that it has lost its primary. It is below
    /// `failed_after`, because a receiver that is reconnecting takes this long to stop.
    pub fn net_timeout_s(&self) -> u64 {
        (self.failed_after.as_secs() * 2 / 3).max(2)
    }
}

/// The state of a replica's receiver (I/O) thread.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReceiverState {
    /// Connected, and hears from the source.
    Running,
    /// Trying to reach the source.
    Connecting,
    /// Not running: it receives and acknowledges nothing.
    #[default]
    Stopped,
}

/// A server's replication from its source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceStatus {
    /// Host of the source.
    pub host: String,
    /// Port of the source.
    pub port: u16,
    /// The replication account.
    pub user: String,
    /// The state of the receiver thread.
    pub receiver: ReceiverState,
    /// The receiver's last error code; 0 if none.
    pub receiver_errno: u16,
    /// Set while the receiver writes to the relay log.
    pub busy_receiver: Option<BusyReceiver>,
    /// True if the applier (SQL) thread runs.
    pub is_applying: bool,
    /// True if the applier has a `SOURCE_DELAY`, which a failover would have to wait for.
    pub is_delayed: bool,
    /// The applier's last error code; 0 if none.
    pub applier_errno: u16,
    /// The last error of either thread; empty if none.
    pub error: String,
}

/// The commits that wait for an acknowledgement while no replica is connected. Heartbeats do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StrandedCommits {
    /// There are none.
    #[default]
    None,
    /// A shutdown would report them as done.
    OfClients,
    /// Like `OfClients`, but one is a recent account change on MySQL. A replica may have got in before it.
    OfAccounts,
    /// One is an account change on MySQL, which keeps every replica from logging in.
    BlockingLogins,
}

/// The result of a successful probe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerStatus {
    /// How GTIDs name the server: `server_uuid`, or `server_id` on MariaDB.
    pub identity: String,
    /// The server's version.
    pub version: String,
    /// True if every commit flushes the binlog and the redo log.
    pub is_durable: bool,
    /// Set if a commit has been writing for a while.
    pub slow_commit: Option<SlowCommit>,
    /// The term marker.
    pub marker: TermMarker,
    /// True if `read_only` is off.
    pub is_writable: bool,
    /// True if `read_only` is on, and on MySQL also `super_read_only`.
    pub is_protected: bool,
    /// True if commits wait for an acknowledgement, at the lossless wait point.
    pub requires_ack: bool,
    /// Number of connected replicas that acknowledge.
    pub ack_clients: u64,
    /// Number of commits that wait for an acknowledgement.
    pub waiting_commits: u64,
    /// Those of them that no replica can acknowledge.
    pub stranded: StrandedCommits,
    /// True if the server commits without logging, if only in the databases that a binlog filter excludes.
    pub is_binlog_closed: bool,
    /// The settings with which the server, as a replica, skips or alters transactions.
    pub lossy_settings: BTreeSet<String>,
    /// True if the applier waits for a row that a prepared XA branch has locked.
    pub is_applier_deadlocked: bool,
    /// Number of commits acknowledged so far.
    pub acknowledged_commits: u64,
    /// True if the server acknowledges what it receives, or would after reconnecting.
    pub may_acknowledge: bool,
    /// True if the server is connected to its source and acknowledges.
    pub is_acknowledging: bool,
    /// `replica_net_timeout`.
    pub net_timeout_s: u64,
    /// The transactions that the server has applied.
    pub executed: GtidSet,
    /// Those, and the transactions in its relay log.
    pub received: GtidSet,
    /// `None` if the server has no source.
    pub source: Option<SourceStatus>,
}

/// How a probe failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeFailure {
    /// Nothing listens on the port.
    Refused,
    /// No response: the server is frozen, cut off or overloaded.
    Silent,
    /// The server is alive, and returned an error.
    Rejected,
    /// The server responds, but its disk is full or hangs.
    DiskStalled,
    /// The primary responds, but takes no commit from any proxy, or logs none.
    CannotCommit,
}

/// The result of probing one instance; a failure has a message.
pub type Probe = Result<ServerStatus, (ProbeFailure, String)>;

/// Returns the account with which an instance replicates. It exists only on the primary.
pub fn replication_user(instance: InstanceId) -> String {
    format!("shardwright_repl_{}", instance.0)
}

/// The latest two rounds of probes of one shard.
#[derive(Debug, Default)]
pub struct Observations {
    /// Time of the latest round, from any origin.
    now: Duration,
    latest: BTreeMap<InstanceId, Probe>,
    previous: BTreeMap<InstanceId, Probe>,
    /// True if something was changed after the latest round.
    is_outdated: bool,
    /// Since when each instance has been unreachable or, for a replica, not replicating.
    unhealthy_since: BTreeMap<InstanceId, Duration>,
    /// The position at which a replica's applier has failed, until it gets further.
    applier_failed_at: BTreeMap<InstanceId, GtidSet>,
    /// The term, if its primary was last seen with commits that waited while no replica was connected.
    stranded_term: Option<u16>,
    detectors: BTreeMap<InstanceId, StallDetector>,
    /// What the instances that respond but cannot write have reported. In `latest` they count as failed.
    stalled: BTreeMap<InstanceId, ServerStatus>,
    primary_history: Option<PrimaryHistory>,
    /// When a replica was last seen to receive a transaction.
    last_received_at: Duration,
    heartbeats: HeartbeatReport,
}

impl Observations {
    /// Records the state of the heartbeats. It must not be newer than the next round of probes.
    pub fn record_heartbeats(&mut self, shard: &Shard, report: HeartbeatReport) {
        self.heartbeats = Some(report)
            .filter(|report| report.term == shard.term)
            .unwrap_or_default();
    }

    /// Records a round of probes that began at `now`.
    pub fn record(
        &mut self,
        shard: &Shard,
        policy: &FailoverPolicy,
        probes: BTreeMap<InstanceId, Probe>,
        now: Duration,
    ) {
        self.now = now;
        self.previous = std::mem::replace(&mut self.latest, probes);
        self.detect_stalled_disks(policy);
        let has_received = |replica: &Instance| match (
            self.previous.get(&replica.id),
            self.latest.get(&replica.id),
        ) {
            (Some(Ok(before)), Some(Ok(after))) => before.received != after.received,
            _ => false,
        };
        if shard.replicas().iter().any(has_received) {
            self.last_received_at = now;
        }
        if std::mem::take(&mut self.is_outdated) {
            self.previous.clear();
        }
        self.primary_history
            .take_if(|history| !history.is_of(shard));
        if let Some(Ok(primary)) = self.latest.get(&shard.primary().id) {
            // Behind a blocked account change, all commits are so old that the proxies hold their OK.
            let is_stranded = matches!(
                primary.stranded,
                StrandedCommits::OfClients | StrandedCommits::OfAccounts
            );
            self.stranded_term = is_stranded.then_some(shard.term);
            if primary.marker == TermMarker::Primary(shard.term) {
                let history = self.primary_history.get_or_insert_default();
                history.record(shard, primary, now);
            }
        }
        self.detect_failed_commits(shard, policy);
        self.follow_applier_failures(shard);
        let is_unhealthy = |i: &&Instance| match self.latest.get(&i.id) {
            Some(Ok(status)) => {
                let replicates = status.replicates_from(shard.primary())
                    && !self.applier_failed_at.contains_key(&i.id);
                i.id != shard.primary().id && !replicates
            }
            _ => true,
        };
        let unhealthy = shard.instances().iter().filter(is_unhealthy);
        let since = |i: &Instance| (i.id, *self.unhealthy_since.get(&i.id).unwrap_or(&now));
        self.unhealthy_since = unhealthy.map(since).collect();
    }

    /// A restarted applier runs until it meets the same error, so only progress shows that it has recovered.
    fn follow_applier_failures(&mut self, shard: &Shard) {
        let failure = |replica: &Instance| {
            let status = self.latest.get(&replica.id)?.as_ref().ok()?;
            let source = status.source_if(shard.primary())?;
            let has_failed = (!source.is_applying && source.applier_errno != 0)
                || self.applier_failed_at.get(&replica.id) == Some(&status.executed);
            has_failed.then(|| (replica.id, status.executed.clone()))
        };
        self.applier_failed_at = shard.replicas().iter().filter_map(failure).collect();
    }

    /// Turns the latest probes of servers that cannot write into failures.
    fn detect_stalled_disks(&mut self, policy: &FailoverPolicy) {
        self.stalled.clear();
        self.detectors
            .retain(|id, _| self.latest.get(id).is_some_and(Result::is_ok));
        for (id, probe) in &mut self.latest {
            let Ok(status) = probe else {
                continue;
            };
            let detector = self.detectors.entry(*id).or_default();
            if let Some(why) = detector.record(status, policy, self.now) {
                self.stalled.insert(*id, std::mem::take(status));
                *probe = Err((ProbeFailure::DiskStalled, why));
            }
        }
    }

    /// Turns the latest probe of a primary whose commits fail or are not logged into a failure.
    fn detect_failed_commits(&mut self, shard: &Shard, policy: &FailoverPolicy) {
        let id = shard.primary().id;
        let Some(Ok(status)) = self
            .latest
            .get_mut(&id)
            .filter(|_| shard.replication.is_marked)
        else {
            return;
        };
        // Otherwise a repair is due, which only a working primary gets.
        let is_active = status.marker == TermMarker::Primary(shard.term) && status.is_writable;
        let has_outage = is_active && self.heartbeats.outage_of(policy.failed_after).is_some();
        let why = match &self.heartbeats.interruption {
            _ if status.is_binlog_closed => {
                "its binlog is closed or filtered until it restarts".to_string()
            }
            Some(interruption) if has_outage => interruption.why.clone(),
            _ => return,
        };
        self.stalled.insert(id, std::mem::take(status));
        self.latest
            .insert(id, Err((ProbeFailure::CannotCommit, why)));
    }

    /// Notes a change, so that the next round is not compared with one from before it.
    pub fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    /// Notes that an instance failed a check at `since`. That counts only if the next round confirms it.
    pub(crate) fn start_timer(&mut self, instance: InstanceId, since: Duration) {
        self.unhealthy_since.entry(instance).or_insert(since);
    }

    /// Restarts the failure timers of the instances that get new roles: all but `except`.
    pub fn restart_timers(&mut self, except: Option<InstanceId>) {
        self.unhealthy_since.retain(|id, _| Some(*id) == except);
    }
}

impl ServerStatus {
    /// Returns the replication status if the server's source is `primary`.
    pub fn source_if(&self, primary: &Instance) -> Option<&SourceStatus> {
        let source = self.source.as_ref();
        source.filter(|s| (&*s.host, s.port) == primary.address())
    }

    /// Returns true if the server receives and applies the transactions of `primary`.
    pub fn replicates_from(&self, primary: &Instance) -> bool {
        let source = self.source_if(primary);
        source.is_some_and(|s| s.receiver == ReceiverState::Running && s.is_applying)
    }

    /// Returns the state of the receiver thread.
    pub fn receiver(&self) -> ReceiverState {
        self.source.as_ref().map(|s| s.receiver).unwrap_or_default()
    }

    /// Returns true if the receiver has stopped because it could not write the relay log.
    pub fn cannot_write_relay_log(&self) -> bool {
        let source = self.source.as_ref();
        source.is_some_and(|s| RELAY_LOG_WRITE_FAILURE.contains(&s.receiver_errno))
    }

    /// Returns true if `primary` no longer has the binlog that the receiver needs. The error's code alone may
    /// also mean a fault of the primary.
    pub fn needs_purged_binlog(&self, primary: &Instance) -> bool {
        self.source_if(primary).is_some_and(|source| {
            BINLOG_READ_FAILURE.contains(&source.receiver_errno) && source.error.contains("purged")
        })
    }

    /// Returns true if the server has lost transactions that it once committed as the primary. It must not
    /// replicate then: a receiver discards events with its own `server_id`, on MariaDB without a trace.
    pub(crate) fn lacks_own_commits(&self, primary: &ServerStatus) -> bool {
        // With the primary's id, the receiver refuses to start.
        self.identity != primary.identity
            && self
                .executed
                .lacks_commits_of(&self.identity, &primary.executed)
    }

    /// Returns true if `primary` lacks the server's last transaction, but has later ones of the same origin.
    /// MariaDB's GTIDs cannot show that; only the primary's refusal does.
    pub(crate) fn has_hidden_errant(&self, primary: &Instance) -> bool {
        self.source_if(primary).is_some_and(|source| {
            BINLOG_READ_FAILURE.contains(&source.receiver_errno)
                && source.error.contains("missing the GTID")
        })
    }

    /// Returns true if the applier has stopped at a damaged relay log.
    pub fn cannot_read_relay_log(&self) -> bool {
        let source = self.source.as_ref();
        source.is_some_and(|s| RELAY_LOG_READ_FAILURE.contains(&s.applier_errno))
            || self.has_stopped_at_partial_branch()
    }

    /// Returns true if MySQL's multi-threaded applier has stopped at the first part of an XA transaction,
    /// which the receiver leaves in the relay log if it reconnects in the middle of one.
    pub(crate) fn has_stopped_at_partial_branch(&self) -> bool {
        self.source.as_ref().is_some_and(|source| {
            !source.is_applying
                && source.applier_errno == ER_XAER_RMFAIL
                && source.error.starts_with(COORDINATOR_STOPPED)
        })
    }

    /// Returns true if the server has, or can still apply, all that it has received. MariaDB discards the
    /// relay log when replication starts with both threads stopped.
    pub fn can_apply_received(&self) -> bool {
        self.source.as_ref().is_some_and(|s| s.is_applying)
            || self.executed.contains(&self.received)
    }
}

/// A shard, as the catalog describes it and as the probes found it.
#[derive(Clone, Copy)]
pub struct ReplicaSet<'a> {
    /// The shard in the catalog.
    pub shard: &'a Shard,
    /// The cluster's settings.
    pub policy: &'a FailoverPolicy,
    /// The probes.
    pub seen: &'a Observations,
    /// The current time in Unix milliseconds.
    pub now_ms: u64,
}

impl<'a> ReplicaSet<'a> {
    /// Returns the time of the latest probes.
    pub fn now(&self) -> Duration {
        self.seen.now
    }

    /// Returns the status of an instance that responded to the latest probe.
    pub fn status(&self, instance: &Instance) -> Option<&'a ServerStatus> {
        self.seen.latest.get(&instance.id)?.as_ref().ok()
    }

    /// Like [`Self::status`], and also for an instance that cannot write.
    pub fn reported(&self, instance: &Instance) -> Option<&'a ServerStatus> {
        self.status(instance)
            .or(self.seen.stalled.get(&instance.id))
    }

    /// Returns true if the latest probe of an instance failed in this way.
    pub fn fails_with(&self, instance: &Instance, how: ProbeFailure) -> bool {
        self.failure(instance)
            .is_some_and(|(failure, _)| *failure == how)
    }

    /// Returns what this proxy has seen of the primary while it worked in this term.
    pub(crate) fn primary_history(&self) -> Option<&'a PrimaryHistory> {
        self.seen.primary_history.as_ref()
    }

    /// Returns true if the primary reuses GTIDs, so that replicas acknowledge commits and then skip them.
    pub(crate) fn was_binlog_reset(&self) -> bool {
        self.primary_history()
            .is_some_and(|history| history.was_reset)
    }

    /// Returns true if the primary may have changes that it has not logged, and the catalog does not say so.
    pub(crate) fn has_unrecorded_gap(&self) -> bool {
        let primary = self.reported(self.shard.primary());
        primary.is_some_and(|status| status.is_binlog_closed)
            && !self.shard.replication.has_binlog_gap
    }

    /// Returns true if a replica's applier has long waited for an XA branch that the primary has ended.
    pub(crate) fn has_orphaned_branch(&self, replica: &Instance) -> bool {
        let detector = self.seen.detectors.get(&replica.id);
        detector.is_some_and(|detector| detector.deadlocked_for >= self.policy.failed_after * 2)
    }

    /// Returns true if an instance is at most about a second behind the primary.
    pub fn is_close(&self, instance: &Instance) -> bool {
        let both = self.primary_history().zip(self.status(instance));
        both.is_some_and(|(history, status)| history.is_close(status))
    }

    /// Returns true if a replica has received a transaction just now.
    pub fn has_recent_commits(&self) -> bool {
        self.now().saturating_sub(self.seen.last_received_at) < self.policy.refused_after()
    }

    /// Returns a status that was read before all the latest probes, and after the last change.
    pub fn earlier(&self, instance: &Instance) -> Option<&'a ServerStatus> {
        self.seen.previous.get(&instance.id)?.as_ref().ok()
    }

    /// Returns why the latest probe of an instance failed.
    pub fn failure(&self, instance: &Instance) -> Option<&'a (ProbeFailure, String)> {
        self.seen.latest.get(&instance.id)?.as_ref().err()
    }

    /// Returns the primary's status.
    pub fn primary(&self) -> Option<&'a ServerStatus> {
        self.status(self.shard.primary())
    }

    /// Returns the replicas that responded.
    pub fn reachable_replicas(
        &self,
    ) -> impl Iterator<Item = (&'a Instance, &'a ServerStatus)> + Clone {
        let replicas = self.shard.replicas().iter();
        replicas.filter_map(|r| Some((r, self.status(r)?)))
    }

    /// Returns true if an instance has been unhealthy for long enough to give up on it.
    pub fn has_failed(&self, instance: &Instance) -> bool {
        let limit = match self.failure(instance) {
            Some((ProbeFailure::Refused, _)) => self.policy.refused_after(),
            Some((ProbeFailure::DiskStalled | ProbeFailure::CannotCommit, _))
                if self.reported(instance).is_some() =>
            {
                return true;
            }
            _ => self.policy.failed_after,
        };
        let since = self.seen.unhealthy_since.get(&instance.id);
        since.is_some_and(|since| self.now().saturating_sub(*since) >= limit)
    }

    /// Returns true if a replica's applier has failed, and has applied nothing since.
    pub(crate) fn has_failed_applier(&self, replica: &Instance) -> bool {
        self.seen.applier_failed_at.contains_key(&replica.id)
    }

    /// Returns true if the replica is configured to replicate from the primary as the cluster sets it up.
    pub fn is_attached(&self, replica: &Instance) -> bool {
        let status = self.status(replica);
        let source = status.and_then(|s| s.source_if(self.shard.primary()));
        source.is_some_and(|s| {
            s.user == replication_user(replica.id)
                && !LOGIN_FAILURE.contains(&s.receiver_errno)
                && !s.is_delayed
        })
    }

    /// Returns true if the replica has received all that the primary had at the previous probe.
    pub fn has_caught_up(&self, replica: &Instance) -> bool {
        let both = self.status(replica).zip(self.earlier(self.shard.primary()));
        both.is_some_and(|(replica, primary)| replica.received.contains(&primary.executed))
    }

    /// Returns true if the replica is known to hold every commit that it has acknowledged in this term.
    pub fn is_confirmed(&self, replica: &Instance) -> bool {
        let status = self.reported(replica);
        status.is_some_and(|s| s.marker == TermMarker::Replica(self.shard.term))
    }

    /// Returns true if the primary needs acknowledgements and gets none.
    pub fn is_starved(&self) -> bool {
        let Some(now) = self.primary().filter(|p| p.requires_ack) else {
            return false;
        };
        let is_stuck = |before: &ServerStatus| {
            before.waiting_commits > 0 && before.acknowledged_commits == now.acknowledged_commits
        };
        now.ack_clients == 0 || self.earlier(self.shard.primary()).is_some_and(is_stuck)
    }

    /// Returns true if the primary was last seen with commits that waited while no replica was connected.
    pub fn had_stranded_commits(&self) -> bool {
        self.seen.stranded_term == Some(self.shard.term)
    }

    /// Returns the replicas whose applier may be waiting for a lock.
    pub(crate) fn stalled_appliers(&self) -> Vec<&'a Instance> {
        let is_stalled = |(replica, status): &(&Instance, &ServerStatus)| {
            let has_not_moved = self
                .earlier(replica)
                .is_some_and(|s| s.executed == status.executed);
            let is_urgent = self.shard.replication.change.is_some();
            replica.is_active()
                && !status.executed.contains(&status.received)
                && (has_not_moved || is_urgent)
        };
        self.reachable_replicas()
            .filter(is_stalled)
            .map(|(replica, _)| replica)
            .collect()
    }

    /// If commits stall although a confirmed replica is acknowledging, returns what it has received.
    pub(crate) fn received_despite_stall(&self) -> Option<GtidSet> {
        let is_stalled = self.shard.replication.change.is_none() && self.is_starved();
        let (_, status) = self.reachable_replicas().find(|(r, status)| {
            let replicates = self.is_attached(r) && status.replicates_from(self.shard.primary());
            r.acknowledges && self.is_confirmed(r) && status.is_acknowledging && replicates
        })?;
        is_stalled.then(|| status.received.clone())
    }

    /// Returns true if more replicas acknowledge commits than the instances account for.
    pub fn has_unknown_acknowledger(&self) -> bool {
        let may =
            |r: &&Instance| r.acknowledges || self.status(r).is_some_and(|s| s.may_acknowledge);
        let known = self.shard.replicas().iter().filter(may).count() as u64;
        let exceeds = |p: &ServerStatus| p.requires_ack && p.ack_clients > known;
        self.primary().is_some_and(exceeds)
    }

    /// Returns the transactions of a replica that the primary lacks; `None` if that cannot be told yet.
    pub fn errant(&self, replica: &Instance) -> Option<GtidSet> {
        let primary = self.primary()?;
        let status = self.earlier(replica)?;
        if status.has_hidden_errant(self.shard.primary()) {
            return Some(status.executed.position());
        }
        let errant = status.executed.minus(&primary.executed);
        // MySQL sends a transaction before it counts it as executed.
        Some(match status.source_if(self.shard.primary()) {
            Some(_) => errant.without_server(&primary.identity),
            None => errant,
        })
    }

    /// See [`ServerStatus::lacks_own_commits`]. Until a former primary is protected, it may yet finish them.
    pub(crate) fn has_lost_own_commits(&self, replica: &Instance) -> bool {
        let both = self.status(replica).zip(self.primary());
        self.earlier(replica).is_some_and(|s| s.is_protected)
            && both.is_some_and(|(status, primary)| status.lacks_own_commits(primary))
    }

    /// Returns true if the instance is in an evacuated zone.
    pub fn is_evacuated(&self, instance: &Instance) -> bool {
        self.policy.evacuated_zones.contains(&instance.zone)
    }

    /// Selects the replicas that should acknowledge the commits of `primary`. Semi-sync takes the first
    /// acknowledgement, so a replica in the primary's zone may give it only if no other can.
    pub fn select_acknowledgers(
        &self,
        primary: &Instance,
        usable: &[&Instance],
    ) -> BTreeSet<InstanceId> {
        let rank = |r: &Instance| (self.is_evacuated(r), r.zone == primary.zone);
        let best = usable.iter().map(|r| rank(r)).min();
        let chosen = usable.iter().filter(|r| Some(rank(r)) == best);
        chosen.map(|r| r.id).collect()
    }
}
