//! Views over several shards that an UPDATE, DELETE or DO reads. One server locks the rows behind them, and
//! reads their newest versions. A locking clause does that only where the view is merged into the SELECT: of
//! any other view a shard would send what the transaction's snapshot has. So these are computed from copies.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::dml::deletes_from_join;
use crate::analyze::instance::TableInstance;
use crate::plan::Read;
use crate::traits::is_word;
use crate::views;
use catalog::Table;
use errors::ReadError;
use std::sync::Arc;

impl Read<'_> {
    fn has_verb(self, verb: &[u8]) -> bool {
        let own = self.tokens.get(sql::parse::verb_at(self.text, self.tokens));
        own.is_some_and(|t| is_word(self.text, *t, verb))
    }

    pub(super) fn locks_through_views(self) -> bool {
        let mut tables = self.names.tables.iter();
        self.has_verb(b"DO")
            || (self.has_verb(b"UPDATE") || self.has_verb(b"DELETE"))
                && tables.any(|t| views::is_spread(self.ctx.catalog, t))
    }

    /// True for a view whose rows are not copied from shards, but computed from copies of its tables.
    pub(super) fn is_computed(self, table: &Table) -> bool {
        views::is_of_several(self.ctx.catalog, table)
            || table.definition.view.is_some()
                && self.locks_through_views()
                && !views::is_mergeable(self.ctx, table)
    }

    /// Refuses a change whose views would mean something else on copies.
    pub(in crate::plan) fn check_views(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &[Arc<Table>],
        why: &str,
    ) -> Result<(), Refusal> {
        let mut tables = self.names.tables.iter();
        if !tables.any(|t| views::is_spread(self.ctx.catalog, t)) {
            return Ok(());
        }
        let block = match analysis.filter(|_| self.locks_through_views()) {
            None => "it reads a view, and its syntax is not understood",
            Some(a) if self.may_be_prevented(a, targets) => {
                "a subquery reads a table that changes by way of a view, for which servers have error 1443"
            }
            Some(_) => return Ok(()),
        };
        let (why, block) = (why.to_string(), block.to_string());
        Err(ReadError::CannotGather { why, block }.into())
    }

    /// A copy of a view is a table of its own, of which no server would object that it changes meanwhile.
    fn may_be_prevented(self, a: &Analysis<'_>, targets: &[Arc<Table>]) -> bool {
        let is_in_subquery = |i: &TableInstance| {
            let Some(view) = i.table().filter(|t| t.is_view()) else {
                return false;
            };
            let read = views::read_by(self.ctx.catalog, view);
            read.iter().any(|r| targets.iter().any(|t| t.id == r.id))
                && !views::is_materialized(self.ctx, view)
                && (i.block != 0 || !views::is_mergeable(self.ctx, view))
        };
        let objects = !self.ctx.flavor.mariadb || deletes_from_join(a);
        objects && a.instances.iter().any(is_in_subquery)
    }
}
