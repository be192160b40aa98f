//! Warns of a table that mode `compensating` restricts, before a transaction meets the refusal.

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::exec::Run;
use catalog::{ShardId, TableName};
use sql::ddl::Ddl;
use txn::TransactionMode;
use txn::restricted_tables::{announcement, is_candidate, logging_shard};
use txn::undo::{policy, setup};

/// Keywords with which a table can get system versioning or a period, which the catalog does not record.
const TEMPORAL_KEYWORDS: [&str; 3] = ["VERSIONING", "PERIOD", "LIKE"];

impl DdlExecutor<'_> {
    /// Adds a warning if the table that `ddl` has created or altered is restricted.
    pub(crate) async fn warn_if_restricted(&mut self, ddl: &Ddl, run: Run<'_>) {
        if let Some(text) = self.restriction_warning(ddl, run).await {
            self.notes.add_warning(text);
        }
    }

    async fn restriction_warning(&self, ddl: &Ddl, run: Run<'_>) -> Option<String> {
        let target = match ddl {
            Ddl::CreateTable(create) => &create.table,
            Ddl::AlterTable { table, .. } | Ddl::CreateIndex { table, .. } => table,
            _ => return None,
        };
        let (name, table) = self.table(target).ok()?;
        let catalog = self.worker.catalog();
        if self.client.transaction_mode(&self.worker) != TransactionMode::Compensating
            || catalog.shards.len() < 2
            || !self.client.ddl.changed.contains(&name)
        {
            return None;
        }
        let shard = logging_shard(&catalog, &table)?;
        let cursor = run.cursor(self.client);
        let has_word = |word: &str| (0..cursor.rest().len()).any(|at| cursor.is_word_at(at, word));
        let may_be_temporal = TEMPORAL_KEYWORDS.into_iter().any(has_word);
        let mut why = policy::restriction(&catalog, &table);
        if may_be_temporal || is_candidate(&table) {
            why = self.restriction_on(shard, &name).await.or(why);
        }
        let text = announcement(&name, &why?);
        Some(format!("In transaction mode compensating, {text}"))
    }

    /// The schema change is complete, so a failure only costs the warning; `inspect` still lists the table.
    async fn restriction_on(&self, shard: ShardId, table: &TableName) -> Option<String> {
        let ask = async {
            let mut conn = self.connect_for_definitions(shard).await.ok()?;
            setup::restriction(&mut conn, table).await.ok()?
        };
        tokio::time::timeout(DDL_TIMEOUT, ask).await.ok()?
    }
}
