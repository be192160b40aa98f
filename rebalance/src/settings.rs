//! The settings that a server needs whose rows move.

use crate::Trouble;
use shard::ServerConn;

/// The setting, the value, and what it is needed for.
const WANTED: [(&str, &str, &str); 5] = [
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
            let shard = &conn.shard;
            out.push(format!(
                "{name} is {value} on {shard}: {why}, so set it to {good}"
            ));
        }
    }
    Ok(out)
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
