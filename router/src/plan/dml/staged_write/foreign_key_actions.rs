//! Refuses a staged DELETE that could observe its own foreign key actions. A server deletes row by row, so
//! the conditions for later rows see the effects of earlier cascades; temporary tables have no foreign keys.

use crate::Refusal;
use crate::analyze::block::{AnalyzedExpr, Binding, Block};
use crate::analyze::context::PlanContext;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::{Analysis, views};
use crate::plan::Planner;
use catalog::definition::{Action, ForeignKey};
use catalog::{SameName, Table};
use errors::ReadError;
use sql::ident::name_of;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

/// The most foreign keys that are followed to prove that a subquery reads only its own row's descendants.
const DEPTH_MAX: u32 = 4;

impl Planner<'_> {
    pub(super) fn check_foreign_key_actions(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &[Arc<Table>],
        why: &str,
    ) -> Result<(), Refusal> {
        let in_subquery = |analysis: &Analysis<'_>| {
            let mut cascades = targets
                .iter()
                .map(|target| Cascade::of(self.ctx, analysis, target));
            cascades.any(|cascade| cascade.is_observed())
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

/// The tables that the deletes from one table change, and the statement that may read them.
struct Cascade<'c, 'a> {
    ctx: PlanContext<'c>,
    analysis: &'c Analysis<'a>,
    root: &'c Table,
    /// The root, and the tables that foreign key actions reach from it.
    tables: Vec<&'c Table>,
}

/// A column of a table further down a cascade, which equals a column of an ancestor row.
struct EquatedColumn<'n> {
    own: &'n str,
    ancestor: &'n str,
}

impl<'c, 'a> Cascade<'c, 'a> {
    fn of(ctx: PlanContext<'c>, analysis: &'c Analysis<'a>, root: &'c Table) -> Self {
        let mut tables = vec![root];
        let mut deleted = vec![root];
        let mut visited = 0;
        while let Some(&parent) = deleted.get(visited) {
            visited += 1;
            for child in ctx.catalog.tables.values() {
                for key in keys_with_delete_action(child, parent) {
                    if tables.iter().all(|table| table.id != child.id) {
                        tables.push(child);
                    }
                    if key.on_delete == Action::Cascade
                        && deleted.iter().all(|table| table.id != child.id)
                    {
                        deleted.push(child);
                    }
                }
            }
        }
        Self {
            ctx,
            analysis,
            root,
            tables,
        }
    }

    /// True if a subquery that is correlated with the root may read the descendants of another of its rows.
    fn is_observed(&self) -> bool {
        let analysis = self.analysis;
        let is_root = |instance: &TableInstanceId| {
            let table = analysis.instances[*instance].table();
            table.is_some_and(|table| table.id == self.root.id)
        };
        analysis.blocks.iter().any(|block| {
            let outer = block.query.map_or(&[][..], |q| &analysis.queries[q].outer);
            if !outer.iter().any(is_root) {
                return false;
            }
            let mut own = outer.to_vec();
            let mut others = block.instances.clone();
            others.retain(|instance| self.changes(*instance));
            while let Some(at) = others.iter().position(|instance| {
                own.iter()
                    .any(|ancestor| self.is_joined(block, *instance, *ancestor))
            }) {
                own.push(others.remove(at));
            }
            !others.is_empty()
        })
    }

    /// True if the cascade may change the rows of an instance, or those behind its view.
    fn changes(&self, instance: TableInstanceId) -> bool {
        let Some(table) = self.analysis.instances[instance].table() else {
            return false;
        };
        let mut read = vec![table.clone()];
        if !views::is_materialized(self.ctx, table) {
            read.extend(views::read_by(self.ctx.catalog, table));
        }
        // If the root itself is read again, that happens before any row is deleted.
        let mut descendants = self.tables.iter().skip(1);
        descendants.any(|descendant| read.iter().any(|table| table.id == descendant.id))
    }

    /// True if `block` restricts `instance` to the descendants of the row of `ancestor`.
    fn is_joined(
        &self,
        block: &Block<'_>,
        instance: TableInstanceId,
        ancestor: TableInstanceId,
    ) -> bool {
        let equalities = block.expressions().into_iter().filter_map(equated_columns);
        let equated = Vec::from_iter(equalities.filter_map(|mut sides| {
            sides.sort_by_key(|side| side.instance != instance);
            let [own, other] = sides;
            (own.instance == instance && other.instance == ancestor).then_some(EquatedColumn {
                own: own.column,
                ancestor: other.column,
            })
        }));
        let instances = &self.analysis.instances;
        let tables = instances[instance].table().zip(instances[ancestor].table());
        tables.is_some_and(|(table, ancestor)| self.leads_to(table, ancestor, &equated, DEPTH_MAX))
    }

    /// True if at most `depth` foreign keys carry the `equated` columns of `table` to a key of `ancestor`.
    fn leads_to(
        &self,
        table: &Table,
        ancestor: &Table,
        equated: &[EquatedColumn<'_>],
        depth: u32,
    ) -> bool {
        if depth == 0 || equated.is_empty() {
            return false;
        }
        self.tables.iter().any(|parent| {
            keys_with_delete_action(table, parent).any(|key| {
                let carried = Vec::from_iter(equated.iter().filter_map(|column| {
                    let at = key
                        .columns
                        .iter()
                        .position(|name| name.is_name(column.own))?;
                    let own = key.referred.get(at)?;
                    Some(EquatedColumn {
                        own,
                        ancestor: column.ancestor,
                    })
                }));
                if parent.id != ancestor.id {
                    return self.leads_to(parent, ancestor, &carried, depth - 1);
                }
                let is_equated = |name: &String| {
                    let mut columns = carried.iter();
                    columns.any(|column| name.is_name(column.own) && name.is_name(column.ancestor))
                };
                let mut unique = parent.definition.unique_keys.iter();
                key.referred.iter().all(is_equated)
                    || unique
                        .any(|key| key.partial.is_empty() && key.columns.iter().all(is_equated))
            })
        })
    }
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
