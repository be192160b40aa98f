//! One fault at a time under transfers. Nothing is lost or partial, and once the fault is lifted, the cluster
//! regains its redundancy without a command.

mod scenario;

use super::deployment::Deployment;
use super::disk::Disk;
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::tier::count;
use scenario::{Fault, Scenario, SilentFault};
use std::io::Write;
use std::path::Path;
use std::time::Instant;

/// Injects the faults into s1, and prints how long each interrupted the transfers.
async fn survive(faults: &[Fault], zones: [&[&str]; 2], mysql: Option<&Path>) {
    if !Disk::is_supported() {
        return;
    }
    let mut cluster = Deployment::with_disks("faults", zones, mysql).await;
    for (name, value) in [
        ("alerts.pending_period_s", "0"),
        ("alerts.replica_lag_s", "2"),
    ] {
        cluster.ctl(&["settings", "set", name, value]).await;
    }
    for (round, fault) in faults.iter().enumerate() {
        let what = format!("fault {round}, {}", fault.name());
        println!("{what}");
        let transfers = Transfers::start(&cluster).await;
        let mut scenario = Scenario {
            members: cluster.members("s1").await,
            cluster: &mut cluster,
            transfers: &transfers,
            is_mysql: mysql.is_some(),
        };
        let outage = scenario.run(*fault).await;
        let lifted = Instant::now();
        let rebuilds = cluster.repair().await;
        let healed = lifted.elapsed();
        transfers.resume_everywhere().await;
        transfers.stop().await;
        cluster.audit(&what).await;
        let result = format!(
            "{what}: commits after {outage:.1?}, healed in {healed:.1?}, {rebuilds} rebuilds\n"
        );
        // The output appears only at the end; the log shows the progress.
        std::io::stderr().write_all(result.as_bytes()).unwrap();
        print!("{result}");
    }
}

/// Draws every kind of fault once, and then any up to `SHARDWRIGHT_FAULTS`. `SHARDWRIGHT_FAULT=Kill,HungDisk`
/// runs only those.
pub async fn survive_random_faults(mysql: Option<&Path>) {
    let seed = count("SHARDWRIGHT_SEED", 1, meta_client::clock::now_ms());
    println!("seed {seed}");
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut faults = Fault::all();
    rng.shuffle(&mut faults);
    let rounds = count("SHARDWRIGHT_FAULTS", faults.len(), faults.len());
    faults.resize_with(rounds, || rng.choice(Fault::all()).unwrap());
    if let Ok(names) = std::env::var("SHARDWRIGHT_FAULT") {
        let named = |name| {
            Fault::all()
                .into_iter()
                .find(|fault| fault.name() == name)
                .unwrap()
        };
        faults = names.split(',').map(named).collect();
    }
    survive(&faults, [&["a"; 3], &["a"; 2]], mysql).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_that_cannot_write_is_replaced() {
    if enter_namespace(module_path!(), "a_primary_that_cannot_write_is_replaced") {
        let faults = [
            Fault::Silent(SilentFault::ClosedBinlog),
            Fault::Silent(SilentFault::Events),
            Fault::HungDisk,
        ];
        survive(&faults, [&["a"; 2], &["a"]], None).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_faults_need_no_operator() {
    if enter_namespace(module_path!(), "random_faults_need_no_operator") {
        survive_random_faults(None).await;
    }
}
