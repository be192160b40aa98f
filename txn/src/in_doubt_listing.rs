//! Lists in-doubt transaction branches with their coordinator's decision, and reports the status of a
//! transaction.

use crate::{Gid, Xid, recovery_service};
use catalog::{Catalog, ShardId};
use futures_util::future::join_all;
use shard::{ConnClass, Decision, HealthStatus, Login, ServerConn, ShardDirectory, ShardHandle};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Connections to the shards, one per shard, opened on first use.
pub struct ShardConnections<'a> {
    directory: &'a ShardDirectory,
    pub(crate) catalog: &'a Catalog,
    conns: BTreeMap<ShardId, ServerConn>,
}

impl<'a> ShardConnections<'a> {
    /// Creates the set for the shards of `catalog`, without connecting.
    pub fn new(directory: &'a ShardDirectory, catalog: &'a Catalog) -> Self {
        Self {
            directory,
            catalog,
            conns: BTreeMap::new(),
        }
    }

    /// Moves a shard's connection to a set of its own, which can be used concurrently with others.
    fn split_off(&mut self, shard: ShardId) -> Self {
        let mut part = Self::new(self.directory, self.catalog);
        part.conns.extend(self.conns.remove_entry(&shard));
        part
    }

    fn handle(&self, shard: ShardId) -> Result<ShardHandle, String> {
        let known = self.catalog.shards.get(&shard);
        let name = &known.ok_or("it has been removed from the cluster")?.name;
        let handle = self.directory.all().get(name).cloned();
        let handle = handle.ok_or("this proxy has no account for it")?;
        // A frozen shard must not delay the others.
        match handle.health.status() {
            HealthStatus::Up => Ok(handle),
            _ => Err("it is not responding".to_string()),
        }
    }

    /// Returns the most privileged login for a shard.
    pub(crate) fn privileged_login(&self, shard: ShardId) -> Result<Login, String> {
        self.handle(shard).map(|h| h.privileged_login().clone())
    }

    /// Returns a connection to a shard, or the reason why there is none.
    pub(crate) async fn conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, String> {
        let usable = |c: &ServerConn| !c.dirty && !c.is_stale();
        if !self.conns.get(&shard).is_some_and(usable) {
            let login = self.handle(shard)?.login;
            let conn = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1);
            let conn = conn.await.map_err(|e| e.to_string())?;
            self.conns.insert(shard, conn);
        }
        let conn = self.conns.get_mut(&shard);
        conn.ok_or_else(|| "it is not responding".to_string())
    }
}

/// The state of a transaction on its coordinator shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoordinatorState {
    /// The coordinator has recorded this decision.
    Decided(Decision),
    /// There is no decision yet: the COMMIT is in flight, or its proxy is gone.
    Undecided,
    /// The coordinator cannot be queried, for this reason.
    Unreachable(String),
}

impl CoordinatorState {
    /// Returns a short label for listings.
    pub fn text(&self) -> &'static str {
        match self {
            CoordinatorState::Decided(Decision::Committed) => "commit",
            CoordinatorState::Decided(Decision::Aborted) => "abort",
            CoordinatorState::Undecided => "undecided",
            CoordinatorState::Unreachable(_) => "coordinator unreachable",
        }
    }
}

/// The state in which a branch waits for its coordinator's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchState {
    /// The branch is prepared, and its rows are locked.
    Prepared,
    /// The branch has committed provisionally, and is undone unless the coordinator has committed.
    Provisional {
        /// The conflict that blocks the undo, if any.
        obstacle: Option<String>,
    },
}

/// A branch that waits for its coordinator's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InDoubtBranch {
    /// The branch's transaction and shard.
    pub xid: Xid,
    /// Whether the branch is prepared or provisionally committed.
    pub state: BranchState,
    /// The coordinator's state. If it has decided, the proxies are about to apply the decision.
    pub coordinator: CoordinatorState,
}

impl InDoubtBranch {
    /// Returns the conflict that blocks the branch's undo, if any.
    pub fn obstacle(&self) -> Option<&str> {
        match &self.state {
            BranchState::Provisional { obstacle } => obstacle.as_deref(),
            BranchState::Prepared => None,
        }
    }

    /// Returns the decision and any conflict, as a label for listings.
    pub fn text(&self) -> String {
        match self.obstacle() {
            Some(obstacle) => format!("{}, but {obstacle}", self.coordinator.text()),
            None => self.coordinator.text().to_string(),
        }
    }
}

/// The in-doubt branches of all reachable shards.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InDoubtList {
    /// The branches found.
    pub branches: Vec<InDoubtBranch>,
    /// Shards that could not be queried and may have more, each with the reason.
    pub unreachable: Vec<(ShardId, String)>,
}

/// Lists all in-doubt branches. A branch is in doubt only briefly, unless its proxy or coordinator is gone.
pub async fn list(servers: &mut ShardConnections<'_>) -> InDoubtList {
    let mut branches = Vec::new();
    let mut unreachable = Vec::new();
    let shards = servers.catalog.shard_ids();
    let mut parts = Vec::from_iter(shards.iter().map(|shard| servers.split_off(*shard)));
    let listings = parts.iter_mut().zip(&shards);
    let listed = join_all(listings.map(|(part, shard)| branches_on(part, *shard))).await;
    servers
        .conns
        .extend(parts.into_iter().flat_map(|part| part.conns));
    for (shard, listed) in shards.into_iter().zip(listed) {
        match listed {
            Ok(found) => branches.extend(found),
            Err(why) => unreachable.push((shard, why)),
        }
    }
    let mut states: BTreeMap<Gid, CoordinatorState> = BTreeMap::new();
    let mut waiting = Vec::new();
    for (xid, state) in branches {
        let coordinator = match states.get(&xid.gid) {
            Some(coordinator) => coordinator.clone(),
            None => coordinator_state(servers, xid.gid).await,
        };
        states.insert(xid.gid, coordinator.clone());
        waiting.push(InDoubtBranch {
            xid,
            state,
            coordinator,
        });
    }
    InDoubtList {
        branches: waiting,
        unreachable,
    }
}

async fn branches_on(
    servers: &mut ShardConnections<'_>,
    shard: ShardId,
) -> Result<Vec<(Xid, BranchState)>, String> {
    let conn = servers.conn(shard).await?;
    let (prepared, provisional) = recovery_service::list(conn, shard)
        .await
        .map_err(|e| e.to_string())?;
    let prepared = prepared.into_iter().map(|xid| (xid, BranchState::Prepared));
    let provisional = provisional.into_iter();
    let provisional =
        provisional.map(|(xid, obstacle)| (xid, BranchState::Provisional { obstacle }));
    Ok(prepared.chain(provisional).collect())
}

/// Reads a transaction's state from its coordinator, without forcing a decision.
pub async fn coordinator_state(servers: &mut ShardConnections<'_>, gid: Gid) -> CoordinatorState {
    let coordinator = match servers.conn(gid.coordinator()).await {
        Ok(coordinator) => coordinator,
        Err(why) => return CoordinatorState::Unreachable(why),
    };
    if let Err(error) = crate::recovery_service::check_term(coordinator, gid) {
        return CoordinatorState::Unreachable(error.to_string());
    }
    match coordinator.decision(&gid.to_string()).await {
        Ok(Some(decision)) => CoordinatorState::Decided(decision),
        Ok(None) => CoordinatorState::Undecided,
        Err(why) => CoordinatorState::Unreachable(why.to_string()),
    }
}

/// Returns the time since the gid was generated, by this machine's clock.
pub fn age(gid: Gid) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().saturating_sub(gid.since_epoch())
}

/// Returns a transaction's status keyword and its explanation. `retention` is how long decision records are
/// retained.
pub fn status(
    gid: Gid,
    coordinator: &CoordinatorState,
    retention: Duration,
) -> (&'static str, &'static str) {
    match coordinator {
        CoordinatorState::Decided(Decision::Committed) => {
            ("COMMITTED", "committed on every shard that it changed")
        }
        CoordinatorState::Decided(Decision::Aborted) => ("ABORTED", "rolled back on all shards"),
        CoordinatorState::Unreachable(_) => (
            "IN DOUBT",
            "the coordinator shard is unreachable, and no other shard knows the outcome",
        ),
        CoordinatorState::Undecided if age(gid) > retention => (
            "EXPIRED",
            "older than transactions.decision_retention_s, so any decision record has been purged",
        ),
        CoordinatorState::Undecided => (
            "UNDECIDED",
            "no distributed commit is recorded: the transaction is still running, was rolled back, or \
             changed only one shard",
        ),
    }
}
