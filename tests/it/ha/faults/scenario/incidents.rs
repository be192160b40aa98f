//! Faults of everyday operation, most from the trackers of other failover tools. Each heals, or raises an
//! alert that names the shard.

use super::Scenario;
use super::silent::{CREATE_NOTES, kill_sessions};
use crate::ha::hosts::MANAGER;
use crate::harness::wait::{eventually, within_deadline};
use crate::schema_change::stored_objects::run;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// The accounts and sessions of the proxies' clients, without those of replicas.
const OF_PROXIES: &str = "user RLIKE '^shardwright_[0-9]'";

/// A fault of the primary, unless its name says otherwise.
#[derive(Debug, Clone, Copy)]
pub enum Incident {
    /// openark/orchestrator#1015.
    TooManyConnections,
    /// openark/orchestrator#1197.
    ReadOnly,
    /// openark/orchestrator#995. MariaDB has no such mode, so the proxies' accounts are locked there.
    OfflineMode,
    /// percona/orchestrator#100: more acknowledgements are required than replicas exist. MariaDB has no
    /// such setting, so it gets a short semi-sync timeout.
    SemiSyncSetting,
    /// openark/orchestrator#1298.
    LeftoverSource,
    /// openark/orchestrator#1050.
    DuplicateServerId,
    /// vitessio/vitess#21092: the primary dies while a replica cannot apply what it has acknowledged.
    BrokenApplier,
    /// vitessio/vitess#19223.
    RepointedReplica,
    /// planetscale/vitess-operator#634.
    ResetReplica,
    /// vitessio/vitess#16724.
    ErrantReplica,
    /// yoshinorim/mha4mysql-manager#38: the primary dies while no replica's applier runs.
    StoppedAppliers,
    /// No connection is free, but those of the proxies stay open.
    NoFreeConnection,
    /// The management account is locked.
    LockedManager,
    /// The primary dies while the replicas' appliers wait for row locks.
    LockedRows,
    /// The primary dies after its replicas were given a delay.
    DelayedReplicas,
    /// A replica's receiver reconnects in the middle of an XA transaction.
    PartialBranch,
    /// All receivers do so, and the primary dies.
    PartialBranchOnAll,
}

impl Incident {
    pub const ALL: [Self; 17] = [
        Self::TooManyConnections,
        Self::ReadOnly,
        Self::OfflineMode,
        Self::SemiSyncSetting,
        Self::LeftoverSource,
        Self::DuplicateServerId,
        Self::BrokenApplier,
        Self::RepointedReplica,
        Self::ResetReplica,
        Self::ErrantReplica,
        Self::StoppedAppliers,
        Self::NoFreeConnection,
        Self::LockedManager,
        Self::LockedRows,
        Self::DelayedReplicas,
        Self::PartialBranch,
        Self::PartialBranchOnAll,
    ];
}

impl Scenario<'_> {
    pub(super) async fn run_incident(&mut self, incident: Incident) -> Duration {
        match incident {
            Incident::TooManyConnections => self.exhaust_connections(OF_PROXIES).await,
            Incident::NoFreeConnection => self.exhaust_connections("FALSE").await,
            Incident::LockedManager => return self.lock_manager().await,
            Incident::LockedRows => return self.lock_rows().await,
            Incident::DelayedReplicas => return self.delay_replicas().await,
            Incident::ReadOnly => self.administer(0, "SET GLOBAL read_only = ON").await,
            Incident::OfflineMode => return self.take_offline().await,
            Incident::SemiSyncSetting => self.change_semi_sync().await,
            Incident::LeftoverSource => {
                self.repoint(0, 1).await;
                self.switch_over().await;
            }
            Incident::DuplicateServerId => {
                let [own, other] = [1, 2]
                    .map(|member| format!("SET GLOBAL server_id = {}", 10 + self.members[member]));
                self.administer(1, &format!("STOP REPLICA; {other}; START REPLICA"))
                    .await;
                self.until_alert("make it unique").await;
                self.administer(1, &format!("STOP REPLICA; {own}; START REPLICA"))
                    .await;
            }
            Incident::BrokenApplier => return self.break_applier().await,
            Incident::StoppedAppliers => return self.stop_appliers().await,
            Incident::RepointedReplica => self.repoint(1, 2).await,
            Incident::ResetReplica => self.administer(1, "STOP REPLICA; RESET REPLICA ALL").await,
            Incident::ErrantReplica => self.add_errant_transaction().await,
            Incident::PartialBranch => self.interrupt_receiver().await,
            Incident::PartialBranchOnAll => return self.interrupt_receivers_and_kill().await,
        }
        self.first_commit().await
    }

    pub(super) async fn write_on(&mut self, member: usize, sql: &str) {
        let unprotect = self.by_flavor("", "SET GLOBAL super_read_only = OFF;");
        self.administer(member, &format!("{unprotect} {sql}")).await;
    }

    async fn repoint(&mut self, member: usize, source: usize) {
        let change = self.by_flavor("MASTER TO MASTER_HOST", "REPLICATION SOURCE TO SOURCE_HOST");
        let source = &self.member(source).address;
        let sql = format!("STOP REPLICA; CHANGE {change} = '{source}'; START REPLICA");
        self.administer(member, &sql).await;
    }

    /// `killed` is a condition on the process list.
    async fn exhaust_connections(&mut self, killed: &str) {
        let mut holders = Vec::new();
        for _ in 0..12 {
            holders.push(self.member(0).connect_as_root().await);
        }
        let root = &mut holders[0];
        root.query_drop("SET GLOBAL max_connections = 10")
            .await
            .unwrap();
        kill_sessions(root, killed).await;
        self.until_alert("CommitsStalled").await;
        assert_eq!(self.primary().await, self.members[0]);
        root.query_drop("SET GLOBAL max_connections = DEFAULT")
            .await
            .unwrap();
    }

    async fn take_offline(&mut self) -> Duration {
        // In a new term, the heartbeats' connection is too young to be replaced before the failover.
        self.switch_over().await;
        self.cluster.repair().await;
        self.members = self.cluster.members("s1").await;
        let lock = |state: &str| {
            format!(
                "UPDATE mysql.global_priv SET priv = JSON_SET(priv, '$.account_locked', {state}) \
             WHERE {OF_PROXIES}; FLUSH PRIVILEGES"
            )
        };
        let [offline, online] = ["TRUE", "FALSE"]
            .map(|state| self.by_flavor(lock(state), format!("SET GLOBAL offline_mode = {state}")));
        self.administer(0, &offline).await;
        kill_sessions(&mut self.member(0).connect_as_root().await, OF_PROXIES).await;
        let outage = self.first_commit().await;
        self.administer(0, &online).await;
        outage
    }

    async fn lock_manager(&mut self) -> Duration {
        let alter = |state| format!("ALTER USER {}@'%' ACCOUNT {state}", MANAGER.0);
        self.administer(0, &alter("LOCK")).await;
        let sessions = format!("user = '{}'", MANAGER.0);
        kill_sessions(&mut self.member(0).connect_as_root().await, &sessions).await;
        let outage = self.failover().await;
        self.administer(0, &alter("UNLOCK")).await;
        outage
    }

    async fn lock_rows(&mut self) -> Duration {
        let mut holders = Vec::new();
        for replica in 1..self.members.len() {
            let mut holder = self.member(replica).connect().await;
            // A scan of the bank's tables could wait for a prepared branch, and block its commit.
            let lock = "SELECT * FROM shardwright_sys.heartbeat LOCK IN SHARE MODE";
            run(&mut holder, &["BEGIN", lock]).await;
            holders.push(holder);
        }
        self.until_alert("ReplicaLagging").await;
        self.signal_primary("-KILL").await
    }

    async fn delay_replicas(&mut self) -> Duration {
        let change = self.by_flavor(
            "MASTER TO MASTER_DELAY",
            "REPLICATION SOURCE TO SOURCE_DELAY",
        );
        for replica in 1..self.members.len() {
            let delay = format!("STOP REPLICA; CHANGE {change} = 3600; START REPLICA");
            self.administer(replica, &delay).await;
            let mut server = self.member(replica).connect().await;
            eventually("the delay is removed", async || {
                let status: Option<Row> = server.query_first("SHOW REPLICA STATUS").await.unwrap();
                status.is_some_and(|status| status.get("SQL_Delay") == Some(0))
            })
            .await;
        }
        self.cluster.repair().await;
        self.signal_primary("-KILL").await
    }

    async fn change_semi_sync(&mut self) {
        if self.is_mysql {
            let require =
                |count| format!("SET GLOBAL rpl_semi_sync_source_wait_for_replica_count = {count}");
            self.administer(0, &require(3)).await;
            self.until_alert("CommitsStalled").await;
            self.administer(0, &require(1)).await;
        } else {
            self.administer(0, "SET GLOBAL rpl_semi_sync_master_timeout = 1000")
                .await;
            eventually("the timeout is restored", async || {
                let mut primary = self.member(0).connect().await;
                let timeout = primary
                    .query_first("SELECT @@rpl_semi_sync_master_timeout")
                    .await;
                timeout.is_ok_and(|ms| ms > Some(1_000_u64))
            })
            .await;
        }
    }

    async fn break_applier(&mut self) -> Duration {
        self.write_on(1, "RENAME TABLE bank.entries_auto TO bank.misplaced")
            .await;
        self.until_alert("ReplicationStopped").await;
        self.cluster
            .until("s1", "the replica does not count", |all| {
                all[1]["acknowledges"] == false
            })
            .await;
        let outage = self.signal_primary("-KILL").await;
        assert_eq!(self.primary().await, self.members[2]);
        self.write_on(1, "RENAME TABLE bank.misplaced TO bank.entries_auto")
            .await;
        outage
    }

    async fn stop_appliers(&mut self) -> Duration {
        // The leader would start them again at once.
        self.signal_proxies("-STOP");
        for replica in 1..self.members.len() {
            self.administer(replica, "STOP REPLICA SQL_THREAD").await;
        }
        self.administer(0, "SET sql_log_bin = 1; DROP DATABASE IF EXISTS unapplied")
            .await;
        self.member(0).kill();
        self.signal_proxies("-CONT");
        self.failover().await
    }

    /// Commits an XA transaction whose large row interrupts the receivers of these replicas, so that their
    /// relay logs have its first part twice.
    async fn interrupt_branch(&mut self, replicas: &[usize]) {
        let limit = |bytes| {
            format!(
                "STOP REPLICA IO_THREAD; SET GLOBAL slave_max_allowed_packet = {bytes}; \
                 START REPLICA IO_THREAD"
            )
        };
        for replica in replicas {
            self.administer(*replica, &limit("65536")).await;
        }
        let branch = [
            "XA START 'partial'",
            "INSERT INTO bank.notes VALUES (1, '')",
            "INSERT INTO bank.notes VALUES (2, REPEAT('x', 1000000))",
            "XA END 'partial'",
            "XA PREPARE 'partial'",
            "XA COMMIT 'partial'",
        ];
        let mut primary = self.member(0).connect_as_root().await;
        let commit = tokio::spawn(async move { run(&mut primary, &branch).await });
        for replica in replicas {
            let mut server = self.member(*replica).connect().await;
            eventually("the receiver fails", async || {
                let status: Option<Row> = server.query_first("SHOW REPLICA STATUS").await.unwrap();
                let error = status.and_then(|status| status.get::<String, _>("Last_IO_Error"));
                error.is_some_and(|error| error.contains("packet"))
            })
            .await;
        }
        for replica in replicas {
            self.administer(*replica, &limit("DEFAULT")).await;
        }
        within_deadline("the commit", commit).await.unwrap();
    }

    async fn interrupt_receiver(&mut self) {
        run(&mut self.client().await, &[CREATE_NOTES]).await;
        self.interrupt_branch(&[1]).await;
        assert_eq!(self.count_notes().await, 2);
    }

    async fn interrupt_receivers_and_kill(&mut self) -> Duration {
        run(&mut self.client().await, &[CREATE_NOTES]).await;
        // The leader would fetch the relay logs again at once.
        self.signal_proxies("-STOP");
        self.interrupt_branch(&[1, 2]).await;
        self.member(0).kill();
        self.signal_proxies("-CONT");
        let outage = self.failover().await;
        assert_eq!(self.count_notes().await, 2);
        outage
    }

    async fn add_errant_transaction(&mut self) {
        self.write_on(
            1,
            "SET sql_log_bin = 1; CREATE DATABASE IF NOT EXISTS errant",
        )
        .await;
        self.until_alert("InstanceQuarantined").await;
        let address = format!("{}:3306", self.member(1).address);
        self.cluster
            .ctl(&["instance", "rebuild", &address, "--no-wait"])
            .await;
    }
}
