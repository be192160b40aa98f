//! COM_STMT_PREPARE: gets a statement's column and parameter definitions from a shard.

use crate::cached_plan::CachedPlan;
use crate::command::execute::inline_params;
use crate::exec;
use crate::exec::Run;
use crate::exec::dispatch::prepare_metadata;
use crate::session::client_io::ClientIo;
use crate::session::outcome::Conditions;
use crate::session::prepared_statements::ClientStatement;
use crate::session::{ExecResult, Outcome, Session};
use router::bind::parameter_types::takes_values;
use sql::Lexed;
use std::cell::{Cell, RefCell};
use wire::cached_columns::SentColumns;
use wire::caps::MARIADB_CLIENT_CACHE_METADATA;
use wire::column::ResultColumn;
use wire::command::prepare::Prepared;

/// Prepares a statement. A failure counts as one of its digest, since no execution will follow.
pub(super) async fn run(session: &mut Session, text: &[u8]) -> ExecResult {
    let done = prepare(session, text).await;
    if done.is_err()
        && let Ok(mut lexed) = session.lex(text)
    {
        let catalog = session.worker.catalog();
        let plan = exec::plan(&session.worker, &session.client, &catalog, text, &mut lexed);
        session.begin_statement("Prepare", text);
        // Servers do not count a prepare as a question.
        session.client.counters.questions -= 1;
        session.client.statement.note_comment(text, &lexed);
        if let Some(running) = &mut session.client.statement.running {
            running.digest = Some(plan.digest.clone());
        }
    }
    done
}

async fn prepare(session: &mut Session, text: &[u8]) -> ExecResult {
    session.client.statements.forget_last();
    let mut lexed = session.lex(text)?;
    let now = session.worker.shared.registry.now_ms();
    session.client.info.begin("Prepare", text, now);
    session.client.statements.check_room(text, &lexed)?;
    let mut catalog = session.worker.catalog();
    let mut plan = exec::plan(&session.worker, &session.client, &catalog, text, &mut lexed);
    if let Some(state) = plan.resharding.clone().filter(|m| m.is_buffering()) {
        let replanned =
            exec::dispatch::cutover_buffer::wait_for_cutover(session, &state, text, &lexed).await?;
        catalog = replanned.catalog;
        plan = replanned.plan;
        lexed = replanned.lexed;
    }
    let run = Run::new(text, &lexed, &plan, &catalog);
    exec::session_state::inexact_account::refresh(session).await;
    if let Err(refused) = session.client.authorize(&catalog, &plan.privileges) {
        exec::session_state::temporary_tables::authorize_temporary(session, run, refused).await?;
    }
    exec::dispatch::admission::check_stale_database(&session.client, &mut session.branches, run)?;
    let prepared = prepare_metadata::describe(session, run).await?;
    let prepared = prepared.unwrap_or_else(|| local_metadata(&session.io, &plan, &lexed));
    let id = session.client.statements.next_id();
    // CALL and other statements whose columns are not known yet always send column definitions.
    let caches_metadata = session.io.capabilities & MARIADB_CLIENT_CACHE_METADATA != 0
        && !prepared.columns.is_empty();
    session.client.statements.put(ClientStatement {
        id,
        text: text.into(),
        columns: prepared.columns.len(),
        sent_columns: caches_metadata.then(|| SentColumns::new(&prepared.columns)),
        params: prepared.params.len(),
        lexed,
        database: session.client.database.clone(),
        settings: session.client.settings.plain.clone(),
        plan: RefCell::new((catalog.epoch, plan)),
        types: RefCell::default(),
        cursor: Cell::new(None),
        cursor_epoch: Cell::new(None),
    });
    let status = session.status();
    let deprecate_eof = session.client.class.deprecate_eof;
    session
        .io
        .put_packets(|out, seq| prepared.encode(out, seq, id, deprecate_eof, status));
    Ok(Outcome {
        conditions: Conditions::Cleared,
        ..Outcome::quiet()
    })
}

/// Builds the metadata of a statement that the proxy executes itself: possibly parameters, but no columns.
fn local_metadata(io: &ClientIo, plan: &CachedPlan, lexed: &Lexed) -> Prepared {
    let count = if takes_values(&plan.plan) {
        inline_params::count_placeholders(lexed)
    } else {
        0
    };
    let mut definition = Vec::new();
    ResultColumn::text("?", 0).encode(&mut definition, io.capabilities);
    Prepared {
        params: vec![definition; count],
        ..Prepared::default()
    }
}
