//! Runs the sequences of all tables. Their calls run on the runtime of the peer channel, so that a batch
//! does not depend on any one session.

use super::lease::{Generations, Surroundings};
use super::sequence::{IdAction, IdRequest, IdResult, Requester, Sequence, SequenceSpec};
use crate::metrics::Metrics;
use catalog::sequence::{LeasedIds, SequenceClaim, SequenceGrant};
use catalog::{Catalog, Change, ChangeResult, JobId, JobKind, Placement, Table, TableId, Tables};
use meta_client::{MetaError, MetaService};
use peers::call::ids::{BorrowIds, BorrowedIds, IdRefusal};
use peers::{CallRefused, PeerError, Peers};
use prometheus_client::metrics::counter::Counter;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Interval at which a waiting request lets its sequence check its timers.
const TICK: Duration = Duration::from_millis(50);
/// How long a statement waits for ordered ids. It is counted in ticks, so that a process that was suspended
/// does not give up as soon as it resumes.
const STATEMENT_WAIT: Duration = Duration::from_secs(10);
/// How long a table is reported after its last id that may be out of order.
const REPORT_TIME: Duration = Duration::from_secs(60);
/// How long a proxy that shuts down tries to return its blocks.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

/// An error generating ids.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdError {
    /// Neither the holder nor the metadata service provided ids, for this reason.
    #[error("{0}")]
    Unavailable(String),
    /// ER_AUTOINC_READ_FAILED: the range of the column's type is exhausted.
    #[error("the column has reached its maximum value {0}")]
    Full(u64),
}

impl IdError {
    pub(super) fn of(refusal: IdRefusal, max: u64) -> Self {
        match refusal {
            IdRefusal::Exhausted => IdError::Full(max),
            IdRefusal::Unavailable(why) => IdError::Unavailable(why),
            IdRefusal::NotHolder | IdRefusal::Busy => {
                IdError::Unavailable("the table was changed or dropped meanwhile".to_string())
            }
        }
    }
}

struct Entry {
    sequence: Sequence,
    /// The requests in the sequence's queue, by ticket.
    waiters: HashMap<u64, oneshot::Sender<IdResult>>,
    /// When the last id that may be out of order was generated.
    unordered_at: Option<Instant>,
}

#[derive(Default)]
struct Entries {
    /// The epoch of the catalog that the sequences have followed.
    epoch: u64,
    /// The tables of that catalog.
    followed_tables: Arc<Tables>,
    tables: BTreeMap<TableId, Entry>,
    generations: Generations,
}

struct Inner {
    meta: Arc<dyn MetaService>,
    peers: Peers,
    runtime: Handle,
    entries: Mutex<Entries>,
    last_key: AtomicU64,
    borrows: Counter,
    takeovers: Counter,
    unordered: Counter,
}

/// The sequences of the process.
#[derive(Clone)]
pub(crate) struct Sequences(Arc<Inner>);

/// Removes a request from its queue when nobody waits for it any more.
struct Waiter<'s> {
    sequences: &'s Sequences,
    table: TableId,
    ticket: u64,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.sequences.lock().tables.get_mut(&self.table)
            && entry.waiters.remove(&self.ticket).is_some()
        {
            entry.sequence.abandon(self.ticket);
        }
    }
}

impl Sequences {
    /// Must be called on the runtime of the peer channel.
    pub(crate) fn new(meta: Arc<dyn MetaService>, peers: Peers, metrics: &Metrics) -> Self {
        Self(Arc::new(Inner {
            meta,
            peers,
            runtime: Handle::current(),
            entries: Mutex::default(),
            last_key: AtomicU64::new(0),
            borrows: metrics.id_borrows.clone(),
            takeovers: metrics.sequence_takeovers.clone(),
            unordered: metrics.unordered_ids.clone(),
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        let entries = self.0.entries.lock();
        entries.unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn peers(&self) -> &Peers {
        &self.0.peers
    }

    /// Returns a number that is unique in this process.
    pub(super) fn new_key(&self) -> u64 {
        self.0.last_key.fetch_add(1, Ordering::Relaxed)
    }

    /// Accesses a table's sequence, if this proxy has used it.
    pub(super) fn with<T>(&self, id: TableId, work: impl FnOnce(&mut Sequence) -> T) -> Option<T> {
        let mut entries = self.lock();
        entries.tables.get_mut(&id).map(|e| work(&mut e.sequence))
    }

    fn spec(&self, table: Option<&Arc<Table>>) -> SequenceSpec {
        let column = table.and_then(|t| t.auto_increment.as_ref());
        let is_per_proxy = table.is_some_and(|t| t.options.per_proxy_ids);
        SequenceSpec {
            max: column.map_or(u64::MAX, |c| c.max),
            // The blocks of an only proxy are ordered anyway.
            ordered: !is_per_proxy && self.0.meta.heartbeats().is_some(),
        }
    }

    /// Follows the latest catalog. The blocks of a table that became unsharded are discarded, because its
    /// server generates the same ids.
    pub(crate) fn follow_catalog(&self) {
        let mut entries = self.lock();
        let catalog = self.0.meta.watch().borrow().clone();
        let followed = std::mem::replace(&mut entries.epoch, catalog.epoch);
        let before = std::mem::replace(&mut entries.followed_tables, catalog.tables.clone());
        let is_job_step = Arc::ptr_eq(&before, &catalog.tables) && !catalog.jobs.is_empty();
        if followed == catalog.epoch || is_job_step || entries.tables.is_empty() {
            return;
        }
        let with_ids = catalog
            .tables
            .values()
            .filter(|t| t.auto_increment.is_some());
        let tables: HashMap<TableId, &Arc<Table>> = with_ids.map(|t| (t.id, t)).collect();
        entries.tables.retain(|id, entry| match tables.get(id) {
            Some(table) => {
                entry.sequence.set_spec(self.spec(Some(*table)));
                !matches!(table.placement, Placement::Single(_))
            }
            // CREATE TABLE ... SELECT generates ids before its table is in the catalog.
            None => !catalog.jobs.is_empty(),
        });
    }

    /// Serves a request, waiting for the holder or the metadata service if necessary.
    pub(super) async fn request(&self, table: TableId, request: IdRequest) -> IdResult {
        match self.with(table, |s| s.try_issue(request, Instant::now())) {
            Some(Some(ids)) => Ok(ids),
            Some(None) => Box::pin(self.wait(table, request)).await,
            None => {
                Box::pin(self.await_restart(table)).await?;
                Box::pin(self.wait(table, request)).await
            }
        }
    }

    /// Waits while a DDL job, whose id the table has taken, determines where its new sequence starts.
    async fn await_restart(&self, table: TableId) -> Result<(), IdRefusal> {
        let is_restarting = |catalog: &Catalog| {
            let job = catalog.jobs.get(&JobId(table.0)).map(|job| &job.kind);
            matches!(job, Some(JobKind::Ddl(ddl)) if ddl.phase.is_applying())
                && catalog.tables.values().any(|t| t.id == table)
        };
        let mut catalogs = self.0.meta.watch();
        let started = catalogs.wait_for(|catalog| !is_restarting(catalog));
        if matches!(timeout(STATEMENT_WAIT, started).await, Ok(Ok(_))) {
            return Ok(());
        }
        Err(IdRefusal::Unavailable(format!(
            "DDL job {} is resetting the AUTO_INCREMENT value; see shardctl job list",
            table.0
        )))
    }

    async fn wait(&self, table: TableId, request: IdRequest) -> IdResult {
        let ticket = self.new_key();
        let mut result = self.add_waiter(table, ticket);
        let _waiter = Waiter {
            sequences: self,
            table,
            ticket,
        };
        self.step(table, |s, cx| s.enqueue(ticket, request, cx));
        let is_peer = matches!(request.by, Requester::Peer(_));
        let limit = if is_peer {
            BorrowIds::WAIT
        } else {
            STATEMENT_WAIT
        };
        for _ in 0..limit.as_millis() / TICK.as_millis() {
            if let Ok(result) = timeout(TICK, &mut result).await {
                return result.unwrap_or(Err(IdRefusal::Busy));
            }
            self.step(table, Sequence::tick);
        }
        if !is_peer {
            self.step(table, |s, cx| s.expire(ticket, cx));
        }
        result.try_recv().unwrap_or(Err(IdRefusal::Busy))
    }

    fn add_waiter(&self, table: TableId, ticket: u64) -> oneshot::Receiver<IdResult> {
        let (sender, receiver) = oneshot::channel();
        let mut entries = self.lock();
        let entry = entries.tables.entry(table).or_insert_with(|| {
            let catalog = self.0.meta.watch().borrow().clone();
            let spec = self.spec(catalog.tables.values().find(|t| t.id == table));
            Entry {
                sequence: Sequence::new(table, spec),
                waiters: HashMap::new(),
                unordered_at: None,
            }
        });
        entry.waiters.insert(ticket, sender);
        receiver
    }

    /// Feeds an event to a table's sequence, and performs the resulting actions.
    fn step(
        &self,
        table: TableId,
        event: impl FnOnce(&mut Sequence, &mut Surroundings<'_>) -> Vec<IdAction>,
    ) {
        let mut guard = self.lock();
        let entries = &mut *guard;
        let Some(entry) = entries.tables.get_mut(&table) else {
            return;
        };
        let mut cx = Surroundings {
            heartbeats: self.0.meta.heartbeats(),
            now: Instant::now(),
            generations: &mut entries.generations,
        };
        let actions = event(&mut entry.sequence, &mut cx);
        if let count @ 1.. = entry.sequence.take_unordered() {
            self.0.unordered.inc_by(count);
            entry.unordered_at = Some(cx.now);
        }
        let waiter_of = |action: IdAction| match action {
            IdAction::Reply(ticket, _) => (entry.waiters.remove(&ticket), action),
            _ => (None, action),
        };
        let actions: Vec<_> = actions.into_iter().map(waiter_of).collect();
        // Waking another thread is a system call.
        drop(guard);
        for (waiter, action) in actions {
            self.perform(action, waiter);
        }
    }

    fn perform(&self, action: IdAction, waiter: Option<oneshot::Sender<IdResult>>) {
        match action {
            IdAction::Reply(_, result) => {
                if let Some(waiter) = waiter {
                    // The statement may just have been cancelled.
                    let _ = waiter.send(result);
                }
            }
            IdAction::Claim(sent, claim) => {
                let this = self.clone();
                self.0.runtime.spawn(async move {
                    let grant = this.submit(claim).await.map_err(|e| e.to_string());
                    if let (Some(holder), Ok(_)) = (claim.unreachable, &grant) {
                        tracing::warn!(holder, "replaced the unreachable holder of a sequence");
                        this.0.takeovers.inc();
                    }
                    this.step(claim.table, |s, cx| s.claimed(sent, grant, cx));
                });
            }
            IdAction::Borrow(sent, holder, request) => {
                let this = self.clone();
                self.0.runtime.spawn(async move {
                    let result = this.borrow_ids(holder, request).await;
                    this.step(request.table, |s, cx| s.borrowed(sent, result, cx));
                });
            }
        }
    }

    pub(super) async fn submit(&self, claim: SequenceClaim) -> Result<SequenceGrant, MetaError> {
        let meta = &self.0.meta;
        if meta.heartbeats().is_none() {
            let ids = meta.lease_ids(claim.table, claim.at_least, claim.block);
            let ids = ids.await?;
            let leased = LeasedIds {
                next: ids.end,
                ..Default::default()
            };
            return Ok(SequenceGrant {
                ids,
                leased,
                ..Default::default()
            });
        }
        match meta
            .submit("proxy", Change::ClaimSequence(claim), None)
            .await?
        {
            ChangeResult::Sequence(grant) => Ok(*grant),
            _ => Err(MetaError::Unknown("unexpected type of response".into())),
        }
    }

    async fn borrow_ids(&self, holder: u64, request: BorrowIds) -> Result<BorrowedIds, IdRefusal> {
        self.0.borrows.inc();
        let Some(outcome) = self.0.peers.call(holder, request).await else {
            let why = "the proxy that held the sequence has left the cluster";
            return Err(IdRefusal::Unavailable(why.to_string()));
        };
        match outcome.result {
            Ok(reply) => reply,
            // The holder is alive.
            Err(PeerError::Refused(CallRefused::Busy { .. } | CallRefused::NotRegistered)) => {
                Err(IdRefusal::Busy)
            }
            Err(why) => Err(IdRefusal::Unavailable(format!(
                "proxy {}, which holds the sequence, {why}",
                outcome.proxy.name
            ))),
        }
    }

    /// Serves another proxy's request as the holder.
    pub(crate) async fn lend(&self, call: BorrowIds) -> Result<BorrowedIds, IdRefusal> {
        let request = IdRequest {
            by: Requester::Peer(call.joins),
            count: call.count,
            at_least: call.at_least,
        };
        let ids = self.request(call.table, request).await?;
        let leased = self.with(call.table, |s| s.leased().clone());
        let leased = leased.unwrap_or_default();
        Ok(BorrowedIds { ids, leased })
    }

    /// Returns the names of the tables whose recent ids may be out of order.
    pub(crate) fn unordered_tables(&self) -> Vec<String> {
        let catalog = self.0.meta.watch().borrow().clone();
        let is_recent = |e: &Entry| e.unordered_at.is_some_and(|at| at.elapsed() < REPORT_TIME);
        let entries = self.lock();
        let recent = entries.tables.iter().filter(|(_, entry)| is_recent(entry));
        let tables = recent.filter_map(|(id, _)| catalog.tables.values().find(|t| t.id == *id));
        tables.map(|t| t.name.to_string()).collect()
    }

    /// Stops generating ids and returns the unused ones, so that a restart leaves no gap.
    pub(crate) async fn close(&self, incarnation: u64) {
        let rest = |(id, e): (&TableId, &mut Entry)| Some((*id, e.sequence.close()?));
        let unused: Vec<_> = self.lock().tables.iter_mut().filter_map(rest).collect();
        if unused.is_empty() {
            return;
        }
        let change = Change::ReturnIds {
            incarnation,
            unused,
        };
        let returned = timeout(RETURN_TIMEOUT, self.0.meta.submit("proxy", change, None)).await;
        if !matches!(returned, Ok(Ok(_))) {
            tracing::info!("cannot return the unused AUTO_INCREMENT values; they are skipped");
        }
    }
}
