//! Two active data centres with two instances of each shard, a proxy and a metadata node each, and a witness.

use super::deployment::{Deployment, SHARDS};
use super::hosts::{Host, network};
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::tier::by_tier;
use serde_json::Value;
use std::time::Instant;

const ZONES: [&str; 2] = ["a", "b"];
/// The zones of each shard's instances.
const LAYOUT: [&[&str]; 2] = [&["a", "a", "b", "b"], &["b", "b", "a", "a"]];

fn hosts(cluster: &mut Deployment, zone: usize) -> Vec<&mut Host> {
    let servers = cluster.servers.iter_mut().zip(LAYOUT.concat());
    let servers = servers
        .filter(|(_, z)| *z == ZONES[zone])
        .map(|(server, _)| server);
    servers
        .chain([&mut cluster.proxies[zone], &mut cluster.meta[zone]])
        .collect()
}

fn addresses(cluster: &mut Deployment, zone: usize) -> String {
    Vec::from_iter(hosts(cluster, zone).iter().map(|h| h.address.as_str())).join(" ")
}

/// True if the primary and all acknowledging replicas are in `zone`.
fn is_confined_to(instances: &[Value], zone: &str) -> bool {
    let mut acknowledging = instances
        .iter()
        .filter(|i| i["acknowledges"] == true)
        .peekable();
    instances[0]["zone"] == zone
        && acknowledging.peek().is_some()
        && acknowledging.all(|i| i["zone"] == zone)
}

/// Gives each zone one primary.
async fn spread_primaries(cluster: &mut Deployment) {
    for (shard, zone) in SHARDS.into_iter().zip(ZONES) {
        let instances = cluster.until(shard, "the proxy responds", |_| true).await;
        if instances[0]["zone"] != zone {
            let to = instances.iter().find(|i| i["zone"] == zone).unwrap();
            cluster
                .ctl(&[
                    "shard",
                    "switchover",
                    shard,
                    "--to",
                    to["name"].as_str().unwrap(),
                ])
                .await;
        }
    }
    cluster.repair().await;
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// All hosts of a zone die.
    ZoneLost,
    /// A zone is cut off from the other one and from the witness.
    ZoneIsolated,
    /// The link between the zones is cut, and both still reach the witness.
    LinkCut,
}

async fn survive(cluster: &mut Deployment, fault: Fault, lost: usize) {
    spread_primaries(cluster).await;
    let transfers = Transfers::start(cluster).await;
    let here = addresses(cluster, lost);
    let mut there = addresses(cluster, 1 - lost);
    let mut survivor = 1 - lost;
    match fault {
        Fault::ZoneLost => hosts(cluster, lost).into_iter().for_each(Host::kill),
        Fault::ZoneIsolated => there = format!("{there} {}", cluster.meta[2].address),
        Fault::LinkCut => {}
    }
    network(&["cut", &here, &there]);
    let injected = Instant::now();
    let outage = transfers.resume(injected, None).await;
    println!(
        "{fault:?} of zone {}: writes resumed after {outage:.1?}",
        ZONES[lost]
    );
    if matches!(fault, Fault::LinkCut) {
        survivor = cluster.leader();
    }
    cluster.admin = survivor;
    for shard in SHARDS {
        cluster
            .until(shard, "one zone is left", |all| {
                is_confined_to(all, ZONES[survivor])
            })
            .await;
    }
    let report = cluster
        .try_ctl(&["inspect"])
        .await
        .unwrap_or_else(|report| report);
    assert!(
        report.contains("only the primary's zone acknowledges"),
        "{report}"
    );
    cluster.repair().await;
    transfers.resume_everywhere().await;
    transfers.stop().await;
    cluster.audit(&format!("{fault:?} of zone {lost}")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_zone_carries_on_without_the_other() {
    if !enter_namespace(module_path!(), "one_zone_carries_on_without_the_other") {
        return;
    }
    let mut cluster = Deployment::with_meta_nodes("zones", LAYOUT, None, 3).await;
    for round in 0..by_tier(2, 12) {
        let fault = [Fault::ZoneLost, Fault::LinkCut, Fault::ZoneIsolated][round % 3];
        survive(&mut cluster, fault, round % 2).await;
    }
    spread_primaries(&mut cluster).await;
    let transfers = Transfers::start(&cluster).await;
    cluster.ctl(&["zone", "evacuate", "a"]).await;
    for shard in SHARDS {
        cluster
            .until(shard, "zone a is evacuated", |all| is_confined_to(all, "b"))
            .await;
    }
    cluster.ctl(&["zone", "restore", "a"]).await;
    cluster.repair().await;
    transfers.stop().await;
    cluster.audit("evacuation").await;
}
