//! Faults at exact statements of the switch: every change arrives once, and the way back has it too.

use super::ledger::Ledger;
use super::{PATIENCE, counts, finish, jobs, wait};
use crate::atomic::bed::Bed;
use crate::atomic::line::{Act, Trap, Traps};
use crate::cluster::{Cluster, connect, try_connect};
use crate::shardctl::{at, fine, json};
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Each goes to both shards at once; a trap lets none or one of the two pass.
const LOCK: &str = "LOCK TABLES `ledger`";
const RENAME_AWAY: &str = "RENAME TABLE `ledger`";
const RENAME_IN: &str = "RENAME TABLE `shardwright_move`";
const FIRST: u32 = 0;
const SECOND: u32 = 1;

fn trap(text: &'static str, after: u32, act: Act) -> Trap {
    Trap { text, after, act }
}

struct Trapped {
    cluster: Cluster,
    traps: Traps,
    ledger: Ledger,
    /// The shards as the catalog has them behind the lines.
    lines: Value,
}

impl Trapped {
    async fn start(name: &str) -> Self {
        let bed = Bed::new(name, "xa").await;
        bed.set_up(&Ledger::SCHEMA.map(String::from)).await;
        let Bed { cluster, traps, .. } = bed;
        fine(&cluster, &["settings", "set", "fence_after_ms", "5000"]);
        let ledger = Ledger::start(cluster.port);
        Self {
            lines: json(&cluster, &["shard", "list"]),
            cluster,
            traps,
            ledger,
        }
    }

    /// Gives an order, and waits until it has met the traps.
    async fn order(mut self, args: &[&str], traps: &[Trap]) -> Self {
        println!("{args:?}: {traps:?}");
        self.behind_lines().await;
        self.traps.arm(traps.to_vec());
        // The trap may kill the proxy before it has answered.
        let (code, text) = at(self.cluster.admin, args);
        assert!(code == 0 || code == 3, "{text}");
        assert!(
            self.traps.sprung(PATIENCE).await,
            "{traps:?} did not spring"
        );
        if traps.iter().any(|t| matches!(t.act, Act::KillAfter(_))) {
            self.wait_until_killed().await;
            self.cluster = self.cluster.kill_and_start(2);
            self.ledger.go_to(self.cluster.port);
        }
        self
    }

    /// A quickstart that starts again gives the shards their own addresses.
    async fn behind_lines(&self) {
        if json(&self.cluster, &["shard", "list"])[0]["port"] != self.lines[0]["port"] {
            for shard in self.lines.as_array().unwrap() {
                let (name, port) = (shard["name"].as_str().unwrap(), shard["port"].to_string());
                let add = ["shard", "add", name, "127.0.0.1", "--port", &port, "--yes"];
                fine(&self.cluster, &add);
            }
        }
        let until = Instant::now() + PATIENCE;
        let probe = async || {
            let mut c = try_connect(self.cluster.port, "root", "").await?;
            let sql = "SELECT id FROM ledger.row WHERE v = 'on both lines'";
            c.query_drop(sql).await
        };
        loop {
            let passes = Act::Cut(Duration::ZERO);
            self.traps.arm([trap("on both lines", SECOND, passes)]);
            let read = probe().await;
            if self.traps.sprung(Duration::from_millis(50)).await && read.is_ok() {
                return;
            }
            assert!(Instant::now() < until, "{read:?}");
        }
    }

    /// A trap has sprung when its request passes, and kills when the answer comes.
    async fn wait_until_killed(&self) {
        let until = Instant::now() + PATIENCE;
        while std::net::TcpStream::connect(("127.0.0.1", self.cluster.port)).is_ok() {
            assert!(Instant::now() < until, "the proxy lives");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Rows go from each shard to the other, and back, each time through these traps.
    async fn there_and_back(mut self, traps: impl Fn(i32) -> [Vec<Trap>; 2]) -> Self {
        let rule = "LIST (k) (PARTITION a VALUES IN (0, 1) ON s1, PARTITION b DEFAULT ON s2)";
        let start = ["reshard", "start", "--auto", "--rule", "ledger.row", rule];
        let [there, _] = traps(self.cluster.pid());
        self = self.order(&start, &there).await;
        wait(&self.cluster, "the switch", |jobs| {
            jobs[0]["phase"] == "switched"
        });
        let job = jobs(&self.cluster)[0]["job"].to_string();
        let [_, back] = traps(self.cluster.pid());
        self = self.order(&["reshard", "rollback", &job], &back).await;
        wait(&self.cluster, "the way back", |jobs| jobs.is_empty());
        let last = &json(&self.cluster, &["reshard", "history"])[0];
        assert_eq!(last["ended"][1], "taken_back", "{last}");
        self
    }

    async fn end(self) {
        finish(&self.cluster);
        let rows = self.ledger.end(&mut connect(self.cluster.port).await).await;
        let on_shards = counts(&self.cluster, 2, "ledger.row").await;
        assert_eq!(on_shards.iter().sum::<u64>(), rows as u64);
        let audit = fine(&self.cluster, &["audit", "--limit", "1000"]);
        assert!(
            audit.contains("has given up an attempt to switch"),
            "{audit}"
        );
        self.cluster.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_is_lost_or_late_at_each_step_of_the_switch() {
    let mut t = Trapped::start("reshard-cut").await;
    // Longer than statements may wait: the request arrives when the attempt is given up.
    let late = Act::Cut(Duration::from_millis(1_500));
    let lost = Act::LoseAnswer;
    for [there, back] in [
        [trap(LOCK, SECOND, lost), trap(RENAME_AWAY, FIRST, lost)],
        [
            trap(RENAME_AWAY, SECOND, late),
            trap(RENAME_IN, FIRST, Act::LoseRequest),
        ],
        [trap(RENAME_IN, SECOND, lost), trap(RENAME_IN, SECOND, late)],
    ] {
        t = t
            .there_and_back(|_| [vec![there.clone()], vec![back.clone()]])
            .await;
    }
    t.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_driver_dies_at_each_step_of_the_switch() {
    let mut t = Trapped::start("reshard-killed").await;
    let dies = |text, after, pid| trap(text, after, Act::KillAfter(pid));
    for [there, back] in [
        [(LOCK, FIRST), (RENAME_AWAY, SECOND)],
        [(RENAME_AWAY, FIRST), (RENAME_IN, FIRST)],
    ] {
        let traps = |pid| [there, back].map(|(text, after)| vec![dies(text, after, pid)]);
        t = t.there_and_back(traps).await;
    }
    // Both shards have the new copies in place; then also while the old ones are put back.
    let undoing = |pid| {
        vec![
            trap(RENAME_IN, SECOND, Act::LoseAnswer),
            dies(RENAME_AWAY, FIRST, pid),
        ]
    };
    let traps = |pid| [vec![dies(RENAME_IN, SECOND, pid)], undoing(pid)];
    t.there_and_back(traps).await.end().await;
}
