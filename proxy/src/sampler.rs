//! Samples statements that are becoming slow, and reads the deadlocks that servers have resolved. It runs
//! outside the workers, within `slow_log.samples_per_second_max` and the servers' background budgets.

use crate::process_state::Shared;
use crate::registry::SessionInfo;
use crate::statistics::DeadlockVictim;
use peers::call::ThreadAddress;
use sampling::{Prober, ServerDeadlock, describe_threads};
use shard::budget::{self, OptionalWork};
use shard::{PooledThread, ServerConn};
use stats::history::Deadlock;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Interval at which running statements are checked.
const TICK: Duration = Duration::from_millis(50);
/// A younger statement would end before its sample does, in milliseconds.
const AGE_MS_MIN: u64 = 20;
/// The time between the samples of a statement grows up to this, and then with a quarter of its age.
const INTERVAL_MS: u64 = 1_000;
/// In a larger cluster, a statement without a server thread is not sampled.
const CHECKED_SHARDS_MAX: usize = 16;
/// Samples in progress.
const CONCURRENT_MAX: usize = 4;
/// While the cluster runs no more statements than this, optional work delays hardly anybody.
const QUIET_STATEMENTS_MAX: usize = 4;
/// Limit for one sample, or one read of a deadlock.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(3);

/// A running statement that has been sampled.
#[derive(Debug, Clone, Copy)]
struct Schedule {
    /// The session's command number.
    number: u64,
    samples: u32,
    /// The age at which the next sample is due, in milliseconds.
    due_ms: u64,
}

/// A statement that is due for a sample.
struct Candidate {
    session: Arc<SessionInfo>,
    threads: Vec<Arc<PooledThread>>,
    schedule: Schedule,
    age_ms: u64,
}

struct Sampler {
    shared: Arc<Shared>,
    prober: Rc<Prober>,
    /// By session id.
    schedules: HashMap<u32, Schedule>,
    /// Samples per second.
    rate: f64,
    /// The samples that may be taken now.
    allowance: f64,
    /// Each task returns its session's id, and whether it got a sample.
    tasks: JoinSet<(u32, bool)>,
}

impl Shared {
    /// Samples running statements for the lifetime of the runtime.
    pub async fn sample_statements(self: Arc<Self>) {
        let rate = self.statistics.slow.samples_per_second_max.clone();
        let mut sampler = Sampler {
            prober: Rc::new(Prober::new(self.peers.clone(), self.statistics.literals())),
            shared: self,
            schedules: HashMap::new(),
            rate: 0.0,
            allowance: 0.0,
            tasks: JoinSet::new(),
        };
        loop {
            tokio::time::sleep(TICK).await;
            let rate = rate.get() as f64;
            sampler.rate = rate;
            sampler.allowance = rate.min(sampler.allowance + rate * TICK.as_secs_f64());
            budget::set_proxies(sampler.shared.proxies.load(Ordering::Relaxed));
            sampler.tick();
            supervisor::succeeded();
        }
    }

    /// Returns true if optional work needs no budget, assuming that all proxies are as busy as this one.
    fn is_quiet(&self) -> bool {
        let proxies = self.proxies.load(Ordering::Relaxed).max(1);
        self.registry.running_for(0).len().max(1) * proxies <= QUIET_STATEMENTS_MAX
    }

    /// Records the deadlocks of single servers for the lifetime of the runtime, at most one per second.
    pub async fn record_deadlocks(self: Arc<Self>) {
        let mut recorded = HashMap::new();
        loop {
            let victim = self.statistics.next_deadlock_victim().await;
            if self.statistics.slow.samples_per_second_max.get() == 0 {
                continue;
            }
            let found = tokio::time::timeout(SAMPLE_TIMEOUT, self.server_deadlock(&victim)).await;
            // The proxy also uses the deadlock error for other transactions that can be retried.
            if let Ok(Some((shard, found))) = found
                && recorded.insert(shard.clone(), found.id.clone()) != Some(found.id)
            {
                self.statistics.add_deadlock(Deadlock {
                    at_ms: victim.at_ms,
                    shards: vec![shard],
                    indexes: found.indexes,
                    clients: found.clients,
                });
            }
            supervisor::succeeded();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Finds the shard whose latest deadlock rolled back a thread of the victim.
    async fn server_deadlock(&self, victim: &DeadlockVictim) -> Option<(String, ServerDeadlock)> {
        let shards = self.shards();
        let connections = sampling::Connections::default();
        for (name, thread) in &victim.threads {
            let login = &shards.get(name)?.login;
            if !budget::admit(OptionalWork::DeadlockHistory, &[login.address()]) && !self.is_quiet()
            {
                continue;
            }
            let read = async |conn: &mut ServerConn| conn.innodb_status().await;
            let status = connections.with(login, read).await;
            let found =
                ServerDeadlock::parse(&status.unwrap_or_default(), self.statistics.literals());
            if let Some(mut found) =
                found.filter(|d| d.clients.first().is_some_and(|c| c.thread == *thread))
            {
                let address = |id| ThreadAddress {
                    server: login.address(),
                    id,
                };
                let threads = found.clients.iter().map(|c| address(c.thread)).collect();
                let mut sessions = describe_threads(&self.peers, threads, Some(victim.at_ms)).await;
                sessions.insert(address(*thread), victim.client.clone());
                for client in &mut found.clients {
                    if let Some(mut session) = sessions.remove(&address(client.thread)) {
                        // A survivor has moved on from the statement that the server names.
                        if client.thread != *thread {
                            session.statement = std::mem::take(&mut client.statement);
                        }
                        session.transaction.append(&mut client.transaction);
                        *client = session;
                    }
                }
                return Some((name.clone(), found));
            }
        }
        None
    }
}

impl Sampler {
    fn tick(&mut self) {
        while let Some(done) = self.tasks.try_join_next() {
            // A statement without a first sample stays due.
            if let Ok((session, false)) = done
                && let Some(schedule) = self.schedules.get_mut(&session).filter(|s| s.samples <= 3)
            {
                schedule.due_ms = 0;
            }
        }
        self.prober.connections.close_idle();
        if self.allowance < 1.0 {
            return;
        }
        let mut due = self.due();
        if due.is_empty() {
            return;
        }
        // New statements first, and of those the oldest, which are likely to outlast a slow sample. Many may
        // be queued for a connection, and must not use up the allowance.
        due.retain(|c| !c.threads.is_empty() || c.session.hold().is_none_or(|h| !h.is_certain));
        due.sort_by_key(|c| {
            (
                c.threads.is_empty(),
                c.schedule.samples,
                u64::MAX - c.age_ms,
            )
        });
        let with_threads = due.iter().filter(|c| !c.threads.is_empty()).count();
        let has_spare = self.allowance >= self.rate / 2.0 && self.tasks.len() < CONCURRENT_MAX / 2;
        due.truncate(with_threads + usize::from(has_spare));
        let room = CONCURRENT_MAX.saturating_sub(self.tasks.len());
        let is_quiet = self.shared.is_quiet();
        let mut reserved = Vec::new();
        let admit = |c: &Candidate| is_quiet || self.admit(c, &mut reserved);
        let admitted = due.into_iter().filter(admit);
        let admitted = Vec::from_iter(admitted.take(room.min(self.allowance as usize)));
        for candidate in admitted {
            self.allowance -= 1.0;
            self.start(candidate);
        }
    }

    /// Asks the budgets of the servers that a sample would query. A refused one reserves its servers, or else
    /// single-shard statements would keep a cross-shard one from ever finding all of them free.
    fn admit(&self, candidate: &Candidate, reserved: &mut Vec<String>) -> bool {
        let mut servers = Vec::from_iter(candidate.threads.iter().map(|t| t.login.address()));
        let shards = self.shared.shards();
        if servers.is_empty() && shards.len() <= CHECKED_SHARDS_MAX {
            servers.extend(shards.values().map(|shard| shard.login.address()));
        }
        let is_free = !servers.iter().any(|server| reserved.contains(server));
        let is_admitted = is_free && budget::admit(OptionalWork::Sample, &servers);
        reserved.extend(servers.into_iter().filter(|_| is_free && !is_admitted));
        is_admitted
    }

    /// Lists the statements that are due, and forgets those that have ended.
    fn due(&mut self) -> Vec<Candidate> {
        let registry = &self.shared.registry;
        let slow = &self.shared.statistics.slow;
        let sessions = registry.running_for(AGE_MS_MIN.max(slow.lowest_threshold_ms() / 2));
        let mut threads: BTreeMap<u32, Vec<_>> =
            sessions.iter().map(|s| (s.id, Vec::new())).collect();
        self.schedules.retain(|id, _| threads.contains_key(id));
        if sessions.is_empty() {
            return Vec::new();
        }
        for thread in shard::leased_threads() {
            threads
                .entry(thread.session().unwrap_or(0))
                .or_default()
                .push(thread);
        }
        let now_ms = registry.now_ms();
        let candidate = |session: Arc<SessionInfo>| {
            let age_ms = now_ms.saturating_sub(session.since_ms());
            let number = session.command_number();
            let known = self
                .schedules
                .get(&session.id)
                .filter(|s| s.number == number);
            let schedule = known.copied().unwrap_or(Schedule {
                number,
                samples: 0,
                due_ms: 0,
            });
            let threads = threads.remove(&session.id)?;
            (age_ms >= schedule.due_ms).then_some(Candidate {
                session,
                threads,
                schedule,
                age_ms,
            })
        };
        sessions.into_iter().filter_map(candidate).collect()
    }

    fn start(&mut self, candidate: Candidate) {
        let Candidate {
            session,
            threads,
            mut schedule,
            age_ms,
        } = candidate;
        schedule.samples += 1;
        schedule.due_ms = age_ms + age_ms.min(INTERVAL_MS.max(age_ms / 4));
        self.schedules.insert(session.id, schedule);
        let shared = self.shared.clone();
        let prober = self.prober.clone();
        self.tasks.spawn_local(supervisor::inherit(async move {
            let now = Instant::now();
            let catalog = shared.catalog();
            let began = now
                .checked_sub(Duration::from_millis(age_ms))
                .unwrap_or(now);
            let shards = shared.shards();
            let sample = async {
                if threads.is_empty() && shards.len() <= CHECKED_SHARDS_MAX {
                    let primaries =
                        Vec::from_iter(shards.values().map(|shard| shard.login.clone()));
                    return prober.sample_servers(&primaries).await;
                }
                prober
                    .sample(&threads, began, &catalog, shared.flavor())
                    .await
            };
            let sample = tokio::time::timeout(SAMPLE_TIMEOUT, sample)
                .await
                .ok()
                .flatten();
            // A thread that was returned to the pool may have run another user's statement.
            let is_own = threads.iter().all(|t| t.session() == Some(session.id));
            let Some(sample) = sample.filter(|_| is_own) else {
                return (session.id, false);
            };
            session.add_sample(schedule.number, age_ms * 1_000, sample);
            (session.id, true)
        }));
    }
}
