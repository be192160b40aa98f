//! Throttles the backfill in favor of applications: it pauses while a server is overloaded or a replica lags.

use crate::ReshardError;
use crate::backfill::checkpoint::commit_probe;
use crate::backfill::copy_stream::SharedState;
use crate::server::connections::{Role, Servers, ShardConns};
use crate::server::replica_lag::Replicas;
use catalog::ShardId;
use catalog::reshard::ReshardLimits;
use meta_client::clock::now_ms;
use shard::ServerConn;
use std::time::{Duration, Instant};

/// How often the servers are probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Probes the servers periodically and applies the job's limits.
pub(crate) struct Throttle {
    shards: Vec<ShardId>,
    conns: ShardConns,
    replicas: Replicas,
    probed_at: Option<Instant>,
    /// Why the backfill is throttled, if it is.
    pub busy: Option<String>,
}

impl Throttle {
    pub(crate) fn new(servers: Servers, shards: Vec<ShardId>) -> Self {
        Self {
            shards,
            replicas: Replicas::new(servers.clone()),
            conns: ShardConns::new(servers, Role::Monitor),
            probed_at: None,
            busy: None,
        }
    }

    /// True if the current time of day is outside the job's allowed window.
    pub(crate) fn is_outside_window(limits: &ReshardLimits) -> bool {
        !limits.between.contains(now_ms())
    }

    /// Returns the reason if the limits currently allow neither copying nor a cutover.
    pub(crate) fn pause_reason(limits: &ReshardLimits) -> Option<String> {
        if limits.paused {
            return Some("paused".to_string());
        }
        Self::is_outside_window(limits)
            .then(|| format!("waiting until {} UTC", limits.between.from()))
    }

    /// Applies the limits and the servers' load to the copy streams.
    pub(crate) async fn apply(
        &mut self,
        limits: &ReshardLimits,
        shared: &SharedState,
        streams: usize,
    ) {
        self.refresh(limits).await;
        let rests = Self::pause_reason(limits).is_some();
        shared.is_paused.set(rests || self.busy.is_some());
        let rate = limits.rows_per_second.div_ceil(streams.max(1) as u64);
        shared.rows_per_second.set(rate);
        shared.work_percent.set(limits.work_percent_max);
        shared.stream_limiter.max.set(limits.streams_max);
    }

    /// Updates [`Self::busy`], unless the servers were probed recently.
    pub(crate) async fn refresh(&mut self, limits: &ReshardLimits) {
        if self
            .probed_at
            .is_none_or(|at| at.elapsed() >= PROBE_INTERVAL)
        {
            self.busy = self.probe(limits).await;
            self.probed_at = Some(Instant::now());
        }
    }

    /// Closes the probe connections when there is nothing left to copy.
    pub(crate) fn stop(&mut self) {
        self.conns.clear();
        self.replicas.clear();
        self.busy = None;
    }

    async fn probe(&mut self, limits: &ReshardLimits) -> Option<String> {
        let threads_max = limits.threads_running_max;
        let lag_max_s = limits.replica_lag_s_max;
        let commit_max_ms = u128::from(limits.commit_ms_max);
        if threads_max == 0 && lag_max_s == 0 && commit_max_ms == 0 {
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
                return Some(format!("{} has too many running threads", conn.shard));
            }
            if commit_max_ms > 0
                && !conn.is_external
                && let Ok(took) = commit_latency(conn).await
                && took.as_millis() > commit_max_ms
            {
                let shard = &conn.shard;
                let ms = took.as_millis();
                return Some(format!("a commit takes {ms} ms on {shard}"));
            }
            if lag_max_s == 0 {
                continue;
            }
            let lagging = self.replicas.find_lagging(shard, conn, lag_max_s).await;
            if let Some((replica, behind_s)) = lagging {
                return Some(format!(
                    "{replica}, a replica of {}, is {behind_s} s behind",
                    conn.shard
                ));
            }
        }
        None
    }
}

async fn threads_running(conn: &mut ServerConn) -> Result<u64, ReshardError> {
    let result = conn
        .run("SHOW GLOBAL STATUS LIKE 'Threads_running'")
        .await?;
    let rows = result.text_rows()?;
    let running = rows.first().and_then(|r| r.get(1)?.parse().ok());
    Ok(running.unwrap_or_default())
}

/// Measures how long a small write takes to commit.
async fn commit_latency(conn: &mut ServerConn) -> Result<Duration, ReshardError> {
    let began = Instant::now();
    commit_probe(conn).await?;
    Ok(began.elapsed())
}
