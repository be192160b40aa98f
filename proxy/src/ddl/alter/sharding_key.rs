//! Finds out whether an ALTER TABLE leaves every row on its shard. A server derives the new definition of a
//! sharding key column.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::{KeyColumn, KeyType, ShardId, Table};
use router::parse::tokens::is_word;
use router::plan::ddl::alter::{check_not_used_by_triggers, replaces_key_column};
use schema::key::altered_key_type;
use shard::commands::ddl_validation::{RedefinedColumn, ShownColumn};
use shard::{ServerConn, ShardError};
use sql::TokenRange;
use sql::ddl::AlterAction;
use sql::splice::excerpt;

impl DdlExecutor<'_> {
    /// Returns true if the statement changes how sharding key values are stored or compared.
    pub(crate) async fn changes_sharding_key(
        &self,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<bool, ExecError> {
        let Some(sharding) = table.sharding() else {
            return Ok(false);
        };
        if replaces_key_column(table, actions) {
            return Ok(true);
        }
        let has = |word: &[u8]| run.lexed.tokens.iter().any(|t| is_word(run.text, *t, word));
        for action in actions {
            match action {
                // Adding a primary key converts NULL to 0 in non-strict mode or with IGNORE.
                AlterAction::UniqueKey(_)
                    if has(b"PRIMARY")
                        && (self.client.settings.mode.non_strict || has(b"IGNORE")) =>
                {
                    let may_be_null = |k: &KeyColumn| {
                        table.definition.column(&k.name).is_some_and(|c| c.nullable)
                    };
                    if sharding.key.iter().any(may_be_null) {
                        return Ok(true);
                    }
                }
                AlterAction::Redefined { column, tokens } => {
                    let Some(key) = sharding.key_index(column).map(|n| &sharding.key[n]) else {
                        continue;
                    };
                    let column = RedefinedColumn {
                        table,
                        name: &key.name,
                        allows_auto_increment: matches!(key.kind, KeyType::Integer { .. }),
                    };
                    let query = self.redefined(column, *tokens, run);
                    let kind = query
                        .await?
                        .and_then(|(old, new)| altered_key_type(key, &old, &new));
                    if kind.as_ref() == Some(&key.kind) {
                        continue;
                    }
                    // Triggers copy key values between columns, which must have the same type.
                    check_not_used_by_triggers(&self.worker.catalog(), &table.name, &[])?;
                    if kind.is_none() || !table.definition.triggers.is_empty() {
                        return Ok(true);
                    }
                }
                _ => {}
            }
        }
        Ok(false)
    }

    /// Returns a column's definition before and after the ALTER action in `tokens`. Returns `None` if no
    /// server can be queried.
    pub(crate) async fn redefined(
        &self,
        column: RedefinedColumn<'_>,
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<Option<(ShownColumn, ShownColumn)>, ExecError> {
        let shards = column.table.sharding().map_or(&[][..], |s| s.shards());
        // This would wait for the session's own locks.
        let Some(&shard) = shards.first().filter(|_| !self.is_under_locks()) else {
            return Ok(None);
        };
        let query = self.redefined_on(shard, column, tokens, run);
        Ok(Some(self.cancellable(query).await??))
    }

    async fn redefined_on(
        &self,
        shard: ShardId,
        column: RedefinedColumn<'_>,
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<(ShownColumn, ShownColumn), ShardError> {
        // SQL from the client runs only with the user's own privileges.
        let login = self.dedicated_login(shard)?;
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(&login, self.client.class, fresh, 1).await?;
        let action = excerpt(run.text, &run.lexed.tokens, tokens);
        let settings = &self.client.settings.plain;
        let database = self.client.database.on_servers();
        conn.redefined_column(
            column,
            &String::from_utf8_lossy(&action),
            settings,
            database,
        )
        .await
    }
}
