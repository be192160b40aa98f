//! Which rights a statement needs, read off its kind and the names in it.
//!
//! Like [`crate::names`] it may ask for too much and never for too little: every name that could mean a
//! database or a table counts as if it did.

mod options;
mod targets;

use crate::analyze::scope::is_system_schema;
use crate::analyze::unknown_call::{stored_call, stored_calls};
use crate::names::Named;
use crate::plan::PlanContext;
use crate::traits::{Traits, is_word};
use crate::virtual_tables::is_own;
use catalog::SameName;
use catalog::{Right, User};
use smallvec::SmallVec;
use sql::cursor::Cursor;
use sql::ddl::Ddl;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::set::Set;
use sql::shard_by::RuleStatement;
use sql::show::Show;
use sql::{ObjectName, Statement};

/// One thing that a statement needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Privilege {
    /// A right in a database.
    In(Right, String),
    /// Any right in a database: looking at what it has.
    Enter(String),
    /// Admin on every database, and what for.
    Server(&'static str),
}

/// Everything that a statement needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequiredPrivileges(SmallVec<[Privilege; 2]>);

const OWN_SCHEMAS: &str = "the server's own schemas";
const FILES: &str = "files on a server's machine";

/// Tables of information_schema that show what other users do or have.
const OF_OTHER_USERS: [&str; 11] = [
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

/// Words behind which a table stands.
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
    /// What a statement needs in a session with this database.
    pub(crate) fn of(
        ctx: PlanContext<'_>,
        text: &[u8],
        tokens: &[Token],
        statement: &Statement,
        names: &Named,
        traits: Traits,
    ) -> Self {
        let mut r = Reader {
            ctx,
            text,
            tokens,
            names,
            traits,
            out: RequiredPrivileges::default(),
        };
        r.statement(statement);
        r.out
    }

    /// The first need that a user's rights do not cover.
    pub fn missing(&self, user: &User) -> Option<&Privilege> {
        self.0.iter().find(|need| match need {
            Privilege::In(right, database) => !user.may(*right, database),
            Privilege::Enter(database) => !user.may_enter(database),
            Privilege::Server(_) => !user.is_admin(),
        })
    }

    /// The database, if the right to read one is all that is needed.
    pub fn only_reading(&self) -> Option<&str> {
        match &self.0[..] {
            [Privilege::In(Right::Read, database)] => Some(database),
            _ => None,
        }
    }

    /// What a change of structure needs if its tables turn out to be temporary ones.
    pub fn of_temporary_tables(&self) -> Self {
        let lesser = |need: &Privilege| match need {
            Privilege::In(Right::Ddl, database) => Privilege::In(Right::Write, database.clone()),
            other => other.clone(),
        };
        Self(self.0.iter().map(lesser).collect())
    }

    fn add(&mut self, need: Privilege) {
        if !self.0.contains(&need) {
            self.0.push(need);
        }
    }
}

/// True if a server may take a name for this one: letters beyond ASCII can be other cases of those in it,
/// such as a dotted I.
fn may_be(name: &str, known: &str) -> bool {
    let mut known = known.chars();
    let same = |c: char| {
        let k = known.next();
        k.is_some_and(|k| !c.is_ascii() || c.eq_ignore_ascii_case(&k))
    };
    name.chars().all(same) && known.next().is_none()
}

/// True if the statement from a token on, which is explained, is a query.
fn explains_read(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut behind = tokens.iter().skip(at);
    let first = behind.find(|t| t.kind != TokenKind::Op(Op::LParen));
    let verb = |w: &&[u8]| first.is_some_and(|t| is_word(text, *t, w));
    [&b"SELECT"[..], b"WITH", b"TABLE", b"VALUES"]
        .iter()
        .any(verb)
}

/// True for ANALYZE of a change, which is carried out.
pub(crate) fn analyzes_change(text: &[u8], tokens: &[Token], statement: &Statement) -> bool {
    let Statement::Explain(at) = statement else {
        return false;
    };
    let mut head = tokens.iter().take(*at);
    head.any(|t| is_word(text, *t, b"ANALYZE")) && !explains_read(text, tokens, *at)
}

struct Reader<'a> {
    ctx: PlanContext<'a>,
    text: &'a [u8],
    tokens: &'a [Token],
    names: &'a Named,
    traits: Traits,
    out: RequiredPrivileges,
}

impl Reader<'_> {
    fn statement(&mut self, statement: &Statement) {
        let traits = self.traits;
        match statement {
            Statement::Query | Statement::Do | Statement::Handler | Statement::ExplainShard(_) => {
                self.rows(Right::Read);
                if traits.locking {
                    self.rows(Right::Write);
                }
            }
            Statement::Insert(Some(insert)) => {
                self.named_in(&insert.table, Right::Write);
                // The target itself is not read, unless its new rows come back.
                let target = (!self.shows_rows()).then_some(&insert.table);
                self.rows_beside(target, Right::Read);
            }
            Statement::Update | Statement::Delete => self.change(),
            Statement::Insert(None) => {
                self.rows(Right::Write);
                self.rows(Right::Read);
            }
            // Whoever holds a lock keeps all others from writing.
            Statement::Call | Statement::LockTables => self.rows(Right::Write),
            Statement::Load(_) => {
                if !self.has("LOCAL") {
                    self.server(FILES);
                }
                self.rows(Right::Write);
            }
            Statement::Explain(at) => {
                let reads = explains_read(self.text, self.tokens, *at);
                self.rows(if reads { Right::Read } else { Right::Write });
            }
            Statement::Set(Set::Global(_)) => self.server("SET GLOBAL"),
            Statement::Set(_) => self.rows(Right::Read),
            Statement::Use(database) => self.enter(database),
            Statement::Show(show) => self.show(show),
            Statement::Ddl(ddl) => self.ddl(ddl),
            Statement::Rule(rule) => match &**rule {
                RuleStatement::Create { table, .. } | RuleStatement::Drop { table } => {
                    self.named_in(table, Right::Ddl);
                }
                RuleStatement::Reshard { .. } => self.server("ALTER TABLE ... RESHARD"),
                RuleStatement::CancelJob { .. } => self.server("CANCEL DDL JOB"),
            },
            Statement::Resolve(_) => self.server("RESOLVE TRANSACTION"),
            Statement::Flush => self.server("FLUSH"),
            Statement::Other => self.server("this kind of statement"),
            // The text that is prepared is looked at by itself; the others say nothing of data.
            Statement::SqlPrepare(_)
            | Statement::ExecuteImmediate(_)
            | Statement::SqlExecute
            // Checked with the user's name, which changes its own password.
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

    /// What a statement of any kind may do besides.
    fn files_and_calls(&mut self, statement: &Statement) {
        if self.traits.into_file || self.traits.reads_file {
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

    /// UPDATE and DELETE: to write in the tables that they change, and to read in all others. What comes
    /// back to the client is read, too.
    fn change(&mut self) {
        let mut cursor = Cursor::new(self.text, self.tokens, self.ctx.mode);
        cursor.index = sql::parse::verb_at(self.text, self.tokens);
        let targets = targets::of(cursor);
        let Some(targets) = targets.filter(|_| !self.shows_rows()) else {
            self.rows(Right::Write);
            return self.rows(Right::Read);
        };
        targets.iter().for_each(|t| self.named_in(t, Right::Write));
        match targets.as_slice() {
            [only] if !self.reads_target() => self.rows_beside(Some(only), Right::Read),
            _ => self.rows(Right::Read),
        }
    }

    /// True for a change that tells its client what the rows have: RETURNING, LAST_INSERT_ID(v), `@x := v`.
    fn shows_rows(&self) -> bool {
        let traits = self.traits;
        traits.sets_last_insert_id || traits.writes_user_variables || self.has("RETURNING")
    }

    /// True for a change that looks at the rows that it changes: which ones they are, and errors about their
    /// values, tell what they have.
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

    /// What a stored function changes, its caller changes.
    fn stored_calls(&mut self) {
        for at in stored_calls(self.text, self.tokens, self.ctx.flavor) {
            let dot = at.checked_sub(1).and_then(|i| self.tokens.get(i));
            let is_qualified = dot.is_some_and(|t| t.kind == TokenKind::Op(Op::Dot));
            let named = at
                .checked_sub(2)
                .and_then(|i| name_of(self.text, self.tokens[i]));
            let database = match is_qualified {
                true => named,
                false => self.ctx.database.map(str::to_string),
            };
            if let Some(database) = database {
                self.need(Right::Write, &database);
            }
        }
    }

    fn has(&self, word: &str) -> bool {
        let is = |t: &&Token| is_word(self.text, **t, word.as_bytes());
        self.tokens.iter().find(is).is_some()
    }

    fn server(&mut self, what: &'static str) {
        self.out.add(Privilege::Server(what));
    }

    fn enter(&mut self, database: &str) {
        match database.eq_ignore_ascii_case("information_schema") {
            true => {}
            false if is_system_schema(database) => self.server(OWN_SCHEMAS),
            // There, all see what is their own.
            false if is_own(self.ctx.catalog, database) => {}
            false => self.out.add(Privilege::Enter(database.to_string())),
        }
    }

    fn need(&mut self, right: Right, database: &str) {
        match database.eq_ignore_ascii_case("information_schema") {
            true => {}
            false if is_system_schema(database) => self.server(OWN_SCHEMAS),
            false => self.out.add(Privilege::In(right, database.to_string())),
        }
    }

    /// In the database of an object that the statement names.
    fn named_in(&mut self, name: &ObjectName, right: Right) {
        if let Some(database) = name.database.as_deref().or(self.ctx.database) {
            self.need(right, database);
        }
    }

    /// The same right in every database that the statement could mean.
    fn rows(&mut self, right: Right) {
        self.rows_beside(None, right);
    }

    /// The same, as if one table were not named.
    fn rows_beside(&mut self, target: Option<&ObjectName>, right: Right) {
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
            let behind = i.checked_sub(1).and_then(|b| self.tokens.get(b));
            if behind.is_some_and(|t| t.kind == TokenKind::Op(Op::Dot)) {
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
        found.iter().for_each(|d| self.need(right, d));
        if let Some(unknown) = &self.names.unknown {
            // First as with one that is there: the error must not say which are.
            self.need(right, &unknown.database);
            self.server("a database that only a shard knows");
        }
        if information_schema {
            self.tables_of_other_users();
        }
        // Names that the catalog does not know stand for tables of the current database.
        if self.names.tables.is_empty()
            && !(elsewhere || information_schema)
            && (right != Right::Read || self.names_table())
            && let Some(database) = self.ctx.database
        {
            self.need(right, database);
        }
    }

    /// The catalog's spelling of a database; servers may be told to ignore the case of names.
    fn database_like(&self, name: &str) -> Option<String> {
        let databases = &self.ctx.catalog.databases;
        if databases.contains_key(name) {
            return Some(name.to_string());
        }
        databases.keys().find(|d| d.is_name(name)).cloned()
    }

    /// True if a word stands behind which a table is named, other than DUAL.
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
            may_be(&begins, "INNODB_") || OF_OTHER_USERS.iter().any(|t| may_be(name, t))
        };
        if names.into_iter().any(|n| shows_others(&n)) {
            self.server("tables that show what other users do");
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
            Show::Shards | Show::DdlJobs | Show::ReshardJobs | Show::GlobalTransactions => {
                self.server("looking at the cluster");
            }
            Show::OfShard { .. } => self.server("looking at a shard's server"),
            Show::Anywhere if self.has("USER") => self.server("looking at accounts"),
            // SHOW EVENTS FROM database and the like.
            Show::Anywhere => {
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
            // Rows that are not the user's are left out.
            Show::ShardedTables
            | Show::ProxySessions
            | Show::ProcessList { .. }
            | Show::ProxyStatus
            | Show::Status { .. }
            | Show::Unsupported
            // Nobody can guess a name.
            | Show::TransactionStatus(_)
            | Show::Databases
            | Show::Grants { .. }
            | Show::Diagnostics(_)
            | Show::OneServer(_) => {}
        }
    }

    fn ddl(&mut self, ddl: &Ddl) {
        self.table_options();
        match ddl {
            Ddl::CreateTable(t) if t.temporary => {
                self.named_in(&t.table, Right::Write);
                self.rows_beside(Some(&t.table), Right::Read);
            }
            Ddl::CreateTable(t) => {
                self.named_in(&t.table, Right::Ddl);
                self.rows_if_any(Right::Read);
            }
            Ddl::AlterTable { table, .. } | Ddl::DropIndex(table) | Ddl::Truncate(table) => {
                self.named_in(table, Right::Ddl);
                self.rows(Right::Ddl);
            }
            Ddl::CreateIndex { table, .. } => self.named_in(table, Right::Ddl),
            Ddl::DropTable {
                tables, temporary, ..
            } => {
                let right = if *temporary { Right::Write } else { Right::Ddl };
                tables.iter().for_each(|t| self.named_in(t, right));
            }
            Ddl::RenameTable { pairs, .. } => pairs.iter().for_each(|(from, to)| {
                self.named_in(from, Right::Ddl);
                self.named_in(to, Right::Ddl);
            }),
            Ddl::CreateDatabase { name, .. } | Ddl::DropDatabase { name, .. } => {
                self.need(Right::Admin, name);
            }
            Ddl::AlterDatabase(name) => {
                if let Some(name) = name.as_deref().or(self.ctx.database) {
                    self.need(Right::Admin, name);
                }
            }
            // What they hold runs with the proxy's rights, whoever calls it later.
            Ddl::CreateView { view, query, .. } => {
                let tokens = self.tokens.get(*query..).unwrap_or_default();
                if stored_call(self.text, tokens, self.ctx.flavor).is_some() {
                    // A server may run it while the view is made, with the rights of who stores it.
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
                    self.named_in(&new, Right::Ddl);
                }
            }
            Ddl::DropView { views, .. } => {
                views.iter().for_each(|v| self.named_in(v, Right::Ddl));
            }
            Ddl::Maintain(tables) => {
                let first = self.tokens.first();
                let reads = first.is_some_and(|t| is_word(self.text, *t, b"CHECKSUM"));
                let right = if reads { Right::Read } else { Right::Write };
                tables.iter().for_each(|t| self.named_in(t, right));
            }
        }
    }

    /// That of ALTER EVENT ... RENAME TO.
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
        self.named_in(name, Right::Ddl);
        self.rows_if_any(Right::Read);
        self.rows_if_any(Right::Write);
    }

    /// Like `rows`, for statements that need not touch a table of the current database.
    fn rows_if_any(&mut self, right: Right) {
        let before = self.out.clone();
        self.rows(right);
        if self.names.tables.is_empty()
            && let Some(database) = self.ctx.database
        {
            let guessed = Privilege::In(right, database.to_string());
            if !before.0.contains(&guessed) {
                self.out.0.retain(|n| *n != guessed);
            }
        }
    }
}

#[cfg(test)]
mod tests;
