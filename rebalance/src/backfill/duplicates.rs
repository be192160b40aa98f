//! Proves a rebuilt table's global unique keys before the cutover. A shadow row whose value another shard has
//! too counts as a mismatch, so it is tracked and rechecked like one. Each row is checked after its last
//! write, so the later of two equal rows always finds the other.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::server::connections::ShardConns;
use catalog::ShardId;
use router::plan::global_keys::{GlobalKeys, KeyTuple, TrackedKey};
use shard::{ServerConn, err_packet};
use sql::Flavor;

/// Values per statement. MariaDB turns longer IN lists into subqueries.
const BATCH_VALUES: usize = 500;

/// A shadow row whose value of a unique key exists on another shard.
pub(crate) struct DuplicateRow {
    /// The condition that identifies the row.
    pub row: String,
    /// What a single server would say.
    pub error: ReshardError,
}

/// One unique key of a shadow table.
struct ShadowKey<'k> {
    table: &'k MovingTable,
    keys: &'k GlobalKeys,
    key: &'k TrackedKey,
}

/// Returns the duplicates among the shadow rows of `holders` that match the condition `rows`.
pub(crate) async fn find(
    conns: &mut ShardConns,
    table: &MovingTable,
    holders: &[ShardId],
    rows: &str,
) -> Result<Vec<DuplicateRow>, ReshardError> {
    let mut found = Vec::new();
    let Some(keys) = &table.unproven_keys else {
        return Ok(found);
    };
    for key in keys.global() {
        let key = ShadowKey { table, keys, key };
        for holder in holders {
            found.extend(key.duplicates(conns, *holder, rows).await?);
        }
    }
    Ok(found)
}

impl ShadowKey<'_> {
    async fn duplicates(
        &self,
        conns: &mut ShardConns,
        holder: ShardId,
        rows: &str,
    ) -> Result<Vec<DuplicateRow>, ReshardError> {
        let own = self.values(conns.on(holder).await?, rows).await?;
        let own = Vec::from_iter(&own);
        let mut others = self.table.targets.clone();
        others.retain(|shard| *shard != holder);
        let mut found = Vec::new();
        for batch in own.chunks(self.keys.batch_size(self.key, BATCH_VALUES)) {
            let condition = self.keys.row_condition(self.key, batch);
            let search = async |conn: &mut ServerConn| self.values(conn, &condition).await;
            for value in conns.on_each(&others, search).await?.values().flatten() {
                found.extend(self.row_with(conns.on(holder).await?, value).await?);
            }
        }
        Ok(found)
    }

    /// Returns the key's values in the rows that match a condition.
    async fn values(
        &self,
        conn: &mut ServerConn,
        condition: &str,
    ) -> Result<Vec<KeyTuple>, ReshardError> {
        let sql = format!(
            "SELECT {} FROM {} WHERE {condition}",
            self.keys.select_list(""),
            self.table.shadow_sql()
        );
        let (_, rows) = conn.run(&sql).await?.rows()?;
        let mut values = Vec::new();
        for row in rows.iter().filter(|row| self.key.value(row).is_some()) {
            let row = self.keys.read_row(row);
            let row = row.map_err(|why| ReshardError::permanent(why.to_string()))?;
            values.extend(self.key.value(&row));
        }
        Ok(values)
    }

    /// Finds the row that has another shard's value, which it may spell differently.
    async fn row_with(
        &self,
        conn: &mut ServerConn,
        value: &KeyTuple,
    ) -> Result<Option<DuplicateRow>, ReshardError> {
        let primary = &self.table.key;
        let sql = format!(
            "SELECT {} FROM {} WHERE {}",
            primary.select_list(),
            self.table.shadow_sql(),
            self.keys.row_condition(self.key, &[value])
        );
        let rows = conn.rows_of(&sql).await?;
        let is_mariadb = Flavor::from_version(&conn.version).mariadb;
        let refusal = self.keys.duplicate_error(self.key, value, is_mariadb);
        Ok(rows.first().map(|row| DuplicateRow {
            row: primary.condition_of(&primary.literals(row)),
            error: ReshardError::for_rows(&err_packet(&refusal)),
        }))
    }
}
