//! Compares SHOW CREATE TABLE among all primaries and replicas. It finds what the catalog does not record,
//! such as secondary indexes, checks and table options.

use super::stable_tables;
use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use crate::shard_tables::holders;
use admin_types::report::{Finding, Severity};
use catalog::{Capability, Catalog, Shard, ShardId, Table};
use errors::number::{ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE};
use futures_util::future::join_all;
use schema::repair::DefinitionRepair;
use schema::show_create::without_auto_increment_counter;
use shard::{ServerConn, ShardError};
use sql::Flavor;
use std::time::Duration;
use supervisor::Backoff;

/// How long a replica may take to apply what its primary had when the check began.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// A server that takes part in the comparison.
struct Server {
    shard: ShardId,
    /// Its name in findings.
    name: String,
    is_primary: bool,
    conn: ServerConn,
}

/// A server's definition of a table; `None` if it lacks the table.
type Shown<'s> = (&'s Server, Option<String>);

async fn has_caught_up(replica: &mut ServerConn, gtids: &str) -> Result<bool, ShardError> {
    let mut retries = Backoff::fixed(CATCH_UP_POLL).within(CATCH_UP_WAIT);
    while !replica.missing_gtids(gtids).await?.is_empty() {
        if !retries.wait().await {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Connects to a shard's primary, and to each replica that has all of its schema changes.
async fn servers_of(cluster: &Cluster, shard: &Shard) -> Option<Vec<Server>> {
    let handle = cluster.shards.all().get(&shard.name)?.clone();
    let login = handle.privileged_login();
    let mut primary = connect(login).await.ok()?;
    let gtids = primary.logged_gtids().await.ok()?;
    let mut servers = vec![Server {
        shard: shard.id,
        name: shard.name.clone(),
        is_primary: true,
        conn: primary,
    }];
    for replica in shard.replicas() {
        let (host, port) = replica.address();
        let open = async {
            let mut conn = connect(&login.for_instance(host, port)).await.ok()?;
            has_caught_up(&mut conn, &gtids).await.ok()?.then_some(conn)
        };
        if let Ok(Some(conn)) = tokio::time::timeout(PROBE_TIMEOUT, open).await {
            let name = format!("replica {}", replica.name);
            servers.push(Server {
                shard: shard.id,
                name,
                is_primary: false,
                conn,
            });
        }
    }
    Some(servers)
}

async fn show(server: &mut Server, table: &Table) -> Result<Option<String>, String> {
    let name = table.name.quoted();
    match tokio::time::timeout(PROBE_TIMEOUT, server.conn.table_definition(&name)).await {
        Ok(Ok(create)) => Ok(Some(without_auto_increment_counter(
            &schema::with_backticks(create),
        ))),
        Ok(Err(ShardError::Server { err, .. }))
            if [ER_NO_SUCH_TABLE, ER_BAD_DB_ERROR].contains(&err.code) =>
        {
            Ok(None)
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!(
            "{} has not shown {} in time",
            server.name, table.name
        )),
    }
}

/// Returns the server with the most common definition. Among equals the longest one counts, so that a repair
/// adds and does not drop.
fn model<'a>(shown: &'a [Shown<'a>]) -> Option<(&'a Server, &'a str)> {
    let primaries = shown.iter().filter(|(server, _)| server.is_primary);
    let known =
        Vec::from_iter(primaries.filter_map(|(server, text)| Some((*server, text.as_deref()?))));
    let rank = |text: &str| {
        (
            known.iter().filter(|(_, other)| *other == text).count(),
            text.len(),
        )
    };
    known
        .iter()
        .rev()
        .copied()
        .max_by_key(|(_, text)| rank(text))
}

fn compare(table: &Table, shown: &[Shown<'_>], flavor: Flavor) -> Vec<Finding> {
    let Some(common) = model(shown) else {
        return Vec::new();
    };
    let finding = |(server, actual): &Shown<'_>| {
        // A replica gets the repair of its primary.
        let own_primary = shown
            .iter()
            .find(|(other, _)| other.shard == server.shard && other.is_primary);
        let (other, wanted) = match own_primary {
            Some((primary, text)) if !server.is_primary => (*primary, text.as_deref()?),
            _ => common,
        };
        let subject = format!("table {} on {}", table.name, server.name);
        let Some(actual) = actual else {
            let advice = "rebuild the replica with shardctl instance rebuild";
            return Some(Finding::new(
                Severity::Critical,
                subject,
                "the table is missing",
                advice,
            ));
        };
        // Versions print the same definition differently.
        let is_comparable = actual != wanted && server.conn.version == other.conn.version;
        let repair = is_comparable.then(|| DefinitionRepair::of(actual, wanted, flavor))??;
        let text = format!(
            "compared with {}, {}",
            other.name,
            repair.differences.join(", ")
        );
        let how = if server.is_primary {
            "on that primary"
        } else {
            "on that replica with sql_log_bin = 0"
        };
        let advice = format!("run {how}: {}", repair.statement(&table.name)?);
        let severity = if server.is_primary {
            Severity::Warning
        } else {
            Severity::Critical
        };
        Some(Finding::new(severity, subject, text, advice))
    };
    shown.iter().filter_map(finding).collect()
}

/// Returns the differences in the tables of `catalog`, and says which servers were left out.
pub(crate) async fn inspect(cluster: &Cluster, catalog: &Catalog) -> Vec<Finding> {
    let unknown = |text: String| {
        Finding::new(
            Severity::Unknown,
            "schema",
            text,
            "run the inspection again",
        )
    };
    let shards = catalog
        .shards
        .values()
        .filter(|s| catalog.shard_has(s.id, Capability::NativeSql));
    let shards = Vec::from_iter(shards);
    let connected = join_all(shards.iter().map(|shard| servers_of(cluster, shard))).await;
    let mut servers = Vec::from_iter(connected.into_iter().flatten().flatten());
    let left_out = shards
        .iter()
        .map(|shard| shard.instances().len())
        .sum::<usize>()
        - servers.len();
    let mut found = Vec::new();
    for table in catalog.tables.values().filter(|table| !table.is_view()) {
        let own = holders(catalog, &table.placement);
        let reads = servers
            .iter_mut()
            .filter(|server| own.contains(&server.shard));
        let reads = join_all(reads.map(|server| show(server, table))).await;
        let texts = match Result::<Vec<_>, _>::from_iter(reads) {
            Ok(texts) => texts,
            Err(why) => {
                return vec![unknown(format!(
                    "whole definitions were not compared: {why}"
                ))];
            }
        };
        let shown = Vec::from_iter(
            servers
                .iter()
                .filter(|server| own.contains(&server.shard))
                .zip(texts),
        );
        found.push((&table.name, compare(table, &shown, cluster.flavor())));
    }
    let now = cluster.catalog();
    if now.epoch != catalog.epoch && found.iter().any(|(_, findings)| !findings.is_empty()) {
        return vec![unknown(
            "a schema change is in progress: tables were not compared".to_string(),
        )];
    }
    let stable = stable_tables(catalog, &now);
    found.retain(|(name, _)| stable.tables.contains_key(*name));
    let mut out = Vec::from_iter(found.into_iter().flat_map(|(_, findings)| findings));
    if left_out > 0 {
        out.push(unknown(format!(
            "the tables of {left_out} servers that lag or do not respond were not compared"
        )));
    }
    out
}
