//! Bank workload: clients transfer money among a few hot accounts on several shards while proxies and shards
//! are killed. The total must stay constant, and no branch may need manual resolution.

use super::testbed::log_in;
use super::{FaultRule, Testbed, rounds};
use mysql_async::prelude::Queryable;
use std::time::Instant;

const CLIENTS: u64 = 4;
const ACCOUNTS: u64 = 6;
const INITIAL_BALANCE: i64 = 1_000;

async fn client(port: u16, number: u64) {
    let Some(mut c) = log_in(port).await else {
        return;
    };
    let mut from = number;
    for n in 0..60 {
        from = (from * 31 + n + 7) % ACCOUNTS;
        let to = (from + 1 + n % (ACCOUNTS - 1)) % ACCOUNTS;
        let transfer = [
            "BEGIN".to_string(),
            format!("UPDATE accounts SET money = money - {n} WHERE id = {from}"),
            format!("UPDATE accounts SET money = money + {n} WHERE id = {to}"),
            "COMMIT".to_string(),
        ];
        for sql in transfer {
            match c.query_drop(sql).await {
                Ok(()) => {}
                Err(mysql_async::Error::Server(_)) => {
                    let _ = c.query_drop("ROLLBACK").await;
                    break;
                }
                Err(_) => return,
            }
        }
    }
}

/// Returns the total balance on all shards, once no branch is in doubt.
async fn money(bed: &mut Testbed) -> i64 {
    bed.settled().await;
    let mut sum = 0;
    for shard in &mut bed.direct {
        let sql = "SELECT money FROM bank.accounts FOR UPDATE";
        let all: Vec<i64> = shard.query(sql).await.unwrap();
        sum += all.iter().sum::<i64>();
    }
    sum
}

async fn transfer(mut bed: Testbed, rounds: u32) {
    let rows: Vec<String> = (0..ACCOUNTS)
        .map(|id| format!("({id}, {INITIAL_BALANCE})"))
        .collect();
    let table = "CREATE TABLE accounts (id INT PRIMARY KEY, money BIGINT) SHARD BY HASH (id)";
    let fill = format!("INSERT INTO accounts VALUES {}", rows.join(", "));
    bed.set_up(&[table.to_string(), fill]).await;
    let survivor = bed.proxy();
    for round in 0..rounds {
        for text in &bed.steps()[..2] {
            for which in 0..6 {
                let victim = bed.proxy();
                let action = Testbed::fault(which, &victim);
                let what = format!("{text} {action:?}");
                let after = 3 + (round * 5 + which) % 13;
                let clients =
                    (0..CLIENTS).map(|n| client([victim.port, survivor.port][n as usize % 2], n));
                bed.run(
                    FaultRule {
                        text,
                        after,
                        action,
                    },
                    clients,
                )
                .await;
                let began = Instant::now();
                let money = money(&mut bed).await;
                assert_eq!(money, INITIAL_BALANCE * ACCOUNTS as i64, "{what}");
                eprintln!("{what}: settled in {:?}", began.elapsed());
            }
        }
    }
    drop(survivor);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_money_is_lost_without_xa() {
    transfer(Testbed::new("transfers", "compensating").await, rounds()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_money_is_lost_on_three_shards() {
    transfer(
        Testbed::with("transfers-xa", "xa", 3, &[]).await,
        rounds().div_ceil(2),
    )
    .await;
}
