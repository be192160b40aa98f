//! Creates stored functions that use no tables on every shard, so that a statement can call them wherever its
//! rows are. Procedures without tables are treated alike, because such functions may call them.

use crate::ddl::job::shard_execution::CancelOn;
use crate::ddl::{DdlExecutor, DefinerMode};
use crate::exec::Run;
use crate::session::ExecError;
use catalog::routine::RoutineKind;
use catalog::{Capability, ShardId};
use errors::number::ER_SP_DOES_NOT_EXIST;
use futures_util::future::join_all;
use router::analyze::program::Program;
use router::parse::tokens::is_word;
use router::plan::ddl::text::SchemaObject;
use shard::ShardError;
use sql::ObjectName;

/// The operation that a statement performs on a routine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoutineOperation {
    /// Plain CREATE: the name is not in use.
    Create,
    /// CREATE OR REPLACE, or CREATE ... IF NOT EXISTS.
    CreateOrReplace,
    /// ALTER or DROP.
    AlterOrDrop,
}

/// Returns the operation and whether it targets a FUNCTION or a PROCEDURE; `None` for other objects.
fn verb(run: Run<'_>) -> Option<(RoutineOperation, SchemaObject)> {
    let tokens = &run.lexed.tokens;
    let is = |i: usize, w: &[u8]| tokens.get(i).is_some_and(|t| is_word(run.text, *t, w));
    let (routine, kind) = Program::new(run.text, tokens).routine_kind()?;
    let routine = match routine {
        RoutineKind::Function => SchemaObject::Function,
        RoutineKind::Procedure => SchemaObject::Procedure,
    };
    let verb = if !is(0, b"CREATE") {
        RoutineOperation::AlterOrDrop
    } else if is(1, b"OR") || is(kind + 1, b"IF") {
        RoutineOperation::CreateOrReplace
    } else {
        RoutineOperation::Create
    };
    Some((verb, routine))
}

impl DdlExecutor<'_> {
    /// Repeats on the other shards a routine statement that ran on the default shard. A routine that uses
    /// tables stays on that shard only, so any earlier routine of its name is dropped from the others.
    pub(crate) async fn on_other_shards(
        &mut self,
        name: &ObjectName,
        default_shard: ShardId,
        uses_tables: bool,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let Some((verb, kind)) = verb(run) else {
            return Ok(());
        };
        let database = name.database.as_deref().or(self.client.database.name());
        let database = database.map(str::to_string);
        let name = name.name.clone();
        let drop = kind.drop_if_exists(&ObjectName { database, name }.quoted());
        let mut shards = self.worker.catalog().shards_with(Capability::StoredObjects);
        shards.retain(|s| *s != default_shard);
        if uses_tables && verb != RoutineOperation::AlterOrDrop {
            return Ok(self.drop_routine_on(&shards, &drop).await?);
        }
        let defined = match self.management_login(default_shard) {
            Some(_) => self.with_definer(run)?,
            None => None,
        };
        self.definer_mode = match defined {
            Some(_) => DefinerMode::Stored,
            None => DefinerMode::NoDefiner,
        };
        let sql = defined.as_ref().map_or(run.text, |(_, text)| text);
        let sql = String::from_utf8_lossy(sql).into_owned();
        let apply = async |shard: ShardId| -> Result<ShardId, ExecError> {
            if let Some((definer, _)) = &defined {
                self.ensure_definer(definer, shard).await?;
            }
            self.routine_on(shard, verb, &sql, &drop).await?;
            Ok(shard)
        };
        let results = join_all(shards.iter().map(|shard| apply(*shard))).await;
        if verb == RoutineOperation::Create && results.iter().any(Result::is_err) {
            // If only some shards had the function, results would depend on where the rows are.
            let done = Vec::from_iter(results.iter().flatten().copied().chain([default_shard]));
            if let Err(error) = self.drop_routine_on(&done, &drop).await {
                tracing::warn!(%error, drop, "cannot drop a routine that exists on some shards only");
            }
        }
        results
            .into_iter()
            .find_map(Result::err)
            .map_or(Ok(()), Err)
    }

    async fn drop_routine_on(&self, shards: &[ShardId], drop: &str) -> Result<(), ShardError> {
        let drops = shards
            .iter()
            .map(|shard| self.run_routine_sql(*shard, drop));
        join_all(drops).await.into_iter().collect()
    }

    async fn run_routine_sql(&self, shard: ShardId, sql: &str) -> Result<(), ShardError> {
        let login = self.dedicated_login(shard)?;
        self.run_as(&login, sql, CancelOn::Kill).await.map(drop)
    }

    async fn routine_on(
        &self,
        shard: ShardId,
        verb: RoutineOperation,
        sql: &str,
        drop: &str,
    ) -> Result<(), ShardError> {
        if verb == RoutineOperation::Create {
            self.run_routine_sql(shard, drop).await?;
        }
        match self.run_routine_sql(shard, sql).await {
            Err(ShardError::Server { err, .. })
                // The routine exists on one shard only.
                if verb == RoutineOperation::AlterOrDrop && err.code == ER_SP_DOES_NOT_EXIST =>
            {
                Ok(())
            }
            other => other,
        }
    }
}
