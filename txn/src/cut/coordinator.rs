//! Takes cuts for the readers of one thread. Concurrent readers of the same tables and shards share a round:
//! one hold, and one check of the in-doubt transactions.

use super::connections::{IdleConns, ShardConns};
use super::error::CutError;
use super::in_doubt::{Confirmation, open_branches, remove_confirmed};
use super::membership::{CutMembers, ProxyMembership};
use crate::recovery_service::random;
use crate::{Gid, TransactionConfig};
use catalog::{Catalog, ShardId};
use peers::call::{HeldCommits, HoldCommits, ReleaseCommits, TableBits};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};

/// Maximum number of concurrent rounds. Each takes a connection per shard, outside the pools.
const ROUNDS_MAX: usize = 2;
/// After a failed round, commits run for this multiple of the time for which it has held them.
pub(super) const BACKOFF_FACTOR: u32 = 2;

/// What a cut covers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CutScope {
    /// The tables that are read.
    pub tables: TableBits,
    /// The shards that are read, in ascending order.
    pub shards: Vec<ShardId>,
    /// The commits that are held.
    pub commits: HeldCommits,
}

#[derive(Clone)]
enum Phase {
    Preparing,
    Held,
    Ended(Result<(), CutError>),
}

struct Round {
    phase: watch::Sender<Phase>,
    /// Has a receiver for each reader that still needs the hold.
    readers: watch::Sender<()>,
    /// How long commits were held.
    held: Cell<Duration>,
}

/// The time during which commits are held for a reader. Dropping it gives up the cut.
pub struct CutWindow {
    phase: watch::Receiver<Phase>,
    reader: watch::Receiver<()>,
}

impl CutWindow {
    /// Ends the reader's part of the hold. On success, all that it has read since the window opened belongs
    /// to one cut; otherwise that must be discarded.
    pub async fn close(mut self) -> Result<(), CutError> {
        drop(self.reader);
        let ended = self
            .phase
            .wait_for(|phase| matches!(phase, Phase::Ended(_)))
            .await;
        match ended.as_deref() {
            Ok(Phase::Ended(result)) => result.clone(),
            _ => Err(CutError::Expired),
        }
    }
}

/// Takes cuts on one thread, which must run a local runtime.
pub struct CutCoordinator {
    pub(super) membership: Arc<ProxyMembership>,
    hold: Duration,
    pub(crate) conns: IdleConns,
    /// The rounds that readers can join: those that do not hold commits yet, and those that have just failed.
    rounds: RefCell<HashMap<CutScope, Rc<Round>>>,
    permits: Semaphore,
}

impl CutCoordinator {
    /// Creates a coordinator without connections.
    pub fn new(membership: Arc<ProxyMembership>, config: &TransactionConfig) -> Rc<Self> {
        Rc::new(Self {
            conns: IdleConns::new(membership.shards.clone()),
            membership,
            hold: config.snapshot_hold(),
            rounds: RefCell::default(),
            permits: Semaphore::new(ROUNDS_MAX),
        })
    }

    /// Closes the connections that have been idle for too long.
    pub fn close_idle(&self) {
        self.conns.close_idle();
    }

    /// Makes one attempt to hold the commits of `scope`. They wait until the window is closed, so the caller
    /// should already have its connections.
    pub async fn open(self: &Rc<Self>, scope: &CutScope) -> Result<CutWindow, CutError> {
        let mut window = self.join(scope);
        let phase = window
            .phase
            .wait_for(|phase| !matches!(phase, Phase::Preparing))
            .await;
        match phase.map(|phase| phase.clone()) {
            Ok(Phase::Held) => Ok(window),
            Ok(Phase::Ended(Err(error))) => Err(error),
            _ => Err(CutError::Expired),
        }
    }

    fn join(self: &Rc<Self>, scope: &CutScope) -> CutWindow {
        let mut rounds = self.rounds.borrow_mut();
        let round = rounds.entry(scope.clone()).or_insert_with(|| {
            let round = Rc::new(Round {
                phase: watch::Sender::new(Phase::Preparing),
                readers: watch::Sender::new(()),
                held: Cell::default(),
            });
            // A task of its own releases the hold even if every reader is cancelled.
            tokio::task::spawn_local(self.clone().run(scope.clone(), round.clone()));
            round
        });
        CutWindow {
            phase: round.phase.subscribe(),
            reader: round.readers.subscribe(),
        }
    }

    fn stop_joining(&self, scope: &CutScope, round: &Rc<Round>) {
        let mut rounds = self.rounds.borrow_mut();
        if rounds
            .get(scope)
            .is_some_and(|open| Rc::ptr_eq(open, round))
        {
            rounds.remove(scope);
        }
    }

    async fn run(self: Rc<Self>, scope: CutScope, round: Rc<Round>) {
        let result = self.attempt(&scope, &round).await;
        round.phase.send_replace(Phase::Ended(result.clone()));
        let Err(error) = result else {
            return;
        };
        tracing::debug!(%error, "cannot take a consistent cut");
        self.rounds
            .borrow_mut()
            .entry(scope.clone())
            .or_insert_with(|| round.clone());
        if matches!(error, CutError::SilentProxy { .. }) {
            self.membership.deregister_silent(&scope.shards).await;
        }
        tokio::time::sleep(round.held.get().min(self.hold) * BACKOFF_FACTOR).await;
        self.stop_joining(&scope, &round);
    }

    async fn attempt(&self, scope: &CutScope, round: &Rc<Round>) -> Result<(), CutError> {
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        let catalog = self.membership.meta.watch().borrow().clone();
        let holder = random().ok_or(CutError::NoRandomNumbers)?;
        let members = self.membership.members(&catalog, &scope.shards).await?;
        let mut conns = self.conns.take_all(&catalog, &scope.shards).await?;
        let began = Instant::now();
        let in_doubt = async {
            self.hold_commits(&members, holder, scope).await?;
            let reading = self.admit_readers(&catalog, &mut conns, scope, round);
            let in_doubt = tokio::time::timeout_at((began + self.hold).into(), reading).await;
            in_doubt.unwrap_or(Err(CutError::Expired))
        };
        let in_doubt = in_doubt.await;
        self.conns.put_all(conns);
        let release = ReleaseCommits {
            holder,
            in_doubt: in_doubt.iter().flatten().map(Gid::to_string).collect(),
        };
        let replies = self.membership.call(&members, release).await;
        round.held.set(began.elapsed());
        check_unrelated(in_doubt?, replies?)?;
        self.membership.check_unchanged(&members)
    }

    async fn hold_commits(
        &self,
        members: &CutMembers,
        holder: u64,
        scope: &CutScope,
    ) -> Result<(), CutError> {
        let request = HoldCommits {
            holder,
            tables: scope.tables,
            time: self.hold,
            commits: scope.commits,
        };
        let replies = self.membership.call(members, request).await?;
        if replies.contains(&false) {
            return Err(CutError::SlowCommit);
        }
        Ok(())
    }

    /// Opens the readers' windows and waits until they are closed. Returns the transactions that the readers
    /// may have seen on only some shards.
    async fn admit_readers(
        &self,
        catalog: &Catalog,
        conns: &mut ShardConns,
        scope: &CutScope,
        round: &Rc<Round>,
    ) -> Result<BTreeSet<Gid>, CutError> {
        let mut open = open_branches(conns).await?;
        remove_confirmed(
            &self.conns,
            conns,
            catalog,
            &mut open.provisional,
            Confirmation::Committed,
        )
        .await;
        if let Some(gid) = open
            .provisional
            .first()
            .filter(|_| scope.tables == TableBits::ALL)
        {
            // The cut cannot succeed, and a reader that holds locks could not open its snapshots again.
            return Err(CutError::InDoubt(*gid));
        }
        self.stop_joining(scope, round);
        round.phase.send_replace(Phase::Held);
        round.readers.closed().await;
        remove_confirmed(
            &self.conns,
            conns,
            catalog,
            &mut open.prepared,
            Confirmation::NotCommitted,
        )
        .await;
        Ok(&open.prepared | &open.provisional)
    }
}

/// Fails unless every proxy has kept its hold, and each transaction in doubt is known to change other tables.
fn check_unrelated(
    mut in_doubt: BTreeSet<Gid>,
    replies: Vec<Option<Vec<String>>>,
) -> Result<(), CutError> {
    for unrelated in replies {
        for gid in unrelated
            .ok_or(CutError::Expired)?
            .iter()
            .filter_map(|gid| gid.parse::<Gid>().ok())
        {
            in_doubt.remove(&gid);
        }
    }
    in_doubt
        .first()
        .map_or(Ok(()), |gid| Err(CutError::InDoubt(*gid)))
}
