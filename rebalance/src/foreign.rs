//! Foreign keys of tables that move. Only the copy that serves has them: the other one lacks the changes of
//! the last moment, and would keep clients from changing rows that are referred to. A copy gets them before
//! it takes the table's name and loses them behind that, for applications that write past the proxies.

use crate::Trouble;
use crate::conns::Servers;
use crate::names::{MOVE_DATABASE, quoted};
use crate::table::{MovingTable, Route};
use catalog::definition::{Action, ForeignKey};
use catalog::{Catalog, Placement, SameName, TableName};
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
        // All tables that these connect leave a guest together, so its copies can stay as they were.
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

/// Takes them from a copy of a table that has some.
pub(crate) async fn take(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &TableName,
) -> Result<(), Trouble> {
    match table.foreign_keys.is_empty() {
        true => Ok(()),
        false => bring(conn, copy, &[]).await,
    }
}

/// Gives them to a copy that is about to get the table's name. `copies` are renamed with it: the name of each
/// table, and the one that its copy has now. What the server refuses here is added behind the renaming.
pub(crate) async fn give_ahead(
    conn: &mut ServerConn,
    copy: &TableName,
    keys: &[ForeignKey],
    copies: &[(&TableName, &TableName)],
) -> Result<(), Trouble> {
    // Those that were renamed with it may have other names meanwhile.
    if keys.is_empty() || !own_foreign_keys(conn, copy).await?.is_empty() {
        return Ok(());
    }
    let mut keys = keys.to_vec();
    for key in &mut keys {
        if let Some((_, parent)) = copies.iter().find(|(name, _)| **name == key.table) {
            key.table = TableName::clone(parent);
        }
    }
    match bring(conn, copy, &keys).await {
        Err(e) if e.is_refusal() && !e.is_for_lock() => Ok(()),
        done => done,
    }
}

/// True if a key of a table has the name of another's: the database of the copies takes each name once.
pub(crate) fn clashes(table: &MovingTable, all: &[MovingTable]) -> bool {
    let others = all.iter().filter(|t| t.id != table.id);
    let mut theirs = others.flat_map(|t| &t.foreign_keys);
    theirs.any(|k| {
        table
            .foreign_keys
            .iter()
            .any(|own| own.name.is_name(&k.name))
    })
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
