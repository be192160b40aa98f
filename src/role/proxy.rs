//! The proxy role: from a configuration to a running proxy, and its end.

use crate::cli::ProxyArgs;
use crate::config::{AdminConfig, Config};
use crate::role::{Signals, mover};
use crate::status::ProxyStatus;
use ::proxy::users::Users;
use ::proxy::{LogLevels, Observing, Parts, Proxy, Shared, StartsReshards, Traces};
use admin::{AdminPort, ApiAccess, Tokens};
use admin_types::order::{Order, OrderRequest};
use admin_types::reshard::{LimitChange, ReshardWhat, TableRule};
use catalog::TableName;
use control::proxies::Proxies;
use control::shards::{Follow, Timing};
use control::{Cluster, LocalProxy, Orders, OwnAccounts, accounts, alerts, shards, traces};
use meta::Service;
use meta_client::{BoxFuture, MetaError, MetaService, Registered, token};
use peers::port::reachable;
use peers::{Me, OwnPort, Peers};
use rebalance::driver::Rebalancer;
use shard::ShardDirectory;
use stats::config::TracingConfig;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use txn::driver::Recovering;

/// How long sessions may take to close once they are killed.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// How long a start waits for the address of a process that is ending.
const PREDECESSOR_TIME: Duration = Duration::from_secs(3);

/// Runs the proxy until a signal ends it.
pub(crate) fn run(config: Config, args: &ProxyArgs) -> Result<(), String> {
    preflight(&config)?;
    if args.check {
        // A running proxy only logs this: alerts are no reason to refuse clients.
        runtime()?.block_on(async { config.alerts.check() })?;
        crate::cli::say(&format!("{}: ok", args.config.display()));
        return Ok(());
    }
    let (runtime, is_mover) = (runtime()?, config.is_mover);
    runtime.block_on(async {
        let mut signals = Signals::install()?;
        let mut proxy = tokio::select! {
            proxy = start(config, None) => proxy?,
            () = signals.termination() => return Ok(()),
        };
        match is_mover {
            true => tracing::info!("ready to move rows"),
            false => tracing::info!(address = %proxy.address, "ready for clients"),
        }
        let served = proxy.serve_until(&mut signals).await;
        proxy.stop().await;
        served
    })
}

/// Reads every file that the configuration names and checks what a start would, without using the network.
fn preflight(config: &Config) -> Result<(), String> {
    let tls = client_tls(config, None)?;
    let users = Users::new(&config.users).map_err(|e| e.to_string())?;
    proxy::check_exposure(config.proxy.listen, tls.is_some(), &users).map_err(|e| e.to_string())?;
    admin_port(&config.admin)?;
    for shard in config.shards.iter().chain(&config.new_shards) {
        shard.strongest(config.pool.timeouts())?;
    }
    config.meta.check()
}

/// The runtime of everything but statements.
pub(crate) fn runtime() -> Result<tokio::runtime::LocalRuntime, String> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder
        .enable_all()
        .build_local(Default::default())
        .map_err(|e| e.to_string())
}

/// The running proxy, as orders see it.
struct Here {
    proxy: Arc<Shared>,
    is_mover: bool,
}

impl LocalProxy for Here {
    fn epoch(&self) -> u64 {
        self.proxy.epoch_of_all()
    }

    fn drain(&self, draining: bool) {
        self.proxy.registry.drain(draining || self.is_mover);
    }

    fn set_number(&self, number: u16) {
        self.proxy.registry.set_number(number);
    }
}

/// A proxy that serves, registered with the service.
pub(crate) struct Running {
    /// Where it listens.
    pub(crate) address: SocketAddr,
    proxy: Proxy,
    service: Rc<Service>,
    admin: tokio::task::JoinHandle<()>,
}

impl Running {
    /// Serves until SIGTERM or Ctrl-C, then drains; a second signal cuts that short. Fails if a listener has
    /// died, so that the service manager restarts the process.
    pub(crate) async fn serve_until(&mut self, signals: &mut Signals) -> Result<(), String> {
        tokio::select! {
            () = signals.termination() => {}
            () = self.proxy.worker_died() => return Err("a worker thread has died; see the log".into()),
            _ = &mut self.admin => return Err("the admin listener has died; see the log".into()),
        }
        tracing::info!(
            "shutting down when open transactions have finished; signal again to roll them back"
        );
        tokio::select! {
            () = self.proxy.drain() => {}
            () = signals.termination() => {}
        }
        Ok(())
    }

    /// Kills the remaining sessions, waits for the workers, and leaves the service.
    pub(crate) async fn stop(self) {
        self.proxy.stop(SHUTDOWN_GRACE);
        self.service.leave().await;
    }
}

/// The service, registered with, and the channel to the other proxies that use it. `clients` is where
/// clients reach this one.
async fn join(
    config: &Config,
    clients: SocketAddr,
) -> Result<(Rc<Service>, OwnAccounts, Peers), String> {
    let first = config.meta.endpoints.first();
    let clients = first.map_or(clients, |node| reachable(clients, node));
    let (own, port) = match first {
        Some(node) => {
            let (own, port) = OwnPort::open(&config.peers, clients, node).await?;
            (Some(own), Some(port))
        }
        None => (None, None),
    };
    let service = Service::open(&config.meta, clients, port, config.is_mover).await?;
    let service = Rc::new(service);
    let accounts = own_accounts(config, &service, clients).await;
    let name = config.meta.name.clone();
    let name = name.unwrap_or_else(|| clients.to_string());
    let peers = match (&*service, own) {
        (Service::Remote(remote), Some(own)) => {
            let (known, meta) = (remote.clone(), service.handle());
            let me = Me::new(name, clients.to_string(), move || known.registered());
            let listing = Arc::new(move || meta.proxies());
            Peers::new(config.peers.clone(), own, me, listing)
        }
        _ => Peers::alone(Me::new(name, clients.to_string(), Registered::default))?,
    };
    Ok((service, accounts, peers))
}

/// The address that the process is registered by, once it is free. A registration replaces the one of the
/// same address, so that its process must have ended; one that was killed may take a moment.
async fn free_address(config: &Config) -> Result<SocketAddr, String> {
    let (address, setting) = match config.is_mover {
        true => (mover::address(config.admin.listen), "admin.listen"),
        false => (config.proxy.listen, "proxy.listen"),
    };
    let until = Instant::now() + PREDECESSOR_TIME;
    loop {
        match proxy::check_free(address) {
            Ok(()) => return Ok(address),
            Err(e) if e.kind() == std::io::ErrorKind::AddrInUse && Instant::now() < until => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(e) => return Err(format!("cannot listen on {address} ({setting}): {e}")),
        }
    }
}

/// Puts the parts together and starts them. Must run on the runtime that stays.
pub(crate) async fn start(
    config: Config,
    tls: Option<Arc<rustls::ServerConfig>>,
) -> Result<Running, String> {
    let clients = free_address(&config).await?;
    let joined = join(&config, clients).await?;
    let service = joined.0.clone();
    let started = serve(config, tls, clients, joined).await;
    if started.is_err() {
        // Changes of structure would wait for it.
        service.leave().await;
    }
    started
}

/// The rest, once the cluster knows of the proxy.
async fn serve(
    config: Config,
    tls: Option<Arc<rustls::ServerConfig>>,
    clients: SocketAddr,
    (service, own, peers): (Rc<Service>, OwnAccounts, Peers),
) -> Result<Running, String> {
    let (meta, own) = (service.handle(), Rc::new(own));
    let timing = Timing {
        timeouts: config.pool.timeouts(),
        health: config.pool.health_timing(),
    };
    let just_started = config.shards_just_started;
    let shards = shards::open(&config.shards, just_started, timing, &service, &own);
    let (directory, later) = shards.await?;
    let directory = Arc::new(directory);
    let tls = client_tls(&config, tls)?;
    let listener = admin_listener(config.admin.listen).await?;
    let observing = observing(&config, clients);
    let port = admin_port(&config.admin)?;
    let proxy = Proxy::start(Parts {
        config: config.proxy,
        pool: config.pool,
        transactions: config.transactions,
        meta: meta.clone(),
        directory: directory.clone(),
        users: Users::new(&config.users).map_err(|e| e.to_string())?,
        tls,
        peers,
        observing,
        log: LogLevels(crate::log::change),
    });
    let proxy = proxy.map_err(|e| e.to_string())?;
    proxy.shared.registry.drain(config.is_mover);
    let cluster = Arc::new(cluster(meta, directory, &proxy.shared, config.is_mover));
    let orders = Orders::start(
        cluster.clone(),
        config.shards.clone(),
        config.new_shards.clone(),
        Duration::from_secs(config.admin.drift_check_s),
    );
    let follow = Follow {
        cluster: cluster.clone(),
        service: service.clone(),
        own: own.clone(),
        clients,
        timing,
        accounts: config.shards,
        new_shards: config.new_shards,
    };
    start_tasks(&proxy.shared, service.clone(), config.is_mover);
    supervisor::spawn_local("shard_directory", async move || follow.run().await);
    alerts::start(cluster.clone(), config.alerts);
    accounts::start(cluster.clone(), service.clone(), own);
    let status = Arc::new(ProxyStatus::new(
        proxy.shared.clone(),
        cluster,
        config.is_mover,
    ));
    let orders = Arc::new(orders);
    shards::add_later(orders.clone(), later);
    // It is set here alone.
    let _ = proxy.shared.reshards.set(Arc::new(BySql(orders.clone())));
    Ok(Running {
        admin: tokio::spawn(admin::serve(listener, status, orders, port)),
        address: proxy.address,
        proxy,
        service,
    })
}

/// Orders that come as SQL.
struct BySql(Arc<Orders>);

impl StartsReshards for BySql {
    fn start(
        &self,
        who: String,
        table: TableName,
        clause: String,
    ) -> BoxFuture<Result<Vec<String>, MetaError>> {
        let orders = self.0.clone();
        let order = Order::Reshard {
            what: ReshardWhat::Rules {
                tables: vec![TableRule {
                    table: table.to_string(),
                    clause,
                }],
            },
            auto: true,
            limits: LimitChange::default(),
            guests: Default::default(),
        };
        let request = OrderRequest {
            order,
            dry_run: false,
            expected_epoch: None,
        };
        Box::pin(async move { Ok(orders.carry_out(&who, request).await?.notes) })
    }
}

/// What orders work with.
fn cluster(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    proxy: &Arc<Shared>,
    is_mover: bool,
) -> Cluster {
    Cluster {
        meta,
        shards,
        proxies: Proxies(proxy.peers.clone()),
        proxy: Arc::new(Here {
            proxy: proxy.clone(),
            is_mover,
        }),
        alerts: Default::default(),
        schema_drift: Default::default(),
        sizes: proxy.sizes.clone(),
        decisions_kept: proxy.transactions.decisions_kept(),
    }
}

/// TLS for clients: of the configuration's files, or as given.
fn client_tls(
    config: &Config,
    given: Option<Arc<rustls::ServerConfig>>,
) -> Result<Option<Arc<rustls::ServerConfig>>, String> {
    match (&config.proxy.tls_cert, &config.proxy.tls_key) {
        (Some(cert), Some(key)) => tls::from_files(cert, key).map(Some),
        _ => Ok(given),
    }
}

/// What a proxy does beside its statements.
fn start_tasks(proxy: &Arc<Shared>, service: Rc<Service>, is_mover: bool) {
    let (statistics, registry) = (proxy.statistics.clone(), proxy.registry.clone());
    let history = move || statistics.clone().keep_history(registry.clone());
    supervisor::spawn_local("load_history", history);
    let shared = proxy.clone();
    supervisor::spawn_local("proxy_count", async move || shared.count_proxies().await);
    look_after_shards(proxy, service, is_mover);
}

/// What is to be known of statements.
fn observing(config: &Config, clients: SocketAddr) -> Observing {
    Observing {
        statistics: config.statistics.clone(),
        slow_log: config.slow_log.clone(),
        traces: traces(&config.tracing, clients),
        audit: config.audit.clone(),
    }
}

/// Where traced statements go, if there is a collector.
fn traces(config: &TracingConfig, clients: SocketAddr) -> Option<Traces> {
    let endpoint = config.endpoint.clone()?;
    let (sender, mut statements) = tokio::sync::mpsc::channel(traces::WAITING_MAX);
    let export =
        async move || traces::export(&mut statements, &endpoint, &clients.to_string()).await;
    supervisor::spawn_local("trace_export", export);
    Some(Traces::new(sender, config.one_in))
}

/// Ends branches of transactions that some proxy left, and moves rows to other shards.
fn look_after_shards(proxy: &Shared, service: Rc<Service>, is_mover: bool) {
    let recovery = Recovering {
        shards: proxy.directory.clone(),
        meta: proxy.meta.clone(),
        config: proxy.transactions.clone(),
        board: proxy.recovery.clone(),
        peers: proxy.peers.clone(),
    };
    let rebalancer = Rebalancer {
        meta: proxy.meta.clone(),
        shards: proxy.directory.clone(),
        peers: proxy.peers.clone(),
        incarnation: Box::new(move || service.registered().incarnation),
        is_mover,
    };
    recovery.start();
    rebalancer.start();
}

async fn admin_listener(address: SocketAddr) -> Result<tokio::net::TcpListener, String> {
    let listener = tokio::net::TcpListener::bind(address).await;
    listener.map_err(|e| format!("cannot listen on {address} (admin.listen): {e}"))
}

fn admin_port(config: &AdminConfig) -> Result<AdminPort, String> {
    let mut tokens = Vec::new();
    for (role, file) in config.token_files() {
        tokens.push((role, token::read(file)?));
    }
    let access = match tokens.is_empty() {
        false => ApiAccess::Tokens(Tokens::new(tokens)?),
        true if config.open => ApiAccess::Open,
        true => ApiAccess::Closed,
    };
    let tls = match (&config.tls_cert, &config.tls_key) {
        (Some(cert), Some(key)) => Some(tls::from_files(cert, key)?),
        _ => None,
    };
    Ok(AdminPort {
        access,
        tls,
        hosts: config.hosts.clone(),
        connections_max: config.connections_max,
        head_time: Duration::from_millis(config.head_timeout_ms),
    })
}

/// The accounts of this process, as its incarnation if the service gives it one in time.
async fn own_accounts(config: &Config, service: &Service, clients: SocketAddr) -> OwnAccounts {
    let own = OwnAccounts::default();
    let makes_accounts = config.shards.iter().any(|s| !s.manager_user.is_empty());
    if makes_accounts || service.is_remote() {
        let incarnation = service.register(clients).await;
        if incarnation == 0 && makes_accounts {
            tracing::warn!(
                "not registered with the metadata service yet: statements use the management accounts"
            );
        }
        own.become_incarnation(incarnation);
    }
    own
}
