//! The data that an external server holds before it is added, and the clients that keep writing to it.

use crate::harness::cluster::connect_as;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// More rows than one backfill chunk holds.
const ACCOUNTS: u32 = 6_000;
/// The writers use ids from this one upward.
const WRITTEN_FROM: u32 = 100_000;
/// No such table, deadlock and lock wait timeout: the statement changed nothing.
const REFUSED: [u16; 3] = [1146, 1213, 1205];

const TYPES: &str = "CREATE TABLE kinds (id INT, code VARCHAR(9) COLLATE utf8mb4_bin, \
    ti TINYINT(1), bu BIGINT UNSIGNED, z INT(5) ZEROFILL, de DECIMAL(40,10) DEFAULT -1.5, f FLOAT, d DOUBLE, \
    fx FLOAT(9,3), b BIT(9) DEFAULT b'101', y YEAR, da DATE NOT NULL DEFAULT '0000-00-00', dt DATETIME(6), \
    ts TIMESTAMP(3) NULL DEFAULT NOW(3) ON UPDATE NOW(3), tm TIME(2), c CHAR(5) DEFAULT 'a''\\\\', \
    l VARCHAR(9) CHARACTER SET latin1, m3 VARCHAR(9) CHARACTER SET utf8mb3, tx TEXT DEFAULT ('x'), \
    bn BINARY(4), bl MEDIUMBLOB, e ENUM('a', 'é'), s SET('x', 'y'), j JSON, u CHAR(36) DEFAULT (UUID()), \
    mood ENUM('😀', '😁') COLLATE utf8mb4_bin DEFAULT '😁', smile VARCHAR(9) AS (CONCAT(c, '😀')), \
    hidden INT DEFAULT 7 INVISIBLE, twice BIGINT AS (id * 2) STORED, named VARCHAR(9) AS (CONCAT(c, 'x')), \
    PRIMARY KEY (id, code), KEY back (dt DESC, tx(3)), CONSTRAINT positive CHECK (id > 0)) COMMENT 'all'";

const VALUES: &str = r#"INSERT INTO kinds
    (id, code, ti, bu, z, de, f, d, fx, b, y, da, dt, ts, tm, c, l, m3, tx, bn, bl, e, s, j) VALUES
    (1, 'é😀', -128, 18446744073709551615, 3, -123456789012345678901234567890.0123456789, 1e-7,
     -1.2345678901234567e-100, 1.125, 511, 2155, '9999-12-31', '2026-03-29 02:30:00.000001',
     '2038-01-18 00:00:00.999', '-838:59:59', ' a', 'é€', 'ж', '😀 ', x'00FF', x'00FFFE80', 'é', 'x,y',
     '{"b": 1.5, "a": [null, "é😀"]}'),
    (2, '', 0, 0, 0, 0, 3.4e38, 5e-324, 0, 0, 0, '0000-00-00', '2026-00-00 00:00:00', '0000-00-00',
     '0:0:0.01', '', '', '', '', '', '', 'a', '', 'null'),
    (3, 'A', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '2026-02-30', NULL, NULL, NULL,
     NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (3, 'a', 1, 1, 1, 1, -0e0, 1.7976931348623157e308, 1, 1, 1, '2026-01-01', NULL, NULL, NULL,
     'a', 'a', 'a', REPEAT('é', 30000), 'a', REPEAT(x'FF00', 100000), 'a', 'x', '"text"')"#;

pub(super) async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// Creates the database `shop`, whose strings use a collation that the other server flavor lacks.
pub(super) async fn fill(c: &mut Conn, collation: &str) {
    let accounts: Vec<_> = (1..=ACCOUNTS).map(|n| format!("('é{n}@x', 0)")).collect();
    // Numbers of every magnitude, at full precision.
    let number = |n: i32| {
        format!("({n}, '', SIN({n}) * POW(10, {n} % 75 - 38), SIN({n}) * POW(10, {n} - 320))")
    };
    let numbers: Vec<_> = (10..620).map(number).collect();
    let statements = [
        &format!("CREATE DATABASE shop COLLATE {collation}"),
        "USE shop",
        "SET NAMES utf8mb4, sql_mode = 'ALLOW_INVALID_DATES'",
        "CREATE TABLE account (id INT AUTO_INCREMENT PRIMARY KEY, mail VARCHAR(40), n INT)",
        "CREATE TABLE entry (account INT PRIMARY KEY, FOREIGN KEY (account) REFERENCES account (id) \
         ON DELETE CASCADE)",
        "CREATE TABLE nick (id INT PRIMARY KEY, nick VARCHAR(9) UNIQUE)",
        "CREATE TABLE visit (id INT AUTO_INCREMENT PRIMARY KEY, town VARCHAR(20))",
        TYPES,
        VALUES,
        &format!(
            "INSERT INTO kinds (id, code, f, d) VALUES {}",
            numbers.join(",")
        ),
        &format!(
            "INSERT INTO account (mail, n) VALUES {}",
            accounts.join(",")
        ),
        "INSERT INTO nick VALUES (1, 'ann')",
        "INSERT INTO visit (town) VALUES ('Rīga'), ('RIGA'), ('Köln'), ('koln'), ('Rome')",
    ];
    run(c, &statements).await;
}

/// Returns all rows of `kinds`, the table with every column type, read with the binary protocol.
pub(super) async fn kinds(c: &mut Conn) -> Vec<Vec<Value>> {
    let sql = "SELECT kinds.*, hidden FROM shop.kinds ORDER BY id, code";
    let rows: Vec<Row> = c.exec(sql, ()).await.unwrap();
    rows.into_iter().map(Row::unwrap).collect()
}

/// Maps an account id to its value `n` and whether the account has a row in `entry`.
pub(super) type Accounts = BTreeMap<u32, (u32, bool)>;

/// Returns the accounts that the writers have left in the database.
pub(super) async fn accounts(c: &mut Conn) -> Accounts {
    let sql = format!("SELECT id, n FROM shop.account WHERE id >= {WRITTEN_FROM}");
    let rows: Vec<(u32, u32)> = c.query(sql).await.unwrap();
    let mut out: Accounts = rows.iter().map(|(id, n)| (*id, (*n, false))).collect();
    let entries: Vec<u32> = c.query("SELECT account FROM shop.entry").await.unwrap();
    for id in entries {
        out.get_mut(&id).expect("an entry without its account").1 = true;
    }
    let sql = format!("SELECT COUNT(*) FROM shop.account WHERE id < {WRITTEN_FROM}");
    assert_eq!(c.query_first(sql).await.unwrap(), Some(ACCOUNTS));
    out
}

/// Sessions that insert, update and delete directly on the external server and record the acknowledged
/// changes.
pub(super) struct Writers {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU32>,
    tasks: Vec<JoinHandle<Accounts>>,
}

impl Writers {
    pub(super) async fn start(port: u16, user: &str, password: &str) -> Writers {
        let stop = Arc::<AtomicBool>::default();
        let done = Arc::<AtomicU32>::default();
        let mut tasks = Vec::new();
        for n in 1..=2 {
            tasks.push(tokio::spawn(write(
                connect_as(port, user, password).await,
                n * WRITTEN_FROM,
                stop.clone(),
                done.clone(),
            )));
        }
        Writers { stop, done, tasks }
    }

    /// Waits until the external server has accepted some more writes.
    pub(super) async fn wait_for_progress(&self) {
        let before = self.done.load(Ordering::Relaxed);
        let since = Instant::now();
        while self.done.load(Ordering::Relaxed) < before + 50 {
            assert!(
                since.elapsed() < super::TIMEOUT,
                "the external server accepts no writes"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(super) async fn finish(self) -> Accounts {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Accounts::new();
        for task in self.tasks {
            all.extend(task.await.unwrap());
        }
        all
    }
}

async fn write(mut c: Conn, first: u32, stop: Arc<AtomicBool>, done: Arc<AtomicU32>) -> Accounts {
    let mut own = Accounts::new();
    let mut step = 0;
    while !stop.load(Ordering::Relaxed) {
        let id = first + step / 4 % 97;
        step += 1;
        let (sql, then) = match (own.get(&id), step % 5) {
            (None, _) => (
                format!("INSERT INTO shop.account VALUES ({id}, 'w', 0)"),
                Some((0, false)),
            ),
            (Some((n, false)), _) => (
                format!("INSERT INTO shop.entry VALUES ({id})"),
                Some((*n, true)),
            ),
            (Some(_), 0) => (format!("DELETE FROM shop.account WHERE id = {id}"), None),
            (Some(_), _) => {
                let sql = format!("UPDATE shop.account SET n = {step} WHERE id = {id}");
                (sql, Some((step, true)))
            }
        };
        match c.query_drop(&sql).await {
            Ok(()) => {
                own.remove(&id);
                own.extend(then.map(|row| (id, row)));
                done.fetch_add(1, Ordering::Relaxed);
            }
            Err(mysql_async::Error::Server(e)) if REFUSED.contains(&e.code) => {}
            Err(e) => panic!("{sql}: {e}"),
        }
        // Other tests need the machine too.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    own
}
