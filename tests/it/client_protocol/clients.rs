//! Third-party client libraries: each runs the same scenario with its own driver.
//!
//! `tests/clients/install.sh` installs them. A missing driver fails its test unless SHARDWRIGHT_CLIENTS lists
//! the available drivers and omits it (`make test` installs all five).

use crate::harness::cluster::shared;
use std::process::Command;

fn is_enabled(name: &str) -> bool {
    let list = std::env::var("SHARDWRIGHT_CLIENTS").unwrap_or_else(|_| "all".to_string());
    list == "all" || list.split(',').any(|c| c == name)
}

/// A driver's name, and the program and arguments that run its scenario.
pub struct ClientDriver {
    pub name: &'static str,
    program: &'static str,
    args: &'static [&'static str],
}

/// All drivers except `mysql_async`, which the other tests use.
pub const DRIVERS: [ClientDriver; 4] = [PYTHON, NODE, GO, JAVA];
const PYTHON: ClientDriver = ClientDriver {
    name: "python",
    program: "python3",
    args: &["scenario.py"],
};
/// ORMs, which generate their own SQL. Their tables declare the sharding rule in a COMMENT.
const ORMS: ClientDriver = ClientDriver {
    name: "python",
    program: "python3",
    args: &["orms.py"],
};
const NODE: ClientDriver = ClientDriver {
    name: "node",
    program: "node",
    args: &["scenario.js"],
};
const GO: ClientDriver = ClientDriver {
    name: "go",
    program: "go",
    args: &["-C", "go", "run", "."],
};
const JAVA: ClientDriver = ClientDriver {
    name: "java",
    program: "java",
    args: &["-cp", "build/*:build", "Scenario"],
};

/// Runs a driver's scenario as the given user.
pub fn run(driver: ClientDriver, port: u16, user: &str, password: &str) {
    let name = driver.name;
    if !is_enabled(name) {
        eprintln!("{name} is skipped: it is not in SHARDWRIGHT_CLIENTS");
        return;
    }
    let out = Command::new(driver.program)
        .args(driver.args)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients"))
        .env("PORT", port.to_string())
        .envs([("DBUSER", user), ("PASSWORD", password)])
        .output()
        .unwrap_or_else(|e| panic!("{name}: {e}; run tests/clients/install.sh"));
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    let errors = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(
        out.status.success() && text.contains("all fine"),
        "{name}:\n{text}\n{errors}"
    );
}

#[test]
fn python_pymysql() {
    run(PYTHON, shared().port, "root", "");
}

#[test]
fn python_sqlalchemy_and_django() {
    run(ORMS, shared().port, "root", "");
}

#[test]
fn node_mysql2() {
    run(NODE, shared().port, "root", "");
}

#[test]
fn go_sql_driver() {
    run(GO, shared().port, "root", "");
}

#[test]
fn java_connector_j() {
    run(JAVA, shared().port, "root", "");
}
