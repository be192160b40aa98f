//! Cross-shard CREATE TABLE ... SELECT. A server derives the table definition from the query; the proxy then
//! creates the table and fills it with INSERT ... SELECT.

use super::context::{DdlResponse, in_context, run_statement};
use super::{full_name, pending_table, text_of};
use crate::exec::Run;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::dispatch::statement;
use crate::exec::read::gather::result_metadata;
use crate::exec::session_state::statement_variables::run_with_variables;
use crate::session::client_state::ClientState;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::text_caches::Assigned;
use catalog::{Capability, ShardId, TableName};
use ddl::PendingTable;
use errors::DdlError;
use errors::number::{
    ER_CANNOT_USE_ENCRYPTION_CLAUSE, ER_CANT_CREATE_TABLE, ER_ILLEGAL_HA,
    ER_ILLEGAL_HA_CREATE_OPTION, ER_INNODB_NO_FT_TEMP_TABLE,
    ER_UNSUPPORT_COMPRESSED_TEMPORARY_TABLE, ER_UNSUPPORTED_COMPRESSED_TABLE,
};
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::parse::tokens::is_word;
use router::plan::ddl::text::NewTable;
use router::{Plan, Refusal};
use sql::cursor::Cursor;
use sql::ddl::{CreateTable, Ddl};
use sql::insert::InsertVerb;
use sql::splice::{Splices, excerpt, without_version_delimiters};
use sql::{LexMode, TokenRange};
use std::borrow::Cow;

/// Server error codes for a temporary table that uses one of [`PERMANENT_ONLY_OPTIONS`].
const TEMPORARY_TABLE_ERRORS: [u16; 7] = [
    ER_CANT_CREATE_TABLE,
    ER_ILLEGAL_HA,
    ER_ILLEGAL_HA_CREATE_OPTION,
    ER_INNODB_NO_FT_TEMP_TABLE,
    ER_UNSUPPORT_COMPRESSED_TEMPORARY_TABLE,
    ER_CANNOT_USE_ENCRYPTION_CLAUSE,
    ER_UNSUPPORTED_COMPRESSED_TABLE,
];

/// Keywords of the options that only permanent tables support.
const PERMANENT_ONLY_OPTIONS: [&str; 9] = [
    "FULLTEXT",
    "COMPRESSED",
    "KEY_BLOCK_SIZE",
    "TABLESPACE",
    "COMPRESSION",
    "ENCRYPTION",
    "ENCRYPTED",
    "PAGE_COMPRESSED",
    "DIRECTORY",
];

/// A CREATE TABLE ... SELECT statement, split at its query.
pub(crate) struct CreateSelect {
    pub name: TableName,
    /// The byte offset at which the query starts.
    query: usize,
    /// How duplicate keys are handled: INSERT, INSERT IGNORE or REPLACE.
    verb: InsertVerb,
}

/// Creates and fills the table. Returns `None` if a single shard can run the statement, or if this path does
/// not support it.
pub(crate) async fn run(
    session: &mut Session,
    create_table: &CreateTable,
    run: Run<'_>,
) -> Option<ExecResult> {
    if create_table.temporary {
        return None;
    }
    let (parts, at) = split_statement(session, create_table, run)?;
    let name = &parts.name;
    // The change stream needs the table before its rows.
    if run.catalog.tables.contains_key(name)
        || !run.catalog.is_streaming()
            && is_single_shard(&session.client, create_table, name, at, run)
    {
        return None;
    }
    let head = &run.lexed.tokens[..at];
    if head
        .windows(2)
        .any(|w| is_word(run.text, w[0], b"PARTITION") && is_word(run.text, w[1], b"BY"))
    {
        // The definition would be derived from a temporary table, which cannot be partitioned.
        let table = name.to_string();
        return Some(Err(DdlError::SelectIntoPartitioned { table }.into()));
    }
    let text = parts.splittable_text(run);
    let settings = permanent_definition_settings(&session.client);
    let run = Run { text: &text, ..run };
    Some(
        run_with_variables(session, &settings, async |session| {
            create_and_fill(session, create_table, &parts, run).await
        })
        .await,
    )
}

impl CreateSelect {
    /// Returns the statement text such that no versioned comment spans the point where it is split.
    pub(crate) fn splittable_text<'t>(&self, run: Run<'t>) -> Cow<'t, [u8]> {
        let without = without_version_delimiters(run.text, &run.lexed.tokens);
        // Comments that lie within the query are kept: they become part of column names.
        if without.get(..self.query) == run.text.get(..self.query) {
            run.text.into()
        } else {
            without
        }
    }

    /// Replaces a server error about the temporary table, which only models the new table, with a refusal.
    pub(crate) fn map_error(&self, stop: ExecError, run: Run<'_>) -> ExecError {
        let head = run.lexed.tokens.iter();
        let head = head.take_while(|t| (t.start as usize) < self.query);
        let has = |word: &&str| head.clone().any(|t| is_word(run.text, *t, word.as_bytes()));
        match (&stop, PERMANENT_ONLY_OPTIONS.into_iter().find(has)) {
            (ExecError::Server(err), Some(option))
                if TEMPORARY_TABLE_ERRORS.contains(&err.code) =>
            {
                let table = self.name.to_string();
                DdlError::SelectWithOption { table, option }.into()
            }
            _ => stop,
        }
    }
}

/// Session settings under which a temporary table's definition can be used to create another table.
fn definition_settings() -> Assigned {
    Assigned::from_iter([("sql_quote_show_create".to_string(), "1".to_string())])
}

/// Like [`definition_settings`], for creating a permanent table, whose default engine may differ.
pub(crate) fn permanent_definition_settings(client: &ClientState) -> Assigned {
    let engine = client.settings.all.get("default_storage_engine");
    let engine = engine.unwrap_or("@@GLOBAL.default_storage_engine");
    let engine = ("default_tmp_storage_engine".to_string(), engine.to_string());
    let others = definition_settings();
    [engine].iter().chain(others.iter()).cloned().collect()
}

/// Returns true if the new table, and all that the query at token `at` reads, are on the default shard, and
/// its server can run the statement.
pub(crate) fn is_single_shard(
    client: &ClientState,
    table: &CreateTable,
    name: &TableName,
    at: usize,
    run: Run<'_>,
) -> bool {
    let names = referenced_tables(
        run.catalog,
        client.database.name(),
        run.text,
        &run.lexed.tokens[at..],
    );
    let has_rule = table.rule.is_some() || run.catalog.rules.contains_key(name);
    let target = run.catalog.unsharded_tables_shard(Some(&name.database));
    let is_local = match names.common_placement() {
        CommonPlacement::NoTables | CommonPlacement::Reference => true,
        CommonPlacement::OneShard(shard) => Some(shard) == target,
        _ => false,
    };
    is_local
        && !has_rule
        && target.is_none_or(|shard| run.catalog.shard_has(shard, Capability::NativeSql))
}

/// Like [`run`], for a temporary table, which lives on the session's connection to shard `owner`.
pub(crate) async fn run_temporary(
    session: &mut Session,
    table: &CreateTable,
    owner: ShardId,
    run: Run<'_>,
) -> Option<ExecResult> {
    let (parts, _) = split_statement(session, table, run)?;
    if table.if_not_exists || table.or_replace {
        return None;
    }
    let text = parts.splittable_text(run);
    let settings = definition_settings();
    let run = Run { text: &text, ..run };
    Some(
        run_with_variables(session, &settings, async |session| {
            create_and_fill_temporary(session, &parts, owner, run).await
        })
        .await,
    )
}

/// Splits the statement, and returns the token index at which its query starts. `None` if unsupported.
pub(crate) fn split_statement(
    session: &Session,
    table: &CreateTable,
    run: Run<'_>,
) -> Option<(CreateSelect, usize)> {
    let plain = session.client.settings.is_utf8() || run.text.is_ascii();
    let possible = table.foreign_keys.is_empty() && plain;
    if !possible || run.bound.is_some() {
        return None;
    }
    let name = full_name(&session.client, &table.table).ok()?;
    let at = table.query?;
    let query = &run.lexed.tokens[at..];
    if referenced_tables(run.catalog, session.client.database.name(), run.text, query)
        .information_schema
    {
        return None;
    }
    let before = |word: &[u8]| {
        let mut near = run.lexed.tokens[at.saturating_sub(3)..at].iter();
        near.any(|t| is_word(run.text, *t, word))
    };
    let parts = CreateSelect {
        name,
        query: run.lexed.tokens[at].start as usize,
        verb: if before(b"REPLACE") {
            InsertVerb::Replace
        } else if before(b"IGNORE") {
            InsertVerb::Ignore
        } else {
            InsertVerb::Insert
        },
    };
    Some((parts, at))
}

async fn create_and_fill_temporary(
    session: &mut Session,
    parts: &CreateSelect,
    owner: ShardId,
    run: Run<'_>,
) -> ExecResult {
    let create_sql = String::from_utf8_lossy(run.text);
    let (definition, columns) = definition_of(session, parts, &create_sql, run).await?;
    let table = parts.name.quoted();
    let acquired = session.acquire(owner, UserVariables::Unused);
    let branch = acquired.await?;
    let conn = branch.conn()?;
    conn.create_temporary_table(&table, &definition).await?;
    branch.pins.temporary_tables = true;
    let filled = fill(session, parts, &columns, run).await;
    if !filled.as_ref().is_ok_and(|outcome| outcome.error.is_none())
        && let Ok(branch) = session.branches.held(owner)
    {
        // If the connection was lost, the table is gone with it.
        let _ = branch.conn()?.drop_temporary_tables(&[table]).await;
    }
    filled
}

async fn create_and_fill(
    session: &mut Session,
    table: &CreateTable,
    parts: &CreateSelect,
    run: Run<'_>,
) -> ExecResult {
    let found = definition_of(session, parts, &as_temporary_table(table, run), run).await;
    let (definition, columns) = found.map_err(|stop| parts.map_error(stop, run))?;
    let definition = with_rule(&definition, table, run);
    let text = NewTable::default().text(&parts.name.quoted(), &definition);
    let pending = create_pending(session, &text, run).await?;
    pending_table::fill(session, pending, async |session| {
        fill(session, parts, &columns, run).await
    })
    .await
}

/// Returns the definition of the temporary table that `create` produces, and the query's column list.
async fn definition_of(
    session: &mut Session,
    parts: &CreateSelect,
    create: &str,
    run: Run<'_>,
) -> Result<(String, String), ExecError> {
    let query = without_parentheses(parts, run);
    let written = String::from_utf8_lossy(run.text.get(parts.query..).unwrap_or_default());
    let create = match create.strip_suffix(&*written) {
        Some(head) => format!("{head} {}", String::from_utf8_lossy(&query)),
        None => create.to_string(),
    };
    result_metadata::table_from_query(session, run.catalog, &parts.name, &query, &create).await
}

/// Appends the statement's sharding clause to a table definition.
pub(crate) fn with_rule(definition: &str, t: &CreateTable, run: Run<'_>) -> String {
    let clause = t.clause.clone().and_then(|range| run.text.get(range));
    let clause = String::from_utf8_lossy(clause.unwrap_or_default());
    format!("{definition} {clause}")
}

/// Fills these columns of the new table, as if the client had sent an INSERT ... SELECT.
async fn fill(
    session: &mut Session,
    parts: &CreateSelect,
    columns: &str,
    run: Run<'_>,
) -> ExecResult {
    let mut insert = parts
        .verb
        .text(&parts.name.quoted(), columns, "")
        .into_bytes();
    insert.extend_from_slice(&without_parentheses(parts, run));
    statement::run_substitute(session, &insert, run).await
}

/// Returns the query, without enclosing parentheses if it starts with WITH: MariaDB accepts those only in
/// CREATE TABLE.
fn without_parentheses<'a>(parts: &CreateSelect, run: Run<'a>) -> Cow<'a, [u8]> {
    let tokens = &run.lexed.tokens;
    let mut c = Cursor::new(run.text, tokens, LexMode::default());
    c.index = tokens.partition_point(|t| (t.start as usize) < parts.query);
    let open = c.index as u32;
    if c.is_word_at(1, "WITH") && c.skip_group().is_some() && c.at_end() {
        excerpt(
            run.text,
            tokens,
            TokenRange::new(open + 1, c.index as u32 - 1),
        )
    } else {
        run.text.get(parts.query..).unwrap_or_default().into()
    }
}

/// Creates the pending table from `text`, a CREATE TABLE without the query.
pub(crate) async fn create_pending(
    session: &mut Session,
    text: &str,
    run: Run<'_>,
) -> Result<PendingTable, ExecError> {
    let statement = String::from_utf8_lossy(run.text);
    with_plan(session, text, run, async |session, ddl, run| {
        let Ddl::CreateTable(table) = ddl else {
            return Err(Refusal::syntax("expected CREATE TABLE").into());
        };
        let text = text_of(&session.client, run);
        Ok(in_context(session, async |cx| {
            ddl::create_pending_table(cx, table, &statement, text).await
        })
        .await?)
    })
    .await
}

/// Creates the table from `text` instead of the client's statement; returns the shards' response.
pub(crate) async fn create(
    session: &mut Session,
    text: &str,
    run: Run<'_>,
) -> Result<DdlResponse, ExecError> {
    with_plan(session, text, run, run_statement).await
}

/// Plans and authorizes the DDL in `text`, and runs `work` with it in place of the client's statement.
async fn with_plan<T>(
    session: &mut Session,
    text: &str,
    run: Run<'_>,
    work: impl AsyncFnOnce(&mut Session, &Ddl, Run<'_>) -> Result<T, ExecError>,
) -> Result<T, ExecError> {
    let planned = PlannedText::current(session, text.as_bytes())?;
    let inner = planned.in_place_of(run);
    let done = async {
        match &inner.plan.plan {
            Plan::Ddl(plan) => {
                session
                    .client
                    .authorize(inner.catalog, &inner.plan.privileges)?;
                work(session, &plan.ddl, inner).await
            }
            Plan::Refuse(refusal) => Err(refusal.clone().into()),
            _ => Err(Refusal::syntax("expected CREATE TABLE").into()),
        }
    };
    let done: Result<T, ExecError> = done.await;
    // Attribute the work to the statement that the client sent.
    session.client.set_plan(run.plan);
    done
}

/// Rewrites the statement to CREATE TEMPORARY TABLE, without the sharding clause.
fn as_temporary_table(table: &CreateTable, run: Run<'_>) -> String {
    let mut splices = Splices::default();
    let mut tokens = run.lexed.tokens.iter();
    if let Some(word) = tokens.find(|t| is_word(run.text, **t, b"TABLE")) {
        let at = word.start as usize;
        splices.replace(at..at, "TEMPORARY ");
    }
    if let Some(range) = table.clause.clone() {
        splices.replace(range, "");
    }
    String::from_utf8_lossy(&splices.apply(run.text)).into_owned()
}
