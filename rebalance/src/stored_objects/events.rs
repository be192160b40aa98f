//! Makes events run on one side of a move only. The serving side's events are suspended before its tables are
//! renamed away, and a side's events are resumed only once the catalog says that it serves.
//!
//! Suspension has a status of its own, so both steps can be repeated after a crash, and neither touches an
//! event that someone has disabled or dropped.

use crate::ReshardError;
use crate::server::connections::{Role, Servers, ShardConns};
use catalog::CutoverSide;
use catalog::object_move::{ObjectFate, ObjectMoves};
use schema::events::{EVENTS_WHERE, RESTORE_SETTINGS, SUSPENDED, status_change};
use sql::literal::quote_string;

/// Stops the job's events on one side.
pub(crate) async fn suspend(
    servers: &Servers,
    moves: &ObjectMoves,
    side: CutoverSide,
) -> Result<(), ReshardError> {
    change_status(servers, moves, side, "ENABLED", SUSPENDED).await
}

/// Lets the job's suspended events on one side run.
pub(crate) async fn resume(
    servers: &Servers,
    moves: &ObjectMoves,
    side: CutoverSide,
) -> Result<(), ReshardError> {
    change_status(servers, moves, side, "%SIDE_DISABLED", "ENABLE").await
}

async fn change_status(
    servers: &Servers,
    moves: &ObjectMoves,
    side: CutoverSide,
    status_pattern: &str,
    clause: &str,
) -> Result<(), ReshardError> {
    let mut conns = ShardConns::new(servers.clone(), Role::Prepare);
    let affected = moves
        .objects
        .iter()
        .filter(|one| one.fate != ObjectFate::Unaffected);
    for event in affected.filter(|one| one.definition.is_enabled_event()) {
        let Some(server) = side.select(Some(&event.source), event.targets().first()) else {
            continue;
        };
        let conn = conns.on(*server).await?;
        let name = &event.definition.name;
        let sql = format!(
            "{EVENTS_WHERE} EVENT_SCHEMA = {} AND EVENT_NAME = {} AND STATUS LIKE '{status_pattern}'",
            quote_string(&name.database),
            quote_string(&name.table)
        );
        let row = conn.rows_of(&sql).await?.concat();
        for sql in status_change(&row, clause) {
            conn.run(&sql).await?;
        }
        conn.run(RESTORE_SETTINGS).await?;
    }
    Ok(())
}
