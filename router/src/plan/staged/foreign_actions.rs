//! A server deletes row by row, and what foreign keys do to other rows is seen by the conditions of those
//! that follow. Copies have no foreign keys: a DELETE that could see such a change is refused.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, Meaning, Piece};
use crate::plan::Read;
use catalog::definition::{Action, ForeignKey};
use catalog::{SameName, Table};
use errors::ReadError;
use sql::ident::name_of;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

impl Read<'_> {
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
            let block = "it reads what foreign keys change while rows go; SELECT the keys first, and DELETE \
                         by them";
            let (why, block) = (why.to_string(), block.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(())
    }

    /// True if it names a column that is set when another row of the same table goes.
    fn names_own_reference(self, table: &Table) -> bool {
        let keys = acting(table, table).filter(|k| k.on_delete != Action::Cascade);
        let set: Vec<&String> = keys.flat_map(|k| &k.columns).collect();
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        !set.is_empty() && names.any(|name| set.iter().any(|c| c.is_name(&name)))
    }
}

/// The keys by which rows of `child` change or go with those of `parent`.
fn acting<'t>(child: &'t Table, parent: &'t Table) -> impl Iterator<Item = &'t ForeignKey> {
    let keys = child.definition.foreign_keys.iter();
    keys.filter(|k| k.table == parent.name && k.on_delete != Action::Restrict)
}

/// True for a subquery that runs for each row of `parent`, and may read rows that refer to another one.
fn reads_others_children(a: &Analysis<'_>, b: &Block<'_>, parent: &Table) -> bool {
    let is_parent = |i: usize| a.instances[i].table().is_some_and(|t| t.id == parent.id);
    let outer = b.query.map_or(&[][..], |q| &a.queries[q].outer);
    let is_bound = |child: usize, key: &ForeignKey| {
        key.columns
            .iter()
            .zip(&key.referred)
            .all(|(own, referred)| {
                let mut conditions = b.pieces().into_iter().filter_map(equated);
                conditions.any(|mut sides| {
                    sides.sort_by_key(|(i, _)| *i != child);
                    let [(i, left), (o, right)] = sides;
                    i == child && own.is_name(left) && outer.contains(&o) && referred.is_name(right)
                })
            })
    };
    outer.iter().any(|i| is_parent(*i))
        && b.instances.iter().any(|i| {
            // A table that is read again while it changes is read before any row goes.
            let child = a.instances[*i].table().filter(|t| t.id != parent.id);
            let keys: Vec<_> = child.into_iter().flat_map(|t| acting(t, parent)).collect();
            !keys.is_empty() && !keys.iter().any(|key| is_bound(*i, key))
        })
}

/// The instances and columns of `a = b`.
fn equated<'p>(p: &'p Piece<'_>) -> Option<[(usize, &'p str); 2]> {
    let Expr::BinaryOp {
        left,
        op: BinaryOperator::Eq,
        right,
    } = p.expr
    else {
        return None;
    };
    let is_name = |e: &Expr| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    let side = |n: usize| {
        let column = p
            .columns
            .get(n)
            .filter(|_| is_name(left) && is_name(right))?;
        match column.meaning {
            Meaning::Instance(i) => Some((i, column.name.last()?.value.as_str())),
            _ => None,
        }
    };
    Some([side(0)?, side(1)?])
}
