//! DDL on temporary tables. A statement runs on the connection that owns the table, which shadows a permanent
//! table of the same name, as on a single server.

use super::context::response_of;
use super::{create_select, create_select_session, find_table, full_name, text_of};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::session_state::temporary_tables::{definition, existing_tables, owning_shards};
use crate::exec::transaction::control;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Outcome, Session};
use catalog::{Placement, ShardId};
use errors::DdlError;
use router::plan::ddl::text::NewTable;
use sql::ddl::{AlterAction, CreateTable, Ddl};
use sql::ident::name_of;
use sql::{ObjectName, Op, TokenKind};

/// Returns the shard on which the session has, or may have, the statement's temporary tables. Stored programs
/// can create them on any shard they run on.
async fn shard_of(session: &mut Session, ddl: &Ddl) -> Result<Option<ShardId>, ExecError> {
    let shards = owning_shards(&session.branches);
    if shards.len() > 1 {
        for shard in &shards {
            for table in existing_tables(ddl) {
                if definition(session, *shard, table).await?.is_some() {
                    return Ok(Some(*shard));
                }
            }
        }
    }
    Ok(shards.first().copied())
}

/// Runs a statement that involves temporary tables; `None` if it involves none.
pub(crate) async fn run(
    session: &mut Session,
    ddl: &Ddl,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    let Some(shard) = shard_of(session, ddl).await? else {
        return Ok(None);
    };
    match ddl {
        Ddl::DropTable {
            temporary: true, ..
        } => leased::run(session, shard, None, run).await.map(Some),
        Ddl::DropTable { tables, .. } => {
            run_if_temporary(session, shard, tables.iter(), ddl, run).await
        }
        // MySQL's RENAME TABLE applies to permanent tables only.
        Ddl::RenameTable { pairs, .. } if session.worker.flavor.get().mariadb => {
            run_if_temporary(session, shard, pairs.iter().map(|(from, _)| from), ddl, run).await
        }
        Ddl::AlterTable { table, .. }
        | Ddl::Truncate(table)
        | Ddl::CreateIndex { table, .. }
        | Ddl::DropIndex(table) => {
            run_if_temporary(session, shard, std::iter::once(table), ddl, run).await
        }
        Ddl::CreateTable(t) if !t.temporary => create_from_temporary(session, shard, t, run).await,
        Ddl::CreateView { .. } => reject_temporary_use(session, shard, run)
            .await
            .and_then(|refusal| refusal.map_or(Ok(None), Err)),
        _ => Ok(None),
    }
}

async fn run_if_temporary<'t>(
    session: &mut Session,
    shard: ShardId,
    tables: impl Iterator<Item = &'t ObjectName>,
    ddl: &Ddl,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    let mut temporary = Vec::new();
    let mut permanent = Vec::new();
    for table in tables {
        match definition(session, shard, table).await? {
            Some(_) => temporary.push(table),
            None => permanent.push(table.clone()),
        }
    }
    if temporary.is_empty() {
        return Ok(None);
    }
    let is_rename = |action: &AlterAction| matches!(action, AlterAction::RenameTo(_));
    let renames = matches!(ddl, Ddl::RenameTable { .. })
        || matches!(ddl, Ddl::AlterTable { actions, .. } if actions.iter().any(is_rename));
    if renames && session.worker.flavor.get().mariadb {
        return Err(DdlError::TemporaryTableRename.into());
    }
    control::commit_all(session).await?;
    if permanent.is_empty() {
        return Ok(Some(leased::run(session, shard, None, run).await?));
    }
    let Ddl::DropTable { if_exists, .. } = ddl else {
        return Err(DdlError::TemporaryTableShard.into());
    };
    // Drop the permanent tables first: if that fails, the temporary ones are still intact.
    let text = text_of(&session.client, run);
    let response = response_of(session, async |cx| {
        ddl::drop_tables(cx, &permanent, *if_exists, text).await
    })
    .await?;
    let names: Vec<_> = temporary.iter().map(|t| t.quoted()).collect();
    let conn = session.branches.held(shard)?.conn()?;
    conn.drop_temporary_tables(&names).await?;
    Ok(Some(response.send(session, run)))
}

/// Creates a permanent table from a temporary one. LIKE is expanded to the full definition; rows can be
/// copied only on the connection that owns the temporary table.
async fn create_from_temporary(
    session: &mut Session,
    shard: ShardId,
    table: &CreateTable,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    let Some(like) = &table.like else {
        if table.query.is_some()
            && let Some(refusal) = reject_temporary_use(session, shard, run).await?
        {
            let created = Box::pin(create_select_session::run(session, table, shard, run)).await;
            return created.ok_or(refusal)?.map(Some);
        }
        return Ok(None);
    };
    let Some(mut definition) = definition(session, shard, like).await? else {
        return Ok(None);
    };
    if schema::exact_definition::may_be_inexact(&definition) {
        let like = full_name(&session.client, like)?;
        // Reading the exact definition needs a temporary table, which a transaction may not allow.
        control::commit_all(session).await?;
        let conn = session
            .acquire(shard, UserVariables::Unused)
            .await?
            .conn()?;
        definition = schema::exact_definition::rounded_definition(conn, &like).await?;
    }
    let new = NewTable {
        or_replace: table.or_replace,
        temporary: false,
        if_not_exists: table.if_not_exists,
    };
    let mode = session.client.settings.mode;
    let definition = schema::for_mode(schema::show_create::table_body(&definition), mode);
    let definition = create_select::with_rule(&definition, table, run);
    let text = new.text(&table.table.quoted(), &definition);
    control::commit_all(session).await?;
    let response = create_select::create(session, &text, run).await?;
    Ok(Some(response.send(session, run)))
}

/// Returns an error if the statement uses a temporary table, which other connections cannot see.
async fn reject_temporary_use(
    session: &mut Session,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<ExecError>, ExecError> {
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
        if definition(session, shard, name).await?.is_some() {
            let table = name.name.clone();
            return Ok(Some(DdlError::FromTemporary { table }.into()));
        }
    }
    Ok(None)
}

/// Refuses a temporary table that would shadow a table stored on other shards, where it would not be visible.
pub(crate) fn check_name(
    session: &Session,
    table: &CreateTable,
    owner: ShardId,
) -> Result<(), ExecError> {
    let catalog = session.worker.catalog();
    let hidden = find_table(&session.client, &catalog, &table.table);
    match hidden.map(|t| t.placement.clone()) {
        None | Some(Placement::View(_)) => Ok(()),
        Some(Placement::Single(shard)) if shard == owner => Ok(()),
        Some(_) => Err(DdlError::TemporaryTableShard.into()),
    }
}
