//! COM_STMT_PREPARE: a shard says which columns and parameters the statement has.

use crate::command::execute::as_text;
use crate::exec::{self, Run, columns};
use crate::plans::CachedPlan;
use crate::session::outcome::Conditions;
use crate::session::statements::ClientStatement;
use crate::session::{Done, Outcome, Session};
use router::Refusal;
use router::parameter_types::takes_values;
use sql::Lexed;
use std::cell::{Cell, RefCell};
use wire::cached_columns::SentColumns;
use wire::caps::MARIADB_CLIENT_CACHE_METADATA;
use wire::column::ResultColumn;
use wire::command::prepare::Prepared;

/// Prepares a statement.
pub(super) async fn run(s: &mut Session, text: &[u8]) -> Done {
    s.client.statements.forget_last();
    let mut lexed = Lexed::default();
    lexed
        .read(text, s.client.settings.mode, s.worker.flavor.get())
        .map_err(Refusal::syntax)?;
    let now = s.worker.shared.registry.now_ms();
    s.client.info.begin("Prepare", text, now);
    s.client.statements.check_room()?;
    let mut catalog = s.worker.catalog();
    let mut plan = exec::plan(&s.worker, &s.client, &catalog, text, &mut lexed);
    if let Some(moving) = plan.moving.clone().filter(|m| m.is_held()) {
        let again = exec::moving::wait_until_open(s, &moving, (text, &lexed)).await?;
        (catalog, plan, lexed) = (again.catalog, again.plan, again.lexed);
    }
    let run = Run {
        text,
        lexed: &lexed,
        bound: None,
        more: 0,
        plan: &plan,
        catalog: &catalog,
    };
    if let Err(refused) = s.client.authorize(&catalog, &plan.privileges) {
        exec::temporary::authorize_own(s, run, refused).await?;
    }
    exec::admission::check_databases_left(s, run)?;
    let prepared = columns::of_statement(s, run).await?;
    let prepared = prepared.unwrap_or_else(|| with_places(s, &plan, &lexed));
    let id = s.client.statements.next_id();
    // Results of CALL and others whose columns are not known yet always have their definitions.
    let is_kept =
        s.io.capabilities & MARIADB_CLIENT_CACHE_METADATA != 0 && !prepared.columns.is_empty();
    s.client.statements.put(ClientStatement {
        id,
        text: text.into(),
        columns: prepared.columns.len(),
        sent_columns: is_kept.then(|| SentColumns::new(&prepared.columns)),
        params: prepared.params.len(),
        lexed,
        database: s.client.database.clone(),
        settings: s.client.settings.plain.clone(),
        plan: RefCell::new((catalog.epoch, plan)),
        types: RefCell::default(),
        cursor: Cell::new(None),
        cursor_uses: Cell::new(None),
    });
    let status = s.status();
    let deprecate_eof = s.client.class.deprecate_eof;
    s.io.put_packets(|out, seq| prepared.encode(out, seq, id, deprecate_eof, status));
    Ok(Outcome {
        conditions: Conditions::Cleared,
        ..Outcome::quiet()
    })
}

/// The definition of a statement that the proxy runs itself: it may take values, and gives no rows.
fn with_places(s: &Session, plan: &CachedPlan, lexed: &Lexed) -> Prepared {
    let places = match takes_values(&plan.plan) {
        true => as_text::places(lexed),
        false => 0,
    };
    let mut place = Vec::new();
    ResultColumn::text("?", 0).encode(&mut place, s.io.capabilities);
    Prepared {
        params: vec![place; places],
        ..Prepared::default()
    }
}
