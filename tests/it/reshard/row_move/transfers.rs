//! A tenant moves under transfers, on shards with replicas.

use super::{assert_plan, direct};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use crate::reshard::{finish, jobs, run, start, wait};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

const ACCOUNTS: u64 = 60;
const WRITERS: u64 = 2;
/// Tenant 0 moves from s1 to s2. Tenant 1 stays on s1, and tenant 2 on s2.
const MOVE: [&str; 4] = ["--key", "bank.account", "0", "s2"];
const RULE: &str =
    "SHARD BY LIST (tenant) (PARTITION a VALUES IN (0, 1) ON s1, PARTITION b DEFAULT ON s2)";

#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    transfers: AtomicU64,
}

/// Clients that panic at any error.
struct Load {
    progress: Arc<Progress>,
    clients: Vec<JoinHandle<()>>,
}

async fn pace() {
    tokio::time::sleep(Duration::from_millis(by_tier(100, 5))).await;
}

/// Pays from an account of tenant 0 to one of another tenant. Each writer has its own accounts.
async fn transfer(port: u16, writer: u64, mode: &str, progress: Arc<Progress>) {
    let mut c = connect_as(port, "app", "pw").await;
    run(
        &mut c,
        &[&format!("SET shardwright_transaction_mode = {mode}")],
    )
    .await;
    for n in (0..).take_while(|_| !progress.stop.load(Ordering::Relaxed)) {
        let from = 3 * ((n * WRITERS + writer) % (ACCOUNTS / 3));
        let change = |id: u64, by: i32| {
            format!(
                "UPDATE bank.account SET balance = balance + {by} WHERE tenant = {} AND id = {id}",
                id % 3
            )
        };
        let entry = format!("INSERT INTO bank.entry (tenant, account) VALUES (0, {from})");
        run(
            &mut c,
            &[
                "BEGIN",
                &change(from, -1),
                &change(from + 1 + n % 2, 1),
                &entry,
                "COMMIT",
            ],
        )
        .await;
        progress.transfers.fetch_add(1, Ordering::Relaxed);
        pace().await;
    }
}

async fn assert_each_account_once(c: &mut Conn) {
    let mut ids: Vec<u64> = c.query("SELECT id FROM bank.account").await.unwrap();
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(0..ACCOUNTS));
}

async fn scatter_read(port: u16, reads: &str, progress: Arc<Progress>) {
    let mut c = connect_as(port, "app", "pw").await;
    run(&mut c, &[&format!("SET shardwright_reads = '{reads}'")]).await;
    while !progress.stop.load(Ordering::Relaxed) {
        assert_each_account_once(&mut c).await;
        pace().await;
    }
}

impl Load {
    fn start(port: u16, mode: &'static str) -> Load {
        let progress = Arc::new(Progress::default());
        let writers = (0..WRITERS).map(|n| tokio::spawn(transfer(port, n, mode, progress.clone())));
        let readers =
            ["primary", "replica"].map(|on| tokio::spawn(scatter_read(port, on, progress.clone())));
        let clients = writers.chain(readers).collect();
        Load { progress, clients }
    }

    async fn wait_for_more(&self) {
        let count = || self.progress.transfers.load(Ordering::Relaxed);
        let wanted = count() + by_tier(4, 200);
        let has_failed = || self.clients.iter().any(JoinHandle::is_finished);
        eventually("more transfers commit", async || {
            has_failed() || count() >= wanted
        })
        .await;
    }

    /// Returns the number of acknowledged transfers.
    async fn stop(self) -> u64 {
        self.progress.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.unwrap();
        }
        self.progress.transfers.load(Ordering::Relaxed)
    }
}

/// Runs `action` under transfers in a transaction mode, and returns the number of acknowledged transfers.
async fn under_load(port: u16, mode: &'static str, action: impl FnOnce()) -> u64 {
    let load = Load::start(port, mode);
    load.wait_for_more().await;
    action();
    load.wait_for_more().await;
    load.stop().await
}

async fn number(c: &mut Conn, sql: &str) -> i64 {
    c.query_first(sql).await.unwrap().unwrap()
}

async fn assert_ledger(c: &mut Conn, transfers: u64) {
    assert_each_account_once(c).await;
    for sql in [
        "SELECT -SUM(balance) FROM bank.account WHERE tenant = 0",
        "SELECT SUM(balance) FROM bank.account WHERE tenant IN (1, 2)",
        "SELECT COUNT(*) FROM bank.entry WHERE tenant = 0",
    ] {
        assert_eq!(number(c, sql).await, transfers as i64, "{sql}");
    }
}

async fn create_bank(c: &mut Conn) {
    let rows = Vec::from_iter((0..ACCOUNTS).map(|id| format!("({}, {id}, 0, {id})", id % 3)));
    let statements: [&str; 4] = [
        &format!(
            "CREATE TABLE bank.account (tenant INT, id INT, balance INT, iban INT, PRIMARY KEY (tenant, id), \
             UNIQUE (iban)) {RULE}"
        ),
        &format!(
            "CREATE TABLE bank.entry (id BIGINT AUTO_INCREMENT PRIMARY KEY, tenant INT, account INT, \
             FOREIGN KEY (tenant, account) REFERENCES bank.account (tenant, id)) {RULE}"
        ),
        "CREATE TABLE bank.other (id INT PRIMARY KEY) SHARD BY SINGLE ON s2",
        &format!("INSERT INTO bank.account VALUES {}", rows.join(", ")),
    ];
    run(c, &statements).await;
}

/// Kills the source's primary after both shards have committed, and before the catalog has.
async fn fail_over_during_cutover(cluster: &Cluster) {
    let [mut s1, mut s2] = direct(cluster).await;
    let hold = "CREATE TRIGGER shardwright_sys.hold BEFORE INSERT ON shardwright_sys.reshard FOR EACH ROW \
                IF NEW.direction = 'back' AND NEW.table_id = 0 THEN DO GET_LOCK('hold', 600); END IF";
    run(
        &mut s1,
        &["SET sql_log_bin = 0", "DO GET_LOCK('hold', 0)", hold],
    )
    .await;
    let begin = [
        "reshard",
        "start",
        "--no-wait",
        "--auto",
        "--pause-ms-max=600000",
    ];
    ctl_ok(cluster, &[&begin[..], &MOVE].concat());
    let moved = "SELECT COUNT(*) FROM bank.account WHERE tenant = 0";
    let has_moved = async || number(&mut s1, moved).await == 0 && number(&mut s2, moved).await > 0;
    eventually("both shards have committed", has_moved).await;
    let mut old = connect(cluster.port).await;
    run(&mut old, &["BEGIN", "SELECT * FROM bank.other"]).await;
    let job = jobs(cluster)[0]["job"].to_string();
    ctl_ok(cluster, &["reshard", "pause", &job]);
    cluster.kill_shard("s1");
    wait(cluster, "revert", |jobs| jobs[0]["phase"] == "copying");
    assert_eq!(number(&mut s2, moved).await, 0);
    let mut c = connect(cluster.port).await;
    assert_each_account_once(&mut c).await;
    // This snapshot has the tenant's rows on s2.
    assert_eq!(
        error_of(&mut old, "SELECT id FROM bank.account").await.0,
        1412
    );
    ctl_ok(cluster, &["reshard", "resume", &job]);
    wait(cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    assert_eq!(number(&mut s2, moved).await, ACCOUNTS as i64 / 3);
    finish(cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_moves_without_client_errors_and_survives_a_failover() {
    let replicas = ["--replicas", "1"];
    let mut bed = Testbed::without_relays("row-move-transfers", "auto", 2, &replicas).await;
    let proxy = bed.proxy_with("xa_with_replicas = true\n");
    let cluster = bed.cluster;
    cluster.set("proxy.cutover_wait_ms", "120000");
    let mut c = connect(cluster.port).await;
    create_bank(&mut c).await;
    assert_plan(&cluster, &MOVE, "method: row move of 20 rows");
    let mut transfers = 0;
    // A rollback is a row move too.
    let modes = [["compensating", "xa"], ["xa", "compensating"]];
    for [there, back] in modes.into_iter().take(by_tier(1, 2)) {
        transfers += under_load(proxy.port, there, || start(&cluster, &MOVE)).await;
        assert_ledger(&mut c, transfers).await;
        let job = jobs(&cluster)[0]["job"].to_string();
        let roll_back = || {
            ctl_ok(&cluster, &["reshard", "rollback", "--no-wait", &job]);
            wait(&cluster, "rollback", |jobs| jobs.is_empty());
        };
        transfers += under_load(proxy.port, back, roll_back).await;
        assert_ledger(&mut c, transfers).await;
    }
    fail_over_during_cutover(&cluster).await;
    let mut c = connect(cluster.port).await;
    assert_ledger(&mut c, transfers).await;
    // The global index finds the moved row.
    assert_eq!(
        error_of(&mut c, "INSERT INTO bank.account VALUES (1, -1, 0, 3)")
            .await
            .0,
        1062
    );
    drop(proxy);
    cluster.stop();
}
