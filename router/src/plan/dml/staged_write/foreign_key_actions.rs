//! Refuses a staged DELETE that could observe its own foreign key actions. A server deletes row by row, so
//! the conditions for later rows see the effects of earlier cascades; temporary tables have no foreign keys.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block};
use crate::plan::Planner;
use catalog::definition::{Action, ForeignKey};
use catalog::{SameName, Table};
use errors::ReadError;
use sql::ident::name_of;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

impl Planner<'_> {
    pub(super) fn check_foreign_actions(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &[Arc<Table>],
        why: &str,
    ) -> Result<(), Refusal> {
        let in_subquery = |a: &Analysis<'_>| {
            let mut blocks = a.blocks.iter();
            blocks.any(|b| targets.iter().any(|t| reads_others_children(a, b, t)))
        };
        if self.deletes()
            && (targets.iter().any(|t| self.names_own_reference(t))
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
    fn names_own_reference(self, table: &Table) -> bool {
        let keys = keys_with_delete_action(table, table).filter(|k| k.on_delete != Action::Cascade);
        let set: Vec<&String> = keys.flat_map(|k| &k.columns).collect();
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        !set.is_empty() && names.any(|name| set.iter().any(|c| c.is_name(&name)))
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
fn reads_others_children(analysis: &Analysis<'_>, block: &Block<'_>, parent: &Table) -> bool {
    let is_parent = |i: usize| {
        analysis.instances[i]
            .table()
            .is_some_and(|t| t.id == parent.id)
    };
    let outer = block.query.map_or(&[][..], |q| &analysis.queries[q].outer);
    let is_bound = |child: usize, key: &ForeignKey| {
        key.columns
            .iter()
            .zip(&key.referred)
            .all(|(own, referred)| {
                let mut conditions = block.expressions().into_iter().filter_map(equated);
                conditions.any(|mut sides| {
                    sides.sort_by_key(|(i, _)| *i != child);
                    let [(i, left), (o, right)] = sides;
                    i == child && own.is_name(left) && outer.contains(&o) && referred.is_name(right)
                })
            })
    };
    outer.iter().any(|i| is_parent(*i))
        && block.instances.iter().any(|i| {
            // If the target table itself is read again, that happens before any row is deleted.
            let child = analysis.instances[*i].table().filter(|t| t.id != parent.id);
            let keys: Vec<_> = child
                .into_iter()
                .flat_map(|t| keys_with_delete_action(t, parent))
                .collect();
            !keys.is_empty() && !keys.iter().any(|key| is_bound(*i, key))
        })
}

/// The instances and columns of `a = b`.
fn equated<'p>(expr: &'p AnalyzedExpr<'_>) -> Option<[(usize, &'p str); 2]> {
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
            Binding::Instance(i) => Some((i, column.name.last()?.value.as_str())),
            _ => None,
        }
    };
    Some([side(0)?, side(1)?])
}
