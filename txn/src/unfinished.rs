//! Transactions over several shards that are not ended everywhere, and what their home says of them.

use crate::recovery::Decision;
use crate::{Gid, Xid, driver};
use catalog::{Catalog, ShardId};
use shard::{Answers, ConnClass, Login, ServerConn, ShardDirectory, ShardHandle};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The shards' servers, each asked over one connection.
pub struct Servers<'a> {
    directory: &'a ShardDirectory,
    pub(crate) catalog: &'a Catalog,
    conns: BTreeMap<ShardId, ServerConn>,
}

impl<'a> Servers<'a> {
    /// Those of a catalog.
    pub fn new(directory: &'a ShardDirectory, catalog: &'a Catalog) -> Self {
        Self {
            directory,
            catalog,
            conns: BTreeMap::new(),
        }
    }

    fn handle(&self, shard: ShardId) -> Result<ShardHandle, String> {
        let known = self.catalog.shards.get(&shard);
        let name = &known.ok_or("it is no shard any more")?.name;
        let handle = self.directory.all().get(name).cloned();
        let handle = handle.ok_or("this proxy has no account for it")?;
        // One that is frozen must not hold up the others.
        match handle.health.answers() {
            Answers::Yes => Ok(handle),
            _ => Err("it does not answer".to_string()),
        }
    }

    /// The account that may do most on a shard.
    pub(crate) fn strongest(&self, shard: ShardId) -> Result<Login, String> {
        self.handle(shard).map(|h| h.strongest().clone())
    }

    /// A connection to a shard, or why there is none.
    pub(crate) async fn conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, String> {
        let usable = |c: &ServerConn| !c.dirty && !c.is_stale();
        if !self.conns.get(&shard).is_some_and(usable) {
            let login = self.handle(shard)?.login;
            let conn = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1);
            let conn = conn.await.map_err(|e| e.to_string())?;
            self.conns.insert(shard, conn);
        }
        let conn = self.conns.get_mut(&shard);
        conn.ok_or_else(|| "it does not answer".to_string())
    }
}

/// What the home shard of a transaction has decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HomeSays {
    /// This.
    Decided(Decision),
    /// Nothing yet: its COMMIT is on its way, or its proxy is gone.
    Nothing,
    /// It cannot be asked; why.
    Silent(String),
}

impl HomeSays {
    /// In words, for a table.
    pub fn text(&self) -> &'static str {
        match self {
            HomeSays::Decided(Decision::Committed) => "commit",
            HomeSays::Decided(Decision::Aborted) => "abort",
            HomeSays::Nothing => "none yet",
            HomeSays::Silent(_) => "home does not answer",
        }
    }
}

/// How a branch waits for its home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchState {
    /// It is prepared, and its rows are locked.
    Prepared,
    /// It has committed, and is undone if home has not.
    Provisional {
        /// Somebody else's change, in the way of undoing it.
        obstacle: Option<String>,
    },
}

/// A branch that waits for the decision of its home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// Which.
    pub xid: Xid,
    /// How.
    pub state: BranchState,
    /// The decision, if there is one: the proxies are about to follow it.
    pub home: HomeSays,
}

impl Waiting {
    /// What is in the way of undoing it.
    pub fn obstacle(&self) -> Option<&str> {
        match &self.state {
            BranchState::Provisional { obstacle } => obstacle.as_deref(),
            BranchState::Prepared => None,
        }
    }

    /// What is about to happen to it, for a table.
    pub fn text(&self) -> String {
        match self.obstacle() {
            Some(obstacle) => format!("{}, but {obstacle}", self.home.text()),
            None => self.home.text().to_string(),
        }
    }
}

/// The branches that wait, as far as shards could be asked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// Those that were found.
    pub branches: Vec<Waiting>,
    /// Shards that may have more, and why nobody knows.
    pub silent: Vec<(ShardId, String)>,
}

/// All branches that wait: a moment each, unless their proxy or home is gone.
pub async fn list(servers: &mut Servers<'_>) -> Unfinished {
    let (mut branches, mut silent) = (Vec::new(), Vec::new());
    for shard in servers.catalog.shard_ids() {
        match branches_on(servers, shard).await {
            Ok(found) => branches.extend(found),
            Err(why) => silent.push((shard, why)),
        }
    }
    let mut said: BTreeMap<Gid, HomeSays> = BTreeMap::new();
    let mut waiting = Vec::new();
    for (xid, state) in branches {
        let home = match said.get(&xid.gid) {
            Some(home) => home.clone(),
            None => home_of(servers, xid.gid).await,
        };
        said.insert(xid.gid, home.clone());
        waiting.push(Waiting { xid, state, home });
    }
    Unfinished {
        branches: waiting,
        silent,
    }
}

async fn branches_on(
    servers: &mut Servers<'_>,
    shard: ShardId,
) -> Result<Vec<(Xid, BranchState)>, String> {
    let conn = servers.conn(shard).await?;
    let (prepared, provisional) = driver::list(conn, shard).await.map_err(|e| e.to_string())?;
    let prepared = prepared.into_iter().map(|xid| (xid, BranchState::Prepared));
    let provisional = provisional.into_iter();
    let provisional =
        provisional.map(|(xid, obstacle)| (xid, BranchState::Provisional { obstacle }));
    Ok(prepared.chain(provisional).collect())
}

/// What the home of a transaction says, without making it decide.
pub async fn home_of(servers: &mut Servers<'_>, gid: Gid) -> HomeSays {
    let home = match servers.conn(gid.home()).await {
        Ok(home) => home,
        Err(why) => return HomeSays::Silent(why),
    };
    if let Err(error) = crate::driver::check_term(home, gid) {
        return HomeSays::Silent(error.to_string());
    }
    match home.decision(&gid.to_string()).await {
        Ok(Some(true)) => HomeSays::Decided(Decision::Committed),
        Ok(Some(false)) => HomeSays::Decided(Decision::Aborted),
        Ok(None) => HomeSays::Nothing,
        Err(why) => HomeSays::Silent(why.to_string()),
    }
}

/// How long ago a transaction was named, by this machine's clock.
pub fn age(gid: Gid) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().saturating_sub(gid.since_epoch())
}

/// What became of a transaction whose home says this, in a word, and what that means. Decisions are kept
/// for so long.
pub fn status(gid: Gid, home: &HomeSays, kept: Duration) -> (&'static str, &'static str) {
    match home {
        HomeSays::Decided(Decision::Committed) => {
            ("COMMITTED", "it is there on every shard that it changed")
        }
        HomeSays::Decided(Decision::Aborted) => ("ABORTED", "nothing of it is there"),
        HomeSays::Silent(_) => (
            "IN DOUBT",
            "its home shard does not answer, and nobody else knows",
        ),
        HomeSays::Nothing if age(gid) > kept => (
            "EXPIRED",
            "it is too old: its decision is forgotten (transactions.decisions_kept_s)",
        ),
        HomeSays::Nothing => (
            "UNDECIDED",
            "it has not committed on several shards: it still runs, or was rolled back, or changed one \
             shard alone",
        ),
    }
}
