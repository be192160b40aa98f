//! Finds deadlocks over several shards, which no server sees, and ends one statement of each.
//!
//! A task of the first worker sleeps until a statement has run for `pool.deadlock_check_after_ms` while its
//! transaction has branches on several shards. Then every proxy names its statements of that kind, the
//! shards where two of them meet say who waits for whom, and `txn::deadlock` puts it together. Of the proxies
//! that have such statements the one that registered first asks the shards, so that their number does not
//! matter. Nobody is ended unless two looks show the same circle; what a proxy or a shard does not say ends
//! nobody, and innodb_lock_wait_timeout is left to end the wait.

use crate::worker::Worker;
use crate::worker::lock_waits::address;
use catalog::ShardId;
use errors::AvailabilityError;
use peers::call::{Contender, ContendersAsked, GiveWay};
use shard::verbs::locks::{RowHolder, RowWait};
use shard::{Answers, ConnClass, Login, ServerConn, ShardError};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use txn::deadlock::{BranchedStatement, Holder, LockWait, Look, StatementId, Thread};

/// Pause before a look that is to show the same circle again: a server may keep its list for a tenth of a
/// second.
const AGAIN: Duration = Duration::from_millis(120);

/// What follows a look.
enum Next {
    /// Another one, after this time.
    Look(Duration),
    /// Nothing: this proxy has no such statement.
    Sleep,
}

/// Watches for as long as the runtime lives.
pub(crate) async fn watch(worker: Rc<Worker>) {
    let slow = worker.shared.slow_statements.clone();
    loop {
        slow.notified().await;
        let mut detector = Detector {
            worker: worker.clone(),
            conns: HashMap::new(),
            before: Look::default(),
            has_warned: false,
        };
        while let Next::Look(pause) = detector.look().await {
            supervisor::succeeded();
            tokio::time::sleep(AGAIN.min(pause)).await;
            // Who has just become slow may have closed a circle.
            let _ = tokio::time::timeout(pause.saturating_sub(AGAIN), slow.notified()).await;
        }
    }
}

struct Detector {
    worker: Rc<Worker>,
    /// Connections to shards, for as long as there is something to look at.
    conns: HashMap<ShardId, ServerConn>,
    before: Look,
    has_warned: bool,
}

/// What a shard said, and the connection, which can be used again.
type Said = (
    ShardId,
    String,
    Result<(ServerConn, Option<Vec<RowWait>>), ShardError>,
);

impl Detector {
    async fn look(&mut self) -> Next {
        let interval = Duration::from_millis(self.worker.shared.pool.deadlock_check_interval_ms);
        let peers = &self.worker.shared.peers;
        let own = peers.me().registered().incarnation;
        let heard = peers.ask_all(ContendersAsked {}).await.heard;
        let mut proxies: BTreeMap<u64, (u16, Vec<Contender>)> = BTreeMap::new();
        for heard in heard {
            match heard.answer {
                Ok(list) if !list.is_empty() => {
                    proxies.insert(heard.proxy.incarnation, (heard.proxy.number, list));
                }
                _ => {}
            }
        }
        if !proxies.contains_key(&own) {
            return Next::Sleep;
        }
        let before = std::mem::take(&mut self.before);
        if proxies.keys().next() != Some(&own) {
            return Next::Look(interval);
        }
        let Some(waits) = self.ask_shards(shards(&proxies)).await else {
            return Next::Look(interval);
        };
        let statements = proxies
            .iter()
            .flat_map(|(proxy, (_, list))| list.iter().map(|c| statement(*proxy, c)))
            .collect();
        let look = Look { statements, waits };
        for victim in look.standing_since(&before).victims() {
            let number = proxies.get(&victim.proxy).map(|(number, _)| *number);
            self.end(victim, number, own).await;
        }
        let pause = match look.victims().is_empty() {
            true => interval,
            false => AGAIN,
        };
        self.before = look;
        Next::Look(pause)
    }

    /// Asks all of these at once; `None` if there is none. What does not answer has no waits.
    async fn ask_shards(&mut self, shards: BTreeSet<(ShardId, String)>) -> Option<Vec<LockWait>> {
        if shards.is_empty() {
            return None;
        }
        let mut asked: JoinSet<Said> = JoinSet::new();
        for (shard, server) in shards {
            let Ok(pool) = self.worker.pool(shard) else {
                continue;
            };
            // One that moved is another server; one that is frozen would hold up the others.
            if address(&pool.login) == server && pool.health.answers() == Answers::Yes {
                let conn = self.conns.remove(&shard).filter(|c| !c.is_stale());
                asked.spawn_local(ask(shard, server, pool.login.clone(), conn));
            }
        }
        let mut all = Vec::new();
        while let Some(said) = asked.join_next().await {
            let Ok((shard, server, said)) = said else {
                continue;
            };
            match said {
                Ok((conn, waits)) => {
                    self.conns.insert(shard, conn);
                    let server: Arc<str> = server.into();
                    let waits = waits.unwrap_or_default();
                    all.extend(waits.into_iter().map(|w| lock_wait(&server, w)));
                }
                Err(error) if !std::mem::replace(&mut self.has_warned, true) => {
                    tracing::warn!(%error, "deadlocks over several shards cannot be looked for");
                }
                Err(_) => {}
            }
        }
        Some(all)
    }

    async fn end(&self, victim: StatementId, number: Option<u16>, own: u64) {
        let (proxy, number_there) = (victim.proxy, victim.number);
        let give_way = GiveWay {
            proxy,
            number: number_there,
        };
        let shared = &self.worker.shared;
        if proxy == own {
            shared.give_way(give_way).await;
        } else if let Some(number) = number {
            // A proxy that does not answer is asked again after the next look.
            shared.peers.ask_number(number, give_way).await;
        }
    }
}

/// The shards on which two statements have connections: a circle over several goes through such ones alone.
fn shards(proxies: &BTreeMap<u64, (u16, Vec<Contender>)>) -> BTreeSet<(ShardId, String)> {
    let mut once = BTreeSet::new();
    let all = proxies.values().flat_map(|(_, list)| list);
    let connections = all.flat_map(|c| &c.connections);
    let mut place = connections.map(|c| (c.shard, c.server.clone()));
    let mut twice = BTreeSet::new();
    place.by_ref().for_each(|p| {
        if !once.insert(p.clone()) {
            twice.insert(p);
        }
    });
    twice
}

/// Asks a shard, over `conn` if there is one.
async fn ask(shard: ShardId, server: String, login: Login, conn: Option<ServerConn>) -> Said {
    let asked = async {
        let mut conn = match conn {
            Some(conn) => conn,
            None => ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1).await?,
        };
        let waits = conn.row_waits().await?;
        Ok::<_, ShardError>((conn, waits))
    };
    let limit = login.timeouts.ping;
    let late = |_| {
        let shard = login.shard.to_string();
        Err(AvailabilityError::ConnectionLost { shard }.into())
    };
    let said = tokio::time::timeout(limit, asked).await;
    (shard, server, said.unwrap_or_else(late))
}

fn statement(proxy: u64, c: &Contender) -> BranchedStatement {
    let connections = c.connections.iter().map(|c| Thread {
        server: c.server.as_str().into(),
        id: c.thread_id.into(),
    });
    BranchedStatement {
        id: StatementId {
            proxy,
            number: c.number,
        },
        changed: c.changed,
        connections: connections.collect(),
    }
}

fn lock_wait(server: &Arc<str>, wait: RowWait) -> LockWait {
    let thread = |id| Thread {
        server: server.clone(),
        id,
    };
    let holders = |list: Vec<RowHolder>| {
        let holder = |h: RowHolder| Holder {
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
