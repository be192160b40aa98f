//! Checks of UPDATE and DELETE: which tables and columns they change, and whether they can run on several
//! shards.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockKind};
use crate::analyze::instance::{HasColumn, TableInstance};
use crate::analyze::scope::parts;
use crate::parse::statement_flags::StatementFlags;
use catalog::{Placement, SameName};
use errors::{Obstacle, WriteError};
use sqlparser::ast::{
    Assignment, AssignmentTarget, Delete, Expr, FromTable, Ident, TableFactor, Update,
};

/// The name of an assigned column.
fn assigned(assignment: &Assignment) -> Option<String> {
    let AssignmentTarget::ColumnName(name) = &assignment.target else {
        return None;
    };
    Some(parts(name)?.last()?.value.clone())
}

/// True for a no-op assignment such as `id = id`, which ORMs generate when they set every column.
fn changes_nothing(assignment: &Assignment, update: &Update) -> bool {
    let AssignmentTarget::ColumnName(name) = &assignment.target else {
        return false;
    };
    let value = match &assignment.value {
        Expr::Identifier(name) => std::slice::from_ref(name),
        Expr::CompoundIdentifier(parts) => parts,
        _ => return false,
    };
    let target = parts(name).unwrap_or_default();
    // With USING, a less qualified name may refer to another table's column.
    let is_alone = update.table.joins.is_empty()
        && update.from.is_none()
        && matches!(update.table.relation, TableFactor::Table { .. });
    if target.len() != value.len() && !is_alone {
        return false;
    }
    let mut pairs = target.iter().rev().zip(value.iter().rev());
    let is_named = pairs.next().is_some_and(|(column, name)| {
        // Unquoted, a column name can mean something else: DEFAULT, CURRENT_ROLE, @a.
        let needs_quotes =
            column.quote_style.is_some() || target.len() > 1 && may_be_word(&name.value);
        let is_word = value.len() == 1 && name.quote_style.is_none() && needs_quotes;
        column.value.is_name(&name.value) && !is_word
    });
    is_named && pairs.all(|(a, b)| a.value == b.value)
}

/// True for reserved words that denote values. After a dot they name a column even without quotes.
fn may_be_word(name: &str) -> bool {
    const BEGINS: [&str; 3] = ["CURRENT_", "UTC_", "LOCALTIME"];
    const WORDS: [&str; 7] = [
        "DEFAULT", "IGNORE", "NULL", "TRUE", "FALSE", "SYSDATE", "ROWNUM",
    ];
    let name = name.to_ascii_uppercase();
    BEGINS.iter().any(|b| name.starts_with(b)) || WORDS.contains(&&*name)
}

/// The names of the columns whose values an UPDATE may change.
pub(crate) fn changed_columns(u: &Update) -> Vec<String> {
    let changes = u.assignments.iter().filter(|a| !changes_nothing(a, u));
    changes.filter_map(assigned).collect()
}

/// True for an UPDATE that may change a sharding key, so that rows may have to move between shards.
pub(crate) fn updates_key(analysis: &Analysis<'_>) -> bool {
    let Some(BlockKind::Update(u)) = analysis.blocks.first().map(|b| b.kind) else {
        return false;
    };
    let is_key = |column: &str| {
        let mut instances = analysis.instances.iter().filter(|i| i.depth == 0);
        instances.any(|i| i.sharding().is_some_and(|s| s.key_index(column).is_some()))
    };
    changed_columns(u).iter().any(|c| is_key(c))
}

/// Validates an UPDATE or DELETE and records obstacles to running it on several shards.
pub(crate) fn check_change(analysis: &mut Analysis<'_>) -> Result<(), Refusal> {
    let block = &analysis.blocks[0];
    let (verb, has_join) = match block.kind {
        BlockKind::Update(u) if u.assignments.iter().any(|a| assigned(a).is_none()) => {
            return Err(WriteError::TupleAssignment.into());
        }
        BlockKind::Update(u) => ("UPDATE", !u.table.joins.is_empty() || u.from.is_some()),
        _ => ("DELETE", is_multi_table_delete(analysis)),
    };
    for (is_present, what) in [
        (has_join, "multiple tables"),
        (!block.order_by.is_empty(), "ORDER BY"),
        (block.limit.is_some(), "LIMIT"),
        (!block.items.is_empty(), "RETURNING"),
        (analysis.instances.len() > 1, "a subquery or a join"),
    ] {
        if is_present {
            analysis.record_obstacle(Obstacle::WriteWith { verb, what });
        }
    }
    analysis.check_calls();
    Ok(())
}

fn is_joined(delete: &Delete) -> bool {
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    !delete.tables.is_empty()
        || delete.using.is_some()
        || from.len() != 1
        || from.iter().any(|t| !t.joins.is_empty())
}

/// True for a DELETE in multi-table syntax.
pub(crate) fn is_multi_table_delete(analysis: &Analysis<'_>) -> bool {
    matches!(analysis.blocks.first().map(|b| b.kind), Some(BlockKind::Delete(d)) if is_joined(d))
}

/// Checks that a write to a reference table has the same effect on every shard.
pub(crate) fn check_reference_write(
    analysis: &Analysis<'_>,
    flags: StatementFlags,
) -> Result<(), Refusal> {
    if analysis.any_placement(|p| !matches!(p, Placement::Reference)) {
        return Err(WriteError::ReferenceSources.into());
    }
    if let Some(c) = analysis.calls.iter().find(|c| c.function.is_none()) {
        let function = c.name.clone();
        return Err(WriteError::ReferenceFunction { function }.into());
    }
    if flags.non_deterministic || flags.skips_locked || analysis.obstacle.is_some() {
        return Err(WriteError::NondeterministicReferenceWrite.into());
    }
    Ok(())
}

/// False if an UPDATE or DELETE only reads the given table of its block.
pub(crate) fn may_change(block: &Block<'_>, instance: &TableInstance) -> bool {
    let is_named = |parts: &[&Ident]| {
        let name = parts.last().map(|i| i.value.as_str());
        name.is_some_and(|n| n.is_name(&instance.alias))
    };
    match block.kind {
        BlockKind::Update(_) => block.assignments.iter().any(|a| match a.column.as_slice() {
            [column] => instance.has_column(&column.value) != HasColumn::No,
            [table @ .., _] => is_named(table),
            [] => true,
        }),
        BlockKind::Delete(Delete {
            tables,
            using,
            from,
            ..
        }) => {
            if using.is_some() || tables.is_empty() && block.instances.len() > 1 {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                return from.iter().any(|t| {
                    let name = match &t.relation {
                        TableFactor::Table { name, .. } => name,
                        _ => return true,
                    };
                    parts(name).is_none_or(|p| is_named(&p))
                });
            }
            let names = || tables.iter().map(parts);
            tables.is_empty() || names().any(|p| p.is_none_or(|p| is_named(&p)))
        }
        BlockKind::Select(_) => true,
    }
}

/// The table instances whose rows an UPDATE or DELETE may change; `None` if uncertain.
pub(crate) fn changed_instances<'s>(analysis: &'s Analysis<'_>) -> Option<Vec<&'s TableInstance>> {
    let block = analysis.blocks.first().filter(|_| analysis.is_understood)?;
    let own = block.instances.iter().map(|i| &analysis.instances[*i]);
    let changed = Vec::from_iter(own.filter(|i| i.table().is_some() && may_change(block, i)));
    let is_known = |column: &Ident| {
        changed
            .iter()
            .any(|i| i.has_column(&column.value) != HasColumn::No)
    };
    let mut columns = block.assignments.iter().map(|a| a.column.last());
    let is_certain = !matches!(block.kind, BlockKind::Select(_))
        && !changed.is_empty()
        && columns.all(|c| c.is_some_and(|c| is_known(c)));
    is_certain.then_some(changed)
}
