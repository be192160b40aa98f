//! Schema changes under cross-shard transfers: no client gets an error, and no write or row is lost.

use super::set_up;
use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultRule};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::harness::cluster::connect_as;
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::peers::MultiProxy;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const CLIENTS: u64 = 3;
const CHANGES: [&str; 6] = [
    "CREATE INDEX by_name ON account (name)",
    "ALTER TABLE account ADD COLUMN note VARCHAR(20)",
    "ALTER TABLE payment MODIFY memo VARCHAR(40), ALGORITHM = INSTANT",
    "ALTER TABLE payment MODIFY amount DECIMAL(12,2) NOT NULL",
    // The child table is copied too.
    "ALTER TABLE account MODIFY balance BIGINT NOT NULL",
    "ALTER TABLE payment DROP COLUMN unused",
];

#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    transfers: AtomicU64,
}

const USER: [&str; 2] = [
    "CREATE USER dev IDENTIFIED BY 'secret'",
    "GRANT ALL ON d.* TO dev",
];

async fn client(port: u16) -> Conn {
    let mut c = connect_as(port, "dev", "secret").await;
    run(&mut c, &["USE d"]).await;
    c
}

/// Each client has its own accounts, so that clients cannot deadlock.
async fn transfer(port: u16, number: u64, accounts: u64, progress: Arc<Progress>) {
    let mut c = client(port).await;
    for n in (0..).take_while(|_| !progress.stop.load(Ordering::Relaxed)) {
        let [from, to] = [n, n * 7 + 1].map(|n| n % (accounts / CLIENTS) * CLIENTS + number);
        let id = n * CLIENTS + number;
        run(
            &mut c,
            &[
                "BEGIN",
                &format!("UPDATE d.account SET balance = balance - 1 WHERE id = {from}"),
                &format!("UPDATE d.account SET balance = balance + 1 WHERE id = {to}"),
                &format!(
                    "INSERT INTO d.payment (account, id, amount, memo) VALUES ({to}, {id}, 1, 'é')"
                ),
                "COMMIT",
            ],
        )
        .await;
        progress.transfers.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(by_tier(100, 5))).await;
    }
}

async fn read_all(port: u16, accounts: u64, progress: Arc<Progress>) {
    let mut c = client(port).await;
    while !progress.stop.load(Ordering::Relaxed) {
        let counts = c
            .query_first("SELECT COUNT(*), SUM(id) FROM d.account")
            .await;
        assert_eq!(
            counts.unwrap(),
            Some((accounts, accounts * (accounts - 1) / 2))
        );
        run(&mut c, &["SELECT * FROM d.account WHERE id < 20"]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn create_tables(c: &mut Conn, accounts: u64) {
    let rows = Vec::from_iter((0..accounts).map(|id| format!("({id}, 100, 'n{id}')")));
    run(
        c,
        &[
            "CREATE TABLE account (id INT PRIMARY KEY, balance INT NOT NULL, name VARCHAR(20)) \
             SHARD BY HASH (id)",
            "CREATE TABLE payment (account INT, id INT, amount INT NOT NULL, memo VARCHAR(10), unused INT, \
             PRIMARY KEY (account, id), FOREIGN KEY (account) REFERENCES account (id)) \
             SHARD BY HASH (account)",
        ],
    )
    .await;
    for some in rows.chunks(5_000) {
        run(
            c,
            &[&format!("INSERT INTO account VALUES {}", some.join(", "))],
        )
        .await;
    }
}

/// Runs the changes on `ddl`, and everything else through the proxy at `port`.
async fn change_under_transfers(port: u16, ddl: &mut Conn, changes: &[&str]) {
    let c = &mut client(port).await;
    let accounts = by_tier(600, 30_000);
    let progress = Arc::new(Progress::default());
    create_tables(c, accounts).await;
    let transfers = || progress.transfers.load(Ordering::Relaxed);
    let writer = |n| tokio::spawn(transfer(port, n, accounts, progress.clone()));
    let reader = tokio::spawn(read_all(port, accounts, progress.clone()));
    let clients = Vec::from_iter((0..CLIENTS).map(writer).chain([reader]));
    for change in changes {
        let before = transfers();
        run(ddl, &[change]).await;
        let warnings: Vec<(String, u16, String)> = ddl.query("SHOW WARNINGS").await.unwrap();
        assert!(
            warnings.iter().all(|w| w.0 == "Note"),
            "{change}: {warnings:?}"
        );
        eventually("transfers go on", async || {
            assert!(
                clients.iter().all(|task| !task.is_finished()),
                "a client failed in {change}"
            );
            transfers() > before + 2 * CLIENTS
        })
        .await;
    }
    progress.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
    let totals = "SELECT (SELECT SUM(balance) FROM account), (SELECT COUNT(*) FROM payment WHERE amount = 1)";
    assert_eq!(
        c.query_first(totals).await.unwrap(),
        Some((100 * accounts, transfers()))
    );
    let orphan = c
        .query_drop("INSERT INTO payment (account, id, amount) VALUES (-1, 1, 1)")
        .await;
    assert!(orphan.is_err(), "the foreign key is lost");
    run(c, &["DROP TABLE payment, account"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_no_error_in_either_transaction_mode() {
    let replicas = by_tier(&[][..], &["--replicas", "1"]);
    let proxies = MultiProxy::with_options("online-transfers", 2, replicas);
    let mut c = set_up(&proxies.first).await;
    // Clients wait only half of this for the undo triggers, which take seconds on a busy machine.
    proxies.first.set("proxy.cutover_wait_ms", "120000");
    run(&mut c, &USER).await;
    let second = proxies.add_with("second", "[transactions]\nxa_with_replicas = true\n", true);
    for mode in ["compensating", "xa"] {
        proxies.first.set("transaction_mode", mode);
        change_under_transfers(second.port, &mut c, &CHANGES).await;
    }
    drop(second);
    proxies.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_no_error_after_an_aborted_cutover() {
    let bed = Testbed::new("online-aborted", "compensating").await;
    let mut c = set_up(&bed.cluster).await;
    bed.cluster.set("transaction_mode", "compensating");
    bed.cluster.set("proxy.cutover_wait_ms", "120000");
    // By then the attempt has dropped the undo triggers.
    let text = "RENAME TABLE `d`";
    let action = FaultAction::LoseRequest;
    bed.faults.arm([FaultRule {
        text,
        after: 0,
        action,
    }]);
    run(&mut c, &USER).await;
    change_under_transfers(bed.cluster.port, &mut c, &CHANGES[3..4]).await;
    assert_eq!(bed.faults.disarm(), 0);
    bed.cluster.stop();
}
