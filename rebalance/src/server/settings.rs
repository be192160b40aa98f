//! Checks the server settings that resharding requires.

use crate::ReshardError;
use crate::model::table_names::MOVE_DATABASE;
use catalog::TableName;
use shard::ServerConn;

/// Each variable, its required value, and the reason.
const REQUIRED: [(&str, &str, &str); 6] = [
    ("log_bin", "ON", "changes are read from the binary log"),
    (
        "binlog_format",
        "ROW",
        "statement-based logging does not identify the changed rows",
    ),
    (
        "log_bin_compress",
        "OFF",
        "a compressed binary log cannot be read",
    ),
    (
        "binlog_transaction_compression",
        "OFF",
        "a compressed binary log cannot be read",
    ),
    (
        "binlog_row_image",
        "FULL",
        "the binary log would lack the keys of some rows",
    ),
    (
        "binlog_row_value_options",
        "",
        "partial JSON updates cannot be read",
    ),
];

/// Returns a global variable; `None` if the server does not have it.
async fn value(conn: &mut ServerConn, name: &str) -> Result<Option<String>, ReshardError> {
    let sql = format!("SHOW GLOBAL VARIABLES LIKE '{name}'");
    let rows = conn.run(&sql).await?.text_rows()?;
    Ok(rows.first().and_then(|r| r.get(1)).cloned())
}

/// Describes each variable that does not have its required value.
pub(crate) async fn check_variables(conn: &mut ServerConn) -> Result<Vec<String>, ReshardError> {
    let mut out = Vec::new();
    for (name, ..) in REQUIRED {
        if let Some(value) = value(conn, name).await? {
            out.extend(wrong_binlog_variable(&conn.shard, name, &value));
        }
    }
    Ok(out)
}

/// Describes a server's global variable if its value keeps changes from being read in the binlog.
pub fn wrong_binlog_variable(server: &str, name: &str, value: &str) -> Option<String> {
    let (_, good, why) = REQUIRED.into_iter().find(|(known, ..)| *known == name)?;
    let shown = if good.is_empty() { "''" } else { good };
    (value != good).then(|| format!("{name} is {value} on {server}: {why}, so set it to {shown}"))
}

/// Describes each variable that keeps a job from reading all changes, also across a failover. A migration's
/// source and the change stream's shards must have none.
///
/// # Errors
/// Fails if the server does not respond.
pub async fn binlog_obstacles(conn: &mut ServerConn) -> Result<Vec<String>, ReshardError> {
    let mut found = check_variables(conn).await?;
    let mode = value(conn, "gtid_mode").await?.filter(|mode| mode != "ON");
    let shard = &conn.shard;
    found.extend(mode.map(|mode| {
        format!("gtid_mode is {mode} on {shard}: a job could not resume after a failover, so set it to ON")
    }));
    Ok(found)
}

/// Describes a binlog filter that would hide changes of these tables, or keep their shadow tables from
/// replicas.
pub(crate) async fn check_binlog_filters(
    conn: &mut ServerConn,
    tables: &[&TableName],
) -> Result<Option<String>, ReshardError> {
    let (only, ignored) = conn.binlog_filters().await?;
    let databases = tables.iter().map(|t| t.database.as_str());
    let option = conflicting_filter(&only, &ignored, databases);
    Ok(option.map(|option| {
        let shard = &conn.shard;
        format!("{shard} runs with {option}: changes are read from the binary log, so restart it without \
            that option")
    }))
}

fn conflicting_filter<'d>(
    only: &str,
    ignored: &str,
    databases: impl Iterator<Item = &'d str>,
) -> Option<String> {
    // Two filtered databases are shown like one name with a comma, in which case the server logs neither.
    if !only.is_empty() {
        return Some(format!("--binlog-do-db={only}"));
    }
    let ignored = format!(",{},", ignored.to_lowercase());
    // Shadow tables are created and renamed with shardwright_sys as the default database.
    let mut needed = databases.chain([MOVE_DATABASE, "shardwright_sys"]);
    let found = needed.find(|d| ignored.contains(&format!(",{},", d.to_lowercase())));
    found.map(|database| format!("--binlog-ignore-db={database}"))
}

/// Returns the binlog retention in seconds; `None` if the server never purges its binlog.
pub(crate) async fn log_retention_s(conn: &mut ServerConn) -> Result<Option<u64>, ReshardError> {
    if value(conn, "binlog_expire_logs_auto_purge")
        .await?
        .as_deref()
        == Some("OFF")
    {
        return Ok(None);
    }
    for (name, unit_s) in [
        ("binlog_expire_logs_seconds", 1),
        ("expire_logs_days", 86_400),
    ] {
        let number = value(conn, name).await?.and_then(|v| v.parse::<u64>().ok());
        if let Some(number) = number.filter(|n| *n > 0) {
            return Ok(Some(number * unit_s));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::conflicting_filter;

    #[test]
    fn only_filters_of_other_databases_are_harmless() {
        for ((only, ignored), wanted) in [
            (("", ""), None),
            (("", "mysql,shops"), None),
            (("", "mysql,Shop"), Some("--binlog-ignore-db=shop")),
            (
                ("", "shardwright_move"),
                Some("--binlog-ignore-db=shardwright_move"),
            ),
            (("shop,bank", ""), Some("--binlog-do-db=shop,bank")),
        ] {
            let found = conflicting_filter(only, ignored, ["shop"].into_iter());
            assert_eq!(found.as_deref(), wanted, "{only:?}, {ignored:?}");
        }
    }
}
