//! CREATE TABLE ... SELECT whose rows come from several shards, or go to them: a server says what the table
//! looks like, the table is made, and it is filled as by INSERT ... SELECT.

use super::Change;
use super::unfilled::Unfilled;
use crate::exec::gather::definition;
use crate::exec::statement_variables::while_set;
use crate::exec::{self, Run, rows};
use crate::session::diagnostics::Diagnostics;
use crate::session::{Done, Session, Stop};
use crate::worker::texts::Assigned;
use catalog::{ShardId, TableName};
use errors::DdlError;
use router::names::{Common, named};
use router::plan::ddl::text::NewTable;
use router::traits::is_word;
use router::{Plan, Refusal};
use sql::cursor::Cursor;
use sql::ddl::{CreateTable, Ddl};
use sql::insert::InsertVerb;
use sql::splice::{Splices, excerpt, without_version_marks};
use sql::{LexMode, Lexed, TokenRange};
use std::borrow::Cow;
use wire::reply::OkPacket;

/// What servers have against a temporary table with one of [`NOT_TEMPORARY`].
const NO_TEMPORARY: [u16; 7] = [1005, 1031, 1478, 1796, 3500, 3833, 4047];

/// Words of a definition that only permanent tables can have.
const NOT_TEMPORARY: [&str; 9] = [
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
    let (text, settings) = (parts.text_to_cut(run), for_definition(s, true));
    let run = Run { text: &text, ..run };
    Some(while_set(s, &settings, async |s| make(s, t, &parts, run).await).await)
}

impl Parts {
    /// The statement, in which no comment for certain versions reaches over the place where it is cut.
    pub(super) fn text_to_cut<'t>(&self, run: Run<'t>) -> Cow<'t, [u8]> {
        let without = without_version_marks(run.text, &run.lexed.tokens);
        // Those of the query alone stay: they are in the names of columns.
        match without.get(..self.query) == run.text.get(..self.query) {
            true => run.text.into(),
            false => without,
        }
    }

    /// The refusal in place of an error that is about the temporary table which stands for the new one.
    pub(super) fn explain(&self, stop: Stop, run: Run<'_>) -> Stop {
        let head = run.lexed.tokens.iter();
        let head = head.take_while(|t| (t.start as usize) < self.query);
        let has = |word: &&str| head.clone().any(|t| is_word(run.text, *t, word.as_bytes()));
        match (&stop, NOT_TEMPORARY.into_iter().find(has)) {
            (Stop::Server(err), Some(option)) if NO_TEMPORARY.contains(&err.code) => {
                let table = self.name.to_string();
                DdlError::SelectWithOption { table, option }.into()
            }
            _ => stop,
        }
    }
}

/// Settings under which a temporary table shows a definition that another one can be made by.
pub(super) fn for_definition(s: &Session, is_permanent: bool) -> Assigned {
    let engine = s.client.settings.all.get("default_storage_engine");
    let engine = engine.unwrap_or("@@GLOBAL.default_storage_engine");
    let engine = is_permanent.then_some(("default_tmp_storage_engine", engine));
    let all = engine.into_iter().chain([("sql_quote_show_create", "1")]);
    all.map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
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
    let (text, settings) = (parts.text_to_cut(run), for_definition(s, false));
    let run = Run { text: &text, ..run };
    Some(
        while_set(s, &settings, async |s| {
            make_temporary(s, &parts, home, run).await
        })
        .await,
    )
}

/// The statement in parts, and the token at which its query begins.
pub(super) fn parts_of(s: &mut Session, t: &CreateTable, run: Run<'_>) -> Option<(Parts, usize)> {
    let plain = s.client.settings.is_utf8() || run.text.is_ascii();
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
    let found = definition_of(s, parts, &temporary(t, run), run).await;
    let (definition, columns) = found.map_err(|stop| parts.explain(stop, run))?;
    let definition = with_rule(&definition, t, run);
    let text = NewTable::default().text(&parts.name.quoted(), &definition);
    let made = create_unfilled(s, &text, run).await?;
    made.fill(s, async |s| fill(s, parts, &columns, run).await)
        .await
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

/// Makes the statement's table by a text without its query, to be filled.
pub(super) async fn create_unfilled(
    s: &mut Session,
    text: &str,
    run: Run<'_>,
) -> Result<Unfilled, Stop> {
    let statement = run.text;
    with_plan(s, text.as_bytes(), run, async |s, run| {
        match &run.plan.plan {
            Plan::Ddl(d) => {
                let Ddl::CreateTable(t) = &d.ddl else {
                    return Err(Refusal::syntax("no CREATE TABLE").into());
                };
                s.client.authorize(run.catalog, &run.plan.privileges)?;
                Box::pin(Change::of(s).make_unfilled(t, statement, run)).await
            }
            Plan::Refuse(r) => Err(r.clone().into()),
            _ => Err(Refusal::syntax("no CREATE TABLE").into()),
        }
    })
    .await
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
    let catalog = s.client.catalog(&s.worker);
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
