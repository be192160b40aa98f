//! The privileges that FOR UPDATE requires on MySQL. The shard account of a user who may write in a database
//! has LOCK TABLES there, so the shard would not check them.

use super::PrivilegeCollector;
use crate::analyze::privileges::required::RequiredPrivilege;
use crate::analyze::privileges::tables::NamedTable;
use crate::parse::tokens::enclosing;
use catalog::Privilege::{Delete, LockTables, Update};
use catalog::{GrantLevel, PrivilegeSet, SameName};
use sql::ddl::Ddl;
use sql::{Op, Statement};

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
        let mut depth = 0usize;
        (0..at).rev().find(|before| {
            if self.is_op(*before, Op::RParen) {
                depth += 1;
            } else if self.is_op(*before, Op::LParen) {
                depth = depth.saturating_sub(1);
            }
            let is_name = *before > 0 && self.is_op(before - 1, Op::Dot);
            depth == 0 && !is_name && self.cursor(*before).eat_one(&["SELECT", "TABLE"]).is_some()
        })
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
        while let Some(listed) = list.object_name() {
            if listed.name.is_name(&table.name.table) || listed.name.is_name(&alias) {
                return true;
            }
            if !list.eat_op(Op::Comma) {
                return false;
            }
        }
        true
    }
}
