//! Acquires a session's connections to replicas.

use super::Branches;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use crate::worker::replica_cache::ReadReplica;
use catalog::ShardId;
use shard::{Lease, Settings, ShardError};
use std::rc::Rc;
use std::time::Instant;

impl Branches {
    /// Returns true if a branch is on a replica.
    pub(crate) fn is_on_replica(&self) -> bool {
        self.iter().any(|b| b.replica_epoch.is_some())
    }

    /// Gives the session a branch on a replica if possible, unless it has one on the shard.
    pub(super) async fn connect_to_replica(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        wanted: &Rc<Settings>,
    ) {
        if let Some(is_replica) = self.get(shard).map(|b| b.replica_epoch.is_some()) {
            if is_replica {
                client.statement.has_read_replica.set(true);
            }
            return;
        }
        // The end of the term would abort a transaction that begins during a switchover.
        let is_changing = |s: &catalog::Shard| s.replication.change.is_some();
        if self.in_transaction() && worker.catalog().shards.get(&shard).is_some_and(is_changing) {
            return;
        }
        let Some(replica) = client.replica_for(worker, shard) else {
            return;
        };
        let started = Instant::now();
        let using = worker.use_primary(Some(shard), &client.info);
        let leased = self.lease(worker, client, shard, &replica.pool, wanted);
        let leased = leased.await;
        client.statement.waited_since(started);
        if let Some(mut branch) = client.unless_failed(worker, &replica, leased) {
            branch.replica_epoch = client.statement.replica_demand.map(|demand| demand.epoch);
            // A switchover lets the branch finish, like one on the primary.
            branch.primary_use = using;
            self.put(branch);
        }
    }
}

impl ClientState {
    /// Returns the replica on which the running statement should read a shard, or `None` for the primary.
    pub(crate) fn replica_for(&self, worker: &Worker, shard: ShardId) -> Option<Rc<ReadReplica>> {
        worker.replica(shard, self.statement.replica_demand?)
    }

    /// Leases a connection to a replica, if the statement should use one and it accepts the login.
    pub(crate) async fn lease_replica(
        &self,
        worker: &Worker,
        shard: ShardId,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Option<Lease> {
        let replica = self.replica_for(worker, shard)?;
        let leased = replica.pool.lease(self.class, settings, database).await;
        self.unless_failed(worker, &replica, leased)
    }

    fn unless_failed<T>(
        &self,
        worker: &Worker,
        replica: &ReadReplica,
        leased: Result<T, ShardError>,
    ) -> Option<T> {
        if let Err(error) = &leased {
            tracing::debug!(%error, "cannot connect to a replica; reading from the primary");
            worker.avoid_replica(replica.id);
        } else {
            self.statement.has_read_replica.set(true);
        }
        leased.ok()
    }
}
