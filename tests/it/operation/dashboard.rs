//! The dashboard in a real browser, with real statements behind it. `tests/clients/pages.js` drives the
//! browser.

use crate::harness::cluster::Cluster;
use std::process::Command;

/// The names under which systems install the browser.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

fn browser() -> Option<&'static str> {
    let is_installed = |name: &&&str| Command::new(name).arg("--version").output().is_ok();
    BROWSERS.iter().find(is_installed).copied()
}

/// Runs a script of `tests/clients` that drives the browser against `cluster`, with more environment `vars`.
pub(super) fn browse(script: &str, cluster: &Cluster, vars: &[(&str, &str)]) {
    let Some(browser) = browser() else {
        eprintln!("NOT TESTED: {script} (chromium is not installed)");
        return;
    };
    let path = Command::new("sh")
        .args(["-c", &format!("command -v {browser}")])
        .output();
    let path = String::from_utf8(path.unwrap().stdout).unwrap();
    let out = Command::new("node")
        .arg(script)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients"))
        .env("PORT", cluster.port.to_string())
        .env("ADMIN", cluster.admin.to_string())
        .env("CHROMIUM", path.trim())
        .envs(vars.iter().copied())
        .output()
        .unwrap_or_else(|e| panic!("node: {e}; run tests/clients/install.sh"));
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    let errors = String::from_utf8_lossy(&out.stderr).into_owned();
    let passed = out.status.success() && text.contains("all fine");
    assert!(passed, "{text}\n{errors}");
    println!("{text}");
}

#[test]
fn operator_finds_a_slow_query_and_throttles_it() {
    let cluster = Cluster::start("pages", 2, &[]);
    browse("pages.js", &cluster, &[]);
    cluster.stop();
}
