//! TPC-C New-Order and Payment transactions, mostly distributed, while proxies and shards are killed. After
//! each round the consistency conditions of the standard (clause 3.3.2) must hold, and so must sums across
//! the shards.

use super::commit_faults::after;
use super::list_append::Xorshift;
use super::testbed::log_in;
use super::{FaultAction, FaultRule, Testbed, rounds};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

const CLIENTS: u64 = 4;
const WAREHOUSES: u64 = 4;
const DISTRICTS: u64 = 2;
const ITEMS: u64 = 20;

/// Table definitions. Each table is sharded by warehouse.
const TABLES: [&str; 7] = [
    "warehouse (w INT PRIMARY KEY, ytd BIGINT NOT NULL)",
    "district (w INT, d INT, next_o INT NOT NULL, ytd BIGINT NOT NULL, PRIMARY KEY (w, d))",
    "customer (w INT, d INT, balance BIGINT NOT NULL, PRIMARY KEY (w, d))",
    "orders (w INT, d INT, o INT, line_count INT NOT NULL, PRIMARY KEY (w, d, o))",
    "new_orders (w INT, d INT, o INT, PRIMARY KEY (w, d, o))",
    "order_line (w INT, d INT, o INT, n INT, item INT, from_w INT, quantity INT, \
     PRIMARY KEY (w, d, o, n))",
    "stock (w INT, item INT, quantity INT NOT NULL, ytd BIGINT NOT NULL, PRIMARY KEY (w, item))",
];

/// Queries that count consistency violations on one shard.
pub const CONDITIONS: [&str; 4] = [
    "SELECT COUNT(*) FROM warehouse AS x \
     WHERE ytd <> (SELECT SUM(ytd) FROM district AS y WHERE y.w = x.w)",
    "SELECT COUNT(*) FROM district AS x WHERE next_o - 1 <> \
     (SELECT COALESCE(MAX(o), 0) FROM orders AS y WHERE y.w = x.w AND y.d = x.d)",
    "SELECT COUNT(*) FROM district AS x WHERE next_o - 1 <> \
     (SELECT COUNT(*) FROM new_orders AS y WHERE y.w = x.w AND y.d = x.d)",
    "SELECT COUNT(*) FROM orders AS x WHERE line_count <> \
     (SELECT COUNT(*) FROM order_line AS y WHERE (y.w, y.d, y.o) = (x.w, x.d, x.o))",
];

/// Pairs of sums that must be equal across all shards: ordered quantity and stock consumed; payments received
/// and payments made.
pub const SUMS: [[&str; 2]; 2] = [
    [
        "SELECT CAST(COALESCE(SUM(quantity), 0) AS SIGNED) FROM order_line",
        "SELECT CAST(SUM(ytd) AS SIGNED) FROM stock",
    ],
    [
        "SELECT CAST(SUM(ytd) AS SIGNED) FROM warehouse",
        "SELECT CAST(SUM(-balance) AS SIGNED) FROM customer",
    ],
];

/// Returns the statements that create and fill the tables. `shards` follows the sharding key.
pub fn schema(shards: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (i, table) in TABLES.iter().enumerate() {
        let with = if i == 0 {
            shards
        } else {
            " WITH bank.warehouse"
        };
        all.push(format!("CREATE TABLE {table} SHARD BY HASH (w){with}"));
    }
    for w in 1..=WAREHOUSES {
        all.push(format!("INSERT INTO warehouse VALUES ({w}, 0)"));
        for d in 1..=DISTRICTS {
            all.push(format!("INSERT INTO district VALUES ({w}, {d}, 1, 0)"));
            all.push(format!("INSERT INTO customer VALUES ({w}, {d}, 0)"));
        }
        let items = (1..=ITEMS).map(|i| format!("({w}, {i}, 50, 0)"));
        let items: Vec<String> = items.collect();
        all.push(format!("INSERT INTO stock VALUES {}", items.join(", ")));
    }
    all
}

async fn payment(c: &mut Conn, rng: &mut Xorshift) -> Result<(), Error> {
    let w = 1 + rng.below(WAREHOUSES);
    let from = 1 + rng.below(WAREHOUSES);
    let d = 1 + rng.below(DISTRICTS);
    let amount = 1 + rng.below(5_000);
    for sql in [
        "BEGIN".to_string(),
        format!("UPDATE warehouse SET ytd = ytd + {amount} WHERE w = {w}"),
        format!("UPDATE district SET ytd = ytd + {amount} WHERE w = {w} AND d = {d}"),
        format!("UPDATE customer SET balance = balance - {amount} WHERE w = {from} AND d = {d}"),
        "COMMIT".to_string(),
    ] {
        c.query_drop(sql).await?;
    }
    Ok(())
}

async fn new_order(c: &mut Conn, rng: &mut Xorshift) -> Result<(), Error> {
    let w = 1 + rng.below(WAREHOUSES);
    let d = 1 + rng.below(DISTRICTS);
    c.query_drop("BEGIN").await?;
    let next = format!("SELECT next_o FROM district WHERE w = {w} AND d = {d} FOR UPDATE");
    let o: Option<u64> = c.query_first(next).await?;
    let o = o.unwrap();
    let lines = 1 + rng.below(4);
    let key = format!("{w}, {d}, {o}");
    for sql in [
        format!(
            "UPDATE district SET next_o = {} WHERE w = {w} AND d = {d}",
            o + 1
        ),
        format!("INSERT INTO orders VALUES ({key}, {lines})"),
        format!("INSERT INTO new_orders VALUES ({key})"),
    ] {
        c.query_drop(sql).await?;
    }
    for n in 1..=lines {
        let from = 1 + rng.below(WAREHOUSES);
        let item = 1 + rng.below(ITEMS);
        let quantity = 1 + rng.below(10);
        let row = format!("w = {from} AND item = {item}");
        let read = format!("SELECT quantity FROM stock WHERE {row} FOR UPDATE");
        let left: Option<i64> = c.query_first(read).await?;
        // Update by a delta: without XA only relative updates can be undone after another order has changed
        // the row.
        let change = if left.unwrap() >= quantity as i64 + 10 {
            format!("- {quantity}")
        } else {
            format!("+ {}", 91 - quantity)
        };
        let stock = format!(
            "UPDATE stock SET ytd = ytd + {quantity}, quantity = quantity {change} WHERE {row}"
        );
        c.query_drop(stock).await?;
        let line =
            format!("INSERT INTO order_line VALUES ({key}, {n}, {item}, {from}, {quantity})");
        c.query_drop(line).await?;
    }
    c.query_drop("COMMIT").await
}

/// Runs a client's transactions, and returns how many have committed.
pub async fn client(port: u16, number: u64) -> u32 {
    let Some(mut c) = log_in(port).await else {
        return 0;
    };
    let mut rng = Xorshift::new(number);
    let mut committed = 0;
    for _ in 0..40 {
        let done = match rng.below(2) {
            0 => payment(&mut c, &mut rng).await,
            _ => new_order(&mut c, &mut rng).await,
        };
        match done {
            Ok(()) => committed += 1,
            Err(Error::Server(_)) => drop(c.query_drop("ROLLBACK").await),
            Err(_) => break,
        }
    }
    committed
}

async fn assert_consistent(bed: &mut Testbed, what: &str) {
    bed.settled().await;
    let mut sums = [[0i64; 2]; 2];
    for shard in &mut bed.direct {
        shard.query_drop("USE bank").await.unwrap();
        for condition in CONDITIONS {
            let wrong: Option<u64> = shard.query_first(condition).await.unwrap();
            assert_eq!(wrong, Some(0), "{what}: {condition}");
        }
        for (pair, sums) in SUMS.iter().zip(&mut sums) {
            for (sql, sum) in pair.iter().zip(sums) {
                let of_shard: Option<Option<i64>> = shard.query_first(*sql).await.unwrap();
                *sum += of_shard.flatten().unwrap_or(0);
            }
        }
    }
    for (pair, [a, b]) in SUMS.iter().zip(sums) {
        assert_eq!(a, b, "{what}: {pair:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warehouses_stay_consistent_while_proxies_and_shards_die() {
    order_and_pay(Testbed::new("tpcc", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warehouses_stay_consistent_on_three_shards_without_xa() {
    order_and_pay(Testbed::with("tpcc-undone", "compensating", 3, &[]).await).await;
}

async fn order_and_pay(mut bed: Testbed) {
    bed.set_up(&schema("")).await;
    let survivor = bed.proxy();
    let mut committed = 0;
    for round in 0..(2 * rounds()).max(4) {
        let victim = bed.proxy();
        let text = bed.steps()[round as usize % 3];
        let action = match round % 4 {
            0 => FaultAction::KillBefore(victim.pid()),
            1 => FaultAction::KillServerAfter,
            2 => FaultAction::KillAfter(victim.pid()),
            _ => FaultAction::KillServerBefore,
        };
        let what = format!("round {round}: {text} {action:?}");
        let after = after(text, round);
        let clients = (0..CLIENTS).map(|n| {
            let port = if n % 2 == 0 {
                victim.port
            } else {
                survivor.port
            };
            client(port, u64::from(round) * CLIENTS + n)
        });
        let of_each = bed
            .run(
                FaultRule {
                    text,
                    after,
                    action,
                },
                clients,
            )
            .await;
        committed += of_each.iter().sum::<u32>();
        assert_consistent(&mut bed, &what).await;
    }
    assert!(committed > 50, "{committed}");
    drop(survivor);
    bed.cluster.stop();
}
