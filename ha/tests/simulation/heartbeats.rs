//! The model of the proxies' heartbeats. Its filters spare the marker row, which is the worse case.

use crate::servers::{Life, PROXY, Servers};
use catalog::Shard;
use ha::observation::{CommitInterruption, CommitOutage, HeartbeatReport};
use shard::HeartbeatState;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Heartbeats {
    term: u16,
    interrupted_at: Option<Duration>,
    failed_at: Option<Duration>,
}

impl Heartbeats {
    pub(crate) fn next(&mut self, servers: &Servers, shard: &Shard) -> HeartbeatReport {
        if self.term != shard.term {
            *self = Self {
                term: shard.term,
                ..Self::default()
            };
        }
        let now = servers.now;
        let is_reached = |port: u16| {
            servers.reaches(PROXY, port.into()) && servers.all[usize::from(port)].admits_proxies()
        };
        let primary = &servers.all[usize::from(shard.primary().port)];
        let commits = is_reached(shard.primary().port) && primary.can_commit();
        let fails = !primary.admits_proxies() && primary.life != Life::Frozen;
        self.interrupted_at = (!commits).then(|| self.interrupted_at.unwrap_or(now));
        self.failed_at = fails.then(|| self.failed_at.unwrap_or(now));
        let replicas = shard
            .replicas()
            .iter()
            .filter(|replica| replica.is_active() && is_reached(replica.port));
        let reached = BTreeSet::from_iter(replicas.map(|replica| replica.id));
        let state = if commits {
            HeartbeatState::Applied
        } else {
            HeartbeatState::Pending
        };
        HeartbeatReport {
            term: shard.term,
            version: shard.replication.version,
            interruption: self.interrupted_at.map(|at| CommitInterruption {
                duration: now - at,
                why: String::new(),
                has_failed: fails,
            }),
            replicas: reached.iter().map(|id| (*id, state)).collect(),
            outage: self.failed_at.map(|at| CommitOutage {
                duration: now - at,
                reached,
            }),
        }
    }
}
