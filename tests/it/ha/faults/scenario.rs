//! The faults, and what each must lead to before it is lifted.

mod incidents;
mod silent;

pub use incidents::Incident;
pub use silent::SilentFault;

use crate::distributed_txn::atomic::testbed::keys_of;
use crate::ha::deployment::Deployment;
use crate::ha::disk::Disk;
use crate::ha::hosts::Host;
use crate::ha::transfers::Transfers;
use crate::harness::wait::{eventually, within_deadline};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use serde_json::Value;
use std::time::{Duration, Instant};

/// A fault of the primary, unless its name says otherwise.
#[derive(Debug, Clone, Copy)]
pub enum Fault {
    Kill,
    Freeze,
    /// It is cut off, and gets a commit that no replica receives.
    Partition,
    Shutdown,
    FullDisk,
    HungDisk,
    /// A lock blocks all commits, which is no reason for a failover.
    GlobalReadLock,
    /// Its successor is killed too, within `failover_interval_s`.
    SecondKill,
    /// It is killed while the disk of a replica is full.
    FullReplicaDisk,
    HungReplicaDisk,
    /// All servers and proxies lose power, and one replica stays down.
    PowerCut,
    /// The proxies and a replica lose power, and the replica files of its relay log.
    DamagedRelayLog,
    /// A replica is down for longer than the primary keeps its binlogs.
    PurgedBinlog,
    /// A switchover while one replica applies nothing.
    BlockedReplica,
    /// A switchover while a client writes faster than any replica applies.
    SlowReplicas,
    KilledProxy,
    FrozenProxy,
    Silent(SilentFault),
    Incident(Incident),
}

impl Fault {
    pub fn all() -> Vec<Fault> {
        [
            &Self::OF_HOSTS[..],
            &SilentFault::ALL.map(Fault::Silent),
            &Incident::ALL.map(Fault::Incident),
        ]
        .concat()
    }

    pub fn name(self) -> String {
        match self {
            Fault::Silent(fault) => format!("{fault:?}"),
            Fault::Incident(incident) => format!("{incident:?}"),
            _ => format!("{self:?}"),
        }
    }

    const OF_HOSTS: [Fault; 17] = [
        Fault::Kill,
        Fault::Freeze,
        Fault::Partition,
        Fault::Shutdown,
        Fault::FullDisk,
        Fault::HungDisk,
        Fault::GlobalReadLock,
        Fault::SecondKill,
        Fault::FullReplicaDisk,
        Fault::HungReplicaDisk,
        Fault::PowerCut,
        Fault::DamagedRelayLog,
        Fault::PurgedBinlog,
        Fault::BlockedReplica,
        Fault::SlowReplicas,
        Fault::KilledProxy,
        Fault::FrozenProxy,
    ];
}

/// A healthy cluster under transfers.
pub struct Scenario<'a> {
    pub cluster: &'a mut Deployment,
    pub transfers: &'a Transfers,
    /// The servers of s1 before the fault, the primary first.
    pub members: Vec<usize>,
    pub is_mysql: bool,
}

impl Scenario<'_> {
    /// Injects a fault. Returns the time until transfers commit despite it, or that a switchover takes.
    pub async fn run(&mut self, fault: Fault) -> Duration {
        match fault {
            Fault::Kill => self.signal_primary("-KILL").await,
            Fault::Freeze => self.signal_primary("-STOP").await,
            Fault::Shutdown => self.signal_primary("-TERM").await,
            Fault::Partition => self.partition().await,
            Fault::FullDisk => self.stall_primary(Disk::fill).await,
            Fault::HungDisk => self.stall_primary(Disk::freeze).await,
            Fault::GlobalReadLock => self.block_commits().await,
            Fault::SecondKill => self.kill_twice().await,
            Fault::FullReplicaDisk => self.fill_replica_and_kill().await,
            Fault::HungReplicaDisk => {
                self.disk(1).freeze();
                self.until_reported("free space on its disk").await;
                self.first_commit().await
            }
            Fault::PowerCut => self.cut_power().await,
            Fault::DamagedRelayLog => self.damage_relay_log().await,
            Fault::PurgedBinlog => self.purge_binlog().await,
            Fault::BlockedReplica => self.switch_over_past_blocked_replica().await,
            Fault::SlowReplicas => self.switch_over_to_slow_replica().await,
            Fault::Silent(fault) => self.run_silent(fault).await,
            Fault::Incident(incident) => self.run_incident(incident).await,
            Fault::KilledProxy => self.signal_leader("-KILL").await,
            Fault::FrozenProxy => self.signal_leader("-STOP").await,
        }
    }

    fn member(&mut self, n: usize) -> &mut Host {
        &mut self.cluster.servers[self.members[n]]
    }

    fn disk(&mut self, n: usize) -> &Disk {
        self.member(n).disk.as_ref().unwrap()
    }

    async fn primary(&self) -> usize {
        self.cluster.members("s1").await[0]
    }

    async fn client(&self) -> Conn {
        let mut client = self.cluster.proxies[0].connect().await;
        run(&mut client, &["USE bank"]).await;
        client
    }

    /// Runs statements as the DBA of a server, without logging them. The leader may undo a step meanwhile.
    async fn administer(&mut self, member: usize, sql: &str) {
        let host = &*self.member(member);
        eventually(sql, async || {
            let unlogged = format!("SET sql_log_bin = 0, lock_wait_timeout = 5; {sql}");
            let done = host.connect_as_root().await.query_drop(unlogged).await;
            done.inspect_err(|error| println!("{error}")).is_ok()
        })
        .await;
    }

    fn by_flavor<T>(&self, mariadb: T, mysql: T) -> T {
        if self.is_mysql { mysql } else { mariadb }
    }

    /// Waits for an alert that has `text`, and that names s1 or one of its instances.
    async fn until_alert(&self, text: &str) {
        eventually(&format!("an alert says: {text}"), async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let list = self
                .cluster
                .try_json(&["alert", "list"])
                .await
                .unwrap_or_default();
            let mut firing = list["firing"].as_array().into_iter().flatten();
            firing.any(|alert| {
                alert["subject"].to_string().contains(" s1") && alert.to_string().contains(text)
            })
        })
        .await;
    }

    async fn first_commit(&self) -> Duration {
        self.transfers.resume(Instant::now(), None).await
    }

    /// Waits for a commit on a new primary. A full or stopping server may complete a few more before.
    async fn failover(&self) -> Duration {
        let began = Instant::now();
        eventually("s1 has a new primary", async || {
            self.primary().await != self.members[0]
        })
        .await;
        self.first_commit().await;
        began.elapsed()
    }

    async fn until_reported(&self, advice: &str) {
        for command in [&["instance", "list"][..], &["alert", "list"], &["inspect"]] {
            self.cluster.until_output(command, advice).await;
        }
    }

    async fn signal_primary(&mut self, signal: &str) -> Duration {
        self.member(0).signal(signal);
        self.failover().await
    }

    fn signal_proxies(&self, signal: &str) {
        for proxy in &self.cluster.proxies {
            proxy.signal(signal);
        }
    }

    async fn signal_leader(&mut self, signal: &str) -> Duration {
        let leader = self.cluster.leader();
        self.cluster.proxies[leader].signal(signal);
        let outage = self.first_commit().await;
        let mut reader = self.cluster.proxies[1 - leader].connect().await;
        let total = async || {
            reader
                .query_drop("SELECT COUNT(*) FROM bank.moves")
                .await
                .is_ok()
        };
        eventually("the other proxy computes totals", total).await;
        outage
    }

    async fn stall_primary(&mut self, stall: fn(&Disk)) -> Duration {
        stall(self.disk(0));
        let outage = self.failover().await;
        self.until_reported("free space on its disk").await;
        outage
    }

    async fn block_commits(&mut self) -> Duration {
        let mut holder = self.member(0).connect().await;
        let mut session = self.member(0).connect().await;
        let mut recovery = self.member(0).connect().await;
        if self.is_mysql {
            run(
                &mut session,
                &["XA START 'held'", "XA END 'held'", "XA PREPARE 'held'"],
            )
            .await;
        }
        run(&mut holder, &["FLUSH TABLES WITH READ LOCK"]).await;
        let longer_than_a_stall = ["DO SLEEP(12)", "UNLOCK TABLES"];
        // One commit waits for the lock, and the other for the first.
        let _ = tokio::join!(
            session.query_drop("XA COMMIT 'held'"),
            recovery.query_drop("XA COMMIT 'held'"),
            run(&mut holder, &longer_than_a_stall),
        );
        assert_eq!(self.primary().await, self.members[0]);
        self.first_commit().await
    }

    async fn partition(&mut self) -> Duration {
        let mut direct = self.member(0).connect().await;
        let name = format!("unacknowledged_{}", meta_client::clock::now_ms());
        let write = format!("CREATE DATABASE {name}");
        self.cluster.isolate(self.members[0]);
        let write = tokio::spawn(async move { direct.query_drop(write).await });
        let outage = self.failover().await;
        assert_eq!(self.cluster.repair().await, 1);
        within_deadline("the write", write)
            .await
            .unwrap()
            .unwrap_err();

        // The rebuilt server has the saved binlog too.
        let mut rebuilt = self.member(0).connect().await;
        let saved = format!(
            "SELECT events FROM shardwright_sys.errant_binlog WHERE INSTR(events, '{name}')"
        );
        let saved: Vec<u8> = rebuilt.query_first(saved).await.unwrap().unwrap();
        let file = self.member(0).dir.join("errant.binlog");
        std::fs::write(&file, saved).unwrap();
        let decoded = std::process::Command::new("mariadb-binlog")
            .arg(file)
            .output()
            .unwrap();
        let has_statement = String::from_utf8_lossy(&decoded.stdout).contains(&name);
        assert!(
            self.is_mysql || (decoded.status.success() && has_statement),
            "{decoded:?}"
        );
        outage
    }

    async fn kill_twice(&mut self) -> Duration {
        let interval = |seconds| ["settings", "set", "failover_interval_s", seconds];
        self.cluster.ctl(&interval("300")).await;
        self.signal_primary("-KILL").await;
        let is_protected = |all: &[Value]| {
            all.iter()
                .any(|i| i["acknowledges"] == true && i["confirmed"] == true)
        };
        self.cluster
            .until("s1", "a replica is confirmed", is_protected)
            .await;
        self.members = self.cluster.members("s1").await;
        let outage = self.signal_primary("-KILL").await;
        self.cluster.ctl(&interval("0")).await;
        outage
    }

    async fn fill_replica_and_kill(&mut self) -> Duration {
        let mut replica = self.member(1).connect().await;
        self.disk(1).fill();
        if self.is_mysql {
            let is_stuck = async || {
                let status: Row = replica
                    .query_first("SHOW REPLICA STATUS")
                    .await
                    .unwrap()
                    .unwrap();
                status.get::<String, _>(0).unwrap() == "Waiting for disk space"
            };
            eventually("the receiver waits for space", is_stuck).await;
            self.first_commit().await;
        } else {
            // MariaDB cannot tell what it has received, so the primary must last until it is not counted on.
            self.until_reported("free space on its disk").await;
            let is_dropped = |all: &[Value]| all[1]["acknowledges"] == false;
            self.cluster
                .until("s1", "the replica does not count", is_dropped)
                .await;
        }
        let outage = self.signal_primary("-KILL").await;
        assert_eq!(self.primary().await, self.members[2]);
        outage
    }

    async fn cut_power(&mut self) -> Duration {
        self.cluster.proxies.iter_mut().for_each(Host::kill);
        self.cluster.servers.iter_mut().for_each(Host::kill);
        for (n, server) in self.cluster.servers.iter_mut().enumerate() {
            if n != self.members[1] {
                server.revive();
            }
        }
        self.cluster.proxies.iter_mut().for_each(Host::revive);
        let outage = self.first_commit().await;
        self.cluster
            .until_output(&["instance", "list"], "start its server")
            .await;
        outage
    }

    async fn damage_relay_log(&mut self) -> Duration {
        let damaged = if self.is_mysql {
            "relay.0"
        } else {
            "relay-log.info"
        };
        // A leader that saw the replica fail would reattach it, whatever its files hold.
        self.cluster.proxies.iter_mut().for_each(Host::kill);
        self.member(1).kill();
        for file in std::fs::read_dir(self.member(1).data_dir())
            .unwrap()
            .flatten()
        {
            if file.file_name().to_string_lossy().starts_with(damaged) {
                std::fs::write(file.path(), "").unwrap();
            }
        }
        self.member(1).revive();
        self.member(1).connect().await;
        self.cluster.proxies.iter_mut().for_each(Host::revive);
        let outage = self.first_commit().await;
        assert_eq!(self.cluster.repair().await, 0);
        outage
    }

    async fn purge_binlog(&mut self) -> Duration {
        self.member(1).kill();
        let outage = self.first_commit().await;
        let mut primary = self.member(0).connect().await;
        run(&mut primary, &["FLUSH LOCAL BINARY LOGS"]).await;
        eventually("only the new binlog is left", async || {
            run(&mut primary, &["PURGE BINARY LOGS BEFORE NOW()"]).await;
            let files: Vec<Row> = primary.query("SHOW BINARY LOGS").await.unwrap();
            files.len() == 1
        })
        .await;
        assert_eq!(self.cluster.repair().await, 1);
        outage
    }

    async fn switch_over(&self) -> Duration {
        let began = Instant::now();
        self.cluster.ctl(&["shard", "switchover", "s1"]).await;
        began.elapsed()
    }

    /// The replica applies no transfer until the connection is dropped.
    async fn block_applier(&mut self, replica: usize) -> Conn {
        let mut blocker = self.member(replica).connect().await;
        // The lock may wait for a prepared branch, whose commit then waits behind it.
        run(&mut blocker, &["SET lock_wait_timeout = 2"]).await;
        eventually("the table is locked", async || {
            let lock = "LOCK TABLES bank.entries_auto READ";
            blocker.query_drop(lock).await.is_ok()
        })
        .await;
        blocker
    }

    async fn switch_over_past_blocked_replica(&mut self) -> Duration {
        let _blocker = self.block_applier(1).await;
        self.until_reported("which delays a failover").await;
        let time = self.switch_over().await;
        assert_eq!(self.primary().await, self.members[2]);
        time
    }

    /// The replicas scan a table for each update, because only the primary has an index.
    async fn switch_over_to_slow_replica(&mut self) -> Duration {
        let mut client = self.client().await;
        let key = keys_of(&mut client, 2).await[0];
        let table = "CREATE TABLE scanned (k INT, n INT, v INT) SHARD BY HASH (k)";
        run(&mut client, &[table]).await;
        // MySQL hashes every row that it scans.
        let side = if self.is_mysql { 40 } else { 120 };
        let rows = format!(
            "INSERT INTO bank.scanned WITH RECURSIVE d (n) AS (SELECT 1 UNION SELECT n + 1 FROM d \
             WHERE n < {side}) SELECT {key}, a.n + b.n, 0 FROM d a, d b"
        );
        let last = format!("INSERT INTO bank.scanned VALUES ({key}, 0, 0)");
        let index = "SET sql_log_bin = 0; CREATE INDEX n ON bank.scanned (n)";
        run(&mut self.member(0).connect().await, &[&rows, &last, index]).await;
        let update = format!("UPDATE scanned SET v = v + 1 WHERE k = {key} AND n = 0");
        // The backlog must not depend on the speed of the machine.
        let blockers = [self.block_applier(1).await, self.block_applier(2).await];
        let writer = tokio::spawn(async move {
            loop {
                client.query_drop(&update).await.unwrap();
            }
        });
        self.cluster
            .until_output(&["instance", "list"], "which delays a failover")
            .await;
        drop(blockers);
        let time = self.switch_over().await;
        assert!(!writer.is_finished());
        writer.abort();
        run(&mut self.client().await, &["DROP TABLE scanned"]).await;
        time
    }
}
