//! The caches of a worker thread: table definitions, and the plans of statements. Neither needs to be told of
//! a schema change, because every statement makes PostgreSQL check the versions of its tables.

use crate::variables::Variables;
use catalog::TableName;
use lru::LruCache;
use postgres_sql::rows::RowEncoder;
use postgres_sql::translate::{PgTranslation, Pins};
use postgres_sql::{Obstacle, PgTable};
use shard::ConnClass;
use std::cell::RefCell;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;

const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
/// Longer statements are planned at every execution.
const KEY_BYTES_MAX: usize = 16 << 10;

/// A statement that the dialect shard has accepted for an account.
#[derive(Debug)]
pub(crate) struct Plan {
    pub tables: Vec<Rc<PgTable>>,
    /// With the encoder of a query's rows.
    pub translation: Result<(PgTranslation, Option<RowEncoder>), Obstacle>,
    pub pins: Pins,
    pub is_write: bool,
    pub takes_locks: bool,
}

/// Everything but the statement on which a plan depends, including the privileges.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct PlanContext {
    pub shard: Arc<str>,
    pub user: Arc<str>,
    pub class: ConnClass,
    pub variables: Variables,
}

struct Caches {
    tables: LruCache<(Arc<str>, TableName), Rc<PgTable>>,
    contexts: LruCache<PlanContext, u64>,
    last_context: u64,
    plans: LruCache<Vec<u8>, Rc<Plan>>,
}

thread_local! {
    static CACHES: RefCell<Caches> = RefCell::new(Caches {
        tables: LruCache::new(ENTRIES_MAX),
        contexts: LruCache::new(ENTRIES_MAX),
        last_context: 0,
        plans: LruCache::new(ENTRIES_MAX),
    });
}

impl PlanContext {
    /// Returns a number that no other context has on this thread.
    pub(crate) fn number(self) -> u64 {
        CACHES.with_borrow_mut(|caches| {
            caches.last_context += 1;
            let unused = caches.last_context;
            *caches.contexts.get_or_insert(self, || unused)
        })
    }
}

pub(crate) fn plan(key: &[u8]) -> Option<Rc<Plan>> {
    CACHES.with_borrow_mut(|caches| caches.plans.get(key).cloned())
}

pub(crate) fn put_plan(key: Vec<u8>, plan: &Rc<Plan>) {
    if key.len() <= KEY_BYTES_MAX {
        CACHES.with_borrow_mut(|caches| caches.plans.put(key, plan.clone()));
    }
}

pub(crate) fn table(shard: &Arc<str>, name: &TableName) -> Option<Rc<PgTable>> {
    CACHES.with_borrow_mut(|caches| caches.tables.get(&(shard.clone(), name.clone())).cloned())
}

pub(crate) fn put_table(shard: &Arc<str>, table: &Rc<PgTable>) {
    CACHES.with_borrow_mut(|caches| {
        caches
            .tables
            .put((shard.clone(), table.name.clone()), table.clone())
    });
}

/// Forgets all definitions and plans, after one has turned out to be outdated.
pub(crate) fn forget_all() {
    CACHES.with_borrow_mut(|caches| {
        caches.tables.clear();
        caches.plans.clear();
    });
}
