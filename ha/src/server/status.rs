//! The probe: reads a server's replication state.

use super::{ReplicationConn, lossy_settings};
use crate::observation::{
    BusyReceiver, COORDINATOR_STOPPED, ReceiverState, ServerStatus, SourceStatus, StrandedCommits,
};
use errors::number::{
    ER_NO_BINARY_LOGGING, ER_SPECIFIC_ACCESS_DENIED_ERROR, ER_UNKNOWN_SYSTEM_VARIABLE,
};
use errors::redaction::log_message_without_values;
use instance::{InstanceError, NamedValues, parse_gtids};
use shard::{GtidSet, TermMarker};

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl\\_semi\\_sync%' \
    OR Variable_name IN ('read_only', 'super_read_only', 'server_uuid', 'slave_net_timeout', \
    'replica_net_timeout', 'server_id', 'sync_binlog', 'innodb_flush_log_at_trx_commit', 'log_bin', \
    'binlog_error_action', 'slave_skip_errors', 'slave_exec_mode', 'slave_type_conversions')";
/// Those that the probe uses on both servers, which select them much faster than they show them.
const SELECTED_VARIABLES: [&str; 13] = [
    "log_bin",
    "replica_skip_errors",
    "replica_exec_mode",
    "replica_type_conversions",
    "read_only",
    "server_id",
    "replica_net_timeout",
    "sync_binlog",
    "innodb_flush_log_at_trx_commit",
    "rpl_semi_sync_source_wait_point",
    "rpl_semi_sync_source_wait_no_replica",
    "rpl_semi_sync_source_timeout",
    "rpl_semi_sync_replica_enabled",
];
const MYSQL_VARIABLES: [&str; 3] = ["super_read_only", "server_uuid", "binlog_error_action"];
const MARIADB_VARIABLES: [&str; 1] = ["replica_run_triggers_for_rbr"];
/// [`shard::semi_sync::BINLOG_CHECK`] as a column, which saves each probe a statement.
const BINLOG_CHECK: &str = "BINLOG_GTID_POS('none', 4) IS NULL AS binlog_check, ";
const COUNTERS: &str = "SHOW GLOBAL STATUS LIKE 'Rpl\\_semi\\_sync%'";

pub(super) fn text<'v>(values: &'v NamedValues, name: &str) -> &'v str {
    values.get(name).map_or("", String::as_str)
}

pub(super) fn number<T: std::str::FromStr + Default>(values: &NamedValues, name: &str) -> T {
    text(values, name).parse().unwrap_or_default()
}

fn is_on(values: &NamedValues, name: &str) -> bool {
    !["", "OFF", "0"].contains(&text(values, name))
}

/// A receiver that listens hears from its source, or else reconnects after `replica_net_timeout`.
fn busy_receiver(row: &NamedValues) -> Option<BusyReceiver> {
    let state = text(row, "replica_io_state").to_lowercase();
    // `relay_log_space_limit` pauses a receiver on purpose.
    let is_writing =
        state.starts_with("queueing") || (state.contains("space") && !state.contains("relay"));
    is_writing.then(|| BusyReceiver {
        state,
        position: number(row, "read_source_log_pos"),
    })
}

pub(super) fn source_status(row: &NamedValues) -> SourceStatus {
    let mut errors = ["last_sql_error", "last_io_error"]
        .map(|name| text(row, name))
        .into_iter();
    SourceStatus {
        host: text(row, "source_host").to_string(),
        port: number(row, "source_port"),
        user: text(row, "source_user").to_string(),
        receiver: match text(row, "replica_io_running") {
            "Yes" => ReceiverState::Running,
            "No" => ReceiverState::Stopped,
            _ => ReceiverState::Connecting,
        },
        receiver_errno: number(row, "last_io_errno"),
        busy_receiver: busy_receiver(row),
        is_applying: text(row, "replica_sql_running") == "Yes",
        is_delayed: number::<u64>(row, "sql_delay") > 0,
        applier_errno: number(row, "last_sql_errno"),
        error: errors
            .find(|e| !e.is_empty())
            .unwrap_or_default()
            .to_string(),
    }
}

impl ReplicationConn {
    fn identity_variable(&self) -> &'static str {
        if self.mariadb {
            "server_id"
        } else {
            "server_uuid"
        }
    }

    /// Reads [`ServerStatus::identity`].
    pub(crate) async fn identity(&mut self) -> Result<String, InstanceError> {
        let sql = format!("SELECT @@global.{} AS identity", self.identity_variable());
        let row = self.rows(&sql).await?.pop().unwrap_or_default();
        Ok(text(&row, "identity").to_string())
    }

    /// Reads the probe's variables and then, as `gtids`, the applied transactions. `log_bin` is also off if
    /// MariaDB has closed its binlog.
    async fn probed_variables(&mut self) -> Result<NamedValues, InstanceError> {
        let mut names = SELECTED_VARIABLES.to_vec();
        if self.mariadb {
            names.extend(MARIADB_VARIABLES);
        } else {
            names.extend(MYSQL_VARIABLES);
        }
        let mut list = String::new();
        for name in names {
            list += &format!("@@global.{} AS {name}, ", self.in_dialect(name));
        }
        let executed = self.executed_column();
        let select = |check: &str| format!("SELECT {list}{check}{executed} LIMIT 1");
        let check = if self.mariadb { BINLOG_CHECK } else { "" };
        match self.rows(&select(check)).await {
            // MySQL may lack a semi-sync plugin.
            Err(error) if error.code() == Some(ER_UNKNOWN_SYSTEM_VARIABLE) => {}
            Err(error) if error.code() == Some(ER_NO_BINARY_LOGGING) => {
                let mut variables = self.rows(&select("")).await?.pop().unwrap_or_default();
                variables.insert("log_bin".into(), "OFF".into());
                return Ok(variables);
            }
            rows => return Ok(rows?.pop().unwrap_or_default()),
        }
        let mut variables = self.variables(VARIABLES).await?;
        let rows = self.rows(&format!("SELECT {executed}")).await?;
        variables.extend(rows.into_iter().flatten());
        Ok(variables)
    }

    /// Adds the transactions in the relay log, by a row of SHOW REPLICA STATUS.
    fn received(
        &self,
        executed: &GtidSet,
        replication: Option<&NamedValues>,
    ) -> Result<GtidSet, InstanceError> {
        let column = if self.mariadb {
            "gtid_io_pos"
        } else {
            "retrieved_gtid_set"
        };
        let mut received = executed.clone();
        if let Some(row) = replication {
            received.extend(&parse_gtids(text(row, column))?);
        }
        Ok(received)
    }

    /// A server with a filter never gets a term marker, so only one that `may_have_restarted` is asked.
    async fn filters_binlog(&mut self, may_have_restarted: bool) -> Result<bool, InstanceError> {
        if self.has_binlog_filter.is_none() && may_have_restarted {
            let status = match self.binlog_status().await {
                // Only a shard with managed replicas needs the privilege.
                Err(error) if error.code() == Some(ER_SPECIFIC_ACCESS_DENIED_ERROR) => {
                    NamedValues::new()
                }
                status => status?,
            };
            let is_set = |name| !text(&status, name).is_empty();
            self.has_binlog_filter = Some(is_set("binlog_do_db") || is_set("binlog_ignore_db"));
        }
        Ok(*self.has_binlog_filter.get_or_insert(false))
    }

    /// MySQL's coordinator reports the worker that stopped last, which mostly only followed another.
    async fn add_worker_error(&mut self, source: &mut SourceStatus) {
        let sql = "SELECT LAST_ERROR_NUMBER AS errno, LAST_ERROR_MESSAGE AS error \
            FROM performance_schema.replication_applier_status_by_worker \
            WHERE LAST_ERROR_NUMBER NOT IN (0, 3030) LIMIT 1";
        // Without the table, the coordinator's error must do.
        if let Some(worker) = self.rows(sql).await.unwrap_or_default().first() {
            source.applier_errno = number(worker, "errno");
            let error = log_message_without_values(text(worker, "error"));
            source.error = format!(
                "{COORDINATOR_STOPPED} at error {}: {error}",
                source.applier_errno
            );
        }
    }

    /// Reads the server's replication state.
    pub async fn status(&mut self) -> Result<ServerStatus, InstanceError> {
        // In this order, a stopped receiver means that the positions are final.
        let replication = self.rows("SHOW REPLICA STATUS").await?.into_iter().next();
        let counters = self.variables(COUNTERS).await?;
        let variables = self.probed_variables().await?;
        let executed = parse_gtids(text(&variables, "gtids"))?;
        let received = self.received(&executed, replication.as_ref())?;
        let mut source = replication.as_ref().map(source_status);
        if let Some(source) = source
            .as_mut()
            .filter(|s| s.error.starts_with(COORDINATOR_STOPPED))
        {
            self.add_worker_error(source).await;
        }
        self.last_source.clone_from(&source);
        let receiver = source.as_ref().map(|s| s.receiver).unwrap_or_default();
        let is_semi_sync = is_on(&counters, "rpl_semi_sync_replica_status");
        let read_only = is_on(&variables, "read_only");
        let is_lossless = text(&variables, "rpl_semi_sync_source_wait_point") == "AFTER_SYNC"
            && is_on(&variables, "rpl_semi_sync_source_wait_no_replica")
            && text(&variables, "binlog_error_action") != "IGNORE_ERROR";
        let waiting_commits = number(&counters, "rpl_semi_sync_source_wait_sessions");
        // Behind one that waits for an acknowledgement, all commits look as if they were writing.
        let slow_commit = match waiting_commits {
            0 => self.slow_commit(&executed).await?,
            _ => None,
        };
        let has_work =
            source.as_ref().is_some_and(|s| s.is_applying) && !executed.contains(&received);
        let is_applier_deadlocked = has_work && self.is_applier_deadlocked(&executed).await?;
        let ack_clients = number(&counters, "rpl_semi_sync_source_clients");
        let stranded = match (waiting_commits, ack_clients) {
            (1.., 0) => self.stranded_commits().await?,
            _ => StrandedCommits::None,
        };
        let settings = replication.iter().chain([&variables]).flatten();
        let lossy_settings = lossy_settings(settings, self.mariadb);
        let marker =
            TermMarker::from_timeout_ms(number(&variables, "rpl_semi_sync_source_timeout"));
        let is_fresh = marker == TermMarker::None && waiting_commits == 0 && slow_commit.is_none();
        let is_binlog_closed =
            !is_on(&variables, "log_bin") || self.filters_binlog(is_fresh).await?;
        Ok(ServerStatus {
            version: self.version.clone(),
            identity: text(&variables, self.identity_variable()).to_string(),
            is_durable: text(&variables, "sync_binlog") == "1"
                && ["1", "3"].contains(&text(&variables, "innodb_flush_log_at_trx_commit")),
            slow_commit,
            marker,
            is_writable: !read_only,
            is_protected: read_only && (self.mariadb || is_on(&variables, "super_read_only")),
            requires_ack: is_lossless && is_on(&counters, "rpl_semi_sync_source_status"),
            ack_clients,
            stranded,
            lossy_settings,
            is_binlog_closed,
            is_applier_deadlocked,
            waiting_commits,
            acknowledged_commits: number(&counters, "rpl_semi_sync_source_yes_tx"),
            may_acknowledge: is_on(&variables, "rpl_semi_sync_replica_enabled")
                || (is_semi_sync && receiver != ReceiverState::Stopped),
            is_acknowledging: is_semi_sync && receiver == ReceiverState::Running,
            net_timeout_s: number(&variables, "replica_net_timeout"),
            executed,
            received,
            source,
        })
    }
}
