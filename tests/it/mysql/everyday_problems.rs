//! The dashboard leads to the cause of everyday problems with MySQL's sources of evidence.

use crate::operation::everyday_problems::find_causes;

#[test]
fn simultaneous_problems_are_found() {
    let mysqld = super::installation().join("root/bin/mysqld");
    let options = [
        ["--server", mysqld.to_str().unwrap()],
        // MySQL's default, which a quickstart turns off.
        ["--shard-option", "performance-schema=ON"],
    ];
    find_causes("mysql-problems", options.as_flattened(), "all");
}
