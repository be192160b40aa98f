//! CREATE TABLE ... LIKE a table that is not on all shards of the new one: they get its definition as text.

use super::Change;
use crate::session::Stop;
use catalog::{ShardId, TableName};
use router::plan::ddl::text::NewTable;
use schema::shown;
use sql::ddl::CreateTable;

impl Change<'_> {
    /// The statement that makes the new table; `None` if LIKE works on each shard, or nothing like it is
    /// asked.
    pub(super) async fn spelled_out(
        &self,
        t: &CreateTable,
        name: &TableName,
        shards: &[ShardId],
    ) -> Result<Option<String>, Stop> {
        let Some(like) = &t.like else { return Ok(None) };
        let (like, model) = self.table(like)?;
        let there = self.shards_of(&model);
        let Some(from) = there
            .first()
            .filter(|_| shards.iter().any(|s| !there.contains(s)))
        else {
            return Ok(None);
        };
        let mut conn = self.connect_strongest(*from).await?;
        let create = schema::exact::definition(&mut conn, &like).await?;
        let definition = shown::like(&create, &like.table, self.worker.flavor.get().mariadb);
        let new = NewTable {
            if_not_exists: t.if_not_exists,
            ..NewTable::default()
        };
        let definition = definition.map(|d| schema::for_mode(&d, self.client.settings.mode));
        Ok(definition.map(|definition| new.text(&name.quoted(), &definition)))
    }
}
