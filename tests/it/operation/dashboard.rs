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

#[test]
fn operator_finds_a_slow_query_and_throttles_it() {
    let Some(browser) = browser() else {
        eprintln!("NOT TESTED: the dashboard in a browser (chromium is not installed)");
        return;
    };
    let path = Command::new("sh")
        .args(["-c", &format!("command -v {browser}")])
        .output();
    let path = String::from_utf8(path.unwrap().stdout).unwrap();
    let cluster = Cluster::start("pages", 2, &[]);
    let out = Command::new("node")
        .arg("pages.js")
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients"))
        .env("PORT", cluster.port.to_string())
        .env("ADMIN", cluster.admin.to_string())
        .env("CHROMIUM", path.trim())
        .output()
        .unwrap_or_else(|e| panic!("node: {e}; run tests/clients/install.sh"));
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    let errors = String::from_utf8_lossy(&out.stderr).into_owned();
    cluster.stop();
    let passed = out.status.success() && text.contains("all fine");
    assert!(passed, "{text}\n{errors}");
    println!("{text}");
}
