//! Transactions that abort on the coordinator after the participant has prepared or provisionally committed:
//! the state that other sessions see in between, and the state left afterwards.

mod anomalies;
mod cascades;
mod condition_handlers;
mod foreign_keys;
mod global_row_lock;
mod lock_bypass;
mod read_validation;
mod session_variables;
mod statements;
mod stored_code;
mod unsupported_tables;

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The transaction modes that guarantee atomicity.
pub const MODES: [&str; 2] = ["xa", "compensating"];

thread_local! {
    static CLUSTER: OnceCell<Arc<Cluster>> = const { OnceCell::new() };
}

fn start_cluster() -> Cluster {
    Cluster::start("aborted", 2, &[])
}

/// The cluster that only the calling test is using: tests count and delete the lock records of a whole
/// server.
fn cluster() -> Arc<Cluster> {
    CLUSTER.with(|own| own.get_or_init(|| Arc::new(start_cluster())).clone())
}

async fn two_sessions(mode: &str) -> [Conn; 2] {
    two_sessions_at(&cluster(), mode).await
}

/// Opens two sessions in a new database whose table `t` has row 1 on the first shard and row 2 on the second.
pub async fn two_sessions_at(cluster: &Cluster, mode: &str) -> [Conn; 2] {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let db = format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let mut a = connect(cluster.port).await;
    let mut b = connect(cluster.port).await;
    run(&mut a, &[&format!("CREATE DATABASE {db}")]).await;
    let mode = format!("SET shardwright_transaction_mode = {mode}");
    for c in [&mut a, &mut b] {
        run(c, &[&format!("USE {db}"), &mode]).await;
    }
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1, 10) ON s1, PARTITION two VALUES IN (2, 20) ON s2)";
    run(&mut a, &[table, "INSERT INTO t VALUES (1, 0), (2, 0)"]).await;
    // Create the undo triggers on both shards now: that requires a moment when the table is not in use.
    for ids in [[1, 2], [2, 1]] {
        let [first, second] = ids.map(|id| format!("UPDATE t SET v = 0 WHERE id = {id}"));
        run(&mut a, &["BEGIN", &first, &second, "COMMIT"]).await;
    }
    [a, b]
}

/// Connects directly to a shard, bypassing the proxy, and selects the session's database.
async fn direct(c: &mut Conn, shard: usize) -> Conn {
    let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
    let mut direct = connect(servers_of(&cluster(), 2)[shard].port).await;
    run(&mut direct, &[&format!("USE {db}")]).await;
    direct
}

/// Inserts an uncommitted abort record for the session's transaction on its coordinator, the first shard. The
/// coordinator's own commit record then waits for it. Returns the blocking connection and the transaction id.
async fn block_decision(c: &mut Conn) -> (Conn, String) {
    let gid: String = c
        .query_first("SELECT @@shardwright_gid")
        .await
        .unwrap()
        .unwrap();
    let mut coordinator = direct(c, 0).await;
    let abort =
        format!("INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{gid}', 'aborted')");
    run(&mut coordinator, &["BEGIN", &abort]).await;
    (coordinator, gid)
}

/// Sends COMMIT and makes the coordinator abort it after the participant has prepared or committed and
/// `meanwhile` has run. Returns the error and the transaction id.
async fn abort_commit(
    c: &mut Conn,
    meanwhile: impl Future<Output = ()>,
) -> ((u16, String), String) {
    let (mut blocker, gid) = block_decision(c).await;
    let mut coordinator = direct(c, 0).await;
    let (error, ()) = tokio::join!(error_of(c, "COMMIT"), async {
        let waits = format!(
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
             WHERE INFO LIKE '%{gid}%committed%' AND ID <> CONNECTION_ID()"
        );
        crate::distributed_txn::atomic::wait_for(&mut coordinator, &waits, 1).await;
        meanwhile.await;
        run(&mut blocker, &["COMMIT"]).await;
    });
    (error, gid)
}
