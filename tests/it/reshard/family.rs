//! Tables move with the foreign keys between them, and no client notices.

use super::{finish, jobs, run, start, wait};
use crate::cluster::{Cluster, connect, error_of};
use crate::shardctl::{fine, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const TABLES: [&str; 10] = [
    "CREATE DATABASE f",
    "USE f",
    "CREATE TABLE country (code CHAR(2) PRIMARY KEY) SHARD BY REFERENCE",
    "CREATE TABLE customer (id INT PRIMARY KEY, name VARCHAR(20)) SHARD BY HASH (id)",
    "CREATE TABLE orders (customer INT, id INT, country CHAR(2), before_it INT, PRIMARY KEY (customer, id), \
     CONSTRAINT whose FOREIGN KEY (customer) REFERENCES customer (id), \
     CONSTRAINT `to, where` FOREIGN KEY (country) REFERENCES country (code), \
     FOREIGN KEY (customer, before_it) REFERENCES orders (customer, id)) \
     SHARD BY HASH (customer) WITH customer",
    "INSERT INTO country VALUES ('lv'), ('no')",
    "INSERT INTO customer SELECT seq, 'x' FROM seq_1_to_300",
    "INSERT INTO orders SELECT id, 1, 'lv', NULL FROM customer",
    "CREATE TABLE part (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
    "CREATE TABLE piece (id INT PRIMARY KEY, part INT, FOREIGN KEY (part) REFERENCES part (id)) \
     SHARD BY SINGLE ON s2",
];

/// Rows that are referred to come, and go as soon as nothing refers to them.
async fn comes_and_goes(port: u16, stop: Arc<AtomicBool>) -> u32 {
    let (mut c, mut rounds) = (connect(port).await, 0);
    while !stop.load(Ordering::Relaxed) {
        rounds += 1;
        let id = 1_000 + rounds % 50;
        let all = [
            "USE f".to_string(),
            "INSERT INTO country VALUES ('xx')".to_string(),
            format!("INSERT INTO customer VALUES ({id}, 'y')"),
            format!("INSERT INTO orders VALUES ({id}, 1, 'xx', NULL), ({id}, 2, 'xx', 1)"),
            format!("DELETE FROM orders WHERE customer = {id} AND id = 2"),
            format!("DELETE FROM orders WHERE customer = {id}"),
            format!("DELETE FROM customer WHERE id = {id}"),
            "DELETE FROM country WHERE code = 'xx'".to_string(),
        ];
        run(&mut c, &all.each_ref().map(String::as_str)).await;
    }
    rounds
}

/// Every shard refuses what one server would.
async fn holds(c: &mut Conn) {
    for id in [1, 2, 3, 4, 5, 6] {
        for (sql, code) in [
            (format!("DELETE FROM customer WHERE id = {id}"), 1451),
            (
                format!("INSERT INTO orders VALUES ({id}, 9, 'zz', NULL)"),
                1452,
            ),
            (
                format!("INSERT INTO orders VALUES ({id}, 9, 'lv', 7)"),
                1452,
            ),
            (
                format!("INSERT INTO orders VALUES (99{id}, 1, 'lv', NULL)"),
                1452,
            ),
        ] {
            assert_eq!(error_of(c, &sql).await.0, code, "{sql}");
        }
    }
    assert_eq!(
        error_of(c, "DELETE FROM country WHERE code = 'lv'").await.0,
        1451
    );
    assert_eq!(error_of(c, "INSERT INTO piece VALUES (1, 1)").await.0, 1452);
    let (_, create): (String, String) = c
        .query_first("SHOW CREATE TABLE orders")
        .await
        .unwrap()
        .unwrap();
    for name in [
        "CONSTRAINT `whose`",
        "CONSTRAINT `to, where`",
        "CONSTRAINT `orders_ibfk_1`",
    ] {
        assert_eq!(create.matches(name).count(), 1, "{create}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_that_refer_to_each_other_move_together() {
    let cluster = Cluster::start("reshard-family", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &TABLES).await;
    holds(&mut c).await;
    for (table, rule, why) in [
        ("f.piece", "SINGLE ON s1", "would cross shards"),
        ("f.part", "SINGLE ON s1", "does not move with it"),
        ("f.orders", "HASH (id)", "would cross shards"),
    ] {
        refused(&cluster, &["reshard", "start", "--rule", table, rule], why);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn(comes_and_goes(cluster.port, stop.clone()));
    start(&cluster, &["--drain", "s2"]);
    holds(&mut c).await;
    // The last statement of each attempt waits, so that copies with the tables' names are put back.
    let mut keeper = connect(crate::configured::servers_of(&cluster, 2)[1].port).await;
    let places = [
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "BEGIN",
        "SELECT * FROM shardwright_sys.reshard WHERE direction = 'there' FOR UPDATE",
    ];
    run(&mut keeper, &places).await;
    for job in jobs(&cluster) {
        fine(&cluster, &["reshard", "rollback", &job["job"].to_string()]);
    }
    wait(&cluster, "attempts that are given up", |jobs| {
        let is_late = |t: &str| t.contains("longer than statements may wait");
        jobs.iter()
            .all(|j| j["trouble"].as_str().is_some_and(is_late))
    });
    holds(&mut c).await;
    run(&mut keeper, &["COMMIT"]).await;
    wait(&cluster, "the way back", |jobs| jobs.is_empty());
    holds(&mut c).await;
    start(&cluster, &["--drain", "s2"]);
    finish(&cluster);
    start(&cluster, &["--spread"]);
    finish(&cluster);
    stop.store(true, Ordering::Relaxed);
    assert!(load.await.unwrap() > 10);
    holds(&mut c).await;
    cluster.stop();
}

/// Tables whose rows servers delete and change with those of others.
const CASCADES: [&str; 11] = [
    "CREATE DATABASE g",
    "USE g",
    "CREATE TABLE orders (customer INT, id INT, PRIMARY KEY (customer, id)) SHARD BY HASH (customer)",
    "CREATE TABLE item (customer INT, orders INT, n INT, PRIMARY KEY (customer, orders, n), \
     FOREIGN KEY (customer, orders) REFERENCES orders (customer, id) ON DELETE CASCADE ON UPDATE CASCADE) \
     SHARD BY HASH (customer) WITH orders",
    "CREATE TABLE part (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
    "CREATE TABLE piece (id INT PRIMARY KEY, part INT, FOREIGN KEY (part) REFERENCES part (id) \
     ON DELETE CASCADE ON UPDATE CASCADE) SHARD BY SINGLE ON s2",
    "CREATE TABLE note (id INT PRIMARY KEY, customer INT, orders INT, KEY (customer), \
     FOREIGN KEY (orders) REFERENCES part (id) ON DELETE SET NULL ON UPDATE CASCADE, \
     FOREIGN KEY (customer) REFERENCES part (id) ON DELETE SET NULL ON UPDATE SET NULL) \
     SHARD BY SINGLE ON s2",
    "INSERT INTO orders SELECT seq DIV 3, seq FROM seq_1_to_3000",
    "INSERT INTO item SELECT customer, id, seq FROM orders JOIN seq_1_to_3",
    "INSERT INTO part SELECT seq FROM seq_1_to_3000",
    "INSERT INTO note SELECT seq, seq, 3001 - seq FROM seq_1_to_3000",
];

const SUMS: &str = "SELECT (SELECT COUNT(*) FROM item), (SELECT SUM(orders * n) FROM item), \
                    (SELECT COUNT(part) FROM piece), (SELECT SUM(part * id) FROM piece), \
                    (SELECT SUM(orders * id) FROM note), (SELECT SUM(customer * id) FROM note)";

async fn sums(c: &mut Conn) -> (u64, u64, u64, u64, u64, u64) {
    c.query_first(SUMS).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_servers_change_with_others_move_too() {
    let cluster = Cluster::start("reshard-cascades", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &CASCADES).await;
    run(&mut c, &["INSERT INTO piece SELECT id, id FROM part"]).await;
    fine(&cluster, &["reshard", "start", "--drain", "s2", "--wait"]);
    // A switch that is only tried says what it would wait for.
    let ready = jobs(&cluster)[0]["job"].to_string();
    let tried = ["reshard", "cutover", &ready, "--dry-run"];
    assert!(fine(&cluster, &tried).contains("every row is copied and compared"));
    let own = [
        "BEGIN",
        "SELECT COUNT(*) FROM orders",
        "SELECT COUNT(*) FROM part",
    ];
    run(&mut c, &own).await;
    refused(&cluster, &tried, "uses the tables at this moment");
    run(&mut c, &["ROLLBACK"]).await;
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");
    let mut last = sums(&mut c).await;
    // There, and back: the log names none of these rows.
    for (verb, rest) in [("cutover", 0), ("rollback", 1)] {
        run(
            &mut c,
            &[
                &format!("DELETE FROM orders WHERE id % 7 = {rest}"),
                &format!("UPDATE orders SET id = id + 10000 WHERE id % 5 = {rest}"),
                &format!("DELETE FROM part WHERE id % 7 = {rest}"),
                &format!("UPDATE part SET id = id + 10000 WHERE id % 5 = {rest}"),
            ],
        )
        .await;
        let now = sums(&mut c).await;
        assert!(
            now.0 < last.0
                && now.2 < last.2
                && now.3 != last.3
                && now.4 != last.4
                && now.5 < last.5,
            "{now:?}"
        );
        for job in jobs(&cluster) {
            fine(&cluster, &["reshard", verb, &job["job"].to_string()]);
        }
        let is_there = |j: &serde_json::Value| verb == "cutover" && j["phase"] == "switched";
        wait(&cluster, verb, |jobs| jobs.iter().all(is_there));
        assert_eq!(sums(&mut c).await, now, "{verb}");
        last = now;
    }

    let more = [
        "CREATE TABLE city (id INT PRIMARY KEY) SHARD BY REFERENCE",
        "CREATE TABLE street (id INT PRIMARY KEY, city INT, CONSTRAINT gone FOREIGN KEY (city) \
         REFERENCES city (id) ON DELETE CASCADE) SHARD BY HASH (id)",
    ];
    run(&mut c, &more).await;
    let drain = ["reshard", "start", "--drain", "s2"];
    refused(&cluster, &drain, "the foreign key gone of g.street");
    let more = [
        "DROP TABLE street",
        "CREATE TABLE street (id INT PRIMARY KEY, city INT, FOREIGN KEY (city) REFERENCES city (id)) \
         SHARD BY HASH (id)",
    ];
    run(&mut c, &more).await;
    // Nothing may begin to refer to what moves, nor may what is referred to change.
    fine(
        &cluster,
        &[&drain[..], &["--rows-per-second", "1"]].concat(),
    );
    for sql in [
        "CREATE TABLE late (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES part (id)) SHARD BY SINGLE ON s2",
        "ALTER TABLE city ADD COLUMN name VARCHAR(9)",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1205 && text.contains("redistribution"),
            "{code} {text}"
        );
    }
    cluster.stop();
}
