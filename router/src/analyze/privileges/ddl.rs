//! The privileges that DDL statements require. The DDL account has its privileges on whole databases, so all
//! of these are certain.

use super::PrivilegeCollector;
use super::tables::Certainty;
use crate::analyze::privileges::required::RequiredPrivilege;
use crate::analyze::scope::is_system_schema;
use crate::analyze::unknown_call::stored_call;
use crate::parse::functions::{self, NameQuoting};
use catalog::Privilege::{self, *};
use catalog::routine::RoutineKind;
use catalog::{GrantLevel, PrivilegeSet};
use sql::ddl::{AlterAction, CreateTable, Ddl};
use sql::{ObjectName, Op};

/// What it takes to move rows from one table name to another.
const MOVE: [Privilege; 4] = [Alter, Drop, Create, Insert];

impl PrivilegeCollector<'_> {
    pub(super) fn ddl(&mut self, ddl: &Ddl) {
        self.table_options();
        let replaces = self.cursor(1).eat_all(&["OR", "REPLACE"]);
        match ddl {
            Ddl::CreateTable(t) => self.create_table(t),
            Ddl::AlterTable { table, actions, .. } => self.alter_table(table, actions),
            Ddl::Truncate(table) => self.on_table(&[Drop], table),
            Ddl::CreateIndex { table, .. } | Ddl::DropIndex(table) => {
                self.on_table(&[Index], table)
            }
            Ddl::DropTable {
                tables,
                temporary: true,
                ..
            } => {
                let names = Vec::from_iter(tables.iter().filter_map(|t| self.ctx.full_name(t)));
                names.iter().for_each(|name| self.enter(&name.database));
            }
            Ddl::DropTable { tables, .. } | Ddl::DropView { views: tables, .. } => {
                tables.iter().for_each(|t| self.on_table(&[Drop], t));
            }
            Ddl::RenameTable { pairs, .. } => {
                pairs.iter().for_each(|(from, to)| self.rename(from, to))
            }
            Ddl::CreateDatabase { name, .. } => {
                self.on(Create, GrantLevel::Database(name.clone()));
                if replaces {
                    self.on(Drop, GrantLevel::Database(name.clone()));
                }
            }
            Ddl::DropDatabase { name, .. } => self.on(Drop, GrantLevel::Database(name.clone())),
            Ddl::AlterDatabase(name) => {
                if let Some(name) = name.as_deref().or(self.ctx.database) {
                    self.on(Alter, GrantLevel::Database(name.to_string()));
                }
            }
            Ddl::CreateView {
                view,
                query,
                replace,
                ..
            } => {
                let tokens = self.tokens.get(*query..).unwrap_or_default();
                if stored_call(self.text, tokens, self.ctx.flavor).is_some() {
                    // A server may call the function during CREATE VIEW, with the privileges of the creating
                    // account.
                    self.server("a view that calls stored functions");
                }
                self.on_table(
                    if *replace {
                        &[CreateView, Drop]
                    } else {
                        &[CreateView]
                    },
                    view,
                );
                self.reads_as_ddl(*query..self.tokens.len());
            }
            Ddl::Routine(name) => self.stored_program(name, replaces),
            Ddl::Maintain(tables) => tables.iter().for_each(|table| self.maintain(table)),
        }
    }

    fn create_table(&mut self, create_table: &CreateTable) {
        match (
            create_table.temporary,
            create_table.query,
            create_table.or_replace,
        ) {
            (true, ..) => self.on_database_of(CreateTemporaryTables, &create_table.table),
            (false, query, replaces) => {
                let others = [query.map(|_| Insert), replaces.then_some(Drop)]
                    .into_iter()
                    .flatten();
                self.on_table(
                    &Vec::from_iter([Create].into_iter().chain(others)),
                    &create_table.table,
                );
            }
        }
        create_table
            .like
            .iter()
            .for_each(|source| self.on_rows(Select, source));
        create_table
            .foreign_keys
            .iter()
            .for_each(|key| self.references(&key.table));
        let query = create_table.query.unwrap_or(self.tokens.len())..self.tokens.len();
        self.reads_as_ddl(query.clone());
        if !create_table.temporary {
            // The DDL account could also read a table that was created directly on a shard.
            let unknown = self.table_names(query).into_iter().filter(|t| !t.exists);
            for table in unknown.filter(|t| t.is_certain && !is_system_schema(&t.name.database)) {
                self.on(Select, GrantLevel::Table(table.name));
            }
        }
        self.other_tables();
    }

    fn alter_table(&mut self, table: &ObjectName, actions: &[AlterAction]) {
        self.on_table(&[Alter], table);
        if self
            .find(&["DROP", "PARTITION"])
            .or(self.find(&["TRUNCATE", "PARTITION"]))
            .is_some()
        {
            self.on_table(&[Drop], table);
        }
        for action in actions {
            match action {
                AlterAction::RenameTo(to) => self.rename(table, to),
                AlterAction::ForeignKey(key) => self.references(&key.table),
                AlterAction::ExchangePartition(Some(other)) => {
                    self.on_table(&MOVE, table);
                    self.on_table(&MOVE, other);
                }
                AlterAction::ExchangePartition(None) => {
                    MOVE.iter()
                        .for_each(|privilege| self.on_database_of(*privilege, table));
                    for other in self.table_names(0..self.tokens.len()) {
                        MOVE.iter()
                            .for_each(|p| self.on(*p, GrantLevel::Table(other.name.clone())));
                    }
                }
                _ => {}
            }
        }
        self.other_tables();
    }

    /// Checks the other ways in which a table definition can name tables.
    fn other_tables(&mut self) {
        let opens = |at: &usize| self.is_op(at + 1, Op::LParen) || self.is_op(at + 1, Op::Eq);
        if self.find(&["UNION"]).filter(opens).is_some()
            && (self.has("MERGE") || self.has("MRG_MYISAM") || !self.has("SELECT"))
        {
            self.server("a MERGE table");
        }
        self.databases_of_names();
    }

    /// Requires some privilege in every database that the statement may name.
    fn databases_of_names(&mut self) {
        let named = self.table_names(0..self.tokens.len()).into_iter();
        named
            .filter(|t| t.exists)
            .for_each(|table| self.enter(&table.name.database));
        self.other_databases();
    }

    fn rename(&mut self, from: &ObjectName, to: &ObjectName) {
        self.on_table(&[Alter, Drop], from);
        self.on_table(&[Create, Insert], to);
    }

    fn references(&mut self, parent: &ObjectName) {
        let mut any_of = PrivilegeSet::from(References);
        if self.ctx.flavor.mariadb {
            any_of = any_of.with(PrivilegeSet::DML);
        }
        if let Some(parent) = self.ctx.full_name(parent) {
            self.out
                .require(RequiredPrivilege::On(any_of, GrantLevel::Table(parent)));
        }
    }

    fn maintain(&mut self, table: &ObjectName) {
        match self.cursor(0).eat_one(&["CHECKSUM", "CHECK"]) {
            Some("CHECKSUM") => self.on_rows(Select, table),
            Some(_) => self.describe(table),
            None => [Select, Insert]
                .iter()
                .for_each(|privilege| self.on_rows(*privilege, table)),
        }
    }

    fn stored_program(&mut self, name: &ObjectName, replaces: bool) {
        if self.has("PREPARE") || self.has("IMMEDIATE") {
            self.server("a routine with dynamic SQL");
        }
        let verb = self.cursor(0).eat_one(&["CREATE", "ALTER", "DROP"]);
        let creates = verb == Some("CREATE");
        match sql::ddl::routine_kind(self.cursor(0)) {
            Some("TRIGGER") => self.trigger(name),
            Some("EVENT") => {
                self.on_database_of(Event, name);
                let new_name = self
                    .find(&["RENAME", "TO"])
                    .and_then(|at| self.cursor(at + 2).object_name());
                new_name
                    .iter()
                    .for_each(|new| self.on_database_of(Event, new));
            }
            Some("SEQUENCE") if creates && !replaces => self.on_table(&[Create], name),
            Some("SEQUENCE") => [Create, Alter, Drop]
                .iter()
                .for_each(|p| self.on_database_of(*p, name)),
            Some(kind) => {
                if creates {
                    self.on_database_of(CreateRoutine, name);
                    // If this server version lacks the built-in function, calls would escape the checks.
                    let built_in = functions::find(&name.name, NameQuoting::Bare, self.ctx.flavor);
                    if kind == "FUNCTION" && built_in.is_some() {
                        self.server("a stored function with the name of a built-in function");
                    }
                }
                match kind {
                    _ if creates && !replaces => {}
                    "PROCEDURE" => self.on_routine(AlterRoutine, RoutineKind::Procedure, name),
                    "FUNCTION" => self.on_routine(AlterRoutine, RoutineKind::Function, name),
                    _ => self.on_database_of(AlterRoutine, name),
                }
            }
            None => self.server("this kind of statement"),
        }
        self.databases_of_names();
        // Without a definer account, the body runs with the privileges of the proxy's account.
        for table in self.table_names(0..self.tokens.len()) {
            PrivilegeSet::DML
                .iter()
                .for_each(|p| self.rows_of(p, table.name.clone(), Certainty::Possible));
        }
    }

    fn trigger(&mut self, name: &ObjectName) {
        let Some(full) = self.ctx.full_name(name) else {
            return;
        };
        let mut tables = self
            .ctx
            .catalog
            .tables
            .values()
            .filter(|t| t.name.database == full.database);
        let existing = tables.find(|t| {
            t.definition
                .triggers
                .iter()
                .any(|trigger| trigger.name == name.name)
        });
        let head = sql::ddl::trigger(self.cursor(0));
        match (existing, &head) {
            (Some(table), _) => self.on(Trigger, GrantLevel::Table(table.name.clone())),
            (None, Some(_)) => {}
            (None, None) => self.on_database_of(Trigger, name),
        }
        if let Some(mut table) = head.map(|head| head.table) {
            table.database.get_or_insert(full.database);
            self.on_table(&[Trigger], &table);
        }
    }
}
