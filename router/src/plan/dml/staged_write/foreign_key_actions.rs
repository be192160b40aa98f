//! Refuses a staged DELETE that could observe its own foreign key actions. A server deletes row by row, so
//! the conditions for later rows see the effects of earlier cascades; temporary tables have no foreign keys.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block};
use crate::analyze::instance::TableInstanceId;
use crate::plan::Planner;
use catalog::definition::{Action, ForeignKey};
use catalog::{SameName, Table};
use errors::ReadError;
use sql::ident::name_of;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

impl Planner<'_> {
    pub(super) fn check_foreign_key_actions(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &[Arc<Table>],
        why: &str,
    ) -> Result<(), Refusal> {
        let in_subquery = |analysis: &Analysis<'_>| {
            let mut blocks = analysis.blocks.iter();
            blocks.any(|block| {
                targets
                    .iter()
                    .any(|t| reads_children_of_other_rows(analysis, block, t))
            })
        };
        if self.deletes()
            && (targets
                .iter()
                .any(|t| self.names_self_referencing_column(t))
                || analysis.is_some_and(in_subquery))
        {
            let block = "it reads data that foreign key actions change during the DELETE; SELECT the keys \
                first, then DELETE by key";
            let why = why.to_string();
            let block = block.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(())
    }

    /// True if the statement names a column that a self-referencing foreign key sets when a row is deleted.
    fn names_self_referencing_column(self, table: &Table) -> bool {
        let keys = keys_with_delete_action(table, table).filter(|k| k.on_delete != Action::Cascade);
        let updated_columns: Vec<&String> = keys.flat_map(|k| &k.columns).collect();
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        !updated_columns.is_empty()
            && names.any(|name| updated_columns.iter().any(|c| c.is_name(&name)))
    }
}

/// The foreign keys that update or delete rows of `child` when rows of `parent` are deleted.
fn keys_with_delete_action<'t>(
    child: &'t Table,
    parent: &'t Table,
) -> impl Iterator<Item = &'t ForeignKey> {
    let keys = child.definition.foreign_keys.iter();
    keys.filter(|k| k.table == parent.name && k.on_delete != Action::Restrict)
}

/// True for a subquery correlated with `parent` that may read the child rows of a different parent row.
fn reads_children_of_other_rows(
    analysis: &Analysis<'_>,
    block: &Block<'_>,
    parent: &Table,
) -> bool {
    let is_parent = |instance: TableInstanceId| {
        analysis.instances[instance]
            .table()
            .is_some_and(|t| t.id == parent.id)
    };
    let outer = block.query.map_or(&[][..], |q| &analysis.queries[q].outer);
    if !outer.iter().any(|instance| is_parent(*instance)) {
        return false;
    }
    block.instances.iter().any(|&instance| {
        // If the target table itself is read again, that happens before any row is deleted.
        let table = analysis.instances[instance].table();
        let Some(child) = table.filter(|table| table.id != parent.id) else {
            return false;
        };
        let keys: Vec<_> = keys_with_delete_action(child, parent).collect();
        let is_correlated = keys
            .iter()
            .any(|key| is_correlated_by(block, instance, outer, key));
        !keys.is_empty() && !is_correlated
    })
}

/// True if `block` equates each column of `key` in `child` with the referenced column of an `outer` table.
fn is_correlated_by(
    block: &Block<'_>,
    child: TableInstanceId,
    outer: &[TableInstanceId],
    key: &ForeignKey,
) -> bool {
    let mut column_pairs = key.columns.iter().zip(&key.referred);
    column_pairs.all(|(column, referenced)| {
        let mut equalities = block.expressions().into_iter().filter_map(equated_columns);
        equalities.any(|mut sides| {
            sides.sort_by_key(|side| side.instance != child);
            let [child_side, outer_side] = sides;
            child_side.instance == child
                && column.is_name(child_side.column)
                && outer.contains(&outer_side.instance)
                && referenced.is_name(outer_side.column)
        })
    })
}

struct EqualitySide<'p> {
    instance: TableInstanceId,
    column: &'p str,
}

/// The sides of `a = b`, if both are table columns.
fn equated_columns<'p>(expr: &'p AnalyzedExpr<'_>) -> Option<[EqualitySide<'p>; 2]> {
    let Expr::BinaryOp {
        left,
        op: BinaryOperator::Eq,
        right,
    } = expr.expr
    else {
        return None;
    };
    let is_name = |e: &Expr| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    let side = |n: usize| {
        let column = expr
            .columns
            .get(n)
            .filter(|_| is_name(left) && is_name(right))?;
        match column.binding {
            Binding::Instance(instance) => Some(EqualitySide {
                instance,
                column: column.name.last()?.value.as_str(),
            }),
            _ => None,
        }
    };
    Some([side(0)?, side(1)?])
}
