//! Transactions whose home refuses to commit when the other shard has done its part: what others see
//! meanwhile, and what is left afterwards.

mod all_clear;
mod anomalies;
mod cascades;
mod foreign_keys;
mod guard;
mod handlers;
mod inexact;
mod settings;
mod statements;

use crate::cluster::Own;
use crate::cluster::{Cluster, connect, error_of};
use crate::configured::servers_of;
use crate::objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The modes in which transactions are atomic.
pub const MODES: [&str; 2] = ["xa", "compensating"];

/// The test's own: to find the triggers of one relation a server reads all that it has, also those that other
/// tests would have left.
fn cluster() -> Arc<Own> {
    thread_local! {
        static OWN: Arc<Own> = Arc::new(Own(Some(Cluster::start("aborted", 2, &[]))));
    }
    OWN.with(Arc::clone)
}

async fn two_sessions(mode: &str) -> [Conn; 2] {
    two_sessions_at(&cluster(), mode).await
}

/// Two sessions of a new database, whose table `t` has row 1 on the first shard and row 2 on the second.
pub async fn two_sessions_at(cluster: &Cluster, mode: &str) -> [Conn; 2] {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let db = format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let (mut a, mut b) = (connect(cluster.port).await, connect(cluster.port).await);
    run(&mut a, &[&format!("CREATE DATABASE {db}")]).await;
    let mode = format!("SET shardwright_transaction_mode = {mode}");
    for c in [&mut a, &mut b] {
        run(c, &[&format!("USE {db}"), &mode]).await;
    }
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1, 10) ON s1, PARTITION two VALUES IN (2, 20) ON s2)";
    run(&mut a, &[table, "INSERT INTO t VALUES (1, 0), (2, 0)"]).await;
    // Both shards get their triggers now: that needs a moment in which the table is not in use.
    for ids in [[1, 2], [2, 1]] {
        let [first, second] = ids.map(|id| format!("UPDATE t SET v = 0 WHERE id = {id}"));
        run(&mut a, &["BEGIN", &first, &second, "COMMIT"]).await;
    }
    [a, b]
}

/// A connection to a shard, past the proxy, in the database of a session.
async fn behind(c: &mut Conn, shard: usize) -> Conn {
    let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
    let mut behind = connect(servers_of(&cluster(), 2)[shard].port).await;
    run(&mut behind, &[&format!("USE {db}")]).await;
    behind
}

/// The decision to abort a session's transaction, whose home is the first shard, written there and not
/// committed yet: home's own decision waits for it. With it the transaction's name.
async fn veto(c: &mut Conn) -> (Conn, String) {
    let gid: String = c
        .query_first("SELECT @@shardwright_gid")
        .await
        .unwrap()
        .unwrap();
    let mut home = behind(c, 0).await;
    let abort =
        format!("INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{gid}', 'aborted')");
    run(&mut home, &["BEGIN", &abort]).await;
    (home, gid)
}

/// Sends COMMIT, which home refuses when the other shard has prepared or committed, and `meanwhile` has run.
/// The error, and the transaction's name.
async fn refused_commit(
    c: &mut Conn,
    meanwhile: impl Future<Output = ()>,
) -> ((u16, String), String) {
    let ((mut veto, gid), mut home) = (veto(c).await, behind(c, 0).await);
    let (error, ()) = tokio::join!(error_of(c, "COMMIT"), async {
        let waits = format!(
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
             WHERE INFO LIKE '%{gid}%committed%' AND ID <> CONNECTION_ID()"
        );
        crate::atomic::comes_to(&mut home, &waits, 1).await;
        meanwhile.await;
        run(&mut veto, &["COMMIT"]).await;
    });
    (error, gid)
}
