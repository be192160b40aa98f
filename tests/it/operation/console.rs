//! The actions of the management console, in a real browser. `tests/clients/console.js` drives the browser.

use crate::harness::temp_dir::{TestDir, secret_file};
use crate::operation::dashboard::browse;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::ctl_ok;

const PASSWORD: &str = "correct-horse-battery";

#[test]
fn an_operator_confirms_each_action_and_a_viewer_is_refused() {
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
    let api = cluster.first.admin.to_string();
    let admin = proxy.admin.to_string();
    let backups = dir.join("backups");
    let vars = [
        ("API", &*api),
        ("ADMIN", &admin),
        ("PASSWORD", PASSWORD),
        ("BACKUPS", backups.to_str().unwrap()),
    ];
    browse("console.js", &cluster.first, &vars);
    drop(proxy);
    cluster.first.stop();
}
