//! The proxy as seen by a service manager and a load balancer: configuration checks, probes, signals and
//! background tasks.

use crate::client_protocol::malformed_packets::Raw;
use crate::distributed_txn::atomic::testbed::{Testbed, log_in};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::{
    Cluster, cached_install_env, connect, connect_as, error_of, plain, shared,
};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::ports::{free_block, free_port};
use crate::harness::signal::signal;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use crate::operation::admin_api::get;
use crate::operation::shardctl::ctl_at;
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use wire::caps::{CLIENT_PLUGIN_AUTH, CLIENT_PROTOCOL_41, CLIENT_SECURE_CONNECTION};
use wire::packet::put_packet;

const NO_TIMEOUT: (&str, &str) = ("SHARDWRIGHT_PROXY__SHUTDOWN_TIMEOUT_S", "3600");

async fn terminate(proxy: &ProxyProcess) {
    signal("-TERM", proxy.pid());
    eventually("the proxy is not ready", async || {
        get(proxy.admin, "/readyz").starts_with("HTTP/1.1 503")
    })
    .await;
}

#[tokio::test]
async fn a_proxy_stays_ready_while_a_shard_is_down() {
    let cluster = Cluster::start("ready", 2, &[]);
    let schema = [
        "CREATE DATABASE k DEFAULT SHARD s1",
        "CREATE TABLE k.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s2)",
        "CREATE TABLE k.r (id INT PRIMARY KEY) SHARD BY REFERENCE",
        "CREATE PROCEDURE k.p() SELECT 1",
    ];
    run(&mut connect(cluster.port).await, &schema).await;
    assert!(get(cluster.admin, "/readyz/shards").starts_with("HTTP/1.1 200"));
    cluster.kill_shard("s1");
    let down = "shardwright_shard_up{shard=\"s1\"} 0";
    eventually("s1 is down", async || {
        get(cluster.admin, "/metrics").contains(down)
    })
    .await;
    assert!(get(cluster.admin, "/readyz").starts_with("HTTP/1.1 200"));
    let shards = get(cluster.admin, "/readyz/shards");
    assert!(
        shards.starts_with("HTTP/1.1 503") && shards.ends_with("not ready: shard s1 is down\n"),
        "{shards}"
    );
    // Typical driver and pool statements, in enough sessions to start on each shard.
    for _ in 0..4 {
        let mut c = connect(cluster.port).await;
        let statements = [
            "USE k",
            "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
            "SET time_zone = '+01:00', sql_mode = CONCAT(@@sql_mode, ',NO_ZERO_DATE')",
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
            "SELECT VERSION(), @@max_allowed_packet",
            "SELECT * FROM r",
            "BEGIN",
            "INSERT INTO t VALUES (1)",
            "SELECT 1",
            "ROLLBACK",
        ];
        run(&mut c, &statements).await;
        assert_eq!(c.exec_first("SELECT ? + 1", (1,)).await.unwrap(), Some(2));
        assert_eq!(error_of(&mut c, "CALL p()").await.0, 1429);
    }
    cluster.stop();
}

#[tokio::test]
async fn sessions_survive_sighup_and_sigterm_drains_transactions() {
    let mut bed = Testbed::without_relays("drain", "compensating", 2, &[]).await;
    let mut proxy = bed.proxy();
    let [first, second] = [0, 1].map(|n| format!("INSERT INTO moves VALUES ({}, 1)", bed.keys[n]));
    let mut open = log_in(proxy.port).await.unwrap();
    run(&mut open, &["BEGIN", &first]).await;
    signal("-HUP", proxy.pid());
    let mut idle = log_in(proxy.port).await.unwrap();
    let mut locker = log_in(proxy.port).await.unwrap();
    run(
        &mut locker,
        &[
            "CREATE TABLE dumped (id INT PRIMARY KEY)",
            "LOCK TABLES dumped WRITE",
        ],
    )
    .await;
    terminate(&proxy).await;
    eventually("new clients are refused", async || {
        log_in(proxy.port).await.is_none()
    })
    .await;
    assert!(idle.query_drop("DO 1").await.is_err());
    run(&mut open, &[&second, "COMMIT"]).await;
    run(
        &mut locker,
        &["INSERT INTO dumped VALUES (1)", "UNLOCK TABLES"],
    )
    .await;
    eventually("the proxy exits", async || proxy.has_exited()).await;
    assert_eq!(bed.settled().await, [[1].into(), [1].into()]);
    bed.cluster.stop();
}

#[tokio::test]
async fn draining_ends_with_its_timeout_a_second_signal_or_sigint() {
    for (timeout, signals) in [
        ((NO_TIMEOUT.0, "0"), &["-TERM"][..]),
        (NO_TIMEOUT, &["-TERM", "-TERM"]),
        (NO_TIMEOUT, &["-INT"]),
    ] {
        let mut proxy = ProxyProcess::start_with_env(
            "undrained",
            &servers_of(plain(), 1),
            &users(),
            &[timeout],
        );
        let mut open = connect_as(proxy.port, "sha2", PASSWORD).await;
        run(&mut open, &["BEGIN"]).await;
        if signals.len() > 1 {
            terminate(&proxy).await;
        }
        signal(signals[0], proxy.pid());
        eventually("the proxy exits", async || proxy.has_exited()).await;
    }
}

#[tokio::test]
async fn a_proxy_serves_new_clients_during_the_shutdown_delay() {
    let delay = [("SHARDWRIGHT_PROXY__SHUTDOWN_DELAY_S", "3600")];
    let mut proxy =
        ProxyProcess::start_with_env("delay", &servers_of(plain(), 1), &users(), &delay);
    let mut idle = connect_as(proxy.port, "native", PASSWORD).await;
    terminate(&proxy).await;
    run(
        &mut connect_as(proxy.port, "native", PASSWORD).await,
        &["DO 1"],
    )
    .await;
    run(&mut idle, &["DO 1"]).await;
    signal("-TERM", proxy.pid());
    eventually("the proxy exits", async || proxy.has_exited()).await;
}

#[tokio::test]
async fn drain_by_name_waits_for_open_transactions() {
    let dir = TestDir::new("drain-token");
    let token = dir.join("token");
    let mut file = std::fs::File::options();
    let file = file.create_new(true).write(true).mode(0o600).open(&token);
    file.unwrap().write_all(b"0123456789abcdef0123").unwrap();
    let token = token.to_str().unwrap();
    let env = [
        ("SHARDWRIGHT_PROXY__NAME", "east"),
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", token),
        ("SHARDWRIGHT_PROXY__SHUTDOWN_DELAY_S", "3600"),
    ];
    let mut proxy =
        ProxyProcess::start_with_env("by-name", &servers_of(plain(), 1), &users(), &env);
    let admin = proxy.admin;
    let ctl = |args: &str| {
        let args = Vec::from_iter(["--token-file", token].into_iter().chain(args.split(' ')));
        ctl_at(admin, &args)
    };
    let mut idle = connect_as(proxy.port, "native", PASSWORD).await;
    let capabilities = CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION;
    let (mut open, _) = Raw::log_in_as(proxy.port, capabilities, 45, "native", PASSWORD);
    open.send(0, b"\x03BEGIN");
    assert_eq!(open.read().unwrap()[0], 0);
    eventually("the proxy is registered", async || {
        ctl("proxy list").1.contains("east")
    })
    .await;
    assert!(ctl("proxy drain west").1.contains("no proxy west"));
    eventually("only the transaction is left", async || {
        let (code, text) = ctl("proxy drain east --timeout 0s");
        assert_eq!(code, 1, "{text}");
        text.contains("open sessions (1)")
    })
    .await;
    assert!(idle.ping().await.is_err());

    // A pool resets the connection after COMMIT, which must not fail. New work is refused.
    let mut packets = Vec::new();
    for sql in ["DO 1", "COMMIT", "set autocommit=1", "DO 2"] {
        put_packet(&mut packets, &mut 0, format!("\x03{sql}").as_bytes());
    }
    open.send_bytes(&packets);
    assert_eq!([(); 3].map(|()| open.read().unwrap()[0]), [0; 3]);
    assert_eq!(open.error(), 1053);
    assert_eq!(ctl("proxy drain east").0, 0);

    // A drained proxy has no reason for the shutdown delay.
    signal("-TERM", proxy.pid());
    eventually("the proxy exits", async || proxy.has_exited()).await;
}

#[tokio::test]
async fn background_tasks_report_their_last_success() {
    for task in [
        "transaction_recovery",
        "health_check",
        "shard_accounts",
        "job_runner",
    ] {
        let metric = |name: &str| {
            let page = get(shared().admin, "/metrics");
            let series = format!("shardwright_task_{name}{{task=\"{task}\"}} ");
            let value = page.lines().find_map(|line| line.strip_prefix(&series));
            value.expect(&series).parse::<u64>().unwrap()
        };
        eventually(task, async || metric("last_success_timestamp_seconds") > 0).await;
        assert_eq!(metric("restarts_total"), 0);
    }
}

#[test]
fn check_reads_the_files_that_the_configuration_names() {
    let dir = TestDir::new("check");
    let check = |more: &str| {
        let shard = "[[shards]]\nname = 's1'\nhost = 'db'\nuser = 'u'";
        let file = dir.join("proxy.toml");
        std::fs::write(&file, format!("{}\n{shard}\n{more}", users())).unwrap();
        let out = Command::new(SHARDWRIGHT)
            .args(["proxy", "--check", "--config"])
            .arg(file)
            .output()
            .unwrap();
        (out.status.code(), String::from_utf8(out.stderr).unwrap())
    };
    assert_eq!(check("").0, Some(0));
    for more in [
        "[proxy]\ntls_cert = 'absent'\ntls_key = 'absent'",
        "[admin]\ntls_cert = 'absent'\ntls_key = 'absent'",
        "[admin]\nviewer_token_file = 'absent'",
        "[meta]\nendpoints = ['127.0.0.1:1']\ntoken_file = 'absent'",
        "[alerts.email]\nserver = 'smtp://h'\nfrom = 'a@h'\nto = ['b@h']\npassword_file = 'absent'",
        "password_file = 'absent'",
        "tls_ca = 'absent'",
    ] {
        let (code, text) = check(more);
        assert!(code == Some(1) && text.contains("absent"), "{more}: {text}");
    }
    for (key, why) in [
        ("listen = '0.0.0.0:3307'", "tls_cert"),
        ("proxy_protocol_networks = ['127.0.0.1']", "tls_cert"),
        (
            "proxy_protocol_networks = ['10.0.0.0/33']",
            "such as 10.0.0.0/8",
        ),
    ] {
        assert!(check(&format!("[proxy]\n{key}")).1.contains(why), "{key}");
    }
}

#[tokio::test]
async fn the_quickstart_survives_a_closed_output() {
    let dir = TestDir::new("closed-output");
    let port = free_port();
    let quickstart = |args: &str| {
        let (_, closed) = std::io::pipe().unwrap();
        let status = Command::new(SHARDWRIGHT)
            .envs(cached_install_env())
            .args(["quickstart", "--dir"])
            .arg(&*dir)
            .args(args.split(' '))
            .stdout(closed)
            .status();
        status.unwrap().code()
    };
    let admin = free_port();
    let servers = free_block();
    let started = quickstart(&format!(
        "--detach --shards 2 --mysql-port {port} --admin-port {admin} --server-ports-from {servers}"
    ));
    let mut demo = None;
    if started == Some(0) {
        demo = connect(port)
            .await
            .query_first("SELECT COUNT(*) > 0 FROM shop.users")
            .await
            .ok()
            .flatten();
    }
    assert_eq!(
        (started, demo, quickstart("--stop")),
        (Some(0), Some(true), Some(0))
    );
}

#[test]
fn the_quickstart_stops_servers_whose_files_are_missing() {
    let cluster = Cluster::start("missing-files", 2, &[]);
    let servers = ["s1", "s2"].map(|shard| ShardProcess::of(&cluster, shard));
    // A server that is still starting has no PID file either.
    std::fs::remove_file(cluster.dir.join("shards/s1/pid")).unwrap();
    std::fs::remove_dir_all(cluster.dir.join("shards/s2")).unwrap();
    cluster.stop();
    let survivors = Vec::from_iter(servers.iter().filter(|server| server.is_alive()));
    for server in &survivors {
        signal("-9", server.pid);
    }
    assert_eq!(survivors.len(), 0);
}
