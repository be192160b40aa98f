//! What applications see of an ALTER TABLE that is interrupted after the shards have applied it.

use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultRule};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::harness::cluster::{connect, error_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

/// The query that follows an ALTER TABLE with the option AUTO_INCREMENT.
const READ_COUNTER: &str = "SELECT AUTO_INCREMENT FROM";
/// More than the job retries during a test.
const LOST_REQUESTS: usize = 100;

/// Lets that query pass `count` times, and then keeps losing it.
fn outage_after(count: u32) -> impl Iterator<Item = FaultRule> {
    (0..LOST_REQUESTS).map(move |n| FaultRule {
        text: READ_COUNTER,
        after: if n == 0 { count } else { 0 },
        action: FaultAction::LoseRequest,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_use_the_new_types_before_the_catalog_has_them() {
    let bed = Testbed::new("stale-types", "xa").await;
    let mut client = connect(bed.cluster.port).await;
    let schema = [
        "USE bank",
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, code VARCHAR(9)) SHARD BY HASH (id)",
        "INSERT INTO t VALUES (1, 10), (2, 9), (3, 100), (4, 20), (5, 3), (6, 9), (7, 1)",
        "CREATE VIEW v AS SELECT id, code FROM t",
    ];
    run(&mut client, &schema).await;
    let alter = "ALTER TABLE t MODIFY code DECIMAL(8, 0), AUTO_INCREMENT = 1";
    bed.faults.arm(outage_after(0));
    error_of(&mut client, alter).await;
    for table in ["t", "v"] {
        let sorted = client.query(format!("SELECT code FROM {table} ORDER BY code"));
        let codes: Vec<u32> = sorted.await.unwrap();
        assert_eq!(codes, [1, 3, 9, 9, 10, 20, 100], "{table}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inserts_resume_after_an_interrupted_change_of_the_counter() {
    let bed = Testbed::new("interrupted-counter", "xa").await;
    let mut client = connect(bed.cluster.port).await;
    let schema = [
        "USE bank",
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 900 SHARD BY HASH (id)",
    ];
    run(&mut client, &schema).await;
    // Both shards' counters are read twice before the table gets its new sequence.
    bed.faults.arm(outage_after(4));
    let (_, message) = error_of(&mut client, "ALTER TABLE t AUTO_INCREMENT = 5").await;
    assert!(message.contains("continues in the background"), "{message}");
    bed.faults.disarm();
    let is_inserted = async || client.query_drop("INSERT INTO t VALUES ()").await.is_ok();
    eventually("the table accepts an insert", is_inserted).await;
    assert_eq!(client.last_insert_id(), Some(5));
}
