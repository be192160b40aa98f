//! Starting and stopping the workers.

mod answers;

use self::answers::Answers;
use crate::buffers::BufferBudget;
use crate::config::{PoolConfig, ProxyConfig};
use crate::ids::IdBlocks;
use crate::metrics::Metrics;
use crate::process_state::{LogLevels, Shared};
use crate::published_pools::PublishedPools;
use crate::registry::Registry;
use crate::start_error::StartError;
use crate::statistics::{Observing, Statistics};
use crate::traffic::TrafficStates;
use crate::users::Users;
use crate::{listener, questions};
use meta_client::MetaService;
use peers::Peers;
use shard::ShardDirectory;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use txn::TransactionConfig;

/// Stack of a worker thread; the SQL parser recurses.
const WORKER_STACK_BYTES: usize = 8 << 20;
const DRAIN_POLL: Duration = Duration::from_millis(20);
const WORKER_POLL: Duration = Duration::from_secs(1);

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

/// A running proxy.
pub struct Proxy {
    /// What its workers share.
    pub shared: Arc<Shared>,
    /// Where it listens.
    pub address: SocketAddr,
    threads: Vec<std::thread::JoinHandle<()>>,
}

/// Threads that serve clients.
fn workers(config: &ProxyConfig) -> usize {
    match config.workers {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        n => n,
    }
}

/// Refuses what anybody on a network could read, or log in to.
pub fn check_exposure(listen: SocketAddr, has_tls: bool, users: &Users) -> Result<(), StartError> {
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
    listener::check_free(listen)?;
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
            proxies: 1.into(),
            transactions,
            recovery: Arc::default(),
            commits: Arc::default(),
            key_moves: Arc::default(),
            ids: IdBlocks::new(meta.clone()),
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
        let clients = sockets.into_iter().zip(listener::Spread::over(workers));
        for (index, (clients, asked)) in clients.zip(receivers).enumerate() {
            let shared = shared.clone();
            let thread = std::thread::Builder::new()
                .name(format!("worker-{index}"))
                .stack_size(WORKER_STACK_BYTES)
                .spawn(move || listener::run_worker(shared, index, clients, asked));
            threads.push(thread.map_err(StartError::Worker)?);
        }
        Ok(Proxy {
            shared,
            address,
            threads,
        })
    }

    /// Returns when a worker thread has ended although the proxy runs.
    pub async fn worker_died(&self) {
        while !self.threads.iter().any(|thread| thread.is_finished()) {
            tokio::time::sleep(WORKER_POLL).await;
        }
    }

    /// Refuses new clients and closes each session once it is outside of a transaction. Returns when all are
    /// closed, or after `proxy.drain_timeout_ms`.
    pub async fn drain(&self) {
        let Shared {
            registry,
            recovery,
            config,
            ..
        } = &*self.shared;
        registry.begin_shutdown();
        let drained = async {
            while registry.count() > 0 || !recovery.finished.is_idle() {
                tokio::time::sleep(DRAIN_POLL).await;
            }
        };
        let limit = Duration::from_millis(config.drain_timeout_ms);
        if tokio::time::timeout(limit, drained).await.is_err() {
            let sessions = registry.count();
            tracing::warn!(
                sessions,
                "proxy.drain_timeout_ms is over; killing the remaining sessions"
            );
        }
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
