//! Notices that another table has taken a table's name, so that a dump may have read the wrong one.

use crate::sink::SnapshotError;
use instance::InstanceConn;
use mysql_async::prelude::Queryable;
use std::collections::HashMap;

const MARIADB_TABLES: &str = "SELECT NAME, TABLE_ID FROM information_schema.INNODB_SYS_TABLES";
const MYSQL_TABLES: &str = "SELECT NAME, TABLE_ID FROM information_schema.INNODB_TABLES";
const MYSQL_FILES: &str =
    "SELECT NAME, CAST(SPACE AS UNSIGNED) FROM information_schema.INNODB_TABLESPACES_BRIEF";

/// The id that each name had at one time.
pub(crate) struct InnoDbIds {
    query: &'static str,
    ids: HashMap<Vec<u8>, u64>,
}

impl InnoDbIds {
    /// Covers all InnoDB tables. MySQL opens each of them for that.
    pub(crate) async fn of_tables(server: &mut InstanceConn) -> Result<Self, SnapshotError> {
        let query = if server.mariadb {
            MARIADB_TABLES
        } else {
            MYSQL_TABLES
        };
        Self::read(server, query).await
    }

    /// Is quick enough for every chunk, but on MySQL misses the tables in shared tablespaces.
    pub(crate) async fn of_files(server: &mut InstanceConn) -> Result<Self, SnapshotError> {
        let query = if server.mariadb {
            MARIADB_TABLES
        } else {
            MYSQL_FILES
        };
        Self::read(server, query).await
    }

    async fn read(server: &mut InstanceConn, query: &'static str) -> Result<Self, SnapshotError> {
        let ids: Vec<(Vec<u8>, u64)> = server.conn.query(query).await?;
        let ids = ids.into_iter().collect();
        Ok(Self { query, ids })
    }

    /// Fails if a name has another id by now. `server` must not have the snapshot open.
    pub(crate) async fn check(&self, server: &mut InstanceConn) -> Result<(), SnapshotError> {
        let now = Self::read(server, self.query).await?.ids;
        let mut known = self.ids.iter();
        match known.find(|(name, id)| now.get(*name).is_some_and(|now| now != *id)) {
            Some((name, _)) => Err(SnapshotError::Interrupted(format!(
                "DDL replaced table {} during the copy",
                String::from_utf8_lossy(name)
            ))),
            None => Ok(()),
        }
    }
}
