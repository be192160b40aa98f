//! A plain read after a lock sees what the lock's previous holder has committed, as on a single server.

use crate::harness::cluster::{connect, error_of, plain, shared, xa_cluster};
use crate::harness::tier::by_tier;
use crate::locking::locking_reads::Site;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Puts odd and even ids on different shards. A plain server ignores it.
pub const ON_TWO_SHARDS: &str = "/*!999990 SHARD BY LIST (id) \
    (PARTITION odd VALUES IN (1, 3, 5) ON s1, PARTITION even VALUES IN (2, 4, 6) ON s2) */";

/// Creates an empty database on a proxy and on a plain MariaDB server.
pub async fn empty_sites(proxy: u16, server: u16, name: &str) -> [Site; 2] {
    let sites = [proxy, server].map(|port| Site {
        port,
        login: ("root", ""),
        database: format!("{name}_{proxy}_{port}"),
        is_mysql: false,
    });
    for site in &sites {
        run(
            &mut connect(site.port).await,
            &[&format!("CREATE DATABASE {}", site.database)],
        )
        .await;
    }
    sites
}

async fn pay(c: &mut Conn, lock: &str, read: &str) {
    run(c, &["BEGIN", lock]).await;
    let balance: i64 = c.query_first(read).await.unwrap().unwrap();
    if balance >= 100 {
        let debit = "UPDATE account SET balance = balance - 100 WHERE id = 2";
        run(
            c,
            &[
                debit,
                "UPDATE customer SET payments = payments + 1 WHERE id = 1",
            ],
        )
        .await;
    }
    run(c, &["COMMIT"]).await;
}

/// Two payments lock a customer and check a balance on another shard. Only one may pass.
pub async fn check_payments(site: &Site) {
    let (mut a, mut b) = site.pair().await;
    let setup = [
        &format!("CREATE TABLE customer (id INT PRIMARY KEY, payments INT) {ON_TWO_SHARDS}"),
        &format!("CREATE TABLE account (id INT PRIMARY KEY, balance INT) {ON_TWO_SHARDS}"),
        "INSERT INTO customer VALUES (1, 0)",
        "INSERT INTO account VALUES (2, 0)",
    ];
    run(&mut a, &setup).await;
    let locks = [
        "SELECT id FROM customer WHERE id = 1 FOR UPDATE",
        "UPDATE customer SET payments = payments WHERE id = 1",
    ];
    let reads = [
        "SELECT balance FROM account WHERE id = 2",
        "SELECT SUM(balance) FROM account",
        "SELECT balance FROM customer c JOIN account a ON a.id = c.id + 1",
    ];
    let locking_reads = [
        "SELECT (SELECT balance FROM account WHERE id = 2) FROM customer WHERE id = 1 FOR UPDATE",
        "SELECT (SELECT SUM(balance) FROM account a WHERE a.id > c.id) FROM customer c \
         WHERE id = 1 FOR UPDATE",
    ];
    let pairs = locks
        .into_iter()
        .flat_map(|lock| reads.map(|read| (lock, read)));
    let pairs = pairs.chain(locking_reads.map(|read| ("DO 0", read)));
    for level in ["REPEATABLE READ", "READ COMMITTED"] {
        for c in [&mut a, &mut b] {
            run(
                c,
                &[&format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}")],
            )
            .await;
        }
        for (lock, read) in pairs.clone().cycle().take(by_tier(24, 1_000)) {
            run(&mut a, &["UPDATE account SET balance = 100 WHERE id = 2"]).await;
            tokio::join!(pay(&mut a, lock, read), pay(&mut b, lock, read));
            assert_eq!(
                a.query_first(reads[0]).await.unwrap(),
                Some(0),
                "{level}: {lock}; {read}"
            );
        }
    }
}

/// Statements for which the proxy sends queries of its own, and which start no snapshot on a server.
const WITHOUT_SNAPSHOT: [&str; 33] = [
    "DO 1",
    "SELECT * FROM parent LIMIT 0",
    "SELECT * FROM parent WHERE 1 = 0",
    "SELECT id FROM parent WHERE id = 1 FOR UPDATE",
    "SELECT id FROM parent WHERE id IN (1, 2) FOR UPDATE",
    "SELECT id FROM parent WHERE email = 'b' FOR UPDATE",
    "SELECT id FROM child WHERE serial = 2 FOR UPDATE",
    "SELECT id FROM parent ORDER BY v LIMIT 1 FOR UPDATE",
    "SELECT id FROM parent ORDER BY v LIMIT 1 FOR UPDATE SKIP LOCKED",
    "SELECT SUM(v) FROM parent LOCK IN SHARE MODE",
    "SELECT c.id FROM child c JOIN parent p ON p.id = c.v WHERE c.id = 1 FOR UPDATE",
    "SELECT p.id FROM parent p JOIN child c ON c.id = p.v WHERE p.id = 1 FOR UPDATE",
    "SELECT p.id FROM parent p JOIN child c ON c.v = p.v ORDER BY p.id LIMIT 1 FOR UPDATE",
    "SELECT p.id FROM parent p JOIN kind k ON k.id = p.v WHERE p.id = 1 FOR UPDATE",
    "SELECT id FROM kind WHERE v = 0 FOR UPDATE",
    "INSERT INTO parent VALUES (3, 'c', 0), (4, 'd', 0)",
    "INSERT IGNORE INTO parent VALUES (3, 'b', 0), (4, 'd', 0)",
    "INSERT INTO parent VALUES (3, 'b', 0) ON DUPLICATE KEY UPDATE v = v + 1",
    "REPLACE INTO parent VALUES (3, 'b', 0)",
    "INSERT INTO child VALUES (77, 3, 0)",
    "INSERT IGNORE INTO child (id, v) VALUES (1, 0), (4, 0)",
    "INSERT INTO child (id, v) SELECT id + 3, v FROM parent",
    "INSERT INTO child (id, v) SELECT 3, SUM(v) FROM parent",
    "UPDATE parent SET email = 'z' WHERE id = 1",
    "UPDATE parent SET id = 4 WHERE id = 1",
    "UPDATE child SET id = 1, v = 5 WHERE serial = 1",
    "UPDATE parent p JOIN child c ON c.id = p.v SET p.v = c.v WHERE p.id = 1",
    "UPDATE parent SET v = (SELECT MAX(v) FROM child) WHERE id = 1",
    "UPDATE kind SET v = 1 WHERE v = 0",
    "DELETE FROM parent WHERE email = 'b'",
    "DELETE FROM child ORDER BY v LIMIT 1",
    "DELETE FROM child WHERE id IN (SELECT v FROM parent WHERE id = 1)",
    "SET @total = (SELECT SUM(v) FROM parent)",
];

/// Returns the statements after which a transaction's first plain read misses a later commit.
async fn early_snapshots(site: &Site, setting: &str) -> Vec<&'static str> {
    let (mut a, mut b) = site.pair().await;
    run(&mut a, &[setting]).await;
    let mut early = Vec::new();
    for (n, sql) in (1..).zip(WITHOUT_SNAPSHOT) {
        run(&mut a, &["BEGIN", sql]).await;
        run(
            &mut b,
            &[&format!("UPDATE marker SET v = {n} WHERE id > 0")],
        )
        .await;
        match a.query::<i64, _>("SELECT v FROM marker").await {
            // On a busy machine, the cut can expire.
            Err(error) if error.to_string().contains("snapshot_hold_ms") => {}
            seen => early.extend((seen.unwrap() != [n, n]).then_some(sql)),
        }
        run(&mut a, &["ROLLBACK"]).await;
    }
    early
}

pub async fn check_snapshot_starts(sites: &[Site; 2]) {
    let setup = [
        &format!("CREATE TABLE marker (id INT PRIMARY KEY, v INT) {ON_TWO_SHARDS}"),
        &format!(
            "CREATE TABLE parent (id INT PRIMARY KEY, email CHAR(9) UNIQUE, v INT) {ON_TWO_SHARDS}"
        ),
        &format!(
            "CREATE TABLE child (serial INT AUTO_INCREMENT PRIMARY KEY, id INT NOT NULL UNIQUE, v INT) \
             {ON_TWO_SHARDS}"
        ),
        "CREATE TABLE kind (id INT PRIMARY KEY, v INT) /*!999990 SHARD BY REFERENCE */",
        "INSERT INTO marker VALUES (1, 0), (2, 0)",
        "INSERT INTO parent VALUES (1, 'a', 2), (2, 'b', 1)",
        "INSERT INTO child VALUES (1, 1, 2), (2, 2, 1)",
        "INSERT INTO kind VALUES (1, 0), (2, 0)",
    ];
    for site in sites {
        run(&mut site.session().await, &setup).await;
    }
    for (site, setting) in [
        (&sites[1], "DO 1"),
        (&sites[0], "SET shardwright_consistent_read = AUTO"),
        (&sites[0], "SET shardwright_consistent_read = ON"),
    ] {
        assert_eq!(early_snapshots(site, setting).await, [""; 0], "{setting}");
    }
}

#[tokio::test]
async fn a_row_lock_prevents_an_overdraft_on_another_shard() {
    for cluster in [shared(), xa_cluster()] {
        let [site, _] = empty_sites(cluster.port, plain().shard_port, "payments").await;
        check_payments(&site).await;
    }
}

#[tokio::test]
async fn the_snapshot_starts_at_the_first_plain_read() {
    check_snapshot_starts(&empty_sites(shared().port, plain().shard_port, "snapshots").await).await;
}

#[tokio::test]
async fn atomic_reads_do_not_mix_in_a_snapshot_that_another_statement_started() {
    let [site, _] = empty_sites(shared().port, plain().shard_port, "early").await;
    let (mut reader, mut writer) = site.pair().await;
    let setup = [
        &format!("CREATE TABLE account (id INT PRIMARY KEY, balance INT) {ON_TWO_SHARDS}"),
        "INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)",
        "CREATE PROCEDURE touch(wanted INT) BEGIN UPDATE account SET balance = 0 WHERE id = wanted; \
         SELECT balance FROM account WHERE id = wanted; END",
        "SET shardwright_consistent_read = ON",
    ];
    run(&mut reader, &setup).await;
    let transfer = "UPDATE account SET balance = balance + IF(id = 1, -5, 5) WHERE id IN (1, 2)";
    let total = "SELECT SUM(balance) FROM account";
    for first in [
        "EXPLAIN SELECT * FROM account WHERE id = 1",
        "CHECKSUM TABLE account",
    ] {
        run(&mut reader, &["BEGIN", first]).await;
        run(&mut writer, &[transfer]).await;
        assert_eq!(reader.query_first(total).await.unwrap(), Some(0), "{first}");
    }
    for first in [
        "CALL touch(3)",
        "SELECT (SELECT balance FROM account WHERE id = 1) FROM account WHERE id = 3 FOR UPDATE",
    ] {
        run(&mut reader, &["BEGIN", first]).await;
        run(&mut writer, &[transfer]).await;
        let (_, message) = error_of(&mut reader, total).await;
        // On a busy machine, the cut can expire.
        assert!(
            message.contains("by itself") || message.contains("snapshot_hold_ms"),
            "{first}: {message}"
        );
        run(&mut reader, &["BEGIN", total, first]).await;
        run(&mut writer, &[transfer]).await;
        assert_eq!(reader.query_first(total).await.unwrap(), Some(0), "{first}");
    }
}
