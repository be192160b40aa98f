//! Plans queries and DML: chooses the target shards from the tables that a statement references.

use crate::Refusal;
use crate::analyze::block::BlockKind;
use crate::analyze::calls::Call;
use crate::analyze::information_schema::SchemaLookup;
use crate::analyze::instance::{TableInstance, TableInstanceId};
use crate::analyze::program::Program;
use crate::analyze::stored_code::is_compound;
use crate::analyze::table_references::{CommonPlacement, ReferencedTables};
use crate::analyze::{Analysis, dml};
use crate::parse::is_used_lock::compared_ids;
use crate::parse::statement_flags::{StatementFlags, StoredCalls};
use crate::parse::tokens::has_word;
use crate::parse::trailing_clauses::body;
use crate::plan::dml::insert;
use crate::plan::dml::staged_write::writes_reference;
use crate::plan::dml::view_dml::changed_through;
use crate::plan::query_plan::{CrossShardPlan, ImpossibleConditions};
use crate::plan::{Access, KeyedTable, Local, Plan, Planner, QueryPlan, Target, no_shards};
use catalog::{Capability, Placement, ShardId, TableName};
use errors::{Cause, ErrorClass, Obstacle, ReadError};
use sql::lexer::Token;
use sql::parse::{ParseError, ParseHazard};
use sql::{LexMode, Statement};

impl Planner<'_> {
    /// Plans a statement that reads or modifies rows, or that can run on any shard.
    pub(crate) fn rows(self, statement: &Statement) -> Result<Plan, Refusal> {
        self.check_tables_exist()?;
        let view = changed_through(self, statement)?;
        if self.is_compound(statement) {
            Program::new(self.text, self.tokens).check()?;
        }
        let common = self.names.common_placement();
        let body = body(self.text, self.tokens);
        let tree = self
            .needs_parse(statement, &common)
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
            (Statement::Load(load), CommonPlacement::OneShard(s))
                if !self.ctx.catalog.shard_has(s, Capability::NativeSql) =>
            {
                self.staged_load(load)?
            }
            (_, CommonPlacement::OneShard(s)) if self.routes_unparsed(statement) => {
                self.forward(statement, Target::Fixed(s))
            }
            // No catalog table: the database's default shard runs it and reports any error.
            (_, CommonPlacement::NoTables) => self.forward(
                statement,
                Target::Fixed(self.shard_without_tables(statement)?),
            ),
            (_, CommonPlacement::Reference) if is_read(statement, self.flags) => {
                self.forward(statement, self.reference_target())
            }
            (Statement::Load(load), _) => self.staged_load(load)?,
            (
                Statement::Explain(_) | Statement::Do,
                common @ CommonPlacement::DifferentShards(..),
            ) => self.other(statement, &common)?,
            (_, CommonPlacement::DifferentShards(a, b)) if !parseable(statement) => {
                return Err(different_shards(&a, &b));
            }
            (Statement::Query | Statement::Update | Statement::Delete, common) => {
                let planned = match (&mut analysis, &tree) {
                    (Some(a), _) => self.analyzed(statement, a),
                    (None, Some(Err(e))) => Err(self.unparsed(e)),
                    (None, _) => Err(other_statement(statement, &common)),
                };
                let plan = match statement {
                    Statement::Query => {
                        self.with_cross_shard_plan(statement, analysis.as_mut(), planned)?
                    }
                    _ => {
                        let plan = self.or_staged(analysis.as_ref(), planned)?;
                        let plan = self.with_key_tracking(plan, analysis.as_ref())?;
                        self.with_assigned_ids(plan, analysis.as_ref())
                    }
                };
                let plan = self.with_lookup(plan, analysis.as_ref());
                self.with_lock_order(plan, analysis.as_ref())
            }
            (_, common) => self.other(statement, &common)?,
        };
        self.checked(statement, plan, analysis.as_ref())
    }

    fn check_tables_exist(self) -> Result<(), Refusal> {
        let names = self.names;
        if let Some(t) = &names.pending {
            // Some shards may already have the table, but a partly created table must not be visible.
            return Err(Refusal::no_such_table(&t.database, &t.table));
        }
        if let Some(t) = &names.unknown {
            return Err(if self.ctx.flavor.mariadb {
                Refusal::no_such_table(&t.database, &t.table)
            } else {
                Refusal::unknown_database(&t.database)
            });
        }
        Ok(())
    }

    /// Refuses ROWNUM in cross-shard DML. Under sql_mode ORACLE it looks like a column, and each shard would
    /// count its own rows.
    fn check_bare_rownum(
        self,
        statement: &Statement,
        common: &CommonPlacement,
    ) -> Result<(), Refusal> {
        let changes = matches!(
            statement,
            Statement::Insert(_) | Statement::Update | Statement::Delete
        );
        let is_cross_shard_view = !matches!(
            common,
            CommonPlacement::NoTables | CommonPlacement::OneShard(_)
        );
        if self.ctx.mode.oracle_grammar
            && changes
            && is_cross_shard_view
            && self.has_word(b"ROWNUM")
        {
            Err(self.unparsed(&ParseError::Syntax("ROWNUM in a DML statement".into())))
        } else {
            Ok(())
        }
    }

    /// Adjusts a plan for reference locks, information_schema and named locks, and makes the final checks.
    fn checked(
        self,
        statement: &Statement,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let plan = self.with_reference_locks(statement, plan, analysis)?;
        let plan = if self.reads_information_schema(statement) {
            self.with_information_schema(plan, analysis)?
        } else {
            plan
        };
        let plan = if self.flags.named_locks {
            self.with_named_locks(plan, analysis)?
        } else {
            plan
        };
        match &plan {
            Plan::Query(f) if f.flags.quoted_session_value => Err(ReadError::QuotedFunction.into()),
            Plan::Query(f) if f.flags.into_file => Err(ReadError::IntoFile.into()),
            _ => Ok(plan),
        }
    }

    /// Plans a cross-shard statement that is neither a query nor DML. Only EXPLAIN is supported.
    fn other(self, statement: &Statement, common: &CommonPlacement) -> Result<Plan, Refusal> {
        match (statement, common) {
            (
                Statement::Explain(at),
                CommonPlacement::Sharded(_) | CommonPlacement::DifferentShards(..),
            ) if !self.flags.analyzes_dml => Ok(Plan::Local(Box::new(Local::ExplainOnShard(*at)))),
            _ => Err(other_statement(statement, common)),
        }
    }

    /// The shard for a statement without tables. A procedure or sequence is on the default shard of its own
    /// database, which may differ from the session's.
    fn shard_without_tables(self, statement: &Statement) -> Result<ShardId, Refusal> {
        if *statement != Statement::Call {
            return self
                .shard_of_sequences()
                .map_or_else(|| self.default_shard(), Ok);
        }
        let called = Program::new(self.text, self.tokens).procedures();
        let database = called.first().and_then(|name| name.database.as_deref());
        let shard = self
            .ctx
            .catalog
            .default_shard(database.or(self.ctx.database));
        shard.ok_or_else(no_shards)
    }

    /// The target for reading reference tables. Locking reads go to the shard on which writers lock first.
    fn reference_target(self) -> Target {
        let keeper = self.ctx.catalog.named_lock_shard();
        keeper
            .filter(|_| self.flags.locking)
            .map_or(Target::Any, Target::Fixed)
    }

    fn is_compound(self, statement: &Statement) -> bool {
        *statement == Statement::Other && is_compound(self.text, self.tokens)
    }

    fn forward(self, statement: &Statement, target: Target) -> Plan {
        Plan::Query(self.query_plan(access_of(statement, self.flags), target))
    }

    /// A plan that sends the statement to `target`, without cross-shard strategies.
    pub(crate) fn query_plan(self, access: Access, target: Target) -> QueryPlan {
        QueryPlan {
            access,
            target,
            flags: self.flags,
            tables: self.names.tables.iter().map(|t| t.name.clone()).collect(),
            pin: None,
            lookup: None,
            lock_order: None,
            assigned_ids: Vec::new(),
            cross_shard: None,
        }
    }

    /// Adds the cross-shard strategies to a query's plan.
    fn with_cross_shard_plan(
        self,
        statement: &Statement,
        analysis: Option<&mut Analysis<'_>>,
        planned: Result<Plan, Refusal>,
    ) -> Result<Plan, Refusal> {
        match planned {
            Ok(Plan::Query(f)) => {
                let Target::Keyed {
                    tables,
                    unsharded_on,
                    obstacle,
                    ..
                } = &f.target
                else {
                    return Ok(Plan::Query(f));
                };
                let is_sharded_only = unsharded_on.is_none();
                let why = match obstacle {
                    Some(why) => why.to_string(),
                    None if is_sharded_only => return Ok(Plan::Query(f)),
                    None => Obstacle::UnshardedTable.to_string(),
                };
                let gather = self.gather(tables.clone(), analysis.as_deref(), why);
                let read =
                    analysis.map(|a| self.read_plan(a, gather.as_ref().ok(), is_sharded_only));
                let cross_shard = Some(Box::new(CrossShardPlan {
                    read: read.unwrap_or_default(),
                    ..CrossShardPlan::by(gather)
                }));
                Ok(Plan::Query(QueryPlan { cross_shard, ..f }))
            }
            // Errors that a server would raise are passed on. Statements that only our parser rejects, or
            // that combine tables of different shards, can run as a gather.
            Err(refusal) if refusal.class() == ErrorClass::Unsupported => {
                let gather = self.gather(Vec::new(), analysis.as_deref(), refusal.to_string());
                let is_understood = matches!(
                    refusal.cause(),
                    Cause::Read(ReadError::DifferentShards { .. })
                );
                // Such a view can only be gathered, so report why the gather is impossible.
                let of_view = matches!(
                    refusal.cause(),
                    Cause::Read(ReadError::CrossShardView { .. })
                );
                let gather = gather.map_err(|own| if of_view { own } else { refusal })?;
                let f = self.query_plan(access_of(statement, self.flags), Target::Gathered);
                let is_sharded_only = false;
                let read = analysis
                    .filter(|_| is_understood)
                    .map(|a| self.read_plan(a, Some(&gather), is_sharded_only));
                let cross_shard = Some(Box::new(CrossShardPlan {
                    read: read.unwrap_or_default(),
                    ..CrossShardPlan::by(Ok(gather))
                }));
                Ok(Plan::Query(QueryPlan { cross_shard, ..f }))
            }
            other => other,
        }
    }

    /// Routes statements with GET_LOCK and related functions. Named locks exclude other sessions only if all
    /// sessions use the same server, regardless of their database.
    fn with_named_locks(
        self,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        if compared_ids(self.text, self.tokens).is_none() {
            return Err(ReadError::IsUsedLock.into());
        }
        let keeper = self.ctx.catalog.named_lock_shard();
        let keeper = keeper.ok_or_else(no_shards)?;
        match plan {
            Plan::Query(f) if matches!(f.target, Target::Fixed(s) if s == keeper) => {
                Ok(Plan::Query(f))
            }
            Plan::Query(f)
                if matches!(f.target, Target::Any)
                    || f.tables.is_empty() && matches!(f.target, Target::Fixed(_)) =>
            {
                let target = Target::Fixed(keeper);
                Ok(Plan::Query(QueryPlan { target, ..f }))
            }
            // Gather the rows on the connection that holds the session's locks.
            Plan::Query(f) if f.access == Access::Read => {
                let flags = StatementFlags {
                    named_locks: false,
                    ..self.flags
                };
                let why = "all named locks are held on one shard".to_string();
                let mut gather = Planner { flags, ..self }.gather(Vec::new(), analysis, why)?;
                gather.place = Some(keeper);
                Ok(Plan::Query(f.gathered(gather)))
            }
            _ => Err(ReadError::NamedLock.into()),
        }
    }

    /// Adjusts the plan of a statement that also reads information_schema.
    fn with_information_schema(
        self,
        plan: Plan,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<Plan, Refusal> {
        let Some(need) = SchemaLookup::of(self.ctx.database, analysis) else {
            return Ok(plan);
        };
        match plan {
            Plan::Query(f) => {
                let target = match f.target {
                    Target::Fixed(s) => {
                        let fixed = !f.tables.is_empty() || f.access == Access::Write;
                        Target::Schema(need.within(fixed.then_some(s)))
                    }
                    Target::Any => Target::Schema(need),
                    _ => return Err(ReadError::InformationSchemaJoin.into()),
                };
                Ok(Plan::Query(QueryPlan { target, ..f }))
            }
            _ => Err(ReadError::InformationSchemaJoin.into()),
        }
    }
}

/// The key conditions of all sharded tables.
pub(crate) fn keyed(analysis: &Analysis<'_>) -> Vec<KeyedTable> {
    analysis
        .sharded()
        .into_iter()
        .filter_map(|i| KeyedTable::of(analysis, i))
        .collect()
}

fn different_shards(left: &TableName, right: &TableName) -> Refusal {
    let left = left.to_string();
    let right = right.to_string();
    ReadError::DifferentShards { left, right }.into()
}

fn is_read(s: &Statement, flags: StatementFlags) -> bool {
    let reads = matches!(s, Statement::Query | Statement::Explain(_) | Statement::Do);
    reads && !flags.analyzes_dml
}

fn parseable(s: &Statement) -> bool {
    matches!(s, Statement::Query | Statement::Update | Statement::Delete)
}

fn access_of(statement: &Statement, flags: StatementFlags) -> Access {
    match statement {
        Statement::Query if flags.locking => Access::LockingRead,
        s if is_read(s, flags) => Access::Read,
        _ => Access::Write,
    }
}

fn other_statement(statement: &Statement, common: &CommonPlacement) -> Refusal {
    let table = match common {
        CommonPlacement::Sharded(t) | CommonPlacement::DifferentShards(t, _) => {
            format!("table {t}")
        }
        _ => "a reference table".to_string(),
    };
    let what = match statement {
        Statement::Call => "CALL",
        Statement::Explain(_) => {
            return ReadError::CrossShardExplain { table }.into();
        }
        Statement::LockTables => "LOCK TABLES",
        Statement::Handler => "HANDLER",
        Statement::Do => "this form of DO",
        Statement::Insert(None) => "this form of INSERT",
        _ => "this statement",
    };
    ReadError::RequiresSingleShard { what, table }.into()
}

impl ReferencedTables {
    fn has_reference(&self) -> bool {
        self.tables
            .iter()
            .any(|t| t.placement == Placement::Reference)
    }
}

impl Planner<'_> {
    /// True if a statement whose tables are all on one shard can be sent there unparsed.
    fn routes_unparsed(self, statement: &Statement) -> bool {
        !self.names.has_reference() || is_read(statement, self.flags)
    }

    /// The mode to parse with. The analysis infers nothing under sql_mode ORACLE, which would leave a locking
    /// read unroutable, so a plain SELECT is parsed as in any other mode.
    fn grammar(self, body: &[Token]) -> LexMode {
        let mut mode = self.ctx.mode;
        if mode.oracle_grammar && self.flags.locking {
            mode.oracle_grammar = !sql::parse::is_plain_select(self.text, body);
        }
        mode
    }

    /// True if the table names alone do not determine the target, so that the statement must be parsed.
    fn needs_parse(self, statement: &Statement, common: &CommonPlacement) -> bool {
        let by_names = match common {
            CommonPlacement::OneShard(_) => self.routes_unparsed(statement),
            CommonPlacement::Reference => is_read(statement, self.flags),
            CommonPlacement::NoTables => true,
            CommonPlacement::DifferentShards(..) | CommonPlacement::Sharded(_) => false,
        };
        let may_gather = self.flags.named_locks && !self.names.tables.is_empty()
            || self.locked_reference(None).is_some();
        self.reads_information_schema(statement)
            || parseable(statement) && (!by_names || may_gather)
    }

    /// True if the statement may read information_schema. A DO can only do so in a subquery.
    fn reads_information_schema(self, statement: &Statement) -> bool {
        let has = |word: &[u8]| has_word(self.text, self.tokens, word);
        self.names.information_schema
            && match statement {
                Statement::Explain(_) => false,
                Statement::Do => has(b"SELECT") || has(b"TABLE"),
                _ => true,
            }
    }

    /// True for SQL_CALC_FOUND_ROWS on MySQL, where each shard would warn that it is deprecated.
    fn counts_on_one_server(self) -> bool {
        self.flags.calc_found_rows && !self.ctx.flavor.mariadb
    }

    /// The refusal for a statement that the parser cannot read.
    fn unparsed(self, error: &ParseError) -> Refusal {
        let first = self.names.tables.first();
        let table = first.map_or_else(String::new, |t| t.name.to_string());
        match error {
            ParseError::TooLarge { what, max } => ReadError::TooComplex { what, max: *max },
            ParseError::Syntax(detail) => ReadError::UnknownSyntax {
                table,
                detail: detail.clone(),
            },
        }
        .into()
    }

    pub(crate) fn analyzed(
        self,
        statement: &Statement,
        analysis: &mut Analysis<'_>,
    ) -> Result<Plan, Refusal> {
        if let Some(r) = analysis.refusal.take() {
            return Err(r);
        }
        if self.flags.stored_calls == StoredCalls::PerRow {
            analysis
                .calls
                .iter_mut()
                .for_each(Call::assume_scalar_function);
        }
        if let Some(view) = &self.names.gathered_view {
            let view = view.to_string();
            return Err(ReadError::CrossShardView { view }.into());
        }
        if analysis.system && !analysis.sharded().is_empty() {
            return Err(ReadError::SystemSchema.into());
        }
        let ranks = analysis.calls.iter().any(|c| c.is_full_text());
        if ranks && !analysis.sharded().is_empty() {
            return Err(ReadError::FullTextRelevance.into());
        }
        match analysis.blocks.first().map(|b| b.kind) {
            Some(BlockKind::Update(_) | BlockKind::Delete(_)) => dml::check_change(analysis)?,
            _ => {
                analysis.check_shape();
                if self.flags.writes_user_variables || self.counts_on_one_server() {
                    analysis.record_obstacle(Obstacle::SessionState);
                }
                if matches!(
                    analysis.doubt,
                    Some(ParseHazard::Assignment | ParseHazard::Grammar)
                ) {
                    analysis.record_obstacle(Obstacle::AmbiguousSyntax);
                }
            }
        }
        if self.flags.server_specific {
            analysis.record_obstacle(Obstacle::ServerValue);
        }
        analysis.check_colocation();
        let flags = self.flags;
        let uses_session = flags.uses_session_values()
            || flags.server_specific
            || self.counts_on_one_server()
            || flags.writes_user_variables
            || flags.sets_last_insert_id
            || flags.into_file;
        if !uses_session {
            analysis.check_shard_local();
        }
        self.finish(statement, analysis)
    }

    fn finish(self, statement: &Statement, analysis: &Analysis<'_>) -> Result<Plan, Refusal> {
        let flags = self.flags;
        let mut unsharded_on: Option<(ShardId, TableName)> = None;
        for table in analysis.instances.iter().filter_map(TableInstance::table) {
            if let Placement::Single(s) | Placement::View(s) = &table.placement {
                match &unsharded_on {
                    Some((other, name)) if other != s => {
                        return Err(different_shards(name, &table.name));
                    }
                    _ => unsharded_on = Some((*s, table.name.clone())),
                }
            }
        }
        let unsharded_on = unsharded_on.map(|h| h.0);
        let sharded: Vec<TableInstanceId> = analysis.sharded();
        let write_reference =
            access_of(statement, flags) == Access::Write && writes_reference(analysis);
        let target = if sharded.is_empty() {
            match unsharded_on {
                _ if write_reference => Target::AllShards,
                Some(s) => Target::Fixed(s),
                None => self.reference_target(),
            }
        } else {
            Target::Keyed {
                tables: keyed(analysis),
                unsharded_on,
                obstacle: analysis.obstacle.clone(),
                impossible: ImpossibleConditions::of(analysis, flags),
            }
        };
        if write_reference {
            dml::check_reference_write(analysis, flags)?;
        }
        Ok(self.forward(statement, target))
    }
}
