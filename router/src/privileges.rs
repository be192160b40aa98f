//! Derives the privileges that a statement requires from its kind and its identifiers.
//!
//! Like [`crate::table_references`], this is conservative: it may require too much but never too little.
//! Every identifier that could be a database or table is treated as one.

mod ddl;
mod options;
mod targets;

use crate::analyze::scope::is_system_schema;
use crate::analyze::unknown_call::stored_calls;
use crate::plan::PlanContext;
use crate::statement_flags::{StatementFlags, is_word};
use crate::table_references::ReferencedTables;
use crate::virtual_tables::is_own;
use catalog::SameName;
use catalog::{Privilege, User};
use smallvec::SmallVec;
use sql::cursor::Cursor;
use sql::ddl::Ddl;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::set::Set;
use sql::shard_by::RuleStatement;
use sql::show::Show;
use sql::{ObjectName, Statement};

/// One privilege that a statement requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequiredPrivilege {
    /// A specific privilege on a database.
    In(Privilege, String),
    /// Any privilege on a database, which allows listing its objects.
    Enter(String),
    /// The admin privilege on all databases; holds the operation that needs it.
    Server(&'static str),
}

/// All privileges that a statement requires.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequiredPrivileges(SmallVec<[RequiredPrivilege; 2]>);

const SYSTEM_SCHEMAS: &str = "access to system schemas";
const FILES: &str = "access to files on a shard's host";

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

/// Keywords that precede a table name.
const BEFORE_TABLE: [&str; 8] = [
    "FROM",
    "JOIN",
    "INTO",
    "UPDATE",
    "TABLE",
    "TABLES",
    "REFERENCES",
    "LIKE",
];

impl RequiredPrivileges {
    /// The privileges that a statement requires, with the current database given by `ctx`.
    pub(crate) fn of(
        ctx: PlanContext<'_>,
        text: &[u8],
        tokens: &[Token],
        statement: &Statement,
        names: &ReferencedTables,
        flags: StatementFlags,
    ) -> Self {
        let mut r = PrivilegeCollector {
            ctx,
            text,
            tokens,
            names,
            flags,
            out: RequiredPrivileges::default(),
        };
        r.statement(statement);
        r.out
    }

    /// The first required privilege that `user` lacks.
    pub fn missing(&self, user: &User) -> Option<&RequiredPrivilege> {
        self.0.iter().find(|need| match need {
            RequiredPrivilege::In(privilege, database) => !user.has_privilege(*privilege, database),
            RequiredPrivilege::Enter(database) => !user.has_any_privilege(database),
            RequiredPrivilege::Server(_) => !user.is_admin(),
        })
    }

    /// The database, if the only requirement is the read privilege on one database.
    pub fn only_reading(&self) -> Option<&str> {
        match &self.0[..] {
            [RequiredPrivilege::In(Privilege::Read, database)] => Some(database),
            _ => None,
        }
    }

    /// The privileges that a DDL statement requires if its tables turn out to be temporary.
    pub fn of_temporary_tables(&self) -> Self {
        let lesser = |need: &RequiredPrivilege| match need {
            RequiredPrivilege::In(Privilege::Ddl, database) => {
                RequiredPrivilege::In(Privilege::Write, database.clone())
            }
            other => other.clone(),
        };
        Self(self.0.iter().map(lesser).collect())
    }

    fn add(&mut self, need: RequiredPrivilege) {
        if !self.0.contains(&need) {
            self.0.push(need);
        }
    }
}

/// True if a server may treat `name` as `known`. Non-ASCII letters, such as a dotted I, can fold to ASCII.
fn may_be(name: &str, known: &str) -> bool {
    let mut known = known.chars();
    let same = |c: char| {
        let k = known.next();
        k.is_some_and(|k| !c.is_ascii() || c.eq_ignore_ascii_case(&k))
    };
    name.chars().all(same) && known.next().is_none()
}

/// True if the explained statement, which starts at token `at`, is a query.
fn explains_read(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut behind = tokens.iter().skip(at);
    let first = behind.find(|t| t.kind != TokenKind::Op(Op::LParen));
    let verb = |w: &&[u8]| first.is_some_and(|t| is_word(text, *t, w));
    [&b"SELECT"[..], b"WITH", b"TABLE", b"VALUES"]
        .iter()
        .any(verb)
}

/// True for ANALYZE of a DML statement, which executes it.
pub(crate) fn analyzes_dml(text: &[u8], tokens: &[Token], statement: &Statement) -> bool {
    let Statement::Explain(at) = statement else {
        return false;
    };
    let mut head = tokens.iter().take(*at);
    head.any(|t| is_word(text, *t, b"ANALYZE")) && !explains_read(text, tokens, *at)
}

struct PrivilegeCollector<'a> {
    ctx: PlanContext<'a>,
    text: &'a [u8],
    tokens: &'a [Token],
    names: &'a ReferencedTables,
    flags: StatementFlags,
    out: RequiredPrivileges,
}

impl PrivilegeCollector<'_> {
    fn statement(&mut self, statement: &Statement) {
        let flags = self.flags;
        match statement {
            Statement::Query | Statement::Do | Statement::Handler | Statement::ExplainShard(_) => {
                self.rows(Privilege::Read);
                if flags.locking {
                    self.rows(Privilege::Write);
                }
            }
            Statement::Insert(Some(insert)) => {
                self.named_in(&insert.table, Privilege::Write);
                // The target table is not read unless the statement returns its new rows.
                let target = (!self.shows_rows()).then_some(&insert.table);
                self.rows_except(target, Privilege::Read);
            }
            Statement::Update | Statement::Delete => self.change(),
            Statement::Insert(None) => {
                self.rows(Privilege::Write);
                self.rows(Privilege::Read);
            }
            // A lock holder blocks all other writers.
            Statement::Call | Statement::LockTables => self.rows(Privilege::Write),
            Statement::Load(_) => {
                if !self.has("LOCAL") {
                    self.server(FILES);
                }
                self.rows(Privilege::Write);
            }
            Statement::Explain(at) => {
                let reads = explains_read(self.text, self.tokens, *at);
                self.rows(if reads { Privilege::Read } else { Privilege::Write });
            }
            Statement::Set(Set::Global(_)) => self.server("SET GLOBAL"),
            Statement::Set(_) => self.rows(Privilege::Read),
            Statement::Use(database) => self.enter(database),
            Statement::Show(show) => self.show(show),
            Statement::Ddl(ddl) => self.ddl(ddl),
            Statement::Rule(rule) => match &**rule {
                RuleStatement::Create { table, .. }
                | RuleStatement::Drop { table }
                | RuleStatement::DeclareForeignKeys { table, .. } => {
                    self.named_in(table, Privilege::Ddl);
                }
                RuleStatement::CreateForDatabase { database, .. }
                | RuleStatement::DropForDatabase { database } => {
                    let (database, name) = (Some(database.clone()), String::new());
                    self.named_in(&sql::ObjectName { database, name }, Privilege::Ddl);
                }
                RuleStatement::Reshard { .. } => self.server("ALTER TABLE ... RESHARD"),
                RuleStatement::CancelJob { .. } => self.server("CANCEL DDL JOB"),
            },
            Statement::Resolve(_) => self.server("RESOLVE TRANSACTION"),
            Statement::Flush => self.server("FLUSH"),
            Statement::Other => self.server("this kind of statement"),
            // Prepared text is checked separately; the other statements reveal no data.
            Statement::SqlPrepare(_)
            | Statement::ExecuteImmediate(_)
            | Statement::SqlExecute
            // Checked later against the user name, since users may change their own password.
            | Statement::Account(_)
            | Statement::Empty
            | Statement::Transaction(_)
            | Statement::BadClause(_)
            | Statement::Kill { .. }
            | Statement::GetDiagnostics(_)
            | Statement::UnlockTables
            | Statement::ServerAdmin(_) => {}
        }
        self.files_and_calls(statement);
    }

    /// Adds the privileges for file access and stored functions, which any statement may use.
    fn files_and_calls(&mut self, statement: &Statement) {
        if self.flags.into_file || self.flags.reads_file {
            self.server(FILES);
        }
        let runs_calls = match statement {
            Statement::Ddl(ddl) => matches!(&**ddl, Ddl::CreateTable(t) if t.query.is_some()),
            Statement::Rule(_) | Statement::Show(_) => false,
            _ => true,
        };
        if runs_calls {
            self.stored_calls();
        }
    }

    /// UPDATE and DELETE require write on the tables that they modify and read on all others. Returning row
    /// data to the client also counts as reading.
    fn change(&mut self) {
        let mut cursor = Cursor::new(self.text, self.tokens, self.ctx.mode);
        cursor.index = sql::parse::verb_at(self.text, self.tokens);
        let targets = targets::of(cursor);
        let Some(targets) = targets.filter(|_| !self.shows_rows()) else {
            self.rows(Privilege::Write);
            return self.rows(Privilege::Read);
        };
        targets
            .iter()
            .for_each(|t| self.named_in(t, Privilege::Write));
        match targets.as_slice() {
            [only] if !self.reads_target() => self.rows_except(Some(only), Privilege::Read),
            _ => self.rows(Privilege::Read),
        }
    }

    /// True for DML that reveals row data to the client: RETURNING, LAST_INSERT_ID(v), `@x := v`.
    fn shows_rows(&self) -> bool {
        let flags = self.flags;
        flags.sets_last_insert_id || flags.writes_user_variables || self.has("RETURNING")
    }

    /// True for DML that reads the rows it modifies. The affected rows and errors about values reveal their
    /// data.
    fn reads_target(&self) -> bool {
        let is_value = |t: &Token| {
            matches!(t.kind, TokenKind::Str | TokenKind::Int | TokenKind::Decimal)
                || matches!(t.kind, TokenKind::Float | TokenKind::Param)
                || is_word(self.text, *t, b"NULL")
        };
        let gives = |t: &Token| [Op::Eq, Op::Assign].map(TokenKind::Op).contains(&t.kind);
        let ends = |t: &Token| {
            [Op::Comma, Op::Semicolon]
                .map(TokenKind::Op)
                .contains(&t.kind)
                || is_word(self.text, *t, b"LIMIT")
        };
        let is_plain = |at: usize| {
            let value = self.tokens.get(at + 1);
            value.is_some_and(is_value) && self.tokens.get(at + 2).is_none_or(ends)
        };
        let mut tokens = self.tokens.iter().enumerate();
        self.names.tables.len() > 1
            || self.has("WITH")
            || self.has("WHERE")
            || self.has("ORDER")
            || tokens.any(|(at, t)| gives(t) && !is_plain(at))
    }

    /// Calling a stored function requires the write privilege, because the function may modify data.
    fn stored_calls(&mut self) {
        for at in stored_calls(self.text, self.tokens, self.ctx.flavor) {
            let dot = at.checked_sub(1).and_then(|i| self.tokens.get(i));
            let is_qualified = dot.is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
            let named = at
                .checked_sub(2)
                .and_then(|i| name_of(self.text, self.tokens[i]));
            let database = if is_qualified {
                named
            } else {
                self.ctx.database.map(str::to_string)
            };
            if let Some(database) = database {
                self.need(Privilege::Write, &database);
            }
        }
    }

    fn has(&self, word: &str) -> bool {
        let is = |t: &&Token| is_word(self.text, **t, word.as_bytes());
        self.tokens.iter().find(is).is_some()
    }

    fn server(&mut self, what: &'static str) {
        self.out.add(RequiredPrivilege::Server(what));
    }

    fn enter(&mut self, database: &str) {
        match database.eq_ignore_ascii_case("information_schema") {
            true => {}
            false if is_system_schema(database) => self.server(SYSTEM_SCHEMAS),
            // Virtual tables show each user only their own rows.
            false if is_own(self.ctx.catalog, database) => {}
            false => self.out.add(RequiredPrivilege::Enter(database.to_string())),
        }
    }

    fn need(&mut self, privilege: Privilege, database: &str) {
        match database.eq_ignore_ascii_case("information_schema") {
            true => {}
            false if is_system_schema(database) => self.server(SYSTEM_SCHEMAS),
            false => self
                .out
                .add(RequiredPrivilege::In(privilege, database.to_string())),
        }
    }

    /// Requires a privilege on the database of the object `name`.
    fn named_in(&mut self, name: &ObjectName, privilege: Privilege) {
        if let Some(database) = name.database.as_deref().or(self.ctx.database) {
            self.need(privilege, database);
        }
    }

    /// Requires a privilege on every database that the statement may reference.
    fn rows(&mut self, privilege: Privilege) {
        self.rows_except(None, privilege);
    }

    /// Like `rows`, but ignores references to `target`.
    fn rows_except(&mut self, target: Option<&ObjectName>, privilege: Privilege) {
        let is_target = |database: &str, table: &str| {
            target.is_some_and(|t| {
                let own = t.database.as_deref().or(self.ctx.database);
                own.is_some_and(|d| d == database) && t.name == table
            })
        };
        let mut information_schema = self
            .ctx
            .database
            .is_some_and(|d| d.eq_ignore_ascii_case("information_schema"));
        let (mut elsewhere, mut found) = (target.is_some(), Vec::new());
        for (i, t) in self.tokens.iter().enumerate() {
            let Some(name) = name_of(self.text, *t) else {
                continue;
            };
            if self.tokens.get(i + 1).map(|t| t.kind) != Some(TokenKind::Op(Op::Dot)) {
                continue;
            }
            let previous = i.checked_sub(1).and_then(|b| self.tokens.get(b));
            if previous.is_some_and(|t| t.kind == TokenKind::Op(Op::Dot)) {
                continue;
            }
            if name.eq_ignore_ascii_case("information_schema") {
                information_schema = true;
            } else if is_system_schema(&name) {
                found.push(name);
            } else if let Some(known) = self.database_like(&name) {
                elsewhere = true;
                let table = self.tokens.get(i + 2).and_then(|t| name_of(self.text, *t));
                if !table.is_some_and(|t| is_target(&name, &t)) {
                    found.push(known);
                }
            }
        }
        let tables = self.names.tables.iter().map(|t| &t.name);
        let tables = tables.filter(|n| !is_target(&n.database, &n.table));
        found.extend(tables.map(|n| n.database.clone()));
        found.iter().for_each(|d| self.need(privilege, d));
        if let Some(unknown) = &self.names.unknown {
            // Check as for an existing database first: the error must not reveal which ones exist.
            self.need(privilege, &unknown.database);
            self.server("access to a database that is not in the catalog");
        }
        if information_schema {
            self.tables_of_other_users();
        }
        // Names that are not in the catalog are treated as tables of the current database.
        if self.names.tables.is_empty()
            && !(elsewhere || information_schema)
            && (privilege != Privilege::Read || self.names_table())
            && let Some(database) = self.ctx.database
        {
            self.need(privilege, database);
        }
    }

    /// The catalog's spelling of a database name; servers may be configured to ignore case.
    fn database_like(&self, name: &str) -> Option<String> {
        let databases = &self.ctx.catalog.databases;
        if databases.contains_key(name) {
            return Some(name.to_string());
        }
        databases.keys().find(|d| d.is_name(name)).cloned()
    }

    /// True if the statement has a keyword that introduces a table other than DUAL.
    fn names_table(&self) -> bool {
        let dual = |i: usize| {
            let next = self.tokens.get(i + 1);
            next.is_some_and(|t| is_word(self.text, *t, b"DUAL"))
        };
        let mut words = self.tokens.iter().enumerate();
        words.any(|(i, t)| self.is_before_table(*t) && !dual(i))
    }

    fn is_before_table(&self, t: Token) -> bool {
        BEFORE_TABLE
            .iter()
            .any(|w| is_word(self.text, t, w.as_bytes()))
    }

    fn tables_of_other_users(&mut self) {
        let names = self.tokens.iter().filter_map(|t| name_of(self.text, *t));
        let shows_others = |name: &String| {
            let begins = name.chars().take(7).collect::<String>();
            may_be(&begins, "INNODB_") || OTHER_USERS_TABLES.iter().any(|t| may_be(name, t))
        };
        if names.into_iter().any(|n| shows_others(&n)) {
            self.server("reading tables that expose other users' activity");
        }
    }

    fn show(&mut self, show: &Show) {
        match show {
            Show::Table { table } => {
                if let Some(database) = table.database.as_deref().or(self.ctx.database) {
                    self.enter(database);
                }
            }
            Show::Database(database) | Show::Routine(database) => {
                if let Some(database) = database.as_deref().or(self.ctx.database) {
                    self.enter(database);
                }
            }
            Show::Shards | Show::Instances | Show::DdlJobs | Show::ReshardJobs | Show::GlobalTransactions => {
                self.server("viewing cluster state");
            }
            Show::FromShard { .. } => self.server("viewing the state of a shard's server"),
            Show::AnyShard if self.has("USER") => self.server("viewing accounts"),
            // `SHOW EVENTS FROM database` and similar.
            Show::AnyShard => {
                let behind = |w: &[Token]| {
                    let from = [&b"FROM"[..], b"IN"]
                        .iter()
                        .any(|f| is_word(self.text, w[0], f));
                    from.then(|| name_of(self.text, w[1])).flatten()
                };
                let named: Vec<_> = self.tokens.windows(2).filter_map(behind).collect();
                for name in named {
                    if let Some(database) = self.database_like(&name) {
                        self.enter(&database);
                    }
                }
            }
            // These filter out the rows that the user may not see.
            Show::ShardedTables
            | Show::GlobalIndexes(_)
            | Show::ProxySessions
            | Show::ProcessList { .. }
            | Show::ProxyStatus
            | Show::Status { .. }
            | Show::Unsupported
            // Transaction ids cannot be guessed.
            | Show::TransactionStatus(_)
            | Show::Databases
            | Show::Grants { .. }
            | Show::Diagnostics(_)
            | Show::ServerState(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;
