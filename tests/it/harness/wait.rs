//! Helpers that wait for a condition instead of sleeping for a fixed time.

use crate::harness::cluster::{Cluster, connect};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::{Duration, Instant};

/// Turns a hang into a failure. It is far above what an overloaded machine needs, and no measure of speed.
pub const DEADLINE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Polls `holds` until it is true. Panics, naming `what`, after [`DEADLINE`].
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let until = Instant::now() + DEADLINE;
    loop {
        let started = Instant::now();
        if holds().await {
            return;
        }
        assert!(Instant::now() < until, "timed out waiting until {what}");
        // A costly check, such as a run of shardctl, must leave the CPU to what it waits for.
        let pause = (3 * started.elapsed()).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX);
        tokio::time::sleep(pause).await;
    }
}

/// Awaits `work`. Panics, naming `what`, after [`DEADLINE`].
pub async fn within_deadline<T>(what: &str, work: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(DEADLINE, work).await;
    result.unwrap_or_else(|_| panic!("{what} hangs"))
}

/// The sessions that `observer` can see, as (id, running statement).
pub async fn processlist(observer: &mut Conn) -> Vec<(u32, Option<String>)> {
    let rows: Vec<Row> = observer.query("SHOW FULL PROCESSLIST").await.unwrap();
    let session = |row: &Row| (row.get("Id").unwrap(), row.get("Info").unwrap());
    rows.iter().map(session).collect()
}

/// Waits until a proxy executes `sql` in session `id`. The statement may not have reached a shard yet.
pub async fn until_executing(observer: &mut Conn, id: u32, sql: &str) {
    let session = (id, Some(sql.to_string()));
    let is_listed = async || processlist(observer).await.contains(&session);
    eventually(&format!("session {id} executes {sql}"), is_listed).await;
}

/// Waits until session `id` has left the process list.
pub async fn until_disconnected(observer: &mut Conn, id: u32) {
    let is_gone = async || processlist(observer).await.iter().all(|s| s.0 != id);
    eventually(&format!("session {id} is closed"), is_gone).await;
}

/// Direct connections to all shards of a cluster, for watching the statements in one database.
pub struct ShardMonitor {
    shards: Vec<Conn>,
    database: String,
}

impl ShardMonitor {
    pub async fn new(cluster: &Cluster, database: &str) -> Self {
        let port = |n| std::fs::read_to_string(cluster.dir.join(format!("shards/s{n}/port"))).ok();
        let mut shards = Vec::new();
        for port in (1..).map_while(port) {
            shards.push(connect(port.trim().parse().unwrap()).await);
        }
        let database = database.to_string();
        Self { shards, database }
    }

    /// The statements that meet a condition on `information_schema.PROCESSLIST`, as (shard index, query id).
    pub async fn statements(&mut self, condition: &str) -> Vec<(usize, u64)> {
        let database = &self.database;
        let sql = format!(
            "SELECT QUERY_ID FROM information_schema.PROCESSLIST WHERE ({condition}) \
             AND (DB = '{database}' OR INFO REGEXP '[[:<:]]{database}`?[.]') AND ID <> CONNECTION_ID()"
        );
        let mut all = Vec::new();
        for (n, shard) in self.shards.iter_mut().enumerate() {
            all.extend(shard.query_map(&sql, |id| (n, id)).await.unwrap());
        }
        all
    }

    /// Counts row lock waits. `INNODB_TRX` is no use here: it refreshes only after 100 ms without a reader,
    /// so polling it would keep it stale, for the proxy's deadlock detector too.
    async fn row_lock_waits(&mut self) -> usize {
        let table = format!(" of table `{}`.", self.database);
        let mut count = 0;
        for shard in &mut self.shards {
            let row = shard.query_first("SHOW ENGINE INNODB STATUS").await;
            let (_, _, status): (String, String, Vec<u8>) = row.unwrap().unwrap();
            let status = String::from_utf8_lossy(&status);
            let waits = status.split("TRX HAS BEEN WAITING").skip(1);
            let locks = waits.filter_map(|wait| wait.lines().nth(1));
            count += locks.filter(|lock| lock.contains(&table)).count();
        }
        count
    }
}

/// Process list condition: the statement is inside `SLEEP()`.
pub const IN_SLEEP: &str = "STATE = 'User sleep'";
/// Process list condition: the statement waits for a metadata lock or a table lock.
pub const IN_TABLE_LOCK_WAIT: &str = "STATE LIKE 'Waiting for % lock'";

/// Waits until at least `count` statements in `database`, over all shards, meet a process list condition.
pub async fn until_statements(cluster: &Cluster, database: &str, condition: &str, count: usize) {
    let mut monitor = ShardMonitor::new(cluster, database).await;
    let what = format!("{count} statements in {database} have {condition}");
    eventually(&what, async || {
        monitor.statements(condition).await.len() >= count
    })
    .await;
}

/// Waits until at least `count` transactions, over all shards, wait for a row lock in `database`.
pub async fn until_row_lock_waits(cluster: &Cluster, database: &str, count: usize) {
    let mut monitor = ShardMonitor::new(cluster, database).await;
    let what = format!("{count} transactions wait for a row lock in {database}");
    eventually(&what, async || monitor.row_lock_waits().await >= count).await;
}
