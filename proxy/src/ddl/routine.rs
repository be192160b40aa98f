//! CREATE, ALTER and DROP of procedures, functions, triggers and events.

use super::{Change, answer, triggers};
use crate::exec::{Run, leased, transaction};
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::Conditions;
use crate::session::{Done, Session};
use catalog::{Placement, Table};
use errors::{ClientError, DdlError};
use router::names::{Common, named};
use router::plan::ddl::check::check_routine;
use sql::ObjectName;
use std::sync::Arc;

/// Routines and the like live on their database's shard, and may only use tables there.
pub(super) async fn run(s: &mut Session, name: &ObjectName, run: Run<'_>) -> Done {
    if let Some(done) = triggers::run(s, name, run).await {
        return done;
    }
    let database = name.database.as_deref().or(s.client.database.name());
    let home = run.catalog.default_shard(database);
    let home = home.ok_or_else(router::plan::no_shards)?;
    let names = named(run.catalog, database, run.text, &run.lexed.tokens);
    if let Some(t) = &names.pending {
        return Err(ClientError::no_such_table(&t.database, &t.table).into());
    }
    let common = names.common();
    let is_reference = |t: &&Arc<Table>| t.placement == Placement::Reference;
    let mut copies = names.tables.iter().filter(is_reference);
    // It would change the copy of its own shard alone.
    let changes_copy =
        copies.any(|t| router::routine::changes(run.text, &run.lexed.tokens, &t.name.table));
    match common {
        Common::Nothing => {}
        Common::OneShard(shard) if shard == home && !changes_copy => {}
        _ => {
            let routine = name.to_string();
            return Err(DdlError::RoutineApart { routine }.into());
        }
    }
    check_routine(run.text, &run.lexed.tokens)?;
    // It would be made on a shard that leaves.
    let all_stay = run.catalog.check_all_stay();
    all_stay.map_err(meta_client::MetaError::from)?;
    transaction::commit_all(s).await?;
    let mut change = Change::of(s);
    let tables = change.with_trigger(name, run);
    change.check_free(&tables, run).await?;
    if tables.is_empty() {
        change.drop_unknown_trigger(name, home, run).await?;
    }
    let uses_tables = common != Common::Nothing;
    let Some(manager) = change.manager_of(home) else {
        let done = leased::run(s, home, None, run).await?;
        let mut change = Change::of(s);
        let was_there = matches!(&done.conditions, Conditions::Known(said) if existed(said));
        if done.error.is_none() && !was_there {
            change
                .on_other_shards(name, (home, uses_tables), run)
                .await?;
        }
        change.read_again(&tables).await;
        return Ok(done);
    };
    let (ok, mut warnings) = change.define(&manager, home, name, run).await?;
    let mut change = Change::of(s);
    if !existed(&warnings) {
        change
            .on_other_shards(name, (home, uses_tables), run)
            .await?;
    }
    change.read_again(&tables).await;
    warnings.add(change.notes);
    Ok(answer(s, ok, warnings, run))
}

/// True if IF NOT EXISTS has left a routine as it was (ER_SP_ALREADY_EXISTS).
fn existed(said: &Diagnostics) -> bool {
    said.conditions.iter().any(|(_, code, _)| code == "1304")
}
