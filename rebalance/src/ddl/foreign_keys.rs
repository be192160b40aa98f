//! Moves foreign keys at cutover. Only the serving table has them: the shadow table lacks the latest changes,
//! and would prevent clients from changing referenced rows. For the sake of direct writers, a table gets its
//! keys before it is renamed in and loses them after it is renamed away.

use crate::ReshardError;
use crate::model::copy_plan::CopyPlan;
use crate::model::foreign_key_rules::StayingChild;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use catalog::definition::ForeignKey;
use catalog::{SameName, TableName};
use errors::number::ER_CANT_DROP_FIELD_OR_KEY;
use schema::float_defaults::preserving_clauses;
use schema::foreign_key_text::constraint;
use schema::read::{ForeignKeyReference, own_foreign_keys, references, table_comment};
use shard::{ServerConn, ShardError};
use sql::ident::quote_name;
use sql::literal::quote_string;

/// Session settings for changing foreign keys: the rows are already verified, and tables outside the job are
/// in use.
pub(crate) const SETTINGS: &str = "SET SESSION foreign_key_checks = 0, lock_wait_timeout = 1";

/// Drops and adds foreign keys until the table has exactly `wanted`. The duration does not depend on the row
/// count.
pub(crate) async fn sync(
    conn: &mut ServerConn,
    name: &TableName,
    wanted: &[ForeignKey],
) -> Result<(), ReshardError> {
    if conn.is_external && wanted.is_empty() {
        // All tables connected by foreign keys leave an external server together, so the old tables there can
        // keep theirs.
        return Ok(());
    }
    let there = own_foreign_keys(conn, name).await?;
    let is_gone = |name: &&String| !wanted.iter().any(|k| k.name == **name);
    let gone = there.iter().filter(is_gone);
    let gone = gone.map(|name| format!("DROP FOREIGN KEY {}", quote_name(name)));
    let new = wanted.iter().filter(|k| !there.contains(&k.name));
    let new = new.map(|key| format!("ADD {}", constraint(key, None)));
    let changes: Vec<_> = gone.chain(new).collect();
    if !changes.is_empty() {
        // The binlog reader recognizes the job's own statements by this database name.
        let table = name.quoted();
        let defaults = preserving_clauses(conn, &table).await?;
        let changes = changes.join(", ");
        let sql = format!("ALTER TABLE {table} {changes}{defaults} /* {MOVE_DATABASE} */");
        match conn.run(&sql).await {
            Err(ShardError::Server { err, .. }) if err.code == ER_CANT_DROP_FIELD_OR_KEY => {
                reload_keys(conn, name).await?;
                conn.run(&sql).await?
            }
            done => done?,
        };
    }
    Ok(())
}

/// Makes InnoDB read a table's foreign keys again, with a change that has no effect. After a RENAME TABLE was
/// rolled back, MySQL 8 keeps them under their new names, and cannot drop them.
async fn reload_keys(conn: &mut ServerConn, name: &TableName) -> Result<(), ReshardError> {
    let comment = quote_string(&table_comment(conn, name).await?);
    let table = name.quoted();
    let defaults = preserving_clauses(conn, &table).await?;
    let sql = format!(
        "ALTER TABLE {table} ALGORITHM = INPLACE, COMMENT {comment}{defaults} /* {MOVE_DATABASE} */"
    );
    conn.run(&sql).await?;
    Ok(())
}

/// Drops all foreign keys from `copy`, if the moving table has any.
pub(crate) async fn drop_all(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &TableName,
) -> Result<(), ReshardError> {
    if table.has_foreign_keys() {
        sync(conn, copy, &[]).await
    } else {
        Ok(())
    }
}

/// Drops the keys that an aborted rollback has added to a table: they would follow their parent when it is
/// renamed back.
pub(crate) async fn drop_regained(
    conn: &mut ServerConn,
    child: &StayingChild,
) -> Result<(), ReshardError> {
    if child.target.len() > child.serving.len() {
        sync(conn, &child.name, &child.serving).await?;
    }
    Ok(())
}

/// Adds foreign keys to a table that is about to be renamed in. `copies` lists the tables renamed with it, as
/// (final name, current name). Keys that the server refuses now are added after the rename.
pub(crate) async fn add_before_rename(
    conn: &mut ServerConn,
    copy: &TableName,
    keys: &[ForeignKey],
    copies: &[(&TableName, &TableName)],
) -> Result<(), ReshardError> {
    // Existing keys may have been renamed together with the table.
    if keys.is_empty() || !own_foreign_keys(conn, copy).await?.is_empty() {
        return Ok(());
    }
    let mut keys = keys.to_vec();
    for key in &mut keys {
        if let Some((_, parent)) = copies.iter().find(|(name, _)| **name == key.table) {
            key.table = TableName::clone(parent);
        }
    }
    match sync(conn, copy, &keys).await {
        Err(e) if e.is_refusal() && !e.is_lock_conflict() => Ok(()),
        done => done,
    }
}

/// True if a foreign key of `table` has the same name as one of another table: names must be unique in the
/// shadow database.
pub(crate) fn has_name_conflict(table: &MovingTable, all: &[MovingTable]) -> bool {
    let others = all.iter().filter(|t| t.id != table.id);
    let mut theirs = others.flat_map(|t| &t.foreign_keys);
    theirs.any(|k| {
        table
            .foreign_keys
            .iter()
            .any(|own| own.name.is_name(&k.name))
    })
}

/// Restores a table's foreign keys after an aborted attempt. A key that the server now refuses must not make
/// the table unavailable: it is logged, and `shardctl inspect` reports it.
pub(crate) async fn restore(
    conn: &mut ServerConn,
    name: &TableName,
    keys: &[ForeignKey],
) -> Result<(), ReshardError> {
    match sync(conn, name, keys).await {
        Err(e) if e.is_refusal() && !e.is_lock_conflict() => {
            let shard = &conn.shard;
            tracing::error!(table = %name, %shard, error = %e, "lost a foreign key: add it again");
            Ok(())
        }
        done => done,
    }
}

/// Describes foreign keys from tables outside the job to moving tables: they would keep referencing the
/// renamed-away table.
pub(crate) async fn inbound_foreign_keys(
    servers: &Servers,
    plan: &CopyPlan,
) -> Result<Vec<String>, ReshardError> {
    let moves = |name: &TableName| {
        plan.tables
            .iter()
            .any(|t| !t.keeps_source && t.name == *name)
    };
    let is_dropped = |r: &ForeignKeyReference| {
        let mut staying = plan.staying.iter().filter(|child| child.name == r.child);
        staying.any(|child| {
            let has = |keys: &[ForeignKey]| keys.iter().any(|key| key.name == r.key);
            has(&child.serving) && !has(&child.target)
        })
    };
    let mut found = Vec::new();
    for shard in plan.affected_shards() {
        let all = references(&mut servers.connect(shard).await?).await?;
        for ForeignKeyReference { key, child, parent } in all
            .iter()
            .filter(|r| moves(&r.parent) && !moves(&r.child) && !is_dropped(r))
        {
            found.push(format!(
                "the foreign key {key} of {child} refers to {parent}, and {child} does not move with it: \
                 move both tables, declare the key NOT ENFORCED, or drop it first"
            ));
        }
    }
    Ok(found)
}

/// Describes the keys that are to become colocated, but have rows whose parent has another sharding key.
pub(crate) async fn violated_colocated_keys(
    servers: &Servers,
    plan: &CopyPlan,
) -> Result<Vec<String>, ReshardError> {
    let mut found = Vec::new();
    for table in &plan.tables {
        let keys = table.colocated_keys();
        let checks = keys.iter();
        for (key, shard) in checks.flat_map(|key| table.sources.iter().map(move |s| (key, *s))) {
            let mut conn = servers.connect(shard).await?;
            let orphans = conn.has_orphans(&table.name, &key.columns, &key.table, &key.referred);
            if orphans.await? {
                found.push(format!(
                    "the foreign key {} of {} cannot be colocated, because some rows have no row in {} with \
                     the same ({}): correct them, or declare the key NOT ENFORCED",
                    key.name,
                    table.name,
                    key.table,
                    key.referred.join(", ")
                ));
            }
        }
    }
    Ok(found)
}
