//! The proxy role: starts a proxy from its configuration and shuts it down.

use crate::cli::ProxyArgs;
use crate::config::{AdminConfig, Config};
use crate::online_config::OnlineConfig;
use crate::role::{SignalRequest, Signals, reshard_worker};
use crate::status::ProxyStatus;
use ::proxy::users::Users;
use ::proxy::{
    DdlJobHandler, LogLevels, ObservabilityOptions, Proxy, ProxyParts, ReshardStarter, Shared,
    Traces,
};
use admin::{AdminPort, ApiAccess, Tokens};
use admin_types::command::{AdminCommand, CommandRequest};
use admin_types::reshard::{LimitChange, ReshardOperation, TableRule};
use anyhow::{Result, anyhow, bail};
use backup::job::{BackupConfig, BackupContext, BackupHandler};
use catalog::{JobType, TableName};
use control::proxies::Proxies;
use control::shards::CatalogWatcher;
use control::{
    Cluster, Controller, ImportHandler, LocalProxy, OwnAccounts, ShardTiming, accounts, alerts,
    outdated_metadata, shards, traces,
};
use jobs::{JobHandler, JobRunner};
use meta::Service;
use meta_client::{BoxFuture, MetaError, Registered, token};
use peers::port::reachable;
use peers::{LocalPeer, OwnPort, Peers};
use producer::{ProducerHandler, ProducerServices};
use rebalance::global_index::IndexJobHandler;
use rebalance::job::handler::ReshardHandler;
use stats::config::TracingConfig;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;
use txn::recovery_service::RecoveryService;

/// How long sessions may take to close once they are killed, or an interrupted start to finish.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// How long to wait for an exiting process to release the listen address.
const ADDRESS_RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs the proxy until it receives a termination signal.
pub(crate) fn run(config: Config, args: &ProxyArgs) -> Result<()> {
    preflight(&config)?;
    if args.check {
        // A running proxy only logs this error: misconfigured alerts are no reason to refuse clients.
        runtime()?.block_on(async { config.alerts.check() })?;
        crate::cli::print_line(&format!("{}: ok", args.config.display()));
        return Ok(());
    }
    let runtime = runtime()?;
    let is_reshard_worker = config.is_reshard_worker;
    runtime.block_on(async {
        let mut signals = Signals::install()?;
        let mut starting = std::pin::pin!(start(config, None));
        let mut proxy = tokio::select! {
            proxy = &mut starting => proxy?,
            () = signals.termination() => {
                // The proxy may be registered already, and the others would wait for it until it is fenced.
                if let Ok(Ok(proxy)) = tokio::time::timeout(SHUTDOWN_GRACE, starting).await {
                    proxy.stop().await;
                }
                return Ok(());
            }
        };
        if is_reshard_worker {
            tracing::info!("resharding worker is ready")
        } else {
            tracing::info!(address = %proxy.address, "ready for clients")
        }
        let served = proxy.serve_until(&mut signals).await;
        proxy.stop().await;
        served
    })
}

/// Reads every file named in the configuration and runs the startup checks that need no network.
fn preflight(config: &Config) -> Result<()> {
    let tls = client_tls(config, None)?;
    let users = Users::new(&config.users)?;
    proxy::check_exposure(config.proxy.listen, tls.is_some(), &users)?;
    admin_port(&config.admin, &config.proxy)?;
    for shard in config.shards.iter().chain(&config.new_shards) {
        shard.privileged_login(config.pool.timeouts())?;
    }
    if let Some(postgres) = &config.postgres {
        postgres
            .account()
            .privileged_login(config.pool.timeouts())?;
    }
    Ok(config.meta.check()?)
}

/// Builds the runtime for everything except client statements.
pub(crate) fn runtime() -> Result<tokio::runtime::LocalRuntime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    Ok(builder.enable_all().build_local(Default::default())?)
}

/// The running proxy, as seen by admin commands.
struct LocalProxyHandle {
    proxy: Arc<Shared>,
    is_reshard_worker: bool,
}

impl LocalProxy for LocalProxyHandle {
    fn epoch(&self) -> u64 {
        self.proxy.min_worker_epoch()
    }

    fn drain(&self, draining: bool) {
        self.proxy
            .registry
            .drain(draining || self.is_reshard_worker);
    }

    fn set_number(&self, number: u16) {
        self.proxy.registry.set_number(number);
    }

    fn literals(&self) -> control::Literals {
        self.proxy.statistics.literals()
    }
}

/// A running proxy that is registered with the metadata service.
pub(crate) struct RunningProxy {
    /// The client listen address.
    pub(crate) address: SocketAddr,
    proxy: Proxy,
    service: Rc<Service>,
    online: Arc<OnlineConfig>,
    admin: tokio::task::JoinHandle<()>,
    cluster: Arc<Cluster>,
}

impl RunningProxy {
    /// Serves until SIGTERM, then drains. Ctrl-C or a second SIGTERM returns at once. Fails if a listener has
    /// died, so that the service manager restarts the process, or if its metadata proves to be outdated.
    pub(crate) async fn serve_until(&mut self, signals: &mut Signals) -> Result<()> {
        let mut outdated = std::pin::pin!(async {
            match &*self.service {
                Service::Embedded(node, ..) => outdated_metadata::watch(node, &self.cluster).await,
                Service::Remote(_) => std::future::pending().await,
            }
        });
        loop {
            let request = tokio::select! {
                request = signals.next() => request,
                () = self.proxy.worker_died() => bail!("a worker thread has died; see the log"),
                _ = &mut self.admin => bail!("the admin listener has died; see the log"),
                error = &mut outdated => bail!(error),
            };
            match request {
                SignalRequest::Reload => self.online.reload(),
                SignalRequest::Drain => break,
                SignalRequest::Stop => return Ok(()),
            }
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

    /// Kills the remaining sessions, waits for the workers, and deregisters from the metadata service.
    pub(crate) async fn stop(self) {
        let shared = self.proxy.shared.clone();
        self.proxy.stop(SHUTDOWN_GRACE);
        let leave = async {
            shared.return_ids().await;
            self.service.leave().await;
        };
        tokio::join!(shared.save_history(), leave);
    }
}

/// Registers with the metadata service and opens the channel to the other proxies. `clients` is this proxy's
/// client address.
async fn join(config: &Config, clients: SocketAddr) -> Result<(Rc<Service>, OwnAccounts, Peers)> {
    // A node's name may not resolve while it is down, as in Kubernetes; any other shows the route as well.
    let mut nodes = config.meta.endpoints.iter();
    let routable = nodes.find(|node| !reachable(clients, node).ip().is_unspecified());
    let first = routable.or(config.meta.endpoints.first());
    let clients = first.map_or(clients, |node| reachable(clients, node));
    let (own, port) = match first {
        Some(node) => {
            let (own, port) = OwnPort::open(&config.peers, clients, node).await?;
            (Some(own), Some(port))
        }
        None => (None, None),
    };
    let name = name(config).unwrap_or_else(|| clients.to_string());
    let service = Service::open(
        &config.meta,
        name.clone(),
        clients,
        port,
        config.is_reshard_worker,
    )
    .await?;
    if let Service::Embedded(node, ..) = &service {
        let new_shards = config.new_shards.as_ref();
        outdated_metadata::check(node, &config.shards, new_shards, config.pool.timeouts()).await?;
    }
    let service = Rc::new(service);
    let accounts = own_accounts(config, &service, clients).await;
    let peers = match (&*service, own) {
        (Service::Remote(remote), Some(own)) => {
            let known = remote.clone();
            let meta = service.handle();
            let me = LocalPeer::new(name, clients.to_string(), move || known.registered());
            let listing = Arc::new(move || meta.proxies());
            Peers::new(config.peers.clone(), own, me, listing)
        }
        _ => Peers::alone(LocalPeer::new(
            name,
            clients.to_string(),
            Registered::default,
        ))?,
    };
    Ok((service, accounts, peers))
}

/// Returns the address to register with, once it is free. A registration replaces any other with the same
/// address, so that process must have exited; a killed one may take a moment.
async fn free_address(config: &Config) -> Result<SocketAddr> {
    let (address, setting) = if config.is_reshard_worker {
        (reshard_worker::address(config.admin.listen), "admin.listen")
    } else {
        (config.proxy.listen, "proxy.listen")
    };
    let mut retries = Backoff::fixed(Duration::from_millis(50)).within(ADDRESS_RELEASE_TIMEOUT);
    loop {
        match proxy::check_free(address) {
            Ok(()) => return Ok(address),
            Err(e) if e.kind() == std::io::ErrorKind::AddrInUse && retries.wait().await => {}
            Err(e) => bail!("cannot listen on {address} ({setting}): {e}"),
        }
    }
}

/// Returns the proxy's name, or `None` to use its address. Processes on loopback addresses usually
/// share a host.
fn name(config: &Config) -> Option<String> {
    let is_local = config.proxy.listen.ip().is_loopback();
    config
        .proxy
        .name
        .clone()
        .or_else(|| host_name().filter(|_| !is_local))
}

#[allow(unsafe_code)]
fn host_name() -> Option<String> {
    let mut bytes = [0u8; 256];
    // SAFETY: the call writes at most the given length into the buffer.
    let status = unsafe { libc::gethostname(bytes.as_mut_ptr().cast(), bytes.len()) };
    let name = std::ffi::CStr::from_bytes_until_nul(&bytes)
        .ok()?
        .to_str()
        .ok()?;
    (status == 0 && !name.is_empty()).then(|| name.to_string())
}

/// Assembles and starts the proxy. Must run on the long-lived runtime.
pub(crate) async fn start(
    config: Config,
    tls: Option<Arc<rustls::ServerConfig>>,
) -> Result<RunningProxy> {
    let clients = free_address(&config).await?;
    let (service, own, peers) = join(&config, clients).await?;
    let started = serve(config, tls, clients, service.clone(), own, peers).await;
    if started.is_err() {
        // DDL would wait for this proxy if it stayed registered.
        service.leave().await;
    }
    started
}

/// The rest of startup, once the proxy is registered.
async fn serve(
    config: Config,
    tls: Option<Arc<rustls::ServerConfig>>,
    clients: SocketAddr,
    service: Rc<Service>,
    own: OwnAccounts,
    peers: Peers,
) -> Result<RunningProxy> {
    let meta = service.handle();
    let own = Rc::new(own);
    let online = OnlineConfig::start(&config, meta.clone());
    let timeouts = config.pool.timeouts();
    let health = config.pool.health_timing();
    let timing = ShardTiming { timeouts, health };
    let known = shards::with_added(&config.shards, config.new_shards.as_ref(), &*meta);
    let shards = shards::open(&known, config.shards_just_started, timing, &service, &own);
    let (directory, later) = shards.await?;
    let postgres = config.postgres.as_ref();
    shards::open_postgres(postgres, &directory, timing, &service, &own).await?;
    let tls = client_tls(&config, tls)?;
    let listener = admin_listener(config.admin.listen).await?;
    let observing = observing(&config, clients);
    let port = admin_port(&config.admin, &config.proxy)?;
    let proxy = Proxy::start(ProxyParts {
        config: config.proxy,
        pool: config.pool,
        transactions: config.transactions,
        meta,
        incarnation: service.incarnation_source(),
        directory: Arc::new(directory),
        users: Users::new(&config.users)?,
        tls,
        peers,
        observing,
        log: LogLevels(crate::log::set_filter),
    })?;
    let is_worker = config.is_reshard_worker;
    proxy.shared.registry.drain(is_worker);
    let new = config.new_shards.as_ref();
    let logins = control::instance_logins(&config.shards, new, postgres, service.handle());
    let cluster = Arc::new(cluster(
        logins,
        config.postgres,
        &proxy.shared,
        config.backup,
        &config.alerts,
        is_worker,
    ));
    let configured = control::ConfiguredAccounts {
        named: config.shards,
        new_shards: config.new_shards,
        external: config.external_account,
    };
    let controller = Controller::start(
        cluster.clone(),
        configured.clone(),
        Duration::from_secs(config.admin.drift_check_s),
    );
    let watcher = CatalogWatcher {
        cluster: cluster.clone(),
        service: service.clone(),
        own: own.clone(),
        clients,
        timing,
        accounts: configured,
    };
    start_tasks(&proxy.shared, &cluster, is_worker)?;
    start_replication_monitor(&proxy.shared, &cluster, &config.alerts)?;
    supervisor::spawn_local("shard_directory", async move || watcher.run().await);
    alerts::start(cluster.clone(), config.alerts);
    control::process_health::start(cluster.clone());
    let sample_rate = &proxy.shared.statistics.slow.samples_per_second_max;
    control::instance_status::start(cluster.clone(), sample_rate.clone());
    control::server_variables::start(cluster.clone());
    accounts::start(cluster.clone(), service.clone(), own);
    let status = ProxyStatus::new(
        proxy.shared.clone(),
        cluster.clone(),
        online.clone(),
        is_worker,
    );
    let controller = share(controller, &proxy.shared);
    shards::add_later(controller.clone(), later);
    Ok(RunningProxy {
        admin: tokio::spawn(admin::serve(listener, Arc::new(status), controller, port)),
        address: proxy.address,
        proxy,
        service,
        online,
        cluster,
    })
}

/// Lets SQL statements start resharding jobs through the controller.
fn share(controller: Controller, proxy: &Shared) -> Arc<Controller> {
    let controller = Arc::new(controller);
    // This is the only place that sets it.
    let _ = proxy
        .reshards
        .set(Arc::new(SqlReshardStarter(controller.clone())));
    controller
}

/// Runs resharding commands that are issued in SQL.
struct SqlReshardStarter(Arc<Controller>);

impl ReshardStarter for SqlReshardStarter {
    fn start(
        &self,
        who: String,
        table: TableName,
        clause: String,
    ) -> BoxFuture<Result<Vec<String>, MetaError>> {
        let controller = self.0.clone();
        let command = AdminCommand::Reshard {
            operation: ReshardOperation::Rules {
                tables: vec![TableRule {
                    table: table.to_string(),
                    clause,
                }],
            },
            auto: true,
            limits: LimitChange::default(),
            external: Default::default(),
        };
        let request = CommandRequest::new(command);
        Box::pin(async move { Ok(controller.execute(&who, request).await?.notes) })
    }
}

/// Builds the cluster handle that admin commands use.
fn cluster(
    logins: instance::LoginSource,
    postgres: Option<control::PostgresConfig>,
    proxy: &Arc<Shared>,
    backup_config: BackupConfig,
    alerts: &alerts::AlertsConfig,
    is_reshard_worker: bool,
) -> Cluster {
    Cluster {
        meta: proxy.meta.clone(),
        shards: proxy.directory.clone(),
        topology: proxy.topology.clone(),
        logins,
        postgres,
        proxies: Proxies(proxy.peers.clone()),
        proxy: Arc::new(LocalProxyHandle {
            proxy: proxy.clone(),
            is_reshard_worker,
        }),
        alerts: Default::default(),
        processes: Default::default(),
        status: Default::default(),
        capacity: control::CapacityBoard::new(alerts.disk_percent),
        schema_drift: Default::default(),
        incarnation: proxy.incarnation.clone(),
        sizes: proxy.sizes.clone(),
        repository: Default::default(),
        stream_status: Default::default(),
        backup_config,
        decision_retention: proxy.transactions.decision_retention(),
    }
}

/// Returns the TLS configuration for clients: from the configured files, or else `given`.
fn client_tls(
    config: &Config,
    given: Option<Arc<rustls::ServerConfig>>,
) -> Result<Option<Arc<rustls::ServerConfig>>> {
    match (&config.proxy.tls_cert, &config.proxy.tls_key) {
        (Some(cert), Some(key)) => Ok(Some(tls::from_files(cert, key)?)),
        _ => Ok(given),
    }
}

/// Starts the proxy's background tasks.
fn start_tasks(proxy: &Arc<Shared>, cluster: &Arc<Cluster>, is_reshard_worker: bool) -> Result<()> {
    let statistics = proxy.statistics.clone();
    let registry = proxy.registry.clone();
    let refused = proxy.metrics.logins_refused.clone();
    control::postgres::primary_watcher::start(cluster.clone());
    let history = move || Arc::clone(&statistics).sample_load(registry.clone(), refused.clone());
    supervisor::spawn_local("load_history", history);
    let shared = proxy.clone();
    supervisor::spawn_local("statement_history", move || shared.clone().record_history());
    let shared = proxy.clone();
    supervisor::spawn_local("statement_sampling", move || {
        shared.clone().sample_statements()
    });
    let shared = proxy.clone();
    supervisor::spawn_local("activity", move || shared.clone().sample_activity());
    let shared = proxy.clone();
    supervisor::spawn_local("deadlock_history", move || {
        shared.clone().record_deadlocks()
    });
    let shared = proxy.clone();
    supervisor::spawn_local("proxy_count", async move || shared.count_proxies().await);
    proxy.peers.start_monitor();
    start_recovery(proxy);
    start_job_runner(proxy, cluster, is_reshard_worker)?;
    Ok(())
}

fn start_replication_monitor(
    proxy: &Shared,
    cluster: &Cluster,
    alerts: &alerts::AlertsConfig,
) -> Result<()> {
    let lag_s = alerts.replica_lag_s.clone();
    let monitor = ha::Monitor {
        meta: proxy.meta.clone(),
        peers: proxy.peers.clone(),
        incarnation: proxy.incarnation.clone(),
        logins: cluster.logins.clone(),
        shards: proxy.directory.clone(),
        topology: proxy.topology.clone(),
        lag_threshold: Box::new(move || Duration::from_secs(lag_s.get())),
    };
    Ok(monitor.start()?)
}

/// Builds the settings for statistics, the slow log, tracing and the audit log.
fn observing(config: &Config, clients: SocketAddr) -> ObservabilityOptions {
    ObservabilityOptions {
        history: config.history.clone(),
        slow_log: config.slow_log.clone(),
        traces: traces(&config.tracing, clients),
        audit: config.audit.clone(),
    }
}

/// Starts the trace exporter, if a collector is configured.
fn traces(config: &TracingConfig, clients: SocketAddr) -> Option<Traces> {
    let endpoint = config.endpoint.clone()?;
    let (sender, mut statements) = tokio::sync::mpsc::channel(traces::WAITING_MAX);
    let export =
        async move || traces::export(&mut statements, &endpoint, &clients.to_string()).await;
    supervisor::spawn_local("trace_export", export);
    Some(Traces::new(sender, config.sample_one_in))
}

/// Starts the recovery of in-doubt transactions.
fn start_recovery(proxy: &Shared) {
    let recovery = RecoveryService {
        shards: proxy.directory.clone(),
        meta: proxy.meta.clone(),
        config: proxy.transactions.clone(),
        state: proxy.recovery.clone(),
        peers: proxy.peers.clone(),
    };
    recovery.start();
}

/// Starts the job runner. A resharding worker runs no other jobs.
fn start_job_runner(
    proxy: &Arc<Shared>,
    cluster: &Arc<Cluster>,
    is_reshard_worker: bool,
) -> Result<()> {
    let meta = proxy.meta.clone();
    let shards = proxy.directory.clone();
    let reshard = ReshardHandler::new(meta.clone(), shards, proxy.peers.clone());
    let mut handlers = BTreeMap::<_, Rc<dyn JobHandler>>::new();
    handlers.insert(JobType::Reshard, Rc::new(reshard));
    if !is_reshard_worker {
        handlers.insert(JobType::Ddl, Rc::new(DdlJobHandler(proxy.clone())));
        handlers.insert(JobType::Import, Rc::new(ImportHandler(cluster.clone())));
        let indexes =
            IndexJobHandler::new(meta.clone(), proxy.directory.clone(), proxy.peers.clone());
        handlers.insert(JobType::Index, Rc::new(indexes));
        let provision = ha::ProvisionHandler {
            meta: meta.clone(),
            logins: cluster.logins.clone(),
            shards: proxy.directory.clone(),
            topology: proxy.topology.clone(),
            backups: backup::latest_dump,
        };
        handlers.insert(JobType::Provision, Rc::new(provision));
        let verification = ha::VerificationHandler::new(
            meta.clone(),
            proxy.directory.clone(),
            proxy.topology.clone(),
        );
        handlers.insert(JobType::Verify, Rc::new(verification));
        let backups = BackupHandler::start(BackupContext {
            meta: meta.clone(),
            shards: proxy.directory.clone(),
            peers: proxy.peers.clone(),
            logins: cluster.logins.clone(),
            topology: proxy.topology.clone(),
            transactions: proxy.transactions.clone(),
            config: cluster.backup_config.clone(),
        })?;
        handlers.insert(JobType::Backup, Rc::new(backups));
        let producer = ProducerHandler(ProducerServices {
            meta: meta.clone(),
            shards: proxy.directory.clone(),
            peers: proxy.peers.clone(),
            transactions: proxy.transactions.clone(),
        });
        handlers.insert(JobType::Stream, Rc::new(producer));
    }
    let runner = JobRunner {
        meta,
        incarnation: proxy.incarnation.clone(),
        handlers,
        is_reshard_worker,
    };
    runner.start();
    Ok(())
}

async fn admin_listener(address: SocketAddr) -> Result<tokio::net::TcpListener> {
    let listener = tokio::net::TcpListener::bind(address).await;
    listener.map_err(|e| anyhow!("cannot listen on {address} (admin.listen): {e}"))
}

fn admin_port(config: &AdminConfig, proxy: &proxy::config::ProxyConfig) -> Result<AdminPort> {
    let mut tokens = Vec::new();
    for (role, file) in config.token_files() {
        for accepted in token::read_all(file)?.accepted {
            tokens.push((role, accepted));
        }
    }
    let access = if !tokens.is_empty() {
        ApiAccess::Tokens(Tokens::new(tokens)?)
    } else if config.open {
        ApiAccess::Open
    } else {
        ApiAccess::Closed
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
        head_time: proxy.handshake_timeout_ms.millis(),
    })
}

/// Registers this process if necessary and returns its shard accounts, which belong to its incarnation if the
/// metadata service assigns one in time.
async fn own_accounts(config: &Config, service: &Service, clients: SocketAddr) -> OwnAccounts {
    let own = OwnAccounts::default();
    let creates_accounts = config.shards.iter().any(|s| !s.manager_user.is_empty());
    if creates_accounts || service.is_remote() {
        let incarnation = service.register(clients).await;
        if incarnation == 0 && creates_accounts {
            tracing::warn!(
                "not yet registered with the metadata service; statements use the management accounts"
            );
        }
        own.become_incarnation(incarnation);
    }
    own
}
