//! Views that a staged write reads. A single server locks the underlying rows and reads their latest
//! versions. A locking clause does that only for a view that is merged into the SELECT; for any other view a
//! shard would return the transaction's snapshot. Those views are therefore expanded, or else materialized on
//! the gather shard.

use super::view_expansion::ViewExpansion;
use crate::Refusal;
use crate::analyze::dml::is_multi_table_delete;
use crate::analyze::instance::TableInstance;
use crate::analyze::{Analysis, views};
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::Table;
use errors::ReadError;
use std::sync::Arc;

/// How a fetch locks the rows behind a view.
#[derive(Debug, Clone)]
pub enum ViewLocking {
    /// By its locking clause if the server merges the view, and otherwise by the expansion.
    Merged(Option<ViewExpansion>),
    /// By the expansion.
    Expanded(ViewExpansion),
}

impl Planner<'_> {
    fn has_verb(self, verb: &[u8]) -> bool {
        let own = self.tokens.get(sql::parse::verb_at(self.text, self.tokens));
        own.is_some_and(|t| is_word(self.text, *t, verb))
    }

    pub(super) fn updates_or_deletes(self) -> bool {
        self.has_verb(b"UPDATE") || self.has_verb(b"DELETE")
    }

    /// How the shards lock the rows of a view; `None` if they need not, or cannot.
    pub(super) fn view_locking(self, table: &Table) -> Option<ViewLocking> {
        if !self.flags.locks_sources || !table.is_view() {
            return None;
        }
        let expansion = ViewExpansion::of(self.ctx, table);
        if table.definition.view.is_none() || views::is_mergeable(self.ctx, table) {
            Some(ViewLocking::Merged(expansion))
        } else {
            expansion.map(ViewLocking::Expanded)
        }
    }

    /// True for a view that is materialized from its gathered base tables instead of being fetched from the
    /// shards.
    pub(super) fn is_computed(self, table: &Table) -> bool {
        views::needs_gather(self.ctx.catalog, table)
            || self.flags.locks_sources && table.is_view() && self.view_locking(table).is_none()
    }

    /// Refuses a write whose views would behave differently on temporary tables.
    pub(in crate::plan) fn check_views(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &[Arc<Table>],
        why: &str,
    ) -> Result<(), Refusal> {
        let mut tables = self.names.tables.iter();
        if !tables.any(|t| views::is_cross_shard_view(self.ctx.catalog, t)) {
            return Ok(());
        }
        let block = match analysis.filter(|_| self.updates_or_deletes()) {
            None => "it reads a view and uses syntax that the proxy cannot analyze",
            Some(a) if self.may_raise_1443(a, targets) => {
                "a subquery reads the target table through a view, which servers reject with error 1443"
            }
            Some(_) => return Ok(()),
        };
        let why = why.to_string();
        let block = block.to_string();
        Err(ReadError::CannotGather { why, block }.into())
    }

    /// True if a server may raise error 1443. A gathered view is a separate table, which would hide that
    /// error.
    fn may_raise_1443(self, analysis: &Analysis<'_>, targets: &[Arc<Table>]) -> bool {
        let is_in_subquery = |i: &TableInstance| {
            let Some(view) = i.table().filter(|t| t.is_view()) else {
                return false;
            };
            let read = views::read_by(self.ctx.catalog, view);
            read.iter().any(|r| targets.iter().any(|t| t.id == r.id))
                && !views::is_materialized(self.ctx, view)
                && (i.block != 0 || !views::is_mergeable(self.ctx, view))
        };
        let rejects = !self.ctx.flavor.mariadb || is_multi_table_delete(analysis);
        rejects && analysis.instances.iter().any(is_in_subquery)
    }
}
