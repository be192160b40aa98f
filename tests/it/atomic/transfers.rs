//! Clients move money between accounts on several shards, all of them the same few, while proxies and shards
//! die: none is lost and none is made, and nothing is left for a person to decide.

use super::bed::log_in;
use super::{Bed, Trap, rounds};
use mysql_async::prelude::Queryable;
use std::time::Instant;

const CLIENTS: u64 = 4;
const ACCOUNTS: u64 = 6;
const EACH: i64 = 1_000;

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

/// The money of all shards when nothing is in doubt any more.
async fn money(bed: &mut Bed) -> i64 {
    bed.settled().await;
    let mut sum = 0;
    for shard in &mut bed.behind {
        let sql = "SELECT money FROM bank.accounts FOR UPDATE";
        let all: Vec<i64> = shard.query(sql).await.unwrap();
        sum += all.iter().sum::<i64>();
    }
    sum
}

async fn transfer(mut bed: Bed, rounds: u32) {
    let rows: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id}, {EACH})")).collect();
    let table = "CREATE TABLE accounts (id INT PRIMARY KEY, money BIGINT) SHARD BY HASH (id)";
    let fill = format!("INSERT INTO accounts VALUES {}", rows.join(", "));
    bed.set_up(&[table.to_string(), fill]).await;
    let stays = bed.proxy();
    for round in 0..rounds {
        for text in &bed.steps()[..2] {
            for which in 0..6 {
                let dies = bed.proxy();
                let act = Bed::fault(which, &dies);
                let what = format!("{text} {act:?}");
                let after = 3 + (round * 5 + which) % 13;
                let clients =
                    (0..CLIENTS).map(|n| client([dies.port, stays.port][n as usize % 2], n));
                bed.run(Trap { text, after, act }, clients).await;
                let began = Instant::now();
                let money = money(&mut bed).await;
                assert_eq!(money, EACH * ACCOUNTS as i64, "{what}");
                eprintln!("{what}: settled in {:?}", began.elapsed());
            }
        }
    }
    drop(stays);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_money_is_lost_without_xa() {
    transfer(Bed::new("transfers", "compensating").await, rounds()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_money_is_lost_on_three_shards() {
    transfer(
        Bed::with("transfers-xa", "xa", 3, &[]).await,
        rounds().div_ceil(2),
    )
    .await;
}
