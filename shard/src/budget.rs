//! One budget per server for all background work (docs/decisions/background-budget.md).
//!
//! A connection that a supervised task opens outside the pools charges its requests by itself. Essential work
//! is never refused; optional work asks [`admit`] first.

mod balance;

pub use balance::OptionalWork;

use balance::Balance;
use lru::LruCache;
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Beyond this many servers, the least recently used one is forgotten.
const SERVERS_MAX: usize = 4_096;
/// TCP handshake, greeting, authentication and the first SET.
pub(crate) const LOGIN_ROUND_TRIPS: u32 = 4;
/// The response time of a statement that calls one of these is a wait, which costs the server nothing.
const WAIT_CALLS: [&[u8]; 2] = [b"SLEEP(", b"GET_LOCK("];
/// The start of a request that is searched for such a call.
const SEARCHED_BYTES_MAX: usize = 512;

struct Budgets {
    /// By `host:port`.
    servers: LruCache<String, Balance>,
    proxies: u32,
    costs: BTreeMap<&'static str, Duration>,
}

static BUDGETS: LazyLock<Mutex<Budgets>> = LazyLock::new(|| {
    Mutex::new(Budgets {
        servers: LruCache::unbounded(),
        proxies: 1,
        costs: BTreeMap::new(),
    })
});

fn budgets() -> MutexGuard<'static, Budgets> {
    BUDGETS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Budgets {
    fn balance(&mut self, server: &str, now: Instant) -> &mut Balance {
        if self.servers.len() > SERVERS_MAX {
            self.servers.pop_lru();
        }
        self.servers
            .get_or_insert_mut(server.to_string(), || Balance::new(now))
    }
}

/// Sets the number of proxies among which each server's budget is split.
pub fn set_proxies(count: usize) {
    budgets().proxies = u16::try_from(count).unwrap_or(u16::MAX).max(1).into();
}

/// Returns true if `work` may start now on all of `servers`, given as `host:port`.
pub fn admit(work: OptionalWork, servers: &[String]) -> bool {
    let mut budgets = budgets();
    let now = Instant::now();
    let proxies = budgets.proxies;
    let is_admitted = servers
        .iter()
        .all(|server| budgets.balance(server, now).allows(work, now));
    if is_admitted {
        for server in servers {
            budgets.balance(server, now).start(work, proxies, now);
        }
    }
    is_admitted
}

/// Returns the server time that each background task of this process has used, over all servers.
pub fn costs() -> BTreeMap<&'static str, Duration> {
    budgets().costs.clone()
}

/// Charges the requests of one background task to one server's budget.
#[derive(Debug)]
pub struct Meter {
    server: String,
    task: &'static str,
    /// When the request that is still to be charged was queued.
    requested_at: Option<Instant>,
}

impl Meter {
    /// Returns a meter for the calling task, or `None` if that is not a background task.
    pub fn of_task(host: &str, port: u16) -> Option<Self> {
        supervisor::current().map(|task| Self {
            server: format!("{host}:{port}"),
            task,
            requested_at: None,
        })
    }

    /// Charges an exchange of `round_trips` that began at `started` and has just ended.
    pub fn charge(&self, started: Instant, round_trips: u32) {
        let now = Instant::now();
        let mut budgets = budgets();
        let proxies = budgets.proxies;
        let balance = budgets.balance(&self.server, now);
        let cost = balance.cost_of(now - started, round_trips);
        balance.charge(cost, proxies, now);
        *budgets.costs.entry(self.task).or_default() += cost;
    }

    pub(crate) fn on_request(&mut self, request: &[u8]) {
        let start = &request[..request.len().min(SEARCHED_BYTES_MAX)];
        let is_wait = WAIT_CALLS
            .iter()
            .any(|call| start.windows(call.len()).any(|part| part == *call));
        self.requested_at = (!is_wait).then(Instant::now);
    }

    pub(crate) fn on_response(&mut self) {
        if let Some(started) = self.requested_at.take() {
            self.charge(started, 1);
        }
    }
}
