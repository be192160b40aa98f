//! The settings under which a replica skips or alters transactions, and still counts them as applied.

use std::collections::BTreeSet;

/// Returns the lossy settings among a server's variables and columns of SHOW REPLICA STATUS, whose names
/// are normalized. The result has the server's own names.
pub fn lossy_settings<'v>(
    values: impl Iterator<Item = (&'v String, &'v String)>,
    mariadb: bool,
) -> BTreeSet<String> {
    let prefix = if mariadb { "slave_" } else { "replica_" };
    let lossy = values.filter(|(name, value)| !value.is_empty() && is_lossy(name, value));
    lossy
        .map(|(name, _)| name.replace("skip_counter", "sql_replica_skip_counter"))
        .map(|name| name.replace("replica_", prefix))
        .collect()
}

fn is_lossy(name: &str, value: &str) -> bool {
    const FILTERS: [&str; 4] = [
        "replicate_do_",
        "replicate_ignore_",
        "replicate_wild_",
        "replicate_rewrite_",
    ];
    match name {
        "replica_skip_errors" => value != "OFF",
        "skip_counter" => value != "0",
        "replica_exec_mode" => value != "STRICT",
        "replica_run_triggers_for_rbr" => value != "NO",
        "replica_type_conversions" => value.contains("ALL_LOSSY"),
        _ => FILTERS.iter().any(|prefix| name.starts_with(prefix)),
    }
}
