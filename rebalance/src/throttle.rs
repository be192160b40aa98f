//! Copying gives way to the applications: it waits while a server has much to do, or a replica is late.

use crate::Trouble;
use crate::conns::{Conns, Role, Servers};
use crate::copy::Shared;
use crate::replicas::Replicas;
use catalog::ShardId;
use catalog::reshard::ReshardLimits;
use shard::ServerConn;
use std::cell::Cell;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How often the servers are asked.
const EVERY: Duration = Duration::from_millis(500);

/// Looks at the servers now and then.
pub(crate) struct Throttle {
    shards: Vec<ShardId>,
    conns: Conns,
    replicas: Replicas,
    looked: Option<Instant>,
    /// What copying waits for, in words.
    pub busy: Option<String>,
}

impl Throttle {
    pub(crate) fn new(servers: Servers, shards: Vec<ShardId>) -> Self {
        Self {
            shards,
            replicas: Replicas::new(servers.clone()),
            conns: Conns::new(servers, Role::Measure),
            looked: None,
            busy: None,
        }
    }

    /// True if this is no time of the day to move anything.
    pub(crate) fn is_too_early(limits: &ReshardLimits) -> bool {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = since_1970.map_or(0, |t| t.as_millis() as u64);
        !limits.between.contains(now_ms)
    }

    /// In words, if the limits allow neither copying nor switching now.
    pub(crate) fn resting(limits: &ReshardLimits) -> Option<String> {
        if limits.paused {
            return Some("paused".to_string());
        }
        Self::is_too_early(limits).then(|| format!("waiting until {} UTC", limits.between.from()))
    }

    /// Sets how fast the lanes may go.
    pub(crate) async fn apply(&mut self, limits: &ReshardLimits, shared: &Shared, lanes: usize) {
        if self.looked.is_none_or(|at| at.elapsed() >= EVERY) {
            self.busy = self.look(limits).await;
            self.looked = Some(Instant::now());
        }
        let rests = Self::resting(limits).is_some();
        shared.is_paused.set(rests || self.busy.is_some());
        let rate = limits.rows_per_second.div_ceil(lanes.max(1) as u64);
        shared.rows_per_second.set(rate);
        shared.work_percent.set(limits.work_percent_max);
        shared.streams.max.set(limits.streams_max);
    }

    /// There is nothing to copy any more.
    pub(crate) fn rest(&mut self) {
        self.conns.clear();
        self.replicas.clear();
        self.busy = None;
    }

    async fn look(&mut self, limits: &ReshardLimits) -> Option<String> {
        let (threads_max, late_max_s) = (limits.threads_running_max, limits.replica_lag_s_max);
        let commit_max_ms = u128::from(limits.commit_ms_max);
        if threads_max == 0 && late_max_s == 0 && commit_max_ms == 0 {
            return None;
        }
        for shard in self.shards.clone() {
            let Ok(conn) = self.conns.on(shard).await else {
                continue;
            };
            let Ok(running) = threads_running(conn).await else {
                self.conns.clear();
                continue;
            };
            if threads_max > 0 && running > u64::from(threads_max) {
                return Some(format!("{} has much to do", conn.shard));
            }
            if commit_max_ms > 0
                && let Ok(took) = commit(conn).await
                && took.as_millis() > commit_max_ms
            {
                let (shard, ms) = (&conn.shard, took.as_millis());
                return Some(format!("a commit takes {ms} ms on {shard}"));
            }
            if late_max_s == 0 {
                continue;
            }
            let late = self.replicas.late((shard, conn), late_max_s).await;
            if let Some((replica, behind_s)) = late {
                return Some(format!(
                    "{replica}, a replica of {}, is {behind_s} s behind",
                    conn.shard
                ));
            }
        }
        None
    }
}

/// The lanes of a job that copy a stretch at this moment.
#[derive(Default)]
pub(crate) struct Streams {
    /// 0 is no limit.
    max: Cell<u16>,
    running: Cell<u16>,
}

/// Counts as one of them until it is dropped.
pub(crate) struct Stream<'s>(&'s Streams);

impl Streams {
    /// `None` while there are as many as are allowed.
    pub(crate) fn begin(&self) -> Option<Stream<'_>> {
        let (max, running) = (self.max.get(), self.running.get());
        (max == 0 || running < max).then(|| {
            self.running.set(running + 1);
            Stream(self)
        })
    }
}

impl Drop for Stream<'_> {
    fn drop(&mut self) {
        self.0.running.set(self.0.running.get() - 1);
    }
}

async fn threads_running(conn: &mut ServerConn) -> Result<u64, Trouble> {
    let answer = conn
        .run("SHOW GLOBAL STATUS LIKE 'Threads_running'")
        .await?;
    let rows = answer.text_rows()?;
    let running = rows.first().and_then(|r| r.get(1)?.parse().ok());
    Ok(running.unwrap_or_default())
}

/// How long a small change takes until it is on disk.
async fn commit(conn: &mut ServerConn) -> Result<Duration, Trouble> {
    // No job has this number.
    let sql = "INSERT INTO shardwright_sys.reshard (job, direction, table_id, place, copied_rows) \
               VALUES (0, 'there', 0, '', 0) ON DUPLICATE KEY UPDATE copied_rows = copied_rows + 1";
    let began = Instant::now();
    conn.run(sql).await?;
    Ok(began.elapsed())
}

/// How long a lane rests after it has copied so many rows: there is a limit of rows in a second (0 is
/// none), and of the part of the time in which it works.
pub(crate) fn rest((rows, took): (u64, Duration), per_second: u64, percent: u8) -> Duration {
    let mut due = took * 100 / u32::from(percent.clamp(1, 100));
    if per_second > 0 {
        due = due.max(Duration::from_secs_f64(rows as f64 / per_second as f64));
    }
    due.saturating_sub(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_of_streams_holds_from_when_it_is_set() {
        let streams = Streams::default();
        let (first, second) = (streams.begin(), streams.begin());
        assert!(first.is_some() && second.is_some());
        streams.max.set(1);
        drop(first);
        assert!(streams.begin().is_none());
        drop(second);
        assert!(streams.begin().is_some());
    }

    #[test]
    fn lanes_rest_for_the_stricter_limit() {
        let (rows, took) = (5_000, Duration::from_secs(1));
        let seconds = |per_second, percent| rest((rows, took), per_second, percent).as_secs();
        assert_eq!(seconds(0, 100), 0);
        assert_eq!(seconds(1_000, 100), 4);
        assert_eq!(seconds(1_000, 10), 9);
        assert_eq!(seconds(0, 50), 1);
        assert_eq!(seconds(0, 0), 99);
    }
}
