//! The settings that a server needs whose rows move.

use crate::Trouble;
use crate::names::MOVE_DATABASE;
use catalog::TableName;
use shard::ServerConn;

/// The setting, the value, and what it is needed for.
const WANTED: [(&str, &str, &str); 6] = [
    ("log_bin", "ON", "changes are found in the binary log"),
    (
        "binlog_format",
        "ROW",
        "statements in the log do not name the rows",
    ),
    ("log_bin_compress", "OFF", "a compressed log is not read"),
    (
        "binlog_transaction_compression",
        "OFF",
        "a compressed log is not read",
    ),
    (
        "binlog_row_image",
        "FULL",
        "the log would not have the keys of all rows",
    ),
    (
        "binlog_row_value_options",
        "",
        "updates of parts of JSON values are not read",
    ),
];

/// `None` where the server has no such setting.
async fn value(conn: &mut ServerConn, name: &str) -> Result<Option<String>, Trouble> {
    let sql = format!("SHOW GLOBAL VARIABLES LIKE '{name}'");
    let rows = conn.run(&sql).await?.text_rows()?;
    Ok(rows.first().and_then(|r| r.get(1)).cloned())
}

/// Those that are not as needed, in words.
pub(crate) async fn wrong(conn: &mut ServerConn) -> Result<Vec<String>, Trouble> {
    let mut out = Vec::new();
    for (name, good, why) in WANTED {
        if let Some(value) = value(conn, name).await?.filter(|v| v != good) {
            let (shard, good) = (&conn.shard, if good.is_empty() { "''" } else { good });
            out.push(format!(
                "{name} is {value} on {shard}: {why}, so set it to {good}"
            ));
        }
    }
    Ok(out)
}

/// Why the log would lack changes of these tables, or replicas their copies.
pub(crate) async fn filtered(
    conn: &mut ServerConn,
    tables: &[&TableName],
) -> Result<Option<String>, Trouble> {
    let (only, ignored) = conn.log_filters().await?;
    let databases = tables.iter().map(|t| t.database.as_str());
    let option = filter_in_the_way((&only, &ignored), databases);
    Ok(option.map(|option| {
        let shard = &conn.shard;
        format!("{shard} runs with {option}: changes are found in the binary log, so start it without that")
    }))
}

fn filter_in_the_way<'d>(
    (only, ignored): (&str, &str),
    databases: impl Iterator<Item = &'d str>,
) -> Option<String> {
    // A server shows two databases as it shows one with a comma in its name, and then logs neither.
    if !only.is_empty() {
        return Some(format!("--binlog-do-db={only}"));
    }
    let ignored = format!(",{},", ignored.to_lowercase());
    // Copies are made and renamed while the second one is current.
    let mut needed = databases.chain([MOVE_DATABASE, "shardwright_sys"]);
    let found = needed.find(|d| ignored.contains(&format!(",{},", d.to_lowercase())));
    found.map(|database| format!("--binlog-ignore-db={database}"))
}

/// After how long the server purges its binary log; `None` if it never does.
pub(crate) async fn log_retention_s(conn: &mut ServerConn) -> Result<Option<u64>, Trouble> {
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
    use super::filter_in_the_way;

    #[test]
    fn only_filters_of_other_databases_are_harmless() {
        for (filters, wanted) in [
            (("", ""), None),
            (("", "mysql,shops"), None),
            (("", "mysql,Shop"), Some("--binlog-ignore-db=shop")),
            (
                ("", "shardwright_move"),
                Some("--binlog-ignore-db=shardwright_move"),
            ),
            (("shop,bank", ""), Some("--binlog-do-db=shop,bank")),
        ] {
            let found = filter_in_the_way(filters, ["shop"].into_iter());
            assert_eq!(found.as_deref(), wanted, "{filters:?}");
        }
    }
}
