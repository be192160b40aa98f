//! The management account of test servers, which has a documented privilege list.

use shard::management_privileges::PrivilegeList;
use sql::Flavor;
use std::path::Path;
use std::process::Command;

/// The server option that an account without SUPER needs.
pub const TRUST_CREATORS: &str = "--log-bin-trust-function-creators=ON";

/// Returns the GRANT for a management account. `mysql` is the directory of a MySQL installation, or `None`
/// for MariaDB, where restores and the tests' own SET GLOBAL statements need more than the lists have.
pub fn grant(mysql: Option<&Path>, account: &str) -> String {
    match mysql {
        Some(root) => PrivilegeList::Failover.grant(flavor_of(root), account),
        None => format!("GRANT ALL ON *.* TO {account} WITH GRANT OPTION"),
    }
}

/// Returns the version of the MySQL installation in a directory.
pub fn flavor_of(root: &Path) -> Flavor {
    let shown = Command::new(root.join("root/bin/mysqld"))
        .arg("--version")
        .output();
    let shown = String::from_utf8(shown.unwrap().stdout).unwrap();
    let (_, version) = shown.split_once(" Ver ").unwrap();
    Flavor::from_version(version.split(' ').next().unwrap())
}
