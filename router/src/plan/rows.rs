//! Statements that read or change rows: from the tables they name to where they go.

use crate::Refusal;
use crate::analyze::block::BlockKind;
use crate::analyze::calls::Call;
use crate::analyze::information_schema::SchemaNeed;
use crate::analyze::instance::{TableInstance, TableInstanceId};
use crate::analyze::{Analysis, dml};
use crate::names::{Common, Named};
use crate::plan::forward::{Nevers, Together};
use crate::plan::merge::Merge;
use crate::plan::staged::writes_reference;
use crate::plan::{Access, Forward, Keyed, Local, Plan, Read, Target, insert, no_shards};
use crate::stored_function::StoredCalls;
use crate::traits::{Traits, is_word};
use catalog::{Placement, ShardId, TableName};
use errors::{Cause, ErrorClass, Obstacle, ReadError};
use sql::lexer::Token;
use sql::parse::{Doubt, ParseError};
use sql::{LexMode, Statement, TokenRange};

/// The tokens of a statement that the parser can read: without variables that rows go into, and locks.
pub(super) fn body<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let body = without_variables(text, tokens);
    let body = without_locking_clause(text, body);
    without_variables(text, body)
}

/// Where the locking clause at the end of a query stands; empty if there is none.
pub(super) fn locking_clause(text: &[u8], tokens: &[Token]) -> TokenRange {
    let with = without_variables(text, tokens);
    let is_end = |t: &Token| t.kind == sql::TokenKind::Op(sql::Op::Semicolon);
    let start = without_locking_clause(text, with).len();
    let words = with[start..].iter().take_while(|t| !is_end(t)).count();
    TokenRange::new(start as u32, (start + words) as u32)
}

impl Read<'_> {
    /// Plans a statement that reads or changes rows, or that any shard may answer.
    pub(super) fn rows(self, statement: &Statement) -> Result<Plan, Refusal> {
        let names = self.names;
        if let Some(t) = &names.pending {
            // Some shards may have it already; nobody may see half a table.
            return Err(Refusal::no_such_table(&t.database, &t.table));
        }
        if let Some(t) = &names.unknown {
            return Err(match self.ctx.flavor.mariadb {
                true => Refusal::no_such_table(&t.database, &t.table),
                false => Refusal::unknown_database(&t.database),
            });
        }
        let view = crate::views::changed_through(self, statement)?;
        if self.is_compound(statement) {
            crate::routine::check(self.text, self.tokens)?;
        }
        let common = names.common();
        let body = body(self.text, self.tokens);
        let tree = self
            .needs_tree(statement, &common)
            .then(|| sql::parse::parse(self.text, body, self.grammar(body)));
        let parsed = tree.as_ref().and_then(|t| t.as_ref().ok());
        let mut analysis = parsed.map(|p| Analysis::of(self.ctx, self.text, body, p));
        self.check_bare_rownum(statement, &common)?;
        if let Some(view) = &view {
            let plan = self.through_view(view, statement, analysis.as_mut())?;
            return self.checked(statement, plan, analysis.as_ref());
        }
        let plan = match (statement, common) {
            (Statement::Insert(Some(insert)), _) => insert::plan(self, insert)?,
            (_, Common::OneShard(s)) if self.goes_whole(statement) => {
                self.forward(statement, Target::Fixed(s))
            }
            // No table of the catalog: the database's shard answers, errors included.
            (_, Common::Nothing) => self.forward(statement, Target::Fixed(self.home(statement)?)),
            (_, Common::Reference) if is_read(statement, self.traits) => {
                self.forward(statement, self.any_copy())
            }
            (Statement::Load(load), _) => self.staged_load(load)?,
            (Statement::Explain(_) | Statement::Do, common @ Common::Apart(..)) => {
                self.other(statement, &common)?
            }
            (_, Common::Apart(a, b)) if !parseable(statement) => {
                return Err(different_shards(&a, &b));
            }
            (Statement::Query | Statement::Update | Statement::Delete, common) => {
                let planned = match (&mut analysis, &tree) {
                    (Some(a), _) => self.analyzed(statement, a),
                    (None, Some(Err(e))) => Err(self.unparsed(e)),
                    (None, _) => Err(other_statement(statement, &common)),
                };
                let plan = match statement {
                    Statement::Query => self.or_gathered(statement, analysis.as_ref(), planned)?,
                    _ => self.or_staged(analysis.as_ref(), planned)?,
                };
                self.with_named_rows(plan, analysis.as_ref())
            }
            (_, common) => self.other(statement, &common)?,
        };
        self.checked(statement, plan, analysis.as_ref())
    }

    /// Under sql_mode ORACLE it looks like a column, and each shard would count its own rows.
    fn check_bare_rownum(self, statement: &Statement, common: &Common) -> Result<(), Refusal> {
        let changes = matches!(
            statement,
            Statement::Insert(_) | Statement::Update | Statement::Delete
        );
        let is_spread = !matches!(common, Common::Nothing | Common::OneShard(_));
        match self.ctx.mode.foreign_grammar && changes && is_spread && self.has_word(b"ROWNUM") {
            true => Err(self.unparsed(&ParseError::Syntax("ROWNUM in a change".into()))),
            false => Ok(()),
        }
    }

    /// A plan with what the statement asks of servers beside its tables.
    fn checked(
        self,
        statement: &Statement,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let plan = self.with_reference_locks(statement, plan, analysis)?;
        let plan = match self.asks_schema(statement) {
            true => self.with_schema(plan, analysis)?,
            false => plan,
        };
        let plan = match self.traits.named_locks {
            true => self.with_locks(plan, analysis)?,
            false => plan,
        };
        match &plan {
            Plan::Forward(f) if f.traits.quoted_session_value => {
                Err(ReadError::QuotedFunction.into())
            }
            Plan::Forward(f) if f.traits.into_file => Err(ReadError::IntoFile.into()),
            _ => Ok(plan),
        }
    }

    /// A statement on tables of several shards that is none of rows: only EXPLAIN and DO have a plan.
    fn other(self, statement: &Statement, common: &Common) -> Result<Plan, Refusal> {
        match (statement, common) {
            (Statement::Explain(at), Common::Sharded(_) | Common::Apart(..))
                if !self.traits.analyzes_change =>
            {
                Ok(Plan::Local(Box::new(Local::ExplainOnShard(*at))))
            }
            (Statement::Do, _) => {
                let plan = self.do_statement();
                plan.ok_or_else(|| other_statement(statement, common))
            }
            _ => Err(other_statement(statement, common)),
        }
    }

    /// Where a statement without tables runs. A procedure or a sequence is on the default shard of its own
    /// database, which need not be the session's.
    fn home(self, statement: &Statement) -> Result<ShardId, Refusal> {
        if *statement != Statement::Call {
            return self
                .shard_of_sequences()
                .map_or_else(|| self.default_shard(), Ok);
        }
        let called = crate::routine::called(self.text, self.tokens);
        let database = called.first().and_then(|(database, _)| database.as_deref());
        let shard = self
            .ctx
            .catalog
            .default_shard(database.or(self.ctx.database));
        shard.ok_or_else(no_shards)
    }

    /// Where reference tables are read. Locks are taken where writers take theirs first.
    fn any_copy(self) -> Target {
        let keeper = self.ctx.catalog.lock_keeper();
        keeper
            .filter(|_| self.traits.locking)
            .map_or(Target::Any, Target::Fixed)
    }

    fn is_compound(self, statement: &Statement) -> bool {
        *statement == Statement::Other && crate::stored_code::is_compound(self.text, self.tokens)
    }

    fn forward(self, statement: &Statement, target: Target) -> Plan {
        Plan::Forward(Forward {
            access: access_of(statement, self.traits),
            target,
            traits: self.traits,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            named_rows: None,
            together: None,
        })
    }

    /// A query on tables of several shards: by their keys, in parts, or on copies.
    fn or_gathered(
        self,
        statement: &Statement,
        analysis: Option<&Analysis<'_>>,
        planned: Result<Plan, Refusal>,
    ) -> Result<Plan, Refusal> {
        match planned {
            Ok(Plan::Forward(f)) => {
                let (keyed, why) = match &f.target {
                    Target::Keyed {
                        tables,
                        obstacle: Some(why),
                        ..
                    } => (tables.clone(), why.to_string()),
                    Target::Keyed {
                        tables,
                        home: Some(_),
                        ..
                    } => (tables.clone(), Obstacle::SingleTable.to_string()),
                    _ => return Ok(Plan::Forward(f)),
                };
                let apart = matches!(&f.target, Target::Keyed { home: None, .. });
                let merge = analysis.filter(|_| apart).and_then(|a| self.merge(a));
                let reduced = analysis.filter(|_| merge.as_ref().is_none_or(Merge::has_formats));
                let gather = self.gather(keyed, analysis, why);
                let partial = reduced.and_then(|a| self.partial(a, gather.as_ref().ok(), apart));
                let together = Some(Box::new(Together {
                    gather,
                    merge,
                    partial,
                    resolve: reduced.and_then(|a| self.resolve(a)),
                    staged: None,
                    uncopied: None,
                }));
                Ok(Plan::Forward(Forward { together, ..f }))
            }
            // What the server does not know is its error to give; what only the parser does not know, or
            // what needs shards apart, can run on copies.
            Err(refusal) if refusal.class() == ErrorClass::Unsupported => {
                let gather = self.gather(Vec::new(), analysis, refusal.to_string());
                // Copies are the only way for such a view, so what forbids them is the reason.
                let of_view = matches!(refusal.cause(), Cause::Read(ReadError::WholeView { .. }));
                let gather = gather.map_err(|own| if of_view { own } else { refusal })?;
                let Plan::Forward(f) = self.forward(statement, Target::Gathered) else {
                    return Err(no_shards());
                };
                Ok(Plan::Forward(f.gathered(gather)))
            }
            other => other,
        }
    }

    /// GET_LOCK and the like exclude other sessions only if all of them ask the same server, whatever
    /// their database is.
    fn with_locks(self, plan: Plan, analysis: Option<&Analysis<'_>>) -> Result<Plan, Refusal> {
        if crate::lock_holder::compared_ids(self.text, self.tokens).is_none() {
            return Err(ReadError::UsedLock.into());
        }
        let keeper = self.ctx.catalog.lock_keeper();
        let keeper = keeper.ok_or_else(no_shards)?;
        match plan {
            Plan::Forward(f) if matches!(f.target, Target::Fixed(s) if s == keeper) => {
                Ok(Plan::Forward(f))
            }
            Plan::Forward(f)
                if matches!(f.target, Target::Any)
                    || f.tables.is_empty() && matches!(f.target, Target::Fixed(_)) =>
            {
                let target = Target::Fixed(keeper);
                Ok(Plan::Forward(Forward { target, ..f }))
            }
            // Its rows come to the connection that has the session's locks.
            Plan::Forward(f) if f.access == Access::Read => {
                let traits = Traits {
                    named_locks: false,
                    ..self.traits
                };
                let why = "one shard keeps all named locks".to_string();
                let mut gather = Read { traits, ..self }.gather(Vec::new(), analysis, why)?;
                gather.place = Some(keeper);
                Ok(Plan::Forward(f.gathered(gather)))
            }
            _ => Err(ReadError::NamedLock.into()),
        }
    }

    /// A plan for a statement that also asks information_schema.
    fn with_schema(self, plan: Plan, analysis: Option<&Analysis<'_>>) -> Result<Plan, Refusal> {
        let Some(need) = SchemaNeed::of(self.ctx.database, analysis) else {
            return Ok(plan);
        };
        match plan {
            Plan::Forward(f) => {
                let target = match f.target {
                    Target::Fixed(s) => {
                        let fixed = !f.tables.is_empty() || f.access == Access::Write;
                        Target::Schema(need.within(fixed.then_some(s)))
                    }
                    Target::Any => Target::Schema(need),
                    _ => return Err(ReadError::SchemaBesideShards.into()),
                };
                Ok(Plan::Forward(Forward { target, ..f }))
            }
            _ => Err(ReadError::SchemaBesideShards.into()),
        }
    }
}

/// What is known of the keys of the sharded tables.
pub(super) fn keyed(a: &Analysis<'_>) -> Vec<Keyed> {
    a.sharded()
        .into_iter()
        .filter_map(|i| Keyed::of(a, i))
        .collect()
}

fn different_shards(left: &TableName, right: &TableName) -> Refusal {
    let (left, right) = (left.to_string(), right.to_string());
    ReadError::DifferentShards { left, right }.into()
}

fn is_read(s: &Statement, traits: Traits) -> bool {
    let reads = matches!(s, Statement::Query | Statement::Explain(_) | Statement::Do);
    reads && !traits.analyzes_change
}

fn parseable(s: &Statement) -> bool {
    matches!(s, Statement::Query | Statement::Update | Statement::Delete)
}

fn access_of(statement: &Statement, traits: Traits) -> Access {
    match statement {
        Statement::Query if traits.locking => Access::LockingRead,
        s if is_read(s, traits) => Access::Read,
        _ => Access::Write,
    }
}

fn other_statement(statement: &Statement, common: &Common) -> Refusal {
    let table = match common {
        Common::Sharded(t) | Common::Apart(t, _) => format!("the table {t}"),
        _ => "a reference table".to_string(),
    };
    let what = match statement {
        Statement::Call => "CALL",
        Statement::Explain(_) => {
            return ReadError::ExplainSeveral { table }.into();
        }
        Statement::LockTables => "LOCK TABLES",
        Statement::Handler => "HANDLER",
        Statement::Do => "this form of DO",
        Statement::Insert(None) => "this form of INSERT",
        _ => "this statement",
    };
    ReadError::NotOnOneShard { what, table }.into()
}

impl Named {
    fn has_reference(&self) -> bool {
        self.tables
            .iter()
            .any(|t| t.placement == Placement::Reference)
    }
}

/// Token slice without a locking clause that the parser does not know.
fn without_locking_clause<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let at = tokens
        .iter()
        .rposition(|t| is_word(text, *t, b"FOR") || is_word(text, *t, b"LOCK"));
    let Some(i) = at else { return tokens };
    let next = |w: &[u8]| tokens.get(i + 1).is_some_and(|t| is_word(text, *t, w));
    // Nothing of the statement proper may stand behind it.
    let closed = !tokens[i..]
        .iter()
        .any(|t| t.kind == sql::TokenKind::Op(sql::Op::RParen));
    match closed && (next(b"UPDATE") || next(b"SHARE") || next(b"IN")) {
        true => &tokens[..i],
        false => tokens,
    }
}

/// Token slice without an INTO @a, @b at its end, which the parser does not know.
fn without_variables<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let op = |t: &Token, op| t.kind == sql::TokenKind::Op(op);
    let end = tokens
        .iter()
        .rposition(|t| !op(t, sql::Op::Semicolon))
        .map_or(0, |i| i + 1);
    let is_listed = |t: &Token| t.kind == sql::TokenKind::UserVar || op(t, sql::Op::Comma);
    let Some(into) = tokens[..end].iter().rposition(|t| !is_listed(t)) else {
        return tokens;
    };
    match into + 1 < end && is_word(text, tokens[into], b"INTO") {
        true => &tokens[..into],
        false => tokens,
    }
}

impl Read<'_> {
    /// True if a statement on tables of one shard goes there in whatever syntax.
    fn goes_whole(self, statement: &Statement) -> bool {
        !self.names.has_reference() || is_read(statement, self.traits)
    }

    /// Nothing is concluded from a text of sql_mode ORACLE, which would leave a locking read no way to its
    /// rows: a plain one is read as in any mode.
    fn grammar(self, body: &[Token]) -> LexMode {
        let mut mode = self.ctx.mode;
        if mode.foreign_grammar && self.traits.locking {
            mode.foreign_grammar = !sql::parse::is_plain_select(self.text, body);
        }
        mode
    }

    /// True if names alone do not tell where a statement goes.
    fn needs_tree(self, statement: &Statement, common: &Common) -> bool {
        let by_names = match common {
            Common::OneShard(_) => self.goes_whole(statement),
            Common::Reference => is_read(statement, self.traits),
            Common::Nothing => true,
            Common::Apart(..) | Common::Sharded(_) => false,
        };
        let may_be_copied = self.traits.named_locks && !self.names.tables.is_empty()
            || self.locked_reference(None).is_some();
        self.asks_schema(statement) || parseable(statement) && (!by_names || may_be_copied)
    }

    /// True if the statement may read information_schema. A DO does so in a subquery alone.
    fn asks_schema(self, statement: &Statement) -> bool {
        let has = |word: &[u8]| self.tokens.iter().any(|t| is_word(self.text, *t, word));
        self.names.information_schema
            && match statement {
                Statement::Explain(_) => false,
                Statement::Do => has(b"SELECT") || has(b"TABLE"),
                _ => true,
            }
    }

    /// True for SQL_CALC_FOUND_ROWS on MySQL, where each shard would warn that it is deprecated.
    fn counts_on_one_server(self) -> bool {
        self.traits.calc_found_rows && !self.ctx.flavor.mariadb
    }

    /// A statement that the parser does not know.
    fn unparsed(self, e: &ParseError) -> Refusal {
        let first = self.names.tables.first();
        let table = first.map_or_else(String::new, |t| t.name.to_string());
        match e {
            ParseError::TooLarge { what, max } => ReadError::TooComplex { what, max: *max },
            ParseError::Syntax(detail) => ReadError::UnknownSyntax {
                table,
                detail: detail.clone(),
            },
        }
        .into()
    }

    pub(super) fn analyzed(
        self,
        statement: &Statement,
        a: &mut Analysis<'_>,
    ) -> Result<Plan, Refusal> {
        if let Some(r) = a.refusal.take() {
            return Err(r);
        }
        if self.traits.stored_calls == StoredCalls::ByRow {
            a.calls.iter_mut().for_each(Call::take_for_function_of_row);
        }
        if let Some(view) = &self.names.whole_view {
            let view = view.to_string();
            return Err(ReadError::WholeView { view }.into());
        }
        if a.system && !a.sharded().is_empty() {
            return Err(ReadError::SystemSchema.into());
        }
        let ranks = a.calls.iter().any(|c| c.is_full_text());
        if ranks && !a.sharded().is_empty() {
            return Err(ReadError::Relevance.into());
        }
        match a.blocks.first().map(|b| b.kind) {
            Some(BlockKind::Update(u)) => dml::check_update(a, u)?,
            Some(BlockKind::Delete(d)) => dml::check_delete(a, d)?,
            _ => {
                a.check_shape();
                if self.traits.writes_user_variables || self.counts_on_one_server() {
                    a.note_obstacle(Obstacle::SessionState);
                }
                if matches!(a.doubt, Some(Doubt::Assignment | Doubt::Grammar)) {
                    a.note_obstacle(Obstacle::UnreadSyntax);
                }
            }
        }
        if self.traits.of_server {
            a.note_obstacle(Obstacle::ServerValue);
        }
        a.check_colocation();
        let traits = self.traits;
        let of_session = traits.of_session()
            || traits.of_server
            || self.counts_on_one_server()
            || traits.writes_user_variables
            || traits.sets_last_insert_id
            || traits.into_file;
        if !of_session {
            a.check_by_key();
        }
        self.finish(statement, a)
    }

    fn finish(self, statement: &Statement, a: &Analysis<'_>) -> Result<Plan, Refusal> {
        let traits = self.traits;
        let mut home: Option<(ShardId, TableName)> = None;
        for table in a.instances.iter().filter_map(TableInstance::table) {
            if let Placement::Single(s) | Placement::View(s) = &table.placement {
                match &home {
                    Some((other, name)) if other != s => {
                        return Err(different_shards(name, &table.name));
                    }
                    _ => home = Some((*s, table.name.clone())),
                }
            }
        }
        let home = home.map(|h| h.0);
        let sharded: Vec<TableInstanceId> = a.sharded();
        let write_reference = access_of(statement, traits) == Access::Write && writes_reference(a);
        let target = if sharded.is_empty() {
            match home {
                _ if write_reference => Target::Everywhere,
                Some(s) => Target::Fixed(s),
                None => self.any_copy(),
            }
        } else {
            Target::Keyed {
                tables: keyed(a),
                home,
                obstacle: a.obstacle.clone(),
                never: Nevers::of(a, traits),
            }
        };
        if write_reference {
            dml::check_reference_write(a, traits)?;
        }
        Ok(self.forward(statement, target))
    }
}
