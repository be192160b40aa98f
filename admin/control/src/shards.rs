//! Builds a proxy's shard handles from the configuration and the catalog at startup, and updates them as the
//! catalog changes.

use crate::accounts::OwnAccounts;
use crate::connection::CONCURRENT_SHARDS_MAX;
use crate::postgres::Logins;
use crate::{
    Cluster, ConfiguredAccounts, Controller, CredentialsError, PostgresConfig, ShardConfig,
    ShardTiming, external_servers, name_case, provisioning, server_ownership,
};
use admin_types::command::{AdminCommand, CommandRequest};
use catalog::{Capability, Catalog};
use futures_util::{StreamExt, TryStreamExt, stream};
use meta::Service;
use meta_client::{MetaError, MetaService};
use shard::account::ManagementConn;
use shard::{
    HealthStatus, HealthTiming, InstanceHealth, PrimaryTerm, ServerKind, ShardDirectory,
    ShardHandle, Timeouts,
};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Interval for reporting the epoch that all workers have reached to the metadata service.
const EPOCH_REPORT: Duration = Duration::from_millis(50);

/// Delay before retrying to add a shard that the cluster rejected.
const ADD_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Grace period for sessions that still use a removed shard, before this proxy's accounts on it are dropped.
const REMOVAL_GRACE: Duration = Duration::from_secs(10);

/// True if a shard with this name was removed and the name has not been reused.
fn has_left(catalog: &Catalog, name: &str) -> bool {
    let mut now = catalog.shards.values().chain(catalog.joining.values());
    catalog.removed_shards.values().any(|s| s.name == name) && !now.any(|s| s.name == name)
}

/// True for a configuration entry that only provides an external server's account, or names a removed shard.
fn is_ignored_entry(catalog: &Catalog, name: &str) -> bool {
    if catalog.external_server_named(name).is_some() {
        return true;
    }
    let is_gone = has_left(catalog, name);
    if is_gone {
        tracing::warn!(
            shard = name,
            "this shard has left the cluster: remove it from the configuration"
        );
    }
    is_gone
}

/// Why the configured shards cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenShardsError {
    /// A password file or CA file is unusable.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// A server belongs to another cluster or shard.
    #[error("{0}")]
    Ownership(String),
    /// Importing restored metadata, naming the cluster, generating a password or copying the schema failed.
    #[error("{0}")]
    Setup(String),
    /// A shard cannot be added to the catalog.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// Creates a handle for a shard's primary.
fn handle(
    account: &ShardConfig,
    shard: &catalog::Shard,
    timeouts: Timeouts,
    own: &OwnAccounts,
) -> Result<ShardHandle, OpenShardsError> {
    let handle = primary_handle(account.privileged_login(timeouts)?, shard);
    if account.manager_user.is_empty() {
        return Ok(handle);
    }
    with_own_account(handle, own)
}

/// Creates a handle for the primary of a PostgreSQL shard.
fn postgres_handle(
    logins: Logins<'_>,
    shard: &catalog::Shard,
    timeouts: Timeouts,
    own: &OwnAccounts,
) -> Result<ShardHandle, OpenShardsError> {
    let database = shard
        .postgres
        .as_ref()
        .map_or("", |servers| &servers.database);
    let (host, port) = shard.primary().address();
    let manager = logins.manager(&shard.name, host, port, database, timeouts);
    let manager = manager.map_err(OpenShardsError::Setup)?;
    with_own_account(primary_handle(manager, shard), own)
}

fn primary_handle(mut login: shard::Login, shard: &catalog::Shard) -> ShardHandle {
    let (host, port) = shard.primary().address();
    login.term = PrimaryTerm::new(shard.term);
    login.term.follow_catalog(shard);
    login.shard = shard.name.as_str().into();
    login.host = host.into();
    login.port = port;
    ShardHandle {
        login,
        manager: None,
        health: Arc::default(),
    }
}

/// Makes a handle's login its management account, and runs statements with the proxy's own account.
fn with_own_account(
    handle: ShardHandle,
    own: &OwnAccounts,
) -> Result<ShardHandle, OpenShardsError> {
    Ok(ShardHandle {
        login: own.login(&handle.login).map_err(OpenShardsError::Setup)?,
        manager: Some(handle.login),
        health: handle.health,
    })
}

/// True if a new shard must wait: shards join one at a time, and running proxies copy the reference tables to
/// them.
fn waits_to_join(catalog: &Catalog, name: &str) -> bool {
    let mut jobs = catalog.reshards.values();
    catalog.shard_named(name).is_none() && jobs.any(|r| !r.spec.joins.is_empty())
}

async fn check_ownership(manager: &shard::Login, catalog: &Catalog) -> Result<(), OpenShardsError> {
    let checked = server_ownership::refuse_foreign(manager, catalog).await;
    checked.map_err(OpenShardsError::Ownership)
}

/// Checks the ownership of these servers concurrently, and empties the list.
async fn check_all_owned(
    managers: &mut Vec<shard::Login>,
    catalog: &Catalog,
) -> Result<(), OpenShardsError> {
    stream::iter(std::mem::take(managers))
        .map(|manager| async move { check_ownership(&manager, catalog).await })
        .buffered(CONCURRENT_SHARDS_MAX)
        .try_collect()
        .await
}

/// Gives an empty metadata service the catalog of a restore, or else a new cluster name.
async fn identify_cluster(
    meta: &dyn MetaService,
    configured: &[ShardConfig],
    timeouts: Timeouts,
) -> Result<(), OpenShardsError> {
    let logins = configured.iter().map(|s| s.privileged_login(timeouts));
    let logins = logins.collect::<Result<Vec<_>, _>>()?;
    let imported = backup::restore::import_metadata(meta, &logins).await;
    imported.map_err(|error| OpenShardsError::Setup(error.to_string()))?;
    let named = server_ownership::name_cluster(meta).await;
    named.map_err(OpenShardsError::Setup)
}

/// Returns the configured shards, followed by the catalog's other shards with the account `new_shards`. A
/// restarted proxy opens them all before it accepts clients, whose first statements would otherwise fail.
pub fn with_added(
    configured: &[ShardConfig],
    new_shards: Option<&ShardConfig>,
    meta: &dyn MetaService,
) -> Vec<ShardConfig> {
    let catalog = meta.watch().borrow().clone();
    let is_added = |shard: &&catalog::Shard| {
        shard.has(Capability::NativeSql) && configured.iter().all(|s| s.name != shard.name)
    };
    let added = catalog
        .shards
        .values()
        .filter(is_added)
        .filter_map(|shard| {
            let (host, port) = shard.primary().address();
            Some(new_shards?.on_server(&shard.name, host, port))
        });
    configured.iter().cloned().chain(added).collect()
}

/// Opens the configured shards and adds unknown ones to the catalog. Returns the shard directory and the
/// shards to pass to [`add_later`]. If the servers have `just_started`, their configured addresses override
/// the catalog's.
pub async fn open(
    configured: &[ShardConfig],
    just_started: bool,
    timing: ShardTiming,
    service: &Service,
    own: &OwnAccounts,
) -> Result<(ShardDirectory, Vec<ShardConfig>), OpenShardsError> {
    let meta = service.handle();
    let mut deferred = Vec::new();
    identify_cluster(&*meta, configured, timing.timeouts).await?;
    let mut shards = HashMap::new();
    let mut unchecked = Vec::new();
    for entry in configured {
        let current = meta.watch().borrow().clone();
        if is_ignored_entry(&current, &entry.name) {
            continue;
        }
        if current.shard_named(&entry.name).is_none() {
            // A new shard copies its schema from the earlier ones.
            check_all_owned(&mut unchecked, &current).await?;
            if !entry.manager_user.is_empty() {
                // Check before anything is created on the server or published in the catalog.
                check_ownership(&entry.privileged_login(timing.timeouts)?, &current).await?;
            }
        }
        if waits_to_join(&current, &entry.name) {
            deferred.push(entry.clone());
            continue;
        }
        // The catalog's address overrides the configuration file's, because the shard may have moved.
        let known = current.shard_named(&entry.name);
        let has_replicas = known.is_some_and(|k| !k.replicas().is_empty());
        let catalog = match known.map(|k| k.primary().address()) {
            Some(at) if has_replicas || at == (&*entry.host, entry.port) => current,
            Some((host, port)) if !just_started => {
                tracing::warn!(
                    shard = entry.name,
                    configured = format!("{}:{}", entry.host, entry.port),
                    used = format!("{host}:{port}"),
                    "the catalog has a different address for this shard than the configuration; shardctl \
                     shard add changes it"
                );
                current
            }
            _ => {
                let name = entry.name.clone();
                let host = entry.host.clone();
                let port = entry.port;
                let put = catalog::Command::PutShard { name, host, port };
                if !current.databases.is_empty() && current.shard_named(&entry.name).is_none() {
                    let login = entry.privileged_login(timing.timeouts)?;
                    let copied = provisioning::copy_schema(&login, &current, &shards).await;
                    copied.map_err(OpenShardsError::Setup)?;
                }
                meta.propose(put, None).await?
            }
        };
        let mut all = catalog.shards.values().chain(catalog.joining.values());
        let Some(shard) = all.find(|known| known.name == entry.name) else {
            continue;
        };
        let handle = handle(entry, shard, timing.timeouts, own)?;
        unchecked.extend(handle.manager.clone());
        shards.insert(entry.name.clone(), handle);
    }
    let catalog = meta.watch().borrow().clone();
    check_all_owned(&mut unchecked, &catalog).await?;
    stream::iter(shards.values())
        .for_each_concurrent(CONCURRENT_SHARDS_MAX, |handle| {
            prepare_account(handle, own, service)
        })
        .await;
    let kind = initial_server_kind(&*meta, &shards).await;
    let mut handles = configured
        .iter()
        .filter_map(|entry| shards.get(&entry.name));
    // The others are compared with the first server that is admitted, so that one must not depend on timing.
    for handle in handles.by_ref() {
        watch_health(handle, &kind, timing.health).await;
        if handle.health.known().is_some() && handle.health.status() == HealthStatus::Up {
            break;
        }
    }
    stream::iter(handles)
        .for_each_concurrent(CONCURRENT_SHARDS_MAX, |handle| {
            watch_health(handle, &kind, timing.health)
        })
        .await;
    let directory = ShardDirectory::new(shards, kind, own.book.clone());
    Ok((directory, deferred))
}

/// Opens the catalog's PostgreSQL shards, which need the dialect shard in `shards`.
pub async fn open_postgres(
    config: Option<&PostgresConfig>,
    shards: &ShardDirectory,
    timing: ShardTiming,
    service: &Service,
    own: &OwnAccounts,
) -> Result<(), OpenShardsError> {
    let meta = service.handle();
    let catalog = meta.watch().borrow().clone();
    let logins = Logins {
        config,
        meta: &*meta,
        shards,
    };
    for shard in catalog
        .shards
        .values()
        .filter(|shard| !shard.has(Capability::NativeSql))
    {
        let handle = postgres_handle(logins, shard, timing.timeouts, own)?;
        check_ownership(handle.privileged_login(), &catalog).await?;
        prepare_account(&handle, own, service).await;
        watch_health(&handle, &shards.kind, timing.health).await;
        shards.put(&shard.name, handle);
    }
    Ok(())
}

/// Builds the baseline that servers are checked against. A new cluster adopts their `lower_case_table_names`
/// here.
async fn initial_server_kind(
    meta: &dyn MetaService,
    shards: &HashMap<String, ShardHandle>,
) -> ServerKind {
    let kind = ServerKind::default();
    let catalog = meta.watch().borrow().clone();
    let case = kind.name_case();
    if catalog.databases.is_empty() && !catalog.lower_case_names {
        name_case::read_from_shards(shards.values(), case).await;
        name_case::update_catalog(meta, case).await;
    }
    case.follow(meta.watch().borrow().lower_case_names);
    kind
}

/// Adds the shards that could not be added at startup, each as soon as the cluster accepts it.
pub fn add_later(controller: Arc<Controller>, deferred: Vec<ShardConfig>) {
    if !deferred.is_empty() {
        supervisor::spawn_local("shard_join", move || {
            add_all(controller.clone(), deferred.clone())
        });
    }
}

async fn add_all(controller: Arc<Controller>, deferred: Vec<ShardConfig>) {
    for shard in deferred {
        let command = AdminCommand::PutShard {
            name: shard.name.clone(),
            host: shard.host,
            port: shard.port,
            force: false,
            external: false,
        };
        let request = CommandRequest::new(command);
        // Another proxy with the same configuration may add the shard, or an operator may remove it.
        let is_known = |catalog: &Catalog| {
            let mut all = catalog.shards.values().chain(catalog.joining.values());
            all.any(|s| s.name == shard.name) || has_left(catalog, &shard.name)
        };
        while !is_known(&controller.meta().watch().borrow()) {
            if let Err(error) = controller.execute("start", request.clone()).await {
                tracing::info!(shard = shard.name, %error, "new shard is waiting to be added");
                tokio::time::sleep(ADD_RETRY_DELAY).await;
            }
        }
    }
}

/// Creates the proxy's own account before the first statement needs it. Failures are retried in the
/// background.
async fn prepare_account(handle: &ShardHandle, own: &OwnAccounts, service: &Service) {
    let Some(manager) = &handle.manager else {
        if let Err(error) = shard::account::prepare_system(&handle.login).await {
            let shard = &handle.login.shard;
            tracing::warn!(%shard, %error, "distributed transactions cannot be committed yet");
        }
        return;
    };
    let catalog = service.handle().watch().borrow().clone();
    if let Err(error) = own.ensure(manager, &catalog, &*service.handle()).await {
        tracing::warn!(shard = %manager.shard, error, "the proxy's own account is not available yet");
    }
}

/// Checks a shard once, so that its version is known, then continues the checks in the background.
async fn watch_health(handle: &ShardHandle, kind: &ServerKind, timing: HealthTiming) {
    let health: &Arc<InstanceHealth> = &handle.health;
    // Use the management account, which stays the same when the proxy's own account changes.
    let login = handle.privileged_login().clone();
    health
        .check(&login, &mut None, kind, timing.down_after)
        .await;
    shard::semi_sync::start_checks(health, login.clone());
    shard::health::start_checks(health, login, kind.clone(), timing);
}

/// Watches the catalog and creates handles for new or moved shards. Also reports this proxy's epoch to the
/// metadata service.
pub struct CatalogWatcher {
    /// The shared cluster context.
    pub cluster: Arc<Cluster>,
    /// The metadata service that this proxy is registered with.
    pub service: Rc<Service>,
    /// The shard accounts of this process.
    pub own: Rc<OwnAccounts>,
    /// The proxy's client address.
    pub clients: SocketAddr,
    /// Timeouts and health check intervals for new shards.
    pub timing: ShardTiming,
    /// The accounts from the configuration.
    pub accounts: ConfiguredAccounts,
}

impl CatalogWatcher {
    /// Runs for the lifetime of the proxy.
    pub async fn run(&self) {
        let mut updates = self.cluster.meta.watch();
        loop {
            let catalog = updates.borrow_and_update().clone();
            self.end_past_terms(&catalog);
            // After a power failure or the loss of a zone, many shards have a new term at once.
            stream::iter(catalog.shards.values().chain(catalog.joining.values()))
                .for_each_concurrent(CONCURRENT_SHARDS_MAX, |shard| self.attach_shard(shard))
                .await;
            self.release_removed(&catalog);
            external_servers::sync_handles(&self.cluster, &catalog, &self.accounts, self.timing);
            loop {
                let reached = self.cluster.proxy.epoch();
                let case = self.cluster.shards.kind.name_case();
                // A server is not used until every worker handles name case the way it does.
                if reached >= catalog.epoch {
                    case.follow(catalog.lower_case_names);
                }
                name_case::update_catalog(&*self.cluster.meta, case).await;
                let draining = self.service.heartbeat(self.clients, reached).await;
                self.cluster.proxy.drain(draining);
                let number = self.service.registered().number;
                self.cluster.proxy.set_number(number);
                supervisor::succeeded();
                match tokio::time::timeout(EPOCH_REPORT, updates.changed()).await {
                    Ok(Ok(())) => break,
                    Ok(Err(_)) => return,
                    Err(_) => {}
                }
            }
        }
    }

    /// Disconnects former primaries before anything waits for a new one.
    fn end_past_terms(&self, catalog: &Catalog) {
        let handles = self.cluster.shards.all();
        for shard in catalog.shards.values().chain(catalog.joining.values()) {
            let Some(handle) = handles.get(&shard.name) else {
                continue;
            };
            if handle.is_current(shard) {
                handle.login.term.follow_catalog(shard);
                continue;
            }
            handle.end_term();
            // A replica that the cluster promotes has all accounts.
            if !shard.is_managed() || !shard.has(Capability::Binlog) {
                self.own.verify_again(&shard.name);
            }
        }
    }

    /// Stops monitoring removed shards and drops this proxy's accounts on them.
    fn release_removed(&self, catalog: &Catalog) {
        let known = self.cluster.shards.all();
        for name in known.keys().filter(|name| has_left(catalog, name)) {
            tracing::info!(shard = name, "shard was removed");
            let handle = self.cluster.shards.remove(name);
            let Some(manager) = handle.and_then(|h| h.manager) else {
                continue;
            };
            self.own.forget(name);
            let incarnation = self.service.registered().incarnation;
            let cluster = self.cluster.clone();
            tokio::task::spawn_local(async move {
                tokio::time::sleep(REMOVAL_GRACE).await;
                let is_there =
                    |s: &catalog::Shard| s.primary().address() == (&*manager.host, manager.port);
                let now = cluster.catalog();
                if now
                    .shards
                    .values()
                    .chain(now.joining.values())
                    .any(is_there)
                {
                    // The server has rejoined, and its accounts are in use again.
                    return;
                }
                let dropped = async {
                    let mut conn = ManagementConn::connect(&manager).await?;
                    conn.end(incarnation).await?;
                    conn.release_ownership(&now.cluster).await
                };
                if let Err(error) = dropped.await {
                    tracing::info!(%error, "cannot drop the proxy's accounts on a removed shard");
                }
            });
        }
    }

    async fn attach_shard(&self, shard: &catalog::Shard) {
        let known = self.cluster.shards.all();
        let (host, port) = shard.primary().address();
        // A new primary refuses connections until its promotion is complete.
        let is_promoting = shard.replication.change.is_some() && known.contains_key(&shard.name);
        if is_promoting || known.get(&shard.name).is_some_and(|h| h.is_current(shard)) {
            return;
        }
        let opened = match self.accounts.of_shard(&shard.name) {
            _ if !shard.has(Capability::NativeSql) => postgres_handle(
                Logins::of(&self.cluster),
                shard,
                self.timing.timeouts,
                &self.own,
            ),
            Some(account) => handle(account, shard, self.timing.timeouts, &self.own),
            None => {
                return tracing::warn!(
                    shard = shard.name,
                    "no account for this shard: add it to the configuration"
                );
            }
        };
        match opened {
            Ok(handle) => {
                if let Some(manager) = &handle.manager
                    && let Err(error) =
                        server_ownership::refuse_foreign(manager, &self.cluster.catalog()).await
                {
                    tracing::error!(
                        shard = shard.name,
                        error,
                        "refusing to use the shard at this address"
                    );
                    return;
                }
                tracing::info!(shard = shard.name, host, port, "using shard");
                prepare_account(&handle, &self.own, &self.service).await;
                watch_health(&handle, &self.cluster.shards.kind, self.timing.health).await;
                self.cluster.shards.put(&shard.name, handle);
            }
            Err(error) => tracing::warn!(shard = shard.name, %error, "cannot use the shard"),
        }
    }
}
