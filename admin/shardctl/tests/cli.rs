//! Tests of `shardctl` that need no cluster: argument parsing, generated files and exit codes.
#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

fn shardctl(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_shardctl"))
        .args(args)
        .output()
        .unwrap()
}

#[test]
fn invalid_arguments_exit_with_2() {
    for args in [&["shard", "lst"][..], &["rule", "create", "shop.t"], &[]] {
        assert_eq!(shardctl(args).status.code(), Some(2), "{args:?}");
    }
    let privileges = shardctl(&["user", "grant", "app", "shop", "everything"]);
    assert_eq!(privileges.status.code(), Some(2));
}

#[test]
fn a_refused_connection_exits_with_1() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = free.local_addr().unwrap().to_string();
    drop(free);
    let out = shardctl(&["--endpoint", &at, "shard", "list"]);
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert_eq!(out.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("cannot reach the admin port"), "{stderr}");
}

#[test]
fn a_connection_closed_without_a_response_exits_with_3() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        client.read(&mut [0; 4096]).unwrap()
    });
    let out = shardctl(&["--endpoint", &at, "settings", "set", "lease_ms", "5000"]);
    assert!(server.join().unwrap() > 0);
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert_eq!(out.status.code(), Some(3), "{stderr}");
    assert!(stderr.contains("may have been executed"), "{stderr}");
}

#[test]
fn man_pages_and_completions_are_generated() {
    let dir = std::env::temp_dir().join(format!("shardctl-man-{}", std::process::id()));
    let out = shardctl(&["man", dir.to_str().unwrap()]);
    assert!(out.status.success());
    let page = std::fs::read_to_string(dir.join("shardctl-user-grant.1")).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    assert!(page.contains("select,insert or read,write"), "{page}");
    let script = shardctl(&["completions", "bash"]).stdout;
    assert!(String::from_utf8(script).unwrap().contains("_shardctl"));
}

/// Checks the help of a command and its subcommands, and collects those that take `--no-wait`.
fn check_help(path: &[&str], waiting: &mut Vec<String>) {
    let help = String::from_utf8(shardctl(&[path, &["-h"]].concat()).stdout).unwrap();
    let name = path.join(" ");
    let (own, global) = help.split_once("\nGlobal options:\n").unwrap();
    let lists = |text: &str, option: &str| {
        text.lines()
            .any(|line| line.trim_start().starts_with(option))
    };
    for option in ["--endpoint", "--token-file", "--tls-ca", "--output"] {
        assert!(lists(global, option) && !lists(own, option), "{help}");
    }
    assert!(!lists(global, "--dry-run"), "{help}");
    // There, the option is a timeout.
    assert!(name == "cluster init" || !lists(own, "--wait "), "{help}");
    if lists(own, "--no-wait") {
        waiting.push(name);
    }
    let commands = own.lines().skip_while(|line| *line != "Commands:").skip(1);
    for line in commands.take_while(|line| !line.is_empty()) {
        let command = line.split_whitespace().next().unwrap();
        if command != "help" && !line.starts_with("   ") {
            check_help(&[path, &[command]].concat(), waiting);
        }
    }
}

#[test]
fn job_commands_take_no_wait_and_global_options_are_listed_apart() {
    let mut waiting = Vec::new();
    check_help(&[], &mut waiting);
    waiting.sort();
    let expected = [
        "backup create",
        "backup delete",
        "backup verify",
        "index rebuild",
        "instance add",
        "instance rebuild",
        "instance verify",
        "job cancel",
        "proxy drain",
        "reshard cancel",
        "reshard cutover",
        "reshard finish",
        "reshard rollback",
        "reshard start",
        "shard add",
        "shard remove",
        "stream enable",
    ];
    assert_eq!(waiting, expected);
}

fn index_job(state: &str) -> Value {
    let ended_at_ms = (!["running", "paused"].contains(&state)).then_some(2);
    // A job that has yielded to another one is listed as cancelled, without an error.
    let last_error = if state == "cancelled" { "by dba" } else { "" };
    let state = state.replace("yielded", "cancelled");
    json!({
        "job": 7, "job_type": "index", "state": state, "description": "build", "user": "dba",
        "started_at_ms": 1, "ended_at_ms": ended_at_ms, "progress": "1 of 2 shards", "parts": [],
        "last_error": last_error,
    })
}

/// Returns `index rebuild` for a fake admin port, whose job runs for two requests and is then in `state`.
fn rebuild_reaching(state: &'static str) -> Command {
    rebuild_between("running", state)
}

fn rebuild_between(first_state: &'static str, state: &'static str) -> Command {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().enumerate() {
            let mut stream = stream.unwrap();
            let result = catalog::ChangeResult::Done { epoch: 7 };
            let body = match number {
                0 => json!([]),
                1 => json!({ "dry_run": false, "result": result, "notes": [] }),
                2 | 3 => json!([index_job(first_state)]),
                _ => json!([index_job(state)]),
            };
            let length = body.to_string().len();
            // An interrupted client may be gone.
            let _ = stream.peek(&mut [0]);
            let _ = write!(
                stream,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            let _ = stream.read_to_end(&mut Vec::new());
        }
    });
    let mut command = Command::new(env!("CARGO_BIN_EXE_shardctl"));
    command.args(["--endpoint", &endpoint, "index", "rebuild", "shop.users"]);
    command
}

#[test]
fn a_job_that_does_not_complete_fails_its_command() {
    for (state, code) in [
        ("failed", 1),
        ("cancelled", 1),
        ("paused", 1),
        ("yielded", 3),
    ] {
        let out = rebuild_reaching(state).output().unwrap();
        let stderr = String::from_utf8(out.stderr).unwrap();
        assert_eq!(out.status.code(), Some(code), "{stderr}");
        assert!(
            stderr.contains("1 of 2 shards") && stderr.contains(state),
            "{stderr}"
        );
    }
}

#[test]
fn a_job_that_fails_at_once_fails_a_command_that_does_not_wait() {
    let mut command = rebuild_between("failed", "failed");
    let out = command.arg("--no-wait").output().unwrap();
    assert_eq!(out.status.code(), Some(1), "{out:?}");
    assert!(String::from_utf8_lossy(&out.stderr).contains("job 7 failed"));
}

#[test]
fn json_output_is_one_document_with_the_job() {
    let state_after = |options: &[&str]| {
        let out = rebuild_reaching("completed")
            .args(options)
            .output()
            .unwrap();
        assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
        let result: Value = serde_json::from_slice(&out.stdout).unwrap();
        result["jobs"][0]["state"].clone()
    };
    assert_eq!(state_after(&["--output=json"]), "completed");
    assert_eq!(state_after(&["--output=json", "--no-wait"]), "running");
}

#[test]
fn an_interrupted_command_says_that_its_job_keeps_running() {
    let mut child = rebuild_reaching("running")
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut text = String::new();
    stderr.read_line(&mut text).unwrap();
    let kill = format!("kill -INT {}", child.id());
    Command::new("sh").args(["-c", &kill]).status().unwrap();
    stderr.read_to_string(&mut text).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{text}");
    assert!(text.contains("keeps running job 7"), "{text}");
}
