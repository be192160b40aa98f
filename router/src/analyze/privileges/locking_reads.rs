//! The privileges that FOR UPDATE requires on MySQL. The shard account of a user who may write in a database
//! has LOCK TABLES there, so the shard would not check them.

use super::PrivilegeCollector;
use crate::analyze::privileges::required::RequiredPrivilege;
use crate::analyze::privileges::tables::NamedTable;
use crate::parse::tokens::{enclosing, outward};
use catalog::Privilege::{Delete, LockTables, Update};
use catalog::{GrantLevel, PrivilegeSet, SameName};
use sql::Statement;
use sql::ddl::Ddl;

/// FOR UPDATE requires one of these.
const LOCKING: PrivilegeSet = PrivilegeSet::of(&[Update, Delete, LockTables]);

impl PrivilegeCollector<'_> {
    /// Collects the privileges of every FOR UPDATE in the statement, at any depth.
    pub(super) fn locking_reads(&mut self, statement: &Statement) {
        let runs_queries = match statement {
            Statement::Ddl(ddl) => matches!(&**ddl, Ddl::CreateTable(_)),
            _ => true,
        };
        if self.ctx.flavor.mariadb || !runs_queries {
            return;
        }
        for at in 0..self.tokens.len() {
            if !self.cursor(at).eat_all(&["FOR", "UPDATE"]) {
                continue;
            }
            for table in self.locked_tables(at) {
                let level = GrantLevel::Table(table.name);
                self.out.require(RequiredPrivilege::On(LOCKING, level));
            }
        }
    }

    /// Returns the tables that the FOR UPDATE at token `clause` locks.
    fn locked_tables(&self, clause: usize) -> Vec<NamedTable> {
        let start = enclosing(self.tokens, clause).unwrap_or(0);
        // `None` for a clause that follows a query in parentheses.
        let block = self.query_block(clause).filter(|at| *at >= start);
        let mut tables = self.table_names(start..clause);
        tables.retain(|table| {
            let own = self.query_block(table.at);
            let is_in_block = own.is_some() && (block.is_none() || own == block);
            table.is_certain && table.exists && is_in_block && self.is_listed(table, clause)
        });
        tables
    }

    /// Returns the position of the keyword that starts the query block of the token at `at`.
    fn query_block(&self, at: usize) -> Option<usize> {
        outward(self.tokens, at).find(|i| self.cursor(*i).is_any(&["SELECT", "TABLE"]))
    }

    /// False if the FOR UPDATE at token `clause` has an OF list that certainly omits the table.
    fn is_listed(&self, table: &NamedTable, clause: usize) -> bool {
        let mut list = self.cursor(clause + 2);
        let mut reference = self.cursor(table.at);
        reference.object_name();
        if !list.eat("OF") || reference.is_word("PARTITION") {
            return true;
        }
        reference.eat("AS");
        let alias = reference.name().unwrap_or_default();
        let is_table = |name: &str| name.is_name(&table.name.table) || name.is_name(&alias);
        let listed = list.list(|c| c.object_name());
        listed.is_none_or(|all| all.iter().any(|object| is_table(&object.name)))
    }
}
