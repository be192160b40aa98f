//! Finds the tables that a statement names, and requires privileges on them.

use super::PrivilegeCollector;
use crate::analyze::privileges::required::RequiredPrivilege;
use crate::analyze::scope::is_system_schema;
use crate::analyze::system_tables::virtual_tables::is_own;
use crate::analyze::table_references::is_temporary;
use crate::parse::tokens::{INSERT_MODIFIERS, is_any_word_at, may_define_cte};
use catalog::routine::{RoutineId, RoutineKind};
use catalog::{GrantLevel, Privilege, PrivilegeSet, SameName, TableName};
use sql::ident::name_of;
use sql::{ObjectName, Op, TokenKind};
use std::collections::BTreeSet;
use std::ops::Range;

/// information_schema tables that expose other users' activity or privileges.
const OTHER_USERS_TABLES: [&str; 11] = [
    "PROCESSLIST",
    "USER_PRIVILEGES",
    "SCHEMA_PRIVILEGES",
    "TABLE_PRIVILEGES",
    "COLUMN_PRIVILEGES",
    "APPLICABLE_ROLES",
    "USER_STATISTICS",
    "CLIENT_STATISTICS",
    "METADATA_LOCK_INFO",
    "OPTIMIZER_TRACE",
    "USER_VARIABLES",
];

/// True if a server may treat `name` as `known`. Non-ASCII letters, such as a dotted I, can fold to ASCII.
fn may_be(name: &str, known: &str) -> bool {
    let mut known = known.chars();
    let same = |c: char| {
        let k = known.next();
        k.is_some_and(|k| !c.is_ascii() || c.eq_ignore_ascii_case(&k))
    };
    name.chars().all(same) && known.next().is_none()
}

/// True for the proxy's own databases on the shards.
pub(crate) fn is_internal(database: &str) -> bool {
    is_system_schema(database) && database.to_lowercase().starts_with("shardwright_")
}

fn is_information_schema(database: &str) -> bool {
    database.eq_ignore_ascii_case("information_schema")
}

/// An identifier that may name a table.
pub(super) struct NamedTable {
    pub name: TableName,
    /// The index of its first token.
    pub at: usize,
    /// False if it may also be a column, an alias or a common table expression.
    pub is_certain: bool,
    /// True if the catalog has the table.
    pub exists: bool,
}

/// Whether a statement is known to need a privilege, or only may need it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Certainty {
    Certain,
    Possible,
}

impl Certainty {
    pub(super) fn of(is_certain: bool) -> Self {
        if is_certain {
            Self::Certain
        } else {
            Self::Possible
        }
    }
}

impl PrivilegeCollector<'_> {
    /// Returns every identifier in a token range that may name a table.
    pub(super) fn table_names(&self, range: Range<usize>) -> Vec<NamedTable> {
        let name = |at: usize| name_of(self.text, *self.tokens.get(at)?);
        let mut out = Vec::new();
        for (at, first) in range.filter_map(|at| Some((at, name(at)?))) {
            let is_qualified = at >= 2 && self.is_op(at - 1, Op::Dot) && name(at - 2).is_some();
            let second = self.is_op(at + 1, Op::Dot).then(|| name(at + 2)).flatten();
            let is_known = |d: &str| is_system_schema(d) || self.database_like(d).is_some();
            if let Some(table) = second
                .as_ref()
                .filter(|_| !is_qualified && is_known(&first))
            {
                let name =
                    TableName::new(self.database_like(&first).unwrap_or(first.clone()), table);
                // Otherwise the first part may be a table or an alias that is named like a database.
                let is_certain = self.positions.contains(at);
                let exists = self.ctx.catalog.tables.contains_key(&name);
                out.push(NamedTable {
                    name,
                    at,
                    is_certain,
                    exists,
                });
            }
            let is_elsewhere =
                is_qualified && (self.is_column(at) || name(at - 2).is_some_and(|d| is_known(&d)));
            let Some(database) = self.ctx.database.filter(|_| !is_elsewhere) else {
                continue;
            };
            let exists = self.ctx.catalog.table(database, &first).is_some();
            let is_source = second.is_none() && self.is_row_source(at);
            if exists || is_source {
                let name = TableName::new(database, &first);
                out.push(NamedTable {
                    name,
                    at,
                    is_certain: is_source,
                    exists,
                });
            }
        }
        out
    }

    /// True if the qualifier of the name at `at` cannot be a keyword, as it is in `FROM .t`.
    fn is_column(&self, at: usize) -> bool {
        let [qualifier, dot, name] = [at - 2, at - 1, at].map(|i| self.tokens[i]);
        let is_one_word =
            qualifier.end == dot.start && dot.end == name.start && name.kind == TokenKind::Word;
        qualifier.kind == TokenKind::QuotedName || is_one_word
    }

    /// True if the unqualified name at `at` can only be a table.
    fn is_row_source(&self, at: usize) -> bool {
        let is = |at: usize, words: &[&str]| is_any_word_at(self.text, self.tokens, at, words);
        let keywords = [
            "DUAL", "SELECT", "WITH", "VALUES", "TABLE", "LATERAL", "OUTFILE", "DUMPFILE", "INTO",
        ];
        let is_cte = || {
            let names = self.cte_names.get_or_init(|| self.find_cte_names());
            name_of(self.text, self.tokens[at]).is_some_and(|name| names.contains(&name))
        };
        // `.t` is a table of the current database.
        let start = at - usize::from(at > 0 && self.is_op(at - 1, Op::Dot));
        (self.positions.contains(start) || at == 1 && is(0, &["HANDLER"]))
            && !is(at, &keywords)
            && !is(at, &INSERT_MODIFIERS)
            && !self.is_op(at + 1, Op::LParen)
            && !is_cte()
    }

    /// Returns the names that a WITH clause may define.
    fn find_cte_names(&self) -> BTreeSet<String> {
        if !self.has("WITH") {
            return BTreeSet::new();
        }
        (0..self.tokens.len())
            .filter(|at| may_define_cte(self.text, self.tokens, *at))
            .filter_map(|at| name_of(self.text, self.tokens[at]))
            .collect()
    }

    /// Requires SELECT on the tables in a token range.
    pub(super) fn reads(&mut self, range: Range<usize>) {
        for table in self.table_names(range) {
            self.rows_of(
                Privilege::Select,
                table.name,
                Certainty::of(table.is_certain),
            );
        }
        self.other_databases();
    }

    /// Like `reads`, for a query that runs with the DDL account, which would not enforce the privileges.
    pub(super) fn reads_as_ddl(&mut self, range: Range<usize>) {
        for table in self.table_names(range) {
            let is_certain = table.is_certain || table.exists;
            self.rows_of(Privilege::Select, table.name, Certainty::of(is_certain));
        }
        self.other_databases();
    }

    /// Requires SELECT on the tables of subqueries.
    pub(super) fn subqueries(&mut self) {
        let starts = |at: &usize| {
            let c = self.cursor(*at);
            c.is_word("SELECT")
                || c.is_word("WITH")
                || c.is_word("TABLE") && *at > 0 && self.is_op(at - 1, Op::LParen)
        };
        let end = self.tokens.len();
        self.reads((0..end).find(starts).unwrap_or(end)..end);
    }

    /// Checks the access to databases that are not in the catalog.
    pub(super) fn other_databases(&mut self) {
        if let Some(unknown) = &self.names.unknown {
            // Check as for an existing database first: the error must not reveal which ones exist.
            self.out.require(RequiredPrivilege::Within(
                Privilege::Select,
                unknown.clone(),
            ));
            self.server("access to a database that is not in the catalog");
        }
        let mut names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        let shows_others = |name: String| {
            let begins = name.chars().take(7).collect::<String>();
            may_be(&begins, "INNODB_") || OTHER_USERS_TABLES.iter().any(|t| may_be(&name, t))
        };
        if self.names.information_schema && names.any(shows_others) {
            self.global(
                Privilege::Process,
                "reading tables that expose other users' activity",
            );
        }
    }

    /// Requires a privilege on the rows of a table, which may be temporary unless the catalog has it.
    pub(super) fn rows_of(&mut self, privilege: Privilege, table: TableName, certainty: Certainty) {
        let is_certain = certainty == Certainty::Certain;
        if is_information_schema(&table.database) {
            return;
        }
        let is_system = is_system_schema(&table.database);
        if is_system && (privilege != Privilege::Select || is_internal(&table.database)) {
            return self.server("access to system schemas");
        }
        let known = self.ctx.catalog.tables.get(&table);
        // A server has let the user read it, and no cross-shard statement can update it.
        if matches!(privilege, Privilege::Select | Privilege::Update)
            && known.is_some_and(|known| is_temporary(known))
        {
            return;
        }
        let exists = is_system || known.is_some();
        let need = RequiredPrivilege::On(privilege.into(), GrantLevel::Table(table.clone()));
        if is_system || is_certain && exists {
            return self.out.require(need);
        }
        if is_certain {
            self.out
                .require(RequiredPrivilege::Within(privilege, table));
        }
        self.out.may_require(need);
    }

    pub(super) fn on_rows(&mut self, privilege: Privilege, table: &ObjectName) {
        if let Some(table) = self.ctx.full_name(table) {
            self.rows_of(privilege, table, Certainty::Certain);
        }
    }

    /// Requires a privilege to define or use an object.
    pub(super) fn on(&mut self, privilege: Privilege, level: GrantLevel) {
        match level.database() {
            Some(database) if is_information_schema(database) => {}
            Some(database) if is_system_schema(database) => self.server("access to system schemas"),
            _ => self
                .out
                .require(RequiredPrivilege::On(privilege.into(), level)),
        }
    }

    pub(super) fn on_table(&mut self, privileges: &[Privilege], table: &ObjectName) {
        for (privilege, table) in privileges
            .iter()
            .zip(self.ctx.full_name(table).into_iter().cycle())
        {
            self.on(*privilege, GrantLevel::Table(table));
        }
    }

    pub(super) fn on_database_of(&mut self, privilege: Privilege, object: &ObjectName) {
        if let Some(name) = self.ctx.full_name(object) {
            self.on(privilege, GrantLevel::Database(name.database));
        }
    }

    pub(super) fn on_routine(
        &mut self,
        privilege: Privilege,
        kind: RoutineKind,
        routine: &ObjectName,
    ) {
        if let Some(name) = self.ctx.full_name(routine) {
            self.on(
                privilege,
                GrantLevel::Routine(RoutineId::new(kind, &name.database, &name.table)),
            );
        }
    }

    /// Requires any privilege on a table.
    pub(super) fn describe(&mut self, table: &ObjectName) {
        match self.ctx.full_name(table) {
            Some(name) if self.ctx.catalog.tables.contains_key(&name) => {
                self.out.require(RequiredPrivilege::On(
                    PrivilegeSet::OF_TABLES,
                    GrantLevel::Table(name),
                ));
            }
            Some(name) => self.enter(&name.database),
            None => {}
        }
    }

    /// Requires any privilege in a database.
    pub(super) fn enter(&mut self, database: &str) {
        // Virtual tables show each user only their own rows.
        if !is_information_schema(database) && !is_own(self.ctx.catalog, database) {
            self.out
                .require(RequiredPrivilege::Enter(database.to_string()));
        }
    }

    /// The catalog's spelling of a database name; servers may be configured to ignore case.
    pub(super) fn database_like(&self, name: &str) -> Option<String> {
        let databases = &self.ctx.catalog.databases;
        if databases.contains_key(name) {
            return Some(name.to_string());
        }
        databases.keys().find(|d| d.is_name(name)).cloned()
    }
}
