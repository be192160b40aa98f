//! Automatic failover under cross-shard transfers: writes resume unaided, and none is lost or partial.

use super::deployment::{Deployment, SHARDS};
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::tier::count;
use crate::harness::wait::eventually;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    Freeze,
    /// The primary is cut off from everything.
    Partition,
    /// The primary is killed, and so is the proxy that has begun to replace it.
    KillWithLeader,
}

const FAULTS: [Fault; 4] = [
    Fault::Kill,
    Fault::Freeze,
    Fault::Partition,
    Fault::KillWithLeader,
];

async fn inject(cluster: &mut Deployment, members: &[usize], fault: Fault) {
    let primary = &mut cluster.servers[members[0]];
    match fault {
        Fault::Kill | Fault::KillWithLeader => primary.kill(),
        Fault::Freeze => primary.signal("-STOP"),
        Fault::Partition => cluster.isolate(members[0]),
    }
    if fault == Fault::KillWithLeader {
        let leader = cluster.leader();
        let mut replica = cluster.servers[members[1]].connect().await;
        let old_source = cluster.servers[members[0]].address.clone();
        let has_begun = async || {
            let status: Option<Row> = replica.query_first("SHOW REPLICA STATUS").await.unwrap();
            // The source's host, and the state of the receiver.
            let text = |row: &Row, column: usize| row.get::<String, _>(column).unwrap();
            status.is_none_or(|row| text(&row, 1) != old_source || text(&row, 10) == "No")
        };
        eventually("the failover begins", has_begun).await;
        cluster.proxies[leader].kill();
        cluster.admin = 1 - leader;
    }
}

/// Runs `rounds` failovers, taking the faults and the shards in turn, and prints how long they took.
pub async fn fail_over_repeatedly(rounds: usize, mysql: Option<&Path>) {
    let mut cluster = Deployment::with_meta_nodes("failover", [&["a"; 3]; 2], mysql, 3).await;
    let mut outages = BTreeMap::<Fault, Vec<Duration>>::new();
    let mut rebuilt = 0;
    let mut applied = 0;
    for round in 0..rounds {
        let fault = FAULTS[round % 4];
        let shard = SHARDS[(round + round / 4) % 2];
        let members = cluster.members(shard).await;
        let transfers = Transfers::start(&cluster).await;
        let began = Instant::now();
        inject(&mut cluster, &members, fault).await;
        let injected = Instant::now();
        let what = format!("round {round}, {fault:?} of {shard}");
        let outage = injected - began + transfers.resume(injected, None).await;
        outages.entry(fault).or_default().push(outage);
        assert_ne!(cluster.members(shard).await[0], members[0], "{what}");
        rebuilt += cluster.repair().await;
        transfers.resume_everywhere().await;
        transfers.stop().await;
        applied = cluster.audit(&what).await;
    }
    let mut all = Vec::from_iter(outages.values().flatten().copied());
    let summary = |times: &mut Vec<Duration>| {
        times.sort();
        let n = times.len();
        let at = |share: usize| times[(times.len() - 1) * share / 100];
        format!(
            "{n} failovers, median {:.1?}, p99 {:.1?}, max {:.1?}",
            at(50),
            at(99),
            at(100)
        )
    };
    for (fault, times) in &mut outages {
        println!("{fault:?}: {}", summary(times));
    }
    println!(
        "All: {}; {applied} transfers, {rebuilt} rebuilds",
        summary(&mut all)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_after_each_fault() {
    if enter_namespace(module_path!(), "writes_resume_after_each_fault") {
        fail_over_repeatedly(count("SHARDWRIGHT_FAILOVERS", 4, 100), None).await;
    }
}
