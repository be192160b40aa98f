//! Errors raised by the proxy: codes, SQLSTATEs and messages match a server's where one exists, and each
//! error is counted by class.

use crate::harness::cluster::{Cluster, connect, database, error_of, plain};
use crate::query::compare::see;
use crate::session::pipelines::counter;
use mysql_async::Params;
use mysql_async::prelude::Queryable;
use std::collections::HashMap;

/// MySQL and client library errors that are missing from MariaDB's list.
const NOT_IN_MARIADB: [&str; 9] = [
    "ER_ACCOUNT_HAS_BEEN_LOCKED_IN_MYSQL",
    "ER_ROLE_NOT_GRANTED",
    "ER_USER_ACCESS_DENIED_FOR_USER_ACCOUNT_BLOCKED_BY_PASSWORD_LOCK",
    "ER_CLIENT_LOCAL_FILES_DISABLED",
    "CR_SERVER_LOST",
    "CR_AUTH_PLUGIN_ERR",
    "ER_SECURE_TRANSPORT_REQUIRED",
    "ER_CLIENT_INTERACTION_TIMEOUT",
    "ER_CAPACITY_EXCEEDED",
];

/// Parses the server's `errmsg-utf8.txt` into error number and SQLSTATE by symbol.
fn parse_error_list(text: &str) -> HashMap<&str, (u16, &str)> {
    let mut list = HashMap::new();
    let mut number = 0;
    for line in text.lines() {
        let mut words = line.split_ascii_whitespace();
        match words.next() {
            Some("start-error-number" | "skip-to-error-number") => {
                number = words.next().unwrap().parse().unwrap()
            }
            Some(symbol) if line.starts_with(|c: char| c.is_ascii_uppercase()) => {
                list.insert(symbol, (number, words.next().unwrap_or("HY000")));
                number += 1;
            }
            _ => {}
        }
    }
    list
}

#[tokio::test]
async fn error_codes_and_sqlstates_match_the_server() {
    let mut c = connect(plain().shard_port).await;
    // The message file is next to the character set directory.
    let sets: Option<String> = c.query_first("SELECT @@character_sets_dir").await.unwrap();
    let path = format!("{}/../errmsg-utf8.txt", sets.unwrap());
    let text = std::fs::read_to_string(path).unwrap();
    let list = parse_error_list(&text);
    assert!(list.len() > 1000, "{}", list.len());
    for entry in errors::docs::entries() {
        let code = entry.code;
        match list.get(code.symbol) {
            Some(known) => assert_eq!(*known, (code.number, code.sqlstate), "{}", code.symbol),
            None => assert!(NOT_IN_MARIADB.contains(&code.symbol), "{}", code.symbol),
        }
    }
}

#[tokio::test]
async fn error_messages_match_the_server() {
    let (mut ours, db) = database().await;
    let mut theirs = connect(plain().shard_port).await;
    theirs
        .query_drop(format!("CREATE DATABASE {db}"))
        .await
        .unwrap();
    theirs.query_drop(format!("USE {db}")).await.unwrap();
    let made = ["CREATE TABLE t (id INT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'"];
    for sql in made {
        ours.query_drop(sql).await.unwrap();
        theirs.query_drop(sql).await.unwrap();
    }
    let wrong = [
        "SELECT * FROM missing",
        "INSERT INTO missing VALUES (1)",
        "SELECT * FROM t JOIN missing USING (id)",
        "USE nowhere",
        "",
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "CREATE VIEW t AS SELECT 1",
        "DROP TABLE missing",
        "DROP VIEW missing",
        "DROP VIEW missing, gone",
        &format!("CREATE DATABASE {db}"),
        "DROP DATABASE nowhere",
        "TRUNCATE missing",
        "RENAME TABLE missing TO other",
        "INSERT INTO t (id, v) VALUES (1, 2), (2)",
        "ROLLBACK TO SAVEPOINT nothing",
        "RELEASE SAVEPOINT nothing",
        "EXECUTE nothing",
        "DEALLOCATE PREPARE nothing",
        "SET last_insert_id = 'x'",
        "KILL 4000000000",
        "KILL QUERY 4000000000",
    ];
    let mut different = Vec::new();
    for sql in wrong {
        let a = see(&mut ours, sql, false, Params::Empty, false).await;
        let b = see(&mut theirs, sql, false, Params::Empty, false).await;
        if a != b {
            different.push(format!("{sql}\n  ours:   {a:?}\n  theirs: {b:?}"));
        }
    }
    ours.query_drop("BEGIN").await.unwrap();
    theirs.query_drop("BEGIN").await.unwrap();
    let sql = "SET TRANSACTION READ ONLY";
    let a = see(&mut ours, sql, false, Params::Empty, false).await;
    let b = see(&mut theirs, sql, false, Params::Empty, false).await;
    assert_eq!(a, b);
    assert!(different.is_empty(), "{}", different.join("\n"));
}

#[tokio::test]
async fn errors_are_counted_by_class() {
    let cluster = Cluster::start("error-classes", 2, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE counted").await.unwrap();
    c.query_drop("USE counted").await.unwrap();
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";
    c.query_drop(table).await.unwrap();
    let before = refusal_counts(&cluster).await;
    let wrong = [
        ("USE nowhere", 1049),
        ("SET PERSIST max_connections = 5", 1235),
        ("XA START 'x'", 1235),
        ("DROP DATABASE mysql", 1044),
        ("INSERT INTO t (v) VALUES (1)", 1364),
        ("FLUSH LOGS", 1235),
        (&format!("KILL QUERY {}", c.id()), 1317),
        // A server's error is not counted as a proxy error.
        ("SELECT nothing FROM t WHERE id = 1", 1054),
    ];
    for (sql, code) in wrong {
        assert_eq!(error_of(&mut c, sql).await.0, code, "{sql}");
    }
    let after = refusal_counts(&cluster).await;
    let more: Vec<_> = after.iter().zip(&before).map(|(a, b)| a - b).collect();
    let by_class: Vec<_> = errors::ErrorClass::ALL
        .map(errors::ErrorClass::name)
        .into_iter()
        .zip(more)
        .collect();
    let expected = [
        ("mistake", 2),
        ("denied", 1),
        ("unsupported", 3),
        ("unavailable", 0),
        ("aborted", 1),
        ("internal", 0),
    ];
    assert_eq!(by_class, expected);
    cluster.stop();
}

/// Returns the refusal counters in the order of `ErrorClass::ALL`.
async fn refusal_counts(cluster: &Cluster) -> Vec<u64> {
    let mut counts = Vec::new();
    for class in errors::ErrorClass::ALL {
        let name = class.name();
        let line = format!("shardwright_statements_refused_total{{class=\"{name}\"}}");
        counts.push(counter(cluster.admin, &line).await);
    }
    counts
}

#[tokio::test]
async fn show_unsupported_lists_refusals() {
    let (mut c, _) = database().await;
    let (code, text) = error_of(&mut c, "SET PERSIST max_connections = 5").await;
    let listed: Vec<(String, u16, String, String)> = c.query("SHOW UNSUPPORTED").await.unwrap();
    let found = listed.iter().find(|(name, ..)| name == "SetGlobal");
    let (_, number, form, meaning) = found.unwrap();
    let start = form.split('{').next().unwrap();
    assert!(*number == code && text.starts_with(start), "{form}: {text}");
    assert!(!meaning.is_empty() && !meaning.contains('\n'), "{meaning}");
    // User errors are not listed.
    assert!(listed.iter().all(|(name, ..)| name != "NoSavepoint"));
}
