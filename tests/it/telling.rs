//! What the proxy tells others: alerts to a webhook, traces to a collector, metrics to a real Prometheus; and
//! the pages to those who have the token.

use crate::admin::{cookie_of, form, form_secret, get, http};
use crate::cluster::{connect_as, shared, try_connect};
use crate::configured::{Configured, servers_of};
use crate::folder::{Folder, secret_file};
use crate::logins::PASSWORD;
use crate::ports::free_port;
use crate::protocol::{Raw, TRACEPARENT};
use crate::shardctl::{fine, refused};
use crate::wait::{DEADLINE, within_deadline};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};
use wire::caps::*;

/// Takes requests, and gives their bodies.
fn receiver() -> (String, Receiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = format!("http://{}/", listener.local_addr().unwrap());
    let (sender, bodies) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut request) = (stream.unwrap(), Vec::new());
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
            let answer = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            stream.write_all(answer.as_bytes()).unwrap();
            if sender.send(body).is_err() {
                return;
            }
        }
    });
    (at, bodies)
}

fn proxy(name: &str, settings: &[(&str, &str)]) -> Configured {
    let servers = servers_of(shared(), 2);
    Configured::start_set(name, &servers, &crate::logins::users(), settings)
}

async fn client(proxy: &Configured) -> Conn {
    connect_as(proxy.port, "native", PASSWORD).await
}

#[tokio::test]
async fn an_alert_goes_to_a_webhook_when_it_begins_and_when_it_ends() {
    let (at, bodies) = receiver();
    let proxy = proxy(
        "alerting",
        &[
            ("SHARDWRIGHT_ALERTS__WEBHOOK", &at),
            ("SHARDWRIGHT_ALERTS__INTERVAL_S", "1"),
            ("SHARDWRIGHT_ALERTS__PATIENCE_S", "1"),
            ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
        ],
    );
    let mut c = client(&proxy).await;
    for _ in 0..150 {
        assert!(c.query_drop("SELECT nothing").await.is_err());
    }
    let told = bodies.recv_timeout(DEADLINE).unwrap();
    assert_eq!([&told["version"], &told["status"]], ["4", "firing"]);
    let alert = &told["alerts"][0];
    assert_eq!(alert["labels"]["alertname"], "ManyErrors");
    assert!(
        alert["startsAt"].as_str().unwrap().ends_with('Z'),
        "{alert}"
    );
    for _ in 0..1_500 {
        c.query_drop("SELECT 1").await.unwrap();
    }
    let told = bodies.recv_timeout(DEADLINE).unwrap();
    assert_eq!(told["alerts"][0]["status"], "resolved", "{told}");
}

/// Takes mail as a server does, and gives what clients say, a message in one piece.
fn mail_server() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = format!("smtp://{}", listener.local_addr().unwrap());
    let (sender, said) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let sender = sender.clone();
            std::thread::spawn(move || take_mail(stream.unwrap(), &sender));
        }
    });
    (at, said)
}

fn take_mail(mut stream: TcpStream, said: &Sender<String>) {
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut answer = |text: &str| stream.write_all(format!("{text}\r\n").as_bytes());
    answer("220 here").unwrap();
    while let Some(Ok(line)) = lines.next() {
        let text = match line.as_str() {
            "DATA" => {
                answer("354 go on").unwrap();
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
        let _ = said.send(text);
        if answer(reply).is_err() {
            return;
        }
    }
}

/// The next message; also what was said before it.
fn next_mail(said: &Receiver<String>) -> (String, Vec<String>) {
    let mut before = Vec::new();
    loop {
        let text = said.recv_timeout(DEADLINE).unwrap();
        if text.contains("Subject: ") {
            return (text, before);
        }
        before.push(text);
    }
}

#[tokio::test]
async fn people_get_mail_and_are_left_alone_during_planned_work() {
    let (at, said) = mail_server();
    let dir = Folder::new("mail");
    let password = secret_file(&dir, "password", "secret\n");
    let token = secret_file(&dir, "token", "a-long-token-for-alerts");
    let email = format!(
        "{}[alerts.email]\nserver = \"{at}\"\nuser = \"alerts\"\npassword_file = \"{password}\"\n\
         from = \"db@example.com\"\nto = [\"Ann <ann@example.com>\", \"bob@example.com\"]\n",
        crate::logins::users()
    );
    let settings = [
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", token.as_str()),
        ("SHARDWRIGHT_ALERTS__INTERVAL_S", "1"),
        ("SHARDWRIGHT_ALERTS__PATIENCE_S", "1"),
        ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
        ("SHARDWRIGHT_ALERTS__INSPECT_MINUTES", "0"),
    ];
    let proxy = Configured::start_set("mailing", &servers_of(shared(), 2), &email, &settings);
    let ctl = |args: &[&str]| {
        let all = [&["--token-file", &token, "alert"], args].concat();
        let (code, text) = crate::shardctl::at(proxy.admin, &all);
        assert_eq!(code, 0, "{args:?}: {text}");
        text
    };
    let of_errors = ["silence", "--alert", "ManyErrors", "--minutes", "5"];
    ctl(&of_errors);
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
    assert!(said.try_recv().is_err(), "nobody wants to hear of it");
    let number = list
        .split("SILENCE")
        .nth(1)
        .unwrap()
        .lines()
        .nth(1)
        .unwrap();
    let number = number.split_whitespace().next().unwrap();
    ctl(&["hear", number]);
    let (mail, before) = next_mail(&said);
    assert!(
        mail.contains("Subject: Shardwright, warning: ManyErrors of statements"),
        "{mail}"
    );
    assert!(mail.contains("% of them fail"), "{mail}");
    // As the mail server knows it: user and password, apart by zero bytes.
    let known = format!("AUTH PLAIN {}", STANDARD.encode("\0alerts\0secret"));
    assert!(before.contains(&known), "{before:?}");
    let both = mail + &next_mail(&said).0;
    assert!(
        both.contains("ann@example.com") && both.contains("bob@example.com"),
        "{both}"
    );
}

/// A mail server that accepts connections and says nothing.
#[tokio::test]
async fn a_receiver_that_hangs_keeps_nobody_else_waiting() {
    let hangs = TcpListener::bind("127.0.0.1:0").unwrap();
    let (at, bodies) = receiver();
    let email = format!(
        "{}[alerts.email]\nserver = \"smtp://{}\"\nfrom = \"a@example.com\"\nto = [\"b@example.com\"]\n",
        crate::logins::users(),
        hangs.local_addr().unwrap()
    );
    let settings = [
        ("SHARDWRIGHT_ALERTS__WEBHOOK", at.as_str()),
        ("SHARDWRIGHT_ALERTS__INTERVAL_S", "1"),
        ("SHARDWRIGHT_ALERTS__PATIENCE_S", "1"),
        ("SHARDWRIGHT_ALERTS__ERROR_PERCENT", "20"),
    ];
    let proxy = Configured::start_set("hanging", &servers_of(shared(), 2), &email, &settings);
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
async fn a_statement_is_a_part_of_its_applications_trace() {
    const TRACE: &str = "5bd66ef5095369c7b0d1f8f4bd33716a";
    let (at, bodies) = receiver();
    let proxy = proxy("traced", &[("SHARDWRIGHT_TRACING__ENDPOINT", &at)]);
    let mut c = client(&proxy).await;
    c.query_drop("SELECT 'nobody asked'").await.unwrap();
    let sql = format!("SELECT 'secret' /*traceparent='00-{TRACE}-c532cb4098ac3dd2-01'*/");
    c.query_drop(sql).await.unwrap();
    let told = bodies.recv_timeout(DEADLINE).unwrap();
    let spans = told["resourceSpans"][0]["scopeSpans"][0]["spans"]
        .as_array()
        .unwrap();
    assert!(spans.iter().all(|s| s["traceId"] == TRACE), "{told}");
    assert_eq!(spans[0]["parentSpanId"], "c532cb4098ac3dd2");
    assert!(!told.to_string().contains("secret") && told.to_string().contains("SELECT ?"));
    // Each shard's part in a commit is to be seen.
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
    let told = bodies.recv_timeout(DEADLINE).unwrap().to_string();
    for span in ["s2 (prepare)", "s1 (decide)", "s2 (commit)"] {
        assert!(
            told.contains(&format!("\"name\":\"{span}\"")),
            "{span}: {told}"
        );
    }
    // A connection can be a part of a trace as a whole.
    let capabilities =
        CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION | CLIENT_CONNECT_ATTRS;
    let who = ("native", PASSWORD);
    let (mut raw, answer) = Raw::log_in_as(proxy.port, capabilities, 45, who);
    assert_eq!(answer[0], 0, "{answer:?}");
    raw.send(0, b"\x03SELECT 'of a connection'");
    let told = bodies.recv_timeout(DEADLINE).unwrap().to_string();
    assert!(
        told.contains(TRACEPARENT.split('-').nth(1).unwrap()),
        "{told}"
    );
    // A collector that is gone stops nothing.
    drop(bodies);
    for _ in 0..50 {
        let sql = format!("SELECT 1 /*traceparent='00-{TRACE}-c532cb4098ac3dd2-01'*/");
        within_deadline("a traced query", c.query_drop(sql))
            .await
            .unwrap();
    }
}

#[test]
fn the_pages_are_for_those_who_have_the_token() {
    let closed = proxy("closed", &[]);
    let page = get(closed.admin, "/");
    assert!(
        page.starts_with("HTTP/1.1 403") && page.contains("admin.token_file"),
        "{page}"
    );
    let dir = Folder::new("page-token");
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
    let entered = post("/login", "", "token=a-long-token-for-the-pages");
    assert!(
        entered.starts_with("HTTP/1.1 303")
            && entered.contains("HttpOnly")
            && entered.contains("SameSite=Strict"),
        "{entered}"
    );
    let cookie = cookie_of(proxy.admin, "a-long-token-for-the-pages");
    let with_cookie = |path: &str| {
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
        http(proxy.admin, &head)
    };
    let settings = with_cookie("/settings");
    assert!(settings.starts_with("HTTP/1.1 200"), "{settings}");
    let secret = form_secret(&settings);
    let change = format!("secret={secret}&name=lease_ms&value=4000");
    assert!(post("/settings", "", &change).starts_with("HTTP/1.1 401"));
    assert!(post("/settings", &cookie, "name=lease_ms&value=4000").starts_with("HTTP/1.1 403"));
    assert!(post("/settings", &cookie, &change).contains("lease_ms is changed"));
    post("/logout", &cookie, &format!("secret={secret}"));
    assert!(with_cookie("/").starts_with("HTTP/1.1 303"));
}

#[test]
fn a_real_prometheus_reads_the_metrics_and_the_rules() {
    let there = Command::new("prometheus").arg("--version").output().is_ok();
    if !there {
        eprintln!(
            "NOT TESTED: Prometheus reads the metrics and the rules (prometheus is not there)"
        );
        return;
    }
    let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/prometheus");
    let checked = Command::new("promtool")
        .args(["check", "rules", &format!("{deploy}/rules.yml")])
        .output()
        .unwrap();
    assert!(checked.status.success(), "{checked:?}");
    let dir = Folder::new("prometheus");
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
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let ask = |path: &str| {
        let there = std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        if there {
            get(port, path)
        } else {
            String::new()
        }
    };
    let end = Instant::now() + DEADLINE;
    let query = "/api/v1/query?query=shardwright_statement_duration_seconds_count";
    let (mut found, mut rules) = (String::new(), String::new());
    while Instant::now() < end && !found.contains("\"value\"") {
        std::thread::sleep(Duration::from_millis(200));
        found = ask(query);
        rules = ask("/api/v1/rules");
    }
    server.kill().unwrap();
    server.wait().unwrap();
    assert!(found.contains("\"value\""), "{found}");
    assert!(rules.contains("ShardwrightShardDown"), "{rules}");
}

#[tokio::test]
async fn whoever_changes_the_audit_log_is_found() {
    let dir = Folder::new("audit");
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
    assert_eq!(events, ["login_refused", "login", "structure", "account"]);
    assert_eq!(lines[0]["error"], 1045);
    assert_eq!(lines[3]["text"], "CREATE USER audited IDENTIFIED BY ?");
    let cluster = shared();
    let verified = fine(cluster, &["audit", "verify", name]);
    assert!(verified.contains("up to event 4"), "{verified}");
    std::fs::write(&file, text().replace("CREATE DATABASE", "DROP DATABASE")).unwrap();
    refused(
        cluster,
        &["audit", "verify", name],
        "line 3: it was changed",
    );
}
