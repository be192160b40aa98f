//! Every kind of resharding job, each with an injected fault: every row must arrive exactly once.

use super::ledger_workload::Ledger;
use super::{LONG_PAUSE, finish, jobs, run, wait};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::harness::signal::signal;
use crate::operation::shardctl::{ctl_at, ctl_ok};
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::Duration;

/// Moves of hash slots, a range partition and a list partition, alternating with changes of the sharding rule
/// that move all rows.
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

/// A fault injected while a job runs.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Kills the proxy process, which also runs the resharding worker and the metadata leader.
    KillProxy,
    KillShard,
    FreezeProxy,
    FreezeShard,
    KillConnections,
    /// Purges the binlog that catch-up is reading.
    PurgeBinlog,
}

const FAULTS: [Fault; 6] = [
    Fault::KillProxy,
    Fault::KillShard,
    Fault::FreezeProxy,
    Fault::FreezeShard,
    Fault::KillConnections,
    Fault::PurgeBinlog,
];

/// How long a process stays frozen. Shorter than the time after which it is considered dead.
const FREEZE_DURATION: Duration = Duration::from_secs(2);

async fn inject(fault: Fault, mut cluster: Cluster, shard: u16) -> Cluster {
    let name = format!("s{shard}");
    let port = servers_of(&cluster, shard)
        .remove(usize::from(shard) - 1)
        .port;
    let pid = match fault {
        Fault::FreezeProxy => Some(cluster.pid()),
        Fault::FreezeShard => Some(ShardProcess::of(&cluster, &name).pid),
        _ => None,
    };
    if let Some(pid) = pid {
        signal("-STOP", pid);
        tokio::time::sleep(FREEZE_DURATION).await;
        signal("-CONT", pid);
        return cluster;
    }
    match fault {
        Fault::KillProxy => cluster = cluster.kill_and_start(3),
        Fault::KillShard => ShardProcess::of(&cluster, &name).kill_and_start(),
        Fault::PurgeBinlog => {
            let purge = "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY";
            run(&mut connect(port).await, &["FLUSH BINARY LOGS", purge]).await;
        }
        _ => {
            let mut c = connect(port).await;
            let others = "SELECT ID FROM information_schema.PROCESSLIST \
                          WHERE ID <> CONNECTION_ID() AND USER <> 'system user'";
            let others: Vec<u64> = c.query(others).await.unwrap();
            for id in others {
                // Some connections have closed in the meantime.
                let _ = c.query_drop(format!("KILL {id}")).await;
            }
        }
    }
    cluster
}

/// To run more rounds, set for example `SHARDWRIGHT_RESHARD_ROUNDS=200`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_row_arrives_exactly_once_despite_faults() {
    let rounds = crate::harness::tier::count("SHARDWRIGHT_RESHARD_ROUNDS", FAULTS.len(), 20);
    let mut cluster = Cluster::start("reshard-faults", 3, &["--meta", "1"]);
    // The job of a killed proxy is taken over after this time.
    ctl_ok(&cluster, &["settings", "set", "fence_after_ms", "5000"]);
    // Row moves are in `cutover_faults`.
    cluster.set("row_move_rows_max", "0");
    run(&mut connect(cluster.port).await, &Ledger::SCHEMA).await;
    let ledger = Ledger::start(cluster.port);
    let mut aborted = 0;
    for round in 0..rounds {
        let what = MOVES[round % MOVES.len()];
        // The previous job may have finished without the killed shard, before the proxy noticed its restart.
        let plan = [&["reshard", "plan"], what].concat();
        wait(&cluster, "all shards are up", |_| {
            ctl_at(cluster.admin, &plan).0 == 0
        });
        ctl_ok(
            &cluster,
            &[
                &["reshard", "start", "--no-wait", "--auto", LONG_PAUSE],
                what,
            ]
            .concat(),
        );
        // Inject the fault anywhere between the first copied row and the end of the job.
        let delay = Duration::from_millis(round as u64 * 397 % 1_900);
        tokio::time::sleep(delay).await;
        // Over enough rounds, every move is combined with every fault.
        let fault = FAULTS[(round + round / MOVES.len()) % FAULTS.len()];
        let shard = 1 + (round * 5 / 3 % 3) as u16;
        println!("{round}: {what:?}, {fault:?} at s{shard} after {delay:?}");
        cluster = inject(fault, cluster, shard).await;
        ledger.set_port(cluster.port);
        let is_cut_over = |jobs: &[Value]| jobs.iter().all(|j| j["phase"] == "cut_over");
        wait(&cluster, &format!("round {round}"), is_cut_over);
        aborted += usize::from(jobs(&cluster).is_empty());
        finish(&cluster);
    }
    let mut c = connect(cluster.port).await;
    let rows = ledger.stop_and_verify(&mut c).await;
    println!("{rows} rows after {rounds} rounds, {aborted} jobs aborted");
    cluster.stop();
}
