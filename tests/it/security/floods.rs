//! One client that sends many requests takes nothing from the others.

use super::logins::{PASSWORD, users};
use crate::harness::cluster::{connect_as, xa_cluster};
use crate::harness::configured::{Netns, ProxyProcess, servers_of};
use crate::harness::meta_node::{MetaNodes, ctl_in};
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::{DEADLINE, eventually, within_deadline};
use catalog::state::AuditRecord;
use catalog::{Change, ChangeResult, State};
use meta_client::request::proposal;
use mysql_async::prelude::Queryable;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

const ONE_WORKER: (&str, &str) = ("SHARDWRIGHT_PROXY__WORKERS", "1");

/// Connects to the admin port and sends `text`.
fn send(proxy: &ProxyProcess, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", proxy.admin)).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn assert_status_ok(stream: &mut TcpStream) {
    let mut status = [0; 12];
    stream.read_exact(&mut status).unwrap();
    assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 200");
}

/// Asserts that the probes and a SQL client get responses, and that the proxy has never used 1 GiB.
async fn assert_serves_others(proxy: &ProxyProcess) {
    let began = Instant::now();
    for path in ["/healthz", "/readyz"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        assert_status_ok(&mut send(proxy, &request));
    }
    let query = async {
        let mut other = connect_as(proxy.port, "native", PASSWORD).await;
        other.query_drop("SELECT 1").await.unwrap();
    };
    within_deadline("another client", query).await;
    let status = std::fs::read_to_string(format!("/proc/{}/status", proxy.pid())).unwrap();
    let peak = status.split("VmHWM:").nth(1).unwrap();
    let peak_kib: u64 = peak.split_whitespace().next().unwrap().parse().unwrap();
    println!(
        "served in {:?}; peak memory {peak_kib} KiB",
        began.elapsed()
    );
    assert!(peak_kib < 1 << 20, "{peak_kib} KiB");
}

#[tokio::test]
async fn slow_requests_block_neither_probes_nor_administrators() {
    const TOKEN: &str = "a-token-for-the-flood";
    let dir = TestDir::new("slow-requests-token");
    let token_file = secret_file(&dir, "token", TOKEN);
    let settings = [
        ONE_WORKER,
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", token_file.as_str()),
        ("SHARDWRIGHT_ADMIN__CONNECTIONS_MAX", "256"),
        // As if the clients sent one more byte before each timeout.
        ("SHARDWRIGHT_PROXY__HANDSHAKE_TIMEOUT_MS", "3600000"),
    ];
    let servers = servers_of(xa_cluster(), 1);
    let proxy = ProxyProcess::start_with_env("slow-requests", &servers, &users(), &settings);
    connect_as(proxy.port, "native", PASSWORD).await;
    let head =
        format!("GET /v1/version HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {TOKEN}\r\n");
    let mut administrator = send(&proxy, &format!("{head}\r\n"));
    assert_status_ok(&mut administrator);

    let incomplete = [
        "",
        "GET /healthz HTTP/1.1\r\nHost: loc",
        "POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n\r\ntoken=",
    ];
    let requests = incomplete.into_iter().cycle().take(300);
    let mut slow = Vec::from_iter(requests.map(|text| send(&proxy, text)));
    assert_serves_others(&proxy).await;
    assert_eq!(slow[0].read_to_end(&mut Vec::new()).unwrap(), 0);

    write!(administrator, "{head}Connection: close\r\n\r\n").unwrap();
    let mut rest = String::new();
    administrator.read_to_string(&mut rest).unwrap();
    assert!(rest.contains("HTTP/1.1 200"), "{rest}");
}

/// Starts a metadata node whose audit log is full: one record of ann, and then those of eve. Running that
/// many statements would take too long.
async fn node_with_full_audit_log() -> MetaNodes {
    let mut nodes = MetaNodes::new(1, false);
    nodes.start(1).await;
    nodes.init(&[1]);
    let record = |number: u64| AuditRecord {
        number,
        at_ms: 0,
        who: if number == 1 { "ann" } else { "eve" }.to_string(),
        what: "changed".to_string(),
        epoch: 0,
    };
    let state = State {
        changes: 10_000,
        audit: (1..=10_000).map(record).collect(),
        ..State::default()
    };
    let import = proposal("test", Change::Import(state.into()), None).unwrap();
    let http = nodes.http();
    eventually("the state is imported", async || {
        let result = http
            .submit(
                nodes.address(1),
                &import,
                meta_client::http::Forwarding::Allowed,
                DEADLINE,
            )
            .await;
        matches!(result, Ok(ChangeResult::Done { .. }))
    })
    .await;
    nodes
}

#[tokio::test]
async fn a_user_neither_flushes_the_audit_log_nor_fills_the_disk() {
    let nodes = node_with_full_audit_log().await;
    let dir = nodes.dir.display();
    let meta = format!(
        "endpoints = ['{}']\ntoken_file = '{dir}/cluster.token'\ndir = '{dir}/proxy'\n",
        nodes.address(1)
    );
    let sections = format!(
        "{}[audit]\nfile = '{dir}/audit.log'\nfile_bytes_max = 1000\n",
        users()
    );
    let servers = servers_of(xa_cluster(), 1);
    let proxy = ProxyProcess::start_at(
        &Netns::LOCAL,
        "audit-flood",
        &servers,
        &sections,
        &meta,
        &[ONE_WORKER],
    );
    let mut superuser = connect_as(proxy.port, "native", PASSWORD).await;
    superuser
        .query_drop("CREATE USER eve IDENTIFIED BY 'p'")
        .await
        .unwrap();
    let mut eve = connect_as(proxy.port, "eve", "p").await;
    let flood = async {
        for _ in 0..10 {
            eve.query_drop("SET PASSWORD = PASSWORD('p')")
                .await
                .unwrap();
        }
    };
    tokio::join!(flood, assert_serves_others(&proxy));

    let http = nodes.http();
    let state: State = http
        .get(nodes.address(1), "/v1/state", DEADLINE)
        .await
        .unwrap();
    assert_eq!(state.audit.len(), 10_000);
    assert_eq!(state.audit[0].who, "ann");
    let is_new = |record: &&AuditRecord| record.who == "eve" && record.number > 10_000;
    assert_eq!(state.audit.iter().filter(is_new).count(), 10);

    let read = |name: &str| std::fs::read_to_string(nodes.dir.join(name));
    eventually(
        "the rotated file and the new one form a chain",
        async || {
            let (Ok(previous), Ok(current)) = (read("audit.log.1"), read("audit.log")) else {
                return false;
            };
            std::fs::write(nodes.dir.join("both"), previous + &current).unwrap();
            ctl_in(&nodes.dir, "audit verify both").0 == 0
        },
    )
    .await;
}
