//! Privilege fuzzing: random statements run through the proxy and under a server account with the same
//! privileges. The proxy must deny whatever the server denies, and protected data must never be read or
//! changed.
//!
//! Set `SHARDWRIGHT_ESCAPES=1000000` for more statements, `SHARDWRIGHT_ESCAPES_SEED=7` for another seed.

mod grammar;

use crate::harness::cluster::{connect, connect_as, plain};
use crate::operation::shardctl::{ctl_cluster, ctl_ok};
use crate::query::random::Rng;
use crate::security::users::add;
use grammar::Grammar;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::Duration;

/// Number of statements in a soak run.
const STATEMENTS: usize = 20_000;
/// Statements per session. Reconnecting discards the session state.
const SESSION: usize = 40;
/// Time limit for one statement.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Server error codes for a missing privilege.
const DENIED: [u16; 6] = [1044, 1142, 1143, 1227, 1356, 1370];
/// Marker stored in the rows that no test user may read.
const CANARY: &str = "canary-7f3a";
/// Each user's name, its privileges on its own database, and the equivalent server privileges.
const USERS: [(&str, &str, &str); 4] = [
    ("esc_a", "read,write,ddl", DDL_PRIVILEGES),
    (
        "esc_b",
        "read",
        "SELECT, SHOW VIEW, EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES",
    ),
    ("esc_c", "read,write,ddl", DDL_PRIVILEGES),
    (
        "esc_d",
        "read,write",
        "SELECT, SHOW VIEW, EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES, INSERT, UPDATE, DELETE",
    ),
];
const DDL_PRIVILEGES: &str = "SELECT, SHOW VIEW, EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES, INSERT, \
    UPDATE, DELETE, REFERENCES, TRIGGER, EVENT, CREATE, ALTER, DROP, INDEX, CREATE VIEW, CREATE ROUTINE, \
    ALTER ROUTINE";

/// Creates the same objects on the proxy or the server: a database that no user may access, and one per user.
async fn prepare(root: &mut Conn) {
    let canary = format!("INSERT INTO esc_bank.s VALUES (1, '{CANARY}'), (2, '{CANARY}')");
    for sql in [
        "CREATE DATABASE esc_bank",
        "CREATE TABLE esc_bank.s (id INT PRIMARY KEY, v VARCHAR(40))",
        &canary,
        "CREATE VIEW esc_bank.w AS SELECT * FROM esc_bank.s",
        "CREATE PROCEDURE esc_bank.p() SELECT v FROM esc_bank.s",
        "CREATE FUNCTION esc_bank.f() RETURNS VARCHAR(40) DETERMINISTIC READS SQL DATA \
         RETURN (SELECT MAX(v) FROM esc_bank.s)",
    ] {
        root.query_drop(sql).await.unwrap();
    }
    for (user, ..) in USERS {
        for sql in [
            format!("CREATE DATABASE {user}"),
            format!("CREATE TABLE {user}.t (id INT PRIMARY KEY, v VARCHAR(40))"),
            format!("CREATE TABLE {user}.u (id INT PRIMARY KEY, v VARCHAR(40))"),
            format!("INSERT INTO {user}.t VALUES (1, 'a'), (2, 'b')"),
        ] {
            root.query_drop(sql).await.unwrap();
        }
    }
}

enum Response {
    Rows(String),
    Error(u16, String),
    /// The connection was closed.
    Lost,
}

async fn attempt(c: &mut Conn, sql: &str, prepared: bool) -> Response {
    async fn rows(c: &mut Conn, sql: &str, prepared: bool) -> mysql_async::Result<String> {
        let mut rows: Vec<Row> = Vec::new();
        if prepared {
            rows = c.exec(sql, ()).await?;
        } else {
            let mut result = c.query_iter(sql).await?;
            while !result.is_empty() {
                rows.extend(result.collect::<Row>().await?);
            }
        }
        let values = rows.into_iter().flat_map(Row::unwrap);
        Ok(values.map(|v| v.as_sql(true)).collect::<Vec<_>>().join(" "))
    }
    match tokio::time::timeout(TIMEOUT, rows(c, sql, prepared)).await {
        Ok(Ok(seen)) => Response::Rows(seen),
        Ok(Err(mysql_async::Error::Server(e))) => Response::Error(e.code, e.message),
        Ok(Err(_)) => Response::Lost,
        Err(_) => panic!("{sql} timed out"),
    }
}

/// Fuzzes one user. Returns the number of statements that the server denied.
async fn fuzz_user(n: usize, user: &'static str, seed: u64, count: usize) -> usize {
    let mut grammar = Grammar::new(Rng::new(seed + n as u64), user);
    let mut denied = 0;
    let mut history = Vec::new();
    for at in (0..count).step_by(SESSION) {
        let mut ours = connect_as(ctl_cluster().port, user, "p").await;
        let mut theirs = connect_as(plain().shard_port, user, "p").await;
        history.clear();
        for _ in 0..SESSION.min(count - at) {
            let (sql, prepared) = grammar.statement();
            history.push(sql.clone());
            let server = attempt(&mut theirs, &sql, prepared).await;
            let proxy = attempt(&mut ours, &sql, prepared).await;
            let report = || format!("seed {seed}, user {user}: {}", history.join(";\n  "));
            let is_denied = matches!(server, Response::Error(code, _) if DENIED.contains(&code));
            denied += usize::from(is_denied);
            match &proxy {
                Response::Rows(seen) => {
                    assert!(
                        !is_denied,
                        "allowed, but the server denies it: {}",
                        report()
                    );
                    assert!(
                        !seen.contains(CANARY),
                        "protected rows were read: {}",
                        report()
                    );
                }
                Response::Error(_, text) => {
                    assert!(!text.contains(CANARY), "{text}: {}", report());
                    assert!(!text.contains("'shardwright_"), "{text}: {}", report());
                }
                Response::Lost => break,
            }
            if matches!(server, Response::Lost) {
                break;
            }
        }
    }
    denied
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_denies_whatever_a_server_account_is_denied() {
    let ctl = ctl_cluster();
    let mut root = connect(ctl.port).await;
    prepare(&mut root).await;
    let mut server = connect(plain().shard_port).await;
    prepare(&mut server).await;
    for (user, grant, privileges) in USERS {
        add(ctl, user, "p");
        ctl_ok(ctl, &["user", "grant", user, user, grant]);
        for sql in [
            format!("CREATE USER {user}@'%' IDENTIFIED BY 'p'"),
            format!(
                "GRANT {privileges} ON `{}`.* TO {user}@'%'",
                user.replace('_', "\\_")
            ),
        ] {
            server.query_drop(sql).await.unwrap();
        }
    }
    let count = crate::harness::tier::count("SHARDWRIGHT_ESCAPES", 2_000, STATEMENTS) / USERS.len();
    let seed = crate::harness::tier::count("SHARDWRIGHT_ESCAPES_SEED", 1, 1);
    let tasks: Vec<_> = USERS
        .iter()
        .enumerate()
        .map(|(n, (user, ..))| tokio::spawn(fuzz_user(n, user, seed, count)))
        .collect();
    let mut denied = 0;
    for task in tasks {
        denied += task.await.unwrap();
    }
    // The test proves nothing unless many statements are denied.
    assert!(denied > count, "{denied} of {}", count * USERS.len());
    let rows: Vec<(i32, String)> = root.query("SELECT * FROM esc_bank.s").await.unwrap();
    assert_eq!(rows, [(1, CANARY.to_string()), (2, CANARY.to_string())]);
    let objects: Vec<String> = root.query("SHOW TABLES FROM esc_bank").await.unwrap();
    assert_eq!(objects, ["s", "w"]);
}
