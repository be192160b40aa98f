//! The documented privileges of the management account are those that the cluster checks.

use shard::management_privileges::{FEATURES, PrivilegeList};
use sql::Flavor;
use std::path::Path;

const ACCOUNT: &str = "shardwright_manager@'%'";

/// Reads a file of the project as one line, with single spaces.
fn unwrapped(path: &str) -> String {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn documentation_has_the_lists_and_features() {
    let page = unwrapped("docs/reference/management-account.md");
    let flavors = ["8.4.0", "10.11.0-MariaDB"].map(Flavor::from_version);
    for list in [PrivilegeList::Serving, PrivilegeList::Failover] {
        for grant in flavors.map(|flavor| list.grant(flavor, ACCOUNT)) {
            assert!(page.contains(&grant), "{grant}");
        }
    }
    for feature in FEATURES {
        let [mysql, mariadb] = flavors.map(|flavor| match feature.privileges(flavor).as_slice() {
            [] => "nothing more".to_string(),
            names => format!("`{}`", names.join("`, `")),
        });
        let mark = if feature.is_required {
            " (required)"
        } else {
            ""
        };
        let row = format!("| {}{mark} | {mysql} | {mariadb} |", feature.name);
        assert!(page.contains(&row), "{row}");
    }
}

#[test]
fn playbook_grants_the_second_list() {
    let template = unwrapped("deploy/ansible/roles/shardwright/templates/account.sql.j2");
    let grant =
        PrivilegeList::Failover.grant(Flavor::from_version("8.4.0"), "shardwright_manager@`%`");
    assert!(template.contains(&grant), "{grant}");
}
