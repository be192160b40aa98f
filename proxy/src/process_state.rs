//! What all workers share.

use crate::buffers::BufferBudget;
use crate::config::{PoolConfig, ProxyConfig};
use crate::ids::IdBlocks;
use crate::metrics::Metrics;
use crate::published_pools::PublishedPools;
use crate::questions::Question;
use crate::registry::Registry;
use crate::statistics::Statistics;
use crate::traffic::TrafficStates;
use crate::users::Users;
use catalog::TableName;
use meta_client::{BoxFuture, MetaError, MetaService};
use peers::Peers;
use schema::size::KnownSizes;
use shard::health::Detail;
use shard::{ShardDirectory, ShardMap};
use sql::Flavor;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, mpsc};
use txn::TransactionConfig;
use txn::driver::RecoveryBoard;
use txn::gate::CommitGate;
use txn::key_moves::KeyMoves;
use wire::auth::RsaKey;
use wire::handshake::{CACHING_SHA2, NATIVE};

/// What all workers share.
pub struct Shared {
    /// Configuration of the clients' side.
    pub config: ProxyConfig,
    /// Configuration of the shards' side.
    pub pool: PoolConfig,
    /// What all clients' buffers may hold together.
    pub(crate) buffers: Arc<BufferBudget>,
    /// Threads that serve clients.
    pub workers: usize,
    /// Proxies that serve clients, this one among them.
    pub(crate) proxies: AtomicUsize,
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The shards, which change when one is added or moves to another address.
    pub directory: Arc<ShardDirectory>,
    /// Who may log in.
    pub users: Users,
    /// TLS for clients.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// The proxies of the cluster, this one among them.
    pub peers: Peers,
    /// All sessions.
    pub registry: Arc<Registry>,
    /// How transactions over several shards end.
    pub transactions: TransactionConfig,
    /// What recovery is asked, and says.
    pub recovery: Arc<RecoveryBoard>,
    /// Where commits over several shards wait for snapshots.
    pub(crate) commits: Arc<CommitGate>,
    /// Commits that move rows to other shards.
    pub(crate) key_moves: Arc<KeyMoves>,
    /// Counters.
    pub metrics: Metrics,
    /// What is known of statements.
    pub statistics: Arc<Statistics>,
    /// What the process logs.
    pub(crate) log: LogLevels,
    /// What traffic rules have counted.
    pub(crate) traffic: TrafficStates,
    /// What the workers' pools hold.
    pub(crate) pools: PublishedPools,
    /// AUTO_INCREMENT blocks.
    pub(crate) ids: IdBlocks,
    /// Sizes of tables, as far as somebody asked.
    pub sizes: Arc<KnownSizes>,
    /// Starts redistributions; set once orders are taken here.
    pub reshards: OnceLock<Arc<dyn StartsReshards>>,
    pub(crate) rsa: OnceLock<Arc<RsaKey>>,
    pub(crate) epochs: Vec<AtomicU64>,
    /// Told of statements on several shards that take long enough to be in a deadlock.
    pub(crate) slow_statements: Arc<Notify>,
    /// Where each worker is asked.
    pub(crate) questions: Vec<mpsc::Sender<Question>>,
}

/// Changes what the process logs, and gives it; without a wish it only gives it.
type ChangeLog = fn(Option<String>) -> Result<String, String>;

/// What the process logs. The binary has the log.
#[derive(Debug, Clone, Copy)]
pub struct LogLevels(pub ChangeLog);

impl LogLevels {
    pub(crate) fn change(self, filter: Option<String>) -> Result<String, String> {
        (self.0)(filter)
    }
}

impl Shared {
    /// The newest catalog that the proxy has.
    pub fn catalog(&self) -> Arc<catalog::Catalog> {
        self.meta.watch().borrow().clone()
    }

    /// The shards by name, as they are now.
    pub fn shards(&self) -> ShardMap {
        self.directory.all()
    }

    /// The version that clients are told: that of a shard, so that drivers expect what they get.
    pub fn version(&self) -> String {
        let oldest = self.directory.oldest();
        oldest.map_or_else(|| "10.11.0-MariaDB".to_string(), |d| d.version)
    }

    /// The version in the greeting, which drivers decide by.
    pub(crate) fn greeting_version(&self) -> String {
        let oldest = self.directory.oldest();
        oldest.map_or_else(|| self.version(), |d| d.greeting)
    }

    /// The authentication plugin of the greeting: what a server like the shards would name.
    pub(crate) fn default_plugin(&self) -> &'static str {
        let flavor = self.flavor();
        if !flavor.mariadb && flavor.version >= 80_004 {
            CACHING_SHA2
        } else {
            NATIVE
        }
    }

    /// What all shards' servers can do: how version comments are read and which functions there are.
    pub fn flavor(&self) -> Flavor {
        self.directory.flavor()
    }

    /// A shard on which XA is not safe, if there is one and the configuration does not allow it all the same.
    pub(crate) fn xa_risk(&self) -> Option<String> {
        let shards = self.directory.all();
        let unsafe_on = |d: Detail| d.has_replicas && !d.flavor.has_crash_safe_xa();
        let risk = shards
            .iter()
            .find(|(_, h)| h.health.known().is_some_and(unsafe_on));
        let risk = risk.filter(|_| !self.transactions.xa_with_replicas);
        risk.map(|(name, _)| name.clone())
    }

    /// What new sessions begin with.
    pub(crate) fn defaults(&self) -> Arc<shard::ServerDefaults> {
        let oldest = self.directory.oldest();
        oldest.map(|d| d.defaults).unwrap_or_default()
    }

    /// The isolation level of new sessions; where shards differ, the weakest.
    pub(crate) fn default_isolation(&self) -> shard::Isolation {
        let shards = self.directory.all();
        let known = shards.values().filter_map(|h| h.health.known());
        known
            .map(|d| d.defaults.isolation())
            .min()
            .unwrap_or_default()
    }

    /// Notes that a worker plans against this epoch.
    pub(crate) fn worker_reached(&self, worker: usize, epoch: u64) {
        if let Some(e) = self.epochs.get(worker) {
            e.store(epoch, Ordering::Release);
        }
    }

    /// The epoch that every worker has reached.
    pub fn epoch_of_all(&self) -> u64 {
        let epochs = self.epochs.iter().map(|e| e.load(Ordering::Acquire));
        epochs.min().unwrap_or(0)
    }

    /// The key pair for passwords without TLS, made at the first use.
    pub(crate) async fn rsa_key(&self) -> Option<Arc<RsaKey>> {
        if let Some(key) = self.rsa.get() {
            return Some(key.clone());
        }
        let made = tokio::task::spawn_blocking(RsaKey::generate)
            .await
            .ok()?
            .ok()?;
        Some(self.rsa.get_or_init(|| Arc::new(made)).clone())
    }
}

/// What the SQL of clients may order of those who move rows.
pub trait StartsReshards: Send + Sync {
    /// Gives a table another sharding rule, `HASH (id)` or the like, in a user's name. Says what has begun.
    fn start(
        &self,
        who: String,
        table: TableName,
        clause: String,
    ) -> BoxFuture<Result<Vec<String>, MetaError>>;
}
