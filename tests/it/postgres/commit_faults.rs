//! Transfers between MariaDB and PostgreSQL, with a kill or a lost message at each step of COMMIT.

use super::{database, port_of, psql_at, shown};
use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultInjector, FaultRule};
use crate::distributed_txn::atomic::testbed::{FAST_RECOVERY, in_doubt_branches, log_in};
use crate::distributed_txn::atomic::tpcc;
use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::cluster::{Cluster, cached_install_env, try_connect};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// The table that a transfer changes first, whose shard is the coordinator, and a request of its COMMIT.
const STEPS: [(&str, &str); 6] = [
    ("m", "PREPARE TRANSACTION"),
    ("m", "'committed', SYSDATE"),
    ("m", "COMMIT PREPARED"),
    ("p", "XA PREPARE"),
    ("p", "COMMIT\0"),
    ("p", "XA COMMIT"),
];

/// A cluster of s1 and pg1, each behind a relay.
struct Rig {
    cluster: Cluster,
    faults: FaultInjector,
    proxies: u32,
}

impl Rig {
    async fn new(name: &str) -> Rig {
        let cluster = Cluster::start(name, 1, &["--postgres", "1", "--meta", "1"]);
        let faults = FaultInjector::default();
        let relay = faults
            .start_relay(cluster.shard_port, cluster.dir.join("shards/s1/pid"))
            .await
            .to_string();
        ctl_ok(
            &cluster,
            &["shard", "add", "s1", "127.0.0.1", "--port", &relay, "--yes"],
        );
        let relay = faults
            .start_relay(
                port_of(&cluster, "pg1"),
                cluster.dir.join("postgres/pg1/pid"),
            )
            .await;
        ctl_ok(
            &cluster,
            &[
                "shard",
                "add",
                "pg1",
                &format!("127.0.0.1:{relay}"),
                "--engine",
                "postgres",
                "--accept-data-loss",
                "--yes",
            ],
        );
        database(&cluster, "bank").await;
        Rig {
            cluster,
            faults,
            proxies: 0,
        }
    }

    fn proxy(&mut self) -> ProxyProcess {
        self.proxies += 1;
        let name = format!("p{}", self.proxies);
        let dir = self.cluster.dir.display();
        let node = std::fs::read_to_string(self.cluster.dir.join("meta/n1/port")).unwrap();
        let meta = format!(
            "endpoints = [\"127.0.0.1:{}\"]\ntoken_file = \"{dir}/token\"\ndir = \"{dir}/{name}\"\n",
            node.trim()
        );
        let [native, _] = verifiers("pw");
        let text = format!(
            "[postgres]\nmanager_user = \"shardwright\"\nmanager_password_file = \
             \"{dir}/postgres_password\"\n\
             [transactions]\n{FAST_RECOVERY}[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n"
        );
        let mut servers = servers_of(&self.cluster, 1);
        servers[0].manages = true;
        tokio::task::block_in_place(|| ProxyProcess::start_with_meta(&name, &servers, &text, &meta))
    }

    /// Starts the servers that are down, and waits until no branch is in doubt.
    async fn settle(&self) {
        let cluster = &self.cluster;
        let mut quiet = 0;
        eventually("no branch is in doubt", async || {
            let prepared = psql_at(
                cluster,
                port_of(cluster, "pg1"),
                "SELECT count(*) FROM pg_prepared_xacts",
            );
            let (Some(prepared), Ok(mut s1)) =
                (prepared, try_connect(cluster.shard_port, "root", "").await)
            else {
                let mut start = std::process::Command::new(SHARDWRIGHT);
                start
                    .envs(cached_install_env())
                    .args(["quickstart", "--start-servers", "--dir"])
                    .arg(&*cluster.dir);
                tokio::task::block_in_place(|| start.output()).unwrap();
                return false;
            };
            // A request of a dead proxy may still be in flight.
            quiet = if prepared == "0" && in_doubt_branches(&mut s1, "TRUE").await.is_empty() {
                quiet + 1
            } else {
                0
            };
            quiet >= 3
        })
        .await;
    }
}

/// Returns true if the client was told that the transfer has committed.
async fn transfer(port: u16, first: &str, number: u32) -> bool {
    let Some(mut c) = log_in(port).await else {
        return false;
    };
    let second = if first == "m" { "p" } else { "m" };
    let inserts = [first, second].map(|table| format!("INSERT INTO {table} VALUES ({number})"));
    for sql in ["BEGIN", &inserts[0], &inserts[1], "COMMIT"] {
        if c.query_drop(sql).await.is_err() {
            return false;
        }
    }
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_between_the_engines_are_atomic() {
    let mut rig = Rig::new("pg-commit").await;
    let mut proxy = rig.proxy();
    let mut acknowledged = Vec::new();
    let mut number = 0;
    let tables = [
        "CREATE TABLE p (tx INT PRIMARY KEY)",
        "CREATE TABLE m (tx INT PRIMARY KEY) SHARD BY SINGLE ON s1",
    ];
    run(&mut log_in(proxy.port).await.unwrap(), &tables).await;
    for (step, (first, text)) in STEPS.into_iter().enumerate() {
        for fault in by_tier(vec![[1, 0, 5, 1, 3, 2][step]], Vec::from_iter(0..6)) {
            let action = crate::distributed_txn::atomic::testbed::Testbed::fault(fault, &proxy);
            rig.faults.arm([FaultRule {
                text,
                after: 0,
                action,
            }]);
            eventually(text, async || {
                number += 1;
                acknowledged.extend(transfer(proxy.port, first, number).await.then_some(number));
                rig.faults.fired(Duration::ZERO).await
            })
            .await;
            if matches!(
                action,
                FaultAction::KillBefore(_) | FaultAction::KillAfter(_)
            ) {
                eventually("the proxy has died", async || proxy.has_exited()).await;
                proxy = rig.proxy();
            }
            rig.settle().await;
            let on_postgres = super::psql(&rig.cluster, "pg1", "SELECT tx FROM bank.p ORDER BY tx")
                .replace('\n', ";");
            let mut s1 = try_connect(rig.cluster.shard_port, "root", "")
                .await
                .unwrap();
            assert_eq!(
                shown(&mut s1, "SELECT tx FROM bank.m ORDER BY tx").await,
                on_postgres,
                "{text} {action:?}"
            );
            let present = Vec::from_iter(on_postgres.split(';').flat_map(str::parse::<u32>));
            assert!(
                acknowledged.iter().all(|n| present.contains(n)),
                "{text} {action:?}: {present:?}"
            );
        }
    }
    eventually("a transfer commits", async || {
        transfer(proxy.port, "m", number + 1).await
    })
    .await;
    drop(proxy);
    rig.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warehouses_stay_consistent_on_both_engines() {
    let mut rig = Rig::new("pg-tpcc").await;
    let survivor = rig.proxy();
    let mut committed = 0;
    let mut c = log_in(survivor.port).await.unwrap();
    let schema = tpcc::schema(" ON (s1, pg1)");
    run(&mut c, &Vec::from_iter(schema.iter().map(String::as_str))).await;
    for round in 0..by_tier(1, 12) {
        let victim = rig.proxy();
        let text = STEPS[round % STEPS.len()].1;
        let action = FaultAction::KillAfter(victim.pid());
        rig.faults.arm([FaultRule {
            text,
            after: 3,
            action,
        }]);
        let clients = (0..4)
            .map(|n| tpcc::client([victim.port, survivor.port][n % 2], (4 * round + n) as u64));
        for client in Vec::from_iter(clients.map(tokio::spawn)) {
            committed += client.await.unwrap();
        }
        assert_eq!(rig.faults.disarm(), 0, "{text} was not sent");
        rig.settle().await;
        for condition in tpcc::CONDITIONS {
            assert_eq!(shown(&mut c, condition).await, "0", "{condition}");
        }
        for [a, b] in tpcc::SUMS {
            assert_eq!(shown(&mut c, a).await, shown(&mut c, b).await, "{a}");
        }
    }
    assert!(committed > 40, "{committed}");
    drop(survivor);
    rig.cluster.stop();
}
