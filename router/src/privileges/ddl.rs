//! The privileges that DDL statements require.

use super::{PrivilegeCollector, RequiredPrivilege};
use crate::analyze::unknown_call::stored_call;
use crate::statement_flags::is_word;
use catalog::Privilege::{self, Read, Write};
use sql::ObjectName;
use sql::cursor::Cursor;
use sql::ddl::Ddl;

impl PrivilegeCollector<'_> {
    pub(super) fn ddl(&mut self, ddl: &Ddl) {
        self.table_options();
        match ddl {
            Ddl::CreateTable(t) if t.temporary => {
                self.named_in(&t.table, Write);
                self.rows_except(Some(&t.table), Read);
            }
            Ddl::CreateTable(t) => {
                self.named_in(&t.table, Privilege::Ddl);
                self.rows_if_any(Read);
            }
            Ddl::AlterTable { table, .. } | Ddl::DropIndex(table) | Ddl::Truncate(table) => {
                self.named_in(table, Privilege::Ddl);
                self.rows(Privilege::Ddl);
            }
            Ddl::CreateIndex { table, .. } => self.named_in(table, Privilege::Ddl),
            Ddl::DropTable {
                tables, temporary, ..
            } => {
                let privilege = if *temporary { Write } else { Privilege::Ddl };
                tables.iter().for_each(|t| self.named_in(t, privilege));
            }
            Ddl::RenameTable { pairs, .. } => pairs.iter().for_each(|(from, to)| {
                self.named_in(from, Privilege::Ddl);
                self.named_in(to, Privilege::Ddl);
            }),
            Ddl::CreateDatabase { name, .. } | Ddl::DropDatabase { name, .. } => {
                self.need(Privilege::Admin, name);
            }
            Ddl::AlterDatabase(name) => {
                if let Some(name) = name.as_deref().or(self.ctx.database) {
                    self.need(Privilege::Admin, name);
                }
            }
            // Views and routines run with the proxy's privileges, regardless of who calls them later.
            Ddl::CreateView { view, query, .. } => {
                let tokens = self.tokens.get(*query..).unwrap_or_default();
                if stored_call(self.text, tokens, self.ctx.flavor).is_some() {
                    // A server may call the function during CREATE VIEW, with the privileges of the creating
                    // account.
                    self.server("a view that calls stored functions");
                }
                self.definition(view);
            }
            Ddl::Routine(name) => {
                if self.has("PREPARE") || self.has("IMMEDIATE") {
                    self.server("a routine with dynamic SQL");
                }
                self.definition(name);
                if let Some(new) = self.new_name() {
                    self.named_in(&new, Privilege::Ddl);
                }
            }
            Ddl::DropView { views, .. } => {
                views.iter().for_each(|v| self.named_in(v, Privilege::Ddl));
            }
            Ddl::Maintain(tables) => {
                let first = self.tokens.first();
                let reads = first.is_some_and(|t| is_word(self.text, *t, b"CHECKSUM"));
                let privilege = if reads { Read } else { Write };
                tables.iter().for_each(|t| self.named_in(t, privilege));
            }
        }
    }

    /// The new name in ALTER EVENT ... RENAME TO.
    fn new_name(&self) -> Option<ObjectName> {
        let mut c = Cursor::new(self.text, self.tokens, self.ctx.mode);
        if !c.eat("ALTER") {
            return None;
        }
        while !c.eat_all(&["RENAME", "TO"]) {
            c.next()?;
        }
        c.object_name()
    }

    fn definition(&mut self, name: &ObjectName) {
        self.named_in(name, Privilege::Ddl);
        self.rows_if_any(Read);
        self.rows_if_any(Write);
    }

    /// Like `rows`, but for statements that may not use any table of the current database.
    pub(super) fn rows_if_any(&mut self, privilege: Privilege) {
        let before = self.out.clone();
        self.rows(privilege);
        if self.names.tables.is_empty()
            && let Some(database) = self.ctx.database
        {
            let guessed = RequiredPrivilege::In(privilege, database.to_string());
            if !before.0.contains(&guessed) {
                self.out.0.retain(|n| *n != guessed);
            }
        }
    }
}
