//! Personal logins for `shardctl` and the dashboard.

use super::admin_roles::with_roles;
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::admin_api::{csrf_token, form, http, send};
use crate::operation::shardctl::ctl_at;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

const PASSWORD: &str = "correct-horse:battery";
const SETTING: [&str; 4] = ["settings", "set", "failover_interval_s", "301"];

/// A proxy with tokens, and a file that holds [`PASSWORD`].
struct AdminPortBed {
    proxy: ProxyProcess,
    token: String,
    password: String,
    dir: TestDir,
}

impl AdminPortBed {
    fn with(name: &str, administrators: &[(&str, &str)]) -> Self {
        let dir = TestDir::new(name);
        let (proxy, mut tokens) = with_roles(name, &dir);
        let bed = Self {
            proxy,
            token: tokens.remove(0),
            password: secret_file(&dir, "password", &format!("{PASSWORD}\n")),
            dir,
        };
        for (name, role) in administrators {
            bed.by_token(&[
                "admin",
                "add",
                name,
                "--role",
                role,
                "--password-file",
                &bed.password,
            ]);
        }
        bed
    }

    fn by_token(&self, args: &[&str]) -> String {
        let args = [&["--token-file", &self.token], args].concat();
        let (code, text) = ctl_at(self.proxy.admin, &args);
        assert_eq!(code, 0, "{args:?}: {text}");
        text
    }

    /// Runs shardctl as `name`, and asserts its exit code and a part of its output.
    fn by(&self, name: &str, args: &[&str], expected: i32, part: &str) {
        let login = ["--user", name, "--password-file", &self.password];
        let (code, text) = ctl_at(self.proxy.admin, &[&login, args].concat());
        assert!(
            code == expected && text.contains(part),
            "{name} {args:?}: {code}: {text}"
        );
    }

    fn last_change_by(&self) -> String {
        let audit = self.by_token(&["audit", "--output", "json"]);
        let audit: Vec<Value> = serde_json::from_str(&audit).unwrap();
        let is_setting = |a: &&Value| a["what"].as_str().unwrap().contains(SETTING[2]);
        audit.iter().find(is_setting).unwrap()["who"]
            .as_str()
            .unwrap()
            .into()
    }

    /// Waits until the proxy's audit log has an event of a user at a loopback address.
    async fn assert_audited(&self, event: &str, user: &str) {
        let line = format!(r#""event":"{event}","user":"{user}","host":"127.0.0.1:"#);
        let text = || std::fs::read_to_string(self.dir.join("audit.log")).unwrap();
        let what = format!("the audit log has {line}");
        eventually(&what, async || text().contains(&line)).await;
    }

    /// Sends a command to the API with the admin token, and returns the response.
    fn post(&self, command: &str) -> String {
        let token = std::fs::read_to_string(&self.token).unwrap();
        let body = format!(r#"{{"command": {command}}}"#);
        let request = format!(
            "POST /v1/commands HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            token.trim(),
            body.len()
        );
        send(self.proxy.admin, &request)
    }

    fn log_in(&self, name: &str, password: &str) -> String {
        form(
            self.proxy.admin,
            "/login",
            "",
            &format!("name={name}&password={password}"),
        )
    }

    fn cookie(&self, name: &str) -> String {
        let response = self.log_in(name, PASSWORD);
        let cookie = response.split("set-cookie: ").nth(1).expect(&response);
        cookie.split(';').next().unwrap().to_string()
    }

    fn page(&self, path: &str, cookie: &str) -> String {
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
        http(self.proxy.admin, &head)
    }
}

#[tokio::test]
async fn shardctl_acts_as_the_authenticated_person() {
    let bed = AdminPortBed::with("people", &[("ann", "admin"), ("bob", "viewer")]);
    bed.by("bob", &["admin", "list"], 0, "ann");
    bed.by("bob", &SETTING, 1, "requires the role admin");
    let promote = ["admin", "set", "bob", "--role", "admin"];
    bed.by("bob", &promote, 1, "requires the role admin");
    bed.by("nobody", &["shard", "list"], 1, "password is wrong");
    bed.assert_audited("admin_login_refused", "nobody").await;
    bed.by("ann", &SETTING, 0, "");
    assert_eq!(bed.last_change_by(), "administrator ann");

    // The name that a client gives for itself never stands alone.
    let shardctl = |login: &[&str]| {
        let mut command = Command::new(crate::harness::binaries::shardctl());
        command.args(["--endpoint", &format!("127.0.0.1:{}", bed.proxy.admin)]);
        command
            .env("USER", "bob")
            .env("SHARDWRIGHT_PASSWORD", PASSWORD);
        let out = command.args(login).args(SETTING).output().unwrap();
        assert!(out.status.success(), "{out:?}");
        bed.last_change_by()
    };
    assert_eq!(shardctl(&["--token-file", &bed.token]), "admin token (bob)");
    assert_eq!(shardctl(&["--user", "ann"]), "administrator ann");

    let listed = bed.by_token(&["admin", "list", "--output", "json"]);
    let expected = r#"[{"name": "ann", "role": "admin"}, {"name": "bob", "role": "viewer"}]"#;
    let parse = |text| serde_json::from_str::<Value>(text).unwrap();
    assert_eq!(parse(&listed), parse(expected));
    assert!(
        !bed.by_token(&["audit", "--output", "json"])
            .contains("pbkdf2")
    );

    let short = secret_file(&bed.dir, "short", "secret");
    let change = ["admin", "password", "bob", "--password-file", &short];
    bed.by("bob", &change, 1, "at least 12 characters");
    // The API cannot be given a short password either, nor its hash.
    let hash_of_x = "f8d59b2b78d9a4bd652514abcb74d3148b1ce24f400927b08cff47ca7e86e79f";
    let verifier = format!("pbkdf2-sha256$100000${}${hash_of_x}", "0".repeat(32));
    let add = |field: &str| {
        bed.post(&format!(
            r#"{{"add_administrator": {{"name": "eve", "role": "admin", {field}}}}}"#
        ))
    };
    let response = add(&format!(r#""verifier": "{verifier}""#));
    assert!(response.starts_with("HTTP/1.1 4"), "{response}");
    let response = add(r#""password": "x""#);
    assert!(response.contains("at least 12 characters"), "{response}");
    let change = |name| ["admin", "password", name, "--generate"];
    bed.by("bob", &change("ann"), 1, "requires the role admin");
    bed.by("bob", &change("bob"), 0, "Generated password");
    bed.by("bob", &["shard", "list"], 1, "password is wrong");
}

#[tokio::test]
async fn changes_apply_to_open_dashboard_sessions() {
    let bed = AdminPortBed::with("sessions", &[("ann", "admin")]);
    let cookie = bed.cookie("ann");
    bed.assert_audited("admin_login", "ann").await;
    let page = bed.page("/settings", &cookie);
    assert!(page.contains("Log out ann"), "{page}");
    let fields = format!("secret={}&name={}&value=5", csrf_token(&page), SETTING[2]);
    let change = || form(bed.proxy.admin, "/settings", &cookie, &fields);
    assert!(change().starts_with("HTTP/1.1 200"));
    assert_eq!(bed.last_change_by(), "administrator ann");
    bed.by_token(&["admin", "set", "ann", "--role", "operator"]);
    assert!(change().starts_with("HTTP/1.1 403"));

    let mut live = TcpStream::connect(("127.0.0.1", bed.proxy.admin)).unwrap();
    live.set_read_timeout(Some(DEADLINE)).unwrap();
    let head = format!("GET /live/running HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
    write!(live, "{head}\r\nConnection: close\r\n\r\n").unwrap();
    let mut updates = BufReader::new(live).lines().map(Result::unwrap);
    assert!(updates.any(|line| line.starts_with("data:")));
    bed.by_token(&["admin", "drop", "ann", "--yes"]);
    let end = Instant::now() + DEADLINE;
    updates.for_each(|_| assert!(Instant::now() < end, "the live page is still updated"));
    // A new administrator of the same name does not inherit the session.
    bed.by_token(&[
        "admin",
        "add",
        "ann",
        "--role",
        "admin",
        "--password-file",
        &bed.password,
    ]);
    assert!(bed.page("/", &cookie).starts_with("HTTP/1.1 303"));
}

#[tokio::test]
async fn concurrent_guesses_are_throttled() {
    let bed = AdminPortBed::with("guesses", &[("ann", "admin")]);
    let mut statuses = std::thread::scope(|scope| {
        let guess = || scope.spawn(|| bed.log_in("ann", "wrong")[9..12].to_string());
        let guesses = Vec::from_iter(std::iter::repeat_with(guess).take(8));
        Vec::from_iter(guesses.into_iter().map(|g| g.join().unwrap()))
    });
    statuses.retain(|status| status != "429");
    assert!(
        statuses.len() <= 5 && statuses.iter().all(|s| s == "401"),
        "{statuses:?}"
    );
    bed.assert_audited("admin_login_refused", "ann").await;
    bed.by_token(&["shard", "list"]);
}
