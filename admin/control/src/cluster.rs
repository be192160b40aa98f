//! One process's view of the cluster: the metadata service, the shards and the local proxy.

use crate::alert_state::Alerts;
use crate::proxies::Proxies;
use crate::refusal::refused;
use catalog::{Catalog, TableName};
use meta_client::{MetaError, MetaService};
use peers::{BarrierError, BarrierTarget};
use schema::size::SizeCache;
use shard::{ShardDirectory, ShardHandle};
use sql::shard_by::{Rule, parse_rule};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use supervisor::Backoff;

/// How long an admin command waits for this proxy to have a handle for every shard.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(4);
/// Polling interval of that wait.
const SHARDS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The operations that admin commands need from the proxy in this process.
pub trait LocalProxy: Send + Sync {
    /// Returns the catalog epoch that every worker has reached.
    fn epoch(&self) -> u64;

    /// Starts or stops draining. A draining proxy disconnects clients between statements and accepts no new
    /// ones.
    fn drain(&self, draining: bool);

    /// Sets the proxy number, assigned at registration, that prefixes new session ids.
    fn set_number(&self, number: u16);

    /// Returns whether statements are displayed with their literals.
    fn literals(&self) -> sampling::Literals;
}

/// Shared context of all admin commands and background tasks.
pub struct Cluster {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The shards and this process's logins for them.
    pub shards: Arc<ShardDirectory>,
    /// The observed state of the shards' replicas.
    pub topology: Arc<ha::Topology>,
    /// The management accounts for the shards' instances.
    pub logins: instance::LoginSource,
    /// The management account on PostgreSQL shards.
    pub postgres: Option<crate::PostgresConfig>,
    /// RPC client for all proxies.
    pub proxies: Proxies,
    /// The proxy in this process.
    pub proxy: Arc<dyn LocalProxy>,
    /// The identity under which this process owns jobs.
    pub incarnation: jobs::IncarnationSource,
    /// Firing alerts and their history.
    pub alerts: Alerts,
    /// The health of the metadata nodes and of this proxy.
    pub processes: crate::process_health::ProcessHealth,
    /// The recent status of primaries and replicas.
    pub status: crate::StatusBoard,
    /// The recent usage of what can run out.
    pub capacity: crate::CapacityBoard,
    /// The recent status of the change stream; `None` while it is off.
    pub stream_status: tokio::sync::watch::Sender<Option<admin_types::stream::StreamView>>,
    /// Number of differences found by the last schema drift check.
    pub schema_drift: AtomicU64,
    /// Cached table sizes, filled on demand.
    pub sizes: Arc<SizeCache>,
    /// The backup repository, once it has been read.
    pub repository: crate::RepositoryCache,
    /// The `[backup]` section of this proxy.
    pub backup_config: backup::job::BackupConfig,
    /// How long the outcome of a distributed transaction is retained.
    pub decision_retention: Duration,
}

/// Why a catalog change has not taken effect everywhere.
#[derive(Debug, thiserror::Error)]
pub enum EpochWaitError {
    /// A proxy or a statement still uses an older epoch.
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    /// This proxy has no handle for some shard.
    #[error("this proxy cannot reach every shard")]
    ShardsUnreachable,
}

impl Cluster {
    /// Returns the latest catalog that this process has received.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.meta.watch().borrow().clone()
    }

    /// Returns the SQL dialect used to parse statements for the shards.
    pub(crate) fn flavor(&self) -> sql::Flavor {
        let lower_case = self.catalog().lower_case_names;
        self.shards.flavor().with_lower_case_names(lower_case)
    }

    /// Returns the handle of a shard or an external server, or refuses the command that needs it.
    pub(crate) fn shard_handle(&self, name: &str) -> Result<ShardHandle, MetaError> {
        let handle = self.shards.shard_or_external(name);
        handle.ok_or_else(|| refused(format!("this proxy has no account for shard {name}")))
    }

    /// Parses a sharding clause.
    pub(crate) fn parse_clause(&self, clause: &str) -> Result<Rule, MetaError> {
        let text = clause.as_bytes();
        let mode = sql::LexMode::default();
        let invalid = |why: String| MetaError::from(catalog::Rejected::Invalid(why));
        let lexed =
            sql::Lexed::new(text, mode, self.flavor()).map_err(|e| invalid(e.to_string()))?;
        let rule = parse_rule(&mut sql::cursor::Cursor::new(text, &lexed.tokens, mode));
        rule.map_err(|e| invalid(e.to_string()))
    }

    /// True if this process has an up-to-date handle for every server in the catalog.
    fn has_shards(&self) -> bool {
        let catalog = self.catalog();
        let is_here = |s: &catalog::Shard| {
            let login = self.shards.shard_or_external(&s.name).map(|h| h.login);
            login.is_some_and(|l| (&*l.host, l.port) == s.primary().address())
        };
        let mut all = catalog
            .shards
            .values()
            .chain(catalog.external_servers.values());
        all.all(is_here)
    }

    /// Waits until all proxies have reached `epoch` and no statement on `tables` uses an older one.
    /// `statements` limits the wait for statements; the peer settings limit the wait for proxies. The error
    /// names what is blocking.
    pub async fn wait_for_epoch(
        &self,
        epoch: u64,
        tables: Vec<TableName>,
        statements: Duration,
    ) -> Result<(), EpochWaitError> {
        let peers = &self.proxies.0;
        let wanted = BarrierTarget {
            epoch,
            tables,
            except: None,
        };
        let timeouts = peers.timeouts(statements);
        peers.wait_for_epoch(&wanted, timeouts).await?;
        let mut retries = Backoff::fixed(SHARDS_POLL_INTERVAL).within(SHARDS_TIMEOUT);
        while !self.has_shards() {
            if !retries.wait().await {
                return Err(EpochWaitError::ShardsUnreachable);
            }
        }
        Ok(())
    }
}
