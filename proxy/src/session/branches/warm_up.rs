//! Does the slow parts of acquiring several branches in parallel. The branches themselves are acquired in
//! order, so that two sessions never wait for each other's connections.

use super::Branches;
use crate::session::client_state::ClientState;
use crate::session::exec_error::ExecError;
use crate::worker::Worker;
use crate::worker::undo_setup::WhenTableBusy;
use catalog::ShardId;
use futures_util::future::join_all;
use shard::{BranchName, ShardError};
use std::time::{Duration, Instant};
use txn::TransactionMode;
use txn::undo::setup::UndoSetup;

/// Maximum wait for the logins, so that an unresponsive server does not cost two connect timeouts.
const LOGIN_WAIT: Duration = Duration::from_millis(250);

impl Branches {
    /// Adds an idle connection to each pool that has none. Failures are left to the acquisition to report.
    pub(crate) async fn warm_pools(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shards: &[ShardId],
    ) {
        // The logins would bypass a user's connection limit.
        if shards.len() < 2 || worker.user_shares.are_limited() {
            return;
        }
        let cold: Vec<_> = shards
            .iter()
            .filter(|shard| self.iter().all(|b| b.shard != **shard) && worker.is_up(**shard))
            .filter_map(|shard| match client.replica_for(worker, *shard) {
                Some(replica) => Some(replica.pool.clone()),
                None => worker.pool(*shard).ok(),
            })
            .filter(|pool| pool.has_room() && pool.counts().idle == 0)
            .collect();
        if cold.len() < 2 {
            return;
        }
        let logins = cold.into_iter().map(|pool| {
            let class = client.class;
            let settings = client.settings.plain.clone();
            let database = client.database.on_servers().cloned();
            tokio::task::spawn_local(async move {
                if pool.has_room() {
                    drop(pool.lease(class, &settings, database.as_ref()).await);
                }
            })
        });
        let started = Instant::now();
        let _ = Box::pin(tokio::time::timeout(LOGIN_WAIT, join_all(logins))).await;
        client.statement.waited_since(started);
    }

    /// Checks the undo logs that the running statement needs on `shards`. The coordinator must have been
    /// acquired. A log that is not ready is left to the acquisition to report.
    pub(crate) async fn warm_undo_logs(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        if client.statement.write_set.borrow().changes_nothing {
            return Ok(());
        }
        let tables = &client.statement.write_set.borrow().tables.clone();
        let mut unchecked = Vec::new();
        for &shard in shards {
            let name = self.name_writer(worker, client, shard);
            if matches!(name, Ok(Some(BranchName::UndoLogged(_))))
                && tables
                    .iter()
                    .any(|table| !worker.knows_undo_log(shard, table))
                && worker.is_up(shard)
            {
                unchecked.push(shard);
            }
        }
        if unchecked.len() < 2 {
            return Ok(());
        }
        match check_undo_logs(worker, client, unchecked).await {
            Some(error) => Err(self.abort(error).await),
            None => Ok(()),
        }
    }

    /// Like [`Self::warm_undo_logs`], before it is known which of `shards` will be participants. Every
    /// failure is left to the acquisition to report.
    pub(crate) async fn create_undo_logs(
        &self,
        worker: &Worker,
        client: &ClientState,
        shards: &[ShardId],
    ) {
        if self.mode(worker, client) == TransactionMode::Compensating {
            let mut shards = shards.to_vec();
            // A lone shard is the coordinator, unless the transaction has used another.
            let may_be_participant = shards.len() > 1 || self.is_begun();
            shards.retain(|shard| may_be_participant && worker.is_up(*shard));
            check_undo_logs(worker, client, shards).await;
        }
    }
}

/// Sets up the running statement's undo logs on `shards` in parallel. Returns the first failure.
async fn check_undo_logs(
    worker: &Worker,
    client: &ClientState,
    shards: Vec<ShardId>,
) -> Option<ShardError> {
    let tables = &client.statement.write_set.borrow().tables.clone();
    let checking = shards.into_iter().map(|shard| async move {
        let _admitted = worker.use_primary(Some(shard), &client.info);
        for table in tables.iter() {
            if worker
                .ensure_undo_log(shard, table, WhenTableBusy::Yield)
                .await?
                != UndoSetup::Ready
            {
                break;
            }
        }
        Ok(())
    });
    join_all(checking).await.into_iter().find_map(Result::err)
}
