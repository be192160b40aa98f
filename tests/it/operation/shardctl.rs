//! The `shardctl` command line, run against the admin port of a live cluster.

use crate::harness::cluster::{Cluster, connect, xa_cluster};
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::admin_api::get;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::process::Command;
use std::sync::OnceLock;

/// Runs shardctl against `cluster`. Returns its exit code and output.
fn shardctl(cluster: &Cluster, args: &[&str]) -> (i32, String) {
    ctl_at(cluster.admin, args)
}

/// Runs shardctl against the admin port `admin`. Returns its exit code and output (stdout, then stderr).
pub fn ctl_at(admin: u16, args: &[&str]) -> (i32, String) {
    let out = Command::new(crate::harness::binaries::shardctl())
        .args(["--endpoint", &format!("127.0.0.1:{admin}")])
        .args(args)
        .env("USER", "dba")
        .output()
        .unwrap();
    let text = [out.stdout, out.stderr].concat();
    (out.status.code().unwrap(), String::from_utf8(text).unwrap())
}

/// Runs shardctl with `--output json` and parses the output.
pub fn json(cluster: &Cluster, args: &[&str]) -> Value {
    let (code, text) = shardctl(cluster, &[args, &["--output", "json"]].concat());
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{args:?}: {code}: {e}: {text}"))
}

/// Runs shardctl, asserts that it succeeds, and returns its output.
pub fn ctl_ok(cluster: &Cluster, args: &[&str]) -> String {
    let (code, text) = shardctl(cluster, args);
    assert_eq!(code, 0, "{args:?}: {text}");
    text
}

/// Runs shardctl and asserts that it exits with code 1 and a message containing `why`.
pub fn refused(cluster: &Cluster, args: &[&str], why: &str) {
    let (code, text) = shardctl(cluster, args);
    assert!(code == 1 && text.contains(why), "{args:?}: {code}: {text}");
}

/// The cluster shared by all tests that run admin commands.
pub fn ctl_cluster() -> &'static Cluster {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    CLUSTER.get_or_init(|| Cluster::start("ctl", 2, &["--meta", "1"]))
}

async fn table(database: &str) -> Conn {
    let mut c = connect(ctl_cluster().port).await;
    c.query_drop(format!("CREATE DATABASE {database}"))
        .await
        .unwrap();
    c.query_drop(format!("USE {database}")).await.unwrap();
    let columns = "id BIGINT AUTO_INCREMENT PRIMARY KEY, v INT";
    let sql = format!("CREATE TABLE t ({columns}) SHARD BY HASH (id)");
    c.query_drop(sql).await.unwrap();
    c
}

#[test]
fn nodes_and_shards() {
    let ctl = ctl_cluster();
    let status = json(ctl, &["cluster", "status"]);
    assert_eq!(status["members"][0]["role"], "leader");
    assert!(ctl_ok(ctl, &["cluster", "status"]).contains("leader"));
    refused(ctl, &["cluster", "remove", "1"], "--yes");
    refused(
        ctl,
        &["cluster", "remove", "1", "--yes"],
        "last voting node",
    );
    refused(ctl, &["cluster", "promote", "7"], "node 7 does not exist");

    assert_eq!(json(ctl, &["shard", "list"])[1]["name"], "s2");
    refused(ctl, &["shard", "show", "s9"], "no shard s9");
    ctl_ok(ctl, &["shard", "disable", "s1"]);
    refused(ctl, &["shard", "disable", "s2"], "last shard");
    ctl_ok(ctl, &["shard", "enable", "s1"]);
}

#[tokio::test]
async fn tables_and_rules() {
    let mut c = table("ctl").await;
    let ctl = ctl_cluster();
    assert_eq!(
        json(ctl, &["table", "show", "ctl.t"])["auto_increment"],
        "id"
    );
    refused(ctl, &["table", "show", "ctl.nothing"], "does not exist");
    refused(ctl, &["table", "show", "nothing"], "database.table");
    assert!(ctl_ok(ctl, &["database", "show", "ctl"]).contains("ctl.t"));

    ctl_ok(
        ctl,
        &["rule", "create", "ctl.later", "HASH (id)", "--dry-run"],
    );
    assert_eq!(json(ctl, &["rule", "list"]), Value::Array(Vec::new()));
    ctl_ok(ctl, &["rule", "create", "ctl.later", "HASH (id)"]);
    assert_eq!(json(ctl, &["rule", "list"])[0]["clause"], "HASH (id)");
    refused(
        ctl,
        &["rule", "create", "ctl.x", "HASH (id"],
        "sharding key",
    );
    refused(
        ctl,
        &["rule", "create", "ctl.x", "HASH (id) ON (s9)"],
        "no shard s9",
    );
    refused(
        ctl,
        &["rule", "create", "ctl.t", "HASH (id)"],
        "already exists",
    );
    c.query_drop("CREATE TABLE ctl.later (id INT PRIMARY KEY)")
        .await
        .unwrap();
    assert_eq!(json(ctl, &["table", "show", "ctl.later"])["kind"], "hash");
    assert_eq!(json(ctl, &["rule", "list"])[0]["table"], "later");
    ctl_ok(ctl, &["rule", "drop", "ctl.later"]);
    assert_eq!(json(ctl, &["table", "show", "ctl.later"])["kind"], "hash");
    refused(ctl, &["rule", "drop", "ctl.later"], "does not exist");
}

#[tokio::test]
async fn sequences_settings_audit_and_proxies() {
    let mut c = table("seq").await;
    let ctl = ctl_cluster();
    refused(ctl, &["sequence", "set", "seq.t", "5000"], "--yes");
    ctl_ok(ctl, &["sequence", "set", "seq.t", "5000", "--yes"]);
    refused(
        ctl,
        &["sequence", "set", "seq.t", "50", "--yes"],
        "cannot be lowered",
    );
    let sequences = json(ctl, &["sequence", "list"]);
    let of = |s: &&Value| s["database"] == "seq";
    let own = sequences.as_array().unwrap().iter().find(of).unwrap();
    assert_eq!(own["next"], 5000);
    c.query_drop("INSERT INTO seq.t (v) VALUES (1)")
        .await
        .unwrap();
    assert_eq!(c.last_insert_id(), Some(5000));

    refused(ctl, &["settings", "set", "lease_ms", "5"], "1000 to 60000");
    ctl_ok(ctl, &["settings", "set", "lease_ms", "4000"]);
    assert_eq!(
        json(ctl, &["settings", "describe", "lease_ms"])[0]["value"],
        "4000"
    );
    ctl_ok(ctl, &["settings", "set", "lease_ms"]);
    refused(ctl, &["settings", "describe", "nothing"], "no setting");
    let epoch = json(ctl, &["version"])["epoch"].as_u64().unwrap();
    let stale = (epoch - 1).to_string();
    let late = [
        "rule",
        "create",
        "seq.z",
        "HASH (id)",
        "--expected-epoch",
        &stale,
    ];
    refused(ctl, &late, "the change expected");

    let audit = json(ctl, &["audit"]);
    let who: Vec<_> = audit
        .as_array()
        .unwrap()
        .iter()
        .map(|a| a["who"].as_str().unwrap())
        .collect();
    assert!(
        who.contains(&"local client (dba)") && who.contains(&"root"),
        "{who:?}"
    );
    let proxies = json(ctl, &["proxy", "list"]);
    assert_eq!(proxies[0]["incarnation"], 1);
    assert!(ctl_ok(ctl, &["completions", "bash"]).contains("shardctl"));
}

#[tokio::test]
async fn drained_proxy_disconnects_idle_clients_and_lets_transactions_finish() {
    let cluster = Cluster::start("drain", 1, &[]);
    let mut busy = connect(cluster.port).await;
    let mut idle = connect(cluster.port).await;
    busy.query_drop("CREATE DATABASE d").await.unwrap();
    busy.query_drop("CREATE TABLE d.t (id INT PRIMARY KEY)")
        .await
        .unwrap();
    busy.query_drop("BEGIN").await.unwrap();
    busy.query_drop("INSERT INTO d.t VALUES (1)").await.unwrap();
    let incarnation = json(&cluster, &["proxy", "list"])[0]["incarnation"].to_string();
    ctl_ok(&cluster, &["proxy", "drain", "--no-wait", &incarnation]);
    let until = std::time::Instant::now() + DEADLINE;
    while idle.query_drop("SELECT 1").await.is_ok() {
        assert!(
            std::time::Instant::now() < until,
            "the idle client was not disconnected"
        );
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    }
    assert!(get(cluster.admin, "/readyz").contains("drained"));
    let mut late = crate::client_protocol::malformed_packets::Raw::connect(cluster.port);
    assert_eq!(late.error(), 1053);
    busy.query_drop("INSERT INTO d.t VALUES (2)").await.unwrap();
    busy.query_drop("COMMIT").await.unwrap();
    ctl_ok(&cluster, &["proxy", "drain", &incarnation, "--undo"]);
    let until = std::time::Instant::now() + DEADLINE;
    let rows: Vec<u32> = loop {
        if !get(cluster.admin, "/readyz").contains("drained") {
            break connect(cluster.port)
                .await
                .query("SELECT id FROM d.t")
                .await
                .unwrap();
        }
        assert!(
            std::time::Instant::now() < until,
            "the proxy is still drained"
        );
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    };
    assert_eq!(rows, [1, 2]);
    drop((busy, idle));
    let fence = ["proxy", "fence", &incarnation, "--yes"];
    ctl_ok(&cluster, &fence);
    refused(&cluster, &fence, "does not exist");
    cluster.stop();
}

#[tokio::test]
async fn shard_joins_a_running_cluster_and_inspect_reports_drift() {
    let cluster = Cluster::start("grow", 1, &[]);
    let ctl = &cluster;
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE grow").await.unwrap();
    c.query_drop("USE grow").await.unwrap();
    c.query_drop("CREATE TABLE r (id INT) SHARD BY REFERENCE")
        .await
        .unwrap();
    let other = Cluster::start("taken-over", 1, &[]);
    let port = other.shard_port.to_string();
    let add = ["shard", "add", "s2", "127.0.0.1", "--port", &port];
    let forced = [&add[..], &["--force"]].concat();
    refused(ctl, &forced, "reference table grow.r has no primary key");
    c.query_drop("DROP TABLE r").await.unwrap();
    let unreachable = ["shard", "add", "s2", "127.0.0.1", "--port", "9"];
    refused(ctl, &unreachable, "cannot be reached");
    let mut server = connect(other.shard_port).await;
    server.query_drop("CREATE DATABASE grow").await.unwrap();
    server
        .query_drop("CREATE TABLE grow.old (id INT)")
        .await
        .unwrap();
    refused(ctl, &add, "grow.old");
    server.query_drop("DROP DATABASE grow").await.unwrap();
    // The server belongs to another cluster, whose proxy would lose its accounts on it.
    refused(ctl, &add, "belongs to another Shardwright cluster");
    ctl_ok(ctl, &[&forced[..], &["--dry-run"]].concat());
    assert_eq!(json(ctl, &["shard", "list"]).as_array().unwrap().len(), 1);
    ctl_ok(ctl, &forced);
    // New tables use the new shard, which the running proxy has picked up.
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5)")
        .await
        .unwrap();
    let count: Option<u32> = server
        .query_first("SELECT COUNT(*) FROM grow.t")
        .await
        .unwrap();
    assert!((1..5).contains(&count.unwrap()), "{count:?}");
    let rows: Vec<u32> = c.query("SELECT id FROM t").await.unwrap();
    assert_eq!(rows.len(), 5);

    let findings = |report: &Value| {
        let list = report["findings"].as_array().unwrap().clone();
        let bad = list.into_iter().filter(|f| f["severity"] == "critical");
        bad.map(|f| format!("{}: {}", f["subject"], f["text"]))
            .collect::<Vec<_>>()
    };
    assert_eq!(findings(&json(ctl, &["inspect"])), Vec::<String>::new());
    server
        .query_drop("ALTER TABLE grow.t ADD COLUMN w INT")
        .await
        .unwrap();
    let drift = findings(&json(ctl, &["inspect"]));
    assert_eq!(drift.len(), 1, "{drift:?}");
    assert!(
        drift[0].contains("grow.t on s2") && drift[0].contains("column w"),
        "{drift:?}"
    );
    let (code, page) = shardctl(ctl, &["inspect", "--markdown"]);
    assert!(
        code == 20 && page.starts_with("# Shardwright: critical"),
        "{code}: {page}"
    );
    c.query_drop("DROP DATABASE grow").await.unwrap();
    drop((c, server));
    cluster.stop();
}

#[tokio::test]
async fn proxy_detects_schema_drift_in_the_background() {
    let servers = crate::harness::configured::servers_of(xa_cluster(), 1);
    let port = servers[0].port;
    let users = crate::security::logins::users();
    let often = [("SHARDWRIGHT_ADMIN__DRIFT_CHECK_S", "1")];
    let own = crate::harness::configured::ProxyProcess::start_with_env(
        "drifts", &servers, &users, &often,
    );
    let mut c =
        crate::harness::cluster::connect_as(own.port, "both", crate::security::logins::PASSWORD)
            .await;
    c.query_drop("CREATE DATABASE drifts").await.unwrap();
    c.query_drop("CREATE TABLE drifts.t (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    let wait_for = async |line: &str| {
        eventually(&format!("the metrics contain {line}"), async || {
            get(own.admin, "/metrics").contains(line)
        })
        .await;
    };
    // A DDL job on another table stays open for the whole test.
    c.query_drop("CREATE TABLE drifts.u (a INT)").await.unwrap();
    let mut blocker = connect(port).await;
    let lock = "LOCK TABLES drifts.u READ";
    blocker.query_drop(lock).await.unwrap();
    let waiting = tokio::spawn(async move {
        let alter = "ALTER TABLE drifts.u ADD b INT";
        c.query_drop(alter).await.map(|()| c)
    });
    wait_for("\nshardwright_jobs 1\n").await;
    let mut server = connect(port).await;
    server
        .query_drop("ALTER TABLE drifts.t CHANGE id ident INT")
        .await
        .unwrap();
    wait_for("\nshardwright_schema_drift 1\n").await;
    server
        .query_drop("ALTER TABLE drifts.t CHANGE ident id INT")
        .await
        .unwrap();
    wait_for("\nshardwright_schema_drift 0\n").await;
    blocker.query_drop("UNLOCK TABLES").await.unwrap();
    let mut c = waiting.await.unwrap().unwrap();
    c.query_drop("DROP DATABASE drifts").await.unwrap();
}

#[test]
fn closed_stdout_is_not_an_error() {
    let endpoint = format!("127.0.0.1:{}", ctl_cluster().admin);
    let mut child = Command::new(crate::harness::binaries::shardctl())
        .args(["--endpoint", &endpoint, "settings", "list"])
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let out = child.wait_with_output().unwrap();
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert_eq!(stderr, "");
}

#[tokio::test]
async fn server_whose_owner_cannot_be_read_is_not_added() {
    let [cluster, other] = ["unverified", "unverified-other"].map(|n| Cluster::start(n, 1, &[]));
    let mut server = connect(other.shard_port).await;
    let damage = "ALTER TABLE shardwright_sys.owner RENAME COLUMN cluster TO damaged";
    server.query_drop(damage).await.unwrap();
    let port = other.shard_port.to_string();
    let add = ["shard", "add", "s2", "127.0.0.1", "--port", &port];
    refused(&cluster, &add, "cannot verify the server's owner");
    cluster.stop();
    other.stop();
}

#[tokio::test]
async fn proxy_is_not_fenced_while_a_killed_connection_still_commits() {
    let cluster = Cluster::start("unkillable", 1, &[]);
    let port = cluster.shard_port;
    let user = "root";
    let password = "";
    let root = crate::distributed_txn::undo::fixture::Account {
        port,
        user,
        password,
    };
    let mut server = root.connect().await;
    let manager = shard::account::ManagementConn::connect(&root.login()).await;
    let mut manager = manager.unwrap();
    let name = shard::account::AccountName::own(9999);
    manager.create(name, "p").await.unwrap();
    let setup = format!("CREATE DATABASE d; CREATE TABLE d.t (a INT); GRANT ALL ON d.* TO {name}");
    server.query_drop(setup).await.unwrap();
    let mut writer = crate::harness::cluster::connect_as(port, &name.to_string(), "p").await;
    // KILL does not interrupt the wait for a group commit.
    let stall = "SET GLOBAL binlog_commit_wait_count = 1000, binlog_commit_wait_usec = 60000000";
    server.query_drop(stall).await.unwrap();
    let writing =
        tokio::spawn(async move { writer.query_drop("INSERT INTO d.t VALUES (1)").await });
    let commits = format!(
        "SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = '{name}' AND STATE = 'Commit'"
    );
    let stalled = async { while server.query::<u8, _>(&commits).await.unwrap().is_empty() {} };
    let waited = tokio::time::timeout(crate::harness::wait::DEADLINE, stalled).await;
    waited.unwrap();
    assert!(!manager.end(name.incarnation).await.unwrap());
    assert!(manager.list().await.unwrap().contains(&name));
    let release = "SET GLOBAL binlog_commit_wait_count = 1; INSERT INTO d.t VALUES (2)";
    server.query_drop(release).await.unwrap();
    let _ = writing.await.unwrap();
    cluster.stop();
}
