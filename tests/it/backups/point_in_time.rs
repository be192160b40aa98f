//! Restores to random times of a cluster under transfers, across a failover, an ALTER and a resharding.

use super::fixture::archived_now;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::ha::deployment::Deployment;
use crate::ha::hosts::{Host, MANAGER};
use crate::ha::transfers::Transfers;
use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::transaction_mode;
use crate::harness::configured::verifiers;
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::tier::count;
use crate::harness::wait::eventually;
use crate::query::random::Rng;
use crate::schema_change::stored_objects::run;
use backup::Repository;
use catalog::backup::BackupDestination;
use meta_client::clock::now_ms;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use stats::UtcTimestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Returns the transfers of a cluster, after asserting that none is partial.
async fn audit(c: &mut Conn) -> BTreeSet<u64> {
    let entries: Vec<(u32, u32, u64)> = c
        .query("SELECT k, n, tx FROM bank.entries_auto")
        .await
        .unwrap();
    let mut rows_of = BTreeMap::<u64, u32>::new();
    entries
        .iter()
        .for_each(|entry| *rows_of.entry(entry.2).or_default() += 1);
    let partial = Vec::from_iter(rows_of.iter().filter(|(_, rows)| **rows != 2));
    assert!(partial.is_empty(), "partial transfers: {partial:?}");
    let accounts = c
        .query("SELECT k, n, ABS(money) FROM bank.accounts_auto")
        .await;
    for (k, n, money) in accounts.unwrap() as Vec<(u32, u32, usize)> {
        assert_eq!(
            money,
            entries.iter().filter(|e| (e.0, e.1) == (k, n)).count(),
            "account {k}, {n}"
        );
    }
    rows_of.into_keys().collect()
}

/// Restores onto new hosts, and returns the transfers of the new cluster once it has accepted another.
async fn restore_at(
    cluster: &Deployment,
    location: &str,
    time: &str,
    round: usize,
    mysql: Option<&Path>,
) -> BTreeSet<u64> {
    let dir = TestDir::new("restored");
    let (user, password) = MANAGER;
    let servers = [0, 1].map(|n| Host::with_server(&dir, 30 + 3 * round + n, mysql));
    let mut proxy = Host::new(&dir, 32 + 3 * round);
    let address = &proxy.address;
    let at = proxy.dir.display();
    let mut config = format!(
        "[proxy]\nlisten = '{address}:3306'\n[admin]\nlisten = '{address}:8080'\n[meta]\ndir = '{at}'\n\
         [[users]]\nname = '{user}'\npassword = {:?}\n",
        verifiers(password)
    );
    let file = secret_file(&dir, "password", password);
    let mut command =
        format!("restore --from {location} --to-time {time} --user {user} --password-file {file}");
    for (name, server) in ["s1", "s2"].into_iter().zip(&servers) {
        server.connect().await;
        let host = &server.address;
        command += &format!(" --shard {name}={host}");
        config += &format!(
            "[[shards]]\nname = '{name}'\nhost = '{host}'\nmanager_user = '{user}'\n\
             manager_password = '{password}'\n"
        );
    }
    cluster.ctl(&Vec::from_iter(command.split(' '))).await;
    proxy.run(&format!(
        "{SHARDWRIGHT} proxy --config {}",
        secret_file(&dir, "proxy.toml", &config)
    ));
    let mut c = proxy.connect().await;
    let transfers = audit(&mut c).await;
    run(&mut c, &["USE bank"]).await;
    // The time may be within the ALTER, which the new cluster then finishes.
    let commits = async || {
        let begun = cluster.ledger.begin(&mut c, u64::from(u32::MAX), 0).await;
        let ended = c
            .query_drop(if begun.is_ok() { "COMMIT" } else { "ROLLBACK" })
            .await;
        begun.is_ok() && ended.is_ok()
    };
    eventually("the restored cluster commits a transfer", commits).await;
    assert_eq!(audit(&mut c).await.len(), transfers.len() + 1);
    transfers
}

/// Returns the times of all restore points in ascending order, in Unix milliseconds.
async fn point_times(location: &str) -> Vec<u64> {
    let destination = BackupDestination {
        location: location.to_string(),
        key_file: None,
    };
    let list = Repository::open(&destination)
        .await
        .unwrap()
        .manifests()
        .await
        .unwrap();
    let times = list
        .iter()
        .flat_map(|manifest| &manifest.points)
        .map(|point| point.time_ms);
    Vec::from_iter(BTreeSet::from_iter(times))
}

/// Runs the scenario with `restores` restores, the first of which is after all changes.
pub async fn restore_repeatedly(restores: usize, mysql: Option<&Path>) {
    let mut cluster = Deployment::start("point-in-time", [&["a"; 3], &["a"; 2]], mysql).await;
    if let Some(mode) = transaction_mode() {
        cluster
            .ctl(&["settings", "set", "transaction_mode", &mode])
            .await;
    }
    let dir = TestDir::new("repository");
    let location = dir.to_str().unwrap();
    let transfers = Transfers::start(&cluster).await;
    let backup = cluster.ctl(&["backup", "create", "--to", location]).await;
    assert!(!backup.contains("s1-1 "), "not from a replica: {backup}");
    cluster
        .ctl(&["backup", "schedule", "--point-interval", "700ms"])
        .await;
    let archived = async |cluster: &Deployment| {
        transfers.resume_everywhere().await;
        let list = ["backup", "list", "--output", "json"];
        archived_now(async || serde_json::from_str(&cluster.ctl(&list).await).unwrap()).await;
    };
    archived(&cluster).await;
    assert_eq!(
        cluster.repair().await,
        0,
        "the backup has written to a replica"
    );
    let primary = cluster.members("s1").await[0];
    cluster.servers[primary].kill();
    archived(&cluster).await;
    cluster.repair().await;
    let mut dba = cluster.proxies[1].connect().await;
    run(
        &mut dba,
        &["ALTER TABLE bank.accounts_auto ADD owner VARCHAR(9) DEFAULT 'nobody'"],
    )
    .await;
    archived(&cluster).await;
    let reshard = [
        "reshard",
        "start",
        "--auto",
        "--pause-ms-max",
        "5000",
        "--rule",
    ];
    cluster
        .ctl(&[&reshard[..], &["bank.entries_auto", "HASH (tx)"]].concat())
        .await;
    archived(&cluster).await;

    let points = point_times(location).await;
    let mut rng = Rng::new(now_ms());
    let undisturbed = transfers.errors();
    let first = points[0];
    let last = points[points.len() - 1];
    let mut restored = Vec::new();
    for round in 0..restores {
        let ms = if round == 0 {
            last
        } else {
            first + rng.below((last - first) as usize) as u64
        };
        let time = UtcTimestamp(ms).to_string();
        println!("restoring to {time}");
        restored.push((
            ms,
            restore_at(&cluster, location, &time, round, mysql).await,
        ));
    }
    assert_eq!(
        transfers.errors(),
        undisturbed,
        "a restore has disturbed the source"
    );
    let acknowledged = transfers.acknowledged();
    transfers.stop().await;
    let source = audit(&mut dba).await;
    for (ms, has) in restored {
        // A cut is taken after the previous point's time, and before its own.
        let at = points.iter().rposition(|time| *time <= ms).unwrap();
        let previous = points[..at].last().copied().unwrap_or(0);
        assert!(has.is_subset(&source));
        for (tx, began_ms, ended_ms) in &acknowledged {
            assert!(
                *ended_ms >= previous || has.contains(tx),
                "transfer {tx} is missing at {ms}"
            );
            assert!(
                *began_ms <= points[at] || !has.contains(tx),
                "transfer {tx} is later than {ms}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_hold_the_transfers_of_their_point() {
    if enter_namespace(module_path!(), "restores_hold_the_transfers_of_their_point") {
        restore_repeatedly(count("SHARDWRIGHT_RESTORES", 1, 10), None).await;
    }
}
