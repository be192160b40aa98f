//! Plans an ALTER TABLE, CREATE INDEX or DROP INDEX that the shards apply to the table itself.
//!
//! A statement that only adds indexes can be taken back. Any other is final once one shard has applied it, so
//! the rows of the others are validated first, while writes are held.

use super::catalog_change::{AlteredTableEntry, CatalogChange};
use super::shard_statement::{
    AppliedEvidence, ClientReply, Inverse, Resend, ShardStatement, TableLocking,
};
use super::write_hold::{WriteHold, related_tables};
use super::{DdlPlanner, JobScope, SchemaPlan, Step};
use catalog::job::Effect;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use router::plan::ddl::alter_method::AlterMethod;
use serde::{Deserialize, Serialize};

/// The time in which the shards begin a change in place, after which they allow writes again.
const START_TIME_MS: u64 = 100;

/// What a validation checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RowValidation {
    /// The shards whose rows could make the statement fail after the first shard has applied it.
    pub shards: Vec<ShardId>,
    /// The statement is tried on a copy of the rows. Otherwise only its foreign keys are checked.
    pub copies_rows: bool,
    /// Rows on different shards may be equal in a unique key.
    pub proves_keys: bool,
}

/// What is known of an ALTER TABLE from its text and from trial runs.
pub(crate) struct TableAlteration<'a> {
    pub table: &'a Table,
    pub entry: AlteredTableEntry,
    /// The statement for consumers of the change stream.
    pub streamed: String,
    pub method: AlterMethod,
    pub lock_wait_s: Option<u64>,
    /// SHOW CREATE TABLE on each shard, if the statement only adds indexes.
    pub definitions: Option<Vec<(ShardId, String)>>,
    pub rows: RowRisks,
    /// The tables to which the statement adds a foreign key.
    pub new_parents: Vec<TableName>,
    /// The columns that become AUTO_INCREMENT.
    pub new_ids: Vec<String>,
    /// The statement adds an AUTO_INCREMENT column.
    pub adds_id: bool,
    /// The index tables whose entries may no longer match their rows.
    pub outdated_indexes: Vec<String>,
    pub sequence: SequenceChange,
    /// What a second execution does on a shard whose definition the first has left unchanged.
    pub resend: Resend,
    /// The table's undo logs stay valid.
    pub keeps_undo_logs: bool,
    /// Neither rows nor their format change.
    pub keeps_rows: bool,
}

/// How rows, present or future, can get in the way of a statement.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RowRisks {
    /// A row may not fit the new definition.
    pub may_not_fit: bool,
    /// A row may lack its parent under a new foreign key.
    pub may_be_orphaned: bool,
    /// Rows on different shards may be equal in a new unique key.
    pub may_collide: bool,
    /// A global index must be built before the statement returns.
    pub needs_index: bool,
    /// Proxies would route new rows, or give them ids, wrongly until they have the new definition.
    pub changes_routing: bool,
}

/// What a statement says about the next AUTO_INCREMENT value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SequenceChange {
    None,
    MayRaise,
    MayLower,
}

impl TableAlteration<'_> {
    fn validation(
        &self,
        planner: DdlPlanner<'_>,
        first: ShardId,
        all: &[ShardId],
    ) -> Option<RowValidation> {
        let rows = self.rows;
        let is_replicated = self.table.placement == Placement::Reference;
        // The first shard's own ALTER TABLE speaks for it, and for the copies that have its engine.
        let needs_check = |shard: &ShardId| {
            let is_native = planner.catalog.shard_has(*shard, Capability::NativeSql);
            *shard != first && !(is_replicated && is_native)
        };
        let shards = Vec::from_iter(all.iter().copied().filter(needs_check));
        let copies_rows = rows.may_not_fit || rows.may_collide;
        let is_needed = (copies_rows || rows.may_be_orphaned) && !shards.is_empty();
        is_needed.then_some(RowValidation {
            shards,
            copies_rows,
            proves_keys: rows.may_collide,
        })
    }
}

/// Groups the shards that have the same definition.
fn group_definitions(definitions: &[(ShardId, String)]) -> Vec<(Vec<ShardId>, String)> {
    let mut groups: Vec<(Vec<ShardId>, String)> = Vec::new();
    for (shard, create) in definitions {
        match groups.iter_mut().find(|(_, known)| known == create) {
            Some((shards, _)) => shards.push(*shard),
            None => groups.push((vec![*shard], create.clone())),
        }
    }
    groups
}

impl DdlPlanner<'_> {
    pub(crate) fn alter_table(self, scope: JobScope, alter: &TableAlteration<'_>) -> SchemaPlan {
        let mut plan = self.empty_plan(scope, Some(&alter.streamed));
        plan.lock_wait_s = alter.lock_wait_s;
        plan.outlasts_client = alter.resend == Resend::Safe;
        let mut statement = self.alter_statement(&plan.scope, alter);
        let is_reversible = statement.inverse.is_some();
        let shards = statement.shards();
        let first = shards
            .first()
            .filter(|_| !is_reversible && !self.is_under_locks);
        let validation = first.and_then(|first| alter.validation(self, *first, &shards));
        let is_essential = shards.len() > 1
            && (validation.is_some() || alter.rows.changes_routing || alter.resend != Resend::Safe);
        self.take_table(&mut plan, alter, is_essential);
        let is_held = !plan.hold.tables.is_empty();
        if is_held && statement.resend == Resend::OnRequest {
            statement.resend = Resend::Safe;
        }
        if shards.len() > 1 {
            let checks = alter.new_ids.iter().cloned().map(Step::CheckIds);
            plan.steps.extend(checks);
        }
        if !is_held && !self.is_under_locks && !alter.outdated_indexes.is_empty() {
            plan.push(Step::DetachIndexes {
                table: alter.table.name.clone(),
                indexes: alter.outdated_indexes.clone(),
            });
        }
        if let Some(after_ms) = self.release_delay(alter.method) {
            plan.push(Step::ReleaseStatements { after_ms });
        }
        if let Some(validation) = validation {
            plan.push(Step::Validate(validation));
            statement.batches = self.first_alone(&plan.scope);
        }
        let definition = &alter.table.definition;
        let replicas_may_differ =
            statement.interleaves_ids && shards.len() > 1 && definition.lacks_primary_key();
        let republishes = replicas_may_differ || alter.adds_id && self.catalog.is_streaming();
        if republishes && definition.lacks_primary_key() && !definition.unique_keys.is_empty() {
            plan.push(Step::SortRows);
        }
        plan.execute(statement);
        if alter.sequence != SequenceChange::None {
            let may_lower = alter.sequence == SequenceChange::MayLower;
            plan.push(Step::AdjustSequence { may_lower });
        }
        if republishes || alter.rows.needs_index && !is_reversible {
            plan.push(Step::Publish);
        }
        if republishes {
            plan.push(Step::RepublishRows);
        }
        if alter.rows.needs_index {
            let before = is_reversible.then(|| alter.table.definition.clone());
            plan.push(Step::BuildIndexes { before });
        }
        plan.finish(CatalogChange::AlteredTable(alter.entry.clone()))
    }

    /// Plans an EXCHANGE PARTITION on several shards with the table `archive`, which must be empty.
    pub(crate) fn archive_partition(
        self,
        scope: JobScope,
        table: &Table,
        archive: TableName,
        sql: &str,
    ) -> SchemaPlan {
        let mut plan = self.empty_plan(scope, Some(sql));
        let objects = plan.scope.objects.clone();
        plan.hold = WriteHold {
            is_essential: true,
            ..WriteHold::of(self.catalog, &objects, &[])
        };
        plan.related = Some(plan.hold.other_tables(self.catalog, &objects));
        plan.push(Step::Drain);
        plan.push(Step::DisableUndoLogs { buffers: true });
        plan.push(Step::CheckEmpty(archive.clone()));
        // If the archive is still empty, so was the partition, and a second exchange changes nothing.
        plan.execute(ShardStatement {
            locks: TableLocking::Briefly,
            evidence: AppliedEvidence::Rows(archive.clone()),
            ..ShardStatement::new(sql, self.first_alone(&plan.scope))
        });
        if table.auto_increment.is_some() {
            plan.push(Step::RaiseSequence(archive));
        }
        plan.finish_with(Effect::Nothing)
    }

    fn alter_statement(self, scope: &JobScope, alter: &TableAlteration<'_>) -> ShardStatement {
        let definitions = alter
            .definitions
            .as_deref()
            .filter(|_| !self.is_under_locks);
        let inverse = definitions.map(|each| Inverse::RestoreIndexes(group_definitions(each)));
        let has_foreign_keys = !alter.table.definition.foreign_keys.is_empty()
            || !related_tables(self.catalog, alter.table).is_empty();
        // A trial run cannot show what foreign keys forbid.
        let is_known_valid = alter.method.is_parallel() && !has_foreign_keys;
        let batches = if inverse.is_some() || is_known_valid {
            self.in_parallel(&scope.shards)
        } else {
            self.first_alone(scope)
        };
        ShardStatement {
            locks: TableLocking::Briefly,
            evidence: AppliedEvidence::Definition(alter.table.name.clone()),
            resend: alter.resend,
            inverse,
            interleaves_ids: alter.adds_id && alter.table.sharding().is_some(),
            reply: match alter.table.placement {
                Placement::Reference => ClientReply::First,
                _ => ClientReply::Sum,
            },
            ..ShardStatement::new(&alter.entry.sql, batches)
        }
    }

    /// Adds the steps after which no transaction uses the table, and none can be undone.
    fn take_table(self, plan: &mut SchemaPlan, alter: &TableAlteration<'_>, must_hold: bool) {
        let objects = plan.scope.objects.clone();
        let holds_for_stream = self.catalog.is_streaming() && !alter.keeps_rows;
        if holds_for_stream || must_hold && !self.is_under_locks {
            plan.hold = WriteHold {
                is_essential: must_hold,
                ..WriteHold::of(self.catalog, &objects, &alter.new_parents)
            };
        }
        if self.is_under_locks {
            return plan.push(Step::DisableUndoLogs { buffers: false });
        }
        plan.related = Some(if plan.hold.tables.is_empty() {
            related_tables(self.catalog, alter.table)
        } else {
            plan.hold.other_tables(self.catalog, &objects)
        });
        plan.push(Step::Drain);
        // An undo could bring back a row that no validation has seen.
        if !alter.keeps_undo_logs || must_hold {
            plan.push(Step::DisableUndoLogs { buffers: true });
        }
    }

    /// Returns how long statements stay buffered; `None` if they do until the job ends.
    fn release_delay(self, method: AlterMethod) -> Option<u64> {
        match method {
            _ if self.is_under_locks => None,
            AlterMethod::Instant | AlterMethod::Small => None,
            AlterMethod::InPlace => Some(START_TIME_MS),
            AlterMethod::Direct | AlterMethod::Rebuild => {
                Some(self.catalog.integer_setting("online_ddl_pause_ms_max"))
            }
        }
    }
}
