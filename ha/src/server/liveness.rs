//! The liveness check: the cheapest requests that show that a server still works as last probed.

use super::ReplicationConn;
use super::status::{number, source_status};
use crate::observation::SourceStatus;
use catalog::Role;
use instance::InstanceError;
use mysql_async::prelude::Queryable;
use shard::GtidSet;

/// `Seconds_Behind_Source` from which a replica lags. It shows 1 for any delay across a full second.
const LAGGING_S: u64 = 2;

/// The result of a liveness check that has passed.
#[derive(Default)]
pub(crate) struct Liveness {
    /// True if a replica says that it is behind.
    pub is_lagging: bool,
    /// The transactions that the server has applied, if they were requested.
    pub executed: Option<GtidSet>,
}

/// Selects the few columns of SHOW REPLICA STATUS that the check uses.
fn is_used(column: &[u8]) -> bool {
    matches!(
        column,
        b"Slave_IO_State"
            | b"Replica_IO_State"
            | b"Master_Host"
            | b"Source_Host"
            | b"Master_Port"
            | b"Source_Port"
            | b"Read_Master_Log_Pos"
            | b"Read_Source_Log_Pos"
            | b"Slave_IO_Running"
            | b"Replica_IO_Running"
            | b"Slave_SQL_Running"
            | b"Replica_SQL_Running"
            | b"Seconds_Behind_Master"
            | b"Seconds_Behind_Source"
    )
}

fn continues(before: &SourceStatus, now: &SourceStatus) -> bool {
    now.host == before.host
        && now.port == before.port
        && now.receiver == before.receiver
        && now.is_applying == before.is_applying
        && (now.busy_receiver.is_none() || now.busy_receiver != before.busy_receiver)
}

impl ReplicationConn {
    /// Returns `None` if a replica's replication has changed or is stuck since the last probe or check.
    pub(crate) async fn check_liveness(
        &mut self,
        role: Role,
        with_position: bool,
    ) -> Result<Option<Liveness>, InstanceError> {
        let mut liveness = Liveness::default();
        if role == Role::Replica {
            let rows = self.projected_rows("SHOW REPLICA STATUS", is_used).await?;
            let Some((row, before)) = rows.first().zip(self.last_source.take()) else {
                return Ok(None);
            };
            let source = source_status(row);
            if !continues(&before, &source) {
                return Ok(None);
            }
            self.last_source = Some(source);
            liveness.is_lagging = number::<u64>(row, "seconds_behind_source") >= LAGGING_S;
        }
        if with_position {
            liveness.executed = Some(self.executed().await?);
        } else if role == Role::Primary {
            self.conn.ping().await?;
        }
        Ok(Some(liveness))
    }
}
