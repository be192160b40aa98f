//! CREATE TABLE ... LIKE where the source table is missing on some of the target shards: the statement is
//! expanded to the full table definition.

use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::{ShardId, TableName};
use router::plan::ddl::text::NewTable;
use schema::show_create;
use sql::ddl::CreateTable;

impl DdlExecutor<'_> {
    /// Returns the expanded CREATE TABLE; `None` if there is no LIKE clause or it works on every shard.
    pub(crate) async fn expand_like(
        &self,
        table: &CreateTable,
        name: &TableName,
        shards: &[ShardId],
    ) -> Result<Option<String>, ExecError> {
        let Some(like) = &table.like else {
            return Ok(None);
        };
        let (like, source) = self.table(like)?;
        let source_shards = self.shards_of(&source);
        // A concurrent change of the source could reach the change stream in another order.
        let is_streamed = self.worker.catalog().is_streaming() && !table.or_replace;
        let Some(from) = source_shards
            .first()
            .filter(|_| is_streamed || shards.iter().any(|s| !source_shards.contains(s)))
        else {
            return Ok(None);
        };
        let mut conn = self.connect_privileged(*from).await?;
        let create = schema::exact_definition::rounded_definition(&mut conn, &like).await?;
        let definition = show_create::like(&create, &like.table, self.worker.flavor.get().mariadb);
        let new = NewTable {
            if_not_exists: table.if_not_exists,
            ..NewTable::default()
        };
        let definition = definition.map(|d| schema::for_mode(&d, self.client.settings.mode));
        Ok(definition.map(|definition| new.text(&name.quoted(), &definition)))
    }
}
