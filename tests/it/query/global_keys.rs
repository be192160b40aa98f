//! Unique keys without the sharding key: global indexes and explicit ids.

pub mod random;

use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, plain, shared};
use crate::harness::configured::servers_of;
use crate::harness::tier::by_tier;
use crate::query::compare::Pair;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;

const MEMBER: &str =
    "CREATE TABLE member (id INT PRIMARY KEY, email VARCHAR(60) UNIQUE, v INT) SHARD BY HASH (id)";

/// Connects to each shard directly.
pub async fn shards_of(cluster: &Cluster, shards: u16) -> Vec<Conn> {
    let mut all = Vec::new();
    for server in servers_of(cluster, shards) {
        all.push(connect_as(server.port, "root", "").await);
    }
    all
}

/// Asserts that no two rows of the tables have the same `email`, and that each has an index entry. Returns
/// the number of entries without a row.
pub async fn check_emails(shards: &mut [Conn], database: &str, tables: &[&str]) -> usize {
    let mut rows = BTreeSet::new();
    let mut entries = BTreeSet::new();
    for shard in shards {
        let weights = |column: &str, table: &str| {
            format!(
                "SELECT HEX(WEIGHT_STRING(TRIM({column}))) FROM {database}.{table} \
                 WHERE {column} IS NOT NULL FOR UPDATE"
            )
        };
        for table in tables {
            for email in shard
                .query::<String, _>(weights("email", table))
                .await
                .unwrap()
            {
                assert!(rows.insert(email.clone()), "{table} has {email} twice");
            }
        }
        let indexes = format!(
            "SELECT TABLE_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = '{database}' \
             AND COLUMN_NAME = 'k0' AND DATA_TYPE = 'varchar'"
        );
        for index in shard.query::<String, _>(indexes).await.unwrap() {
            entries.extend(
                shard
                    .query::<String, _>(weights("k0", &index))
                    .await
                    .unwrap(),
            );
        }
    }
    let missing = Vec::from_iter(rows.difference(&entries));
    assert!(missing.is_empty(), "rows without entries: {missing:?}");
    entries.len() - rows.len()
}

#[tokio::test]
async fn statements_agree_with_a_single_server() {
    let mut pair = Pair::new("global_keys").await;
    pair.file("global_keys").await;
    pair.check(100);
}

#[tokio::test]
async fn prefixes_generated_columns_and_control_characters_agree_with_a_single_server() {
    let mut pair = Pair::new("global_key_parts").await;
    pair.file("global_key_parts").await;
    pair.check(80);
}

#[tokio::test]
async fn random_writes_agree_with_a_single_server_in_both_modes() {
    let cluster = Cluster::start("global-random", 3, &[]);
    let mut shards = shards_of(&cluster, 3).await;
    for mode in ["xa", "compensating"] {
        cluster.set("transaction_mode", mode);
        for seed in 0..by_tier(1, 3) {
            let ours = connect(cluster.port).await;
            let theirs = connect(plain().shard_port).await;
            let database = format!("global_{mode}_{seed}");
            let seed = seed + u64::from(mode == "xa") * 100;
            random::compare(seed, by_tier(300, 2_000), &database, ours, theirs).await;
            check_emails(&mut shards, &database, &random::TABLES[..5]).await;
        }
    }
    drop(shards);
    cluster.stop();
}

#[tokio::test]
async fn updates_and_deletes_remove_their_entries() {
    let (mut c, db) = database().await;
    let rows = Vec::from_iter((1..=40).map(|n| format!("({n}, 'm{n}', {n})"))).join(", ");
    let statements = [
        MEMBER,
        &format!("INSERT INTO member VALUES {rows}"),
        "UPDATE member SET email = 'new' WHERE id = 1",
        "UPDATE member SET email = NULL WHERE email = 'm2'",
        "UPDATE member SET email = CONCAT(email, '+') WHERE v > 30",
        "UPDATE member SET email = CONCAT(email, '+') ORDER BY v DESC LIMIT 3",
        "UPDATE member SET id = id + 100 WHERE v IN (3, 4, 5)",
        "DELETE FROM member WHERE id = 6",
        "DELETE FROM member WHERE v BETWEEN 7 AND 12",
        "DELETE FROM member ORDER BY v DESC LIMIT 2",
        "DELETE a FROM member a JOIN member b ON a.v = b.v + 1 WHERE b.v = 13",
        "INSERT IGNORE INTO member VALUES (20, 'skipped', 0), (50, 'm21', 0), (51, 'm51', 0)",
        "INSERT INTO member VALUES (22, 'unused', 0) ON DUPLICATE KEY UPDATE v = 0",
        "REPLACE INTO member VALUES (52, 'm23', 0)",
    ];
    run(&mut c, &statements).await;
    assert_eq!(
        error_of(
            &mut c,
            "INSERT INTO member VALUES (60, 'free', 0), (61, 'M24', 0)"
        )
        .await
        .0,
        1062
    );
    assert_eq!(
        check_emails(&mut shards_of(shared(), 2).await, &db, &["member"]).await,
        0
    );
}

/// Mode `single` refuses a second shard.
#[tokio::test]
async fn update_that_keeps_the_indexed_values_stays_on_one_shard() {
    let (mut c, _) = database().await;
    let rows = Vec::from_iter((1..=8).map(|n| format!("({n}, 'm{n}', 0)"))).join(", ");
    run(
        &mut c,
        &[MEMBER, &format!("INSERT INTO member VALUES {rows}")],
    )
    .await;
    run(&mut c, &["SET shardwright_transaction_mode = single"]).await;
    for n in 1..=8 {
        let update = "UPDATE member SET id = ?, email = ?, v = 1 WHERE id = ?";
        c.exec_drop(update, (n, format!("m{n}"), n)).await.unwrap();
        assert_eq!(c.affected_rows(), 1);
    }
    for sql in [
        "UPDATE member SET email = 'x' WHERE id = 1",
        "INSERT INTO member VALUES (9, 'x', 0)",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && text.contains("mode single"),
            "{sql}: {text}"
        );
    }
}

#[tokio::test]
async fn entries_that_a_cascade_leaves_are_taken_over() {
    let (mut c, _) = database().await;
    let setup = [
        "CREATE TABLE team (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE player (id INT AUTO_INCREMENT PRIMARY KEY, team INT NOT NULL, email VARCHAR(9) UNIQUE, \
         FOREIGN KEY (team) REFERENCES team (id) ON DELETE CASCADE) SHARD BY HASH (team)",
        "INSERT INTO team VALUES (1), (2), (3), (4), (5), (6), (7)",
        "INSERT INTO player (team, email) VALUES (1, 'a')",
    ];
    run(&mut c, &setup).await;
    for team in 2..=7 {
        let insert = format!("INSERT INTO player (team, email) VALUES ({team}, 'A')");
        assert_eq!(error_of(&mut c, &insert).await.0, 1062);
        run(
            &mut c,
            &[
                &format!("DELETE FROM team WHERE id = {}", team - 1),
                &insert,
            ],
        )
        .await;
    }
}

/// Loaders such as myloader insert explicit ids in parallel transactions.
#[tokio::test]
async fn explicit_ids_lock_no_gaps_and_wait_for_uncommitted_rows() {
    let (mut c, db) = database().await;
    let table = "CREATE TABLE o (id INT AUTO_INCREMENT PRIMARY KEY, k INT) SHARD BY HASH (k)";
    let mut other = connect(shared().port).await;
    run(
        &mut c,
        &[table, "SET innodb_lock_wait_timeout = 1", "BEGIN"],
    )
    .await;
    run(
        &mut other,
        &[
            &format!("USE {db}"),
            "SET innodb_lock_wait_timeout = 1",
            "BEGIN",
        ],
    )
    .await;
    for k in 1..=6 {
        run(&mut c, &[&format!("INSERT INTO o VALUES ({k}, {k})")]).await;
        run(
            &mut other,
            &[&format!("INSERT INTO o VALUES ({}, {k})", k + 100)],
        )
        .await;
    }
    run(&mut other, &["COMMIT"]).await;
    for k in [1, 4] {
        assert_eq!(
            error_of(&mut other, &format!("INSERT INTO o VALUES (1, {k})"))
                .await
                .0,
            1205
        );
    }
    run(&mut c, &["COMMIT"]).await;
    for k in 1..=6 {
        assert_eq!(
            error_of(&mut other, &format!("INSERT INTO o VALUES (1, {k})"))
                .await
                .0,
            1062
        );
    }
}

#[tokio::test]
async fn writes_that_cannot_be_checked_are_refused() {
    let (mut c, _) = database().await;
    let setup = [
        MEMBER,
        "CREATE VIEW every_member AS SELECT id, email FROM member",
        "CREATE TABLE isam (id INT AUTO_INCREMENT PRIMARY KEY, k INT) ENGINE=MyISAM SHARD BY HASH (k)",
    ];
    run(&mut c, &setup).await;
    for (sql, part) in [
        (
            "INSERT INTO every_member VALUES (1, 'a')",
            "global unique index",
        ),
        (
            "UPDATE every_member SET email = 'a' WHERE id = 1",
            "global key",
        ),
        ("INSERT INTO isam VALUES (1, 1)", "cannot roll back"),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 1235 && text.contains(part), "{sql}: {code} {text}");
    }
    assert_eq!(
        c.query_first("SELECT COUNT(*) FROM member").await.unwrap(),
        Some(0)
    );
}
