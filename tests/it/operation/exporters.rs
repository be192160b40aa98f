//! Integrations: alerts by webhook and email, traces to a collector, metrics to a real Prometheus, the audit
//! log, and token login to the dashboard.

use crate::client_protocol::malformed_packets::{Raw, TRACEPARENT};
use crate::harness::cluster::{connect_as, shared, try_connect, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::meta_node::MetaNodes;
use crate::harness::ports::free_port;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::{DEADLINE, within_deadline};
use crate::operation::admin_api::{cookie_of, csrf_token, form, get, http};
use crate::operation::shardctl::{ctl_ok, refused};
use crate::security::logins::PASSWORD;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};
use wire::caps::*;

/// Starts an HTTP server. Returns its URL and a channel with the JSON body of each request.
fn http_receiver() -> (String, Receiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (sender, bodies) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = Vec::new();
            let body = loop {
                let mut part = [0; 65_536];
                let n = stream.read(&mut part).unwrap();
                request.extend_from_slice(&part[..n]);
                let text = String::from_utf8_lossy(&request);
                let Some((head, body)) = text.split_once("\r\n\r\n") else {
                    continue;
                };
                let head = head.to_lowercase();
                let length = head.split("content-length: ").nth(1).unwrap();
                let length: usize = length.lines().next().unwrap().parse().unwrap();
                if body.len() >= length || n == 0 {
                    break serde_json::from_str(body).unwrap();
                }
            };
            let response = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            stream.write_all(response.as_bytes()).unwrap();
            if sender.send(body).is_err() {
                return;
            }
        }
    });
    (url, bodies)
}

fn proxy(name: &str, settings: &[(&str, &str)]) -> ProxyProcess {
    let servers = servers_of(xa_cluster(), 2);
    ProxyProcess::start_with_env(name, &servers, &crate::security::logins::users(), settings)
}

async fn client(proxy: &ProxyProcess) -> Conn {
    connect_as(proxy.port, "native", PASSWORD).await
}

#[tokio::test]
async fn webhook_is_called_when_an_alert_fires_and_resolves() {
    let (url, bodies) = http_receiver();
    let proxy = proxy(
        "alerting",
        &[
            ("SHARDWRIGHT_ALERTS__WEBHOOK", &url),
            ("SHARDWRIGHT_ALERTS__PENDING_PERIOD_S", "1"),
            ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
            ("SHARDWRIGHT_ALERTS__DISK_PERCENT", "0"),
        ],
    );
    let mut c = client(&proxy).await;
    for _ in 0..150 {
        assert!(c.query_drop("SELECT nothing").await.is_err());
    }
    let payload = bodies.recv_timeout(DEADLINE).unwrap();
    assert_eq!([&payload["version"], &payload["status"]], ["4", "firing"]);
    let alert = &payload["alerts"][0];
    assert_eq!(alert["labels"]["alertname"], "ManyErrors");
    assert!(
        alert["startsAt"].as_str().unwrap().ends_with('Z'),
        "{alert}"
    );
    for _ in 0..1_500 {
        c.query_drop("SELECT 1").await.unwrap();
    }
    let payload = bodies.recv_timeout(DEADLINE).unwrap();
    assert_eq!(payload["alerts"][0]["status"], "resolved", "{payload}");
}

/// Starts a fake SMTP server. Returns its URL and a channel with each client command, and each message as one
/// string.
fn mail_server() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    let (sender, received) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let sender = sender.clone();
            std::thread::spawn(move || serve_smtp(stream.unwrap(), &sender));
        }
    });
    (url, received)
}

fn serve_smtp(mut stream: TcpStream, received: &Sender<String>) {
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut respond = |text: &str| stream.write_all(format!("{text}\r\n").as_bytes());
    respond("220 here").unwrap();
    while let Some(Ok(line)) = lines.next() {
        let text = match line.as_str() {
            "DATA" => {
                respond("354 go on").unwrap();
                let message = lines.by_ref().map_while(Result::ok);
                let message: Vec<_> = message.take_while(|l| l != ".").collect();
                message.join("\n")
            }
            _ => line,
        };
        let reply = match text.split(' ').next().unwrap() {
            "EHLO" => "250-here\r\n250 AUTH PLAIN",
            "AUTH" => "235 welcome",
            "QUIT" => "221 bye",
            _ => "250 ok",
        };
        let _ = received.send(text);
        if respond(reply).is_err() {
            return;
        }
    }
}

/// Waits for the next email. Returns it and the SMTP commands that preceded it.
fn next_mail(received: &Receiver<String>) -> (String, Vec<String>) {
    let mut before = Vec::new();
    loop {
        let text = received.recv_timeout(DEADLINE).unwrap();
        if text.contains("Subject: ") {
            return (text, before);
        }
        before.push(text);
    }
}

#[tokio::test]
async fn alerts_are_emailed_unless_silenced() {
    let (url, received) = mail_server();
    let dir = TestDir::new("mail");
    let password = secret_file(&dir, "password", "secret\n");
    let token = secret_file(&dir, "token", "a-long-token-for-alerts");
    let email = format!(
        "{}[alerts.email]\nserver = \"{url}\"\nuser = \"alerts\"\npassword_file = \"{password}\"\n\
         from = \"db@example.com\"\nto = [\"Ann <ann@example.com>\", \"bob@example.com\"]\n",
        crate::security::logins::users()
    );
    let settings = [
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", token.as_str()),
        ("SHARDWRIGHT_ALERTS__PENDING_PERIOD_S", "1"),
        ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
        ("SHARDWRIGHT_ALERTS__DISK_PERCENT", "0"),
        ("SHARDWRIGHT_ALERTS__INSPECT_MINUTES", "0"),
    ];
    let proxy =
        ProxyProcess::start_with_env("mailing", &servers_of(xa_cluster(), 2), &email, &settings);
    let ctl = |args: &[&str]| {
        let all = [&["--token-file", &token, "alert"], args].concat();
        let (code, text) = crate::operation::shardctl::ctl_at(proxy.admin, &all);
        assert_eq!(code, 0, "{args:?}: {text}");
        text
    };
    let silence = ["silence", "--alert", "ManyErrors", "--minutes", "5"];
    ctl(&silence);
    let mut c = client(&proxy).await;
    for _ in 0..150 {
        assert!(c.query_drop("SELECT nothing").await.is_err());
    }
    let end = Instant::now() + DEADLINE;
    let list = loop {
        let list = ctl(&["list"]);
        if list.contains("silenced") {
            break list;
        }
        assert!(Instant::now() < end, "{list}");
        std::thread::sleep(Duration::from_millis(100));
    };
    std::thread::sleep(Duration::from_secs(2));
    assert!(
        received.try_recv().is_err(),
        "a silenced alert must not send email"
    );
    let number = list
        .split("SILENCE")
        .nth(1)
        .unwrap()
        .lines()
        .nth(1)
        .unwrap();
    let number = number.split_whitespace().next().unwrap();
    ctl(&["unsilence", number]);
    let (mail, before) = next_mail(&received);
    assert!(
        mail.contains("Subject: Shardwright, warning: ManyErrors on statements"),
        "{mail}"
    );
    assert!(mail.contains("% of statements fail"), "{mail}");
    // AUTH PLAIN sends the user and password separated by zero bytes.
    let auth = format!("AUTH PLAIN {}", STANDARD.encode("\0alerts\0secret"));
    assert!(before.contains(&auth), "{before:?}");
    let both = mail + &next_mail(&received).0;
    assert!(
        both.contains("ann@example.com") && both.contains("bob@example.com"),
        "{both}"
    );
}

/// The mail server accepts connections but never responds.
#[tokio::test]
async fn hanging_alert_receiver_does_not_delay_the_others() {
    let hangs = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, bodies) = http_receiver();
    let email = format!(
        "{}[alerts.email]\nserver = \"smtp://{}\"\nfrom = \"a@example.com\"\nto = [\"b@example.com\"]\n",
        crate::security::logins::users(),
        hangs.local_addr().unwrap()
    );
    let settings = [
        ("SHARDWRIGHT_ALERTS__WEBHOOK", url.as_str()),
        ("SHARDWRIGHT_ALERTS__PENDING_PERIOD_S", "1"),
        ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
        ("SHARDWRIGHT_ALERTS__DISK_PERCENT", "0"),
    ];
    let proxy =
        ProxyProcess::start_with_env("hanging", &servers_of(xa_cluster(), 2), &email, &settings);
    let mut c = client(&proxy).await;
    for _ in 0..150 {
        assert!(c.query_drop("SELECT nothing").await.is_err());
    }
    assert_eq!(bodies.recv_timeout(DEADLINE).unwrap()["status"], "firing");
    for _ in 0..1_500 {
        c.query_drop("SELECT 1").await.unwrap();
    }
    assert_eq!(bodies.recv_timeout(DEADLINE).unwrap()["status"], "resolved");
}

#[tokio::test]
async fn statements_join_the_trace_of_the_application() {
    const TRACE: &str = "5bd66ef5095369c7b0d1f8f4bd33716a";
    let (url, bodies) = http_receiver();
    let proxy = proxy("traced", &[("SHARDWRIGHT_TRACING__ENDPOINT", &url)]);
    let mut c = client(&proxy).await;
    c.query_drop("SELECT 'nobody asked'").await.unwrap();
    let sql = format!("SELECT 'secret' /*traceparent='00-{TRACE}-c532cb4098ac3dd2-01'*/");
    c.query_drop(sql).await.unwrap();
    let payload = bodies.recv_timeout(DEADLINE).unwrap();
    let spans = payload["resourceSpans"][0]["scopeSpans"][0]["spans"]
        .as_array()
        .unwrap();
    assert!(spans.iter().all(|s| s["traceId"] == TRACE), "{payload}");
    assert_eq!(spans[0]["parentSpanId"], "c532cb4098ac3dd2");
    assert!(!payload.to_string().contains("secret") && payload.to_string().contains("SELECT ?"));
    // The trace of a COMMIT has a span for each shard's step.
    for sql in [
        "CREATE DATABASE traced",
        "CREATE TABLE traced.t (id INT PRIMARY KEY) SHARD BY LIST (id) \
         (PARTITION one VALUES IN (1) ON s1, PARTITION others DEFAULT ON s2)",
        "START TRANSACTION",
        "INSERT INTO traced.t VALUES (1)",
        "INSERT INTO traced.t VALUES (2)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let sql = format!("COMMIT /*traceparent='00-{TRACE}-c532cb4098ac3dd2-01'*/");
    c.query_drop(sql).await.unwrap();
    let payload = bodies.recv_timeout(DEADLINE).unwrap().to_string();
    for span in ["s2 (prepare)", "s1 (decide)", "s2 (commit)"] {
        assert!(
            payload.contains(&format!("\"name\":\"{span}\"")),
            "{span}: {payload}"
        );
    }
    // A connection attribute attaches all statements of the connection to a trace.
    let capabilities =
        CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION | CLIENT_CONNECT_ATTRS;
    let (mut raw, response) = Raw::log_in_as(proxy.port, capabilities, 45, "native", PASSWORD);
    assert_eq!(response[0], 0, "{response:?}");
    raw.send(0, b"\x03SELECT 'of a connection'");
    let payload = bodies.recv_timeout(DEADLINE).unwrap().to_string();
    assert!(
        payload.contains(TRACEPARENT.split('-').nth(1).unwrap()),
        "{payload}"
    );
    // An unreachable collector does not block statements.
    drop(bodies);
    for _ in 0..50 {
        let sql = format!("SELECT 1 /*traceparent='00-{TRACE}-c532cb4098ac3dd2-01'*/");
        within_deadline("a traced query", c.query_drop(sql))
            .await
            .unwrap();
    }
}

#[test]
fn dashboard_requires_a_token() {
    let closed = proxy("closed", &[]);
    let page = get(closed.admin, "/");
    assert!(
        page.starts_with("HTTP/1.1 403") && page.contains("admin.token_file"),
        "{page}"
    );
    let dir = TestDir::new("page-token");
    let file = secret_file(&dir, "token", "a-long-token-for-the-pages\n");
    let proxy = proxy("opened", &[("SHARDWRIGHT_ADMIN__TOKEN_FILE", &file)]);
    let page = get(proxy.admin, "/");
    assert!(
        page.starts_with("HTTP/1.1 303") && page.contains("location: /login"),
        "{page}"
    );
    assert!(get(proxy.admin, "/live/overview").starts_with("HTTP/1.1 401"));
    let post = |path: &str, cookie: &str, body: &str| form(proxy.admin, path, cookie, body);
    assert!(post("/login", "", "token=wrong").starts_with("HTTP/1.1 401"));
    let logged_in = post("/login", "", "token=a-long-token-for-the-pages");
    assert!(
        logged_in.starts_with("HTTP/1.1 303")
            && logged_in.contains("HttpOnly")
            && logged_in.contains("SameSite=Strict"),
        "{logged_in}"
    );
    let cookie = cookie_of(proxy.admin, "a-long-token-for-the-pages");
    let with_cookie = |path: &str| {
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
        http(proxy.admin, &head)
    };
    let settings = with_cookie("/settings");
    assert!(settings.starts_with("HTTP/1.1 200"), "{settings}");
    let secret = csrf_token(&settings);
    let change = format!("secret={secret}&name=lease_ms&value=4000");
    assert!(post("/settings", "", &change).starts_with("HTTP/1.1 401"));
    assert!(post("/settings", &cookie, "name=lease_ms&value=4000").starts_with("HTTP/1.1 403"));
    assert!(post("/settings", &cookie, &change).contains("Updated lease_ms."));
    post("/logout", &cookie, &format!("secret={secret}"));
    assert!(with_cookie("/").starts_with("HTTP/1.1 303"));
}

/// Runs `promtool check metrics`, which also lints names and types.
fn check_with_promtool(page: &str) {
    let promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let Ok(mut promtool) = promtool else {
        eprintln!("NOT TESTED: promtool check metrics (promtool is not installed)");
        return;
    };
    let mut stdin = promtool.stdin.take().unwrap();
    stdin.write_all(page.as_bytes()).unwrap();
    drop(stdin);
    let checked = promtool.wait_with_output().unwrap();
    assert!(checked.status.success(), "{checked:?}\n{page}");
}

#[tokio::test]
async fn metrics_follow_the_accept_header_and_pass_promtool() {
    let mut nodes = MetaNodes::new(1, false);
    nodes.start(1).await;
    nodes.init(&[1]);
    let address = nodes.address(1).to_string();
    let node_port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    for port in [shared().admin, node_port] {
        let scrape = |accept: &str| {
            let head = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}");
            http(port, &head)
        };
        let page = scrape("text/plain;q=0.4, application/openmetrics-text;version=1.0.0;q=0.5");
        assert!(
            page.contains("type: application/openmetrics-text"),
            "{page}"
        );
        assert!(page.ends_with("# EOF\n"), "{page}");
        for page in [
            get(port, "/metrics"),
            scrape("*/*"),
            scrape("application/openmetrics-text;q=0.5, text/plain"),
        ] {
            let (head, body) = page.split_once("\r\n\r\n").unwrap();
            assert!(head.contains("type: text/plain; version=0.0.4"), "{head}");
            assert!(body.contains("\nshardwright_"), "{body}");
            assert!(!body.contains("# EOF"), "{body}");
            check_with_promtool(body);
        }
    }
}

#[test]
fn a_real_prometheus_reads_the_metrics_and_the_rules() {
    let is_available = Command::new("prometheus").arg("--version").output().is_ok();
    if !is_available {
        eprintln!(
            "NOT TESTED: Prometheus reads the metrics and the rules (prometheus is not installed)"
        );
        return;
    }
    let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/prometheus");
    let checked = Command::new("promtool")
        .args(["check", "rules", &format!("{deploy}/rules.yml")])
        .output()
        .unwrap();
    assert!(checked.status.success(), "{checked:?}");
    let dir = TestDir::new("prometheus");
    let config = std::fs::read_to_string(format!("{deploy}/prometheus.yml")).unwrap();
    let config = config.replace("127.0.0.1:8080", &format!("127.0.0.1:{}", shared().admin));
    let config = config.replace("scrape_interval: 10s", "scrape_interval: 1s");
    let config = config.replace("rules.yml", &format!("{deploy}/rules.yml"));
    std::fs::write(dir.join("prometheus.yml"), config).unwrap();
    let port = free_port();
    let mut server = Command::new("prometheus")
        .arg(format!(
            "--config.file={}",
            dir.join("prometheus.yml").display()
        ))
        .arg(format!(
            "--storage.tsdb.path={}",
            dir.join("data").display()
        ))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let fetch = |path: &str| {
        let is_available = std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        if is_available {
            get(port, path)
        } else {
            String::new()
        }
    };
    let end = Instant::now() + DEADLINE;
    let query = "/api/v1/query?query=shardwright_statement_duration_seconds_count";
    let mut found = String::new();
    let mut rules = String::new();
    while Instant::now() < end && !found.contains("\"value\"") {
        std::thread::sleep(Duration::from_millis(200));
        found = fetch(query);
        rules = fetch("/api/v1/rules");
    }
    server.kill().unwrap();
    server.wait().unwrap();
    assert!(found.contains("\"value\""), "{found}");
    assert!(rules.contains("ShardwrightShardDown"), "{rules}");
}

#[tokio::test]
async fn audit_log_tampering_is_detected() {
    let dir = TestDir::new("audit");
    let file = dir.join("audit.log");
    let name = file.to_str().unwrap();
    let proxy = proxy("audited", &[("SHARDWRIGHT_AUDIT__FILE", name)]);
    assert!(try_connect(proxy.port, "native", "wrong").await.is_err());
    let mut c = client(&proxy).await;
    c.query_drop("CREATE DATABASE audited").await.unwrap();
    let sql = "CREATE USER audited IDENTIFIED BY 'secret'";
    c.query_drop(sql).await.unwrap();
    c.query_drop("SELECT 1").await.unwrap();
    let text = || std::fs::read_to_string(&file).unwrap_or_default();
    let end = Instant::now() + DEADLINE;
    while text().lines().count() < 4 {
        assert!(Instant::now() < end, "{}", text());
        std::thread::sleep(Duration::from_millis(20));
    }
    let lines: Vec<Value> = text()
        .lines()
        .map(|l| serde_json::from_str(l).unwrap())
        .collect();
    let events: Vec<_> = lines.iter().map(|l| l["event"].as_str().unwrap()).collect();
    assert_eq!(events, ["login_refused", "login", "ddl", "account"]);
    assert_eq!(lines[0]["error"], 1045);
    assert_eq!(lines[0]["user"], "native");
    assert_eq!(lines[3]["text"], "CREATE USER audited IDENTIFIED BY ?");
    let cluster = shared();
    let verified = ctl_ok(cluster, &["audit", "verify", name]);
    assert!(verified.contains("from event 1 to 4"), "{verified}");
    std::fs::write(&file, text().replace("CREATE DATABASE", "DROP DATABASE")).unwrap();
    refused(
        cluster,
        &["audit", "verify", name],
        "line 3: the line was modified",
    );
}
