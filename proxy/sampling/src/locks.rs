//! The lock waits of a server, and the clients behind its threads.

use crate::literals::Literals;
use peers::Peers;
use peers::call::{
    SessionScope, SessionView, SessionsRequest, ThreadAddress, ThreadClientsRequest,
};
use shard::commands::activity::ThreadActivity;
use shard::commands::lock_waits::ServerLockWait;
use shard::{ServerConn, ShardError};
use stats::evidence::{LockClient, ObservedWait};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Blockers reported per wait.
const BLOCKERS_MAX: usize = 5;
/// Threads described per server.
const THREADS_MAX: usize = 500;
/// InnoDB refreshes its list of transactions once nobody has read it for 0.1 s.
const STALE_PAUSE: Duration = Duration::from_millis(110);
/// How long other proxies may take to name their sessions.
const PEERS_TIMEOUT: Duration = Duration::from_millis(300);

const ROW_LOCK: &str = "row lock";

/// The lock of a state such as `Waiting for table metadata lock`.
fn table_lock(thread: &ThreadActivity) -> Option<&str> {
    let lock = thread.state.strip_prefix("Waiting for ");
    lock.filter(|lock| lock.ends_with(" lock"))
}

/// The kind of lock that a thread waits for, unless it is a row lock, which no thread state shows.
pub(crate) fn lock_of(thread: &ThreadActivity) -> Option<&str> {
    let text = thread.statement.to_ascii_uppercase();
    let is_write = ["INSERT", "UPDATE", "DELETE", "REPLACE"]
        .iter()
        .any(|verb| text.starts_with(verb));
    // The triggers of the transaction mode `compensating` wait with these functions.
    let is_in_trigger = |function| is_write && !text.contains(function);
    match thread.state.as_str() {
        "User lock" if is_in_trigger("GET_LOCK") => Some("global row lock"),
        "User sleep" if is_in_trigger("SLEEP") => Some("global row lock"),
        "User lock" => Some("named lock"),
        _ => table_lock(thread),
    }
}

/// Returns the sessions that use these threads, now or at `at_ms`, from all proxies that reply in time.
pub async fn describe_threads(
    peers: &Peers,
    threads: Vec<ThreadAddress>,
    at_ms: Option<u64>,
) -> BTreeMap<ThreadAddress, LockClient> {
    let request = ThreadClientsRequest { threads, at_ms };
    let known = peers.cached_proxies();
    let me = peers.me().registered().incarnation;
    // One call per proxy, so that a silent one does not hide the replies of the others.
    let others = known.iter().filter(|proxy| proxy.incarnation != me);
    let targets = others.map(std::slice::from_ref).chain([&[][..]]);
    let calls = targets
        .map(|one| tokio::time::timeout(PEERS_TIMEOUT, peers.call_with(one, request.clone())));
    let replies = futures_util::future::join_all(calls)
        .await
        .into_iter()
        .flatten();
    let lists = replies
        .flat_map(|r| r.per_proxy)
        .filter_map(|r| r.result.ok());
    lists.flatten().collect()
}

/// Returns the sessions of all proxies that reply, each with its wait inside the proxy.
pub async fn clients(peers: &Peers, literals: Literals) -> Vec<(LockClient, Option<ObservedWait>)> {
    let visible_to = SessionScope::All;
    let replies = peers.call_all(SessionsRequest { visible_to }).await;
    let lists = replies.per_proxy.into_iter().filter_map(|r| r.result.ok());
    let client = |view: SessionView| LockClient {
        session: Some(view.id),
        thread: 0,
        user: view.user,
        host: view.host,
        is_running: view.statement.is_some(),
        statement: literals.display(&view.statement.or(view.last_statement).unwrap_or_default()),
        seconds: view.seconds,
        transaction: view.transaction,
    };
    Vec::from_iter(lists.flatten().map(|s| (client(s.clone()), s.hold)))
}

/// The lock waits of one server at one moment.
#[derive(Debug, Clone, Default)]
pub struct ServerLocks {
    shard: String,
    /// Each waiting thread's kind of lock and its blockers.
    waits: BTreeMap<u64, (String, ServerLockWait)>,
    clients: BTreeMap<u64, LockClient>,
}

impl ServerLocks {
    /// Reads the lock waits of the server at `address`; `None` if other readers keep its list stale.
    /// Blockers of row locks are named only if at most `waiters_max` transactions wait.
    pub async fn read(
        conn: &mut ServerConn,
        address: &str,
        peers: &Peers,
        literals: Literals,
        waiters_max: usize,
    ) -> Result<Option<Self>, ShardError> {
        if !conn.has_row_lock_waits().await? && conn.activity(&[]).await?.is_empty() {
            return Ok(Some(Self::default()));
        }
        let mut waits = conn.lock_waits_up_to(waiters_max).await?;
        if waits.is_none() {
            tokio::time::sleep(STALE_PAUSE).await;
            waits = conn.lock_waits_up_to(waiters_max).await?;
        }
        let Some(mut waits) = waits else {
            return Ok(None);
        };
        // Every open transaction counts as a possible holder of a metadata lock, even this reader's.
        let own = u64::from(conn.thread_id);
        waits
            .iter_mut()
            .for_each(|wait| wait.all_of.retain(|b| b.thread_id != own));
        for thread_id in conn.row_lock_waiters().await? {
            if waits.iter().all(|wait| wait.thread_id != thread_id) {
                waits.push(ServerLockWait {
                    thread_id,
                    ..Default::default()
                });
            }
        }
        let blockers = waits.iter().flat_map(|w| w.all_of.iter().chain(&w.one_of));
        let ids = blockers
            .map(|b| b.thread_id)
            .chain(waits.iter().map(|w| w.thread_id));
        let ids = Vec::from_iter(BTreeSet::from_iter(ids).into_iter().take(THREADS_MAX));
        let threads = conn.activity(&ids).await?;
        let mut locks = Self::of(conn.shard.to_string(), waits, &threads, literals);
        if !threads.is_empty() {
            let thread = |t: &ThreadActivity| ThreadAddress {
                server: address.to_string(),
                id: t.id,
            };
            let sessions =
                describe_threads(peers, threads.iter().map(thread).collect(), None).await;
            locks
                .clients
                .extend(sessions.into_iter().map(|(t, client)| (t.id, client)));
        }
        Ok(Some(locks))
    }

    fn of(
        shard: String,
        waits: Vec<ServerLockWait>,
        threads: &[ThreadActivity],
        literals: Literals,
    ) -> Self {
        let waits = waits
            .into_iter()
            .map(|w| (w.thread_id, (ROW_LOCK.to_string(), w)));
        let mut waits = BTreeMap::from_iter(waits);
        let mut clients = BTreeMap::new();
        for thread in threads {
            if let Some(lock) = table_lock(thread) {
                waits.entry(thread.id).or_default().0 = lock.to_string();
            }
            let client = LockClient {
                session: None,
                thread: thread.id,
                user: thread.user.clone(),
                host: thread.host.clone(),
                statement: literals.display(&thread.statement),
                is_running: thread.is_running,
                seconds: thread.seconds,
                transaction: Vec::new(),
            };
            clients.insert(thread.id, client);
        }
        Self {
            shard,
            waits,
            clients,
        }
    }

    fn client(&self, thread: u64) -> LockClient {
        self.clients.get(&thread).cloned().unwrap_or(LockClient {
            thread,
            ..Default::default()
        })
    }

    /// The wait of a thread, if it waits. Blockers that do not wait themselves come first.
    pub(crate) fn wait_of(&self, thread: u64) -> Option<ObservedWait> {
        let (lock, wait) = self.waits.get(&thread)?;
        let is_named = !wait.all_of.is_empty();
        let blockers = if is_named { &wait.all_of } else { &wait.one_of };
        let mut blockers = Vec::from_iter(blockers.iter().map(|b| b.thread_id));
        let is_certain = match &blockers[..] {
            [] => false,
            _ if lock == ROW_LOCK => is_named || blockers.len() == 1,
            // Servers do not name the holders of metadata locks; only the queue behind DDL is known.
            [only] => self.waits.get(only).is_some_and(|(other, _)| other == lock),
            _ => false,
        };
        blockers.sort_by_key(|id| self.waits.contains_key(id));
        Some(ObservedWait {
            shard: self.shard.clone(),
            lock: lock.clone(),
            blockers: blockers
                .into_iter()
                .take(BLOCKERS_MAX)
                .map(|id| self.client(id))
                .collect(),
            is_certain,
        })
    }

    /// Every waiting client, with its wait.
    pub fn waits(&self) -> impl Iterator<Item = (LockClient, ObservedWait)> {
        let threads = self.waits.keys().take(THREADS_MAX);
        threads.filter_map(|id| Some((self.client(*id), self.wait_of(*id)?)))
    }
}
