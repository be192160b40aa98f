//! Checks the resharding account's privileges.

use crate::ReshardError;
use crate::model::table_names::MOVE_DATABASE;
use catalog::TableName;
use shard::{HeldPrivileges, ServerConn};
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Needed on the moving tables, which are read, locked, renamed and replaced.
const ON_TABLES: [&str; 6] = ["SELECT", "INSERT", "CREATE", "DROP", "ALTER", "LOCK TABLES"];
/// Needed on the database of the shadow tables.
const ON_SHADOW_DATABASE: [&str; 6] = ["SELECT", "INSERT", "DELETE", "CREATE", "DROP", "ALTER"];
/// Needed to read the binlog and its end position.
const ON_SERVER: [&str; 2] = ["REPLICATION SLAVE", "REPLICATION CLIENT"];

/// Returns the missing grants, each in the form `SELECT, DROP ON shop.*`.
fn to_grant(held: &HeldPrivileges, tables: &[&TableName]) -> BTreeSet<String> {
    let mut out = BTreeSet::new();
    let mut note = |missing: Vec<&str>, on: String| {
        if !missing.is_empty() {
            out.insert(format!("{} ON {on}.*", missing.join(", ")));
        }
    };
    let missing = ON_SERVER.into_iter().filter(|p| !held.has(p));
    note(missing.collect(), "*".to_string());
    let objects = tables.iter();
    let objects = objects.map(|t| (ON_TABLES, t.database.as_str(), Some(t.table.as_str())));
    for (needed, database, table) in objects.chain([(ON_SHADOW_DATABASE, MOVE_DATABASE, None)]) {
        let missing = needed
            .into_iter()
            .filter(|p| !held.has_on(p, database, table));
        note(missing.collect(), quote_name(database));
    }
    out
}

/// Returns true if the connection's account can keep shadow tables in databases of any name.
pub(crate) async fn may_create_shadow_databases(
    conn: &mut ServerConn,
) -> Result<bool, ReshardError> {
    let held = HeldPrivileges::read(conn).await?;
    Ok(ON_SHADOW_DATABASE
        .into_iter()
        .all(|privilege| held.has(privilege)))
}

/// Describes the privileges that the connection's account lacks for moving these tables.
pub(crate) async fn missing_privileges(
    conn: &mut ServerConn,
    user: &str,
    tables: &[&TableName],
) -> Result<Vec<String>, ReshardError> {
    let held = HeldPrivileges::read(conn).await?;
    let shard = &conn.shard;
    let text = |what| format!("the account {user} on {shard} lacks privileges: GRANT {what} to it");
    Ok(to_grant(&held, tables).into_iter().map(text).collect())
}

/// Returns true if the connection's account has a privilege on a table.
pub(crate) async fn has_table_privilege(
    conn: &mut ServerConn,
    privilege: &str,
    table: &TableName,
) -> Result<bool, ReshardError> {
    let held = HeldPrivileges::read(conn).await?;
    Ok(held.has_on(privilege, &table.database, Some(&table.table)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(lines: &[&str]) -> Vec<String> {
        let lines: Vec<_> = lines.iter().map(|l| l.to_string()).collect();
        Vec::from_iter(to_grant(
            &HeldPrivileges::parse(&lines),
            &[&TableName::new("my_shop", "a`b")],
        ))
    }

    #[test]
    fn privileges_add_up_over_levels_patterns_and_roles() {
        assert!(missing(&["GRANT ALL PRIVILEGES ON *.* TO `m`@`%`"]).is_empty());
        let enough = [
            "GRANT `mover` TO `m`@`%`",
            "GRANT SELECT, BINLOG MONITOR ON *.* TO `m`@`%`",
            "GRANT REPLICATION SLAVE ON *.* TO `mover`",
            "GRANT ALL PRIVILEGES ON `shardwright%`.* TO `m`@`%`",
            "GRANT LOCK TABLES ON `my\\_shop`.* TO `m`@`%`",
            "GRANT INSERT, CREATE, DROP, ALTER ON `my_shop`.`a``b` TO `m`@`%`",
        ];
        assert_eq!(missing(&enough), [""; 0]);
    }

    #[test]
    fn privileges_on_something_else_do_not_count() {
        let others = [
            "GRANT SELECT, INSERT, CREATE, REPLICATION SLAVE ADMIN ON *.* TO `m`@`%`",
            "GRANT ALL PRIVILEGES ON `my`.* TO `m`@`%`",
            "GRANT ALL PRIVILEGES ON `shardwright_move`.`one` TO `m`@`%`",
            "GRANT ALTER ROUTINE, DROP ON `my_sho_`.* TO `m`@`%`",
        ];
        let wanted = [
            "ALTER, LOCK TABLES ON `my_shop`.*",
            "DELETE, DROP, ALTER ON `shardwright_move`.*",
            "REPLICATION SLAVE, REPLICATION CLIENT ON *.*",
        ];
        assert_eq!(missing(&others), wanted);
    }
}
