//! SHOW STATUS: session counters match those of a single server, and global counters are summed over the
//! shards.

use crate::harness::cluster::{Cluster, connect, plain, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, SslOpts};
use std::collections::BTreeMap;

async fn status(c: &mut Conn, sql: &str) -> BTreeMap<String, String> {
    let rows: Vec<(String, String)> = c.query(sql).await.unwrap();
    rows.into_iter().collect()
}

async fn value(c: &mut Conn, name: &str) -> String {
    let sql = format!("SHOW STATUS LIKE '{name}'");
    let (shown, value): (String, String) = c.query_first(sql).await.unwrap().unwrap();
    assert_eq!(shown.to_lowercase(), name.to_lowercase());
    value
}

/// Session counters are the usual way to measure the cost of a query.
#[tokio::test]
async fn session_counters_match_a_single_server() {
    let mut seen = Vec::new();
    for port in [shared().port, plain().shard_port] {
        let mut c = connect(port).await;
        c.query_drop("CREATE DATABASE counted").await.unwrap();
        c.query_drop("USE counted").await.unwrap();
        c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT)")
            .await
            .unwrap();
        c.query_drop("INSERT INTO t SELECT seq, seq % 7 FROM seq_1_to_100")
            .await
            .unwrap();
        c.query_drop("FLUSH STATUS").await.unwrap();
        for sql in [
            "SELECT * FROM t WHERE id = 7",
            "SELECT v, COUNT(*) FROM t GROUP BY v ORDER BY 2 DESC",
            "SELECT * FROM t ORDER BY v",
        ] {
            c.query_drop(sql).await.unwrap();
        }
        let mut all = Vec::new();
        for sql in [
            "SHOW STATUS LIKE 'Handler_read%'",
            "SHOW SESSION STATUS WHERE Variable_name IN ('Sort_rows', 'Select_scan') AND Value > 0",
            "SHOW SESSION STATUS WHERE Variable_name LIKE 'Handler_read%' AND Value <> 0",
            "SHOW STATUS LIKE 'Com\\_select'",
            "SHOW LOCAL STATUS LIKE 'Com_show_status'",
            "SHOW STATUS LIKE 'Questions'",
        ] {
            all.push((sql, status(&mut c, sql).await));
        }
        seen.push(all);
        c.query_drop("DROP DATABASE counted").await.unwrap();
    }
    assert_eq!(seen[0], seen[1]);
    assert_eq!(seen[0][0].1["Handler_read_rnd_next"], "210");
}

/// A session's counters cover its connections to both shards, and exclude other sessions' work on shared
/// connections.
#[tokio::test]
async fn session_counters_are_summed_over_shards() {
    let mut c = connect(shared().port).await;
    c.query_drop("CREATE DATABASE parts").await.unwrap();
    c.query_drop("USE parts").await.unwrap();
    c.query_drop("CREATE TABLE parts.t (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO parts.t SELECT seq FROM seq_1_to_50")
        .await
        .unwrap();
    assert_eq!(value(&mut c, "Handler_read_rnd_next").await, "0");
    let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert!(warnings[0].2.contains("from now on"), "{warnings:?}");
    c.query_drop("SELECT COUNT(*) FROM parts.t WHERE id % 2 = 0")
        .await
        .unwrap();
    let by_key: u64 = value(&mut c, "Handler_read_next").await.parse().unwrap();
    let by_row: u64 = value(&mut c, "Handler_read_rnd_next")
        .await
        .parse()
        .unwrap();
    assert!(by_key + by_row >= 50, "{by_key} {by_row}");
    c.query_drop("DROP DATABASE parts").await.unwrap();
}

#[tokio::test]
async fn global_counters_are_summed_over_shards() {
    let cluster = Cluster::start("counters", 2, &[]);
    let mut c = connect(cluster.port).await;
    let mut sum = 0;
    for shard in ["s1", "s2"] {
        let sql = format!("SHOW GLOBAL STATUS FROM SHARD {shard}");
        sum += status(&mut c, &sql).await["Com_create_user"]
            .parse::<u64>()
            .unwrap();
    }
    let all = status(&mut c, "SHOW GLOBAL STATUS LIKE 'Com\\_create\\_user'").await;
    assert_eq!(all["Com_create_user"], sum.to_string());
    assert!(sum > 1, "each shard has users");
    let uptime: u64 = value(&mut c, "Uptime").await.parse().unwrap();
    assert!(uptime < 600, "{uptime}");
    cluster.stop();
}

/// Users query these variables to check that their own connection is encrypted.
#[tokio::test]
async fn tls_status_describes_the_client_connection() {
    let mut c = connect(shared().port).await;
    assert_eq!(value(&mut c, "Ssl_cipher").await, "");
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(shared().port)
        .user(Some("root"))
        .prefer_socket(false)
        .ssl_opts(SslOpts::default().with_danger_accept_invalid_certs(true));
    let mut c = Conn::new(opts).await.unwrap();
    assert_eq!(value(&mut c, "Ssl_version").await, "TLSv1.3");
    assert!(value(&mut c, "Ssl_cipher").await.starts_with("TLS_"));
}
