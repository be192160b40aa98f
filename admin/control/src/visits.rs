//! Visits to shards, made by a task on the thread that their connections live on, for callers on any.

use crate::import::{self, Imported, Wanted, WholeDatabase};
use crate::refresh::{self, Refresh};
use crate::transactions::{self, Ending};
use crate::{Cluster, ShardConfig, drift, inspect, owner, prepare, probe, reshard};
use admin_types::report::{Finding, Report, Severity};
use admin_types::transaction::{TransactionList, TransactionView};
use catalog::{Answer, JobId};
use meta_client::{BoxFuture, MetaError};
use rebalance::rehearse::Rehearsal;
use schema::size::TableSizes;
use shard::Timeouts;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Requests that may wait for the task.
const WAITING_MAX: usize = 16;

enum Ask {
    Probe {
        as_guest: bool,
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Vec<Finding>>,
    },
    Prepare {
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Result<(), String>>,
    },
    Take {
        account: Box<ShardConfig>,
        reply: oneshot::Sender<Result<(), String>>,
    },
    Inspect {
        reply: oneshot::Sender<Report>,
    },
    Refresh {
        wanted: Refresh,
        reply: oneshot::Sender<Result<(Answer, Vec<String>), MetaError>>,
    },
    Reshard {
        wanted: Box<reshard::Wanted>,
        reply: oneshot::Sender<Result<(Answer, Vec<String>), MetaError>>,
    },
    Import {
        wanted: Box<Wanted>,
        reply: oneshot::Sender<Result<Imported, MetaError>>,
    },
    Rehearse {
        job: JobId,
        reply: oneshot::Sender<Result<Rehearsal, MetaError>>,
    },
    ImportDatabase {
        wanted: Box<WholeDatabase>,
        reply: oneshot::Sender<Result<(Answer, Vec<String>), MetaError>>,
    },
    Sizes {
        reply: oneshot::Sender<Arc<TableSizes>>,
    },
    Transactions {
        reply: oneshot::Sender<Result<TransactionList, MetaError>>,
    },
    Transaction {
        name: String,
        reply: oneshot::Sender<Result<TransactionView, MetaError>>,
    },
    Resolve {
        ending: Ending,
        reply: oneshot::Sender<Result<(Answer, Vec<String>), MetaError>>,
    },
}

/// How the task is reached.
pub(crate) struct Visits {
    accounts: Vec<ShardConfig>,
    new_shards: Option<ShardConfig>,
    ask: mpsc::Sender<Ask>,
}

impl Visits {
    /// Starts the task. `new_shards` is the
    /// account for shards that `accounts` does not name. Tables are compared with the catalog every
    /// `drift_check`, or only by an inspection if it is zero.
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
        let (ask, mut asked) = mpsc::channel(WAITING_MAX);
        let serve = async move || visit(cluster.clone(), &mut asked).await;
        supervisor::spawn_local("admin_commands", serve);
        Self {
            accounts,
            new_shards,
            ask,
        }
    }

    /// The account for a shard at an address.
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

    fn asked<T: Send + 'static>(
        &self,
        make: impl FnOnce(oneshot::Sender<T>) -> Ask,
        lost: impl FnOnce(String) -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let (reply, answer) = oneshot::channel();
        let (ask, request) = (self.ask.clone(), make(reply));
        Box::pin(async move {
            if ask.send(request).await.is_err() {
                return lost("the proxy is shutting down".to_string());
            }
            match answer.await {
                Ok(value) => value,
                Err(_) => lost("the inspection was interrupted".to_string()),
            }
        })
    }

    /// Inspects a server that is to become a shard, or to take one's place.
    pub(crate) fn probe(
        &self,
        (name, host, port): (&str, &str, u16),
        as_guest: bool,
    ) -> BoxFuture<Vec<Finding>> {
        let Some(account) = self.account(name, host, port) else {
            let text = "this proxy has no account for it";
            let advice =
                "put a [[shards]] entry or [new_shards] into the configuration of every proxy";
            let found = Finding::new(Severity::Critical, format!("shard {name}"), text, advice);
            return Box::pin(async move { vec![found] });
        };
        let subject = format!("shard {name}");
        self.asked(
            |reply| Ask::Probe {
                account,
                as_guest,
                reply,
            },
            move |why| vec![unknown(&subject, why)],
        )
    }

    /// Makes the databases of the others on a server that becomes a shard.
    pub(crate) fn prepare(
        &self,
        name: &str,
        host: &str,
        port: u16,
    ) -> BoxFuture<Result<(), String>> {
        match self.account(name, host, port) {
            Some(account) => self.asked(|reply| Ask::Prepare { account, reply }, Err),
            None => Box::pin(async { Err("this proxy has no account for it".to_string()) }),
        }
    }

    /// Makes a server this cluster's, whatever rows it has: somebody has said so.
    pub(crate) fn take(&self, name: &str, host: &str, port: u16) -> BoxFuture<Result<(), String>> {
        match self.account(name, host, port) {
            Some(account) => self.asked(|reply| Ask::Take { account, reply }, Err),
            None => Box::pin(async { Err("this proxy has no account for it".to_string()) }),
        }
    }

    /// Enters a table that the shards have already into the catalog.
    pub(crate) fn import(&self, wanted: Wanted) -> BoxFuture<Result<Imported, MetaError>> {
        let wanted = Box::new(wanted);
        self.asked(
            |reply| Ask::Import { wanted, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Enters all tables of a database that a shard has into the catalog.
    pub(crate) fn import_database(
        &self,
        wanted: WholeDatabase,
    ) -> BoxFuture<Result<(Answer, Vec<String>), MetaError>> {
        let wanted = Box::new(wanted);
        self.asked(
            |reply| Ask::ImportDatabase { wanted, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// What the switch of a redistribution would meet now.
    pub(crate) fn rehearse(&self, job: JobId) -> BoxFuture<Result<Rehearsal, MetaError>> {
        self.asked(
            |reply| Ask::Rehearse { job, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Starts redistributions.
    pub(crate) fn reshard(
        &self,
        wanted: reshard::Wanted,
    ) -> BoxFuture<Result<(Answer, Vec<String>), MetaError>> {
        let wanted = Box::new(wanted);
        self.asked(
            |reply| Ask::Reshard { wanted, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Reads a table of the catalog again.
    pub(crate) fn refresh(
        &self,
        wanted: Refresh,
    ) -> BoxFuture<Result<(Answer, Vec<String>), MetaError>> {
        self.asked(
            |reply| Ask::Refresh { wanted, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// Branches of transactions that wait for a decision.
    pub(crate) fn transactions(&self) -> BoxFuture<Result<TransactionList, MetaError>> {
        self.asked(
            |reply| Ask::Transactions { reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// How large tables are.
    pub(crate) fn sizes(&self) -> BoxFuture<Arc<TableSizes>> {
        self.asked(|reply| Ask::Sizes { reply }, |_| Arc::default())
    }

    /// What became of one.
    pub(crate) fn transaction(
        &self,
        name: String,
    ) -> BoxFuture<Result<TransactionView, MetaError>> {
        self.asked(
            |reply| Ask::Transaction { name, reply },
            |why| Err(MetaError::Unavailable(why)),
        )
    }

    /// Ends one whose home is lost.
    pub(crate) fn resolve(
        &self,
        ending: Ending,
    ) -> BoxFuture<Result<(Answer, Vec<String>), MetaError>> {
        self.asked(
            |reply| Ask::Resolve { ending, reply },
            |why| Err(MetaError::Unknown(why)),
        )
    }

    /// A health report of everything.
    pub(crate) fn inspect(&self) -> BoxFuture<Report> {
        self.asked(
            |reply| Ask::Inspect { reply },
            |why| Report::new(vec![unknown("inspection", why)]),
        )
    }
}

/// Does what is asked, one request after the other, but imports beside them.
async fn visit(cluster: Arc<Cluster>, asked: &mut mpsc::Receiver<Ask>) {
    while let Some(request) = asked.recv().await {
        // Who asked may have gone away.
        match request {
            Ask::Probe {
                account,
                as_guest,
                reply,
            } => {
                let _ = reply.send(probe::probe(&cluster, &account, as_guest).await);
            }
            Ask::Prepare { account, reply } => {
                let _ = reply.send(fill(&cluster, &account).await);
            }
            Ask::Take { account, reply } => {
                let _ = reply.send(take(&cluster, &account).await);
            }
            Ask::Inspect { reply } => {
                let _ = reply.send(inspect::inspect(&cluster).await);
            }
            Ask::Refresh { wanted, reply } => {
                let _ = reply.send(refresh::refresh(&cluster, &wanted).await);
            }
            Ask::Reshard { wanted, reply } => {
                let cluster = cluster.clone();
                tokio::task::spawn_local(async move {
                    let _ = reply.send(reshard::start(&cluster, *wanted).await);
                });
            }
            Ask::Import { wanted, reply } => {
                // Every row is read: nobody else waits for that.
                let cluster = cluster.clone();
                tokio::task::spawn_local(async move {
                    let _ = reply.send(import::import(&cluster, *wanted).await);
                });
            }
            Ask::Rehearse { job, reply } => {
                let cluster = cluster.clone();
                tokio::task::spawn_local(async move {
                    let _ = reply.send(reshard::rehearsed(&cluster, job).await);
                });
            }
            Ask::ImportDatabase { wanted, reply } => {
                let cluster = cluster.clone();
                tokio::task::spawn_local(async move {
                    let _ = reply.send(import::import_database(&cluster, *wanted).await);
                });
            }
            Ask::Sizes { reply } => {
                // What takes long is there for the next one who asks.
                let cluster = cluster.clone();
                tokio::task::spawn_local(async move {
                    let (shards, catalog) = (cluster.shards.all(), cluster.catalog());
                    let _ = reply.send(cluster.sizes.of(&shards, &catalog).await);
                });
            }
            Ask::Transactions { reply } => {
                let _ = reply.send(Ok(transactions::list(&cluster).await));
            }
            Ask::Transaction { name, reply } => {
                let _ = reply.send(transactions::show(&cluster, &name).await);
            }
            Ask::Resolve { ending, reply } => {
                let _ = reply.send(transactions::resolve(&cluster, &ending).await);
            }
        }
        supervisor::succeeded();
    }
}

async fn fill(cluster: &Cluster, account: &ShardConfig) -> Result<(), String> {
    // Whoever had it was looked for before.
    if !account.manager_user.is_empty() {
        take(cluster, account).await?;
    }
    let login = account.strongest(Timeouts::connecting_within(probe::PROBE_TIME))?;
    prepare::fill(&login, &cluster.catalog(), &cluster.shards.all()).await
}

async fn take(cluster: &Cluster, account: &ShardConfig) -> Result<(), String> {
    let login = account.strongest(Timeouts::connecting_within(probe::PROBE_TIME))?;
    if account.manager_user.is_empty() {
        if cluster.catalog().shard_named(&account.name).is_some() {
            return Ok(());
        }
        // Redistributions note there how far they are.
        let prepared = shard::account::prepare_system(&login).await;
        return prepared.map_err(|e| e.to_string());
    }
    let taken = owner::take(&login, &cluster.catalog()).await;
    taken.map_err(|e| e.to_string())
}

fn unknown(subject: &str, why: String) -> Finding {
    Finding::new(Severity::Critical, subject, why, "try again")
}
