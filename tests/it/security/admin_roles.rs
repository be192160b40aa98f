//! Role-based access to the admin port: each token grants the viewer, operator or admin role.

use crate::backups::fixture::Standalone;
use crate::harness::bare_server::BareServer;
use crate::harness::cluster::{connect, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::operation::admin_api::{cookie_of, csrf_token, form, http};
use crate::operation::shardctl::ctl_at;
use crate::schema_change::stored_objects::run;
use std::process::Command;

const TOKENS: [(&str, &str); 3] = [
    ("SHARDWRIGHT_ADMIN__TOKEN_FILE", "the-admin-has-this-token"),
    (
        "SHARDWRIGHT_ADMIN__OPERATOR_TOKEN_FILE",
        "an-operator-has-this-token",
    ),
    (
        "SHARDWRIGHT_ADMIN__VIEWER_TOKEN_FILE",
        "a-viewer-has-this-token",
    ),
];

/// Starts a proxy with one token per role. Returns it and the token files, in the order of [`TOKENS`].
/// Its audit log is `audit.log` in `dir`.
pub fn with_roles(name: &str, dir: &TestDir) -> (ProxyProcess, Vec<String>) {
    let file = |(name, token): &(&str, &str)| secret_file(dir, name, token);
    let files: Vec<_> = TOKENS.iter().map(file).collect();
    let settings = TOKENS.iter().zip(&files);
    let mut settings: Vec<_> = settings.map(|((name, _), f)| (*name, f.as_str())).collect();
    let audit = dir.join("audit.log");
    settings.push(("SHARDWRIGHT_AUDIT__FILE", audit.to_str().unwrap()));
    let servers = servers_of(xa_cluster(), 2);
    let proxy =
        ProxyProcess::start_with_env(name, &servers, &crate::security::logins::users(), &settings);
    (proxy, files)
}

#[test]
fn admin_commands_require_their_role() {
    let dir = TestDir::new("roles");
    let (proxy, files) = with_roles("roles", &dir);
    let run =
        |file: &str, args: &[&str]| ctl_at(proxy.admin, &[&["--token-file", file], args].concat());
    let [admin, operator, viewer] = &files[..] else {
        panic!("{files:?}");
    };
    let silence = ["alert", "silence", "--alert", "JobStuck", "--minutes", "5"];
    let setting = ["settings", "set", "lease_ms", "4000"];
    for file in &files {
        assert_eq!(run(file, &["shard", "list"]).0, 0);
        assert_eq!(run(file, &["proxy", "log"]).0, 0);
    }
    for (file, args, role) in [
        (viewer, &silence[..], "operator"),
        (viewer, &["proxy", "log", "debug"], "operator"),
        (viewer, &["advise", "shop"], "operator"),
        (viewer, &setting, "admin"),
        (operator, &setting, "admin"),
    ] {
        let (code, text) = run(file, args);
        let why = format!("requires the role {role}");
        assert!(code == 1 && text.contains(&why), "{args:?}: {code}: {text}");
    }
    for (file, args) in [
        (operator, &silence[..]),
        (admin, &silence),
        (admin, &setting),
    ] {
        let (code, text) = run(file, args);
        assert_eq!(code, 0, "{args:?}: {text}");
    }
}

#[tokio::test]
async fn operators_control_only_the_jobs_that_they_could_start() {
    let dir = TestDir::new("job-roles");
    let server = BareServer::start("job-roles");
    let operator = secret_file(&dir, "operator", TOKENS[1].1);
    let cluster = Standalone::start(&[server.port], &[(TOKENS[1].0, &operator)]);
    let control = |verb: &str, job: &str| {
        ctl_at(
            cluster.proxy.admin,
            &["--token-file", &operator, "job", verb, job],
        )
    };
    let unfinished = |description: &str| {
        let jobs = cluster.ctl(&["job", "list"]);
        let found = jobs.as_array().unwrap().iter().find(|job| {
            job["ended_at_ms"].is_null()
                && job["description"]
                    .as_str()
                    .unwrap()
                    .starts_with(description)
        });
        found.unwrap()["job"].to_string()
    };
    let assert_refused = |job: &str| {
        for verb in ["cancel", "pause", "resume"] {
            let (code, text) = control(verb, job);
            assert!(
                code == 1 && text.contains("requires the role admin"),
                "{verb}: {text}"
            );
        }
    };
    let location = dir.join("backups").display().to_string();
    let elsewhere = dir.join("elsewhere").display().to_string();
    cluster.ctl(&["backup", "create", "--to", &location]);
    cluster.ctl(&["backup", "schedule", "--no-archive"]);
    assert_refused(&unfinished("run the backup schedule"));
    // At this rate a backup takes minutes.
    let slow_backup = [
        "backup",
        "create",
        "--no-wait",
        "--max-rate",
        "0.001",
        "--to",
    ];
    let mut conn = connect(server.port).await;
    let large = "CREATE TABLE d.t AS SELECT REPEAT('x', 500000) AS v";
    run(&mut conn, &["CREATE DATABASE d", large]).await;
    cluster.ctl(&[&slow_backup[..], &[&location]].concat());
    let (code, text) = control("cancel", &unfinished("back up"));
    assert_eq!(code, 0, "{text}");
    cluster.ctl(&[&slow_backup[..], &[&elsewhere]].concat());
    assert_refused(&unfinished("back up"));
}

#[test]
fn dashboard_enforces_roles() {
    let dir = TestDir::new("page-roles");
    let (proxy, _) = with_roles("page-roles", &dir);
    let operator = cookie_of(proxy.admin, TOKENS[1].1);
    let viewer = cookie_of(proxy.admin, TOKENS[2].1);
    let rules = |cookie: &str| {
        let head = format!("GET /rules HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
        http(proxy.admin, &head)
    };
    assert!(rules(&viewer).starts_with("HTTP/1.1 200"));
    let secret = csrf_token(&rules(&operator));
    let kill = format!("secret={secret}&id=4000000&scope=query");
    let change = format!("secret={secret}&name=lease_ms&value=4000");
    let post = |path, cookie: &str, fields: &str| form(proxy.admin, path, cookie, fields);
    assert!(post("/running/kill", &viewer, &kill).starts_with("HTTP/1.1 403"));
    assert!(post("/running/kill", &operator, &kill).contains("no session 4000000"));
    let refused = post("/settings", &operator, &change);
    assert!(
        refused.starts_with("HTTP/1.1 403") && refused.contains("role admin"),
        "{refused}"
    );
}

/// The role of a shared token would be ambiguous.
#[test]
fn two_roles_cannot_share_a_token() {
    let dir = TestDir::new("one-token");
    let file = secret_file(&dir, "token", "one-token-for-everybody");
    let config = format!(
        "[proxy]\nlisten = \"127.0.0.1:0\"\n[meta]\ndir = \"{0}/meta\"\n[admin]\nlisten = \"127.0.0.1:0\"\n\
         token_file = \"{file}\"\nviewer_token_file = \"{file}\"\n\
         [[shards]]\nname = \"s1\"\nhost = \"127.0.0.1\"\nport = 1\nuser = \"root\"\n",
        dir.display()
    );
    std::fs::write(dir.join("c.toml"), config).unwrap();
    let mut proxy = Command::new(crate::harness::binaries::SHARDWRIGHT);
    let proxy = proxy.arg("proxy").arg("--config").arg(dir.join("c.toml"));
    let out = proxy.output().unwrap();
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(
        !out.status.success() && stderr.contains("same token"),
        "{stderr}"
    );
}

#[test]
fn log_levels_change_at_runtime() {
    let dir = TestDir::new("levels");
    let (proxy, files) = with_roles("levels", &dir);
    let log = |args: &[&str]| {
        let all = [&["--token-file", &files[1], "proxy", "log"], args].concat();
        ctl_at(proxy.admin, &all)
    };
    let (first, before) = log(&[]);
    assert_eq!(first, 0, "{before}");
    let (code, text) = log(&["info,shard=debug"]);
    assert!(code == 0 && text.contains("info,shard=debug"), "{text}");
    let (code, text) = log(&["shard=loud"]);
    assert!(code == 1 && text.contains("refused: shard=loud"), "{text}");
    assert!(log(&[]).1.contains("info,shard=debug"));
    assert_eq!(log(&["--reset"]), (0, before));
}

#[tokio::test]
async fn only_admins_see_the_value_of_a_hot_key() {
    const KEY: &str = "secret; tenant";
    let dir = TestDir::new("key-roles");
    let server = BareServer::start("key-roles");
    let operator = secret_file(&dir, "operator", TOKENS[1].1);
    let cluster = Standalone::start(&[server.port], &[(TOKENS[1].0, &operator)]);
    let mut conn = cluster.connect().await;
    let create = "CREATE TABLE d.t (k VARCHAR(20) PRIMARY KEY) SHARD BY HASH (k)";
    run(&mut conn, &["CREATE DATABASE d", create]).await;
    let hot = format!("DELETE FROM d.t WHERE k = '{KEY}'");
    run(&mut conn, &[hot.as_str(); 108]).await;
    run(&mut conn, &["DELETE FROM d.t WHERE k = 'other'"; 12]).await;
    let advice = cluster.ctl(&["reshard", "advise"]).to_string();
    assert!(advice.contains(&format!("--key d.t '{KEY}'")), "{advice}");
    let port = cluster.proxy.admin;
    let cookie = cookie_of(port, TOKENS[1].1);
    let page = format!("GET /hot-keys HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}");
    for text in [
        http(port, &page),
        ctl_at(port, &["--token-file", &operator, "top"]).1,
        ctl_at(port, &["--token-file", &operator, "reshard", "advise"]).1,
    ] {
        assert!(
            text.contains("k = ? on s1 has 90 % of the writes") && !text.contains(KEY),
            "{text}"
        );
    }
}
