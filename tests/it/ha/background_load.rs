//! An idle primary gets few statements from the proxies, and hardly more from a further one.

use super::deployment::Deployment;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::path::Path;
use std::time::{Duration, Instant};

/// A new proxy sweeps for lock records at growing intervals, for half a minute.
const START_UP: Duration = Duration::from_secs(45);
/// Covers every period up to a minute.
const WINDOW: Duration = Duration::from_secs(62);
/// Several, so that a task of the first two that falls into only one window hardly counts.
const FURTHER_PROXIES: u32 = 4;

async fn counter(server: &mut Conn, name: &str) -> u32 {
    let row = server.query_first(format!("SHOW GLOBAL STATUS LIKE '{name}'"));
    let (_, count): (String, u32) = row.await.unwrap().unwrap();
    count
}

/// Returns the statements and pings per second in one window, and prints what they were.
async fn request_rate(primary: &mut Conn, proxies: usize) -> f64 {
    tokio::time::sleep(START_UP).await;
    let start_log = "SET sql_log_bin = 0; TRUNCATE mysql.general_log; \
                     SET GLOBAL log_output = 'TABLE'; SET GLOBAL general_log = 1";
    primary.query_drop(start_log).await.unwrap();
    let began = Instant::now();
    let pings_before = counter(primary, "Com_admin_commands").await;
    let statements_before = counter(primary, "Questions").await;
    tokio::time::sleep(WINDOW).await;
    let statements = counter(primary, "Questions").await - statements_before - 1;
    let pings = counter(primary, "Com_admin_commands").await - pings_before;
    let seconds = began.elapsed().as_secs_f64();
    primary
        .query_drop("SET GLOBAL general_log = 0")
        .await
        .unwrap();

    let qps = f64::from(statements) / seconds;
    let ping_rate = f64::from(pings) / seconds;
    println!("{proxies} proxies: {qps:.2} QPS and {ping_rate:.2} pings/s on an idle primary");
    let by_text =
        "SELECT COUNT(*), LEFT(argument, 70) FROM mysql.general_log GROUP BY 2 ORDER BY 1 DESC";
    let logged: Vec<(u32, Vec<u8>)> = primary.query(by_text).await.unwrap();
    for (count, text) in logged {
        println!("{count:5} {}", String::from_utf8_lossy(&text));
    }
    qps + ping_rate
}

/// Counts the requests to a primary that has a replica, with two proxies and then with more.
pub async fn measure_idle_load(mysql: Option<&Path>) {
    let mut cluster = Deployment::start("idle-load", [&["a", "a"], &["a"]], mysql).await;
    let mut primary = cluster.servers[0].connect().await;
    let with_two = request_rate(&mut primary, cluster.proxies.len()).await;
    for _ in 0..FURTHER_PROXIES {
        cluster.add_proxy().await;
    }
    let with_more = request_rate(&mut primary, cluster.proxies.len()).await;
    let per_proxy = (with_more - with_two) / f64::from(FURTHER_PROXIES);
    println!("{with_two:.2} requests/s with two proxies, {per_proxy:.2} for each further one");
    assert!(with_two <= 12.0);
    assert!(per_proxy <= 1.0);
}

#[tokio::test]
async fn idle_primary_gets_few_statements() {
    if enter_namespace(module_path!(), "idle_primary_gets_few_statements") {
        measure_idle_load(None).await;
    }
}
