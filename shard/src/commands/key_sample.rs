//! The query with which the inspection looks for rows on a shard that does not own them.

use crate::conn::{ServerConn, TextRow};
use crate::error::ShardError;
use catalog::{Capability, Sharding, Table};
use sql::ident::quote_name;

impl ServerConn {
    /// Returns the sharding keys of at most `limit` rows. Prefers the highest primary keys, which are usually
    /// the newest rows, if that needs no sorting.
    pub async fn sample_sharding_keys(
        &mut self,
        table: &Table,
        sharding: &Sharding,
        limit: usize,
    ) -> Result<Vec<TextRow>, ShardError> {
        let columns = Vec::from_iter(sharding.key.iter().map(|column| quote_name(&column.name)));
        let mut keys = table.definition.unique_keys.iter();
        let primary = keys.find(|key| key.name == "PRIMARY" && key.partial.is_empty());
        let order = match primary.and_then(|key| key.columns.first()) {
            Some(first) if self.has(Capability::InnoDb) => {
                format!(" ORDER BY {} DESC", quote_name(first))
            }
            _ => String::new(),
        };
        let sql = format!(
            "SELECT {} FROM {}{order} LIMIT {limit}",
            columns.join(", "),
            table.name.quoted()
        );
        let response = self.run(&sql).await?;
        let (_, rows) = response.rows().map_err(|e| self.broken(e))?;
        Ok(rows)
    }
}
