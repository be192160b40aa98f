//! Decides where a statement runs. Only known kinds of statements reach the dialect shard, because its tables
//! of the same names have other rows, or none.

use super::Session;
use super::definitions::{is_internal, no_such_table};
use super::gathered::Attempt;
use crate::dialect::RowDelivery;
use crate::failure::{Failure, Outcome, unsupported};
use crate::plans::{self, Plan, PlanContext};
use crate::request::Request;
use crate::responder::Reply;
use crate::variables::Variables;
use catalog::Placement;
use chrono::{DateTime, NaiveDateTime};
use errors::number::ER_CANT_REOPEN_TABLE;
use postgres_sql::PgTable;
use postgres_sql::argument::Invocation;
use postgres_sql::gather::{mentions, takes_locks};
use postgres_sql::names::{literal, quote_table};
use postgres_sql::rows::RowEncoder;
use postgres_sql::syntax::{self, SimpleRows};
use postgres_sql::translate::{PgTranslation, Pins, translate};
use sql::cursor::Cursor;
use sql::{Lexed, Op};
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};
use wire::column::ResultColumn;
use wire::command::prepare::Prepared;

/// How often a statement is planned again because one of its tables has changed.
const REPLANS_MAX: u32 = 3;
/// How often a translated statement that has missed rows is repeated. It is then gathered, which keeps its
/// locks between attempts.
const RETRIES_MAX: u32 = 8;
/// The first words of statements that may read or write rows.
const DATA_VERBS: [&str; 9] = [
    "SELECT", "INSERT", "REPLACE", "UPDATE", "DELETE", "WITH", "VALUES", "TABLE", "DO",
];

/// Which of a table's writers to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writers {
    Prepared,
    All,
}

pub(super) fn has_word(c: Cursor<'_>, word: &str) -> bool {
    (0..c.rest().len()).any(|n| c.is_word_at(n, word))
}

fn utc(seconds: f64) -> NaiveDateTime {
    DateTime::from_timestamp_micros((seconds * 1e6).round() as i64)
        .unwrap_or_default()
        .naive_utc()
}

impl Session {
    /// Reads the session's variables if they may have changed.
    pub(super) async fn refresh_variables(&mut self) -> Outcome<u64> {
        if let Some(context) = self.context {
            return Ok(context);
        }
        let flavor = self.dialect.flavor;
        self.variables = Rc::new(Variables::read(self.dialect.session(), flavor).await?);
        self.dialect.note_variables(&self.variables);
        if self.is_clock_changed {
            self.fixed_time = self.dialect.session().clock().await?.parse().ok().map(utc);
            self.is_clock_changed = false;
        }
        let shard = self.login.shard.clone();
        let user = self.login.user.clone();
        let context = PlanContext {
            shard,
            user,
            class: self.class,
            variables: Variables::clone(&self.variables),
        };
        Ok(*self.context.insert(context.number()))
    }

    async fn lex(&mut self, text: &[u8]) -> Outcome<Lexed> {
        let first = text
            .trim_ascii_start()
            .split(|b| !b.is_ascii_alphabetic())
            .next()
            .unwrap_or_default();
        // Reading the variables would cost these a round trip each, and replace the warnings.
        let is_simple = ["SET", "USE", "SHOW", "COMMIT", "ROLLBACK", "XA"]
            .iter()
            .any(|word| first == word.as_bytes());
        if !is_simple || text.contains(&b'\\') || text.contains(&b'"') {
            self.refresh_variables().await?;
        }
        match Lexed::new(text, self.variables.settings.mode, self.dialect.flavor) {
            Ok(lexed) if lexed.has_undecoded_names => {
                Err(unsupported("names that are not in UTF-8"))
            }
            Ok(lexed) => Ok(lexed),
            Err(error) => self
                .dialect
                .describe(text)
                .await
                .and(Err(unsupported(error))),
        }
    }

    pub(super) async fn statement(&mut self, request: &Request<'_>) -> Outcome<Reply> {
        let lexed = self.lex(request.text).await?;
        let mut c = Cursor::new(request.text, &lexed.tokens, self.variables.settings.mode);
        if DATA_VERBS.iter().any(|verb| c.is_word(verb)) || c.is_op(Op::LParen) {
            return self.on_tables(request, &lexed).await;
        }
        if let Some(done) = self.control_transaction(c).await {
            return done;
        }
        if c.is_word("SET") || c.is_word("USE") {
            return self.change_session(request, &lexed, c).await;
        }
        if c.eat("KILL") {
            return self.kill(c).await;
        }
        if let Some(conditions) = self
            .conditions
            .as_ref()
            .filter(|_| c.is_word_at(1, "WARNINGS"))
        {
            let rows = conditions
                .iter()
                .map(|c| vec![c.level.clone(), c.code.clone(), c.message.clone()]);
            return Ok(Reply::table(&["Level", "Code", "Message"], rows.collect()));
        }
        if self.is_manager() && c.eat_all(&["SHOW", "CREATE", "TABLE"]) {
            self.refresh_variables().await?;
            let name = self.full_name(&c.object_name().ok_or_else(|| unsupported("this name"))?)?;
            if !self.temporary_tables.contains(&name)
                && let Some(table) = self.find_definition(&name).await?
            {
                let create = format!(
                    "CREATE TABLE {} {}",
                    sql::ident::quote_name(&name.table),
                    table.body()
                );
                return Ok(Reply::table(
                    &["Table", "Create Table"],
                    vec![vec![name.table, create]],
                ));
            }
            return if is_internal(&name) {
                Err(no_such_table(&name).into())
            } else {
                self.pass(request).await
            };
        }
        let explains = ["EXPLAIN", "DESCRIBE", "DESC"]
            .iter()
            .any(|verb| c.is_word(verb));
        let explained = (1..c.rest().len())
            .find(|n| explains && DATA_VERBS.iter().any(|verb| c.is_word_at(*n, verb)));
        match explained {
            Some(at) => Box::pin(self.explain(request, lexed.tokens[at].range().start)).await,
            None if explains || c.is_word("SHOW") => self.pass(request).await,
            None => Box::pin(self.change_schema(request, &lexed)).await,
        }
    }

    /// Runs SET or USE.
    async fn change_session(
        &mut self,
        request: &Request<'_>,
        lexed: &Lexed,
        cursor: Cursor<'_>,
    ) -> Outcome<Reply> {
        let done = if has_word(cursor, "SELECT") || cursor.is_word_at(1, "STATEMENT") {
            self.on_tables(request, lexed).await
        } else {
            self.pass(request).await
        };
        let names = |name: &[u8]| {
            request
                .text
                .windows(name.len())
                .any(|w| w.eq_ignore_ascii_case(name))
        };
        self.context = None;
        self.is_clock_changed |= names(b"timestamp");
        if names(b"autocommit") {
            let was_on = self.dialect.is_autocommit;
            self.refresh_variables().await?;
            if self.dialect.is_autocommit && !was_on {
                self.backend.end("COMMIT").await?;
            }
        }
        done
    }

    /// Runs a statement that names no table of this shard on the dialect shard.
    pub(super) async fn pass(&mut self, request: &Request<'_>) -> Outcome<Reply> {
        let status = self.status();
        let reply = self
            .dialect
            .relay(request, &mut self.responder, status, RowDelivery::Streamed)
            .await?;
        if matches!(&reply, Reply::Ok(ok) if ok.warnings > 0)
            || matches!(&reply, Reply::Rows(_, end) if end.warnings > 0)
        {
            self.conditions = Some(self.dialect.session().warnings().await?);
        }
        Ok(reply)
    }

    /// Validates a statement on `tables`, and returns its parameters and result columns.
    async fn describe(&mut self, text: &[u8], tables: &[Rc<PgTable>]) -> Outcome<Prepared> {
        // Temporary tables would hide a client's lack of privileges.
        for table in tables.iter().filter(|_| self.login.accounts.is_none()) {
            self.dialect.create(
                &self.variables.restore,
                &table.name,
                &table.temporary_table(None),
            );
        }
        self.dialect.describe(text).await
    }

    /// Like [`Self::describe`], for COM_STMT_PREPARE.
    pub(super) async fn describe_text(&mut self, text: &[u8]) -> Outcome<Prepared> {
        self.refresh_variables().await?;
        let lexed = self.lex(text).await?;
        let variables = self.variables.clone();
        let execution = self.execution(text, &lexed, &[], &variables);
        let mut tables = Vec::new();
        if self.is_manager() {
            tables = self
                .tables_of(mentions(&execution, &syntax::parse(&execution)))
                .await?
                .0;
        }
        self.describe(text, &tables).await
    }

    pub(super) fn execution<'a>(
        &self,
        text: &'a [u8],
        lexed: &'a Lexed,
        parameters: &'a [(usize, postgres_sql::argument::Argument<'a>)],
        variables: &'a Variables,
    ) -> Invocation<'a> {
        let running = || {
            utc(SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs_f64())
        };
        Invocation {
            text,
            tokens: &lexed.tokens,
            parameters,
            settings: &variables.settings,
            now: self.fixed_time.unwrap_or_else(running),
        }
    }

    /// Plans a statement; `None` if it names no table of this shard.
    pub(super) async fn plan(&mut self, execution: &Invocation<'_>) -> Outcome<Option<Plan>> {
        let statement = syntax::parse(execution);
        let (tables, missing) = self.tables_of(mentions(execution, &statement)).await?;
        if let Some(name) = missing {
            self.describe(execution.text, &tables).await?;
            return Err(if is_internal(&name) {
                no_such_table(&name).into()
            } else {
                unsupported(format!(
                    "a statement on {name}, which is a view or is not stored there"
                ))
            });
        }
        if tables.is_empty() {
            return Ok(None);
        }
        let described = self.describe(execution.text, &tables).await?;
        // PostgreSQL checks foreign keys after the last row, a server after each.
        let is_tree = |t: &Rc<PgTable>| t.foreign_keys.iter().any(|key| key.parent == t.name);
        if let syntax::SyntaxTree::Delete(block, _) = &statement
            && (!block.order.is_empty() || block.limit.is_some())
            && tables.iter().any(is_tree)
        {
            return Err(unsupported(
                "DELETE with ORDER BY or LIMIT on a table that references itself",
            ));
        }
        let columns: Vec<_> = described
            .columns
            .iter()
            .map(|c| ResultColumn::decode(c))
            .collect::<Result<_, _>>()?;
        let mut pins = Pins::default();
        let results = self.variables.results;
        let translation =
            translate(execution, &statement, &tables).and_then(|(translation, own)| {
                pins = own;
                let PgTranslation::Select(_, outputs) = &translation else {
                    return Ok((translation, None));
                };
                let encoder = RowEncoder::new(columns, outputs, results)
                    .ok_or("the type of a result column")?;
                Ok((translation, Some(encoder)))
            });
        Ok(Some(Plan {
            tables,
            translation,
            pins,
            is_write: statement.is_write(),
            takes_locks: takes_locks(execution, &statement),
        }))
    }

    /// Returns the cached plan for the statement's digest, or plans it.
    async fn cached_plan(
        &mut self,
        execution: &Invocation<'_>,
        lexed: &Lexed,
        rows: Option<&SimpleRows>,
    ) -> Outcome<Option<Rc<Plan>>> {
        let context = self.refresh_variables().await?;
        let epoch = self.catalog.borrow().epoch;
        let mut key = [context.to_le_bytes(), epoch.to_le_bytes()].concat();
        match rows.map(|rows| {
            (
                lexed.tokens[rows.tokens.start].range().start,
                lexed.tokens[rows.tokens.end - 1].range().end,
            )
        }) {
            // The rows are converted at every execution.
            Some((start, end)) => {
                key.extend([&[1], &execution.text[..start], &[0], &execution.text[end..]].concat())
            }
            None => {
                key.push(0);
                key.extend(&lexed.key);
                key.extend(
                    execution
                        .parameters
                        .iter()
                        .map(|(_, argument)| argument.class()),
                );
            }
        }
        let is_shared = self.temporary_tables.is_empty();
        if let Some(plan) =
            plans::plan(&key).filter(|plan| is_shared && plan.pins.hold_for(execution))
        {
            return Ok(Some(plan));
        }
        let plan = Box::pin(self.plan(execution)).await?.map(Rc::new);
        if let Some(plan) = plan.as_ref().filter(|_| is_shared) {
            plans::put_plan(key, plan);
        }
        Ok(plan)
    }

    /// Runs a statement that may read or write rows.
    pub(super) async fn on_tables(
        &mut self,
        request: &Request<'_>,
        lexed: &Lexed,
    ) -> Outcome<Reply> {
        self.refresh_variables().await?;
        let variables = self.variables.clone();
        let arguments = request.arguments(&lexed.tokens, variables.settings.charset)?;
        let execution = self.execution(request.text, lexed, &arguments, &variables);
        let rows = syntax::simple_rows(&execution);
        let mark = self.responder.mark();
        let mut replans = 0;
        loop {
            let Some(plan) = self.cached_plan(&execution, lexed, rows.as_ref()).await? else {
                return self.pass(request).await;
            };
            self.begin_unless_autocommit().await?;
            let was_open = self.backend.is_in_transaction();
            match self
                .run_plan(request, &execution, &plan, rows.as_ref())
                .await
            {
                Err(failure)
                    if failure.is_outdated()
                        && replans < REPLANS_MAX
                        && self.responder.rewind(mark) =>
                {
                    self.forget_definitions(failure, was_open).await?;
                    replans += 1;
                }
                done => {
                    self.forget_next_transaction();
                    return done;
                }
            }
        }
    }

    /// Undoes a statement whose table has changed, so that it can be planned again. Returns the failure if
    /// that has ended the transaction.
    pub(super) async fn forget_definitions(&mut self, failure: Failure, was_open: bool) -> Outcome {
        self.backend.undo_statement(&failure).await?;
        self.dialect.clean_up(&self.variables.restore).await?;
        plans::forget_all();
        if was_open != self.backend.is_in_transaction() {
            return Err(failure);
        }
        Ok(())
    }

    async fn run_plan(
        &mut self,
        request: &Request<'_>,
        execution: &Invocation<'_>,
        plan: &Plan,
        rows: Option<&SimpleRows>,
    ) -> Outcome<Reply> {
        self.admit(plan, execution)?;
        self.conditions = Some(Vec::new());
        let mark = self.responder.mark();
        let was_open = self.backend.is_in_transaction();
        let mut attempt = Attempt::default();
        self.prepare_server(plan).await?;
        let mut retries = 0;
        let why = loop {
            let (translation, encoder) = match &plan.translation {
                Ok((translation, encoder)) => (translation, encoder.as_ref()),
                Err(why) => break why.clone(),
            };
            let done =
                self.run_translated(request, execution, translation, encoder, rows, &mut attempt);
            let failure = match done.await {
                Err(failure)
                    if failure.needs_dialect()
                        && !failure.is_outdated()
                        && self.responder.rewind(mark) =>
                {
                    failure
                }
                done => return done,
            };
            tracing::debug!(?failure, "a translated statement has to run again");
            let why = match &failure {
                Failure::Declined(why) => Some(why.clone()),
                _ if !failure.has_missed_rows() => {
                    Some("a value that PostgreSQL has refused".into())
                }
                _ => (retries == RETRIES_MAX).then(|| "rows that keep changing".into()),
            };
            self.start_over(plan, failure, was_open).await?;
            retries += 1;
            if let Some(why) = why {
                break why;
            }
        };
        match Box::pin(self.run_gathered(request, execution, plan, attempt, why.clone())).await {
            // MySQL opens a temporary table only once per statement.
            Err(Failure::Client(err)) if err.code == ER_CANT_REOPEN_TABLE => {
                Err(unsupported(format!(
                    "{} in a statement that uses a table twice, with MySQL as the dialect shard",
                    why.0
                )))
            }
            done => done,
        }
    }

    /// Undoes a failed attempt at a statement. Returns the failure if that has ended the transaction.
    pub(super) async fn start_over(
        &mut self,
        plan: &Plan,
        failure: Failure,
        was_open: bool,
    ) -> Outcome {
        self.backend.undo_statement(&failure).await?;
        if was_open != self.backend.is_in_transaction() {
            return Err(failure);
        }
        self.prepare_server(plan).await
    }

    /// Applies the session's timeouts. A writer of a reference table also waits for the rows that it would
    /// see on the other shards, or the copies would diverge. So does the search for an index entry's row.
    async fn prepare_server(&mut self, plan: &Plan) -> Outcome {
        let timeout_ms = self.variables.timeout_ms[usize::from(!plan.is_write)];
        self.backend
            .configure(
                &self
                    .variables
                    .for_server(self.variables.lock_wait_s[0], timeout_ms),
            )
            .await?;
        if !plan.takes_locks {
            return Ok(());
        }
        let catalog = self.catalog.borrow().clone();
        for table in &plan.tables {
            let known = catalog.tables.get(&table.name);
            let is_indexed =
                |t: &catalog::Table| !plan.is_write && !t.options.global_indexes.is_empty();
            if known.is_some_and(|t| t.placement == Placement::Reference || is_indexed(t)) {
                self.await_writers(&table.name, Writers::Prepared).await?;
            }
        }
        Ok(())
    }

    /// Waits for transactions that have changed the table.
    pub(super) async fn await_writers(
        &mut self,
        table: &catalog::TableName,
        writers: Writers,
    ) -> Outcome {
        let is_any = writers == Writers::All;
        let sql = format!(
            "SELECT shardwright_sys.await_writers({}, {is_any})",
            literal(&quote_table(table))
        );
        self.backend.run(&sql).await.map(drop)
    }
}
