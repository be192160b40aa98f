//! Atomicity of distributed transactions: each commits on all shards or on none, whatever the client was
//! told, even if a proxy, a shard or a message is lost at any step of COMMIT.
//!
//! SHARDWRIGHT_ATOMIC_ROUNDS=100 runs more rounds, SHARDWRIGHT_INJECTIONS=100 injects more faults at each
//! step, and SHARDWRIGHT_HISTORIES=directory exports histories for Elle.

mod commit_faults;
mod edn;
pub mod fault_injector;
mod full_disk;
mod history_checker;
pub mod ledger;
mod list_append;
pub mod network;
mod promotion;
mod recovery;
mod registers;
mod retention;
mod semi_sync;
pub mod server_assumptions;
mod steps;
pub mod testbed;
pub mod tpcc;
mod transfers;
mod unique_values;
mod xa_and_replicas;

use crate::harness::cluster::{connect_as, error_of, xa_database};
use crate::harness::wait::DEADLINE;
use fault_injector::{FaultAction, FaultRule};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;
use testbed::{Testbed, keys};

/// Maximum time for recovery to resolve all in-doubt branches.
const RECOVERY_TIMEOUT: Duration = DEADLINE;

/// How long a request may stay in flight after its sender has died.
const IN_FLIGHT: Duration = Duration::from_millis(300);

/// Waits until a query returns `wanted`.
pub async fn wait_for(c: &mut Conn, sql: &str, wanted: i64) {
    let until = std::time::Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let found: Option<i64> = c.query_first(sql).await.unwrap();
        if found == Some(wanted) {
            return;
        }
        assert!(
            std::time::Instant::now() < until,
            "{sql}: {found:?}, not {wanted}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Number of rounds of a fault test.
fn rounds() -> u32 {
    crate::harness::tier::count("SHARDWRIGHT_ATOMIC_ROUNDS", 1, 4)
}

#[tokio::test]
async fn session_selects_its_transaction_mode() {
    let (mut c, _) = xa_database().await;
    c.query_drop("CREATE TABLE moves (k INT PRIMARY KEY) SHARD BY HASH (k)")
        .await
        .unwrap();
    let [a, b] = keys(&mut c).await;
    let mode = "SELECT @@shardwright_transaction_mode";
    let shown = async |c: &mut Conn| c.query_first::<String, _>(mode).await.unwrap().unwrap();
    assert_eq!(shown(&mut c).await, "auto");
    for bad in [
        "SET shardwright_transaction_mode = nothing",
        "SET shardwright_nothing = 1",
        "SET shardwright_transaction_mode = xa, sql_mode = ''",
    ] {
        let (code, text) = error_of(&mut c, bad).await;
        assert!([1231, 1193, 1235].contains(&code), "{bad}: {text}");
    }
    for mode in ["best_effort", "one_phase"] {
        let set = format!("SET shardwright_transaction_mode = {mode}");
        let (code, text) = error_of(&mut c, &set).await;
        assert!(
            code == 1231 && text.contains("auto, xa, compensating or single"),
            "{text}"
        );
    }
    c.query_drop("SET shardwright_transaction_mode = single")
        .await
        .unwrap();
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop(format!("INSERT INTO moves VALUES ({a})"))
        .await
        .unwrap();
    let second = format!("INSERT INTO moves VALUES ({b})");
    let (code, text) = error_of(&mut c, &second).await;
    assert!(code == 1235 && text.contains("single"), "{text}");
    // A statement for both shards leaves no change on the first, and the transaction stays intact.
    let (code, text) = error_of(&mut c, "DELETE FROM moves").await;
    assert!(code == 1235 && text.contains("single"), "{text}");
    // Cross-shard reads are refused too: scattered, merged or gathered.
    for read in ["k", "COUNT(*)", "k, ROW_NUMBER() OVER ()"] {
        let (code, text) = error_of(&mut c, &format!("SELECT {read} FROM moves")).await;
        assert!(
            code == 1235 && text.contains("single"),
            "{read}: {code} {text}"
        );
    }
    let first = format!("SELECT COUNT(*) FROM moves WHERE k = {a}");
    assert_eq!(c.query_first(first).await.unwrap(), Some(1));
    // The mode cannot change inside a transaction.
    assert_eq!(
        error_of(&mut c, "SET shardwright_transaction_mode = xa")
            .await
            .0,
        1568
    );
    c.query_drop("COMMIT").await.unwrap();
    for chosen in ["auto", "xa", "'XA'", "DEFAULT"] {
        c.query_drop(format!(
            "SET SESSION shardwright_transaction_mode = {chosen}"
        ))
        .await
        .unwrap();
        c.query_drop("BEGIN").await.unwrap();
        c.query_drop("DELETE FROM moves").await.unwrap();
        c.query_drop(format!("INSERT INTO moves VALUES ({a}), ({b})"))
            .await
            .unwrap();
        c.query_drop("COMMIT").await.unwrap();
        assert_eq!(
            c.query::<u32, _>("SELECT k FROM moves")
                .await
                .unwrap()
                .len(),
            2
        );
    }
    assert_eq!(shown(&mut c).await, "auto");
}

/// After a statement that ran a stored program, the proxy asks the shard what changed in the session. The
/// client already has its response by then, so a lost shard connection is reported on the next statement, and
/// the whole transaction is rolled back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transaction_lost_after_a_response_is_reported_on_next_statement() {
    let mut bed = Testbed::new("behind", "xa").await;
    let mut dba = crate::harness::cluster::connect(bed.cluster.port).await;
    for sql in [
        "USE bank",
        "CREATE TABLE lone (id INT PRIMARY KEY)",
        "CREATE TRIGGER notes AFTER INSERT ON lone FOR EACH ROW SET @seen = NEW.id",
    ] {
        dba.query_drop(sql).await.unwrap();
    }
    let proxy = bed.proxy();
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("USE bank").await.unwrap();
    c.query_drop("BEGIN").await.unwrap();
    let text = "USER_VARIABLES";
    let after = 0;
    let action = FaultAction::LoseRequest;
    bed.faults.arm([FaultRule {
        text,
        after,
        action,
    }]);
    c.query_drop("INSERT INTO lone VALUES (1)").await.unwrap();
    assert!(bed.faults.fired(Duration::from_secs(20)).await);
    let (code, text) = error_of(&mut c, "INSERT INTO lone VALUES (2)").await;
    assert_eq!(code, 1213, "{text}");
    let left: Option<u32> = c.query_first("SELECT COUNT(*) FROM lone").await.unwrap();
    assert_eq!(left, Some(0));
    drop((c, proxy));
    bed.cluster.stop();
}
