//! CREATE TABLE ... SELECT whose rows come from several shards, or go to them: a server says what the table
//! looks like, the table is made, and it is filled as by INSERT ... SELECT.

use super::Change;
use crate::exec::gather::definition;
use crate::exec::{self, Run, rows, transaction};
use crate::session::diagnostics::Diagnostics;
use crate::session::{Done, Session, Stop};
use catalog::{ShardId, TableName};
use errors::DdlError;
use router::names::{Common, named};
use router::plan::ddl::text::NewTable;
use router::traits::is_word;
use router::{Plan, Refusal};
use sql::cursor::Cursor;
use sql::ddl::CreateTable;
use sql::insert::InsertVerb;
use sql::splice::{Splices, excerpt};
use sql::{LexMode, Lexed, TokenRange};
use std::borrow::Cow;
use wire::reply::OkPacket;

/// The statement in parts.
pub(super) struct Parts {
    pub name: TableName,
    /// Byte where the query begins.
    query: usize,
    /// How rows are inserted that another one stands in the way of.
    verb: InsertVerb,
}

/// Makes and fills the table; `None` where one shard does it all, or nobody can.
pub(super) async fn run(s: &mut Session, t: &CreateTable, run: Run<'_>) -> Option<Done> {
    if t.temporary {
        return None;
    }
    let (parts, at) = parts_of(s, t, run)?;
    let name = &parts.name;
    if run.catalog.tables.contains_key(name) || is_of_one_shard(s, t, (name, at), run) {
        return None;
    }
    let head = &run.lexed.tokens[..at];
    if head
        .windows(2)
        .any(|w| is_word(run.text, w[0], b"PARTITION") && is_word(run.text, w[1], b"BY"))
    {
        // Its definition would come from a temporary table, which cannot have partitions.
        let table = name.to_string();
        return Some(Err(DdlError::SelectIntoPartitioned { table }.into()));
    }
    Some(make(s, t, &parts, run).await)
}

/// True if the default shard of the new table has all of it, and all that the query from token `at` reads.
pub(super) fn is_of_one_shard(
    s: &Session,
    t: &CreateTable,
    (name, at): (&TableName, usize),
    run: Run<'_>,
) -> bool {
    let names = named(
        run.catalog,
        s.client.database.name(),
        run.text,
        &run.lexed.tokens[at..],
    );
    let has_rule = t.rule.is_some() || run.catalog.rules.contains_key(name);
    let is_near = match names.common() {
        Common::Nothing | Common::Reference => true,
        Common::OneShard(shard) => Some(shard) == run.catalog.default_shard(Some(&name.database)),
        _ => false,
    };
    is_near && !has_rule
}

/// The same for a temporary table, which lives on the session's connection to `home`.
pub(super) async fn run_temporary(
    s: &mut Session,
    t: &CreateTable,
    home: ShardId,
    run: Run<'_>,
) -> Option<Done> {
    let (parts, _) = parts_of(s, t, run)?;
    if t.if_not_exists || t.or_replace {
        return None;
    }
    Some(make_temporary(s, &parts, home, run).await)
}

/// The statement in parts, and the token at which its query begins.
pub(super) fn parts_of(s: &mut Session, t: &CreateTable, run: Run<'_>) -> Option<(Parts, usize)> {
    let plain = s.client.settings.utf8 || run.text.is_ascii();
    let possible = t.foreign_keys.is_empty() && plain;
    if !possible || run.bound.is_some() {
        return None;
    }
    let name = Change::of(s).full_name(&t.table).ok()?;
    let at = t.query?;
    let query = &run.lexed.tokens[at..];
    if named(run.catalog, s.client.database.name(), run.text, query).information_schema {
        return None;
    }
    let before = |word: &[u8]| {
        let mut near = run.lexed.tokens[at.saturating_sub(3)..at].iter();
        near.any(|t| is_word(run.text, *t, word))
    };
    let parts = Parts {
        name,
        query: run.lexed.tokens[at].start as usize,
        verb: InsertVerb::of(before(b"REPLACE"), before(b"IGNORE")),
    };
    Some((parts, at))
}

async fn make_temporary(s: &mut Session, parts: &Parts, home: ShardId, run: Run<'_>) -> Done {
    let made = String::from_utf8_lossy(run.text);
    let (definition, columns) = definition_of(s, parts, &made, run).await?;
    let table = parts.name.quoted();
    let acquired = s.branches.acquire(&s.worker, &s.client, home, false);
    let branch = acquired.await?;
    let conn = branch.conn()?;
    conn.create_temporary_table(&table, &definition).await?;
    branch.pins.temporary_tables = true;
    let filled = fill(s, parts, &columns, run).await;
    if !filled.as_ref().is_ok_and(|outcome| outcome.error.is_none())
        && let Ok(branch) = s.branches.held(home)
    {
        // One that is lost took the table with it.
        let _ = branch.conn()?.drop_temporary_tables(&[table]).await;
    }
    filled
}

async fn make(s: &mut Session, t: &CreateTable, parts: &Parts, run: Run<'_>) -> Done {
    let (definition, columns) = definition_of(s, parts, &temporary(t, run), run).await?;
    let definition = with_rule(&definition, t, run);
    let text = NewTable::default().text(&parts.name.quoted(), &definition);
    create(s, &text, run).await?;
    let filled = fill(s, parts, &columns, run).await;
    if filled.as_ref().is_ok_and(|outcome| outcome.error.is_none()) {
        // Without autocommit too: it is one with the table.
        transaction::commit_all(s).await?;
        return filled;
    }
    drop_unfilled(s, t).await;
    filled
}

/// What the temporary table that `create` makes is like, and the columns of its query.
async fn definition_of(
    s: &mut Session,
    parts: &Parts,
    create: &str,
    run: Run<'_>,
) -> Result<(String, String), Stop> {
    let query = without_parentheses(parts, run);
    let written = String::from_utf8_lossy(run.text.get(parts.query..).unwrap_or_default());
    let create = match create.strip_suffix(&*written) {
        Some(head) => format!("{head} {}", String::from_utf8_lossy(&query)),
        None => create.to_string(),
    };
    definition::of_query(s, (run.catalog, &parts.name), &query, &create).await
}

/// A definition with the statement's sharding rule behind it.
pub(super) fn with_rule(definition: &str, t: &CreateTable, run: Run<'_>) -> String {
    let clause = t.clause.clone().and_then(|range| run.text.get(range));
    let clause = String::from_utf8_lossy(clause.unwrap_or_default());
    format!("{definition} {clause}")
}

/// Fills these columns of the new table, as the client's own INSERT ... SELECT would.
async fn fill(s: &mut Session, parts: &Parts, columns: &str, run: Run<'_>) -> Done {
    let mut insert = parts
        .verb
        .text(&parts.name.quoted(), columns, "")
        .into_bytes();
    insert.extend_from_slice(&without_parentheses(parts, run));
    with_plan(s, &insert, run, async |s, run| {
        Box::pin(rows::run(s, run)).await
    })
    .await
}

/// The query, without parentheses around all of it if it begins with WITH: MariaDB takes them here alone.
fn without_parentheses<'a>(parts: &Parts, run: Run<'a>) -> Cow<'a, [u8]> {
    let tokens = &run.lexed.tokens;
    let mut c = Cursor::new(run.text, tokens, LexMode::default());
    c.index = tokens.partition_point(|t| (t.start as usize) < parts.query);
    let open = c.index as u32;
    match c.is_word_at(1, "WITH") && c.skip_group().is_some() && c.at_end() {
        true => excerpt(
            run.text,
            tokens,
            TokenRange::new(open + 1, c.index as u32 - 1),
        ),
        false => run.text.get(parts.query..).unwrap_or_default().into(),
    }
}

/// As on one server, a table without its rows does not stay.
pub(super) async fn drop_unfilled(s: &mut Session, t: &CreateTable) {
    s.branches.rollback_all().await;
    let tables = std::slice::from_ref(&t.table);
    s.client.info.set_cleaning_up(true);
    let mut change = Change::of(s);
    let dropped = tokio::time::timeout(change.patience(), change.drop_tables(tables, true)).await;
    s.client.info.set_cleaning_up(false);
    if !matches!(dropped, Ok(Ok(()))) {
        tracing::warn!(table = %t.table, "a new table whose rows could not be written stays");
    }
}

/// Makes the statement's table by another text; gives what the shards said.
pub(super) async fn create(
    s: &mut Session,
    text: &str,
    run: Run<'_>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    with_plan(s, text.as_bytes(), run, async |s, run| {
        match &run.plan.plan {
            Plan::Ddl(d) => {
                s.client.authorize(run.catalog, &run.plan.privileges)?;
                let mut change = Change::of(s);
                change.run(&d.ddl, run).await?;
                Ok((change.ok, change.notes))
            }
            Plan::Refuse(r) => Err(r.clone().into()),
            _ => Err(Refusal::syntax("no CREATE TABLE").into()),
        }
    })
    .await
}

/// Runs another text in place of the statement's.
async fn with_plan<T>(
    s: &mut Session,
    text: &[u8],
    run: Run<'_>,
    work: impl AsyncFnOnce(&mut Session, Run<'_>) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let mut lexed = Lexed::default();
    let read = lexed.read(text, mode, flavor);
    read.map_err(Refusal::syntax)?;
    let catalog = s.worker.catalog();
    let plan = exec::plan(&s.worker, &s.client, &catalog, text, &mut lexed);
    let inner = Run {
        text,
        lexed: &lexed,
        plan: &plan,
        catalog: &catalog,
        ..run
    };
    let done = work(s, inner).await;
    // It counts as what the client sent.
    s.client.runs(run.plan);
    done
}

/// The statement for a temporary table.
fn temporary(t: &CreateTable, run: Run<'_>) -> String {
    let mut splices = Splices::default();
    let mut tokens = run.lexed.tokens.iter();
    if let Some(word) = tokens.find(|t| is_word(run.text, **t, b"TABLE")) {
        let at = word.start as usize;
        splices.replace(at..at, "TEMPORARY ");
    }
    if let Some(range) = t.clause.clone() {
        splices.replace(range, "");
    }
    String::from_utf8_lossy(&splices.apply(run.text)).into_owned()
}
