//! Faults during which no server reports an error.

use super::Scenario;
use crate::ha::hosts::network;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

pub(super) const CREATE_NOTES: &str =
    "CREATE TABLE notes (id INT PRIMARY KEY, body LONGBLOB) SHARD BY SINGLE ON s1";

/// A fault of the primary, unless its name says otherwise.
#[derive(Debug, Clone, Copy)]
pub enum SilentFault {
    /// A rotation fails. MariaDB goes on without a binlog, and MySQL aborts.
    ClosedBinlog,
    /// It then commits, and restarts before the failover leader has probed it.
    BrieflyClosedBinlog,
    /// A DBA turns semi-sync off while the replicas are away, and the primary crashes.
    DisabledSemiSync,
    /// It rolls back a prepared XA branch without logging that, as MySQL can after a KILL.
    UnloggedRollback,
    ResetBinlog,
    /// It restarts with `binlog_ignore_db`, before any proxy notices.
    FilteredBinlog,
    /// The primary is killed after a replica has had a filter.
    FilteredReplica,
    /// A replica discards rows, and no setting shows it.
    DiscardingReplica,
    /// Only the replicas reach it.
    Firewall,
    /// An account changes while the replicas are away.
    StrandedGrant,
    /// The same with `without_replica = wait`.
    StrandedGrantUnderWait,
    /// A switchover and a crash, with one event enabled and one disabled.
    Events,
}

impl SilentFault {
    pub const ALL: [Self; 12] = [
        Self::UnloggedRollback,
        Self::ClosedBinlog,
        Self::BrieflyClosedBinlog,
        Self::DisabledSemiSync,
        Self::ResetBinlog,
        Self::FilteredBinlog,
        Self::FilteredReplica,
        Self::DiscardingReplica,
        Self::Firewall,
        Self::StrandedGrant,
        Self::StrandedGrantUnderWait,
        Self::Events,
    ];
}

/// Kills the sessions that meet a condition on the process list.
pub(super) async fn kill_sessions(root: &mut Conn, condition: &str) {
    let sessions = format!("SELECT id FROM information_schema.processlist WHERE {condition}");
    for id in root.query::<u64, _>(sessions).await.unwrap() {
        let _ = root.query_drop(format!("KILL {id}")).await;
    }
}

impl Scenario<'_> {
    pub(super) async fn run_silent(&mut self, fault: SilentFault) -> Duration {
        match fault {
            SilentFault::ClosedBinlog => self.close_binlog().await,
            SilentFault::BrieflyClosedBinlog => self.close_binlog_briefly().await,
            SilentFault::DisabledSemiSync => self.disable_semi_sync().await,
            SilentFault::UnloggedRollback => self.orphan_branch().await,
            SilentFault::ResetBinlog => self.reset_binlog().await,
            SilentFault::FilteredBinlog => self.filter_binlog().await,
            SilentFault::FilteredReplica => self.filter_replica().await,
            SilentFault::DiscardingReplica => self.discard_rows().await,
            SilentFault::Firewall => {
                let proxies = Vec::from_iter(
                    self.cluster
                        .proxies
                        .iter()
                        .map(|proxy| proxy.address.clone()),
                );
                network(&["cut", &self.member(0).address, &proxies.join(" ")]);
                self.failover().await
            }
            SilentFault::StrandedGrant => self.strand_grant("continue").await,
            SilentFault::StrandedGrantUnderWait => self.strand_grant("wait").await,
            SilentFault::Events => self.move_events().await,
        }
    }

    async fn fail_rotation(&mut self) {
        let mut root = self.member(0).connect_as_root().await;
        self.member(0).limit_files(3);
        root.query_drop("FLUSH BINARY LOGS").await.unwrap_err();
        self.member(0).limit_files(1_024);
    }

    async fn close_binlog(&mut self) -> Duration {
        let (call, mut blocker) = self.start_blocked_call().await;
        self.fail_rotation().await;
        let _ = blocker.query_drop("ROLLBACK").await;
        let outage = self.failover().await;
        assert!(
            call.await.unwrap().is_err(),
            "only its first commit was logged"
        );
        run(&mut self.client().await, &["DROP DATABASE steps"]).await;
        if !self.is_mysql {
            self.until_alert("restart its server").await;
        }
        self.member(0).kill();
        outage
    }

    /// Starts a CALL that has committed once, and does so again when the returned connection rolls back.
    async fn start_blocked_call(&mut self) -> (JoinHandle<mysql_async::Result<()>>, Conn) {
        let mut client = self.client().await;
        let setup = [
            "CREATE DATABASE steps",
            "USE steps",
            "CREATE TABLE done (step INT PRIMARY KEY)",
            "CREATE PROCEDURE both_steps () BEGIN INSERT INTO done VALUES (1); \
             INSERT INTO done VALUES (2); START TRANSACTION; END",
        ];
        run(&mut client, &setup).await;
        let mut blocker = self.member(0).connect().await;
        let mut reader = self.member(0).connect().await;
        run(
            &mut blocker,
            &["BEGIN", "INSERT INTO steps.done VALUES (2)"],
        )
        .await;
        let call = tokio::spawn(async move { client.query_drop("CALL both_steps()").await });
        eventually("the first step commits", async || {
            reader
                .query_first("SELECT step FROM steps.done")
                .await
                .unwrap()
                == Some(1)
        })
        .await;
        (call, blocker)
    }

    /// Creates the table `notes` on s1, and freezes the failover leader. Returns a client of the other proxy.
    async fn client_without_leader(&mut self) -> Conn {
        let leader = self.cluster.leader();
        let mut client = self.cluster.proxies[1 - leader].connect().await;
        let setup = [
            "USE bank",
            CREATE_NOTES,
            "INSERT INTO notes (id) VALUES (0)",
        ];
        run(&mut client, &setup).await;
        self.cluster.proxies[leader].signal("-STOP");
        client
    }

    /// Drops the table `notes`, and returns its number of rows, on which all servers must agree.
    pub(super) async fn count_notes(&mut self) -> u32 {
        self.cluster.repair().await;
        let mut counts = BTreeSet::new();
        eventually("all servers have the same notes", async || {
            counts.clear();
            for member in 0..self.members.len() {
                let mut server = self.member(member).connect().await;
                let count = server.query_first::<u32, _>("SELECT COUNT(*) FROM bank.notes");
                // A lagging replica does not have the table yet.
                counts.insert(count.await.ok().flatten());
            }
            counts.len() == 1 && !counts.contains(&None)
        })
        .await;
        self.transfers.resume_everywhere().await;
        run(&mut self.client().await, &["DROP TABLE notes"]).await;
        counts.pop_first().flatten().unwrap()
    }

    async fn close_binlog_briefly(&mut self) -> Duration {
        let mut client = self.client_without_leader().await;
        self.fail_rotation().await;
        let _ = client.query_drop("INSERT INTO notes (id) VALUES (1)").await;
        self.member(0).kill();
        self.member(0).revive();
        self.signal_proxies("-CONT");
        let outage = self.first_commit().await;
        self.count_notes().await;
        outage
    }

    async fn disable_semi_sync(&mut self) -> Duration {
        let mut root = self.member(0).connect_as_root().await;
        let mut client = self.client_without_leader().await;
        let replicas = format!(
            "{} {}",
            self.member(1).address.clone(),
            self.member(2).address
        );
        network(&["cut", &self.member(0).address, &replicas]);
        let write =
            tokio::spawn(
                async move { client.query_drop("INSERT INTO notes (id) VALUES (1)").await },
            );
        // An OK within 100 ms may be trusted, as docs/decisions/high-availability.md explains.
        tokio::time::sleep(Duration::from_millis(600)).await;
        let role = self.by_flavor("master", "source");
        run(
            &mut root,
            &[&format!("SET GLOBAL rpl_semi_sync_{role}_enabled = OFF")],
        )
        .await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        self.member(0).kill();
        self.signal_proxies("-CONT");
        let outage = self.failover().await;
        let is_acknowledged = write.await.unwrap().is_ok();
        let notes = self.count_notes().await;
        assert!(!is_acknowledged || notes == 2, "the write is lost");
        outage
    }

    async fn orphan_branch(&mut self) -> Duration {
        let mut client = self.client().await;
        let insert = "INSERT INTO bank.notes (id) VALUES (1)";
        run(&mut client, &[CREATE_NOTES]).await;
        let prepare = [
            "XA START 'orphan'",
            insert,
            "XA END 'orphan'",
            "XA PREPARE 'orphan'",
        ];
        run(&mut self.member(0).connect_as_root().await, &prepare).await;
        self.administer(0, "XA ROLLBACK 'orphan'").await;
        run(&mut client, &[insert]).await;
        self.cluster
            .until("s1", "a replica is given up", |all| {
                all.iter().any(|i| i["state"] != "active")
            })
            .await;
        let outage = self.first_commit().await;
        assert_eq!(self.count_notes().await, 1);
        outage
    }

    async fn reset_binlog(&mut self) -> Duration {
        let began = Instant::now();
        self.administer(
            0,
            self.by_flavor("RESET MASTER", "RESET BINARY LOGS AND GTIDS"),
        )
        .await;
        self.cluster
            .until("s1", "a replica is given up", |all| {
                all.iter().any(|i| i["state"] != "active")
            })
            .await;
        self.first_commit().await;
        let outage = began.elapsed();
        self.cluster.repair().await;
        assert_eq!(self.primary().await, self.members[0]);
        // The audit then reads a rebuilt server.
        self.switch_over().await;
        outage
    }

    async fn filter_binlog(&mut self) -> Duration {
        self.signal_proxies("-STOP");
        let primary = self.member(0);
        primary.kill();
        primary.command.push("--binlog-ignore-db=bank".into());
        primary.revive();
        primary.command.pop();
        primary.connect().await;
        self.signal_proxies("-CONT");
        let outage = self.failover().await;
        self.until_alert("no binlog filter").await;
        self.member(0).kill();
        outage
    }

    async fn filter_replica(&mut self) -> Duration {
        let filter = self.by_flavor(
            "STOP REPLICA; SET GLOBAL replicate_wild_ignore_table = 'bank.%'",
            "STOP REPLICA SQL_THREAD; CHANGE REPLICATION FILTER REPLICATE_WILD_IGNORE_TABLE = ('bank.%')",
        );
        self.administer(1, &format!("{filter}; START REPLICA"))
            .await;
        self.until_alert("default of replicate_wild_ignore_table")
            .await;
        self.cluster
            .until("s1", "the replica does not count", |all| {
                all[1]["acknowledges"] == false
            })
            .await;
        let outage = self.signal_primary("-KILL").await;
        assert_eq!(self.primary().await, self.members[2]);
        // The restart removes the filter.
        self.member(1).kill();
        outage
    }

    async fn discard_rows(&mut self) -> Duration {
        let install = self.by_flavor("INSTALL SONAME 'ha_blackhole';", "");
        let discard = format!("{install} ALTER TABLE shardwright_sys.heartbeat ENGINE = BLACKHOLE");
        self.write_on(1, &discard).await;
        self.cluster
            .until("s1", "the replica is given up", |all| {
                all[1]["state"] != "active"
            })
            .await;
        self.first_commit().await
    }

    async fn strand_grant(&mut self, without_replica: &str) -> Duration {
        let policy = |value| ["settings", "set", "without_replica", value];
        self.cluster.ctl(&policy(without_replica)).await;
        let mut root = self.member(0).connect_as_root().await;
        self.member(1).signal("-STOP");
        self.member(2).signal("-STOP");
        kill_sessions(&mut root, "command LIKE 'Binlog Dump%'").await;
        let create = format!("CREATE USER u{}", meta_client::clock::now_ms());
        let stranded = tokio::spawn(async move { root.query_drop(create).await });
        // By then the replicas count as failed.
        self.until_alert("ReplicaDown").await;
        if without_replica == "wait" {
            self.until_alert("CommitsStalled").await;
        }
        self.member(1).signal("-CONT");
        self.member(2).signal("-CONT");
        let outage = self.first_commit().await;
        stranded.abort();
        if self.primary().await != self.members[0] {
            // Without SUPER, only a restart frees the old primary.
            self.member(0).kill();
        }
        self.cluster.ctl(&policy("continue")).await;
        outage
    }

    async fn move_events(&mut self) -> Duration {
        for member in 0..self.members.len() {
            self.administer(member, "SET GLOBAL event_scheduler = ON")
                .await;
        }
        let setup = [
            "CREATE TABLE runs (id SERIAL PRIMARY KEY, name CHAR(9))",
            "CREATE EVENT running ON SCHEDULE EVERY 1 SECOND DO INSERT INTO runs (name) VALUES ('running')",
            "CREATE EVENT stopped ON SCHEDULE EVERY 1 SECOND DISABLE \
             DO INSERT INTO runs (name) VALUES ('stopped')",
        ];
        run(&mut self.client().await, &setup).await;
        self.switch_over().await;
        self.until_event_runs().await;
        assert_eq!(self.cluster.repair().await, 0);
        self.members = self.cluster.members("s1").await;
        let outage = self.signal_primary("-KILL").await;
        self.until_event_runs().await;
        let mut client = self.client().await;
        let names: Vec<String> = client
            .query("SELECT DISTINCT name FROM runs")
            .await
            .unwrap();
        assert_eq!(names, ["running"]);
        run(
            &mut client,
            &[
                "DROP EVENT running",
                "DROP EVENT stopped",
                "DROP TABLE runs",
            ],
        )
        .await;
        outage
    }

    async fn until_event_runs(&self) {
        let mut client = self.client().await;
        let mut count = async || {
            client
                .query_first::<u32, _>("SELECT COUNT(*) FROM runs")
                .await
                .unwrap()
        };
        let before = count().await;
        eventually("the event runs", async || count().await > before).await;
    }
}
