//! A shard runs out of disk space. Its rows, InnoDB undo logs, commit records and undo tables share one
//! fixed-size file, so the test needs no special privileges. Transactions must fail atomically, and succeed
//! again once space is freed.

use super::Testbed;
use super::commit_faults::transactions;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

/// ER_RECORD_FILE_FULL.
const FULL: u16 = 1114;

/// Fills all the space that a table can allocate, and then the pages that the decision records already own.
async fn fill(shard: &mut Conn) {
    let table = "CREATE TABLE ballast.t (n INT AUTO_INCREMENT PRIMARY KEY, v VARBINARY(7000))";
    run(shard, &["CREATE DATABASE ballast", table]).await;
    fill_table(shard, "ballast.t (v)", "(REPEAT('x', 7000))").await;
    let decision = "(CONCAT(x'ff', UNHEX(HEX(UUID_SHORT()))), 'aborted')";
    fill_table(shard, "shardwright_sys.branch (gid, state)", decision).await;
}

async fn fill_table(shard: &mut Conn, table: &str, row: &str) {
    for rows in [100, 1] {
        let insert = format!("INSERT INTO {table} VALUES {}", vec![row; rows].join(", "));
        for n in 0.. {
            match shard.query_drop(&insert).await {
                Ok(()) => assert!(n < 1_000, "the data file keeps growing"),
                Err(Error::Server(e)) if e.code == FULL => break,
                Err(e) => panic!("{e}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_shard_leaves_no_partial_transaction() {
    let fixed = [
        "innodb-data-file-path=ibdata1:16M",
        "innodb-file-per-table=0",
    ];
    let options = fixed.map(|option| ["--shard-option", option]).concat();
    let mut bed = Testbed::with("full", "xa", 2, &options).await;
    for mode in ["xa", "compensating"] {
        bed.mode = mode;
        let proxy = bed.proxy();
        // Create the triggers while there is space. The shard coordinates every second transaction.
        bed.run_faults(proxy.port, []).await;
        fill(&mut bed.direct[1]).await;
        let mut calls = 0;
        // The pages that the tables already own have room for a few more rows.
        while bed.run_faults(proxy.port, []).await == transactions() {
            calls += 1;
            assert!(
                calls * transactions() < 4_000,
                "{mode}: no transaction has failed"
            );
        }
        let free = [
            "DROP DATABASE ballast",
            "DELETE FROM shardwright_sys.branch WHERE gid >= x'ff'",
        ];
        run(&mut bed.direct[1], &free).await;
        let until = std::time::Instant::now() + super::RECOVERY_TIMEOUT;
        while bed.run_faults(proxy.port, []).await < transactions() {
            assert!(
                std::time::Instant::now() < until,
                "{mode}: transactions still fail"
            );
        }
    }
    bed.cluster.stop();
}
