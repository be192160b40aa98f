//! The commit lock: no write commits through any proxy. Unlike a cut, it also holds single-shard writes.

use super::coordinator::{BACKOFF_FACTOR, CutCoordinator};
use super::error::CutError;
use super::in_doubt::{Confirmation, open_branches, remove_confirmed};
use super::membership::CutMembers;
use crate::recovery_service::random;
use crate::write_gate::LOCK_TIME_MAX;
use catalog::{Catalog, JobKind};
use peers::call::{LockCommits, LockStage, UnlockCommits};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// Attempts are once to twice this far apart, so that two rivals do not collide again.
const RETRY_DELAY_MS: u64 = 100;

/// The held commit lock. Dropping it releases it.
#[derive(Debug)]
pub struct CommitLock {
    /// The time from which the proxies may admit writes again.
    pub expires: Instant,
    /// Closed to release the lock.
    keep: oneshot::Sender<()>,
    task: JoinHandle<Result<(), CutError>>,
}

impl CommitLock {
    /// Releases the lock. After an error, what was read under it must be discarded.
    pub async fn release(self) -> Result<(), CutError> {
        drop(self.keep);
        self.task.await.unwrap_or(Err(CutError::LockExpired))
    }
}

impl CutCoordinator {
    /// Takes the commit lock, retrying for `wait`. Under it, no branch is prepared, every provisional branch
    /// is committed, and no schema change is half done. The change stream must be on.
    pub async fn lock_commits(self: &Rc<Self>, wait: Duration) -> Result<CommitLock, CutError> {
        let first_began = Instant::now();
        loop {
            let began = Instant::now();
            let holder = random().ok_or(CutError::NoRandomNumbers)?;
            let (grant, granted) = oneshot::channel();
            let (keep, released) = oneshot::channel();
            // A task of its own unlocks even if the caller is cancelled.
            let task = tokio::task::spawn_local(self.clone().hold_lock(holder, grant, released));
            if let Ok(expires) = granted.await {
                return Ok(CommitLock {
                    expires,
                    keep,
                    task,
                });
            }
            let error = task.await.ok().and_then(Result::err);
            let error = error.unwrap_or(CutError::LockExpired);
            if matches!(error, CutError::SilentProxy { .. }) {
                self.membership
                    .deregister_silent(&self.catalog().shard_ids())
                    .await;
            }
            let delay = Duration::from_millis(RETRY_DELAY_MS + holder % RETRY_DELAY_MS);
            let delay = delay + began.elapsed() * BACKOFF_FACTOR;
            if first_began.elapsed() + delay > wait {
                return Err(error);
            }
            tokio::time::sleep(delay).await;
        }
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.membership.meta.watch().borrow().clone()
    }

    async fn hold_lock(
        self: Rc<Self>,
        holder: u64,
        grant: oneshot::Sender<Instant>,
        released: oneshot::Receiver<()>,
    ) -> Result<(), CutError> {
        let members = self.current_members().await?;
        let expires = Instant::now() + LOCK_TIME_MAX;
        let holding = async {
            for stage in [LockStage::Statements, LockStage::Commits] {
                let request = LockCommits { holder, stage };
                for reply in self.membership.call(&members, request).await? {
                    reply?;
                }
            }
            self.check_no_ddl()?;
            self.check_none_in_doubt().await?;
            let _ = grant.send(expires);
            let _ = released.await;
            self.check_no_ddl()
        };
        let held = timeout_at(expires, holding).await;
        let unlock = UnlockCommits { holder };
        let were_held = self.membership.call(&members, unlock).await;
        held.map_err(|_| CutError::LockExpired)??;
        if were_held?.contains(&false) {
            return Err(CutError::LockExpired);
        }
        let registered = self.current_members().await?.registered;
        if !registered.is_subset(&members.registered) {
            let why = "a proxy has just started";
            return Err(CutError::UnknownProxies(why.to_string()));
        }
        Ok(())
    }

    async fn current_members(&self) -> Result<CutMembers, CutError> {
        let catalog = self.catalog();
        self.membership
            .members(&catalog, &catalog.shard_ids())
            .await
    }

    /// The gates do not see a job that is paused, or that runs without a statement.
    fn check_no_ddl(&self) -> Result<(), CutError> {
        let catalog = self.catalog();
        let mut jobs = catalog.jobs.values();
        let job = jobs.find(|job| matches!(job.kind, JobKind::Ddl(_)));
        job.map_or(Ok(()), |job| Err(CutError::UnfinishedDdl(job.id.0)))
    }

    async fn check_none_in_doubt(&self) -> Result<(), CutError> {
        let catalog = self.catalog();
        let mut conns = self.conns.take_all(&catalog, &catalog.shard_ids()).await?;
        let mut open = open_branches(&mut conns).await?;
        let provisional = &mut open.provisional;
        let committed = Confirmation::Committed;
        remove_confirmed(&self.conns, &mut conns, &catalog, provisional, committed).await;
        self.conns.put_all(conns);
        let in_doubt = open.prepared.first().or(open.provisional.first());
        in_doubt.map_or(Ok(()), |gid| Err(CutError::InDoubt(*gid)))
    }
}
