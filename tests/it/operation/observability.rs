//! Observability: statement digests, the slow log, traffic rules, the `shardwright` system tables and the
//! dashboard.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::module_cluster::ModuleCluster;
use crate::harness::temp_dir::TestDir;
use crate::harness::tier::by_tier;
use crate::harness::wait::{DEADLINE, IN_SLEEP, until_statements, within_deadline};
use crate::operation::admin_api::{get, http};
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use serde_json::Value;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A cluster for this module only: statements of other tests would fill the digest table of the shared one.
fn observed() -> Arc<Cluster> {
    static CLUSTER: ModuleCluster = ModuleCluster::new(|| Cluster::start("observed", 2, &[]));
    CLUSTER.get()
}

/// Sends a GET request to the admin API and returns the JSON body.
fn api(port: u16, path: &str) -> Value {
    let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Shardwright-User: x");
    let response = http(port, &head);
    assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
    serde_json::from_str(response.split("\r\n\r\n").nth(1).unwrap()).unwrap()
}

/// Returns the most recent digest whose statement contains `part`.
pub fn digest(port: u16, part: &str) -> Option<Value> {
    let list = api(port, "/v1/digests?limit=2000&order=latest");
    let digests = list["digests"].as_array().unwrap().iter();
    let has = |d: &&Value| d["text"].as_str().unwrap().contains(part);
    digests.clone().find(has).cloned()
}

/// Creates `database` with a sharded table `t` of five rows. Returns a connection that uses it.
pub(crate) async fn table(cluster: &Cluster, database: &str) -> Conn {
    let mut c = connect(cluster.port).await;
    for sql in [
        format!("CREATE DATABASE {database}"),
        format!("USE {database}"),
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)".to_string(),
        "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5)".to_string(),
    ] {
        c.query_drop(sql).await.unwrap();
    }
    c
}

#[tokio::test]
async fn statements_are_aggregated_by_digest() {
    let cluster = &observed();
    let mut c = table(cluster, "seen").await;
    for id in 1..=20 {
        let sql = format!("select v  from t as one_shard where id = {id} /* {id} */");
        let _: Vec<i32> = c.query(sql).await.unwrap();
    }
    let sql = "SELECT v FROM t AS one_shard WHERE id = ?";
    for id in 1..=10 {
        let _: Vec<i32> = c.exec(sql, (id,)).await.unwrap();
    }
    let _: Vec<i32> = c.query("SELECT v FROM t AS all_shards").await.unwrap();
    let code = error_of(&mut c, "SELECT nothing FROM t AS wrong WHERE id = 1")
        .await
        .0;
    let one = digest(cluster.admin, "one_shard").unwrap();
    assert_eq!(one["text"], sql);
    assert_eq!(one["database"], "seen");
    let total = |d: &Value, name: &str| d["totals"][name].as_u64().unwrap();
    // Text and prepared statements share a digest.
    assert_eq!(
        [total(&one, "count"), total(&one, "rows_sent")],
        [30, 5 + 5]
    );
    assert_eq!([total(&one, "shards"), total(&one, "errors")], [30, 0]);
    assert!(total(&one, "total_us") >= total(&one, "max_us") && total(&one, "min_us") > 0);
    assert_eq!(one["users"]["root"]["count"], 30);
    let all = digest(cluster.admin, "all_shards").unwrap();
    assert_eq!([total(&all, "shards"), total(&all, "rows_sent")], [2, 5]);
    let wrong = digest(cluster.admin, "wrong").unwrap();
    assert_eq!(
        [total(&wrong, "errors"), total(&wrong, "last_error")],
        [1, code.into()]
    );
}

#[tokio::test]
async fn digest_records_wait_time_per_shard() {
    let cluster = &observed();
    let mut c = table(cluster, "waited").await;
    for sql in [
        "CREATE TABLE uneven (id INT PRIMARY KEY) SHARD BY LIST (id) \
         (PARTITION one VALUES IN (1) ON s1, PARTITION others DEFAULT ON s2)",
        "INSERT INTO uneven VALUES (2)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    // Only s2 has a row, so only s2 sleeps.
    let sql = "SELECT id FROM uneven AS waits WHERE SLEEP(0.5) = 0";
    let _: Vec<i32> = c.query(sql).await.unwrap();
    let waits = digest(cluster.admin, "waits").unwrap();
    let of = |shard: &str| waits["shards"][shard]["total_us"].as_u64().unwrap();
    assert!(of("s2") > 450_000 && of("s1") < of("s2"), "{waits}");
    let id = waits["id"].as_str().unwrap();
    let page = get(cluster.admin, &format!("/statements/{id}"));
    assert!(page.contains("<dt>s2</dt>"), "{page}");
}

/// Starts another proxy on this module's shards, with a slow log.
fn with_slow_log(name: &str, file: &str, format: &str) -> ProxyProcess {
    let servers = servers_of(&observed(), 2);
    let settings = [
        ("SHARDWRIGHT_SLOW_LOG__THRESHOLD_MS", "100"),
        ("SHARDWRIGHT_SLOW_LOG__FILE", file),
        ("SHARDWRIGHT_SLOW_LOG__FORMAT", format),
    ];
    ProxyProcess::start_with_env(name, &servers, &crate::security::logins::users(), &settings)
}

/// Polls until `holds` is true. Panics, naming `what`, on timeout.
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[tokio::test]
async fn slow_log_is_readable_by_mysql_tools() {
    let dir = TestDir::new("slow-log");
    let file = dir.join("slow.log");
    let proxy = with_slow_log("slow", file.to_str().unwrap(), "mysql");
    let mut c = connect_as(proxy.port, "native", crate::security::logins::PASSWORD).await;
    c.query_drop("SELECT 1").await.unwrap();
    for n in 1..=3 {
        let sql = format!("SELECT SLEEP(0.{n}), 'secret\n# Time: {n}'");
        c.query_drop(sql).await.unwrap();
    }
    let text = || std::fs::read_to_string(&file).unwrap_or_default();
    until("three entries are logged", || {
        text().matches("# Query_time").count() == 3
    });
    assert!(!text().contains("secret"), "{}", text());
    // Rename the file as logrotate does; the next entry recreates it.
    std::fs::rename(&file, dir.join("old.log")).unwrap();
    c.query_drop("SELECT SLEEP(0.2)").await.unwrap();
    until("the next entry is in a new file", || {
        text().contains("SLEEP")
    });
    if Command::new("pt-query-digest")
        .arg("--version")
        .output()
        .is_err()
    {
        eprintln!(
            "NOT TESTED: pt-query-digest reads the slow log (percona-toolkit is not installed)"
        );
        return;
    }
    let mut tool = Command::new("pt-query-digest");
    let read = tool.args(["--output", "json"]).arg(dir.join("old.log"));
    let report: Value = serde_json::from_slice(&read.output().unwrap().stdout).unwrap();
    let class = &report["classes"][0];
    assert_eq!(class["query_count"], 3, "{report}");
    let time: f64 = class["metrics"]["Query_time"]["sum"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    assert!((0.6..DEADLINE.as_secs_f64()).contains(&time), "{time}");
}

#[tokio::test]
async fn slow_log_threshold_can_be_set_per_digest() {
    let sql = "SELECT 1 AS `known to be quick`";
    let mut c = connect(observed().port).await;
    c.query_drop(sql).await.unwrap();
    let id = digest(observed().admin, "known to be quick").unwrap()["id"].clone();
    let dir = TestDir::new("of-digest");
    let file = dir.join("slow.log");
    let config = format!(
        "{}[slow_log.threshold_ms_by_digest]\n{} = 0\n",
        crate::security::logins::users(),
        id.as_str().unwrap()
    );
    let settings = [("SHARDWRIGHT_SLOW_LOG__FILE", file.to_str().unwrap())];
    let servers = servers_of(&observed(), 2);
    let proxy = ProxyProcess::start_with_env("of-digest", &servers, &config, &settings);
    let mut c = connect_as(proxy.port, "native", crate::security::logins::PASSWORD).await;
    c.query_drop("SELECT 1 AS another").await.unwrap();
    c.query_drop(sql).await.unwrap();
    let text = || std::fs::read_to_string(&file).unwrap_or_default();
    until("the statement is logged", || {
        text().contains("known to be quick")
    });
    assert!(!text().contains("another"), "{}", text());
}

#[tokio::test]
async fn full_disk_drops_slow_log_entries_without_failing_statements() {
    let proxy = with_slow_log("full", "/dev/full", "json");
    let mut c = connect_as(proxy.port, "native", crate::security::logins::PASSWORD).await;
    c.query_drop("SELECT SLEEP(0.15)").await.unwrap();
    until("the dropped entry is counted", || {
        let page = get(proxy.admin, "/metrics");
        page.contains("shardwright_slow_statements_dropped_total 1")
            && page.contains("shardwright_slow_statements_total 1")
    });
    let one: Option<i32> = c.query_first("SELECT 1").await.unwrap();
    assert_eq!(one, Some(1));
}

#[tokio::test]
async fn traffic_rules_count_and_refuse_statements() {
    let cluster = crate::operation::shardctl::ctl_cluster();
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE ruled").await.unwrap();
    c.query_drop("USE ruled").await.unwrap();
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    let scan = "SELECT COUNT(*) FROM t AS held_back";
    c.query_drop(scan).await.unwrap();
    let id = digest(cluster.admin, "held_back").unwrap()["id"].clone();
    let limit = ["traffic", "limit", "--digest", id.as_str().unwrap()];
    ctl_ok(cluster, &[&limit[..], &["--only-count"]].concat());
    c.query_drop(scan).await.unwrap();
    let refuse = ["--reason", "full scans", "--minutes", "5"];
    ctl_ok(cluster, &[&limit[..], &refuse].concat());
    let (code, text) = error_of(&mut c, scan).await;
    assert!(code == 1227 && text.contains("full scans"), "{code} {text}");
    // Other statements still run, and COMMIT and ROLLBACK always do.
    c.query_drop("SELECT COUNT(*) FROM t").await.unwrap();
    let list = api(cluster.admin, "/v1/traffic");
    let hits: Vec<_> = list
        .as_array()
        .unwrap()
        .iter()
        .map(|r| r["hits"].clone())
        .collect();
    assert_eq!(hits, [2, 1], "{list}");
    for rule in list.as_array().unwrap() {
        ctl_ok(cluster, &["traffic", "drop", &rule["number"].to_string()]);
    }
    c.query_drop(scan).await.unwrap();
    assert!(
        api(cluster.admin, "/v1/traffic")
            .as_array()
            .unwrap()
            .is_empty()
    );
}

/// System tables that are empty in a healthy cluster.
const MAY_BE_EMPTY: [&str; 4] = ["slow_log", "jobs", "traffic_rules", "global_transactions"];

#[tokio::test]
async fn system_tables_can_be_queried_with_sql() {
    let cluster = &observed();
    let mut c = table(cluster, "known").await;
    let _: Vec<i32> = c
        // When there are many digests, only the most time-consuming are tracked individually.
        .query("SELECT v FROM t AS in_sql WHERE id = 1 AND SLEEP(0.5) = 0")
        .await
        .unwrap();
    let sql = "SELECT d.count, d.statement FROM shardwright.digests d \
               WHERE d.db = 'known' AND d.statement LIKE '%in\\_sql%' ORDER BY d.total_us DESC LIMIT 1";
    let found: Option<(u64, String)> = c.query_first(sql).await.unwrap();
    let text = "SELECT v FROM t AS in_sql WHERE id = ? AND SLEEP(?) = ?".to_string();
    assert_eq!(found, Some((1, text)));
    let sql = "SELECT COUNT(*), SUM(up) FROM shardwright.shards JOIN shardwright.settings \
               ON settings.name = 'lease_ms'";
    assert_eq!(c.query_first(sql).await.unwrap(), Some((2, 2)));
    // One statement in 32 is sampled. Tables with the same placement are counted together, so this placement
    // differs from those of all other tests.
    let own = "CREATE TABLE own (id INT PRIMARY KEY) SHARD BY LIST (id) \
               (PARTITION known VALUES IN (1) ON s1, PARTITION others DEFAULT ON s2)";
    c.query_drop(own).await.unwrap();
    for _ in 0..1_000 {
        let _: Vec<i32> = c.query("SELECT id FROM own WHERE id = 1").await.unwrap();
    }
    let sql = "SELECT partition_name, group_reads FROM shardwright.partitions \
               WHERE db = 'known' AND partition_name = 'known'";
    let (_, reads): (String, u64) = c.query_first(sql).await.unwrap().unwrap();
    assert!((300..3_000).contains(&reads), "{reads}");
    for table in [
        "sessions",
        "instances",
        "pools",
        "global_transactions",
        "slow_log",
        "partitions",
        "jobs",
        "audit",
        "traffic_rules",
    ] {
        let sql = format!("SELECT * FROM shardwright.{table}");
        let rows: Vec<Row> = c.query(sql).await.unwrap();
        assert!(!rows.is_empty() || MAY_BE_EMPTY.contains(&table), "{table}");
    }
}

#[tokio::test]
async fn system_tables_can_be_queried_with_prepared_statements() {
    let mut c = connect(observed().port).await;
    let sql = "SELECT s.name, CAST(s.value AS UNSIGNED) + ? FROM shardwright.settings AS s WHERE s.name = ?";
    let row: Option<(String, u64)> = c.exec_first(sql, (1, "lease_ms")).await.unwrap();
    assert_eq!(row, Some(("lease_ms".to_string(), 3_001)));
    let sql = "SELECT User FROM mysql.user WHERE User = ?";
    let nobody: Option<String> = c.exec_first(sql, ("nobody",)).await.unwrap();
    assert_eq!(nobody, None);
}

#[tokio::test]
async fn users_see_only_their_own_sessions_unless_granted_select() {
    let cluster = crate::operation::shardctl::ctl_cluster();
    let mut root = crate::security::users::databases(&["watched_a", "watched_b"]).await;
    crate::security::users::add(cluster, "watcher", "p");
    ctl_ok(cluster, &["user", "grant", "watcher", "watched_a", "read"]);
    let mut c = crate::security::users::log_in("watcher", "p", "watched_a")
        .await
        .unwrap();
    let sql =
        "SELECT SUM(user = 'watcher') > 0, SUM(user <> 'watcher') > 0 FROM shardwright.sessions";
    assert_eq!(c.query_first(sql).await.unwrap(), Some((true, false)));
    for table in ["digests", "audit", "partitions", "global_transactions"] {
        let (code, text) = error_of(&mut c, &format!("SELECT * FROM shardwright.{table}")).await;
        assert!(code == 1142 && text.contains("GRANT SELECT"), "{text}");
    }
    root.query_drop("GRANT SELECT ON shardwright.* TO watcher")
        .await
        .unwrap();
    assert_eq!(c.query_first(sql).await.unwrap(), Some((true, true)));
    c.query_drop("SELECT * FROM shardwright.digests")
        .await
        .unwrap();
    // Joining a system table grants no access to other tables.
    let join = "SELECT * FROM shardwright.settings, watched_b.s";
    assert!([1044, 1142].contains(&error_of(&mut c, join).await.0));
}

/// Fetches a dashboard page and returns its headers and body.
fn page(port: u16, path: &str) -> String {
    let response = get(port, path);
    assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
    response
}

#[tokio::test]
async fn activity_names_the_holder_of_a_past_row_lock_without_literals() {
    let cluster = &observed();
    cluster.set("slow_log.samples_per_second_max", "10");
    let mut holder = table(cluster, "active").await;
    for sql in ["BEGIN", "UPDATE t AS holding SET v = 47114711 WHERE id = 1"] {
        holder.query_drop(sql).await.unwrap();
    }
    let mut waiter = connect(cluster.port).await;
    let waiting = waiter.query_drop("UPDATE active.t AS held_up SET v = 47114711 WHERE id = 1");
    let port = cluster.admin;
    let release = async {
        let is_sampled = move || {
            api(port, "/v1/history/activity?wait=row+lock")
                .to_string()
                .contains("holding")
        };
        tokio::task::spawn_blocking(move || until("the blocker is sampled", is_sampled))
            .await
            .unwrap();
        holder.query_drop("ROLLBACK").await.unwrap();
    };
    tokio::join!(waiting, release).0.unwrap();
    let id = digest(port, "held_up").unwrap()["id"].take();
    let path = format!("/activity?digest={}", id.as_str().unwrap());
    let shown = page(port, &path);
    assert!(shown.contains("idle after UPDATE t AS holding"), "{shown}");
    assert!(!shown.contains("47114711"), "{shown}");
    assert!(!page(port, &format!("{path}&user=nobody")).contains("AS holding"));
    let stacked = page(port, &format!("{path}&by=digest"));
    assert!(stacked.contains(r#"class="line0">UPDATE"#), "{stacked}");
    assert!(stacked.contains(r#"class="line1">others<"#), "{stacked}");
}

#[tokio::test]
async fn dashboard_pages_load_and_escape_statement_text() {
    let cluster = &observed();
    let mut c = table(cluster, "paged").await;
    let script = "<script>alert(1)</script>";
    c.query_drop(format!("SELECT v AS `{script}` FROM t AS paged"))
        .await
        .unwrap();
    let id = digest(cluster.admin, "AS paged").unwrap()["id"].clone();
    let one = format!("/statements/{}", id.as_str().unwrap());
    for path in [
        "/",
        "/statements?order=latest",
        &one,
        "/slow?from=now-30d&order=slowest",
        "/compare?baseline_from=now-1h&baseline_to=now",
        "/locks",
        "/running",
        "/rules",
        "/alerts",
        "/topology",
        "/partitions",
        "/jobs",
        "/transactions",
        "/settings",
        "/backups",
        "/inspection",
        "/audit",
    ] {
        let page = page(cluster.admin, path);
        assert!(!page.contains(script), "{path}");
        let head = page.split("\r\n\r\n").next().unwrap().to_lowercase();
        assert!(
            head.contains("content-security-policy: default-src 'none'"),
            "{head}"
        );
    }
    assert!(page(cluster.admin, &one).contains("Time by shard"));
    assert!(page(cluster.admin, "/?from=%22%3E&to=x").contains("invalid time"));
    let other = "GET / HTTP/1.1\r\nHost: evil.example";
    assert!(http(cluster.admin, other).starts_with("HTTP/1.1 421"));
}

/// The largest page, in bytes, that still loads quickly on a phone.
const PAGE_BYTES_MAX: usize = 500 << 10;

#[tokio::test]
async fn dashboard_pages_stay_small_and_free_of_control_characters() {
    // Its statements would occupy a worker and fill the digest table of a shared cluster.
    let cluster = &Cluster::start("odd-statements", 2, &[]);
    let mut c = table(cluster, "odd").await;
    let ids: Vec<String> = (1..by_tier(30_000, 300_000))
        .map(|n| n.to_string())
        .collect();
    let long = format!(
        "SELECT v FROM t AS very_long WHERE id IN ({})",
        ids.join(",")
    );
    let rows: Vec<i32> = c.query(long).await.unwrap();
    assert_eq!(rows.len(), 5);
    let found = digest(cluster.admin, "very_long").unwrap();
    assert_eq!(found["totals"]["shards"], 2);
    assert!(found["text"].as_str().unwrap().len() < 100, "{found}");
    for odd in [
        &b"SELECT 1 AS `bell \x07 and \x1b[31m red`"[..],
        b"SELECT '\xff\xfe', 1 AS `\xc3\x28 odd`",
        b"SELECT \x01\x02\x03",
    ] {
        // The server rejects some of these.
        let _ = c.query_drop(odd).await;
    }
    // Each of these statements has a distinct digest.
    for part in 0..20 {
        let some = (0..100).map(|n| format!("SELECT 1 AS `storm_{part}_{n}`"));
        c.query_drop(some.collect::<Vec<_>>().join(";"))
            .await
            .unwrap();
    }
    for path in [
        "/statements?order=latest",
        "/statements?order=errors",
        "/running",
    ] {
        let page = page(cluster.admin, path);
        assert!(page.len() < PAGE_BYTES_MAX, "{path}: {}", page.len());
        let controls = page
            .chars()
            .find(|c| c.is_control() && !"\r\n\t".contains(*c));
        assert_eq!(controls, None, "{path}");
    }
}

#[tokio::test]
async fn dashboard_forms_reject_cross_site_requests() {
    let cluster = &observed();
    let running = page(cluster.admin, "/settings");
    let secret = running.split("name=\"secret\" value=\"").nth(1).unwrap();
    let secret = &secret[..32];
    let send = |origin: &str, secret: &str| {
        // No session has this id.
        let body = format!("secret={secret}&id=4000000&scope=query");
        let host = format!("localhost:{}", cluster.admin);
        let kind = "application/x-www-form-urlencoded";
        let head = format!(
            "POST /running/kill HTTP/1.1\r\nHost: {host}\r\nOrigin: {origin}\r\nContent-Type: {kind}\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        crate::operation::admin_api::send(cluster.admin, &head)
    };
    let own = format!("http://localhost:{}", cluster.admin);
    assert!(send("http://evil.example", secret).starts_with("HTTP/1.1 403"));
    assert!(send(&own, &"0".repeat(32)).starts_with("HTTP/1.1 403"));
    let done = send(&own, secret);
    assert!(
        done.starts_with("HTTP/1.1 200") && done.contains("no session 4000000"),
        "{done}"
    );
}

#[tokio::test]
async fn running_statement_can_be_killed_from_the_dashboard() {
    let cluster = &observed();
    let db = "ended_from_page";
    let mut c = table(cluster, db).await;
    let id: u32 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    let sleeping = tokio::spawn(async move { c.query_drop("DO SLEEP(600)").await });
    let settings = page(cluster.admin, "/settings");
    let secret = &settings.split("name=\"secret\" value=\"").nth(1).unwrap()[..32];
    until_statements(cluster, db, IN_SLEEP, 1).await;
    let body = format!("secret={secret}&id={id}&scope=query");
    let head = format!(
        "POST /running/kill HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    let response = crate::operation::admin_api::send(cluster.admin, &head);
    assert!(
        response.contains("Killed the query of session"),
        "{response}"
    );
    // The server reports an interrupted SLEEP as a success.
    within_deadline("the killed query", sleeping)
        .await
        .unwrap()
        .unwrap();
}
