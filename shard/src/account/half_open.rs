//! Detects half-open connections: the server keeps them and their locks, but no proxy will use them again. A
//! close is lost during a network partition, and the server's own keepalive takes hours.

use super::{AccountName, ManagementConn};
use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::login::Login;
use crate::open_threads;
use catalog::Capability;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Maximum interval between scans.
const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Heartbeats within the silence after which other proxies kill this one's connections.
const HEARTBEATS_PER_SILENCE: u32 = 5;
/// Short enough that no two scans find this proxy silent when `fence_after_ms` drops to its minimum.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Identifies a server connection. The id alone could be reused after a restart or by another server at the
/// same address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServerThread {
    id: u64,
    user: String,
    /// Client host and port.
    from: String,
}

/// A PROCESSLIST row for a connection of a proxy account.
#[derive(Debug, Clone)]
struct ProcessRow {
    thread: ServerThread,
    incarnation: u64,
    is_idle: bool,
    /// Time since its last statement started or ended.
    idle_time: Duration,
}

impl ProcessRow {
    fn read(row: &[String]) -> Option<Self> {
        let [id, user, from, _, command, time, ..] = row else {
            return None;
        };
        Some(Self {
            thread: ServerThread {
                id: id.parse().ok()?,
                user: user.clone(),
                from: from.clone(),
            },
            incarnation: AccountName::read(user)?.incarnation,
            is_idle: command == "Sleep",
            idle_time: Duration::from_secs(time.parse().unwrap_or(0)),
        })
    }
}

async fn list(conn: &mut ServerConn) -> Result<Vec<ProcessRow>, ShardError> {
    let rows = conn.internal_rows("SHOW PROCESSLIST").await?;
    Ok(rows
        .iter()
        .filter_map(|row| ProcessRow::read(row))
        .collect())
}

/// A scan that found nothing. Another can find something only after this process has closed a connection, or
/// another proxy has had the time to fall silent.
struct EmptyScan {
    began: Instant,
    closed_count: u64,
    longest_silence: Duration,
}

impl EmptyScan {
    fn is_current(&self, silence: Duration) -> bool {
        let remaining = silence.saturating_sub(self.longest_silence);
        self.closed_count == open_threads::closed_count()
            && self.began.elapsed() < remaining.min(SCAN_INTERVAL_MAX)
    }
}

/// Returns an upper bound of the time for which any incarnation has sent nothing.
fn longest_silence(listed: &[ProcessRow]) -> Duration {
    let mut silences = BTreeMap::<u64, Duration>::new();
    for row in listed {
        let silence = silences.entry(row.incarnation).or_insert(row.idle_time);
        *silence = row.idle_time.min(*silence);
    }
    let longest = silences.into_values().max().unwrap_or_default();
    // The server reports whole seconds.
    longest.saturating_add(Duration::from_secs(1))
}

/// Scans one server for half-open connections, using the internal account. Each scan, or the ping that
/// replaces it, is also the heartbeat that tells other proxies that this one can reach the server.
pub struct HalfOpenSearch {
    conn: ServerConn,
    incarnation: u64,
    /// False behind a middlebox whose handshake ids differ from those in the server's process list.
    knows_ids: bool,
    suspects: BTreeSet<ServerThread>,
    empty_scan: Option<EmptyScan>,
    last_heartbeat: Instant,
}

impl HalfOpenSearch {
    /// Connects to the server. Returns `None` if the login is not an incarnation's account.
    pub async fn open(login: &Login) -> Result<Option<Self>, ShardError> {
        let Some(own) =
            AccountName::read(&login.user).filter(|_| login.has(Capability::SystemTables))
        else {
            return Ok(None);
        };
        let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
        let id = conn.run_internal("SELECT CONNECTION_ID()").await?.number();
        Ok(Some(Self {
            knows_ids: id.map(handshake_id) == Some(conn.thread_id),
            conn,
            incarnation: own.incarnation,
            suspects: BTreeSet::new(),
            empty_scan: None,
            last_heartbeat: Instant::now(),
        }))
    }

    /// Returns the threads found by both this scan and the previous one. One scan is not enough: after a
    /// server freeze or a clock change, all proxies briefly appear silent. `silence` is the limit for other
    /// proxies, and `own_silence` the one that they apply to this proxy.
    pub async fn next(
        &mut self,
        silence: Duration,
        own_silence: Duration,
    ) -> Result<Vec<ServerThread>, ShardError> {
        // A middlebox may respond to a ping itself.
        let is_current = |scan: &EmptyScan| scan.is_current(silence);
        if self.knows_ids && self.empty_scan.as_ref().is_some_and(is_current) {
            let interval = HEARTBEAT_INTERVAL_MAX.min(own_silence / HEARTBEATS_PER_SILENCE);
            if self.last_heartbeat.elapsed() >= interval {
                self.last_heartbeat = Instant::now();
                self.conn.send_ping().await?;
                self.conn.pong().await?;
            }
            return Ok(Vec::new());
        }
        let began = Instant::now();
        self.last_heartbeat = began;
        let closed_count = open_threads::closed_count();
        let listed = list(&mut self.conn).await?;
        let is_open =
            |id| !self.knows_ids || open_threads::is_open(&self.conn.shard, handshake_id(id));
        let found = half_open(&listed, self.incarnation, is_open, silence);
        // A closed connection whose statement still runs becomes half-open later.
        let is_closed =
            |row: &ProcessRow| row.incarnation == self.incarnation && !is_open(row.thread.id);
        let is_empty = found.is_empty() && !listed.iter().any(is_closed);
        self.empty_scan = is_empty.then(|| EmptyScan {
            began,
            closed_count,
            longest_silence: longest_silence(&listed),
        });
        let confirmed = found.intersection(&self.suspects).cloned().collect();
        self.suspects = found;
        Ok(confirmed)
    }
}

/// Truncates a connection id to the 32 bits that the handshake carries.
fn handshake_id(id: u64) -> u32 {
    id as u32
}

/// Selects this process's threads that it has closed, and all threads of any other incarnation that has sent
/// nothing for `silence`.
fn half_open(
    listed: &[ProcessRow],
    own: u64,
    is_open: impl Fn(u64) -> bool,
    silence: Duration,
) -> BTreeSet<ServerThread> {
    let recent = listed.iter().filter(|t| t.idle_time < silence);
    let alive: BTreeSet<u64> = recent.map(|t| t.incarnation).collect();
    let is_half_open = |t: &&ProcessRow| {
        if t.incarnation == own {
            // Let a running statement or rollback finish.
            t.is_idle && !is_open(t.thread.id)
        } else {
            !alive.contains(&t.incarnation)
        }
    };
    let found = listed.iter().filter(is_half_open);
    found.map(|t| t.thread.clone()).collect()
}

impl ManagementConn {
    /// Kills those of `threads` that exist on this server and returns their ids. Open transactions are rolled
    /// back; prepared ones remain for recovery.
    pub async fn kill_threads(&mut self, threads: &[ServerThread]) -> Result<Vec<u64>, ShardError> {
        let ids = still_listed(threads, &list(&mut self.conn).await?);
        for id in &ids {
            self.conn.kill_connection(*id).await?;
        }
        Ok(ids)
    }
}

fn still_listed(threads: &[ServerThread], listed: &[ProcessRow]) -> Vec<u64> {
    let there: BTreeSet<&ServerThread> = listed.iter().map(|t| &t.thread).collect();
    let threads = threads.iter().filter(|t| there.contains(t));
    threads.map(|t| t.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(rows: &[&str]) -> Vec<ProcessRow> {
        let read =
            |row: &&str| ProcessRow::read(&row.split(',').map(String::from).collect::<Vec<_>>());
        rows.iter().filter_map(read).collect()
    }

    #[test]
    fn connection_with_reused_id_is_not_killed() {
        let found = listed(&[
            "1,shardwright_1,a:5001,,Sleep,40",
            "2,shardwright_1,a:5002,,Sleep,40",
            "3,shardwright_1,a:5003,,Sleep,40",
        ]);
        let now = listed(&[
            "1,shardwright_1,a:5001,,Sleep,41",
            "2,shardwright_1,a:6000,,Sleep,0",
            "3,shardwright_2,a:5003,,Sleep,0",
        ]);
        let found: Vec<_> = found.into_iter().map(|t| t.thread).collect();
        assert_eq!(still_listed(&found, &now), [1]);
    }

    #[test]
    fn idle_connection_of_live_proxy_is_not_half_open() {
        let rows = [
            // This process: open, closed, closed but still running.
            "1,shardwright_1_1rw,,,Sleep,900",
            "2,shardwright_1_1rw,,,Sleep,0",
            "3,shardwright_1_1rw,,,Query,900",
            // A live proxy, a silent proxy, an application.
            "4,shardwright_2_1rw,,,Sleep,900",
            "5,shardwright_2,,,Sleep,29",
            "6,shardwright_3_1rw,,,Query,31",
            "7,shardwright_3,,,Sleep,30",
            "8,app,,,Sleep,900",
        ];
        let found = half_open(&listed(&rows), 1, |id| id == 1, Duration::from_secs(30));
        assert_eq!(found.iter().map(|t| t.id).collect::<Vec<_>>(), [2, 6, 7]);
        assert_eq!(longest_silence(&listed(&rows)), Duration::from_secs(31));
    }
}
