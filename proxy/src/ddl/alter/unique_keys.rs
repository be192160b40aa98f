//! Makes sure that an altered table's unique keys hold across shards. A statement that is known to break one
//! is refused; otherwise the job verifies the keys afterwards, and takes the statement back if one fails.

use crate::ddl::DdlExecutor;
use crate::ddl::global_index::build::{KeyFailure, unsupported_key};
use crate::ddl::job::progress::ActiveJob;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::DdlPhase;
use catalog::{JobKind, SameName, ShardId, Table, TableName};
use errors::number::{
    ER_PARSE_ERROR, ER_UNKNOWN_CHARACTER_SET, ER_UNKNOWN_COLLATION, ER_UNKNOWN_DATA_TYPE,
};
use schema::global_index::alter::{Alteration, added_keys, unenforceable_keys};
use shard::commands::ddl_validation::RedefinedColumn;
use sql::ddl::AlterAction;

/// Codes for a syntax error and an unknown character set, collation or type.
const MALFORMED_CODES: [u16; 4] = [
    ER_PARSE_ERROR,
    ER_UNKNOWN_CHARACTER_SET,
    ER_UNKNOWN_COLLATION,
    ER_UNKNOWN_DATA_TYPE,
];

impl DdlExecutor<'_> {
    pub(super) fn alteration<'a>(
        &self,
        actions: &'a [AlterAction],
        run: Run<'a>,
    ) -> Alteration<'a> {
        let statement = run.cursor(self.client);
        Alteration { actions, statement }
    }

    /// Returns true if the statement has a job on the table that all shards have already applied.
    pub(crate) fn resumes_index_build(&self, name: &TableName, run: Run<'_>) -> bool {
        let catalog = self.worker.catalog();
        let mut jobs = catalog.jobs.values().filter(|job| job.works_on(name));
        jobs.any(|job| match &job.kind {
            JobKind::Ddl(ddl) => !ddl.phase.is_applying() && ddl.statement.as_bytes() == run.text,
            _ => false,
        })
    }

    /// Refuses a statement that is certain to leave a unique key that cannot be enforced.
    pub(super) async fn check_unique_keys(
        &self,
        table: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let change = self.alteration(actions, run);
        let keys = change.predict(table, &[]);
        let mut redefined = Vec::new();
        for action in actions {
            if let AlterAction::Redefined { column, tokens } = action
                && keys
                    .indexed_keys()
                    .any(|key| key.parts().any(|part| column.is_name(part.name)))
            {
                let target = RedefinedColumn {
                    table,
                    name: column,
                    allows_auto_increment: change.makes_id(column),
                };
                match self.redefined(target, *tokens, run).await {
                    Ok(found) => redefined.extend(found.map(|(_, new)| (column.as_str(), new))),
                    // The action may be valid only on the real table.
                    Err(ExecError::Server(err)) if !MALFORMED_CODES.contains(&err.code) => {}
                    Err(stop) => return Err(stop),
                }
            }
        }
        let before = table.without_indexes(|index| change.outdates(table, &index.columns));
        let after = change.predict(&before, &redefined);
        let mut failures = unenforceable_keys(&self.worker.catalog(), &before, &after);
        failures
            .pop()
            .map_or(Ok(()), |(_, why)| Err(unsupported_key(table, why)))
    }

    /// Finishes an ALTER TABLE that all shards have applied. `old` is the table in the catalog, and `before`
    /// its former definition on each shard, if the statement can be reverted.
    pub(super) async fn finish_alter(
        &mut self,
        job: &mut ActiveJob,
        old: &Table,
        before: &[(ShardId, String)],
        change: Alteration<'_>,
    ) -> Result<(), ExecError> {
        let renamed = change.with_new_names(old);
        let mut new = self.altered_entry(&renamed).await?;
        change.reopen_indexes(&mut new);
        let obstacles = unenforceable_keys(&self.worker.catalog(), &renamed, &new);
        let failure = match obstacles.first() {
            Some((_, why)) => KeyFailure {
                error: unsupported_key(&new, why.clone()),
                keys: obstacles.into_iter().map(|(key, _)| key).collect(),
            },
            None if !change.needs_verification(old, &new) => {
                return self.finish_indexed(job, &new).await;
            }
            None => {
                let added_keys = added_keys(&old.definition, &new.definition);
                let phase = DdlPhase::Indexing { added_keys };
                let Some(failure) = self.build_indexes(job, &mut new, &phase).await? else {
                    let is_new = |name: &str| old.indexed_keys().all(|key| key.name != name);
                    self.note_index_costs(&new, is_new);
                    return self.finish_indexed(job, &new).await;
                };
                failure
            }
        };
        let Some(reverts) = self.plan_reverts(job, &old.name, before).await else {
            return self.complete_indexes(job, new, failure.into_phase()).await;
        };
        // Writers must stop using the new keys before the shards lose them.
        let mut restored = old.clone();
        let options = std::sync::Arc::make_mut(&mut restored.options);
        options
            .global_indexes
            .clone_from(&new.options.global_indexes);
        let restored = self.worker.catalog().without_outdated_options(restored);
        self.publish(job, &DdlPhase::Applying, &restored, &[])
            .await?;
        self.disable_undo_logs(job).await?;
        let partial = self.run_reverts(job, &old.name, before, reverts).await?;
        Err(partial.unwrap_or(failure.error))
    }
}
