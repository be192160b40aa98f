//! An idle primary gets few statements from the proxies, and hardly more from a further one.

use super::deployment::Deployment;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::wait::{eventually, processlist};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::path::Path;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(10);

async fn questions(server: &mut Conn) -> u32 {
    let row = server.query_first("SHOW GLOBAL STATUS LIKE 'Questions'");
    let (_, count): (String, u32) = row.await.unwrap().unwrap();
    count
}

/// Returns the QPS of the first window that is within `limit`. Earlier ones include start-up work.
async fn settled_qps(primary: &mut Conn, proxies: usize, limit: f64) -> f64 {
    let mut qps = 0.0;
    let what = format!("{proxies} idle proxies cause at most {limit:.1} QPS");
    eventually(&what, async || {
        let began = Instant::now();
        let before = questions(primary).await;
        tokio::time::sleep(WINDOW).await;
        let count = questions(primary).await - before - 1;
        qps = f64::from(count) / began.elapsed().as_secs_f64();
        println!("{proxies} proxies: {qps:.1} QPS on an idle primary");
        qps <= limit
    })
    .await;
    qps
}

/// Counts the statements on a primary that has a replica, with two proxies and then three.
pub async fn measure_idle_load(mysql: Option<&Path>) {
    let mut cluster = Deployment::start("idle-load", [&["a", "a"], &["a"]], mysql).await;
    let mut primary = cluster.servers[0].connect().await;
    if mysql.is_none() {
        // Otherwise its statements could be attributed to the third proxy.
        eventually("the lock-check bypass is granted", async || {
            let sessions = processlist(&mut primary).await;
            let mut statements = sessions.into_iter().filter_map(|(_, sql)| sql);
            statements.any(|sql| sql.contains("SELECT SLEEP"))
        })
        .await;
    }
    let with_two = settled_qps(&mut primary, 2, 10.0).await;
    cluster.add_proxy().await;
    settled_qps(&mut primary, 3, with_two + 1.0).await;
}

#[tokio::test]
async fn idle_primary_gets_few_statements() {
    if enter_namespace(module_path!(), "idle_primary_gets_few_statements") {
        measure_idle_load(None).await;
    }
}
