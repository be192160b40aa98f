//! The state of a server's binlog.

use crate::{InstanceConn, InstanceError, NamedValues};
use errors::number::ER_NO_BINARY_LOGGING;
use shard::GtidSet;

/// Parses a GTID set that a server has sent.
pub fn parse_gtids(text: &str) -> Result<GtidSet, InstanceError> {
    let parsed = text.parse::<GtidSet>();
    parsed.map_err(|e| InstanceError::Unexpected(e.to_string()))
}

impl InstanceConn {
    /// Returns a select item named `gtids`, with the transactions that the server has applied.
    pub fn executed_column(&self) -> &'static str {
        if self.mariadb {
            "CONCAT(@@global.gtid_binlog_state, ',', @@global.gtid_slave_pos) AS gtids"
        } else {
            "@@global.gtid_executed AS gtids"
        }
    }

    /// Returns the transactions that the server has applied.
    pub async fn executed(&mut self) -> Result<GtidSet, InstanceError> {
        let sql = format!("SELECT {}", self.executed_column());
        let rows = self.rows(&sql).await?;
        let gtids = rows.first().and_then(|row| row.get("gtids"));
        parse_gtids(gtids.map_or("", String::as_str))
    }

    /// Returns the row of SHOW BINARY LOG STATUS, empty without a binlog. It waits for stalled commits.
    pub async fn binlog_status(&mut self) -> Result<NamedValues, InstanceError> {
        let sql = if self.mariadb || self.conn.server_version() < (8, 2, 0) {
            "SHOW MASTER STATUS"
        } else {
            "SHOW BINARY LOG STATUS"
        };
        Ok(self.rows(sql).await?.pop().unwrap_or_default())
    }

    /// Returns true if the server commits without logging. That lasts until it restarts.
    pub async fn has_closed_binlog(&mut self) -> Result<bool, InstanceError> {
        if !self.mariadb {
            return Ok(false);
        }
        match self.run(shard::semi_sync::BINLOG_CHECK).await {
            Err(error) if error.code() == Some(ER_NO_BINARY_LOGGING) => Ok(true),
            checked => checked.map(|()| false),
        }
    }
}
