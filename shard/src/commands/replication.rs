//! GTID positions, and whether a server takes writes.

use crate::conn::ServerConn;
use crate::conn::ServerResponse;
use crate::error::ShardError;
use crate::term::TermMarker;
use errors::AvailabilityError;
use sql::Flavor;
use sql::ident::quote_string;

impl ServerConn {
    /// The server's binlog position as GTIDs, in its own notation; empty if it logs no GTIDs.
    pub async fn logged_gtids(&mut self) -> Result<String, ShardError> {
        if Flavor::from_version(&self.version).mariadb {
            return self.global_variable("gtid_binlog_pos").await;
        }
        let sql = "SELECT IF(@@global.gtid_mode = 'ON', @@global.gtid_executed, '') LIMIT 1";
        self.cell_of(sql, 0).await
    }

    /// The part of another server's [`Self::logged_gtids`] that this one has not applied; empty if none.
    pub async fn missing_gtids(&mut self, wanted: &str) -> Result<String, ShardError> {
        if Flavor::from_version(&self.version).mariadb {
            // Without log_slave_updates, a replica's binlog lacks what it has replicated.
            let sql =
                "SELECT CONCAT(@@global.gtid_binlog_state, ',', @@global.gtid_slave_pos) LIMIT 1";
            return Ok(missing_on_mariadb(wanted, &self.cell_of(sql, 0).await?));
        }
        let wanted = quote_string(&wanted.replace('\n', ""), false);
        let sql = format!("SELECT GTID_SUBTRACT({wanted}, @@global.gtid_executed) LIMIT 1");
        self.cell_of(&sql, 0).await
    }

    /// Fails if `read_only` is on. The management account is exempt from that setting, and its writes on a
    /// demoted primary would be errant transactions.
    pub async fn require_writable(&mut self) -> Result<(), ShardError> {
        if ["0", "OFF"].contains(&&*self.global_variable("read_only").await?) {
            return Ok(());
        }
        let (shard, why) = (
            self.shard.to_string(),
            "its server is read-only".to_string(),
        );
        Err(AvailabilityError::Unreachable { shard, why }.into())
    }

    /// Fails unless the server is the primary of this connection's term, and has not restarted during it.
    pub(crate) async fn verify_term_marker(&mut self) -> Result<(), ShardError> {
        let sql = "SHOW GLOBAL VARIABLES \
            WHERE Variable_name IN ('rpl_semi_sync_master_timeout', 'rpl_semi_sync_source_timeout')";
        let rows = self.run_internal(sql).await?.text_rows();
        let rows = rows.map_err(|e| self.broken(e))?;
        let timeout_ms = rows.first().and_then(|row| row.get(1)?.parse().ok());
        let marker = TermMarker::from_timeout_ms(timeout_ms.unwrap_or(0));
        if marker == TermMarker::Primary(self.term.number()) {
            return Ok(());
        }
        let shard = self.shard.to_string();
        let why = "its primary has restarted or is being replaced".to_string();
        Err(AvailabilityError::Unreachable { shard, why }.into())
    }

    /// Runs a write of the management account after [`Self::require_writable`].
    pub async fn run_write(&mut self, sql: &str) -> Result<ServerResponse, ShardError> {
        self.require_writable().await?;
        self.run(sql).await
    }
}

/// Both lists hold `domain-server-sequence`. The server counts: a promoted replica reuses sequence numbers.
fn missing_on_mariadb(wanted: &str, applied: &str) -> String {
    fn parse(gtid: &str) -> Option<(&str, u64)> {
        let (origin, sequence) = gtid.trim().rsplit_once('-')?;
        Some((origin, sequence.parse().ok()?))
    }
    let is_applied = |(origin, sequence)| {
        let mut applied = applied.split(',').filter_map(parse);
        applied.any(|(o, s)| o == origin && s >= sequence)
    };
    let missing = wanted
        .split(',')
        .filter(|gtid| !parse(gtid).is_some_and(is_applied));
    missing.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_writes_of_a_replica_do_not_hide_its_lag() {
        assert_eq!(missing_on_mariadb("0-1-9", ",0-1-10"), "");
        assert_eq!(missing_on_mariadb("0-1-9", "0-2-30,0-1-8"), "0-1-9");
        assert_eq!(missing_on_mariadb("0-1-9,1-1-2", "0-1-9,"), "1-1-2");
    }
}
