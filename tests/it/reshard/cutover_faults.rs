//! Faults injected at specific statements of the cutover: every change arrives exactly once, and survives a
//! rollback.

use super::ledger_workload::Ledger;
use super::{JOB_TIMEOUT, counts, finish, jobs, wait};
use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultInjector, FaultRule};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect, try_connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_at, ctl_ok, json};
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Each of these statements is sent to both shards at once; a fault rule fires on the first or the second.
const LOCK: &str = "LOCK TABLES `ledger`";
const RENAME_AWAY: &str = "RENAME TABLE `ledger`";
const RENAME_IN: &str = "RENAME TABLE `shardwright_move`";
/// A row move sends this to the source, and then one COMMIT to each shard.
const DELETE_MOVED: &str = "DELETE serving FROM";
const COMMIT: &str = "\x03COMMIT";
const STAGE: &str = "REPLACE INTO `shardwright_move`";
const INSERT_MOVED: &str = "INSERT INTO `ledger`.`row`";
/// Moves rows from each shard to the other.
const TABLE_SWAP: &[&str] = &[
    "--rule",
    "ledger.row",
    "LIST (k) (PARTITION a VALUES IN (0, 1) ON s1, PARTITION b DEFAULT ON s2)",
];
const ROW_MOVE: &[&str] = &["--slots", "ledger.row", "0-8000", "s2", super::LONG_PAUSE];
const FIRST: u32 = 0;
const SECOND: u32 = 1;

fn fault(text: &'static str, after: u32, action: FaultAction) -> FaultRule {
    FaultRule {
        text,
        after,
        action,
    }
}

struct FaultyCluster {
    cluster: Cluster,
    faults: FaultInjector,
    ledger: Ledger,
    /// The output of `shard list` while the catalog points to the fault-injecting relays.
    relayed_shards: Value,
    /// The arguments of `reshard start`.
    operation: &'static [&'static str],
    servers: Vec<ShardProcess>,
}

impl FaultyCluster {
    async fn start(name: &str) -> Self {
        let bed = Testbed::new(name, "xa").await;
        bed.set_up(&Ledger::SCHEMA.map(String::from)).await;
        let Testbed {
            cluster,
            faults,
            servers,
            ..
        } = bed;
        ctl_ok(&cluster, &["settings", "set", "fence_after_ms", "5000"]);
        let ledger = Ledger::start(cluster.port);
        Self {
            relayed_shards: json(&cluster, &["shard", "list"]),
            cluster,
            faults,
            ledger,
            operation: TABLE_SWAP,
            servers,
        }
    }

    /// Runs an admin command and waits until the given faults have fired.
    async fn command(mut self, args: &[&str], faults: &[FaultRule]) -> Self {
        println!("{args:?}: {faults:?}");
        self.route_through_relays().await;
        self.faults.arm(faults.to_vec());
        // The fault may kill the proxy before it responds.
        let (code, text) = ctl_at(self.cluster.admin, args);
        assert!(code == 0 || code == 3, "{text}");
        assert!(
            self.faults.fired(JOB_TIMEOUT).await,
            "{faults:?} did not fire"
        );
        if faults
            .iter()
            .any(|t| matches!(t.action, FaultAction::KillAfter(_)))
        {
            self.wait_until_killed().await;
            self.cluster = self.cluster.kill_and_start(2);
            self.ledger.set_port(self.cluster.port);
        }
        if faults.iter().any(|t| t.action.kills_server()) {
            let is_dead = |server: &ShardProcess| !server.is_alive();
            eventually("a server has died", async || {
                self.servers.iter().any(is_dead)
            })
            .await;
            let n = self.servers.iter().position(is_dead).unwrap();
            self.servers[n].restart();
        }
        self
    }

    /// Points the catalog to the relays again: a restarted quickstart resets the shards to their direct
    /// addresses.
    async fn route_through_relays(&self) {
        if json(&self.cluster, &["shard", "list"])[0]["port"] != self.relayed_shards[0]["port"] {
            for shard in self.relayed_shards.as_array().unwrap() {
                let name = shard["name"].as_str().unwrap();
                let port = shard["port"].to_string();
                let add = ["shard", "add", name, "127.0.0.1", "--port", &port, "--yes"];
                ctl_ok(&self.cluster, &add);
            }
        }
        let until = Instant::now() + JOB_TIMEOUT;
        let probe = async || {
            let mut c = try_connect(self.cluster.port, "root", "").await?;
            let sql = "SELECT id FROM ledger.row WHERE v = 'on both lines'";
            c.query_drop(sql).await
        };
        loop {
            let passes = FaultAction::Cut(Duration::ZERO);
            self.faults.arm([fault("on both lines", SECOND, passes)]);
            let read = probe().await;
            if self.faults.fired(Duration::from_millis(50)).await && read.is_ok() {
                return;
            }
            assert!(Instant::now() < until, "{read:?}");
        }
    }

    /// Waits for the proxy to exit. A fault counts as fired when its request passes, but kills only when the
    /// response arrives.
    async fn wait_until_killed(&self) {
        let until = Instant::now() + JOB_TIMEOUT;
        while std::net::TcpStream::connect(("127.0.0.1", self.cluster.port)).is_ok() {
            assert!(Instant::now() < until, "the proxy is still running");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Moves rows and rolls back, injecting the given faults in each direction.
    async fn cut_over_and_roll_back(mut self, faults: impl Fn(i32) -> [Vec<FaultRule>; 2]) -> Self {
        let start = [&["reshard", "start", "--no-wait", "--auto"], self.operation].concat();
        let [cutover, _] = faults(self.cluster.pid());
        self = self.command(&start, &cutover).await;
        wait(&self.cluster, "cutover", |jobs| {
            jobs[0]["phase"] == "cut_over"
        });
        let job = jobs(&self.cluster)[0]["job"].to_string();
        let [_, rollback] = faults(self.cluster.pid());
        self = self
            .command(&["reshard", "rollback", "--no-wait", &job], &rollback)
            .await;
        wait(&self.cluster, "rollback", |jobs| jobs.is_empty());
        let last = &json(&self.cluster, &["reshard", "history"])[0];
        assert_eq!(last["ended"][1], "rolled_back", "{last}");
        self
    }

    async fn end(self) {
        finish(&self.cluster);
        let rows = self
            .ledger
            .stop_and_verify(&mut connect(self.cluster.port).await)
            .await;
        let on_shards = counts(&self.cluster, 2, "ledger.row").await;
        assert_eq!(on_shards.iter().sum::<u64>(), rows as u64);
        let audit = ctl_ok(&self.cluster, &["audit", "--limit", "1000"]);
        assert!(audit.contains("aborted a cutover attempt"), "{audit}");
        self.cluster.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_is_lost_or_delayed_at_each_cutover_step() {
    let mut t = FaultyCluster::start("reshard-cut").await;
    // Longer than statements may be buffered: the request arrives after the attempt has been aborted.
    let late = FaultAction::Cut(Duration::from_millis(1_500));
    let lost = FaultAction::LoseResponse;
    for [cutover, rollback] in [
        [fault(LOCK, SECOND, lost), fault(RENAME_AWAY, FIRST, lost)],
        [
            fault(RENAME_AWAY, SECOND, late),
            fault(RENAME_IN, FIRST, FaultAction::LoseRequest),
        ],
        [
            fault(RENAME_IN, SECOND, lost),
            fault(RENAME_IN, SECOND, late),
        ],
    ] {
        t = t
            .cut_over_and_roll_back(|_| [vec![cutover.clone()], vec![rollback.clone()]])
            .await;
    }
    t.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_is_killed_at_each_cutover_step() {
    let mut t = FaultyCluster::start("reshard-killed").await;
    let kill = |text, after, pid| fault(text, after, FaultAction::KillAfter(pid));
    for [cutover, rollback] in [
        [(LOCK, FIRST), (RENAME_AWAY, SECOND)],
        [(RENAME_AWAY, FIRST), (RENAME_IN, FIRST)],
    ] {
        let faults = |pid| [cutover, rollback].map(|(text, after)| vec![kill(text, after, pid)]);
        t = t.cut_over_and_roll_back(faults).await;
    }
    // Kill the proxy after both shards have renamed the shadow tables into place, and then also while an
    // attempt is being reverted.
    let while_reverting = |pid| {
        vec![
            fault(RENAME_IN, SECOND, FaultAction::LoseResponse),
            kill(RENAME_AWAY, FIRST, pid),
        ]
    };
    let faults = |pid| [vec![kill(RENAME_IN, SECOND, pid)], while_reverting(pid)];
    t.cut_over_and_roll_back(faults).await.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_move_is_completed_or_reverted_on_both_shards() {
    let mut t = FaultyCluster::start("row-move-faults").await;
    t.operation = ROW_MOVE;
    let has_rows = async || counts(&t.cluster, 2, "ledger.row").await[0] > 10;
    eventually("the source has rows", has_rows).await;
    let at_commit = |after, action| {
        let passes = fault(DELETE_MOVED, FIRST, FaultAction::Cut(Duration::ZERO));
        vec![passes, fault(COMMIT, after, action)]
    };
    let kill = |text, pid| vec![fault(text, FIRST, FaultAction::KillAfter(pid))];
    // In each direction, only one shard commits.
    let one_shard = |pid| {
        [
            at_commit(SECOND, FaultAction::KillServerBefore),
            [
                at_commit(SECOND, FaultAction::LoseRequest),
                kill(COMMIT, pid),
            ]
            .concat(),
        ]
    };
    t = t.cut_over_and_roll_back(one_shard).await;
    if crate::harness::tier::by_tier(false, true) {
        let both_shards = |pid| {
            [
                kill(STAGE, pid),
                at_commit(SECOND, FaultAction::KillAfter(pid)),
            ]
        };
        t = t.cut_over_and_roll_back(both_shards).await;
        t = t
            .cut_over_and_roll_back(|pid| [kill(INSERT_MOVED, pid), kill(DELETE_MOVED, pid)])
            .await;
    }
    t.end().await;
}
