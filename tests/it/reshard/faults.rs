//! Redistributions of every kind, each with something that goes wrong on the way: every row arrives once.

use super::ledger::Ledger;
use super::{finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::configured::servers_of;
use crate::failures::Victim;
use crate::peers::signal;
use crate::shardctl::{at, fine};
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::Duration;

/// Parts of a hash, a range and a list move, and between them all rows to another rule.
const MOVES: [&[&str]; 6] = [
    &["--drain", "s1"],
    &[
        "--rule",
        "ledger.row",
        "RANGE (id) (PARTITION a VALUES LESS THAN (1500000000) ON s1, \
         PARTITION b VALUES LESS THAN (2500000000) ON s2, PARTITION c VALUES LESS THAN (MAXVALUE) ON s3)",
    ],
    &["--partition", "ledger.row", "b", "s1"],
    &[
        "--rule",
        "ledger.row",
        "LIST (k) (PARTITION a VALUES IN (0, 1) ON s1, PARTITION b VALUES IN (2) ON s2, \
         PARTITION c DEFAULT ON s3)",
    ],
    &["--partition", "ledger.row", "a", "s2"],
    &["--rule", "ledger.row", "HASH (id)"],
];

/// What goes wrong.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The proxy is killed, and with it who moves the rows, and the metadata's leader.
    ProxyDies,
    ShardDies,
    ProxySleeps,
    ShardSleeps,
    ConnectionsEnd,
    /// The log that is being followed goes.
    LogIsPurged,
}

const FAULTS: [Fault; 6] = [
    Fault::ProxyDies,
    Fault::ShardDies,
    Fault::ProxySleeps,
    Fault::ShardSleeps,
    Fault::ConnectionsEnd,
    Fault::LogIsPurged,
];

/// Shorter than what makes others take it for dead.
const SLEEP: Duration = Duration::from_secs(2);

async fn befall(fault: Fault, mut cluster: Cluster, shard: u16) -> Cluster {
    let name = format!("s{shard}");
    let port = servers_of(&cluster, shard)
        .remove(usize::from(shard) - 1)
        .port;
    let pid = match fault {
        Fault::ProxySleeps => Some(cluster.pid()),
        Fault::ShardSleeps => Some(Victim::of(&cluster, &name).pid),
        _ => None,
    };
    if let Some(pid) = pid {
        signal("-STOP", pid);
        tokio::time::sleep(SLEEP).await;
        signal("-CONT", pid);
        return cluster;
    }
    match fault {
        Fault::ProxyDies => cluster = cluster.kill_and_start(3),
        Fault::ShardDies => Victim::of(&cluster, &name).kill_and_start(),
        Fault::LogIsPurged => {
            let purge = "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY";
            run(&mut connect(port).await, &["FLUSH BINARY LOGS", purge]).await;
        }
        _ => {
            let mut c = connect(port).await;
            let others = "SELECT ID FROM information_schema.PROCESSLIST \
                          WHERE ID <> CONNECTION_ID() AND USER <> 'system user'";
            let others: Vec<u64> = c.query(others).await.unwrap();
            for id in others {
                // Some end by themselves meanwhile.
                let _ = c.query_drop(format!("KILL {id}")).await;
            }
        }
    }
    cluster
}

/// More rounds: SHARDWRIGHT_RESHARD_ROUNDS=200.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_goes_wrong_on_the_way_every_row_arrives_once() {
    let rounds = crate::tier::count("SHARDWRIGHT_RESHARD_ROUNDS", FAULTS.len(), 20);
    let mut cluster = Cluster::start("reshard-faults", 3, &["--meta", "1"]);
    // Whoever is killed is followed after this time.
    fine(&cluster, &["settings", "set", "fence_after_ms", "5000"]);
    run(&mut connect(cluster.port).await, &Ledger::SCHEMA).await;
    let ledger = Ledger::start(cluster.port);
    let mut given_up = 0;
    for round in 0..rounds {
        let what = MOVES[round % MOVES.len()];
        // The last one may have ended without the shard that was killed, before the proxy saw it come back.
        let plan = [&["reshard", "plan"], what].concat();
        wait(&cluster, "all shards", |_| at(cluster.admin, &plan).0 == 0);
        fine(&cluster, &[&["reshard", "start", "--auto"], what].concat());
        // Anywhere between the first row and the end.
        let moment = Duration::from_millis(round as u64 * 397 % 1_900);
        tokio::time::sleep(moment).await;
        // Each move meets each of them in the end.
        let fault = FAULTS[(round + round / MOVES.len()) % FAULTS.len()];
        let shard = 1 + (round * 5 / 3 % 3) as u16;
        println!("{round}: {what:?}, {fault:?} at s{shard} after {moment:?}");
        cluster = befall(fault, cluster, shard).await;
        ledger.go_to(cluster.port);
        let is_switched = |jobs: &[Value]| jobs.iter().all(|j| j["phase"] == "switched");
        wait(&cluster, &format!("round {round}"), is_switched);
        given_up += usize::from(jobs(&cluster).is_empty());
        finish(&cluster);
    }
    let mut c = connect(cluster.port).await;
    let rows = ledger.end(&mut c).await;
    println!("{rows} rows after {rounds} rounds, {given_up} of them given up");
    cluster.stop();
}
