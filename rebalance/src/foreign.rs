//! Foreign keys of tables that move. Only the copy that serves has them: the other one lacks the changes of
//! the last moment, and would keep clients from changing rows that are referred to.

use crate::Trouble;
use crate::conns::Servers;
use crate::names::{MOVE_DATABASE, quoted};
use crate::table::{MovingTable, Route};
use catalog::definition::{Action, ForeignKey};
use catalog::{Catalog, Placement, TableName};
use schema::read::{Reference, own_foreign_keys, references};
use shard::ServerConn;
use sql::ident::quote_name;

/// What a connection needs that changes them: the rows were compared before, and tables that do not move are
/// in use.
pub(crate) const SETTINGS: &str = "SET SESSION foreign_key_checks = 0, lock_wait_timeout = 1";

/// Brings those of a table to the wanted ones. Takes no longer with more rows.
pub(crate) async fn bring(
    conn: &mut ServerConn,
    name: &TableName,
    wanted: &[ForeignKey],
) -> Result<(), Trouble> {
    if conn.is_guest && wanted.is_empty() {
        // Applications write there until the tables are renamed, and must not find them without their keys.
        // All tables that these connect are renamed together, and the keys go with them.
        return Ok(());
    }
    let there = own_foreign_keys(conn, name).await?;
    let is_gone = |name: &&String| !wanted.iter().any(|k| k.name == **name);
    let gone = there.iter().filter(is_gone);
    let gone = gone.map(|name| format!("DROP FOREIGN KEY {}", quote_name(name)));
    let new = wanted.iter().filter(|k| !there.contains(&k.name));
    let changes: Vec<_> = gone.chain(new.map(added)).collect();
    if !changes.is_empty() {
        // Whoever follows the log knows it by the database's name.
        let (table, changes) = (quoted(name), changes.join(", "));
        let sql = format!("ALTER TABLE {table} {changes} /* {MOVE_DATABASE} */");
        conn.run(&sql).await?;
    }
    Ok(())
}

/// Takes them from a table that has some.
pub(crate) async fn take(conn: &mut ServerConn, table: &MovingTable) -> Result<(), Trouble> {
    match table.foreign_keys.is_empty() {
        true => Ok(()),
        false => bring(conn, &table.name, &[]).await,
    }
}

/// Gives a table its foreign keys again after an attempt that was given up. One that the server does not take
/// any more must not keep the table from its clients: the log and `shardctl inspect` name it.
pub(crate) async fn give_back(
    conn: &mut ServerConn,
    name: &TableName,
    keys: &[ForeignKey],
) -> Result<(), Trouble> {
    match bring(conn, name, keys).await {
        Err(e) if e.is_refusal() && !e.is_for_lock() => {
            let shard = &conn.shard;
            tracing::error!(table = %name, %shard, error = %e, "it has lost a foreign key: add it again");
            Ok(())
        }
        done => done,
    }
}

/// Whether all tables that refer to one that is renamed change their copy on the same shards: a foreign key
/// that stays would go on to refer to the copy that does not serve.
pub(crate) fn check(catalog: &Catalog, tables: &[MovingTable]) -> Result<(), String> {
    for child in tables.iter().filter(|t| !t.stays) {
        let now = catalog.tables.get(&child.name).map(|t| &t.placement);
        // There is no other shard with one of these.
        if matches!(now, Some(Placement::Single(_))) {
            continue;
        }
        for key in &child.foreign_keys {
            let parent = tables.iter().find(|t| t.name == key.table && !t.stays);
            let holders = parent.map_or(&[][..], |p| &p.holders);
            if !holders.iter().all(|s| child.holders.contains(s)) {
                return Err(format!(
                    "{} refers to {}, and does not move on every shard where that does: drop the foreign key \
                     {} first",
                    child.name, key.table, key.name
                ));
            }
        }
    }
    Ok(())
}

/// Foreign keys of tables that do not move to some that do: they would go on to refer to the copy that does
/// not serve.
pub(crate) async fn from_outside(servers: &Servers, route: &Route) -> Result<Vec<String>, Trouble> {
    let moves = |name: &TableName| route.tables.iter().any(|t| !t.stays && t.name == *name);
    let mut found = Vec::new();
    for shard in route.concerned() {
        let all = references(&mut servers.plain(shard).await?).await?;
        for Reference { key, of, to } in all.iter().filter(|r| moves(&r.to) && !moves(&r.of)) {
            found.push(format!(
                "the foreign key {key} of {of} refers to {to}, and {of} does not move with it: drop it first"
            ));
        }
    }
    Ok(found)
}

fn added(key: &ForeignKey) -> String {
    let columns = |all: &[String]| {
        let all: Vec<_> = all.iter().map(|c| quote_name(c)).collect();
        all.join(", ")
    };
    let mut sql = format!(
        "ADD CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {} ({})",
        quote_name(&key.name),
        columns(&key.columns),
        quoted(&key.table),
        columns(&key.referred)
    );
    for (when, what) in [("DELETE", key.on_delete), ("UPDATE", key.on_update)] {
        if what != Action::Restrict {
            sql += &format!(" ON {when} {what}");
        }
    }
    sql
}
