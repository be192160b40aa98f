//! Checks that a server's binlog can be replayed.

use crate::error::{BackupError, refused};
use instance::InstanceConn;

/// Variables, with the value that they need on a server that has them.
const REQUIRED: [(&str, &str); 6] = [
    ("log_bin", "ON"),
    ("binlog_format", "ROW"),
    ("gtid_mode", "ON"),
    ("log_bin_compress", "OFF"),
    ("binlog_transaction_compression", "OFF"),
    ("binlog_alter_two_phase", "OFF"),
];

pub(super) async fn check(server: &mut InstanceConn) -> Result<(), BackupError> {
    let names = REQUIRED.map(|(name, _)| format!("'{name}'")).join(", ");
    let values = server
        .variables(&format!(
            "SHOW GLOBAL VARIABLES WHERE Variable_name IN ({names})"
        ))
        .await?;
    let wrong = REQUIRED
        .iter()
        .filter(|(name, good)| values.get(*name).is_some_and(|value| value != good));
    let mut changes = Vec::from_iter(wrong.map(|(name, good)| format!("set {name} to {good}")));
    let status = server.binlog_status().await?;
    for filter in ["binlog_do_db", "binlog_ignore_db"] {
        let is_set = status.get(filter).is_some_and(|list| !list.is_empty());
        changes.extend(is_set.then(|| format!("remove {filter}")));
    }
    if changes.is_empty() {
        return Ok(());
    }
    refused(format!(
        "a backup is made consistent with the binlog, so {}",
        changes.join(", ")
    ))
}
