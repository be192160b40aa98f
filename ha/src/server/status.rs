//! The probe: reads a server's replication state.

use super::{InstanceConn, InstanceError, NamedValues};
use crate::observation::{BusyReceiver, ReceiverState, ServerStatus, SourceStatus};
use errors::number::ER_UNKNOWN_SYSTEM_VARIABLE;
use shard::{GtidSet, TermMarker};

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl\\_semi\\_sync%' \
    OR Variable_name IN ('read_only', 'super_read_only', 'server_uuid', 'slave_net_timeout', \
    'replica_net_timeout', 'server_id', 'sync_binlog', 'innodb_flush_log_at_trx_commit')";
/// Those that the probe uses on both servers, which select them much faster than they show them.
const SELECTED_VARIABLES: [&str; 9] = [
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
const MYSQL_VARIABLES: [&str; 2] = ["super_read_only", "server_uuid"];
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

fn gtids(text: &str) -> Result<GtidSet, InstanceError> {
    let parsed = text.parse::<GtidSet>();
    parsed.map_err(|e| InstanceError::Unexpected(e.to_string()))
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
        applier_errno: number(row, "last_sql_errno"),
        error: errors
            .find(|e| !e.is_empty())
            .unwrap_or_default()
            .to_string(),
    }
}

impl InstanceConn {
    fn executed_column(&self) -> &'static str {
        if self.mariadb {
            "CONCAT(@@global.gtid_binlog_state, ',', @@global.gtid_slave_pos) AS gtids"
        } else {
            "@@global.gtid_executed AS gtids"
        }
    }

    /// Reads the probe's variables and then, as `gtids`, the applied transactions.
    async fn probed_variables(&mut self) -> Result<NamedValues, InstanceError> {
        let mut names = SELECTED_VARIABLES.to_vec();
        if !self.mariadb {
            names.extend(MYSQL_VARIABLES);
        }
        let mut list = String::new();
        for name in names {
            list += &format!("@@global.{} AS {name}, ", self.in_dialect(name));
        }
        let executed = self.executed_column();
        match self.rows(&format!("SELECT {list}{executed} LIMIT 1")).await {
            // MySQL may lack a semi-sync plugin.
            Err(error) if error.code() == Some(ER_UNKNOWN_SYSTEM_VARIABLE) => {}
            rows => return Ok(rows?.pop().unwrap_or_default()),
        }
        let mut variables = self.variables(VARIABLES).await?;
        let rows = self.rows(&format!("SELECT {executed}")).await?;
        variables.extend(rows.into_iter().flatten());
        Ok(variables)
    }

    /// Returns the transactions that the server has applied.
    pub async fn executed(&mut self) -> Result<GtidSet, InstanceError> {
        let sql = format!("SELECT {}", self.executed_column());
        let rows = self.rows(&sql).await?;
        gtids(rows.first().map_or("", |row| text(row, "gtids")))
    }

    /// Reads the server's replication state.
    pub async fn status(&mut self) -> Result<ServerStatus, InstanceError> {
        // In this order, a stopped receiver means that the positions are final.
        let replication = self.rows("SHOW REPLICA STATUS").await?.into_iter().next();
        let counters = self.variables(COUNTERS).await?;
        let variables = self.probed_variables().await?;
        let executed = gtids(text(&variables, "gtids"))?;
        let mut received = executed.clone();
        if let Some(row) = &replication {
            let column = if self.mariadb {
                "gtid_io_pos"
            } else {
                "retrieved_gtid_set"
            };
            received.extend(&gtids(text(row, column))?);
        }
        let source = replication.as_ref().map(source_status);
        self.last_source.clone_from(&source);
        let receiver = source.as_ref().map(|s| s.receiver).unwrap_or_default();
        let is_semi_sync = is_on(&counters, "rpl_semi_sync_replica_status");
        let read_only = is_on(&variables, "read_only");
        let is_lossless = text(&variables, "rpl_semi_sync_source_wait_point") == "AFTER_SYNC"
            && is_on(&variables, "rpl_semi_sync_source_wait_no_replica");
        let waiting_commits = number(&counters, "rpl_semi_sync_source_wait_sessions");
        // Behind one that waits for an acknowledgement, all commits look as if they were writing.
        let slow_commit = match waiting_commits {
            0 => self.slow_commit(&executed).await?,
            _ => None,
        };
        let identity = if self.mariadb {
            "server_id"
        } else {
            "server_uuid"
        };
        Ok(ServerStatus {
            identity: text(&variables, identity).to_string(),
            is_durable: text(&variables, "sync_binlog") == "1"
                && ["1", "3"].contains(&text(&variables, "innodb_flush_log_at_trx_commit")),
            slow_commit,
            marker: TermMarker::from_timeout_ms(number(&variables, "rpl_semi_sync_source_timeout")),
            is_writable: !read_only,
            is_protected: read_only && (self.mariadb || is_on(&variables, "super_read_only")),
            requires_ack: is_lossless && is_on(&counters, "rpl_semi_sync_source_status"),
            ack_clients: number(&counters, "rpl_semi_sync_source_clients"),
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
