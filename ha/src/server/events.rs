//! Moves a shard's scheduled events with its primary. These changes are not logged, and their failure holds
//! up no failover.

use super::ReplicationConn;
use instance::InstanceError;
use mysql_async::prelude::Queryable;
use mysql_async::{Row, from_value_opt};
use schema::events::{EVENTS_WHERE, RESTORE_SETTINGS, SUSPENDED, status_change};

/// Selects the events that ran on the previous primary.
const WAS_ENABLED: &str = "STATUS LIKE '%SIDE_DISABLED' AND (HEX(e.EVENT_SCHEMA), HEX(e.EVENT_NAME)) IN \
    (SELECT HEX(r.event_schema), HEX(r.event_name) FROM shardwright_sys.enabled_event r)";
const LACKS_SCHEDULER: &str = "SELECT 1 FROM shardwright_sys.enabled_event \
    WHERE is_scheduled AND @@event_scheduler <> 'ON' LIMIT 1";

impl ReplicationConn {
    /// On a new primary: runs the events that the previous one ran.
    pub(super) async fn resume_events(&mut self) {
        let resuming = async {
            self.change_events(WAS_ENABLED, "ENABLE").await?;
            if !self.rows(LACKS_SCHEDULER).await?.is_empty() {
                self.run("SET GLOBAL event_scheduler = ON").await?;
            }
            Ok::<_, InstanceError>(())
        };
        if let Err(error) = resuming.await {
            tracing::error!(%error, "cannot run the events on a new primary; check its event_scheduler");
        }
    }

    /// On a former primary: stops its events. MySQL's `super_read_only` does that by itself.
    pub(super) async fn suspend_events(&mut self) {
        if self.mariadb
            && let Err(error) = self.change_events("STATUS = 'ENABLED'", SUSPENDED).await
        {
            tracing::warn!(%error, "cannot stop the events of a former primary");
        }
    }

    async fn change_events(&mut self, condition: &str, clause: &str) -> Result<(), InstanceError> {
        let rows: Vec<Row> = self
            .conn
            .query(format!("{EVENTS_WHERE} {condition}"))
            .await?;
        for row in rows {
            let cells = row.unwrap_raw().into_iter().flatten();
            let event =
                Vec::from_iter(cells.filter_map(|cell| from_value_opt::<String>(cell).ok()));
            for sql in status_change(&event, clause) {
                if let Err(error) = self.run(&sql).await {
                    tracing::error!(%error, sql, "cannot change the status of an event");
                    break;
                }
            }
            self.run(RESTORE_SETTINGS).await?;
        }
        Ok(())
    }
}
