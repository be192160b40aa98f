//! Detects cross-shard deadlocks, which no single server can see, and kills one victim statement in each.
//!
//! A task on the first worker sleeps until a statement in a distributed transaction has run for
//! `CHECK_AFTER`. Every proxy then reports its statements of that kind, the shards of a
//! possible cycle report their lock waits, and `txn::deadlock` builds the wait-for graph. Of the proxies
//! with slow statements, only the first registered one queries the shards, so the load does not grow with the
//! number of proxies. A victim is killed only if two consecutive polls show the same cycle. If a proxy or a
//! shard does not reply, no statement is killed for it, and innodb_lock_wait_timeout ends the wait.

use crate::worker::Worker;
use crate::worker::lock_waits::CHECK_AFTER;
use catalog::ShardId;
use errors::AvailabilityError;
use peers::call::{AbortVictim, Contender, ContendersRequest, ThreadAddress};
use shard::commands::lock_waits::{LockBlocker, ServerLockWait};
use shard::{ConnClass, HealthStatus, Login, ServerConn, ShardError};
use stats::evidence::LockClient;
use stats::history::Deadlock;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use txn::deadlock::screening::{Screening, Suspect, Suspicion};
use txn::deadlock::{
    DistributedStatement, LockHolder, LockWait, StatementId, Thread, WaitSnapshot,
};

/// Interval between checks while slow statements are running.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before the poll that confirms a cycle. A server may cache its lock waits for 100 ms.
const CONFIRM_DELAY: Duration = Duration::from_millis(120);
/// How long a kill waits for the sessions of its deadlock to be described.
const RECORD_WAIT: Duration = Duration::from_millis(30);
/// The detector closes its connections once it has slept for this long.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// What the detector does after a poll.
enum Next {
    /// Poll again after this delay.
    PollAfter(Duration),
    /// Sleep: this proxy has no statement to check.
    Sleep,
}

/// Runs deadlock detection for the lifetime of the runtime.
pub(crate) async fn watch(worker: Rc<Worker>) {
    let slow = worker.shared.slow_statements.clone();
    let mut detector = Detector {
        worker,
        conns: HashMap::new(),
        screening: Screening::default(),
        before: WaitSnapshot::default(),
        victims: Vec::new(),
        has_warned: false,
    };
    loop {
        if tokio::time::timeout(IDLE_TIME_MAX, slow.notified())
            .await
            .is_err()
        {
            detector.conns.clear();
            detector.has_warned = false;
            slow.notified().await;
        }
        while let Next::PollAfter(pause) = detector.poll().await {
            supervisor::succeeded();
            tokio::time::sleep(CONFIRM_DELAY.min(pause)).await;
            // A statement that has just become slow may have closed a cycle.
            let _ =
                tokio::time::timeout(pause.saturating_sub(CONFIRM_DELAY), slow.notified()).await;
        }
    }
}

struct Detector {
    worker: Rc<Worker>,
    conns: HashMap<ShardId, ServerConn>,
    screening: Screening,
    before: WaitSnapshot,
    /// The victims of the previous poll.
    victims: Vec<StatementId>,
    has_warned: bool,
}

/// A shard's lock waits, together with its address and the connection for reuse.
type ShardReply = (
    ShardId,
    String,
    Result<(ServerConn, Option<Vec<ServerLockWait>>), ShardError>,
);

impl Detector {
    async fn poll(&mut self) -> Next {
        let peers = &self.worker.shared.peers;
        let own = peers.me().registered().incarnation;
        let replies = peers.call_all(ContendersRequest {}).await.per_proxy;
        let mut proxies: BTreeMap<u64, (u16, Vec<Contender>)> = BTreeMap::new();
        for reply in replies {
            match reply.result {
                Ok(list) if !list.is_empty() => {
                    proxies.insert(reply.proxy.incarnation, (reply.proxy.number, list));
                }
                _ => {}
            }
        }
        let before = std::mem::take(&mut self.before);
        // A proxy that has only fast statements is asleep, and must not be relied on.
        let slow_age = CHECK_AFTER / 2;
        let mut suspects = Vec::new();
        for (proxy, (_, list)) in &proxies {
            suspects.extend(list.iter().map(|c| suspect(*proxy, c)));
        }
        let slow = suspects.iter().filter(|s| s.age >= slow_age);
        let awake = BTreeSet::from_iter(slow.map(|s| s.id.proxy));
        if !awake.contains(&own) {
            return Next::Sleep;
        }
        if awake.first() != Some(&own) {
            return Next::PollAfter(CHECK_INTERVAL);
        }
        let now = Instant::now();
        let shards = match self.screening.judge(&suspects, now) {
            Suspicion::NoCycle => return Next::PollAfter(CHECK_INTERVAL),
            Suspicion::TooEarly => return Next::PollAfter(CONFIRM_DELAY),
            Suspicion::Read(shards) => shards,
        };
        let waits = self.collect_lock_waits(servers_of(&shards, &proxies)).await;
        let statements = proxies
            .iter()
            .flat_map(|(proxy, (_, list))| list.iter().map(|c| statement(*proxy, c)))
            .collect();
        let snapshot = WaitSnapshot { statements, waits };
        let confirmed = snapshot.unchanged_since(&before);
        let victims = confirmed.victims();
        let earlier = std::mem::take(&mut self.victims);
        for &victim in &victims {
            // The sessions are described before the victim moves on to its next statement.
            if !earlier.contains(&victim) {
                let recording = tokio::task::spawn_local(record(
                    self.worker.clone(),
                    confirmed.clone(),
                    victim,
                ));
                let _ = tokio::time::timeout(RECORD_WAIT, recording).await;
            }
            let number = proxies.get(&victim.proxy).map(|(number, _)| *number);
            self.kill_victim(victim, number, own).await;
        }
        self.victims = victims;
        let pause = if snapshot.victims().is_empty() {
            self.screening.found_nothing(now);
            CHECK_INTERVAL
        } else {
            self.screening.found_cycle();
            CONFIRM_DELAY
        };
        self.before = snapshot;
        Next::PollAfter(pause)
    }

    /// Queries the lock waits of these shards concurrently. One that does not respond contributes no waits.
    async fn collect_lock_waits(&mut self, shards: BTreeSet<(ShardId, String)>) -> Vec<LockWait> {
        let mut pending: JoinSet<ShardReply> = JoinSet::new();
        for (shard, server) in shards {
            let Ok(pool) = self.worker.pool(shard) else {
                continue;
            };
            // Skip a shard whose address has changed, and an unresponsive one, which would delay the others.
            if pool.login.address() == server && pool.health.status() == HealthStatus::Up {
                let conn = self.conns.remove(&shard).filter(|c| !c.is_stale());
                let query = query_shard(shard, server, pool.login.clone(), conn);
                pending.spawn_local(supervisor::inherit(query));
            }
        }
        let mut all = Vec::new();
        while let Some(reply) = pending.join_next().await {
            let Ok((shard, server, reply)) = reply else {
                continue;
            };
            match reply {
                Ok((conn, waits)) => {
                    self.conns.insert(shard, conn);
                    let server: Arc<str> = server.into();
                    let waits = waits.unwrap_or_default();
                    all.extend(waits.into_iter().map(|w| lock_wait(&server, w)));
                }
                Err(error) if !std::mem::replace(&mut self.has_warned, true) => {
                    tracing::warn!(%error, "cannot check for cross-shard deadlocks");
                }
                Err(_) => {}
            }
        }
        all
    }

    async fn kill_victim(&self, victim: StatementId, number: Option<u16>, own: u64) {
        let proxy = victim.proxy;
        let number_there = victim.number;
        let request = AbortVictim {
            proxy,
            number: number_there,
        };
        let shared = &self.worker.shared;
        if proxy == own {
            shared.kill_victim(request).await;
        } else if let Some(number) = number {
            // If the proxy does not reply, the request is repeated after the next poll.
            shared.peers.call_by_number(number, request).await;
        }
    }
}

/// Adds a deadlock to the history.
async fn record(worker: Rc<Worker>, snapshot: WaitSnapshot, victim: StatementId) {
    let is_waiting = |thread: &&Thread| snapshot.waits.iter().any(|w| w.thread == **thread);
    let cycle = snapshot.cycle_of(victim).into_iter();
    let waiting = cycle.filter_map(|s| s.connections.iter().find(is_waiting));
    let threads = Vec::from_iter(waiting.map(|thread| ThreadAddress {
        server: thread.server.to_string(),
        id: thread.id,
    }));
    let shared = &worker.shared;
    let mut clients = sampling::describe_threads(&shared.peers, threads.clone(), None).await;
    let handles = shared.shards();
    let involved = handles
        .iter()
        .filter(|(_, h)| threads.iter().any(|t| t.server == h.login.address()));
    let shards = BTreeSet::from_iter(involved.map(|(name, _)| name.clone()));
    let client = |thread: &ThreadAddress| {
        let mut client = clients.remove(thread).unwrap_or(LockClient {
            thread: thread.id,
            ..Default::default()
        });
        let mut all = handles.iter();
        let shard = all.find(|(_, handle)| handle.login.address() == thread.server);
        let wait = shard.map(|(name, _)| format!("Waited for a lock on {name}"));
        client.transaction.extend(wait);
        client
    };
    shared.statistics.add_deadlock(Deadlock {
        at_ms: meta_client::clock::now_ms(),
        shards: shards.into_iter().collect(),
        indexes: Vec::new(),
        clients: threads.iter().map(client).collect(),
    });
}

/// Returns the addresses at which the statements are connected to `shards`.
fn servers_of(
    shards: &BTreeSet<ShardId>,
    proxies: &BTreeMap<u64, (u16, Vec<Contender>)>,
) -> BTreeSet<(ShardId, String)> {
    let all = proxies.values().flat_map(|(_, list)| list);
    let connections = all.flat_map(|c| &c.connections);
    let wanted = connections.filter(|c| shards.contains(&c.shard));
    wanted.map(|c| (c.shard, c.server.clone())).collect()
}

/// Queries one shard's lock waits, reusing `conn` if there is one.
async fn query_shard(
    shard: ShardId,
    server: String,
    login: Login,
    conn: Option<ServerConn>,
) -> ShardReply {
    let pending = async {
        let mut conn = match conn {
            Some(conn) => conn,
            None => ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1).await?,
        };
        let waits = conn.lock_waits().await?;
        Ok::<_, ShardError>((conn, waits))
    };
    let limit = login.timeouts.ping;
    let timed_out = |_| {
        let shard = login.shard.to_string();
        Err(AvailabilityError::ConnectionLost { shard }.into())
    };
    let reply = tokio::time::timeout(limit, pending).await;
    (shard, server, reply.unwrap_or_else(timed_out))
}

fn suspect(proxy: u64, contender: &Contender) -> Suspect {
    let awaited = contender.connections.iter().filter(|c| !c.is_idle);
    Suspect {
        id: StatementId {
            proxy,
            number: contender.number,
        },
        age: Duration::from_millis(contender.age_ms),
        branches: contender.connections.iter().map(|c| c.shard).collect(),
        awaited: awaited.map(|c| c.shard).collect(),
    }
}

fn statement(proxy: u64, contender: &Contender) -> DistributedStatement {
    let connections = contender.connections.iter().map(|c| Thread {
        server: c.server.as_str().into(),
        id: c.thread_id.into(),
    });
    DistributedStatement {
        id: StatementId {
            proxy,
            number: contender.number,
        },
        changed: contender.changed,
        connections: connections.collect(),
    }
}

fn lock_wait(server: &Arc<str>, wait: ServerLockWait) -> LockWait {
    let thread = |id| Thread {
        server: server.clone(),
        id,
    };
    let holders = |list: Vec<LockBlocker>| {
        let holder = |h: LockBlocker| LockHolder {
            thread: thread(h.thread_id),
            transaction: h.transaction,
        };
        list.into_iter().map(holder).collect()
    };
    LockWait {
        thread: thread(wait.thread_id),
        request: wait.request,
        all_of: holders(wait.all_of),
        one_of: holders(wait.one_of),
    }
}
