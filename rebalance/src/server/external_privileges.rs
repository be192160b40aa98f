//! The privileges that a migration needs on an external server: to read until the cutover, and to write from
//! then on.

use crate::ReshardError;
use crate::model::copy_plan::CopyPlan;
use crate::model::table_names::MOVE_DATABASE;
use catalog::object_move::{MoveDirection, ObjectFate, ObjectMoves};
use catalog::{PrivilegeSet, ShardId};
use shard::{HeldPrivileges, ServerConn};
use sql::Flavor;
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Needed globally, because objects of any database may depend on the moving tables. A server hides its
/// triggers and events from an account without TRIGGER and EVENT.
const TO_READ: [&str; 6] = [
    "SELECT",
    "SHOW VIEW",
    "TRIGGER",
    "EVENT",
    "REPLICATION SLAVE",
    "REPLICATION CLIENT",
];
/// Lists MySQL's prepared transactions, whose rows are in the binlog before they are visible.
const TO_LIST_PREPARED: &str = "XA_RECOVER_ADMIN";
/// Needed to rename tables out of their database and back.
const ON_DATABASE: [&str; 6] = [
    "INSERT",
    "CREATE",
    "DROP",
    "ALTER",
    "REFERENCES",
    "LOCK TABLES",
];
/// Needed to create or alter an object that runs as another account, such as root.
const TO_SET_DEFINERS: [&str; 4] = ["SET USER", "SET_USER_ID", "SET_ANY_DEFINER", "SYSTEM_USER"];
/// Needed to keep the renamed tables up to date.
const ON_SHADOW_DATABASE: [&str; 6] = ["INSERT", "DELETE", "CREATE", "DROP", "ALTER", "REFERENCES"];

/// Returns the statement that grants what is missing of `needed`, on a database or globally.
fn grant(held: &HeldPrivileges, needed: &[&str], database: Option<&str>) -> Option<String> {
    let is_missing = |privilege: &&str| match database {
        Some(database) => !held.has_on(privilege, database, None),
        None => !held.has(privilege),
    };
    let missing = Vec::from_iter(needed.iter().copied().filter(is_missing)).join(", ");
    let object = database.map_or_else(|| "*".to_string(), quote_name);
    (!missing.is_empty()).then(|| format!("GRANT {missing} ON {object}.* TO {};", held.account))
}

/// Returns the GRANT statement that the connection's account needs to read definitions, rows and the binlog.
pub(crate) async fn missing_to_read(conn: &mut ServerConn) -> Result<Option<String>, ReshardError> {
    let mut needed = TO_READ.to_vec();
    if !Flavor::from_version(&conn.version).mariadb {
        needed.push(TO_LIST_PREPARED);
    }
    Ok(grant(&HeldPrivileges::read(conn).await?, &needed, None))
}

/// Returns the GRANT statements that the connection's account needs for a cutover and its rollback window.
pub(crate) async fn missing_to_write(
    conn: &mut ServerConn,
    plan: &CopyPlan,
    server: ShardId,
) -> Result<Vec<String>, ReshardError> {
    let held = HeldPrivileges::read(conn).await?;
    let tables = plan.tables.iter();
    let tables =
        tables.filter(|table| table.holders.contains(&server) || table.targets.contains(&server));
    let mut grants = Vec::new();
    for database in BTreeSet::from_iter(tables.map(|table| table.name.database.as_str())) {
        grants.extend(grant(&held, &ON_DATABASE, Some(database)));
    }
    grants.extend(grant(&held, &ON_SHADOW_DATABASE, Some(MOVE_DATABASE)));
    if let Some(moves) = &plan.objects {
        grants.extend(missing_for_objects(conn, &held, moves).await?);
    }
    Ok(grants)
}

/// Returns the GRANT statements that are needed to create the job's stored objects and accounts.
async fn missing_for_objects(
    conn: &mut ServerConn,
    held: &HeldPrivileges,
    moves: &ObjectMoves,
) -> Result<Vec<String>, ReshardError> {
    let affected = moves
        .objects
        .iter()
        .filter(|one| one.fate != ObjectFate::Unaffected);
    let mut affected = affected.map(|one| &one.definition);
    let has_triggers = affected
        .clone()
        .any(|object| object.subject_table().is_some());
    let sets_definers =
        has_triggers || affected.any(|object| object.is_enabled_event() || !moves.is_inbound());
    let mariadb = Flavor::from_version(&conn.version).mariadb;
    let mut global = Vec::new();
    if sets_definers {
        // The names differ between versions.
        let known = conn.rows_of("SHOW PRIVILEGES").await?.concat();
        global.extend(TO_SET_DEFINERS);
        global.retain(|name: &&str| known.iter().any(|known| known.eq_ignore_ascii_case(name)));
    }
    let needs_super = "SELECT @@log_bin AND NOT @@log_bin_trust_function_creators";
    if has_triggers && conn.run(needs_super).await?.number() == Some(1) {
        global.push("SUPER");
    }
    let mut grants = Vec::new();
    if moves.direction == MoveDirection::Leaving || sets_definers && !moves.is_inbound() {
        global.extend(["CREATE USER", "GRANT OPTION"]);
        global.extend((!mariadb).then_some("ROLE_ADMIN"));
        let all = Vec::from_iter(
            PrivilegeSet::OF_DATABASES
                .known_to(mariadb)
                .iter()
                .map(|one| one.name()),
        );
        for database in &moves.databases {
            grants.extend(grant(held, &all, Some(database)));
        }
    }
    grants.extend(grant(held, &global, None));
    Ok(grants)
}
