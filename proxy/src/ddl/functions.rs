//! Stored functions without tables are on every shard: any statement can call them where its rows are. So are
//! such procedures, for the functions that call them.

use super::on_shard::Ends;
use super::{Change, Defines};
use crate::exec::Run;
use crate::session::Stop;
use catalog::ShardId;
use router::plan::ddl::text::SchemaObject;
use router::traits::is_word;
use shard::ShardError;
use sql::ObjectName;

/// ER_SP_DOES_NOT_EXIST: an earlier version made it on one shard only.
const MISSING: u16 = 1305;

/// What a statement does to a routine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    /// CREATE, of a name that nobody has.
    Create,
    /// CREATE OR REPLACE, or IF NOT EXISTS.
    Put,
    /// ALTER or DROP.
    Change,
}

/// With FUNCTION or PROCEDURE; `None` if the statement is about something else.
fn verb(run: Run<'_>) -> Option<(Verb, SchemaObject)> {
    let tokens = &run.lexed.tokens;
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(run.text, *t, w));
    let kinds: [&[u8]; 6] = [
        b"PROCEDURE",
        b"FUNCTION",
        b"TRIGGER",
        b"EVENT",
        b"SEQUENCE",
        b"PACKAGE",
    ];
    let kind = (0..tokens.len()).find(|i| kinds.iter().any(|k| is(*i, k)))?;
    let routine = [SchemaObject::Function, SchemaObject::Procedure]
        .into_iter()
        .find(|k| is(kind, k.word().as_bytes()))?;
    let verb = match is(0, b"CREATE") {
        true if is(1, b"OR") || is(kind + 1, b"IF") => Verb::Put,
        true => Verb::Create,
        false => Verb::Change,
    };
    Some((verb, routine))
}

impl Change<'_> {
    /// Does on the other shards what was done to a routine on its database's own. One that uses tables is
    /// there alone: the others must not keep an earlier one of its name.
    pub(super) async fn on_other_shards(
        &mut self,
        name: &ObjectName,
        (home, uses_tables): (ShardId, bool),
        run: Run<'_>,
    ) -> Result<(), Stop> {
        let Some((verb, kind)) = verb(run) else {
            return Ok(());
        };
        let database = name.database.as_deref().or(self.client.database.name());
        let (database, name) = (database.map(str::to_string), name.name.clone());
        let drop = kind.drop_if_exists(&ObjectName { database, name }.quoted());
        let mut shards = self.worker.catalog().shard_ids();
        shards.retain(|s| *s != home);
        if uses_tables && verb != Verb::Change {
            for shard in shards {
                self.run_on(shard, &drop, Ends::WithKill).await?;
            }
            return Ok(());
        }
        let defined = match self.manager_of(home) {
            Some(_) => self.with_definer(run)?,
            None => None,
        };
        self.defines = match defined {
            Some(_) => Defines::Stored,
            None => Defines::Nothing,
        };
        let sql = defined.as_ref().map_or(run.text, |(_, text)| text);
        let sql = String::from_utf8_lossy(sql).into_owned();
        let mut done = vec![home];
        for shard in shards {
            let ready = match &defined {
                Some((definer, _)) => self.let_define(definer, shard).await,
                None => Ok(()),
            };
            let made = match ready {
                Ok(()) => self
                    .routine_on(shard, verb, &sql, &drop)
                    .await
                    .map_err(Stop::from),
                Err(e) => Err(e),
            };
            if let Err(e) = made {
                // A function that only some shards have would answer by where its rows are.
                for shard in done.into_iter().filter(|_| verb == Verb::Create) {
                    if let Err(error) = self.run_on(shard, &drop, Ends::WithKill).await {
                        tracing::warn!(%error, drop, "a routine stays on some shards only");
                    }
                }
                return Err(e);
            }
            done.push(shard);
        }
        Ok(())
    }

    async fn routine_on(
        &mut self,
        shard: ShardId,
        verb: Verb,
        sql: &str,
        drop: &str,
    ) -> Result<(), ShardError> {
        if verb == Verb::Create {
            self.run_on(shard, drop, Ends::WithKill).await?;
        }
        match self.run_on(shard, sql, Ends::WithKill).await {
            Err(ShardError::Server { err, .. }) if verb == Verb::Change && err.code == MISSING => {
                Ok(())
            }
            other => other.map(|_| ()),
        }
    }
}
