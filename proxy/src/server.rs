//! What all workers share, and starting and stopping them.

mod answers;

use crate::buffers::BufferBudget;
use crate::config::{PoolConfig, ProxyConfig};
use crate::gauges::PublishedPools;
use crate::ids::GivenIds;
use crate::listener;
use crate::metrics::Metrics;
use crate::registry::Registry;
use crate::statistics::{Observing, Statistics};
use crate::traffic::TrafficStates;
use crate::users::Users;
use crate::worker::questions::{self, Question};
use answers::Answers;
use catalog::TableName;
use meta_client::{BoxFuture, MetaError, MetaService};
use peers::Peers;
use schema::size::KnownSizes;
use shard::health::Detail;
use shard::{ShardDirectory, ShardMap};
use sql::Flavor;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};
use txn::TransactionConfig;
use txn::driver::RecoveryBoard;
use txn::gate::CommitGate;
use wire::auth::RsaKey;
use wire::handshake::{CACHING_SHA2, NATIVE};

/// Stack of a worker thread; the SQL parser recurses.
const WORKER_STACK_BYTES: usize = 8 << 20;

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
    /// Ids that statements gave themselves.
    pub(crate) given_ids: Arc<GivenIds>,
    /// Sizes of tables, as far as somebody asked.
    pub sizes: Arc<KnownSizes>,
    /// Starts redistributions; set once orders are taken here.
    pub reshards: OnceLock<Arc<dyn StartsReshards>>,
    rsa: OnceLock<Arc<RsaKey>>,
    epochs: Vec<AtomicU64>,
    /// Told of statements on several shards that take long enough to be in a deadlock.
    pub(crate) slow_statements: Arc<Notify>,
    /// Where each worker is asked.
    questions: Vec<mpsc::Sender<Question>>,
}

/// The parts that a proxy is made of.
pub struct Parts {
    /// Configuration of the clients' side.
    pub config: ProxyConfig,
    /// Configuration of the shards' side.
    pub pool: PoolConfig,
    /// How transactions over several shards end.
    pub transactions: TransactionConfig,
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The shards.
    pub directory: Arc<ShardDirectory>,
    /// Who may log in.
    pub users: Users,
    /// TLS for clients.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// The proxies of the cluster, this one among them.
    pub peers: Peers,
    /// What is to be known of statements.
    pub observing: Observing,
    /// What the process logs.
    pub log: LogLevels,
}

/// Changes what the process logs, and gives it; without a wish it only gives it.
type ChangeLog = fn(Option<String>) -> Result<String, String>;

/// What the process logs. The binary has the log.
#[derive(Debug, Clone, Copy)]
pub struct LogLevels(pub ChangeLog);

impl LogLevels {
    fn change(self, filter: Option<String>) -> Result<String, String> {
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
    pub fn greeting_version(&self) -> String {
        let oldest = self.directory.oldest();
        oldest.map_or_else(|| self.version(), |d| d.greeting)
    }

    /// The authentication plugin of the greeting: what a server like the shards would name.
    pub fn default_plugin(&self) -> &'static str {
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

    /// The sql_mode of new sessions.
    pub fn default_sql_mode(&self) -> String {
        let oldest = self.directory.oldest();
        oldest.map(|d| d.sql_mode).unwrap_or_default()
    }

    /// Notes that a worker plans against this epoch.
    pub fn worker_reached(&self, worker: usize, epoch: u64) {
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
    pub async fn rsa_key(&self) -> Option<Arc<RsaKey>> {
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

/// A running proxy.
pub struct Proxy {
    /// What its workers share.
    pub shared: Arc<Shared>,
    /// Where it listens.
    pub address: SocketAddr,
    threads: Vec<std::thread::JoinHandle<()>>,
}

/// Why a proxy does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address cannot be listened on.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, std::io::Error),
    /// A log of statements cannot be written.
    #[error("cannot write {}: {error} ({setting})", path.display())]
    LogFile {
        /// Which setting names it.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// What the system said.
        error: std::io::Error,
    },
    /// A thread or runtime cannot be made.
    #[error("cannot start a worker: {0}")]
    Worker(std::io::Error),
    /// Clients would send passwords and data in clear over a network.
    #[error(
        "proxy.listen = {0} is not loopback, and there is no TLS certificate: \
         set proxy.tls_cert and proxy.tls_key, or listen on 127.0.0.1"
    )]
    NoTls(SocketAddr),
    /// Anybody could log in.
    #[error("proxy.listen = {0} is not loopback, and a user has no password")]
    NoPassword(SocketAddr),
}

/// Threads that serve clients.
fn workers(config: &ProxyConfig) -> usize {
    match config.workers {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        n => n,
    }
}

/// Refuses what anybody on a network could read, or log in to.
fn check_exposure(listen: SocketAddr, has_tls: bool, users: &Users) -> Result<(), StartError> {
    match listen.ip().is_loopback() {
        true => Ok(()),
        false if !has_tls => Err(StartError::NoTls(listen)),
        false if users.any_without_password() => Err(StartError::NoPassword(listen)),
        false => Ok(()),
    }
}

/// A socket for each worker, and where they listen.
fn sockets(listen: SocketAddr, workers: usize) -> std::io::Result<(SocketAddr, Vec<TcpListener>)> {
    // They share the port (SO_REUSEPORT), and would share it with another proxy too: make sure that nobody
    // listens there yet.
    drop(TcpListener::bind(listen)?);
    let first = listener::bind(listen)?;
    let address = first.local_addr()?;
    let mut sockets = vec![first];
    for _ in 1..workers {
        sockets.push(listener::bind(address)?);
    }
    Ok((address, sockets))
}

impl Proxy {
    /// Starts the workers; clients can connect when this returns.
    pub fn start(parts: Parts) -> Result<Proxy, StartError> {
        let Parts {
            config,
            pool,
            transactions,
            meta,
            directory,
            users,
            tls,
            peers,
            observing,
            log,
        } = parts;
        let listen = config.listen;
        check_exposure(listen, tls.is_some(), &users)?;
        let workers = workers(&config);
        let statistics = Statistics::new(observing, workers)?;
        let registry = Registry::new(config.max_connections);
        registry.set_number(peers.me().registered().number);
        let (questions, receivers): (Vec<_>, Vec<_>) =
            (0..workers).map(|_| questions::channel()).unzip();
        let shared = Arc::new(Shared {
            buffers: BufferBudget::new(config.client_buffers_bytes),
            config,
            pool,
            workers,
            transactions,
            recovery: Arc::default(),
            commits: Arc::default(),
            meta,
            directory,
            users,
            tls,
            peers,
            registry,
            metrics: Metrics::default(),
            statistics: Arc::new(statistics),
            log,
            traffic: TrafficStates::default(),
            pools: PublishedPools::new(workers),
            given_ids: Arc::default(),
            sizes: Arc::default(),
            reshards: OnceLock::new(),
            rsa: OnceLock::new(),
            epochs: (0..workers).map(|_| AtomicU64::new(0)).collect(),
            slow_statements: Arc::default(),
            questions,
        });
        shared.peers.answer_with(Arc::new(Answers::of(&shared)));
        let (address, sockets) =
            sockets(listen, workers).map_err(|e| StartError::Listen(listen, e))?;
        let mut threads = Vec::new();
        for (index, (socket, asked)) in sockets.into_iter().zip(receivers).enumerate() {
            let shared = shared.clone();
            let thread = std::thread::Builder::new()
                .name(format!("worker-{index}"))
                .stack_size(WORKER_STACK_BYTES)
                .spawn(move || listener::run_worker(shared, index, socket, asked));
            threads.push(thread.map_err(StartError::Worker)?);
        }
        Ok(Proxy {
            shared,
            address,
            threads,
        })
    }

    /// Ends all sessions and waits for the workers, at most `grace`.
    pub fn stop(self, grace: Duration) {
        self.shared.registry.kill_all();
        let until = Instant::now() + grace;
        for t in self.threads {
            while !t.is_finished() && Instant::now() < until {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
}
