//! From a statement to its plan.
//!
//! A plan is made once per digest and kept; it is what runs and what EXPLAIN SHARD prints. Where the shards
//! depend on the values of one execution, [`Forward::route`] and [`InsertPlan::route`] turn the plan into
//! an [`Operator`] with the values put in.

mod by_proxy;
pub mod ddl;
mod do_statement;
pub mod explain;
pub mod filter;
mod forward;
pub mod gather;
pub mod insert;
pub mod key_literals;
mod keyed;
mod lock_clause;
pub mod locks_by_key;
pub mod merge;
pub mod named_rows;
mod never;
pub mod partitions;
mod reference_locks;
mod rows;
mod sequences;
mod server;
mod set;
pub mod shared_subqueries;
mod show;
pub mod staged;
mod temporary;
mod through_view;
mod unused_views;

use self::ddl::DdlPlan;
use crate::Refusal;
use crate::account_tables;
use crate::analyze::scope::database_of_proxies;
use crate::names::{Named, named};
use crate::privileges::{self, RequiredPrivileges};
use crate::stored_function::StoredCalls;
use crate::traits::{Traits, is_word};
use crate::{own_triggers, stored_code, virtual_tables};
use catalog::definition::ROW_ID;
use catalog::{Catalog, SameName, ShardId, Table, TableName};
use errors::{ErrorClass, NameError, PrepareError, ReadError, SettingError, SqlError, WriteError};
use smallvec::SmallVec;
use sql::user_variable::user_variable_name;
use sql::{Flavor, LexMode, Lexed, Op, Statement, Token, TokenKind, classify};
use std::sync::Arc;

pub use by_proxy::Local;
pub use forward::{
    Access, Forward, Keyed, Operator, Pin, RouteContext, SessionFacts, Shards, Target,
};
pub use insert::{InsertPlan, InsertRoute, RowIds};
pub use show::shard_of_table;
pub use temporary::TemporaryPlan;

/// User variables that are not for clients.
const OWN_VARIABLES: [&str; 3] = [
    "shardwright_gid",
    "shardwright_relative",
    "shardwright_undoing",
];

/// True if a server may take a variable for this one: MySQL ignores accents, and blanks at the end.
fn may_be_spelled(known: &str, name: &str) -> bool {
    let is_accented = |c: char| matches!(c, '\u{C0}'..='\u{24F}' | '\u{1E00}'..='\u{212B}');
    let name = name.trim_end_matches(' ');
    let mut pairs = name.chars().zip(known.chars());
    name.chars().count() == known.len() && pairs.all(|(c, k)| c == k || is_accented(c))
}

/// What will be done with a statement.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant)] // nearly all plans are the large one
pub enum Plan {
    /// The proxy does it by itself.
    Local(Box<Local>),
    /// It is sent as it is, to one shard or to several.
    Forward(Forward),
    /// INSERT or REPLACE into a sharded or reference table: rows are split by shard.
    Insert(Box<InsertPlan>),
    /// SHOW TABLES and the like: each shard lists its own objects, merged by name.
    List(List),
    /// SHOW DATABASES: a shard answers, for the databases that the user may see.
    Databases(ShardId),
    /// SHOW CREATE PROCEDURE and the like: a shard answers, which shows a body to few.
    /// The name is that of the routine's database.
    Routine(ShardId, Option<String>),
    /// SHOW VARIABLES of the session: a shard answers, and those that the proxy keeps are put in.
    Variables(ShardId),
    /// SHOW CREATE TABLE: a shard answers, and the table's sharding rule is added.
    Definition(ShardId, Arc<Table>),
    /// It names a table that the catalog does not know: it runs if the session has a temporary one.
    Temporary(Box<TemporaryPlan>),
    /// A change of structure.
    Ddl(Box<DdlPlan>),
    /// It is not run.
    Refuse(Refusal),
}

/// A listing of a database whose objects may live on several shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List {
    /// The database's default shard, whose rows win.
    pub home: ShardId,
    /// Other shards with objects of the database that the home does not have.
    pub others: Vec<ShardId>,
    /// The database, for SHOW TABLE STATUS of one with sharded tables, whose sizes are added up.
    pub sizes_of: Option<String>,
    /// Tables that are left out because they have not got their rows yet.
    pub unfilled: Vec<String>,
    /// True for SHOW TRIGGERS, whose result is filtered to hide the undo triggers.
    pub of_triggers: bool,
}

impl List {
    /// All shards that list, the home first.
    pub fn shards(&self) -> Vec<ShardId> {
        let mut out = vec![self.home];
        out.extend(&self.others);
        out
    }
}

/// A statement with all that is read off it once.
#[derive(Debug)]
pub struct Planned {
    /// What will be done.
    pub plan: Plan,
    /// What it asks of its session and connection.
    pub traits: Traits,
    /// Ids that it gives itself, where their values tell what [`Traits::gives_id`] leaves open.
    pub given_ids: insert::GivenIds,
    /// What it asks of its user.
    pub privileges: RequiredPrivileges,
    /// Tables of the catalog that it names.
    pub tables: SmallVec<[TableName; 2]>,
    /// The table whose rows it changes through a view of several shards.
    pub behind_view: Option<TableName>,
    /// The views over several shards that an UPDATE or DELETE of other tables reads.
    pub read_views: Vec<TableName>,
    /// True if the digest says all there is to say, so that the plan serves every text with it.
    pub is_cacheable: bool,
    /// Where and how a statement about another one (EXPLAIN, PREPARE) holds it; for those that look inside.
    pub statement: Statement,
}

/// What a statement is planned against.
#[derive(Debug, Clone, Copy)]
pub struct PlanContext<'a> {
    /// The catalog snapshot.
    pub catalog: &'a Catalog,
    /// Current database, as shards have it.
    pub database: Option<&'a str>,
    /// The proxies' own database is current, which no shard has.
    pub in_own: bool,
    /// How text is read.
    pub mode: LexMode,
    /// What kind of servers the shards are.
    pub flavor: Flavor,
}

impl Planned {
    /// Reads and plans one statement.
    pub fn of(ctx: PlanContext<'_>, text: &[u8], lexed: &Lexed) -> Self {
        Self::with_calls(ctx, text, lexed, StoredCalls::Unknown)
    }

    /// The same where the stored functions that it calls were looked up. Such a plan serves one execution:
    /// the catalog does not change with them.
    pub fn with_calls(
        ctx: PlanContext<'_>,
        text: &[u8],
        lexed: &Lexed,
        calls: StoredCalls,
    ) -> Self {
        let statement = classify(text, lexed, ctx.mode);
        let tokens = &lexed.tokens[..];
        let all = named(ctx.catalog, ctx.database, text, tokens);
        let used = unused_views::without(ctx, (text, tokens), &statement, &all);
        let names = used.as_ref().unwrap_or(&all);
        let traits = traits_of(ctx, (text, tokens), &statement, names, calls);
        let privileges = RequiredPrivileges::of(ctx, text, tokens, &statement, &all, traits);
        let source = Read {
            ctx,
            text,
            tokens,
            traits,
            names,
        };
        let plan = match source.check_names(lexed, &statement) {
            Err(refusal) => Plan::Refuse(refusal),
            Ok(()) => source
                .plan(&statement)
                .or_else(|r| source.refused_until_run(r, &statement))
                .unwrap_or_else(|r| source.refused(r, &statement)),
        };
        let privileges = match &plan {
            // Everybody sees something there. Its other tables are checked once rows stand in for these.
            Plan::Local(local) if is_of_proxies(local) => RequiredPrivileges::default(),
            _ => privileges,
        };
        let is_for_ids_alone =
            traits.gives_id && !traits.stored_code && !Traits::of(text, tokens).last_insert_id;
        let given_ids = is_for_ids_alone.then(|| insert::GivenIds::of(&statement, names));
        let view = crate::views::changed_through(source, &statement);
        let only_reads = matches!(
            (&statement, &view),
            (Statement::Update | Statement::Delete, Ok(None))
        );
        let is_read = |t: &&Arc<Table>| only_reads && crate::views::is_spread(ctx.catalog, t);
        let read_views = names.tables.iter().filter(is_read);
        Self {
            plan,
            read_views: read_views.map(|t| t.name.clone()).collect(),
            behind_view: view.ok().flatten().map(|v| v.table.name.clone()),
            traits,
            given_ids: given_ids.unwrap_or_default(),
            privileges,
            tables: names.tables.iter().map(|t| t.name.clone()).collect(),
            is_cacheable: matches!(
                statement,
                Statement::Query
                    | Statement::Insert(Some(_))
                    | Statement::Update
                    | Statement::Delete
                    | Statement::Transaction(_)
            ) && !may_name_by_text(text, tokens)
                && lexed.is_for(ctx.catalog.lower_case_names),
            statement,
        }
    }
}

/// What a statement asks of its session and connection, by its words, its kind and its tables.
fn traits_of(
    ctx: PlanContext<'_>,
    (text, tokens): (&[u8], &[Token]),
    statement: &Statement,
    names: &Named,
    calls: StoredCalls,
) -> Traits {
    let mut traits = Traits::of(text, tokens);
    traits.stored_calls = calls;
    traits.clock |= calls != StoredCalls::Unknown;
    traits.non_deterministic |= calls == StoredCalls::OnCopies;
    traits.last_value |= ctx.mode.foreign_grammar && crate::traits::has_currval(text, tokens);
    if ctx.in_own {
        // DATABASE() is not what a connection would say.
        traits.session_values |= virtual_tables::asks_for_current(text, tokens);
    }
    if names.information_schema {
        let triggers = own_triggers::replaced(ctx.database, text, tokens);
        traits.session_values |= !triggers.is_empty();
    }
    traits.stored_code = stored_code::may_run(ctx, (text, tokens), statement, names, calls);
    let reads = matches!(
        statement,
        Statement::Query | Statement::Do | Statement::Explain(_)
    );
    traits.analyzes_change = privileges::analyzes_change(text, tokens, statement);
    // What a view calls is not seen here.
    let has_view = names.tables.iter().any(|t| t.is_view());
    traits.changes_nothing = reads && !traits.stored_code && !traits.analyzes_change && !has_view;
    traits.gives_id = insert::gives_id(statement, names);
    // What runs inside may ask for it.
    traits.last_insert_id |= traits.stored_code || traits.gives_id;
    let opens_nothing = matches!(
        statement,
        Statement::Query | Statement::Do | Statement::SqlPrepare(_)
    );
    traits.keeps_conditions =
        opens_nothing && !traits.stored_code && !stored_code::has_from(text, tokens);
    match statement {
        Statement::Query => traits.may_show_sizes = names.information_schema,
        Statement::Insert(_) | Statement::Update | Statement::Delete => traits.changes_rows = true,
        Statement::Call | Statement::Other => traits.runs_statements = true,
        Statement::Load(load) => (traits.loads, traits.loads_local_file) = (true, load.local),
        _ => {}
    }
    traits
}

/// Reserved words behind which a text is a value.
const BEFORE_VALUES: [&[u8]; 21] = [
    b"AND",
    b"BETWEEN",
    b"BINARY",
    b"BY",
    b"CASE",
    b"DISTINCT",
    b"DIV",
    b"ELSE",
    b"HAVING",
    b"IN",
    b"INTERVAL",
    b"LIKE",
    b"NOT",
    b"OR",
    b"REGEXP",
    b"RLIKE",
    b"SELECT",
    b"THEN",
    b"WHEN",
    b"WHERE",
    b"XOR",
];

/// True if a text may be a name: an alias (`a AS 'b'`, `a 'b'`), a collation. Statements that differ in
/// nothing but texts share a cached plan, which must not depend on one.
fn may_name_by_text(text: &[u8], tokens: &[Token]) -> bool {
    (1..tokens.len()).any(|i| {
        let before = tokens[i - 1];
        let is_value = match before.kind {
            TokenKind::Op(Op::RParen) => false,
            TokenKind::Op(_) => true,
            // Behind a dot every word is a name.
            TokenKind::Word => {
                let behind_dot = i > 1 && tokens[i - 2].kind == TokenKind::Op(Op::Dot);
                !behind_dot && BEFORE_VALUES.iter().any(|w| is_word(text, before, w))
            }
            _ => false,
        };
        tokens[i].kind == TokenKind::Str && !is_value
    })
}

/// True for what the proxies know: whoever asks sees their own part of it.
fn is_of_proxies(local: &Local) -> bool {
    matches!(local, Local::VirtualTables(_) | Local::VirtualListing(_))
}

/// A statement as far as it is read: what every planner step looks at.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    pub ctx: PlanContext<'a>,
    pub text: &'a [u8],
    pub tokens: &'a [sql::Token],
    pub traits: Traits,
    pub names: &'a Named,
}

impl Read<'_> {
    /// Refuses names of which it is not sure what they mean, and those that are not for clients.
    fn check_names(self, lexed: &Lexed, statement: &Statement) -> Result<(), Refusal> {
        if !lexed.is_for(self.ctx.catalog.lower_case_names) {
            return Err(PrepareError::NeedsPrepare.into());
        }
        // Folded, a letter of another character set may be one of ASCII.
        let matter = || {
            self.ctx.flavor.lower_case_names
                || self.names.may_mean_others(self.ctx.catalog, statement)
        };
        if lexed.has_undecoded_names && matter() {
            return Err(NameError::NotUtf8.into());
        }
        if let Some(name) = sql::ident::unsure_name(self.text, self.tokens) {
            return Err(NameError::UnsureCapital { name }.into());
        }
        let start = sql::cursor::Cursor::new(self.text, self.tokens, self.ctx.mode);
        own_triggers::check(self.ctx.database, start, statement)?;
        match database_of_proxies(self.text, self.tokens) {
            Some(own) => Err(Refusal::unknown_database(own)),
            None => Ok(()),
        }
    }

    fn plan(self, statement: &Statement) -> Result<Plan, Refusal> {
        if *statement == Statement::Query {
            let accounts = account_tables::find(self.ctx.database, self.text, self.tokens);
            if !accounts.is_empty() {
                return Ok(by_proxy::account_tables(accounts));
            }
            let home = (self.ctx.catalog, self.ctx.in_own);
            let known = virtual_tables::find(home, self.text, self.tokens);
            if !known.is_empty() {
                return Ok(by_proxy::virtual_tables(known));
            }
        }
        self.check_variables()?;
        self.check_row_id(statement)?;
        match statement {
            Statement::Query
            | Statement::Insert(_)
            | Statement::Update
            | Statement::Delete
            | Statement::Call
            | Statement::Load(_)
            | Statement::Other
            | Statement::Ddl(_)
            | Statement::Do
                if self.traits.last_value =>
            {
                Err(ReadError::LastValue.into())
            }
            Statement::Query
            | Statement::Insert(_)
            | Statement::Update
            | Statement::Delete
            | Statement::Explain(_)
            | Statement::Call
            | Statement::Load(_)
            | Statement::Do
            | Statement::Other => self.rows(statement),
            Statement::LockTables | Statement::Set(_) if self.names.pending.is_some() => {
                self.rows(statement)
            }
            Statement::LockTables => self.lock_tables(statement),
            Statement::Handler => self.rows(statement).map(|p| pinned(p, Pin::Handler)),
            Statement::Show(show) => self.show(show),
            Statement::ServerAdmin(what) => Err(server::administration(what)),
            Statement::Ddl(ddl) => Ok(Plan::Ddl(Box::new(self.ddl(ddl)?))),
            Statement::Set(set) => self.set(set),
            Statement::Empty if is_blank(self.text) => Err(SqlError::EmptyQuery.into()),
            Statement::BadClause(e) => Err(Refusal::syntax(e)),
            _ => Ok(by_proxy::of(statement)),
        }
    }

    /// Under its second name a key or an id would be written unseen.
    fn check_row_id(self, statement: &Statement) -> Result<(), Refusal> {
        let written = match statement {
            Statement::Insert(_) | Statement::Load(_) => self.tokens.len(),
            Statement::Update => {
                let is_where = |i: &usize| {
                    let is_name = self.tokens[i - 1].kind == TokenKind::Op(Op::Dot);
                    is_word(self.text, self.tokens[*i], b"WHERE") && !is_name
                };
                let condition = sql::parse::top_level(self.tokens).skip(1).find(is_where);
                condition.unwrap_or(self.tokens.len())
            }
            _ => return Ok(()),
        };
        let is_it =
            |t: &Token| sql::ident::name_of(self.text, *t).is_some_and(|n| n.is_name(ROW_ID));
        let mut tables = self.names.tables.iter();
        let of_several = tables.find(|t| t.sharding().is_some() && !t.has_column(ROW_ID));
        match of_several.filter(|_| self.tokens[..written].iter().any(is_it)) {
            None => Ok(()),
            Some(table) => {
                let table = table.name.to_string();
                Err(WriteError::RowIdAssigned { table }.into())
            }
        }
    }

    /// A statement that its stored functions may allow after all can be prepared; each execution decides.
    fn refused_until_run(self, refusal: Refusal, statement: &Statement) -> Result<Plan, Refusal> {
        let is_open = self.traits.stored_code && self.traits.stored_calls == StoredCalls::Unknown;
        if !is_open || refusal.class() != ErrorClass::Unsupported {
            return Err(refusal);
        }
        let traits = Traits {
            stored_calls: StoredCalls::OnCopies,
            ..self.traits
        };
        match (Read { traits, ..self }).plan(statement) {
            Ok(Plan::Forward(f)) => Ok(Plan::Forward(f.refused(refusal))),
            _ => Err(refusal),
        }
    }

    /// Each shard locks the tables that it has.
    fn lock_tables(self, statement: &Statement) -> Result<Plan, Refusal> {
        match sql::lock::parse(sql::cursor::Cursor::new(
            self.text,
            self.tokens,
            self.ctx.mode,
        )) {
            Some(lock) => Ok(by_proxy::lock_tables(lock)),
            // A server says what is wrong with it.
            None => self.rows(statement).map(|p| pinned(p, Pin::LockedTables)),
        }
    }

    /// Refuses user variables whose names are not sure, and those by which shards keep images.
    fn check_variables(&self) -> Result<(), SettingError> {
        if !self.traits.reads_user_variables {
            return Ok(());
        }
        for t in self.tokens.iter().filter(|t| t.kind == TokenKind::UserVar) {
            let written = &self.text[t.range()];
            match user_variable_name(written) {
                // A lone @, as in `user`@ `host`, is the server's to judge.
                None if written.len() > 1 => {
                    let name = String::from_utf8_lossy(written).into_owned();
                    return Err(SettingError::VariableName { name });
                }
                Some(own)
                    if OWN_VARIABLES
                        .iter()
                        .any(|known| may_be_spelled(known, &own)) =>
                {
                    let variable = format!("@{own}");
                    return Err(SettingError::UnknownOwnVariable { variable });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The shard for statements that any shard can answer.
    fn default_shard(&self) -> Result<ShardId, Refusal> {
        let shard = self.ctx.catalog.default_shard(self.ctx.database);
        shard.ok_or_else(no_shards)
    }
}

/// True for a text without even a comment.
fn is_blank(text: &[u8]) -> bool {
    let blank = |b: &u8| b.is_ascii_whitespace() || *b == b';';
    text.iter().all(blank)
}

/// The connection stays with the session after it.
fn pinned(plan: Plan, pin: Pin) -> Plan {
    match plan {
        Plan::Forward(f) => Plan::Forward(Forward {
            pin: Some(pin),
            ..f
        }),
        other => other,
    }
}

/// There is no shard at all.
pub fn no_shards() -> Refusal {
    ReadError::NoShard.into()
}
