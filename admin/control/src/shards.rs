//! The shards of a proxy: from configuration and catalog to handles, at the start and as they change.

use crate::accounts::OwnAccounts;
use crate::{Cluster, Orders, ShardConfig, guests, name_case, owner, prepare};
use admin_types::order::{Order, OrderRequest};
use catalog::Catalog;
use meta::Service;
use meta_client::MetaService;
use shard::account::Manager;
use shard::{
    HealthTiming, InstanceHealth, PrimaryTerm, ServerKind, ShardDirectory, ShardHandle, Timeouts,
};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often the epoch that all workers reached is reported to the service.
const EPOCH_REPORT: Duration = Duration::from_millis(50);

/// Pause before a shard is added again that the cluster did not take.
const ADD_AGAIN: Duration = Duration::from_secs(1);
/// How long sessions may go on with a shard that has left, before this proxy's accounts there end.
const LAST_STATEMENTS: Duration = Duration::from_secs(10);

/// True if a shard of this name was taken out, and none has it since.
fn has_left(catalog: &Catalog, name: &str) -> bool {
    let mut now = catalog.shards.values().chain(catalog.joining.values());
    catalog.left.values().any(|s| s.name == name) && !now.any(|s| s.name == name)
}

/// True for an entry of the configuration that only gives the account of a guest, or is out of date.
fn is_no_shard(catalog: &Catalog, name: &str) -> bool {
    if catalog.guest_named(name).is_some() {
        return true;
    }
    let is_gone = has_left(catalog, name);
    if is_gone {
        tracing::warn!(
            shard = name,
            "this shard has left the cluster: take it out of the configuration"
        );
    }
    is_gone
}

/// A handle for a shard's primary.
fn handle(
    account: &ShardConfig,
    shard: &catalog::Shard,
    timeouts: Timeouts,
    own: &OwnAccounts,
) -> Result<ShardHandle, String> {
    let mut strongest = account.strongest(timeouts)?;
    let (name, (host, port)) = (&*shard.name, shard.primary().address());
    strongest.term = PrimaryTerm::new(shard.term);
    (strongest.shard, strongest.host, strongest.port) = (name.into(), host.into(), port);
    let (login, manager) = match account.manager_user.is_empty() {
        true => (strongest, None),
        false => (own.login(&strongest)?, Some(strongest)),
    };
    Ok(ShardHandle {
        login,
        manager,
        health: Arc::default(),
    })
}

/// How shards are reached and watched.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// How long their servers are waited for.
    pub timeouts: Timeouts,
    /// When they are checked.
    pub health: HealthTiming,
}

/// One new shard at a time gets the reference tables, by proxies that run.
fn waits_to_join(catalog: &Catalog, name: &str) -> bool {
    let mut jobs = catalog.reshards.values();
    catalog.shard_named(name).is_none() && jobs.any(|r| !r.asked.joins.is_empty())
}

/// The shards of the configuration, entered into the catalog where it does not know them. If they
/// `just_started`, their addresses are newer than the catalog's.
pub async fn open(
    configured: &[ShardConfig],
    just_started: bool,
    timing: Timing,
    service: &Service,
    own: &OwnAccounts,
) -> Result<(ShardDirectory, Vec<ShardConfig>), String> {
    let (meta, mut later) = (service.handle(), Vec::new());
    owner::name_cluster(&*meta).await?;
    let mut shards = HashMap::new();
    for s in configured {
        let current = meta.watch().borrow().clone();
        if is_no_shard(&current, &s.name) {
            continue;
        }
        if !s.manager_user.is_empty() && current.shard_named(&s.name).is_none() {
            // Before anything is made there, or said to others.
            owner::refuse_foreign(&s.strongest(timing.timeouts)?, &current).await?;
        }
        if waits_to_join(&current, &s.name) {
            later.push(s.clone());
            continue;
        }
        // What the catalog says of a shard's address wins over the file: it may have moved since.
        let known = current.shard_named(&s.name).map(|k| k.primary().address());
        let catalog = match known {
            Some(at) if at == (&*s.host, s.port) => current,
            Some((host, port)) if !just_started => {
                tracing::warn!(
                    shard = s.name,
                    configured = format!("{}:{}", s.host, s.port),
                    used = format!("{host}:{port}"),
                    "the cluster knows this shard at another address than the configuration; \
                     shardctl shard add changes it"
                );
                current
            }
            _ => {
                let (name, host, port) = (s.name.clone(), s.host.clone(), s.port);
                let put = catalog::Command::PutShard { name, host, port };
                if !current.databases.is_empty() && current.shard_named(&s.name).is_none() {
                    let login = s.strongest(timing.timeouts)?;
                    prepare::fill(&login, &current, &shards).await?;
                }
                meta.propose(put, None).await.map_err(|e| e.to_string())?
            }
        };
        let mut all = catalog.shards.values().chain(catalog.joining.values());
        let Some(shard) = all.find(|known| known.name == s.name) else {
            continue;
        };
        let handle = handle(s, shard, timing.timeouts, own)?;
        if let Some(manager) = &handle.manager {
            owner::refuse_foreign(manager, &catalog).await?;
        }
        prepare_account(&handle, own, service).await;
        shards.insert(s.name.clone(), handle);
    }
    let kind = first_kind(&*meta, &shards).await;
    for s in configured {
        if let Some(handle) = shards.get(&s.name) {
            watch_health(handle, &kind, timing.health).await;
        }
    }
    let directory = ShardDirectory::new(shards, kind, own.book.clone());
    Ok((directory, later))
}

/// What servers are checked against. A new cluster takes lower_case_table_names from them here.
async fn first_kind(meta: &dyn MetaService, shards: &HashMap<String, ShardHandle>) -> ServerKind {
    let (kind, catalog) = (ServerKind::default(), meta.watch().borrow().clone());
    let case = kind.name_case();
    if catalog.databases.is_empty() && !catalog.lower_case_names {
        name_case::ask(shards.values(), case).await;
        name_case::settle(meta, case).await;
    }
    case.follow(meta.watch().borrow().lower_case_names);
    kind
}

/// Adds shards that could not be added when the proxy started, each as soon as the cluster takes it.
pub fn add_later(orders: Arc<Orders>, later: Vec<ShardConfig>) {
    if !later.is_empty() {
        supervisor::spawn_local("shard_join", move || add_all(orders.clone(), later.clone()));
    }
}

async fn add_all(orders: Arc<Orders>, later: Vec<ShardConfig>) {
    for shard in later {
        let order = Order::PutShard {
            name: shard.name.clone(),
            host: shard.host,
            port: shard.port,
            force: false,
            guest: false,
        };
        let request = OrderRequest {
            order,
            dry_run: false,
            expected_epoch: None,
        };
        // Another proxy of this configuration may add it, or somebody take it out.
        let is_known = |catalog: &Catalog| {
            let mut all = catalog.shards.values().chain(catalog.joining.values());
            all.any(|s| s.name == shard.name) || has_left(catalog, &shard.name)
        };
        while !is_known(&orders.meta().watch().borrow()) {
            if let Err(error) = orders.carry_out("start", request.clone()).await {
                tracing::info!(shard = shard.name, %error, "a new shard waits to be added");
                tokio::time::sleep(ADD_AGAIN).await;
            }
        }
    }
}

/// Makes the own account before the first statement needs it. What fails is tried again and again.
async fn prepare_account(handle: &ShardHandle, own: &OwnAccounts, service: &Service) {
    let Some(manager) = &handle.manager else {
        if let Err(error) = shard::account::prepare_system(&handle.login).await {
            let shard = &handle.login.shard;
            tracing::warn!(%shard, %error, "transactions over several shards cannot be committed yet");
        }
        return;
    };
    let catalog = service.handle().watch().borrow().clone();
    if let Err(error) = own.ensure(manager, &catalog, &*service.handle()).await {
        tracing::warn!(shard = %manager.shard, error, "no account of its own yet");
    }
}

/// Checks a shard once, so that its version is known, then goes on in the background.
async fn watch_health(handle: &ShardHandle, kind: &ServerKind, timing: HealthTiming) {
    let health: &Arc<InstanceHealth> = &handle.health;
    // The manager's account stays when the own one changes.
    let login = handle.strongest().clone();
    health
        .check(&login, &mut None, kind, timing.down_after)
        .await;
    shard::health::start_checks(health, login, kind.clone(), timing);
}

/// Follows the catalog: shards that are new or have moved get a handle. Also reports to the service which
/// epoch this proxy has reached.
pub struct Follow {
    /// The cluster.
    pub cluster: Arc<Cluster>,
    /// The service.
    pub service: Rc<Service>,
    /// The accounts of this process.
    pub own: Rc<OwnAccounts>,
    /// Where clients reach the proxy.
    pub clients: SocketAddr,
    /// How new shards are reached and watched.
    pub timing: Timing,
    /// Accounts by shard, from the configuration.
    pub accounts: Vec<ShardConfig>,
    /// The account for other shards.
    pub new_shards: Option<ShardConfig>,
}

impl Follow {
    /// Runs for as long as the proxy does.
    pub async fn run(&self) {
        let mut news = self.cluster.meta.watch();
        loop {
            let catalog = news.borrow_and_update().clone();
            self.end_past_terms(&catalog);
            for s in catalog.shards.values().chain(catalog.joining.values()) {
                self.take_over(s).await;
            }
            self.let_go(&catalog);
            let timing = (self.timing.timeouts, self.timing.health);
            guests::follow((&self.cluster, &catalog), |name| self.account(name), timing);
            loop {
                let reached = self.cluster.proxy.epoch();
                let case = self.cluster.shards.kind.name_case();
                // No server is used before every worker reads names as it does.
                if reached >= catalog.epoch {
                    case.follow(catalog.lower_case_names);
                }
                name_case::settle(&*self.cluster.meta, case).await;
                let draining = self.service.alive(self.clients, reached).await;
                self.cluster.proxy.drain(draining);
                let number = self.service.registered().number;
                self.cluster.proxy.set_number(number);
                supervisor::succeeded();
                match tokio::time::timeout(EPOCH_REPORT, news.changed()).await {
                    Ok(Ok(())) => break,
                    Ok(Err(_)) => return,
                    Err(_) => {}
                }
            }
        }
    }

    /// Cuts off former primaries, before anything waits for a new one.
    fn end_past_terms(&self, catalog: &Catalog) {
        let handles = self.cluster.shards.all();
        for shard in catalog.shards.values().chain(catalog.joining.values()) {
            if let Some(handle) = handles.get(&shard.name).filter(|h| !h.is_current(shard)) {
                handle.end_term();
                self.own.verify_again(&shard.name);
            }
        }
    }

    /// Shards that have left are watched no more, and this proxy's accounts there end.
    fn let_go(&self, catalog: &Catalog) {
        let known = self.cluster.shards.all();
        for name in known.keys().filter(|name| has_left(catalog, name)) {
            tracing::info!(shard = name, "shard has left");
            let handle = self.cluster.shards.remove(name);
            let Some(manager) = handle.and_then(|h| h.manager) else {
                continue;
            };
            self.own.forget(name);
            let incarnation = self.service.registered().incarnation;
            let cluster = self.cluster.clone();
            tokio::task::spawn_local(async move {
                tokio::time::sleep(LAST_STATEMENTS).await;
                let is_there =
                    |s: &catalog::Shard| s.primary().address() == (&*manager.host, manager.port);
                let now = cluster.catalog();
                if now
                    .shards
                    .values()
                    .chain(now.joining.values())
                    .any(is_there)
                {
                    // It has come back, and so have the accounts.
                    return;
                }
                let ended = async {
                    let mut m = Manager::connect(&manager).await?;
                    m.end(incarnation).await?;
                    m.leave_to_others(&now.cluster).await
                };
                if let Err(error) = ended.await {
                    tracing::info!(%error, "accounts stay on a server that is no shard any more");
                }
            });
        }
    }

    fn account(&self, name: &str) -> Option<&ShardConfig> {
        let own = self.accounts.iter().find(|a| a.name == name);
        own.or(self.new_shards.as_ref())
    }

    async fn take_over(&self, s: &catalog::Shard) {
        let known = self.cluster.shards.all();
        let at = s.primary().address();
        if known.get(&s.name).is_some_and(|h| h.is_current(s)) {
            return;
        }
        let Some(account) = self.account(&s.name) else {
            tracing::warn!(
                shard = s.name,
                "no account for this shard: add it to the configuration"
            );
            return;
        };
        match handle(account, s, self.timing.timeouts, &self.own) {
            Ok(handle) => {
                if let Some(manager) = &handle.manager
                    && let Err(error) =
                        owner::refuse_foreign(manager, &self.cluster.catalog()).await
                {
                    tracing::error!(shard = s.name, error, "shard is not used there");
                    return;
                }
                tracing::info!(shard = s.name, host = at.0, port = at.1, "shard is used");
                prepare_account(&handle, &self.own, &self.service).await;
                watch_health(&handle, &self.cluster.shards.kind, self.timing.health).await;
                self.cluster.shards.put(&s.name, handle);
            }
            Err(error) => tracing::warn!(shard = s.name, %error, "shard cannot be used"),
        }
    }
}
