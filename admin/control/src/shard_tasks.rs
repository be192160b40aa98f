//! Runs admin tasks that access shards on the thread that owns the shard connections, for callers on any
//! thread.

use crate::connection::PROBE_TIMEOUT;
use crate::{
    Cluster, ConfiguredAccounts, ShardConfig, drift, probe, provisioning, server_ownership,
};
use admin_types::report::{Finding, Severity};
use futures_util::future::{FutureExt, LocalBoxFuture};
use meta_client::BoxFuture;
use shard::Timeouts;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Capacity of the request queue.
const WAITING_MAX: usize = 16;

/// A request. Its future is created on the serving thread, because shard connections are not `Send`.
struct ShardTask(Box<dyn FnOnce(Arc<Cluster>) -> LocalBoxFuture<'static, ()> + Send>);

/// Handle for sending requests to the shard task.
pub(crate) struct ShardTasks {
    accounts: ConfiguredAccounts,
    sender: mpsc::Sender<ShardTask>,
}

impl ShardTasks {
    /// Starts the task. `drift_check` is the interval of the schema drift check; if it is zero, only
    /// inspections check for drift.
    pub(crate) fn start(
        cluster: Arc<Cluster>,
        accounts: ConfiguredAccounts,
        drift_check: Duration,
    ) -> Self {
        if !drift_check.is_zero() {
            let cluster = cluster.clone();
            let check = async move || drift::watch(&cluster, drift_check).await;
            supervisor::spawn_local("schema_drift_check", check);
        }
        let watched = cluster.clone();
        let watch = async move || crate::change_stream::status::watch(&watched).await;
        supervisor::spawn_local("stream_status", watch);
        let (sender, mut requests) = mpsc::channel(WAITING_MAX);
        let serve = async move || serve_requests(cluster.clone(), &mut requests).await;
        supervisor::spawn_local("admin_commands", serve);
        Self { accounts, sender }
    }

    /// Returns the configured account for a shard, with the given address.
    fn account(&self, name: &str, host: &str, port: u16) -> Option<ShardConfig> {
        Some(self.accounts.of_shard(name)?.on_server(name, host, port))
    }

    /// Queues `serve` once the returned future is polled. `lost` builds the result if no reply arrives.
    pub(crate) fn call<T: Send + 'static, F: Future<Output = ()> + 'static>(
        &self,
        serve: impl FnOnce(Arc<Cluster>, oneshot::Sender<T>) -> F + Send + 'static,
        lost: impl FnOnce(String) -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let (reply, response) = oneshot::channel();
        let sender = self.sender.clone();
        let request = ShardTask(Box::new(move |cluster| serve(cluster, reply).boxed_local()));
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

    /// Runs `work` to its end, even if the caller goes away. Later requests wait for it.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Cluster) -> T + Send + 'static,
        lost: impl FnOnce(String) -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let serve = move |cluster: Arc<Cluster>, reply: oneshot::Sender<T>| async move {
            let _ = reply.send(work(&cluster).await);
        };
        self.call(serve, lost)
    }

    /// Like [`Self::run`], for slow work: it gets its own task, so that other requests do not wait for it.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Cluster) -> T + Send + 'static,
        lost: impl FnOnce(String) -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let serve = move |cluster: Arc<Cluster>, reply: oneshot::Sender<T>| async move {
            tokio::task::spawn_local(async move {
                let _ = reply.send(work(&cluster).await);
            });
        };
        self.call(serve, lost)
    }

    /// Inspects a server that is to become a new shard or a shard's replacement.
    pub(crate) fn probe(
        &self,
        name: &str,
        host: &str,
        port: u16,
        as_external: bool,
    ) -> BoxFuture<Vec<Finding>> {
        let account = if as_external {
            self.accounts.of_external_server(name)
        } else {
            self.accounts.of_shard(name)
        };
        let Some(account) = account.map(|account| account.on_server(name, host, port)) else {
            let text = "this proxy has no account for the server";
            let advice =
                "add a [[shards]] entry or [new_shards] to the configuration of every proxy";
            let found = Finding::new(Severity::Critical, format!("shard {name}"), text, advice);
            return Box::pin(async move { vec![found] });
        };
        let subject = format!("shard {name}");
        self.run(
            async move |cluster| probe::probe(cluster, &account, as_external).await,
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
            Some(account) => self.run(async move |cluster| provision(cluster, &account).await, Err),
            None => Box::pin(async { Err("this proxy has no account for the server".to_string()) }),
        }
    }

    /// Claims a server for this cluster regardless of its data, at the operator's request.
    pub(crate) fn claim(&self, name: &str, host: &str, port: u16) -> BoxFuture<Result<(), String>> {
        match self.account(name, host, port) {
            Some(account) => self.run(async move |cluster| claim(cluster, &account).await, Err),
            None => Box::pin(async { Err("this proxy has no account for the server".to_string()) }),
        }
    }
}

/// Serves requests one at a time; slow ones, such as imports, run in their own tasks.
async fn serve_requests(cluster: Arc<Cluster>, requests: &mut mpsc::Receiver<ShardTask>) {
    while let Some(ShardTask(serve)) = requests.recv().await {
        serve(cluster.clone()).await;
        supervisor::succeeded();
    }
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
        return Ok(());
    }
    let claimed = server_ownership::claim(&login, &cluster.catalog()).await;
    claimed.map_err(|e| e.to_string())
}

/// Builds the finding for an inspection that did not run.
pub(crate) fn inspection_failed(subject: &str, why: String) -> Finding {
    Finding::new(Severity::Critical, subject, why, "try again")
}
