//! One worker: what the sessions of one thread share. Nothing here is ever touched by another thread.

mod answers;
pub(crate) mod batching;
pub(crate) mod exact_definitions;
pub(crate) mod in_use;
mod keep_images;
mod kept_tables;
pub(crate) mod lock_waits;
mod open_pipeline;
mod pipelines;
mod pools;
mod scheduling;
pub(crate) mod texts;
mod user_shares;

use self::exact_definitions::ExactDefinitions;
use self::in_use::InUse;
use self::kept_tables::KeptTables;
use self::lock_waits::LockWaits;
use self::pipelines::Pipelines;
use self::texts::{Assigned, Texts};
use crate::moving::MovingTables;
use crate::plans::CachedPlan;
use crate::process_state::Shared;
use crate::readers::ReadersByDatabase;
use crate::statistics::recorder::Recorder;
use crate::traffic::TrafficRules;
use catalog::{Catalog, InstanceId, ShardId, TableName};
use router::PlanCache;
use router::args::text_keys::TextKeys;
use shard::settings::Interner;
use shard::verbs::collation::Pad;
use shard::{Settings, ShardError, ShardPool};
use sql::{Flavor, LexMode, Lexed};
use stats::DigestId;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A digest is the same in every database.
type StatementOnTables = (DigestId, Vec<TableName>);

/// Lexers that are kept for the next statements.
const LEXERS_MAX: usize = 64;
/// A worker.
pub(crate) struct Worker {
    /// What all workers share.
    pub shared: Arc<Shared>,
    /// Its number.
    pub index: usize,
    catalog: RefCell<Arc<Catalog>>,
    moving: RefCell<Rc<MovingTables>>,
    pools: RefCell<HashMap<InstanceId, InstancePool>>,
    /// Statements that may be part of a deadlock over several shards.
    pub lock_waits: Rc<LockWaits>,
    /// The version of the shards' accounts and addresses that the pools are for.
    pools_of: Cell<u64>,
    pipelines: Pipelines,
    pub readers: ReadersByDatabase,
    pub user_shares: user_shares::UserShares,
    /// How its thread is scheduled.
    pub batching: batching::Batching,
    /// Plans by digest.
    pub plans: RefCell<PlanCache<CachedPlan>>,
    /// Digests of statements whose groups have texts longer than servers sort by; they outlive plans.
    pub long_groups: RefCell<HashSet<DigestId>>,
    /// When locking reads with LIMIT last met other sessions at their first rows; that outlives plans too.
    pub contended: RefCell<HashMap<StatementOnTables, Instant>>,
    /// What servers said of variables in SET STATEMENT and in hints, by their text.
    pub statement_variables: RefCell<HashMap<Box<[u8]>, Assigned>>,
    /// Equal settings are one value.
    pub interner: RefCell<Interner>,
    /// The catalogs that statements use.
    pub(crate) in_use: Rc<InUse>,
    kept_tables: KeptTables,
    /// Settings of a fresh connection.
    pub fresh: Rc<Settings>,
    /// Which statements are refused or limited.
    pub traffic: RefCell<Rc<TrafficRules>>,
    /// What it counts.
    pub recorder: Recorder,
    /// What is known of collations, by their names.
    pads: RefCell<HashMap<String, Option<Pad>>>,
    /// Texts whose places as keys servers have said.
    pub text_keys: Rc<TextKeys>,
    /// How version comments and names are read.
    pub flavor: Cell<Flavor>,
    /// Of sessions that have set none.
    pub default_isolation: Cell<shard::Isolation>,
    /// Their auto_increment_increment and auto_increment_offset.
    pub default_id_steps: Cell<(u64, u64)>,
    /// Their max_sort_length.
    pub default_sort_bytes: Cell<usize>,
    default_mode: Cell<LexMode>,
    no_auto_value_on_zero: Cell<bool>,
    lexers: RefCell<Vec<Lexed>>,
    databases: RefCell<Vec<Rc<str>>>,
    /// What shards have said of texts.
    pub texts: Texts,
    pub exact_definitions: ExactDefinitions,
}

impl Worker {
    /// A worker with the newest catalog.
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> Rc<Self> {
        let mut interner = Interner::default();
        let fresh = interner.intern(Settings::default());
        let catalog = shared.meta.watch().borrow().clone();
        let plan_bytes = shared.config.plan_cache_bytes;
        let after = Duration::from_millis(shared.pool.deadlock_check_after_ms);
        let worker = Rc::new(Self {
            index,
            moving: RefCell::new(MovingTables::default().next(&catalog).into()),
            catalog: RefCell::new(catalog.clone()),
            pools: RefCell::default(),
            lock_waits: LockWaits::new(index, after, shared.slow_statements.clone()),
            pools_of: Cell::new(shared.directory.version()),
            pipelines: Pipelines::default(),
            readers: ReadersByDatabase::default(),
            user_shares: user_shares::UserShares::new(shared.pool.connections_per_user_percent),
            batching: batching::Batching::new(
                shared.config.batch_from_statements,
                (index, shared.workers),
            ),
            plans: RefCell::new(PlanCache::new(plan_bytes)),
            long_groups: RefCell::default(),
            contended: RefCell::default(),
            statement_variables: RefCell::default(),
            interner: RefCell::new(interner),
            in_use: Rc::default(),
            kept_tables: KeptTables::default(),
            fresh,
            traffic: RefCell::new(TrafficRules::new(&catalog, &shared.traffic)),
            recorder: Recorder::new(shared.statistics.clone(), index),
            pads: RefCell::default(),
            text_keys: Rc::default(),
            flavor: Cell::new(shared.flavor()),
            default_isolation: Cell::default(),
            default_id_steps: Cell::default(),
            default_sort_bytes: Cell::default(),
            default_mode: Cell::default(),
            no_auto_value_on_zero: Cell::new(false),
            lexers: RefCell::default(),
            databases: RefCell::default(),
            texts: Texts::default(),
            exact_definitions: ExactDefinitions::default(),
            shared,
        });
        worker.shared.worker_reached(index, worker.epoch());
        worker.refresh_modes();
        worker
    }

    /// Follows the catalog and looks after the pools, for as long as the runtime lives.
    pub(crate) fn start_tasks(self: Rc<Self>, interval: Duration) {
        let worker = self.clone();
        supervisor::spawn_local("worker_catalog", async move || {
            let mut news = worker.shared.meta.watch();
            // The catalog may have changed before this task started.
            news.mark_changed();
            while news.changed().await.is_ok() {
                let catalog = news.borrow_and_update().clone();
                worker.set_catalog(catalog);
                supervisor::succeeded();
            }
        });
        let worker = self;
        supervisor::spawn_local("worker_housekeeping", async move || {
            loop {
                tokio::time::sleep(interval).await;
                worker.housekeeping();
                supervisor::succeeded();
            }
        });
    }

    /// Plans against another catalog from now on, unless it is older.
    pub(crate) fn set_catalog(&self, catalog: Arc<Catalog>) {
        if catalog.epoch > self.catalog.borrow().epoch {
            self.drop_moved_instances(&catalog);
            self.readers.forget_dropped(&catalog);
            let traffic = TrafficRules::new(&catalog, &self.shared.traffic);
            *self.traffic.borrow_mut() = traffic;
            let before = self.epoch();
            let moved = catalog.moved.iter().filter(|(_, at)| **at > before);
            moved.for_each(|(table, _)| self.shared.ids.forget(*table));
            let moving = self.moving().next(&catalog);
            self.moving.replace(moving.into());
            self.shared.worker_reached(self.index, catalog.epoch);
            let flavor = self.flavor.get();
            self.flavor
                .set(flavor.with_lower_case_names(catalog.lower_case_names));
            *self.catalog.borrow_mut() = catalog;
            self.plans.borrow_mut().clear();
        }
    }

    /// The catalog that statements are planned against.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone()
    }

    /// Tables whose rows move or have moved, as that catalog has them.
    pub(crate) fn moving(&self) -> Rc<MovingTables> {
        self.moving.borrow().clone()
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.catalog.borrow().epoch
    }

    fn refresh_modes(&self) {
        let lower_case = self.catalog.borrow().lower_case_names;
        let flavor = self.shared.flavor();
        self.flavor.set(flavor.with_lower_case_names(lower_case));
        self.default_isolation.set(self.shared.default_isolation());
        let defaults = self.shared.defaults();
        self.default_id_steps.set(defaults.id_steps());
        self.default_sort_bytes.set(defaults.sort_bytes());
        let mode = defaults.sql_mode();
        self.default_mode.set(LexMode::from_sql_mode(mode));
        self.no_auto_value_on_zero
            .set(mode.contains("NO_AUTO_VALUE_ON_ZERO"));
    }

    /// How text of a session with the servers' own sql_mode is read, and NO_AUTO_VALUE_ON_ZERO.
    pub(crate) fn default_mode(&self) -> (LexMode, bool) {
        (self.default_mode.get(), self.no_auto_value_on_zero.get())
    }

    fn housekeeping(&self) {
        self.batching.forget_past_load();
        self.refresh_modes();
        let idle_ms = self.shared.config.idle_timeout_s.saturating_mul(1000);
        self.shared.registry.end_idle(self.index, idle_ms);
        self.close_idle_connections();
        self.user_shares.forget_unused();
        self.publish_counts();
    }

    /// What only this thread can count, for whoever asks for metrics.
    fn publish_counts(&self) {
        let (m, mut plans) = (&self.shared.metrics, self.plans.borrow_mut());
        m.plan_cache_hits.inc_by(std::mem::take(&mut plans.hits));
        let misses = std::mem::take(&mut plans.misses);
        m.plan_cache_misses.inc_by(misses);
        let catalog = self.catalog();
        let named = |(id, counts)| (catalog.shard_name(id).to_string(), counts);
        let pools = self.pool_counts().into_iter().map(named);
        self.shared.pools.publish(self.index, pools.collect());
    }

    /// How weights of a collation go on; a shard is asked once.
    pub(crate) async fn pad_of(
        &self,
        shard: ShardId,
        collation: &str,
    ) -> Result<Option<Pad>, ShardError> {
        if let Some(known) = self.pads.borrow().get(collation) {
            return Ok(known.clone());
        }
        let pool = self.pool(shard)?;
        let mut lease = pool.lease(Default::default(), &self.fresh, None).await?;
        let conn = lease.conn()?;
        conn.plan_session(&self.fresh, None);
        let pad = conn.pad_of(collation).await?;
        self.pads
            .borrow_mut()
            .insert(collation.to_string(), pad.clone());
        Ok(pad)
    }

    /// A lexer to fill; give it back with [`Self::put_lexer`].
    pub(crate) fn take_lexer(&self) -> Lexed {
        self.lexers.borrow_mut().pop().unwrap_or_default()
    }

    /// Takes a lexer back; one that grew large is dropped.
    pub(crate) fn put_lexer(&self, lexed: Lexed) {
        let mut all = self.lexers.borrow_mut();
        if all.len() < LEXERS_MAX && lexed.tokens.capacity() < 10_000 {
            all.push(lexed);
        }
    }

    /// One value for equal database names.
    pub(crate) fn database_name(&self, name: &str) -> Rc<str> {
        let mut all = self.databases.borrow_mut();
        if let Some(d) = all.iter().find(|d| &***d == name) {
            return d.clone();
        }
        all.retain(|d| Rc::strong_count(d) > 1);
        let d: Rc<str> = name.into();
        all.push(d.clone());
        d
    }

    /// Interns settings.
    pub(crate) fn intern(&self, settings: Settings) -> Rc<Settings> {
        self.interner.borrow_mut().intern(settings)
    }
}

/// The pool of an instance.
#[derive(Clone)]
struct InstancePool {
    /// The shard that the instance belongs to.
    shard: ShardId,
    pool: Rc<ShardPool>,
}
