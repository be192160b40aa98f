//! Temporary tables: a statement about one goes to the connection that it lives on, and hits it rather than
//! the permanent table of its name, as on one server.

use super::{Change, from_query, from_session};
use crate::exec::request::Request;
use crate::exec::temporary::{definition, homes, named};
use crate::exec::{Run, leased, transaction};
use crate::session::{Done, Session, Stop};
use catalog::{Placement, ShardId};
use errors::DdlError;
use router::plan::ddl::text::{NewTable, rename_table};
use sql::ddl::{AlterAction, CreateTable, Ddl};
use sql::ident::name_of;
use sql::{ObjectName, Op, TokenKind};

/// The shard where the session has the temporary tables that a statement is about, or may have some. Stored
/// code can have made them on any that it ran on.
async fn shard_of(s: &mut Session, ddl: &Ddl) -> Result<Option<ShardId>, Stop> {
    let shards = homes(s);
    if shards.len() > 1 {
        for shard in &shards {
            for table in named(ddl) {
                if definition(s, *shard, table).await?.is_some() {
                    return Ok(Some(*shard));
                }
            }
        }
    }
    Ok(shards.first().copied())
}

/// Runs a statement about temporary tables; `None` if it is about none.
pub(super) async fn run(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Option<Done> {
    let shard = match shard_of(s, ddl).await {
        Ok(shard) => shard?,
        Err(stop) => return Some(Err(stop)),
    };
    let done = match ddl {
        Ddl::DropTable {
            temporary: true, ..
        } => return Some(leased::run(s, shard, None, run).await),
        Ddl::DropTable { tables, .. } => about(s, shard, tables.iter(), ddl, run).await,
        // MySQL renames permanent tables alone.
        Ddl::RenameTable { pairs, .. } if s.worker.flavor.get().mariadb => {
            about(s, shard, pairs.iter().map(|(from, _)| from), ddl, run).await
        }
        Ddl::AlterTable { table, .. }
        | Ddl::Truncate(table)
        | Ddl::CreateIndex { table, .. }
        | Ddl::DropIndex(table) => about(s, shard, std::iter::once(table), ddl, run).await,
        Ddl::CreateTable(t) if !t.temporary => copy(s, shard, t, run).await,
        Ddl::CreateView { .. } => used(s, shard, run)
            .await
            .and_then(|refusal| refusal.map_or(Ok(None), Err)),
        _ => return None,
    };
    match done {
        Ok(None) => None,
        Ok(Some(done)) => Some(done),
        Err(stop) => Some(Err(stop)),
    }
}

async fn about<'t>(
    s: &mut Session,
    shard: ShardId,
    tables: impl Iterator<Item = &'t ObjectName>,
    ddl: &Ddl,
    run: Run<'_>,
) -> Result<Option<Done>, Stop> {
    let (mut temporary, mut permanent) = (Vec::new(), Vec::new());
    for table in tables {
        match definition(s, shard, table).await? {
            Some(_) => temporary.push(table),
            None => permanent.push(table.clone()),
        }
    }
    if temporary.is_empty() {
        return Ok(None);
    }
    transaction::commit_all(s).await?;
    if let Ddl::AlterTable { table, actions, .. } = ddl
        && let [AlterAction::RenameTo(to)] = &actions[..]
        && s.worker.flavor.get().mariadb
    {
        let text = rename_table(&table.quoted(), &to.quoted());
        let request = Request::Query(text.as_bytes().into());
        return Ok(Some(
            leased::run_request(s, shard, (request, None, run.plan.traits), run).await,
        ));
    }
    if permanent.is_empty() {
        return Ok(Some(leased::run(s, shard, None, run).await));
    }
    let Ddl::DropTable { if_exists, .. } = ddl else {
        return Err(DdlError::TemporaryApart.into());
    };
    // Permanent ones first: if that fails, nothing is gone.
    let mut change = Change::of(s);
    change.drop_tables(&permanent, *if_exists).await?;
    let Change { ok, notes, .. } = change;
    let names: Vec<_> = temporary.iter().map(|t| t.quoted()).collect();
    let conn = s.branches.held(shard)?.conn()?;
    conn.drop_temporary_tables(&names).await?;
    Ok(Some(Ok(super::answer(s, ok, notes, run))))
}

/// CREATE TABLE ... LIKE a temporary table, as a definition of its own. Rows of one can be copied only on its
/// connection.
async fn copy(
    s: &mut Session,
    shard: ShardId,
    t: &CreateTable,
    run: Run<'_>,
) -> Result<Option<Done>, Stop> {
    let Some(like) = &t.like else {
        if t.query.is_some()
            && let Some(refusal) = used(s, shard, run).await?
        {
            let made = Box::pin(from_session::run(s, t, shard, run)).await;
            return made.map(Some).ok_or(refusal);
        }
        return Ok(None);
    };
    let Some(mut definition) = definition(s, shard, like).await? else {
        return Ok(None);
    };
    if schema::exact::may_be_inexact(&definition) {
        let like = Change::of(s).full_name(like)?;
        // A transaction may not be allowed the temporary table that this takes.
        transaction::commit_all(s).await?;
        let conn = s
            .branches
            .acquire(&s.worker, &s.client, shard, false)
            .await?
            .conn()?;
        definition = schema::exact::definition(conn, &like).await?;
    }
    let new = NewTable {
        or_replace: t.or_replace,
        temporary: false,
        if_not_exists: t.if_not_exists,
    };
    let mode = s.client.settings.mode;
    let definition = schema::for_mode(schema::shown::behind_name(&definition), mode);
    let definition = from_query::with_rule(&definition, t, run);
    let text = new.text(&t.table.quoted(), &definition);
    transaction::commit_all(s).await?;
    let (ok, notes) = from_query::create(s, &text, run).await?;
    Ok(Some(Ok(super::answer(s, ok, notes, run))))
}

/// The error for a statement that uses a temporary table, which other connections do not see.
async fn used(s: &mut Session, shard: ShardId, run: Run<'_>) -> Result<Option<Stop>, Stop> {
    let tokens = &run.lexed.tokens;
    let name = |at: usize| name_of(run.text, tokens[at]);
    let object = |at: usize| {
        let has_database = at > 1 && tokens[at - 1].kind == TokenKind::Op(Op::Dot);
        let database = has_database.then(|| name(at - 2)).flatten();
        Some(ObjectName {
            database,
            name: name(at)?,
        })
    };
    let names: Vec<ObjectName> = (0..tokens.len()).filter_map(object).collect();
    for name in &names {
        if definition(s, shard, name).await?.is_some() {
            let table = name.name.clone();
            return Ok(Some(DdlError::FromTemporary { table }.into()));
        }
    }
    Ok(None)
}

/// A temporary table that hid a table of several shards would be seen on one of them only.
pub(super) fn check_name(s: &mut Session, t: &CreateTable, home: ShardId) -> Result<(), Stop> {
    let change = Change::of(s);
    let hidden = change
        .full_name(&t.table)
        .ok()
        .and_then(|n| change.find(&n));
    match hidden.map(|t| t.placement.clone()) {
        None | Some(Placement::View(_)) => Ok(()),
        Some(Placement::Single(shard)) if shard == home => Ok(()),
        Some(_) => Err(DdlError::TemporaryApart.into()),
    }
}
