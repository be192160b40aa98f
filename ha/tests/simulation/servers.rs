//! Model servers with GTIDs, relay logs and lossless semi-sync, as MariaDB has them.

use catalog::InstanceId;
use fastrand::Rng;
use ha::machine::ServerAction;
use ha::observation::{
    BusyReceiver, Probe, ProbeFailure, ReceiverState, ServerStatus, SlowCommit, SourceStatus,
    StrandedCommits, replication_user,
};
use shard::{GtidSet, TermMarker};
use std::collections::BTreeSet;
use std::time::Duration;

/// The failover leader's place in the network. Other proxies reach every server.
pub(crate) const PROXY: usize = usize::MAX;
const TICK: Duration = Duration::from_millis(50);
const NET_TIMEOUT_S: u64 = 2;
/// How MariaDB's error 1236 begins for a position in a gap of the binlog.
const MISSING_GTID: &str = "The binlog on the master is missing the GTID";

/// A rule that the servers or their driver deliberately violate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A probe ignores the relay log.
    IgnoresRelayLog,
    /// A demotion releases waiting commits without killing their sessions.
    DemotesWithoutKill,
    /// A replica that was disconnected can connect again.
    KeepsAccount,
    /// The term marker survives a restart.
    MarkerSurvivesRestart,
    /// A receiver that is reported as stopped goes on acknowledging.
    ReceiverKeepsRunning,
    /// A proxy passes on an OK that has no GTID.
    TrustsUnloggedCommit,
    /// A probe ignores replication filters.
    IgnoresFilter,
    /// A proxy passes on OKs after someone has turned semi-sync off.
    TrustsDisabledSemiSync,
}

impl Bug {
    pub(crate) const ALL: [Bug; 8] = [
        Bug::TrustsDisabledSemiSync,
        Bug::TrustsUnloggedCommit,
        Bug::IgnoresFilter,
        Bug::IgnoresRelayLog,
        Bug::DemotesWithoutKill,
        Bug::KeepsAccount,
        Bug::MarkerSurvivesRestart,
        Bug::ReceiverKeepsRunning,
    ];
}

/// The server that committed a transaction first, and its sequence number from 1.
pub(crate) type Gtid = (usize, usize);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Life {
    #[default]
    Up,
    Frozen,
    Dead,
}

/// What a server does wrong without reporting an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Misbehavior {
    StopsLogging,
    SkipsRows,
    /// Only the management account and the replicas can log in.
    RefusesLogins,
    /// Only the replicas reach it.
    BlocksProxies,
}

impl Misbehavior {
    pub(crate) const ALL: [Self; 4] = [
        Self::StopsLogging,
        Self::SkipsRows,
        Self::RefusesLogins,
        Self::BlocksProxies,
    ];
}

/// How a server's data differs from what its GTIDs say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Drift {
    skipped: BTreeSet<Gtid>,
    /// The times of the commits that it did not log.
    pub unlogged: BTreeSet<Duration>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Server {
    pub misbehaviors: BTreeSet<Misbehavior>,
    pub drift: Drift,
    pub life: Life,
    pub marker: TermMarker,
    /// True while it responds and sends heartbeats, but writes nothing.
    pub is_disk_stalled: bool,
    pub lacks_durability: bool,
    /// The number of resets that its replication files need before it can replicate.
    pub damage: u32,
    /// Set if its applier cannot apply the next transaction: how long after each start it fails.
    pub applier_fails_after: Option<Duration>,
    applier_fails_at: Option<Duration>,
    /// How often its receiver was started.
    pub receiver_starts: u32,
    /// The binlog, then the relay log.
    log: Vec<Gtid>,
    applied: usize,
    is_read_only: bool,
    requires_ack: bool,
    /// True while the proxies hold its OKs, because someone has turned semi-sync off.
    has_lapsed: bool,
    acknowledges: bool,
    source: Option<usize>,
    is_receiving: bool,
    is_reported_stopped: bool,
    /// The message of the error 1236 that has stopped the receiver.
    refusal: Option<&'static str>,
    is_applying: bool,
    last_heard: Duration,
    /// The replicas that have an account here.
    accounts: BTreeSet<usize>,
    /// True if a proxy has a verified connection, whatever the catalog says by now.
    has_session: bool,
    /// Commits that wait for an acknowledgement, and whether their client is still there.
    waiting: Vec<(Gtid, bool)>,
    acknowledged_commits: u64,
}

impl Server {
    pub(crate) fn has(&self, gtid: Gtid) -> bool {
        self.log[..self.applied].get(gtid.1 - 1) == Some(&gtid)
    }

    pub(crate) fn has_rows_of(&self, gtid: Gtid) -> bool {
        self.has(gtid) && !self.drift.skipped.contains(&gtid)
    }

    pub(crate) fn does(&self, what: Misbehavior) -> bool {
        self.misbehaviors.contains(&what)
    }

    pub(crate) fn admits_proxies(&self) -> bool {
        self.life != Life::Dead
            && !self.does(Misbehavior::RefusesLogins)
            && !self.does(Misbehavior::BlocksProxies)
    }

    /// Returns true if a commit would finish, logged or not.
    pub(crate) fn can_commit(&self) -> bool {
        self.life == Life::Up
            && self.has_session
            && !self.is_read_only
            && !self.is_disk_stalled
            && self.waiting.len() < 3
    }

    /// Begins a commit. A heartbeat has no client.
    pub(crate) fn commit(&mut self, origin: usize, has_client: bool) {
        let gtid = (origin, self.applied + 1);
        self.log.insert(self.applied, gtid);
        self.applied += 1;
        self.waiting.push((gtid, has_client));
    }

    fn apply(&mut self) {
        if self.does(Misbehavior::SkipsRows) {
            self.drift.skipped.extend(&self.log[self.applied..]);
        }
        self.applied = self.log.len();
    }

    pub(crate) fn is_primary_of(&self, term: u16) -> bool {
        self.marker == TermMarker::Primary(term)
    }

    /// Returns true if the binlog lacks the transaction, but has a later one of the same server.
    fn skips(&self, gtid: Gtid) -> bool {
        let mut later = self.log[..self.applied].iter().skip(gtid.1);
        !self.has(gtid) && later.any(|other| other.0 == gtid.0)
    }

    fn discard_relay_log(&mut self) {
        self.log.truncate(self.applied);
    }

    fn start_replication(&mut self, acknowledge: bool) -> bool {
        if self.damage > 0 {
            return false;
        }
        if !self.is_applying {
            self.discard_relay_log();
        }
        self.receiver_starts += 1;
        self.acknowledges = acknowledge;
        self.is_reported_stopped = false;
        self.is_receiving = true;
        self.is_applying = true;
        self.refusal = None;
        true
    }

    fn detach(&mut self) {
        self.refusal = None;
        self.discard_relay_log();
        self.source = None;
        self.acknowledges = false;
        self.is_receiving = false;
        self.is_applying = false;
    }
}

fn gtids(log: &[Gtid]) -> GtidSet {
    let mut last = [0; 4];
    for &(server, n) in log {
        last[server] = n;
    }
    let list = (0..4)
        .filter(|s| last[*s] > 0)
        .map(|s| format!("0-{s}-{}", last[s]));
    Vec::from_iter(list).join(",").parse().unwrap()
}

pub(crate) struct Servers {
    pub all: Vec<Server>,
    pub now: Duration,
    /// The commits that clients were told about.
    pub acknowledged: Vec<Gtid>,
    /// The same for commits without a GTID, by their times.
    pub acknowledged_unlogged: BTreeSet<Duration>,
    /// True while no client writes.
    pub is_idle: bool,
    /// The primary, while the catalog lists no acknowledging replica. The proxies then hold none of its OKs,
    /// but go on refusing those of an earlier term.
    pub unprotected_primary: Option<usize>,
    cuts: BTreeSet<(usize, usize)>,
    bug: Option<Bug>,
}

impl Servers {
    pub(crate) fn new(count: usize, bug: Option<Bug>) -> Self {
        Self {
            all: vec![Server::default(); count],
            now: Duration::from_secs(100),
            acknowledged: Vec::new(),
            acknowledged_unlogged: BTreeSet::new(),
            is_idle: false,
            unprotected_primary: None,
            cuts: BTreeSet::new(),
            bug,
        }
    }

    pub(crate) fn cut(&mut self, a: usize, b: usize) {
        self.cuts.extend([(a, b), (b, a)]);
    }

    pub(crate) fn freeze(&mut self, n: usize) {
        if self.all[n].life == Life::Up {
            self.all[n].life = Life::Frozen;
        }
    }

    /// The worst configuration file: the server comes back writable, and replicates and acknowledges as it
    /// did before.
    pub(crate) fn crash(&mut self, n: usize) {
        let server = &mut self.all[n];
        server.discard_relay_log();
        server.waiting.clear();
        server.refusal = None;
        server.life = Life::Dead;
        server.has_session = false;
        server.is_read_only = false;
        server.requires_ack = false;
        if self.bug != Some(Bug::MarkerSurvivesRestart) {
            server.marker = TermMarker::None;
        }
    }

    pub(crate) fn disable_semi_sync(&mut self, n: usize) {
        let server = &mut self.all[n];
        server.has_lapsed |= std::mem::take(&mut server.requires_ack)
            && self.bug != Some(Bug::TrustsDisabledSemiSync);
    }

    pub(crate) fn revive(&mut self, n: usize) {
        self.all[n].life = Life::Up;
        self.all[n].is_disk_stalled = false;
    }

    /// A crash that leaves the replication files unusable until they are reset so often.
    pub(crate) fn lose_power(&mut self, n: usize, resets: u32) {
        self.crash(n);
        let server = &mut self.all[n];
        server.is_receiving = false;
        server.is_applying = false;
        server.damage = resets;
    }

    /// Drops the last transactions of a crashed server, as a disk that ignores flushes does.
    pub(crate) fn lose_transactions(&mut self, n: usize, count: usize) {
        self.all[n].applied -= count;
        self.all[n].discard_relay_log();
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
        (0..self.all.len()).for_each(|n| self.revive(n));
    }

    pub(crate) fn rebuild(&mut self, n: usize, primary: usize) {
        let log = self.all[primary].log[..self.all[primary].applied].to_vec();
        self.all[n] = Server {
            applied: log.len(),
            log,
            drift: self.all[primary].drift.clone(),
            is_read_only: true,
            ..Server::default()
        };
    }

    pub(crate) fn connect_proxy(&mut self, n: usize, term: u16) {
        let server = &mut self.all[n];
        server.has_session |= server.life == Life::Up && server.is_primary_of(term);
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        let is_blocked = from == PROXY && self.all[to].does(Misbehavior::BlocksProxies);
        self.all[to].life == Life::Up && !is_blocked && !self.cuts.contains(&(from, to))
    }

    /// Returns the source that a replica can log in to.
    fn login(&self, n: usize) -> Option<usize> {
        let replica = &self.all[n];
        let source = replica.source.filter(|s| self.reaches(n, *s))?;
        let is_running = replica.life == Life::Up && replica.is_receiving;
        (is_running && self.all[source].accounts.contains(&n)).then_some(source)
    }

    /// Returns the source that a replica is connected to.
    fn connection(&self, n: usize) -> Option<usize> {
        let last = self.all[n].log.last();
        self.login(n)
            .filter(|source| last.is_none_or(|last| self.all[*source].has(*last)))
    }

    pub(crate) fn release(&mut self, n: usize, up_to: usize) {
        let server = &mut self.all[n];
        for (gtid, has_client) in server.waiting.extract_if(.., |(gtid, _)| gtid.1 <= up_to) {
            server.acknowledged_commits += 1;
            let is_told = has_client && !server.has_lapsed;
            self.acknowledged.extend(is_told.then_some(gtid));
        }
    }

    pub(crate) fn tick(&mut self, rng: &mut Rng) {
        self.now += TICK;
        for n in 0..self.all.len() {
            if let Some(source) = self.login(n)
                && let Some(&last) = self.all[n].log.last()
                && self.all[source].skips(last)
            {
                self.all[n].is_receiving = false;
                self.all[n].refusal = Some(MISSING_GTID);
            }
            if let Some(source) = self.connection(n) {
                self.all[n].last_heard = self.now;
                if rng.bool() && !self.all[n].is_disk_stalled {
                    let known = self.all[n].log.len();
                    let logged = self.all[source].applied;
                    let new = self.all[source].log[known..logged].to_vec();
                    // A receiver discards the events that have its own server_id.
                    let own = new.iter().filter(|(origin, _)| *origin == n);
                    self.all[n].drift.skipped.extend(own);
                    self.all[n].log.extend(new);
                    self.release(source, if self.all[n].acknowledges { logged } else { 0 });
                }
            }
            let server = &mut self.all[n];
            server.has_lapsed &= self.unprotected_primary != Some(n) && !server.requires_ack;
            if server.life != Life::Up || server.is_disk_stalled {
                continue;
            }
            if let Some(delay) = server.applier_fails_after.filter(|_| server.is_applying) {
                server.applier_fails_at.get_or_insert(self.now + delay);
                let failure = server.applier_fails_at.take_if(|at| *at <= self.now);
                server.is_applying = failure.is_none();
            } else if server.is_applying && rng.u32(..4) == 0 {
                server.apply();
            }
            server.has_session &= server.admits_proxies();
            if server.can_commit() && !self.is_idle && rng.u32(..4) == 0 {
                if server.does(Misbehavior::StopsLogging) {
                    server.drift.unlogged.insert(self.now);
                    let is_trusted = self.bug == Some(Bug::TrustsUnloggedCommit);
                    self.acknowledged_unlogged
                        .extend(is_trusted.then_some(self.now));
                } else {
                    server.commit(n, true);
                }
            }
            if !server.requires_ack {
                self.release(n, usize::MAX);
            }
        }
    }

    pub(crate) fn probe(&self, n: usize) -> Probe {
        let server = &self.all[n];
        if server.life == Life::Dead && !self.cuts.contains(&(PROXY, n)) {
            return Err((ProbeFailure::Refused, String::new()));
        } else if !self.reaches(PROXY, n) {
            return Err((ProbeFailure::Silent, String::new()));
        }
        let source = server.source.map(|source| self.source_status(n, source));
        let is_running = source
            .as_ref()
            .is_some_and(|s| s.receiver == ReceiverState::Running);
        let is_client = |r: &usize| self.all[*r].acknowledges && self.connection(*r) == Some(n);
        let sees_relay_log = self.bug != Some(Bug::IgnoresRelayLog);
        let is_committing = server.has_session && server.waiting.is_empty();
        let ack_clients = (0..self.all.len()).filter(is_client).count() as u64;
        let is_stranded =
            ack_clients == 0 && server.waiting.iter().any(|(_, has_client)| *has_client);
        let shows_filter =
            server.does(Misbehavior::SkipsRows) && self.bug != Some(Bug::IgnoresFilter);
        Ok(ServerStatus {
            stranded: if is_stranded {
                StrandedCommits::OfClients
            } else {
                StrandedCommits::None
            },
            is_binlog_closed: server.does(Misbehavior::StopsLogging),
            lossy_settings: BTreeSet::from_iter(
                shows_filter.then(|| "replicate_ignore_db".to_string()),
            ),
            is_applier_deadlocked: false,
            identity: n.to_string(),
            version: String::new(),
            is_durable: !server.lacks_durability,
            slow_commit: (server.is_disk_stalled && is_committing).then(SlowCommit::default),
            marker: server.marker,
            is_writable: !server.is_read_only,
            is_protected: server.is_read_only,
            requires_ack: server.requires_ack,
            ack_clients,
            waiting_commits: server.waiting.len() as u64,
            acknowledged_commits: server.acknowledged_commits,
            may_acknowledge: server.acknowledges,
            is_acknowledging: server.acknowledges && is_running,
            net_timeout_s: NET_TIMEOUT_S,
            executed: gtids(&server.log[..server.applied]),
            received: gtids(
                &server.log[..if sees_relay_log {
                    server.log.len()
                } else {
                    server.applied
                }],
            ),
            source,
        })
    }

    fn source_status(&self, n: usize, source: usize) -> SourceStatus {
        let replica = &self.all[n];
        let is_denied = self.reaches(n, source) && !self.all[source].accounts.contains(&n);
        let is_silent = self.now - replica.last_heard >= Duration::from_secs(NET_TIMEOUT_S);
        SourceStatus {
            port: source as u16,
            user: replication_user(InstanceId(n as u32 + 1)),
            receiver: if !replica.is_receiving || replica.is_reported_stopped {
                ReceiverState::Stopped
            } else if replica.is_disk_stalled {
                ReceiverState::Running
            } else if is_denied || is_silent || self.all[source].life == Life::Dead {
                ReceiverState::Connecting
            } else {
                ReceiverState::Running
            },
            receiver_errno: match replica.refusal {
                Some(_) => 1236,
                // MySQL's error for a missing account depends on its name.
                None if is_denied => [1045, 1524, 2061][n % 3],
                None => 0,
            },
            error: replica.refusal.unwrap_or_default().to_string(),
            is_applying: replica.is_applying,
            applier_errno: match replica.applier_fails_after {
                Some(_) if !replica.is_applying => 1146,
                _ => 0,
            },
            busy_receiver: (replica.is_disk_stalled && replica.is_receiving)
                .then(BusyReceiver::default),
            ..SourceStatus::default()
        }
    }

    pub(crate) fn admit(&mut self, primary: usize, replica: usize) -> bool {
        let is_reached = self.reaches(PROXY, primary);
        self.all[primary]
            .accounts
            .extend(is_reached.then_some(replica));
        is_reached
    }

    /// Returns false if the leader cannot reach the server.
    pub(crate) fn act(&mut self, n: usize, action: ServerAction, primary: usize) -> bool {
        if !self.reaches(PROXY, n) {
            return false;
        }
        let server = &mut self.all[n];
        let bug = self.bug;
        match action {
            ServerAction::PrepareForPromotion => {
                server.detach();
                server.accounts.clear();
            }
            ServerAction::Activate { term, requires_ack } => {
                server.requires_ack = requires_ack;
                server.is_read_only = false;
                server.marker = TermMarker::Primary(term);
            }
            ServerAction::Demote(marker) => {
                let survives = bug == Some(Bug::DemotesWithoutKill);
                server
                    .waiting
                    .iter_mut()
                    .for_each(|commit| commit.1 &= survives);
                server.marker = marker;
                server.has_session = false;
                server.requires_ack = false;
                server.is_read_only = true;
            }
            ServerAction::Protect => {
                server.requires_ack = false;
                server.is_read_only = true;
            }
            ServerAction::RequireAck(on) => server.requires_ack = on,
            ServerAction::Disconnect(_) if bug == Some(Bug::KeepsAccount) => {}
            ServerAction::Disconnect(replica) => {
                server.accounts.retain(|r| *r + 1 != replica.0 as usize)
            }
            ServerAction::Attach { acknowledge } => {
                server.detach();
                server.marker = TermMarker::None;
                server.source = Some(primary);
                server.requires_ack = false;
                server.is_read_only = true;
                server.damage = server.damage.saturating_sub(1);
                return server.start_replication(acknowledge);
            }
            ServerAction::Detach => server.detach(),
            ServerAction::StartReplication { acknowledge } => {
                return server.start_replication(acknowledge);
            }
            ServerAction::StartApplier | ServerAction::StartSerialApplier => {
                server.is_applying = true
            }
            ServerAction::StopReceiver if bug == Some(Bug::ReceiverKeepsRunning) => {
                server.is_reported_stopped = true;
            }
            ServerAction::StopReceiver => server.is_receiving = false,
            ServerAction::Mute => {
                server.is_receiving = false;
                server.acknowledges = false;
            }
            ServerAction::ForgetReplicaPosition => {}
            ServerAction::Mark(marker) => server.marker = marker,
        }
        true
    }
}
