//! The shard directory of a process: login and health of each shard, by name.

use crate::account::AccountRegistry;
use crate::health::ServerInfo;
use crate::{ConnClass, InstanceHealth, Login, ServerConn, ServerKind, ShardError};
use sql::Flavor;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, Weak};

/// The logins and health of one shard.
#[derive(Debug, Clone)]
pub struct ShardHandle {
    /// Login of the internal account; [`Login::with_account`] derives those of client accounts.
    pub login: Login,
    /// Login of the management account, which runs DDL, if it is a separate account.
    pub manager: Option<Login>,
    /// Latest health check results, shared by all clones of the handle.
    pub health: Arc<InstanceHealth>,
}

impl ShardHandle {
    /// Returns the most privileged login: the management account, or else the only account.
    pub fn privileged_login(&self) -> &Login {
        self.manager.as_ref().unwrap_or(&self.login)
    }

    /// Opens a dedicated connection with the most privileged login. Its waits end if the primary goes down.
    pub async fn connect_privileged(&self) -> Result<ServerConn, ShardError> {
        let login = self.privileged_login();
        let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
        conn.watch(self.health.clone());
        Ok(conn)
    }

    /// Returns true if the handle points to the primary that the catalog names.
    pub fn is_current(&self, shard: &catalog::Shard) -> bool {
        let login = &self.login;
        (&*login.host, login.port) == shard.primary().address() && login.term.number() == shard.term
    }

    /// Ends the term: all connections made through this handle fail, and so does whatever waits for them.
    pub fn end_term(&self) {
        self.login.term.end();
        self.health.replaced();
    }
}

/// An immutable snapshot of the shards, by name.
pub type ShardMap = Arc<HashMap<String, ShardHandle>>;

/// The current shards, by name. Updated when a shard is added, moves or changes accounts; read by every
/// worker.
#[derive(Debug, Default)]
pub struct ShardDirectory {
    /// The server kind (MySQL or MariaDB) common to all shards.
    pub kind: ServerKind,
    shards: Arc<RwLock<ShardMap>>,
    /// External servers, stored separately so that code serving clients never finds them.
    external_servers: RwLock<ShardMap>,
    version: AtomicU64,
    /// The privilege sets that have accounts on the shards.
    pub accounts: Arc<AccountRegistry>,
}

/// Finds the current handle of a shard, for an adapter that needs another shard.
#[derive(Debug, Clone)]
pub struct ShardLookup(Weak<RwLock<ShardMap>>);

impl ShardLookup {
    /// Returns `None` if the process has no handle for the shard.
    pub fn get(&self, name: &str) -> Option<ShardHandle> {
        self.0
            .upgrade()?
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(name)
            .cloned()
    }
}

impl ShardDirectory {
    /// Returns the number of shards that have passed their last health check.
    pub fn count_up(&self) -> usize {
        let is_up = |handle: &&ShardHandle| handle.health.status() == crate::HealthStatus::Up;
        self.all().values().filter(is_up).count()
    }

    /// Returns a lookup that follows this directory.
    pub fn lookup(&self) -> ShardLookup {
        ShardLookup(Arc::downgrade(&self.shards))
    }

    /// Creates a directory of the shards known at startup, which are of `kind`.
    pub fn new(
        shards: HashMap<String, ShardHandle>,
        kind: ServerKind,
        accounts: Arc<AccountRegistry>,
    ) -> Self {
        Self {
            kind,
            shards: Arc::new(RwLock::new(Arc::new(shards))),
            external_servers: RwLock::default(),
            version: AtomicU64::new(0),
            accounts,
        }
    }

    /// Returns a snapshot of all shards.
    pub fn all(&self) -> ShardMap {
        self.shards
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns a snapshot of the external servers, which are used only by the management
    /// account.
    pub fn external_servers(&self) -> ShardMap {
        let external_servers = self.external_servers.read();
        external_servers
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces all external servers.
    pub fn set_external_servers(&self, external_servers: HashMap<String, ShardHandle>) {
        *self
            .external_servers
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(external_servers);
    }

    /// Looks up a shard or external server, for callers that read definitions or move rows.
    pub fn shard_or_external(&self, name: &str) -> Option<ShardHandle> {
        let external = self.external_servers().get(name).cloned();
        external.or_else(|| self.all().get(name).cloned())
    }

    /// Adds a shard or replaces its handle.
    pub fn put(&self, name: &str, handle: ShardHandle) {
        let mut shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut shards).insert(name.to_string(), handle);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Replaces a shard's handle after a login change, unless the shard has moved to another address
    /// meanwhile.
    pub fn renew(&self, name: &str, handle: ShardHandle) {
        let mut shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        if shards.contains_key(name) && !handle.login.term.has_ended() {
            Arc::make_mut(&mut shards).insert(name.to_string(), handle);
            self.version.fetch_add(1, Ordering::Release);
        }
    }

    /// Removes a shard and returns its handle.
    pub fn remove(&self, name: &str) -> Option<ShardHandle> {
        let mut shards = self.shards.write().unwrap_or_else(PoisonError::into_inner);
        let gone = Arc::make_mut(&mut shards).remove(name);
        self.version.fetch_add(1, Ordering::Release);
        gone
    }

    /// Returns a counter that increases with every change.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the features common to all servers that have responded, or the default flavor if none has.
    pub fn flavor(&self) -> Flavor {
        let shards = self.all();
        let known = shards.values().filter_map(|h| h.health.known());
        let all = known.map(|d| d.flavor).reduce(Flavor::and);
        all.unwrap_or_default()
    }

    /// Returns the responding server with the lowest version. Clients see its version, and sessions start
    /// with its settings.
    pub fn oldest(&self) -> Option<ServerInfo> {
        let shards = self.all();
        let known = shards.iter();
        let known = known.filter_map(|(name, h)| Some((name, h.health.known()?)));
        let oldest =
            known.min_by(|(a, x), (b, y)| (x.flavor.version, a).cmp(&(y.flavor.version, b)));
        oldest.map(|(_, detail)| detail)
    }
}
