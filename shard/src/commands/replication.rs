//! GTID positions, and whether a server takes writes.

use crate::conn::ServerConn;
use crate::conn::ServerResponse;
use crate::error::ShardError;
use crate::gtid::GtidSet;
use crate::primary_term::TermMarker;
use catalog::Capability;
use errors::AvailabilityError;
use sql::Flavor;
use sql::literal::quote_string;

impl ServerConn {
    /// The server's binlog position as GTIDs, in its own notation; empty if it logs no GTIDs.
    pub async fn logged_gtids(&mut self) -> Result<String, ShardError> {
        match self.logged_gtids_expression() {
            Some(gtids) => self.cell_of(&format!("SELECT {gtids} LIMIT 1"), 0).await,
            None => Ok(String::new()),
        }
    }

    /// The SQL expression for [`Self::logged_gtids`]; `None` for an engine without a binlog.
    pub(crate) fn logged_gtids_expression(&self) -> Option<&'static str> {
        let expression = if Flavor::from_version(&self.version).mariadb {
            "@@global.gtid_binlog_pos"
        } else {
            "IF(@@global.gtid_mode = 'ON', @@global.gtid_executed, '')"
        };
        self.has(Capability::Binlog).then_some(expression)
    }

    /// The part of another server's [`Self::logged_gtids`] that this one has not applied; empty if none.
    pub async fn missing_gtids(&mut self, wanted: &str) -> Result<String, ShardError> {
        if Flavor::from_version(&self.version).mariadb {
            // Without log_slave_updates, a replica's binlog lacks what it has replicated.
            let sql =
                "SELECT CONCAT(@@global.gtid_binlog_state, ',', @@global.gtid_slave_pos) LIMIT 1";
            let applied = self.cell_of(sql, 0).await?;
            let parse = |text: &str| text.parse::<GtidSet>().map_err(|e| e.to_string());
            let missing = parse(wanted).and_then(|w| Ok(w.minus(&parse(&applied)?)));
            return Ok(missing.map_err(|e| self.broken(e))?.to_string());
        }
        let wanted = quote_string(&wanted.replace('\n', ""));
        let sql = format!("SELECT GTID_SUBTRACT({wanted}, @@global.gtid_executed) LIMIT 1");
        self.cell_of(&sql, 0).await
    }

    /// Fails if `read_only` is on. The management account is exempt from that setting, and its writes on a
    /// demoted primary would be errant transactions.
    pub async fn require_writable(&mut self) -> Result<(), ShardError> {
        let is_writable = if self.has(Capability::SystemTables) {
            ["0", "OFF"].contains(&&*self.global_variable("read_only").await?)
        } else {
            self.engine_status().await?.is_writable
        };
        if is_writable {
            return Ok(());
        }
        let shard = self.shard.to_string();
        let why = "its server is read-only".to_string();
        Err(AvailabilityError::Unreachable { shard, why }.into())
    }

    /// Fails unless the server is the primary of this connection's term, and has not restarted during it.
    pub(crate) async fn verify_term_marker(&mut self) -> Result<(), ShardError> {
        // SHOW takes ten times as long, but on MySQL the variable depends on the loaded plugin.
        let sql = if sql::Flavor::from_version(&self.version).mariadb {
            "SELECT '', @@global.rpl_semi_sync_master_timeout LIMIT 1"
        } else {
            "SHOW GLOBAL VARIABLES \
             WHERE Variable_name IN ('rpl_semi_sync_master_timeout', 'rpl_semi_sync_source_timeout')"
        };
        let rows = self.internal_rows(sql).await?;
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
        if crate::account::changes_accounts(sql) {
            self.await_replica().await?;
            return self.run_logged(sql).await;
        }
        self.run(sql).await
    }

    /// Must precede an account change. While that waits for an acknowledgement, MySQL lets no replica log in
    /// to give one, so a harmless write waits in its place.
    pub(crate) async fn await_replica(&mut self) -> Result<(), ShardError> {
        if self.term.is_marked() && !Flavor::from_version(&self.version).mariadb {
            let limit = self.timeouts().commit();
            self.run_within(super::xa::BARRIER_WRITE, limit).await?;
        }
        Ok(())
    }
}
