//! Makes events run on one side of a move only. The serving side's events are suspended before its tables are
//! renamed away, and a side's events are resumed only once the catalog says that it serves.
//!
//! Suspension has a status of its own, so both steps can be repeated after a crash, and neither touches an
//! event that someone has disabled or dropped.

use super::statements::{SUSPENDED, quote_account};
use crate::ReshardError;
use crate::server::connections::{Role, Servers, ShardConns};
use catalog::object_move::{ObjectFate, ObjectMoves};
use catalog::{CutoverSide, UserName};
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
            "SELECT DEFINER, SQL_MODE, CHARACTER_SET_CLIENT, COLLATION_CONNECTION \
             FROM information_schema.EVENTS \
             WHERE EVENT_SCHEMA = {} AND EVENT_NAME = {} AND STATUS LIKE '{status_pattern}'",
            quote_string(&name.database),
            quote_string(&name.table)
        );
        let row = conn.rows_of(&sql).await?.concat();
        let [definer, sql_mode, charset, collation] = &row[..] else {
            continue;
        };
        // ALTER EVENT would otherwise store the session's account and settings.
        let (user, host) = definer.rsplit_once('@').unwrap_or((definer.as_str(), ""));
        let definer = quote_account(&UserName {
            name: user.to_string(),
            host: host.to_string(),
        });
        let alter = format!("ALTER DEFINER={definer} EVENT {} {clause}", name.quoted());
        let charset = if alter.is_ascii() {
            charset.as_str()
        } else {
            "utf8mb4"
        };
        let settings = format!(
            "SET SESSION sql_mode = '{sql_mode}', character_set_client = '{charset}', \
             collation_connection = '{collation}'"
        );
        for sql in [
            settings,
            alter,
            "SET NAMES utf8mb4, sql_mode = ''".to_string(),
        ] {
            conn.run(&sql).await?;
        }
    }
    Ok(())
}
