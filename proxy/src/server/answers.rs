//! This proxy's answers: to other proxies, and to itself when all are asked.

mod contenders;
mod epochs;
mod statistics;

use crate::process_state::Shared;
use crate::registry::Kill as Ending;
use meta_client::BoxFuture;
use peers::call::epochs::Behind;
use peers::call::{
    Counters, FAILING_TASK, KillAsked, Killed, POOL_STATES, SessionView, SessionsAsked,
};
use peers::{Answering, PeerAnswer, PeerCall, Whose};
use shard::PoolCounts;
use stats::audit::AuditEvent;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Answers from what the workers share, or asks them.
pub(super) struct Answers(Weak<Shared>);

impl Answers {
    pub(super) fn of(shared: &Arc<Shared>) -> Self {
        Self(Arc::downgrade(shared))
    }
}

impl Answering for Answers {
    fn answer(&self, call: PeerCall) -> BoxFuture<PeerAnswer> {
        let shared = self.0.upgrade();
        Box::pin(async move {
            match (call, shared) {
                (PeerCall::Sessions(asked), Some(s)) => PeerAnswer::Sessions(s.sessions(&asked)),
                (PeerCall::Kill(kill), Some(s)) => PeerAnswer::Kill(s.kill(&kill)),
                (PeerCall::Counters(_), Some(s)) => PeerAnswer::Counters(s.counters()),
                (PeerCall::Epoch(asked), Some(s)) => PeerAnswer::Epoch(s.behind(asked).await),
                (PeerCall::Contenders(_), Some(s)) => PeerAnswer::Contenders(s.contenders().await),
                (PeerCall::GiveWay(one), Some(s)) => PeerAnswer::GiveWay(s.give_way(one).await),
                (PeerCall::Commits(asked), Some(s)) => {
                    PeerAnswer::Commits(s.recovery.own.answer(asked))
                }
                (PeerCall::HoldCommits(h), Some(s)) => {
                    let time = h.time.min(s.transactions.snapshot_time());
                    PeerAnswer::HoldCommits(s.commits.hold(h.holder, time).await)
                }
                (PeerCall::ReleaseCommits(r), Some(s)) => {
                    s.commits.release(r.holder);
                    PeerAnswer::ReleaseCommits(())
                }
                (PeerCall::KeyMove(one), Some(s)) => {
                    s.key_moves.begin(one);
                    PeerAnswer::KeyMove(())
                }
                (PeerCall::KeyMoveEnded(one), Some(s)) => {
                    s.key_moves.end(&one.gid);
                    PeerAnswer::KeyMoveEnded(())
                }
                (PeerCall::KeyMoves(_), Some(s)) => PeerAnswer::KeyMoves(s.key_moves.own()),
                (PeerCall::Digests(asked), Some(s)) => PeerAnswer::Digests(s.digests(asked).await),
                (PeerCall::Slow(asked), Some(s)) => PeerAnswer::Slow(s.slow_statements(&asked)),
                (PeerCall::Load(asked), Some(s)) => {
                    PeerAnswer::Load(s.statistics.seconds_behind(asked.behind_s))
                }
                (PeerCall::Partitions(_), Some(s)) => PeerAnswer::Partitions(s.partitions().await),
                (PeerCall::Log(asked), Some(s)) => PeerAnswer::Log(s.log.change(asked.filter)),
                // The proxy has ended, and with it every session.
                (PeerCall::Sessions(_), None) => PeerAnswer::Sessions(Vec::new()),
                (PeerCall::Kill(_), None) => PeerAnswer::Kill(Killed::Unknown),
                (PeerCall::Counters(_), None) => PeerAnswer::Counters(Counters::default()),
                (PeerCall::Epoch(_), None) => PeerAnswer::Epoch(Behind::default()),
                (PeerCall::Contenders(_), None) => PeerAnswer::Contenders(Vec::new()),
                (PeerCall::GiveWay(_), None) => PeerAnswer::GiveWay(false),
                (PeerCall::Commits(_), None) => PeerAnswer::Commits(Vec::new()),
                (PeerCall::HoldCommits(_), None) => PeerAnswer::HoldCommits(true),
                (PeerCall::ReleaseCommits(_), None) => PeerAnswer::ReleaseCommits(()),
                (PeerCall::KeyMove(_), None) => PeerAnswer::KeyMove(()),
                (PeerCall::KeyMoveEnded(_), None) => PeerAnswer::KeyMoveEnded(()),
                (PeerCall::KeyMoves(_), None) => PeerAnswer::KeyMoves(Vec::new()),
                (PeerCall::Digests(_), None) => PeerAnswer::Digests(Default::default()),
                (PeerCall::Slow(_), None) => PeerAnswer::Slow(Vec::new()),
                (PeerCall::Load(_), None) => PeerAnswer::Load(Vec::new()),
                (PeerCall::Partitions(_), None) => PeerAnswer::Partitions(Vec::new()),
                (PeerCall::Log(_), None) => PeerAnswer::Log(Ok(String::new())),
            }
        })
    }
}

/// One number for each name: each worker has its own pools.
fn summed(counts: impl Iterator<Item = (String, u64)>) -> BTreeMap<String, u64> {
    let mut out = BTreeMap::new();
    counts.for_each(|(name, n)| *out.entry(name).or_default() += n);
    out
}

impl Shared {
    /// True if a session is one of those. A user of this proxy's configuration file is another than one
    /// of the cluster with the same name.
    fn is_among(&self, whose: &Whose, user: &str) -> bool {
        match whose {
            Whose::Anybodys => true,
            Whose::User(name) => name == user && !self.users.is_of_file(name),
        }
    }

    /// The sessions here.
    fn sessions(&self, asked: &SessionsAsked) -> Vec<SessionView> {
        let mut views = self.registry.views();
        views.retain(|v| self.is_among(&asked.visible_to, &v.user));
        views
    }

    /// Ends a session here, or its statement.
    pub(crate) fn kill(&self, kill: &KillAsked) -> Killed {
        let Some(target) = self.registry.get(kill.id) else {
            return Killed::Unknown;
        };
        if !self.is_among(&kill.by, &target.user()) {
            return Killed::NotOwner;
        }
        let (ending, what) = match kill.query {
            true => (Ending::Query, "its statement is ended"),
            false => (Ending::Connection, "its session is ended"),
        };
        target.kill(ending);
        let whose = (&*target.user(), &*target);
        let what = || (what.to_string(), None);
        self.statistics.audit(AuditEvent::Kill, whose, what);
        Killed::Done
    }

    fn counters(&self) -> Counters {
        let counts = self.metrics.all();
        let rules = self.traffic.hits().into_iter();
        let rules = rules.map(|(number, n)| (format!("traffic_rule_{number}"), n));
        let shards = self.shards();
        let unused = shards.keys().map(|s| (s.clone(), PoolCounts::default()));
        let pools = unused.chain(self.pools.all()).flat_map(|(shard, n)| {
            let counts = [n.leased, n.pipelines, n.idle, n.waiting];
            let named = POOL_STATES.into_iter().zip(counts);
            named.map(move |(state, n)| (format!("pool_{state}_{shard}"), n as u64))
        });
        let failing = supervisor::tasks()
            .into_iter()
            .filter(|(_, task)| task.is_failing());
        let failing = failing.map(|(name, task)| (format!("{FAILING_TASK}{name}"), task.restarts));
        let (prepared, prepared_oldest_ms) = self.recovery.in_doubt();
        Counters {
            uptime_s: self.registry.now_ms() / 1_000,
            sessions: self.registry.count() as u64,
            epoch: self.epoch_of_all(),
            prepared,
            prepared_oldest_ms,
            blocked: self.recovery.blocked(),
            counts: counts
                .map(|(name, _, n)| (name.to_string(), n))
                .chain(rules)
                .chain(failing)
                .chain(summed(pools))
                .collect(),
        }
    }
}
