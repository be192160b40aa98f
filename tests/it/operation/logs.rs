//! Log output: text or JSON format, with colours only on terminals.

use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use serde_json::Value;
use std::io::Read;
use std::process::{Command, Stdio};

/// Runs a metadata node with the given environment variables and returns its complete log. `script` provides
/// the terminal.
fn logged(name: &str, on_terminal: bool, more: &str, variables: &[(&str, &str)]) -> String {
    let dir = TestDir::new(name);
    let token = dir.join("token");
    std::fs::write(&token, "0123456789abcdef0123456789abcdef").unwrap();
    std::fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let at = dir.display();
    let port = free_port();
    let node = crate::harness::binaries::SHARDWRIGHT;
    let line = format!(
        "{node} meta --id 1 --init --dir {at}/node --token-file {at}/token \
         --listen 127.0.0.1:{port} --until-stdin-closes {more} </dev/null"
    );
    let mut command = if on_terminal {
        let mut c = Command::new("script");
        c.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        c
    } else {
        let mut c = Command::new("sh");
        c.args(["-c", &format!("{line} 2>&1")]);
        c
    };
    command.env_remove("NO_COLOR").env("TERM", "xterm");
    command.envs(variables.iter().copied());
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut text = String::new();
    let out = child.stdout.as_mut().unwrap();
    out.read_to_string(&mut text).unwrap();
    let status = child.wait().unwrap();
    assert!(status.success(), "{status}: {text}");
    assert!(text.contains("metadata node is running"), "{text}");
    text
}

const COLOUR: char = '\u{1b}';

#[test]
fn colours_are_used_only_on_terminals() {
    let text = logged("log-terminal", true, "", &[]);
    assert!(text.contains(COLOUR), "{text}");
    let spared = logged("log-spared", true, "", &[("NO_COLOR", "1")]);
    assert!(!spared.contains(COLOUR), "{spared}");
    let piped = logged("log-piped", false, "", &[]);
    assert!(!piped.contains(COLOUR), "{piped}");
}

#[test]
fn json_format_writes_one_object_per_line() {
    let flag = logged("log-json", true, "--log-format json", &[]);
    let variable = [("SHARDWRIGHT_LOG_FORMAT", "json")];
    let variable = logged("log-variable", false, "", &variable);
    for text in [flag, variable] {
        let parse = |l: &str| serde_json::from_str::<Value>(l.trim()).unwrap();
        let records: Vec<Value> = text.lines().map(parse).collect();
        let running = |r: &&Value| r["message"] == "metadata node is running";
        let record = records.iter().find(running).unwrap();
        assert_eq!(record["id"], 1);
        assert_eq!(record["level"], "INFO");
    }
}

#[test]
fn invalid_log_filter_is_an_error() {
    let out = Command::new(crate::harness::binaries::SHARDWRIGHT)
        .args([
            "meta",
            "--id",
            "1",
            "--dir",
            "/nowhere",
            "--token-file",
            "t",
        ])
        .args(["--listen", "127.0.0.1:1"])
        .env("SHARDWRIGHT_LOG", "shard=loud")
        .output()
        .unwrap();
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success());
    assert!(stderr.contains("SHARDWRIGHT_LOG = shard=loud"), "{stderr}");
}
