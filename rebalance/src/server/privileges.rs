//! Checks the resharding account's privileges against `SHOW GRANTS`, which unlike `information_schema`
//! includes those granted through roles.

use crate::ReshardError;
use crate::model::table_names::MOVE_DATABASE;
use catalog::TableName;
use shard::ServerConn;
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Needed on the moving tables, which are read, locked, renamed and replaced.
const ON_TABLES: [&str; 6] = ["SELECT", "INSERT", "CREATE", "DROP", "ALTER", "LOCK TABLES"];
/// Needed on the database of the shadow tables.
const ON_SHADOW_DATABASE: [&str; 6] = ["SELECT", "INSERT", "DELETE", "CREATE", "DROP", "ALTER"];
/// Needed to read the binlog and its end position: any one name of each list. Every server accepts the first.
const ON_SERVER: [&[&str]; 2] = [
    &["REPLICATION SLAVE", "REPLICATION REPLICA"],
    &["REPLICATION CLIENT", "BINLOG MONITOR", "SUPER"],
];

/// One line of SHOW GRANTS; `None` stands for `*`.
struct Grant<'l> {
    privileges: Vec<&'l str>,
    database: Option<String>,
    table: Option<String>,
}

/// Parses a leading quoted name or `*`, and returns it with the rest of the text.
fn name(text: &str) -> Option<(Option<String>, &str)> {
    if let Some(rest) = text.strip_prefix('*') {
        return Some((None, rest));
    }
    let mut rest = text.strip_prefix('`')?;
    let mut out = String::new();
    loop {
        let (part, behind) = rest.split_once('`')?;
        out.push_str(part);
        let Some(more) = behind.strip_prefix('`') else {
            return Some((Some(out), behind));
        };
        out.push('`');
        rest = more;
    }
}

/// Returns true if the LIKE `pattern` of a grant on databases matches the name `database`.
pub fn matches_grant_pattern(pattern: &str, database: &str) -> bool {
    let chars = |text: &str| text.chars().collect::<Vec<_>>();
    is_like(&chars(pattern), &chars(database))
}

fn is_like(pattern: &[char], name: &[char]) -> bool {
    match (pattern, name) {
        ([], _) => name.is_empty(),
        (['%', rest @ ..], _) => (0..=name.len()).any(|n| is_like(rest, &name[n..])),
        (['\\', wanted, rest @ ..], [c, more @ ..]) => wanted == c && is_like(rest, more),
        ([wanted, rest @ ..], [c, more @ ..]) => [*c, '_'].contains(wanted) && is_like(rest, more),
        _ => false,
    }
}

impl<'l> Grant<'l> {
    /// Parses a line; `None` for grants of roles and on routines.
    fn read(line: &'l str) -> Option<Self> {
        let (privileges, object) = line.strip_prefix("GRANT ")?.split_once(" ON ")?;
        let (database, rest) = name(object)?;
        let (table, _) = name(rest.strip_prefix('.')?)?;
        Some(Self {
            privileges: privileges.split(',').map(str::trim).collect(),
            database,
            table,
        })
    }

    fn gives(&self, privilege: &str) -> bool {
        self.privileges.contains(&privilege) || self.privileges.contains(&"ALL PRIVILEGES")
    }

    /// True if the grant covers the table, or the whole database if `table` is `None`.
    fn covers(&self, database: &str, table: Option<&str>) -> bool {
        match (&self.database, &self.table) {
            (None, _) => true,
            (Some(pattern), None) => matches_grant_pattern(pattern, database),
            (Some(d), Some(t)) => d == database && Some(t.as_str()) == table,
        }
    }
}

/// Returns the missing grants, each in the form `SELECT, DROP ON shop.*`.
fn to_grant(lines: &[String], tables: &[&TableName]) -> BTreeSet<String> {
    let grants: Vec<_> = lines.iter().filter_map(|l| Grant::read(l)).collect();
    let mut out = BTreeSet::new();
    let mut note = |missing: Vec<&str>, on: String| {
        if !missing.is_empty() {
            out.insert(format!("{} ON {on}.*", missing.join(", ")));
        }
    };
    let is_global = |p: &&str| grants.iter().any(|g| g.database.is_none() && g.gives(p));
    let missing = ON_SERVER.iter().filter(|any| !any.iter().any(is_global));
    note(missing.map(|any| any[0]).collect(), "*".to_string());
    let objects = tables.iter();
    let objects = objects.map(|t| (ON_TABLES, t.database.as_str(), Some(t.table.as_str())));
    for (needed, database, table) in objects.chain([(ON_SHADOW_DATABASE, MOVE_DATABASE, None)]) {
        let has = |p: &str| {
            grants
                .iter()
                .any(|g| g.gives(p) && g.covers(database, table))
        };
        let missing = needed.into_iter().filter(|p| !has(p));
        note(missing.collect(), quote_name(database));
    }
    out
}

/// Describes the privileges that the connection's account lacks for moving these tables.
pub(crate) async fn missing_privileges(
    conn: &mut ServerConn,
    user: &str,
    tables: &[&TableName],
) -> Result<Vec<String>, ReshardError> {
    let lines = conn.run("SHOW GRANTS").await?.text_rows()?.concat();
    let shard = &conn.shard;
    let text = |what| format!("the account {user} on {shard} lacks privileges: GRANT {what} to it");
    Ok(to_grant(&lines, tables).into_iter().map(text).collect())
}

/// Returns true if the connection's account has a privilege on a table.
pub(crate) async fn has_table_privilege(
    conn: &mut ServerConn,
    privilege: &str,
    table: &TableName,
) -> Result<bool, ReshardError> {
    let lines = conn.run("SHOW GRANTS").await?.text_rows()?.concat();
    let mut grants = lines.iter().filter_map(|l| Grant::read(l));
    Ok(grants.any(|g| g.gives(privilege) && g.covers(&table.database, Some(&table.table))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(lines: &[&str]) -> Vec<String> {
        let lines: Vec<_> = lines.iter().map(|l| l.to_string()).collect();
        Vec::from_iter(to_grant(&lines, &[&TableName::new("my_shop", "a`b")]))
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
