//! Reads the status of primaries and replicas: on request, and periodically unless their shard is idle.

use crate::connection::connect;
use crate::status_board::{CURRENT_MS, PAUSE_MS, StatusValues};
use crate::{Cluster, disks, instances, server_threads};
use admin_types::instance_status::{InstanceStatus, MEASURES};
use catalog::{Capability, Shard};
use futures_util::future::join_all;
use meta_client::clock::now_ms;
use shard::{Login, ShardError};
use stats::OnlineValue;
use stats::history::{Selection, TimeRange};
use std::sync::Arc;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(2);
const CLIENTS_MAX: usize = 50;
const HISTORY_LENGTH: &str = "SELECT NAME, `COUNT` FROM information_schema.INNODB_METRICS \
    WHERE NAME = 'trx_rseg_history_len'";

async fn read(login: &Login, status: &mut InstanceStatus) -> Result<StatusValues, ShardError> {
    let mut conn = connect(login).await?;
    let mut threads = server_threads::list(&mut conn, &login.user).await?;
    status.applier = server_threads::applier(&mut conn, &threads).await;
    let oldest_s = threads.first().and_then(|t| t.transaction_s).unwrap_or(0);
    threads.retain(|thread| thread.is_direct);
    status.direct_clients = threads.into_iter().take(CLIENTS_MAX).collect();
    let disk = conn.disk_space().await?.map(disks::used_percent);
    let mut rows = conn.rows_of(HISTORY_LENGTH).await?;
    rows.extend(conn.rows_of("SHOW GLOBAL STATUS").await?);
    conn.quit().await;
    rows.push(vec!["oldest_transaction".into(), oldest_s.to_string()]);
    rows.extend(disk.map(|used| vec!["disk_used".into(), used.to_string()]));
    Ok(MEASURES.map(|measure| {
        let pairs = rows.iter().filter_map(|row| row.first_chunk::<2>());
        let matching = pairs.filter(|[name, _]| name.starts_with(measure.source));
        let values = matching.flat_map(|[_, value]| value.parse::<u64>());
        values.reduce(u64::saturating_add)
    }))
}

/// Reads the wanted instances that were not just read, and returns their number.
async fn update(cluster: &Cluster, is_wanted: impl Fn(&str) -> bool) -> usize {
    let board = &cluster.status;
    let _round = board.round.lock().await;
    let mut logins = disks::logins(cluster, Shard::instances);
    logins.retain(|_, login| login.has(Capability::SystemTables));
    board.lock().retain(|name, _| logins.contains_key(name));
    logins.retain(|name, _| is_wanted(name) && board.recent(name, PAUSE_MS).is_none());
    let reads = logins.into_iter().map(|(name, login)| async move {
        let mut status = InstanceStatus::default();
        let values = match tokio::time::timeout(READ_TIMEOUT, read(&login, &mut status)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the server does not respond".to_string()),
        };
        status.name = name;
        status.error = values.clone().err();
        board.record(status, values.unwrap_or_default());
    });
    join_all(reads).await.len()
}

/// Reads all instances now.
pub(crate) async fn current(cluster: &Cluster) -> Vec<InstanceStatus> {
    let board = &cluster.status;
    // A rate needs two readings.
    if update(cluster, |name| board.recent(name, CURRENT_MS / 2).is_none()).await > 0 {
        tokio::time::sleep(Duration::from_millis(PAUSE_MS)).await;
    }
    update(cluster, |_| true).await;
    let all = instances::list(cluster).into_iter().filter_map(|view| {
        let mut status = board.recent(&view.name, CURRENT_MS)?;
        for (index, measure) in MEASURES.into_iter().enumerate() {
            let value = board.value(&view.name, index, now_ms());
            status
                .values
                .extend(value.map(|v| (measure.name.to_string(), v)));
        }
        Some(status)
    });
    all.collect()
}

/// Returns the names of the shards that have served clients since the minute of `from_s`; none if the whole
/// cluster has been idle since that second.
async fn active_shards(cluster: &Cluster, from_s: u64) -> Vec<String> {
    let seconds = cluster.proxies.load(from_s).await.seconds;
    if seconds.iter().all(|second| second.load.total_us == 0) {
        return Vec::new();
    }
    let to_s = now_ms() / 1_000 + 1;
    let range = TimeRange { from_s, to_s };
    let history = cluster.proxies.history(range, Selection::Load).await;
    history.report.summary.stats.shards.into_keys().collect()
}

/// Starts the periodic readings. While `sample_rate` is 0, only lagging replicas are read.
pub fn start(cluster: Arc<Cluster>, sample_rate: OnlineValue) {
    supervisor::spawn_local("instance_status", async move || {
        loop {
            let since_s = now_ms() / 1_000 - 1;
            // Further proxies should not add load.
            let pause_s = 5 * cluster.proxies.0.cached_proxies().len().clamp(2, 12);
            tokio::time::sleep(Duration::from_secs(pause_s as u64)).await;
            let active = match sample_rate.get() {
                0 => Vec::new(),
                _ => active_shards(&cluster, since_s).await,
            };
            let mut due = instances::list(&cluster);
            due.retain(|i| i.reachable && (active.contains(&i.shard) || i.lag_ms > Some(PAUSE_MS)));
            update(&cluster, |name| due.iter().any(|i| i.name == name)).await;
            supervisor::succeeded();
        }
    });
}
