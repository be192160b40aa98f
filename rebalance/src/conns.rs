//! Connections of a job: each holds a lock of its server under a name. Whoever takes the job over ends those
//! of its last driver by that name; a proxy that has lost the job finds out with the next one that it opens.

use crate::Trouble;
use catalog::{JobId, ShardId};
use meta_client::MetaService;
use shard::account::lock_name;
use shard::{ConnClass, Login, ServerConn, ShardDirectory};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Connections that nobody has used for so long are closed: a job may follow for days.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// How long a connection that was ended may take to be gone.
const GONE_MAX: Duration = Duration::from_secs(10);
const GONE_LOOK: Duration = Duration::from_millis(20);
/// Statements prepared on one connection at a time: full batches of a few tables.
const PREPARED_MAX: usize = 16;
/// What is stored is taken as it is, moments mean the same everywhere, and what waits for a lock does not
/// wait for long.
const SETTINGS: [&str; 3] = [
    // MySQL refuses some statements without one, though every name is whole.
    "USE shardwright_sys",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET NAMES utf8mb4, \
     sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+00:00', foreign_key_checks = 0, \
     innodb_lock_wait_timeout = 5, wait_timeout = 28800",
];

/// What a connection of a job does on its shard; one of each there is at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Makes and drops copies.
    Prepare,
    /// Switches tables.
    Switch,
    /// Compares rows.
    Compare,
    /// Asks how much the server has to do.
    Measure,
    /// Follows the log of this shard.
    Follow(ShardId),
    /// Reads rows for the lane of this shard.
    Read(ShardId),
    /// Writes rows for the lane of this shard.
    Write(ShardId),
}

impl Role {
    /// All that there may be in a job whose rows are read from these shards.
    fn all(sources: &[ShardId]) -> Vec<Role> {
        let of_lane = |s: &ShardId| [Role::Follow(*s), Role::Read(*s), Role::Write(*s)];
        let mut all = vec![Role::Prepare, Role::Switch, Role::Compare, Role::Measure];
        all.extend(sources.iter().flat_map(of_lane));
        all
    }

    /// The lock that says that somebody does it.
    fn lock(self, job: JobId) -> String {
        lock_name(&self.name(job))
    }

    /// The same as proxies of the version before called it, which may still work on the job.
    fn lock_of_before(self, job: JobId) -> String {
        format!("'shardwright_{}'", self.name(job))
    }

    fn name(self, job: JobId) -> String {
        let role = match self {
            Role::Prepare => "prepare".to_string(),
            Role::Switch => "switch".to_string(),
            Role::Compare => "compare".to_string(),
            Role::Measure => "measure".to_string(),
            Role::Follow(s) => format!("follow_{}", s.0),
            Role::Read(s) => format!("read_{}", s.0),
            Role::Write(s) => format!("write_{}", s.0),
        };
        format!("reshard_{}_{role}", job.0)
    }
}

/// The servers, for one job.
#[derive(Clone)]
pub(crate) struct Servers {
    pub shards: Arc<ShardDirectory>,
    pub meta: Arc<dyn MetaService>,
    pub job: JobId,
    /// The incarnation that works on it.
    pub driver: u64,
}

impl Servers {
    /// The name of a shard.
    pub(crate) fn name(&self, shard: ShardId) -> String {
        self.meta.watch().borrow().shard_name(shard).to_string()
    }

    pub(crate) fn is_guest(&self, shard: ShardId) -> bool {
        self.meta.watch().borrow().guests.contains_key(&shard)
    }

    /// How a shard is reached with the most rights that there are.
    pub(crate) fn login(&self, shard: ShardId) -> Result<Login, Trouble> {
        let name = self.name(shard);
        let handle = self.shards.shard_or_guest(&name);
        let handle =
            handle.ok_or_else(|| Trouble::new(format!("no account for shard {name} here")))?;
        Ok(handle.strongest().clone())
    }

    /// A connection that nobody can take over.
    pub(crate) async fn plain(&self, shard: ShardId) -> Result<ServerConn, Trouble> {
        let login = self.login(shard)?;
        let class = ConnClass::default();
        let mut conn = ServerConn::connect(&login, class, Rc::default(), PREPARED_MAX).await?;
        if let Some(handle) = self.shards.shard_or_guest(&login.shard) {
            conn.watch(handle.health);
        }
        conn.is_guest = self.is_guest(shard);
        for set in SETTINGS {
            conn.run(set).await?;
        }
        if conn.version.contains("MariaDB") {
            // What a shard has stored is not judged once more.
            conn.run("SET SESSION check_constraint_checks = 0").await?;
        }
        Ok(conn)
    }

    /// Fails if another proxy drives the job by now.
    pub(crate) async fn check_driver(&self) -> Result<(), Trouble> {
        let state = self.meta.state().await?;
        let driver = state.catalog.reshards.get(&self.job).map(|r| r.driver);
        match driver == Some(self.driver) {
            true => Ok(()),
            false => Err(Trouble::new("another proxy has taken the job over")),
        }
    }

    /// A connection that does this part of the job; whoever did it before is ended first.
    pub(crate) async fn open(&self, shard: ShardId, role: Role) -> Result<ServerConn, Trouble> {
        let mut conn = self.plain(shard).await?;
        let get = format!("SELECT GET_LOCK({}, 0)", role.lock(self.job));
        if conn.run(&get).await?.number() != Some(1) {
            self.end_others(&mut conn, &[role]).await?;
            if conn.run(&get).await?.number() != Some(1) {
                return Err(still_there(self.job, &conn));
            }
        }
        if matches!(role, Role::Prepare | Role::Switch) {
            // Who changes names and structure must not wait for a table for as long as others do.
            conn.run("SET SESSION lock_wait_timeout = 5").await?;
        }
        // Whoever drives from now on has to end this connection first.
        self.check_driver().await?;
        Ok(conn)
    }

    /// Ends all that a former driver, or work that was given up, may still do on a shard: a row that it
    /// read long ago must not arrive after newer ones.
    pub(crate) async fn end_all(&self, shard: ShardId, sources: &[ShardId]) -> Result<(), Trouble> {
        let mut conn = self.plain(shard).await?;
        self.end_others(&mut conn, &Role::all(sources)).await
    }

    async fn end_others(&self, conn: &mut ServerConn, roles: &[Role]) -> Result<(), Trouble> {
        let names = roles
            .iter()
            .flat_map(|r| [r.lock(self.job), r.lock_of_before(self.job)]);
        let held = names.map(|name| format!("IS_USED_LOCK({name})"));
        let held = format!("SELECT {}", held.collect::<Vec<_>>().join(", "));
        let until = Instant::now() + GONE_MAX;
        loop {
            let rows = conn.run(&held).await?.text_rows()?;
            let threads = rows.iter().flatten().filter_map(|t| t.parse::<u64>().ok());
            let threads: Vec<u64> = threads.collect();
            if threads.is_empty() {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(still_there(self.job, conn));
            }
            self.check_driver().await?;
            for thread in threads {
                // It may have ended in the meantime.
                let _ = conn.run(&format!("KILL {thread}")).await;
            }
            tokio::time::sleep(GONE_LOOK).await;
        }
    }
}

fn still_there(job: JobId, conn: &ServerConn) -> Trouble {
    let (job, shard) = (job.0, &conn.shard);
    Trouble::new(format!(
        "another connection still works on redistribution {job} on {shard}"
    ))
}

/// Connections that do the same on several shards, opened when they are needed.
pub(crate) struct Conns {
    servers: Servers,
    role: Role,
    open: BTreeMap<ShardId, ServerConn>,
    used: Instant,
}

impl Conns {
    pub(crate) fn new(servers: Servers, role: Role) -> Self {
        Self {
            servers,
            role,
            open: BTreeMap::new(),
            used: Instant::now(),
        }
    }

    pub(crate) async fn on(&mut self, shard: ShardId) -> Result<&mut ServerConn, Trouble> {
        self.used = Instant::now();
        match self.open.entry(shard) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(free) => Ok(free.insert(self.servers.open(shard, self.role).await?)),
        }
    }

    /// Closes them all.
    pub(crate) fn clear(&mut self) {
        self.open.clear();
    }

    /// Closes them if they were not needed for a while.
    pub(crate) fn clear_idle(&mut self) {
        if self.used.elapsed() > IDLE_MAX {
            self.clear();
        }
    }
}
