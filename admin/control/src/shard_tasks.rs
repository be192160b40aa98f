//! Runs admin tasks that access shards on the thread that owns the shard connections, for callers on any
//! thread.

use crate::advisor::{self, AdviceResult};
use crate::connection::PROBE_TIMEOUT;
use crate::global_indexes::{self, VerifyResult};
use crate::import::{self, DatabaseImportParams, ImportParams, ImportResult};
use crate::lock_waits::LockListCache;
use crate::postgres;
use crate::table_refresh;
use crate::table_refresh::RefreshParams;
use crate::transaction_mode::changes_with_replica;
use crate::transactions::{self, ResolveParams};
use crate::{Cluster, ShardConfig, drift, inspection, ownership, probe, provisioning, reshard};
use admin_types::advice::AdviceRequest;
use admin_types::report::{Finding, Report, Severity};
use admin_types::reshard::ReshardOperation;
use admin_types::shard::PostgresShardRequest;
use admin_types::statistics::LockList;
use admin_types::transaction::{TransactionList, TransactionView};
use catalog::{ChangeResult, Command, JobId, TableName};
use meta_client::{BoxFuture, MetaError};
use rebalance::preflight::cutover_dry_run::DryRunReport;
use rebalance::preflight::direct_sessions::direct_sessions_of_job;
use schema::size::TableSizes;
use shard::Timeouts;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Capacity of the request queue.
const WAITING_MAX: usize = 16;

enum ShardTask {
    Probe {
        as_external: bool,
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Vec<Finding>>,
    },
    Prepare {
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Result<(), String>>,
    },
    Claim {
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Result<(), String>>,
    },
    AdmitPostgres {
        request: PostgresShardRequest,
        dry_run: bool,
        reply: oneshot::Sender<Result<(Command, Vec<String>), String>>,
    },
    Inspect {
        reply: oneshot::Sender<Report>,
    },
    ChangesWithReplica {
        reply: oneshot::Sender<Vec<String>>,
    },
    Locks {
        reply: oneshot::Sender<LockList>,
    },
    Refresh {
        params: RefreshParams,
        reply: oneshot::Sender<Result<(ChangeResult, Vec<String>), MetaError>>,
    },
    Reshard {
        params: Box<reshard::ReshardParams>,
        reply: oneshot::Sender<Result<(ChangeResult, Vec<String>), MetaError>>,
    },
    Import {
        params: Box<ImportParams>,
        reply: oneshot::Sender<Result<ImportResult, MetaError>>,
    },
    ValidateCutover {
        job: JobId,
        reply: oneshot::Sender<Result<DryRunReport, MetaError>>,
    },
    DirectSessions {
        job: JobId,
        reply: oneshot::Sender<Vec<String>>,
    },
    ImportDatabase {
        params: Box<DatabaseImportParams>,
        reply: oneshot::Sender<Result<(ChangeResult, Vec<String>), MetaError>>,
    },
    Advise {
        request: AdviceRequest,
        reply: oneshot::Sender<AdviceResult>,
    },
    Sizes {
        reply: oneshot::Sender<Arc<TableSizes>>,
    },
    VerifyIndexes {
        table: TableName,
        reply: oneshot::Sender<VerifyResult>,
    },
    Transactions {
        reply: oneshot::Sender<Result<TransactionList, MetaError>>,
    },
    Transaction {
        name: String,
        reply: oneshot::Sender<Result<TransactionView, MetaError>>,
    },
    Resolve {
        params: ResolveParams,
        reply: oneshot::Sender<Result<(ChangeResult, Vec<String>), MetaError>>,
    },
}

/// Handle for sending requests to the shard task.
pub(crate) struct ShardTasks {
    accounts: Vec<ShardConfig>,
    new_shards: Option<ShardConfig>,
    sender: mpsc::Sender<ShardTask>,
}

impl ShardTasks {
    /// Starts the task. `new_shards` is the account for shards that `accounts` does not list. `drift_check`
    /// is the interval of the schema drift check; if it is zero, only inspections check for drift.
    pub(crate) fn start(
        cluster: Arc<Cluster>,
        accounts: Vec<ShardConfig>,
        new_shards: Option<ShardConfig>,
        drift_check: Duration,
    ) -> Self {
        if !drift_check.is_zero() {
            let cluster = cluster.clone();
            let check = async move || drift::watch(&cluster, drift_check).await;
            supervisor::spawn_local("schema_drift_check", check);
        }
        let (sender, mut requests) = mpsc::channel(WAITING_MAX);
        let serve = async move || serve_requests(cluster.clone(), &mut requests).await;
        supervisor::spawn_local("admin_commands", serve);
        Self {
            accounts,
            new_shards,
            sender,
        }
    }

    /// Returns the configured account for a shard, with the given address.
    fn account(&self, name: &str, host: &str, port: u16) -> Option<Box<ShardConfig>> {
        let own = self.accounts.iter().find(|a| a.name == name);
        let account = own.or(self.new_shards.as_ref())?.clone();
        Some(Box::new(ShardConfig {
            name: name.to_string(),
            host: host.to_string(),
            port,
            ..account
        }))
    }

    fn call<T: Send + 'static>(
        &self,
        make: impl FnOnce(oneshot::Sender<T>) -> ShardTask,
        lost: impl FnOnce(String) -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let (reply, response) = oneshot::channel();
        let sender = self.sender.clone();
        let request = make(reply);
        Box::pin(async move {
            if sender.send(request).await.is_err() {
                return lost("the proxy is shutting down".to_string());
            }
            match response.await {
                Ok(value) => value,
                Err(_) => lost("the inspection was interrupted".to_string()),
            }
        })
    }

    /// Inspects a server that is to become a new shard or a shard's replacement.
    pub(crate) fn probe(
        &self,
        name: &str,
        host: &str,
        port: u16,
        as_external: bool,
    ) -> BoxFuture<Vec<Finding>> {
        let Some(account) = self.account(name, host, port) else {
            let text = "this proxy has no account for the server";
            let advice =
                "add a [[shards]] entry or [new_shards] to the configuration of every proxy";
            let found = Finding::new(Severity::Critical, format!("shard {name}"), text, advice);
            return Box::pin(async move { vec![found] });
        };
        let subject = format!("shard {name}");
        self.call(
            |reply| ShardTask::Probe {
                account,
                as_external,
                reply,
            },
            move |why| vec![inspection_failed(&subject, why)],
        )
    }

    /// Copies the schema of the other shards to a server that becomes a shard.
    pub(crate) fn prepare(
        &self,
        name: &str,
        host: &str,
        port: u16,
    ) -> BoxFuture<Result<(), String>> {
        match self.account(name, host, port) {
            Some(account) => self.call(|reply| ShardTask::Prepare { account, reply }, Err),
            None => Box::pin(async { Err("this proxy has no account for the server".to_string()) }),
        }
    }

    /// Claims a server for this cluster regardless of its data, at the operator's request.
    pub(crate) fn claim(&self, name: &str, host: &str, port: u16) -> BoxFuture<Result<(), String>> {
        match self.account(name, host, port) {
            Some(account) => self.call(|reply| ShardTask::Claim { account, reply }, Err),
            None => Box::pin(async { Err("this proxy has no account for the server".to_string()) }),
        }
    }

    /// Checks the servers of a PostgreSQL shard, and returns the command that records them.
    pub(crate) fn admit_postgres(
        &self,
        request: PostgresShardRequest,
        dry_run: bool,
    ) -> BoxFuture<Result<(Command, Vec<String>), String>> {
        self.call(
            |reply| ShardTask::AdmitPostgres {
                request,
                dry_run,
                reply,
            },
            Err,
        )
    }

    /// Imports a table that already exists on the shards into the catalog.
    pub(crate) fn import(
        &self,
        params: ImportParams,
    ) -> BoxFuture<Result<ImportResult, MetaError>> {
        let params = Box::new(params);
        self.call(
            |reply| ShardTask::Import { params, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Imports all tables of a database on one shard into the catalog.
    pub(crate) fn import_database(
        &self,
        params: DatabaseImportParams,
    ) -> BoxFuture<Result<(ChangeResult, Vec<String>), MetaError>> {
        let params = Box::new(params);
        self.call(
            |reply| ShardTask::ImportDatabase { params, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Checks what would block the cutover of a resharding job right now.
    pub(crate) fn validate_cutover(
        &self,
        job: JobId,
    ) -> BoxFuture<Result<DryRunReport, MetaError>> {
        self.call(
            |reply| ShardTask::ValidateCutover { job, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Returns warnings about the clients that use a resharding job's servers without a proxy.
    pub(crate) fn direct_sessions(&self, job: JobId) -> BoxFuture<Vec<String>> {
        self.call(
            |reply| ShardTask::DirectSessions { job, reply },
            |why| vec![format!("warning: cannot list the direct sessions: {why}")],
        )
    }

    /// Starts resharding jobs.
    pub(crate) fn reshard(
        &self,
        params: reshard::ReshardParams,
    ) -> BoxFuture<Result<(ChangeResult, Vec<String>), MetaError>> {
        let params = Box::new(params);
        self.call(
            |reply| ShardTask::Reshard { params, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Refreshes a table's definition in the catalog from its shards.
    pub(crate) fn refresh(
        &self,
        params: RefreshParams,
    ) -> BoxFuture<Result<(ChangeResult, Vec<String>), MetaError>> {
        self.call(
            |reply| ShardTask::Refresh { params, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Verifies the unique keys of a table.
    pub(crate) fn verify_indexes(&self, table: TableName) -> BoxFuture<VerifyResult> {
        self.call(
            |reply| ShardTask::VerifyIndexes { table, reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// Lists in-doubt transaction branches.
    pub(crate) fn transactions(&self) -> BoxFuture<Result<TransactionList, MetaError>> {
        self.call(
            |reply| ShardTask::Transactions { reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// Returns sharding advice for a database.
    pub(crate) fn advise(&self, request: AdviceRequest) -> BoxFuture<AdviceResult> {
        self.call(
            |reply| ShardTask::Advise { request, reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// Returns estimated table sizes.
    pub(crate) fn sizes(&self) -> BoxFuture<Arc<TableSizes>> {
        self.call(|reply| ShardTask::Sizes { reply }, |_| Arc::default())
    }

    /// Returns the outcome of one distributed transaction.
    pub(crate) fn transaction(
        &self,
        name: String,
    ) -> BoxFuture<Result<TransactionView, MetaError>> {
        self.call(
            |reply| ShardTask::Transaction { name, reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// Resolves a transaction whose coordinator shard is lost.
    pub(crate) fn resolve(
        &self,
        params: ResolveParams,
    ) -> BoxFuture<Result<(ChangeResult, Vec<String>), MetaError>> {
        self.call(
            |reply| ShardTask::Resolve { params, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Returns what the cluster's first replica would change for transactions.
    pub(crate) fn changes_with_replica(&self) -> BoxFuture<Vec<String>> {
        self.call(
            |reply| ShardTask::ChangesWithReplica { reply },
            |why| vec![why],
        )
    }

    /// Lists the current lock waits.
    pub(crate) fn locks(&self) -> BoxFuture<LockList> {
        let failed = |why| LockList {
            waits: Vec::new(),
            errors: vec![why],
        };
        self.call(|reply| ShardTask::Locks { reply }, failed)
    }

    /// Inspects the whole cluster and returns a health report.
    pub(crate) fn inspect(&self) -> BoxFuture<Report> {
        self.call(
            |reply| ShardTask::Inspect { reply },
            |why| Report::new(vec![inspection_failed("inspection", why)]),
        )
    }
}

/// Serves requests one at a time; slow ones, such as imports, run in their own tasks.
async fn serve_requests(cluster: Arc<Cluster>, requests: &mut mpsc::Receiver<ShardTask>) {
    let locks = Rc::new(LockListCache::default());
    while let Some(request) = requests.recv().await {
        serve_request(cluster.clone(), locks.clone(), request).await;
        supervisor::succeeded();
    }
}

async fn serve_request(cluster: Arc<Cluster>, locks: Rc<LockListCache>, request: ShardTask) {
    // Send errors are ignored, because the caller may have gone away.
    match request {
        ShardTask::Probe {
            account,
            as_external,
            reply,
        } => drop(reply.send(probe::probe(&cluster, &account, as_external).await)),
        ShardTask::Prepare { account, reply } => {
            let _ = reply.send(provision(&cluster, &account).await);
        }
        ShardTask::Claim { account, reply } => drop(reply.send(claim(&cluster, &account).await)),
        ShardTask::AdmitPostgres {
            request,
            dry_run,
            reply,
        } => {
            let work =
                async move |c: &Cluster| postgres::admission::admit(c, request, dry_run).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::Inspect { reply } => drop(reply.send(inspection::inspect(&cluster).await)),
        ShardTask::ChangesWithReplica { reply } => {
            let _ = reply.send(changes_with_replica(&cluster, &cluster.catalog()).await);
        }
        ShardTask::Refresh { params, reply } => {
            let _ = reply.send(table_refresh::refresh(&cluster, &params).await);
        }
        ShardTask::Reshard { params, reply } => {
            let work = async move |c: &Cluster| start_reshard(c, *params).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::Import { params, reply } => {
            let work = async move |c: &Cluster| import::import(c, *params).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::ValidateCutover { job, reply } => {
            let work = async move |c: &Cluster| reshard::validate_cutover(c, job).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::DirectSessions { job, reply } => {
            let work = async move |c: &Cluster| {
                direct_sessions_of_job(c.meta.clone(), c.shards.clone(), job).await
            };
            spawn(&cluster, reply, work);
        }
        ShardTask::ImportDatabase { params, reply } => {
            let work = async move |c: &Cluster| import::import_database(c, *params).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::Advise { request, reply } => {
            let work = async move |c: &Cluster| advisor::advise(c, request).await;
            spawn(&cluster, reply, work);
        }
        ShardTask::Sizes { reply } => {
            // If this outlasts the caller, the result is cached for the next one.
            spawn(&cluster, reply, async |c| {
                c.sizes.of(&c.shards.all(), &c.catalog()).await
            });
        }
        ShardTask::VerifyIndexes { table, reply } => {
            tokio::task::spawn_local(global_indexes::serve(cluster.clone(), table, reply));
        }
        ShardTask::Transactions { reply } => {
            let _ = reply.send(Ok(transactions::list(&cluster).await));
        }
        ShardTask::Transaction { name, reply } => {
            let _ = reply.send(transactions::show(&cluster, &name).await);
        }
        ShardTask::Resolve { params, reply } => {
            let _ = reply.send(transactions::resolve(&cluster, &params).await);
        }
        ShardTask::Locks { reply } => spawn(&cluster, reply, async move |c| locks.get(c).await),
    }
}

/// Serves a slow request in its own task, so that other requests do not wait for it.
fn spawn<T: 'static>(
    cluster: &Arc<Cluster>,
    reply: oneshot::Sender<T>,
    work: impl AsyncFnOnce(&Cluster) -> T + 'static,
) {
    let cluster = cluster.clone();
    tokio::task::spawn_local(async move {
        let _ = reply.send(work(&cluster).await);
    });
}

async fn provision(cluster: &Cluster, account: &ShardConfig) -> Result<(), String> {
    // The previous owner has already been checked.
    if !account.manager_user.is_empty() {
        claim(cluster, account).await?;
    }
    let login = account.privileged_login(Timeouts::connecting_within(PROBE_TIMEOUT));
    let login = login.map_err(|e| e.to_string())?;
    provisioning::copy_schema(&login, &cluster.catalog(), &cluster.shards.all()).await
}

async fn claim(cluster: &Cluster, account: &ShardConfig) -> Result<(), String> {
    let login = account.privileged_login(Timeouts::connecting_within(PROBE_TIMEOUT));
    let login = login.map_err(|e| e.to_string())?;
    if account.manager_user.is_empty() {
        if cluster.catalog().shard_named(&account.name).is_some() {
            return Ok(());
        }
        // Resharding jobs record their progress in the system database.
        let prepared = shard::account::prepare_system(&login).await;
        return prepared.map_err(|e| e.to_string());
    }
    let claimed = ownership::claim(&login, &cluster.catalog()).await;
    claimed.map_err(|e| e.to_string())
}

fn inspection_failed(subject: &str, why: String) -> Finding {
    Finding::new(Severity::Critical, subject, why, "try again")
}

async fn start_reshard(
    cluster: &Cluster,
    params: reshard::ReshardParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    match params.operation.clone() {
        ReshardOperation::RulesFile { database, text } => {
            reshard::rules_file::start(cluster, &database, &text, params).await
        }
        _ => reshard::start(cluster, params).await,
    }
}
