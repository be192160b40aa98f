//! Checks that the servers' binlogs hold every change in a form that the producer can read.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use admin_types::report::{Finding, Severity};
use futures_util::future::join_all;
use shard::{HeldPrivileges, Login, ShardError};

/// Variables, with the value that they need on a server that has them.
const REQUIRED: [(&str, &str); 7] = [
    ("log_bin", "ON"),
    ("gtid_mode", "ON"),
    ("binlog_format", "ROW"),
    ("binlog_row_image", "FULL"),
    ("binlog_row_value_options", ""),
    ("log_bin_compress", "OFF"),
    ("binlog_transaction_compression", "OFF"),
];

/// Checks all instances, since any may become a primary.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let logins = crate::disks::logins(cluster, catalog::Shard::instances);
    let check = |(name, login): (String, Login)| async move {
        inspect_server(&format!("instance {name}"), &login).await
    };
    join_all(logins.into_iter().map(check))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Returns what has to change on one server.
pub(crate) async fn inspect_server(subject: &str, login: &Login) -> Option<Finding> {
    let why = match tokio::time::timeout(PROBE_TIMEOUT, needed_changes(login)).await {
        Ok(Ok(changes)) if changes.is_empty() => return None,
        Ok(Ok(changes)) => {
            let text = "the change stream cannot use its binlog";
            return Some(Finding::new(
                Severity::Critical,
                subject,
                text,
                changes.join(", "),
            ));
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the server does not respond".to_string(),
    };
    let text = format!("cannot check its binlog settings: {why}");
    Some(Finding::new(
        Severity::Warning,
        subject,
        text,
        "check the server",
    ))
}

async fn needed_changes(login: &Login) -> Result<Vec<String>, ShardError> {
    let mut conn = connect(login).await?;
    let held = HeldPrivileges::read(&mut conn).await?;
    let mut changes = Vec::new();
    if !held.has("REPLICATION SLAVE") || !held.has("REPLICATION CLIENT") {
        changes.push(format!(
            "grant REPLICATION SLAVE and REPLICATION CLIENT to {}",
            held.account
        ));
    } else if conn.binlog_filters().await? != (String::new(), String::new()) {
        changes.push("remove binlog_do_db and binlog_ignore_db".to_string());
    }
    for (name, value) in conn.shown_globals("").await? {
        let wrong = REQUIRED
            .iter()
            .find(|(required, good)| *required == name && *good != value);
        changes.extend(wrong.map(|(_, good)| format!("set {name} to '{good}'")));
    }
    conn.quit().await;
    Ok(changes)
}
