//! MODIFY of a column of the sharding key: a server says what the column would be, and that must leave every
//! row where it is.

use super::Change;
use crate::exec::Run;
use crate::session::Stop;
use crate::session::waiting::unless_ended;
use catalog::{KeyColumn, KeyType, ShardId, Table};
use errors::DdlError;
use router::plan::ddl::alter::check_unused;
use router::traits::is_word;
use shard::verbs::rehearsal::ShownColumn;
use shard::{ServerConn, ShardError};
use sql::TokenRange;
use sql::ddl::AlterAction;
use sql::splice::excerpt;

impl Change<'_> {
    /// Refuses actions after which a key would be stored, or compared, otherwise than it was placed.
    pub(super) async fn check_key_columns(
        &self,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let Some(sharding) = table.sharding() else {
            return Ok(());
        };
        let refusal = |key: &KeyColumn| {
            let (table, column) = (table.name.to_string(), key.name.clone());
            Stop::from(DdlError::KeyColumn { table, column })
        };
        let has = |word: &[u8]| run.lexed.tokens.iter().any(|t| is_word(run.text, *t, word));
        for action in actions {
            match action {
                // It makes 0 of NULL where that is no error.
                AlterAction::UniqueKey(_)
                    if has(b"PRIMARY") && (self.client.settings.mode.lenient || has(b"IGNORE")) =>
                {
                    let may_be_null = |k: &&KeyColumn| {
                        table.definition.column(&k.name).is_some_and(|c| c.nullable)
                    };
                    if let Some(key) = sharding.key.iter().find(may_be_null) {
                        return Err(refusal(key));
                    }
                }
                AlterAction::Redefined { column, tokens } => {
                    let Some(key) = sharding.key_index(column).map(|n| &sharding.key[n]) else {
                        continue;
                    };
                    let may_count = matches!(key.kind, KeyType::Integer { .. });
                    let asked = self.redefined((table, &key.name, may_count), *tokens, run);
                    let (old, new) = asked.await?.ok_or_else(|| refusal(key))?;
                    let kind =
                        schema::key::redefined(key, &old, &new).ok_or_else(|| refusal(key))?;
                    if kind != key.kind {
                        // They pass keys on between columns of one type.
                        check_unused(&self.worker.catalog(), &table.name, &[])?;
                        if !table.definition.triggers.is_empty() {
                            return Err(refusal(key));
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// A column as it is, and as the action with these tokens would make it, which may be AUTO_INCREMENT if
    /// the flag says so. `None` where no server can be asked.
    pub(super) async fn redefined(
        &self,
        column: (&Table, &str, bool),
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<Option<(ShownColumn, ShownColumn)>, Stop> {
        let shards = column.0.sharding().map_or(&[][..], |s| s.shards());
        // The session's own locks would be waited for.
        let Some(&shard) = shards.first().filter(|_| !self.is_under_locks()) else {
            return Ok(None);
        };
        let asked = self.redefined_on(shard, column, tokens, run);
        Ok(Some(
            unless_ended(&self.worker, self.io, &self.client.info, asked).await??,
        ))
    }

    async fn redefined_on(
        &self,
        shard: ShardId,
        column: (&Table, &str, bool),
        tokens: TokenRange,
        run: Run<'_>,
    ) -> Result<(ShownColumn, ShownColumn), ShardError> {
        // The client's own text runs with its user's rights alone.
        let login = match self.login_of_change(shard) {
            Some(login) => login?,
            None => self.worker.pool(shard)?.login.clone(),
        };
        let fresh = self.worker.fresh.clone();
        let mut conn = ServerConn::connect(&login, self.client.class, fresh, 1).await?;
        let action = excerpt(run.text, &run.lexed.tokens, tokens);
        let session = (
            &self.client.settings.plain,
            self.client.database.on_servers(),
        );
        conn.redefined_column(column, &String::from_utf8_lossy(&action), session)
            .await
    }
}
