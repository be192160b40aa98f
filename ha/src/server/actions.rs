//! The statements behind each [`ServerAction`].

use super::ReplicationConn;
use crate::machine::ServerAction;
use crate::observation::{FailoverPolicy, replication_user};
use catalog::replication::PrimaryChangeKind;
use catalog::{Instance, InstanceId};
use instance::InstanceError;
use mysql_async::prelude::Queryable;
use shard::account::bypass_lock_name;
use shard::{GtidSet, TermMarker};
use sql::literal::quote_string;

/// Selects the client sessions in the process list.
const CLIENTS: &str = "USER NOT IN ('system user', 'event_scheduler') \
    AND COMMAND NOT IN ('Binlog Dump', 'Binlog Dump GTID', 'Daemon', 'Killed')";

/// Selects the proxies' sessions that have a transaction or a running read.
const READERS: &str = "USER LIKE 'shardwright\\_%' \
    AND ID IN (SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX)";
/// How far an applier may fall behind while it waits for the proxies' readers, in seconds.
const READER_GRACE_S: u64 = 30;
/// The number of applier threads for a MariaDB server that configures none. It is MySQL's default.
const APPLIER_THREADS: u32 = 4;

/// What a replica needs to connect to the primary.
pub(crate) struct ReplicationLogin {
    host: String,
    port: u16,
    user: String,
    password: String,
}

impl ReplicationConn {
    /// Runs an action. `login` is required for [`ServerAction::Attach`].
    pub(crate) async fn act(
        &mut self,
        action: ServerAction,
        policy: &FailoverPolicy,
        login: Option<&ReplicationLogin>,
    ) -> Result<(), InstanceError> {
        match action {
            ServerAction::PrepareForPromotion => {
                self.detach().await?;
                if self.mariadb {
                    // A lock-check bypass does not cover the lock records that replication has brought.
                    let grants_bypass = format!("ID = IS_USED_LOCK({})", bypass_lock_name("ID"));
                    self.kill_matching(&grants_bypass).await?;
                } else {
                    // It would refuse the replicas' accounts.
                    self.set_globals(&["super_read_only = OFF"]).await?;
                }
                self.drop_replication_accounts("LIKE 'shardwright\\_repl\\_%'")
                    .await
            }
            ServerAction::Activate { term, requires_ack } => {
                self.require_ack(requires_ack).await?;
                self.set_globals(&["read_only = OFF"]).await?;
                self.resume_events().await;
                self.mark(TermMarker::Primary(term)).await
            }
            ServerAction::Demote(marker) => {
                // Behind a stranded account change this hangs, which must not delay the failover.
                let marked = tokio::time::timeout(policy.failed_after, self.mark(marker));
                marked.await.map_err(|_| InstanceError::Timeout)??;
                self.kill_matching(CLIENTS).await?;
                self.retire().await
            }
            ServerAction::Protect => self.retire().await,
            ServerAction::RequireAck(on) => self.require_ack(on).await,
            ServerAction::Disconnect(replica) => {
                let user = replication_user(replica);
                self.drop_replication_accounts(&format!("= '{user}'")).await
            }
            ServerAction::Attach { acknowledge } => {
                let missing = || InstanceError::Unexpected("the primary gave it no account".into());
                self.change_source(login.ok_or_else(missing)?).await?;
                self.start_replication(acknowledge, policy).await
            }
            ServerAction::Detach => self.detach().await,
            ServerAction::StartReplication { acknowledge } => {
                self.stop_receiver().await?;
                self.start_replication(acknowledge, policy).await
            }
            ServerAction::StartApplier => self.run("START REPLICA SQL_THREAD").await,
            ServerAction::StartSerialApplier => self.start_serial_applier().await,
            ServerAction::StopReceiver => self.stop_receiver().await,
            ServerAction::Mute => {
                self.stop_receiver().await?;
                self.set_globals(&["rpl_semi_sync_replica_enabled = OFF"])
                    .await
            }
            ServerAction::ForgetReplicaPosition if self.mariadb => {
                // Strict mode would refuse a position behind the binlog.
                self.run("SET GLOBAL gtid_strict_mode = OFF").await?;
                self.run("SET GLOBAL gtid_slave_pos = ''").await
            }
            ServerAction::ForgetReplicaPosition => Ok(()),
            ServerAction::Mark(marker) => self.mark(marker).await,
        }
    }

    /// On the primary: gives a replica an account with a new random password, which is stored nowhere else.
    pub(crate) async fn admit(
        &mut self,
        primary: &Instance,
        replica: InstanceId,
    ) -> Result<ReplicationLogin, InstanceError> {
        let mut random = [0; 14];
        let filled = aws_lc_rs::rand::fill(&mut random);
        filled.map_err(|_| InstanceError::Unexpected("the random generator failed".into()))?;
        // At most 32 characters, of every class that a password policy may ask for.
        let hex = hex::encode(random);
        let user = replication_user(replica);
        let password = format!("Sw-7{hex}");
        let tls = if self.with_tls { "SSL" } else { "NONE" };
        for verb in ["CREATE USER IF NOT EXISTS", "ALTER USER"] {
            let sql = format!("{verb} '{user}'@'%' IDENTIFIED BY '{password}' REQUIRE {tls}");
            self.run(&sql).await?;
        }
        self.run(&format!("GRANT REPLICATION SLAVE ON *.* TO '{user}'@'%'"))
            .await?;
        Ok(ReplicationLogin {
            host: primary.host.clone(),
            port: primary.port,
            user,
            password,
        })
    }

    /// On the primary: ends a long wait for an acknowledgement if a replica has `received` the whole binlog.
    /// Returns true if there was one.
    ///
    /// A MariaDB replica that reconnects by GTID does not acknowledge what it already has, and the waiting
    /// commits keep later ones out of the binlog. The connection is killed rather than the query, so that the
    /// client sees an unknown outcome and not an error for a committed transaction.
    pub(crate) async fn release_received_commits(
        &mut self,
        received: &GtidSet,
    ) -> Result<bool, InstanceError> {
        const WAITING: &str = "SELECT ID FROM information_schema.PROCESSLIST \
            WHERE STATE LIKE 'Waiting for semi-sync ACK%' AND TIME >= 2";
        if !self.mariadb {
            return Ok(false);
        }
        let Some(thread) = self.conn.query_first::<u64, _>(WAITING).await? else {
            return Ok(false);
        };
        // Read after the process list, so that it includes the waiting commits.
        if !received.contains(&self.executed().await?) {
            return Ok(false);
        }
        self.kill(thread).await?;
        Ok(true)
    }

    /// On a replica: if its applier waits for a lock, kills the sessions that may hold it. Returns true if
    /// there were any. Other clients than the proxies, such as a backup, yield only to a failover.
    pub(crate) async fn unblock_applier(
        &mut self,
        change: Option<PrimaryChangeKind>,
    ) -> Result<bool, InstanceError> {
        let (grace_s, victims) = match change {
            None => (READER_GRACE_S, READERS),
            Some(PrimaryChangeKind::Switchover { .. }) => (0, READERS),
            Some(_) if self.kill_row_lock_holders().await? => return Ok(true),
            Some(_) => (0, CLIENTS),
        };
        Ok(self.is_applier_blocked(grace_s).await? && self.kill_matching(victims).await? > 0)
    }

    /// Prepares a server for being overwritten: only the management account can write to it afterwards.
    pub(crate) async fn isolate(&mut self) -> Result<(), InstanceError> {
        self.mark(TermMarker::None).await?;
        // A commit that waits for an acknowledgement must find its client gone when semi-sync ends.
        self.kill_matching(CLIENTS).await?;
        self.end_applier_deadlock().await?;
        self.protect().await?;
        self.detach().await?;
        // They would keep the binlog from being reset.
        self.kill_matching("COMMAND LIKE 'Binlog Dump%'").await?;
        if !self.mariadb {
            self.set_globals(&["super_read_only = OFF"]).await?;
        }
        Ok(())
    }

    /// On a MySQL clone: drops the donor's replication settings and accounts, and protects the server.
    pub(crate) async fn forget_donor(&mut self) -> Result<(), InstanceError> {
        self.isolate().await?;
        self.drop_replication_accounts("LIKE 'shardwright\\_repl\\_%'")
            .await?;
        self.protect().await
    }

    async fn mark(&mut self, marker: TermMarker) -> Result<(), InstanceError> {
        let timeout = format!("rpl_semi_sync_source_timeout = {}", marker.timeout_ms());
        self.set_globals(&[&timeout]).await
    }

    async fn require_ack(&mut self, on: bool) -> Result<(), InstanceError> {
        if !on {
            return self
                .set_globals(&["rpl_semi_sync_source_enabled = OFF"])
                .await;
        }
        if !self.mariadb {
            self.set_globals(&["binlog_error_action = ABORT_SERVER"])
                .await?;
        }
        self.set_globals(&[
            "rpl_semi_sync_source_wait_point = AFTER_SYNC",
            "rpl_semi_sync_source_wait_no_replica = ON",
            "rpl_semi_sync_source_enabled = ON",
        ])
        .await
    }

    async fn retire(&mut self) -> Result<(), InstanceError> {
        self.protect().await?;
        self.suspend_events().await;
        Ok(())
    }

    async fn protect(&mut self) -> Result<(), InstanceError> {
        // `read_only` waits for commits that wait for an acknowledgement.
        self.require_ack(false).await?;
        let setting = if self.mariadb {
            "read_only = ON"
        } else {
            "super_read_only = ON"
        };
        self.set_globals(&[setting]).await
    }

    /// Returns the number of killed connections.
    async fn kill_matching(&mut self, condition: &str) -> Result<usize, InstanceError> {
        // On MariaDB, killing the thread that waits for an acknowledgement completes its whole commit group,
        // so the others must have lost their clients by then.
        let sql = format!(
            "SELECT ID FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND {condition} \
             ORDER BY STATE LIKE 'Waiting for semi-sync%'"
        );
        let threads: Vec<u64> = self.conn.query(sql).await?;
        for thread in &threads {
            self.kill(*thread).await?;
        }
        Ok(threads.len())
    }

    /// Drops the replication accounts whose name meets `condition`, and kills their connections.
    async fn drop_replication_accounts(&mut self, condition: &str) -> Result<(), InstanceError> {
        let sql = format!("SELECT User FROM mysql.user WHERE Host = '%' AND User {condition}");
        for user in self.conn.query::<String, _>(sql).await? {
            let user = quote_string(&user);
            self.run(&format!("DROP USER IF EXISTS {user}@'%'")).await?;
        }
        self.kill_matching(&format!("USER {condition}"))
            .await
            .map(drop)
    }

    async fn stop_receiver(&mut self) -> Result<(), InstanceError> {
        self.end_receiver_without_space().await?;
        self.run("STOP REPLICA IO_THREAD").await
    }

    async fn detach(&mut self) -> Result<(), InstanceError> {
        self.end_receiver_without_space().await?;
        self.run("STOP REPLICA").await?;
        self.run("RESET REPLICA ALL").await?;
        self.set_globals(&["rpl_semi_sync_replica_enabled = OFF"])
            .await
    }

    async fn change_source(&mut self, login: &ReplicationLogin) -> Result<(), InstanceError> {
        self.mark(TermMarker::None).await?;
        self.protect().await?;
        self.detach().await?;
        let ReplicationLogin {
            port,
            user,
            password,
            ..
        } = login;
        let host = quote_string(&login.host);
        let tls = u8::from(self.with_tls);
        let (change, prefix, positioning) = if self.mariadb {
            // A former primary's own transactions are not in gtid_slave_pos.
            let position = self.executed().await?.position();
            self.run(&format!(
                "SET GLOBAL gtid_strict_mode = ON, GLOBAL gtid_slave_pos = '{position}'"
            ))
            .await?;
            ("MASTER", "MASTER", "MASTER_USE_GTID = slave_pos")
        } else {
            let options =
                "SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1, SOURCE_RETRY_COUNT = 86400";
            ("REPLICATION SOURCE", "SOURCE", options)
        };
        let verification = self.quoted_ca_file().await?.map_or(String::new(), |file| {
            format!(", {prefix}_SSL_CA = {file}, {prefix}_SSL_VERIFY_SERVER_CERT = 1")
        });
        let sql = format!(
            "CHANGE {change} TO {prefix}_HOST = {host}, {prefix}_PORT = {port}, {prefix}_USER = '{user}', \
             {prefix}_PASSWORD = '{password}', {prefix}_SSL = {tls}, {prefix}_CONNECT_RETRY = 1, \
             {prefix}_HEARTBEAT_PERIOD = 0.5, {prefix}_DELAY = 0, {positioning}{verification}"
        );
        // A syntax error would quote the statement.
        let changed = self.run(&sql).await;
        changed.map_err(|e| InstanceError::Unexpected(e.to_string().replace(password, "***")))
    }

    /// Gives MariaDB several applier threads. That discards the relay log, so a confirmed replica keeps its
    /// single thread until it restarts or gets a new source.
    async fn apply_in_parallel(&mut self) -> Result<(), InstanceError> {
        let sql = "SELECT @@global.rpl_semi_sync_master_timeout FROM DUAL \
            WHERE @@global.slave_parallel_threads = 0";
        let timeout: Option<u64> = self.conn.query_first(sql).await?;
        if timeout.map(TermMarker::from_timeout_ms) != Some(TermMarker::None) {
            return Ok(());
        }
        self.run("STOP REPLICA").await?;
        let threads = format!("replica_parallel_threads = {APPLIER_THREADS}");
        self.set_globals(&[&threads]).await
    }

    /// MySQL reads the number of workers only when the applier starts.
    async fn start_serial_applier(&mut self) -> Result<(), InstanceError> {
        let read = "SELECT @@global.replica_parallel_workers";
        let workers: u32 = self.conn.query_first(read).await?.unwrap_or_default();
        self.set_globals(&["replica_parallel_workers = 0"]).await?;
        let started = self.run("START REPLICA SQL_THREAD").await;
        let restore = format!("replica_parallel_workers = {workers}");
        self.set_globals(&[&restore]).await?;
        started
    }

    async fn start_replication(
        &mut self,
        acknowledge: bool,
        policy: &FailoverPolicy,
    ) -> Result<(), InstanceError> {
        let semi_sync = format!("rpl_semi_sync_replica_enabled = {}", u8::from(acknowledge));
        let timeout = format!("replica_net_timeout = {}", policy.net_timeout_s());
        let mut settings = vec![semi_sync.as_str(), timeout.as_str()];
        if self.mariadb {
            // A stopping receiver connects to its source once more, which may be frozen.
            settings.push("rpl_semi_sync_replica_kill_conn_timeout = 1");
            self.apply_in_parallel().await?;
        }
        self.set_globals(&settings).await?;
        self.run("START REPLICA").await
    }
}
