//! Takes one sample of a running statement from its servers.

use crate::conditions::{FilteredTable, filtered_tables};
use crate::connections::Connections;
use crate::index_advice::{Scan, missing_index, unused_key};
use crate::literals::Literals;
use crate::locks::{ServerLocks, lock_of};
use catalog::{Catalog, SameName};
use errors::redaction::{REWRITTEN_STATEMENT, message_without_values};
use futures_util::future::join_all;
use peers::Peers;
use shard::account::AccountId;
use shard::commands::activity::{NamedRow, ThreadActivity};
use shard::commands::warnings::Condition;
use shard::{Login, PooledThread, ServerConn, ShardError};
use sql::Flavor;
use stats::SampledPlan;
use stats::evidence::{
    ExplainRow, MissingIndex, ObservedExecution, ObservedWait, SCAN_ROWS_MIN, Sample,
};
use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A server that takes longer to list a thread is unresponsive.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// For how long an unresponsive server's reply is awaited before it is asked again.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A statement that reads more rows per shard is a report, for which no sharding key can be given.
const LOOKUP_ROWS_MAX: u64 = 10_000;
/// Time between reads of a server's lock waits, per proxy of the cluster. Each read keeps InnoDB's list stale
/// for 0.1 s, which delays the detection of cross-shard deadlocks.
const LOCK_READ_INTERVAL: Duration = Duration::from_millis(400);
/// With more row lock waits on a server, a sample does not name the blockers.
pub(crate) const WAITERS_MAX: usize = 24;
/// Plan rows per sample.
const PLAN_ROWS_MAX: usize = 16;
/// Warnings per plan.
const WARNINGS_MAX: usize = 4;
/// Scanned tables that are checked per sample.
const SCANS_MAX: usize = 3;
/// An index does not help if more of the scanned rows match, in percent.
const MATCHING_PERCENT_MAX: f64 = 20.0;

/// The latest read of a server's lock waits: when it began, and its result once it has one.
type LockRead = (Instant, Option<Rc<ServerLocks>>);

/// What one thread of a statement is doing.
enum ThreadState {
    Idle,
    /// The server's reply does not allow a conclusion.
    Unknown,
    Running(ThreadActivity),
    Decided(Sample),
}

/// Samples running statements.
pub struct Prober {
    peers: Peers,
    literals: Literals,
    /// The prober's connections.
    pub connections: Rc<Connections>,
    /// The addresses of the servers whose reply is overdue.
    stalled: Rc<RefCell<HashSet<String>>>,
    /// By server address.
    lock_reads: RefCell<HashMap<String, LockRead>>,
}

/// The name of the shard of a primary's or replica's login.
pub fn shard_of(login: &Login, catalog: &Catalog) -> String {
    let mut shards = catalog.shards.values();
    let shard = shards.find(|s| {
        s.instances()
            .iter()
            .any(|i| i.address() == (&*login.host, login.port))
    });
    shard.map_or(login.shard.to_string(), |shard| shard.name.clone())
}

fn text(row: &NamedRow, column: &str) -> String {
    row.get(column).cloned().unwrap_or_default()
}

fn number(row: &NamedRow, column: &str) -> Option<f64> {
    row.get(column)?.parse().ok()
}

fn explain_row(row: &NamedRow) -> ExplainRow {
    ExplainRow {
        table: text(row, "table"),
        access: text(row, "type"),
        key: text(row, "key"),
        rows: number(row, "rows").unwrap_or_default() as u64,
        extra: text(row, "Extra"),
    }
}

/// Converts the result of an EXPLAIN. It has no rows if the server needs to read no table.
pub fn plan_of(mut rows: Vec<NamedRow>, warnings: Vec<Condition>) -> SampledPlan {
    rows.retain(|row| !text(row, "type").is_empty());
    let mut examined = 0.0;
    for join in rows.chunk_by(|a, b| a.get("id") == b.get("id")) {
        let mut outer_rows = 1.0;
        for row in join {
            let read = number(row, "rows").unwrap_or(1.0);
            let is_read_once = text(row, "Extra").contains("join buffer");
            examined += read * if is_read_once { 1.0 } else { outer_rows };
            outer_rows *= read * number(row, "filtered").unwrap_or(100.0) / 100.0;
        }
    }
    let warnings = warnings.iter().filter_map(|warning| {
        let code: u16 = warning.code.parse().ok()?;
        (code != REWRITTEN_STATEMENT).then(|| message_without_values(code, b"", &warning.message))
    });
    let mut warnings = Vec::from_iter(warnings.take(WARNINGS_MAX));
    warnings.dedup();
    SampledPlan {
        rows: rows.iter().take(PLAN_ROWS_MAX).map(explain_row).collect(),
        rows_examined: examined as u64,
        warnings,
        ..Default::default()
    }
}

/// The scan of a table in a plan, if it reads many rows and discards most.
fn scan_in(plan: &[NamedRow], table: &FilteredTable) -> Option<Scan> {
    let at = plan
        .iter()
        .position(|row| text(row, "table").is_name(&table.alias))?;
    let row = &plan[at];
    let explained = explain_row(&plan[at]);
    let is_inner = at > 0;
    let is_sorting = explained.extra.contains("filesort");
    // `r_filtered` omits the rows that a join or a sort discards.
    let most_match =
        !is_inner && !is_sorting && number(row, "r_filtered") > Some(MATCHING_PERCENT_MAX);
    let uses_index = explained.access == "ref";
    let is_scan = uses_index
        || ["ALL", "index", "hash_ALL", "hash_index"].contains(&explained.access.as_str());
    (is_scan && !most_match).then_some(Scan {
        // With LIMIT, the estimate assumes that matching rows are found early.
        rows: explained
            .rows
            .max(number(row, "r_rows").unwrap_or_default() as u64),
        is_sorted: is_sorting && !explained.extra.contains("temporary"),
        uses_index,
        is_inner,
    })
}

/// Finds the missing indexes by the plan, or, if there is none, among all `tables`.
async fn missing_indexes(
    conn: &mut ServerConn,
    tables: &[FilteredTable],
    plan: &[NamedRow],
) -> Result<Vec<MissingIndex>, ShardError> {
    let mut scans = Vec::new();
    for table in tables
        .iter()
        .filter(|table| !table.columns.is_empty())
        .take(PLAN_ROWS_MAX)
    {
        let scan = match plan {
            [] => Some(Scan {
                rows: conn.estimated_rows(&table.table.name).await?,
                uses_index: false,
                is_inner: true,
                is_sorted: false,
            }),
            _ => scan_in(plan, table),
        };
        scans.extend(
            scan.filter(|scan| scan.rows >= SCAN_ROWS_MIN)
                .map(|scan| (table, scan)),
        );
    }
    scans.sort_by_key(|(_, scan)| std::cmp::Reverse(scan.rows));
    let mut missing = Vec::new();
    for (table, scan) in scans.into_iter().take(SCANS_MAX) {
        let indexes = conn.index_columns(&table.table.name).await?;
        missing
            .extend(missing_index(table, scan, &indexes).filter(|index| !missing.contains(index)));
    }
    Ok(missing)
}

impl Prober {
    /// Creates a prober that asks `peers` for the sessions behind blocking threads.
    pub fn new(peers: Peers, literals: Literals) -> Self {
        Self {
            peers,
            literals,
            connections: Rc::default(),
            stalled: Rc::default(),
            lock_reads: RefCell::default(),
        }
    }

    /// Samples a statement that began at `began` and has these `threads`. Returns `None` if no server is
    /// running it, or if its state could not be determined.
    pub async fn sample(
        &self,
        threads: &[Arc<PooledThread>],
        began: Instant,
        catalog: &Catalog,
        flavor: Flavor,
    ) -> Option<Sample> {
        let states = join_all(
            threads
                .iter()
                .map(|thread| self.state_of(thread, began, catalog)),
        )
        .await;
        let mut running = None;
        let mut is_complete = true;
        for (thread, state) in threads.iter().zip(states) {
            match state {
                ThreadState::Idle => {}
                ThreadState::Unknown => is_complete = false,
                ThreadState::Running(activity) => running = running.or(Some((thread, activity))),
                ThreadState::Decided(sample) => return Some(sample),
            }
        }
        let (thread, activity) = running.filter(|_| is_complete)?;
        let tables = filtered_tables(&activity.statement, &activity.database, catalog, flavor);
        let mut execution = ObservedExecution {
            shard: thread.login.shard.to_string(),
            state: activity.state,
            unused_key: unused_key(&tables),
            ..Default::default()
        };
        // Whatever its plan, a sleeping statement is not slow because of it.
        if execution.state != "User sleep" {
            // Without a plan, the sample still rules out a lock wait.
            let _ = self.explain(thread, &tables, &mut execution).await;
        }
        let is_lookup = |row: &ExplainRow| {
            let is_scan = ["ALL", "index"].contains(&row.access.as_str());
            row.rows
                < if is_scan {
                    SCAN_ROWS_MIN
                } else {
                    LOOKUP_ROWS_MAX
                }
        };
        execution
            .unused_key
            .take_if(|_| !execution.plan.iter().all(is_lookup));
        Some(Sample::Executing(execution))
    }

    /// Lists a thread, and whether any waits for a row lock; `None` if the server does not reply in time. It
    /// then gets no further request until it does: it may block a host that abandons many logins.
    async fn list(
        &self,
        own: &Login,
        thread: u64,
    ) -> Option<Result<(Vec<ThreadActivity>, bool), ShardError>> {
        let address = own.address();
        let stalled = self.stalled.clone();
        if stalled.borrow().contains(&address) {
            return None;
        }
        let connections = self.connections.clone();
        let own = own.clone();
        let mut request = Box::pin(async move {
            let list = async |conn: &mut ServerConn| {
                let threads = conn.activity(&[thread]).await?;
                let is_running = threads.iter().any(|t| t.id == thread && t.is_running);
                Ok((threads, is_running && conn.has_row_lock_waits().await?))
            };
            connections.with(&own, list).await
        });
        let reply = tokio::time::timeout(RESPONSE_TIMEOUT, &mut request)
            .await
            .ok();
        if reply.is_none() && stalled.borrow_mut().insert(address.clone()) {
            tokio::task::spawn_local(async move {
                let _ = tokio::time::timeout(STALL_TIMEOUT, request).await;
                stalled.borrow_mut().remove(&address);
            });
        }
        reply
    }

    /// Samples a statement that has no thread yet, such as one that is logging in to a server, by checking
    /// that the `primaries` respond.
    pub async fn sample_servers(&self, primaries: &[Login]) -> Option<Sample> {
        let replies = join_all(primaries.iter().map(|own| self.list(own, 0))).await;
        let (silent, _) = primaries
            .iter()
            .zip(replies)
            .find(|(_, reply)| reply.is_none())?;
        Some(Sample::Unresponsive(silent.shard.to_string()))
    }

    async fn state_of(
        &self,
        thread: &PooledThread,
        began: Instant,
        catalog: &Catalog,
    ) -> ThreadState {
        let own = thread.login.with_account(AccountId::OWN);
        let id = thread.id.into();
        let (threads, has_row_waits) = match self.list(&own, id).await {
            Some(Ok(listed)) => listed,
            Some(Err(_)) => return ThreadState::Unknown,
            None => return ThreadState::Decided(Sample::Unresponsive(shard_of(&own, catalog))),
        };
        let Some(activity) = threads.into_iter().find(|t| t.id == id && t.is_running) else {
            return ThreadState::Idle;
        };
        let lock = lock_of(&activity);
        if !has_row_waits && lock.is_none() {
            return ThreadState::Running(activity);
        }
        let locks = self.locks(&own, began).await;
        let unnamed = lock.map(|lock| ObservedWait {
            shard: own.shard.to_string(),
            lock: lock.to_string(),
            ..Default::default()
        });
        match (
            locks
                .as_ref()
                .and_then(|locks| locks.wait_of(id))
                .or(unnamed),
            locks,
        ) {
            (Some(wait), _) => ThreadState::Decided(Sample::Waiting(wait)),
            (None, Some(_)) => ThreadState::Running(activity),
            (None, None) => ThreadState::Unknown,
        }
    }

    /// Returns a server's lock waits from after `began`; `None` if it may not be asked again yet.
    async fn locks(&self, own: &Login, began: Instant) -> Option<Rc<ServerLocks>> {
        let address = own.address();
        let now = Instant::now();
        let interval = LOCK_READ_INTERVAL * self.peers.cached_proxies().len().max(1) as u32;
        {
            let mut reads = self.lock_reads.borrow_mut();
            reads.retain(|_, (at, _)| at.elapsed() < interval);
            if let Some((at, locks)) = reads.get(&address) {
                // An earlier read may have come before the statement reached its lock.
                return locks.clone().filter(|_| *at >= began + (now - began) / 2);
            }
            reads.insert(address.clone(), (now, None));
        }
        let read = async |conn: &mut ServerConn| {
            ServerLocks::read(conn, &address, &self.peers, self.literals, WAITERS_MAX).await
        };
        let locks = self.connections.with(own, read).await.ok()?.map(Rc::new);
        self.lock_reads
            .borrow_mut()
            .insert(address, (now, locks.clone()));
        locks
    }

    /// Adds the server's plan and the missing indexes. MySQL explains a thread only to its own account.
    async fn explain(
        &self,
        thread: &PooledThread,
        tables: &[FilteredTable],
        execution: &mut ObservedExecution,
    ) -> Result<(), ShardError> {
        let login = &thread.login;
        let connections = &self.connections;
        let plan = connections
            .with(login, async |conn| conn.explain_thread(thread.id).await)
            .await?;
        execution.plan = plan.iter().take(PLAN_ROWS_MAX).map(explain_row).collect();
        let examined: f64 = plan.iter().filter_map(|row| number(row, "r_rows")).sum();
        execution.rows_examined = Some(examined as u64).filter(|rows| *rows > 0);
        if tables.iter().all(|table| table.columns.is_empty()) {
            return Ok(());
        }
        let own = login.with_account(AccountId::OWN);
        let is_flagged = async |conn: &mut ServerConn| conn.scans_without_index(thread.id).await;
        if !plan.is_empty() || connections.with(&own, is_flagged).await? {
            execution.unused_key.take_if(|_| plan.is_empty());
            let find = async |conn: &mut ServerConn| missing_indexes(conn, tables, &plan).await;
            execution.missing_indexes = connections.with(login, find).await?;
        }
        Ok(())
    }
}
