//! A shard runs out of room: its rows, undo logs, decisions and images share one file of a fixed size, which
//! needs no privileges. Transactions fail as a whole, and go on when there is room again.

use super::Bed;
use super::losses::transactions;
use crate::objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

/// ER_RECORD_FILE_FULL.
const FULL: u16 = 1114;

/// Takes all room that a table can get.
async fn fill(shard: &mut Conn) {
    let table = "CREATE TABLE ballast.t (n INT AUTO_INCREMENT PRIMARY KEY, v VARBINARY(7000))";
    run(shard, &["CREATE DATABASE ballast", table]).await;
    for rows in [100, 1] {
        let values = vec!["(REPEAT('x', 7000))"; rows].join(", ");
        let insert = format!("INSERT INTO ballast.t (v) VALUES {values}");
        for n in 0.. {
            match shard.query_drop(&insert).await {
                Ok(()) => assert!(n < 1_000, "the file grows"),
                Err(Error::Server(e)) if e.code == FULL => break,
                Err(e) => panic!("{e}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_shard_leaves_no_transaction_in_part() {
    let fixed = [
        "innodb-data-file-path=ibdata1:16M",
        "innodb-file-per-table=0",
    ];
    let options = fixed.map(|option| ["--shard-option", option]).concat();
    let mut bed = Bed::with("full", "xa", 2, &options).await;
    for mode in ["xa", "compensating"] {
        bed.mode = mode;
        let proxy = bed.proxy();
        // Triggers are made while there is room. The shard is home of every other transaction.
        bed.lose(proxy.port, []).await;
        fill(&mut bed.behind[1]).await;
        let mut calls = 0;
        // Pages that tables have already take some more rows.
        while bed.lose(proxy.port, []).await == transactions() {
            calls += 1;
            assert!(
                calls * transactions() < 4_000,
                "{mode}: no transaction has failed"
            );
        }
        run(&mut bed.behind[1], &["DROP DATABASE ballast"]).await;
        let until = std::time::Instant::now() + super::SETTLED;
        while bed.lose(proxy.port, []).await < transactions() {
            assert!(
                std::time::Instant::now() < until,
                "{mode}: transactions still fail"
            );
        }
    }
    bed.cluster.stop();
}
