//! LAST_INSERT_ID() of a session, which a connection does not know by itself.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::{quote_name, quote_qualified};

impl ServerConn {
    /// Plans that LAST_INSERT_ID() is this.
    pub fn plan_last_insert_id(&mut self, id: u64) {
        let sql = format!("SET last_insert_id = {id}");
        self.plan(Section::Request, &sql, Effect::Done);
    }

    /// FOUND_ROWS() and LAST_INSERT_ID() as a routine left them. Conditions stay.
    pub async fn left_by_routine(&mut self) -> Result<(Option<u64>, Option<u64>), ShardError> {
        let answer = self
            .run_own("SELECT FOUND_ROWS(), LAST_INSERT_ID() LIMIT 1")
            .await?;
        let rows = answer.text_rows().map_err(|e| self.broken(e))?;
        let numbers = rows.into_iter().next().unwrap_or_default();
        let number = |i: usize| numbers.get(i).and_then(|n| n.parse().ok());
        Ok((number(0), number(1)))
    }

    /// The smallest of these ids that a row has in `column`.
    pub async fn smallest_stored(
        &mut self,
        table: &TableName,
        column: &str,
        ids: &[u64],
    ) -> Result<Option<u64>, ShardError> {
        let (table, id) = (
            quote_qualified(&table.database, &table.table),
            quote_name(column),
        );
        let list = ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
        let sql = format!("SELECT MIN({id}) FROM {table} WHERE {id} IN ({list}) LIMIT 1");
        Ok(self.run_own(&sql).await?.number())
    }

    /// What the last statement left as LAST_INSERT_ID().
    pub async fn last_insert_id(&mut self) -> Result<Option<u64>, ShardError> {
        Ok(self
            .run_own("SELECT LAST_INSERT_ID() LIMIT 1")
            .await?
            .number())
    }
}
