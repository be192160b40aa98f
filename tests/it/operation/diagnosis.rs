//! Each cause of slowness, planted on real servers, is named, and no other.

use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::signal::signal;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::dashboard::browse;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;
use tokio::task::JoinSet;

/// A scan that takes long because of its rows. `c` has no index.
pub const UNINDEXED: &str = "FROM many WHERE SHA2(REPEAT(id, 9000), 512) <> 'confidential' AND c <";

/// Creates the database `causes`, and selects it.
pub async fn create_tables(c: &mut Conn) {
    let values = |rows: u32, row: fn(u32) -> String| Vec::from_iter((0..rows).map(row)).join(", ");
    for sql in [
        "CREATE DATABASE causes".to_string(),
        "USE causes".to_string(),
        "CREATE TABLE pair (id INT PRIMARY KEY, note VARCHAR(20)) SHARD BY LIST (id) \
         (PARTITION one VALUES IN (1, 3) ON s1, PARTITION two DEFAULT ON s2)"
            .to_string(),
        "INSERT INTO pair (id) VALUES (1), (2), (3), (4)".to_string(),
        "CREATE TABLE many (id INT PRIMARY KEY, c INT, k INT, KEY (k)) SHARD BY HASH (id)"
            .to_string(),
        format!(
            "INSERT INTO many VALUES {}",
            values(5_000, |n| format!("({n}, {n}, {})", n / 40))
        ),
        "CREATE TABLE wide (id INT PRIMARY KEY, next INT, pad TEXT) SHARD BY HASH (id)".to_string(),
        format!(
            "INSERT INTO wide VALUES {}",
            values(400, |n| format!("({n}, {n} + 1, REPEAT('x', 50000))"))
        ),
        "ANALYZE TABLE many".to_string(),
    ] {
        c.query_drop(sql).await.unwrap();
    }
}

/// Repeats `run` until `cause` explains most of the time of the statements that contain `part`. Not every
/// execution is sampled, and on a busy machine a server may really stall.
pub async fn plant(c: &mut Conn, part: &str, cause: &str, mut run: impl AsyncFnMut(&mut Conn)) {
    let time_in = |table: &str| {
        format!("SELECT total_us FROM shardwright.{table} WHERE INSTR(statement, '{part}')")
    };
    eventually(&format!("{part} is diagnosed as {cause}"), async || {
        run(c).await;
        let diagnosed = format!("{} AND cause = '{cause}'", time_in("slow_log"));
        let explained: Vec<u64> = c.query(diagnosed).await.unwrap();
        let all: Vec<u64> = c.query(time_in("digests")).await.unwrap();
        2 * explained.iter().sum::<u64>() > all.iter().sum::<u64>()
    })
    .await;
}

/// Makes an update by primary key wait for `holder`, which is idle in a transaction.
pub async fn plant_lock_wait(c: &mut Conn, holder: &mut Conn) {
    plant(c, "blocked", "lock wait", async |c| {
        let sql = "BEGIN; UPDATE causes.pair AS holder SET note = 'confidential' WHERE id = 2";
        holder.query_drop(sql).await.unwrap();
        let release = async {
            tokio::time::sleep(Duration::from_millis(700)).await;
            holder.query_drop("ROLLBACK").await
        };
        let waiting = c.query_drop("UPDATE pair AS blocked SET note = 'confidential' WHERE id = 2");
        tokio::try_join!(waiting, release).unwrap();
    })
    .await;
}

pub async fn plant_query(c: &mut Conn, part: &str, cause: &str, sql: &str) {
    plant(c, part, cause, async |c| c.query_drop(sql).await.unwrap()).await;
}

/// Makes two transactions update the rows `ids` in opposite order.
pub async fn deadlock(a: &mut Conn, b: &mut Conn, ids: [u32; 2]) {
    let update = |id| format!("UPDATE causes.pair SET note = 'confidential' WHERE id = {id}");
    a.query_drop(format!("BEGIN; {}", update(ids[0])))
        .await
        .unwrap();
    b.query_drop(format!("BEGIN; {}", update(ids[1])))
        .await
        .unwrap();
    let (first, second) = tokio::join!(a.query_drop(update(ids[1])), b.query_drop(update(ids[0])));
    let error = first.and(second).unwrap_err().to_string();
    assert!(error.contains("1213"), "{error}");
    tokio::try_join!(a.query_drop("ROLLBACK"), b.query_drop("ROLLBACK")).unwrap();
}

/// Part of each planted statement, its cause, and part of the explanation.
const PLANTED: [[&str; 3]; 8] = [
    [
        "blocked",
        "lock wait",
        "AS holder SET note = ? WHERE id = ?",
    ],
    [
        "scanning",
        "missing index",
        "CREATE INDEX `idx_many_c` ON `causes`.`many` (`c`)",
    ],
    [
        "keyless",
        "missing sharding key",
        "does not filter causes.many by id",
    ],
    ["bulky", "large cross-shard transfer", "from 2 shards"],
    ["first_slow", "one slow shard", "Shard s1 took"],
    ["second_slow", "one slow shard", "Shard s2 took"],
    ["queued", "pool exhaustion", "pooled connections"],
    ["both_sleep", "unknown", "no known cause"],
];

async fn plant_all(c: &mut Conn, small_pool: u16) {
    let mut holder = connect_as(small_pool, "app", "pw").await;
    plant_lock_wait(c, &mut holder).await;
    let queries = [
        format!("SELECT id AS scanning {UNINDEXED} 7"),
        "SELECT id AS keyless FROM many WHERE k = 7 AND SLEEP(0.02) = 0".to_string(),
        "SELECT SUM(a.pad = b.pad) AS bulky FROM wide a JOIN wide b ON b.id = a.next".to_string(),
        "SELECT SLEEP(0.4 * (id = 1)) AS first_slow FROM pair".to_string(),
        "SELECT SLEEP(0.4 * (id = 2)) AS second_slow FROM pair".to_string(),
    ];
    for ([part, cause, _], sql) in PLANTED[1..].iter().zip(queries) {
        plant_query(c, part, cause, &sql).await;
    }
    plant_query(
        c,
        "both_sleep",
        "unknown",
        "SELECT SLEEP(0.2) AS both_sleep FROM pair",
    )
    .await;
    plant(c, "queued", "pool exhaustion", async |_| {
        let mut clients = Vec::new();
        for _ in 0..8 {
            clients.push(connect_as(small_pool, "app", "pw").await);
        }
        let sql = "SELECT SLEEP(0.1) AS queued FROM causes.pair WHERE id = 1";
        let run = |mut client: Conn| async move { client.query_drop(sql).await.unwrap() };
        JoinSet::from_iter(clients.into_iter().map(run))
            .join_all()
            .await;
    })
    .await;
}

/// Plants causes in statements that the servers report differently.
async fn plant_variants(c: &mut Conn, cluster: &Cluster) {
    let sql = format!("SELECT id AS sorting {UNINDEXED} 7 ORDER BY id + k");
    plant_query(c, "sorting", "missing index", &sql).await;
    let mut holder = connect(cluster.port).await;
    let mut indexes = 0..;
    plant(c, "CREATE INDEX", "lock wait", async |c| {
        holder
            .query_drop("BEGIN; SELECT * FROM causes.pair")
            .await
            .unwrap();
        let release = async {
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            holder.query_drop("ROLLBACK").await
        };
        let sql = format!("CREATE INDEX i{} ON pair (note)", indexes.next().unwrap());
        tokio::try_join!(c.query_drop(sql), release).unwrap();
    })
    .await;
    let pid = std::fs::read_to_string(cluster.dir.join("shards/s2/pid")).unwrap();
    let pid = pid.trim().parse().unwrap();
    plant(c, "frozen", "one slow shard", async |c| {
        signal("-STOP", pid);
        let resume = async {
            tokio::time::sleep(Duration::from_millis(1_200)).await;
            signal("-CONT", pid);
        };
        // The shard may be marked down meanwhile.
        let _ = tokio::join!(c.query_drop("SELECT COUNT(*) AS frozen FROM pair"), resume);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_names_each_planted_cause_and_no_other() {
    let cluster = MultiProxy::with_shards("causes", 2);
    let first = &cluster.first;
    first.set("slow_log.samples_per_second_max", "10");
    let second = cluster.add(
        "second",
        "[pool]\nconnections_per_shard = 2\n[slow_log]\nthreshold_ms = 100\n",
    );
    let mut c = connect(first.port).await;
    create_tables(&mut c).await;
    plant_all(&mut c, second.port).await;
    plant_variants(&mut c, first).await;
    let mut other = connect_as(second.port, "app", "pw").await;
    for ids in [[1, 3], [1, 2]] {
        deadlock(&mut c, &mut other, ids).await;
    }
    let planted = serde_json::to_string(&PLANTED).unwrap();
    tokio::task::block_in_place(|| browse("diagnosis.js", first, &[("PLANTED", &planted)]));

    let metrics = get(first.admin, "/metrics");
    let series = "shardwright_task_server_seconds_total{task=\"statement_sampling\"} ";
    let cost = metrics.lines().find_map(|line| line.strip_prefix(series));
    assert!(cost.unwrap().parse::<f64>().unwrap() > 0.0, "{metrics}");

    // Each shard's time is its own, whichever response is read first.
    let slow = json(first, &["slow", "--limit", "1000"]);
    let of = |part: &str| {
        let mut all = slow["statements"].as_array().unwrap().iter();
        all.find(|s| s["text"].as_str().unwrap().contains(part))
            .unwrap()
    };
    let both = of("both_sleep");
    assert!(
        (0..2).all(|n| both["waits"][n]["waited_us"].as_u64() > Some(350_000)),
        "{both}"
    );
    let details = ctl_ok(first, &["slow", "--details", "--limit", "1000"]);
    assert!(
        details.contains("(app from 127.0.0.1") && !details.contains("confidential"),
        "{details}"
    );
    let top = ctl_ok(first, &["top", "--order", "slow", "--limit", "50"]);
    assert!(
        PLANTED.iter().all(|[_, cause, _]| top.contains(cause)),
        "{top}"
    );
    let log = std::fs::read_to_string(first.dir.join("slow.log")).unwrap();
    assert!(
        log.contains("Lock_time: ") && log.contains("Cause: lock_wait"),
        "{log}"
    );
    assert!(
        !log.contains("Lock_time: 0.000000") && !log.contains("Rows_examined: 0"),
        "{log}"
    );
    c.query_drop(PLANTED[1][2]).await.unwrap();
    drop((c, other, second));
    cluster.first.stop();
}
