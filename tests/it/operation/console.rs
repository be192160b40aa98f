//! The actions of the management console, in a real browser. `tests/clients/console.js` drives the browser.

use crate::harness::temp_dir::{TestDir, secret_file};
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::ctl_ok;
use std::process::Command;

const PASSWORD: &str = "correct-horse-battery";

/// Returns the path of the browser, if one is installed.
fn browser_path() -> Option<String> {
    let find = "command -v chromium || command -v chromium-browser || command -v google-chrome";
    let out = Command::new("sh").args(["-c", find]).output().unwrap();
    let path = String::from_utf8(out.stdout).unwrap();
    Some(path.trim().to_string()).filter(|path| !path.is_empty())
}

#[test]
fn an_operator_confirms_each_action_and_a_viewer_is_refused() {
    let Some(browser) = browser_path() else {
        eprintln!("NOT TESTED: the management console in a browser (chromium is not installed)");
        return;
    };
    let cluster = MultiProxy::with_options("console", 2, &["--replicas", "1"]);
    let dir = TestDir::new("console-files");
    let password = secret_file(&dir, "password", PASSWORD);
    for (name, role) in [("ann", "admin"), ("olga", "operator"), ("vic", "viewer")] {
        let add = ["admin", "add", name, "--role", role];
        let login = ["--password-file", password.as_str()];
        ctl_ok(&cluster.first, &[&add[..], &login[..]].concat());
    }
    for (name, zone) in [
        ("s1-1", "east"),
        ("s1-2", "west"),
        ("s2-1", "west"),
        ("s2-2", "east"),
    ] {
        ctl_ok(&cluster.first, &["instance", "set", name, "--zone", zone]);
    }
    // The quickstart's own proxy has no logins, and so no roles.
    let proxy = cluster.add_with("proxy2", "", true);
    let out = Command::new("node")
        .arg("console.js")
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients"))
        .env("PORT", cluster.first.port.to_string())
        .env("API", cluster.first.admin.to_string())
        .env("ADMIN", proxy.admin.to_string())
        .env("PASSWORD", PASSWORD)
        .env("BACKUPS", dir.join("backups"))
        .env("CHROMIUM", browser)
        .output()
        .unwrap_or_else(|e| panic!("node: {e}; run tests/clients/install.sh"));
    let text = String::from_utf8_lossy(&out.stdout);
    let errors = String::from_utf8_lossy(&out.stderr);
    let passed = out.status.success() && text.contains("all fine");
    assert!(passed, "{text}\n{errors}");
    drop(proxy);
    cluster.first.stop();
}
