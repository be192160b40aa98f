//! A proxy dies in the middle of COMMIT over MySQL servers, and its next start ends what it has left.

use super::{MySql, shard};
use crate::atomic::bed::{keys, waiting};
use crate::atomic::comes_to;
use crate::atomic::line::{Act, Trap, Traps};
use crate::cluster::{connect, connect_as};
use crate::configured::{Configured, Server};
use crate::folder::Folder;
use crate::logins::{PASSWORD, users};
use crate::objects::run;
use crate::wait::eventually;
use mysql_async::prelude::Queryable;

/// The mode, the request at which the proxy dies, whether that still arrives, and whether the transaction
/// stays. On MySQL, whose XA outlives crashes, mode `compensating` is `xa`.
const DEATHS: [(&str, &str, bool, bool); 4] = [
    ("xa", "XA PREPARE", true, false),
    ("xa", "'committed', SYSDATE", false, false),
    ("auto", "'committed', SYSDATE", true, true),
    ("compensating", "XA COMMIT", false, true),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_killed_proxy_left_on_mysql_is_ended() {
    let dir = Folder::new("mysql-recovery");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let (traps, mut shards, mut behind) = (Traps::default(), Vec::new(), Vec::new());
    for server in &servers {
        let port = traps
            .line_to(server.port, server.data.with_extension("pid"))
            .await;
        shards.push(Server {
            port,
            ..shard(server)
        });
        behind.push(connect(server.port).await);
    }
    let meta = format!("dir = \"{}\"\n", dir.join("meta").display());
    let start = || Configured::start_with("mysql-recovery-proxy", &shards, &users(), &meta);
    let mut proxy = start();
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
    run(&mut c, &["CREATE DATABASE bank", "USE bank", table]).await;
    let keys = keys(&mut c).await;
    for (tx, (mode, text, arrives, stays)) in DEATHS.into_iter().enumerate() {
        let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
        let mode = format!("SET shardwright_transaction_mode = {mode}");
        let [a, b] = keys.map(|k| format!("INSERT INTO bank.moves VALUES ({k}, {tx})"));
        run(&mut c, &[&mode, "BEGIN", &a, &b]).await;
        let act = if arrives {
            Act::KillAfter
        } else {
            Act::KillBefore
        };
        traps.arm([Trap {
            text,
            after: 0,
            act: act(proxy.pid()),
        }]);
        assert!(c.query_drop("COMMIT").await.is_err(), "{text}");
        let mut branches_come_to = async |count: usize| {
            eventually(
                &format!("{count} branches wait ({mode}, {text})"),
                async || waiting(&mut behind[1], "TRUE").await.len() == count,
            )
            .await;
        };
        // There is no other proxy.
        branches_come_to(1).await;
        drop(proxy);
        proxy = start();
        branches_come_to(0).await;
        for shard in &mut behind {
            let rows = format!("SELECT COUNT(*) FROM bank.moves WHERE tx = {tx} FOR UPDATE");
            comes_to(shard, &rows, i64::from(stays)).await;
        }
    }
}

#[tokio::test]
async fn mysql_does_what_transactions_rely_on() {
    let dir = Folder::new("mysql-facts");
    let server = MySql::start(&dir, &[]).await;
    let (port, mut again) = (server.port, None);
    let crash = || again.insert(server.kill_and_start()).port;
    crate::atomic::facts::hold_on(port, false, crash).await;
}
