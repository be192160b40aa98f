//! Row checks for an import: uniqueness across shards, equality of reference table copies, and the next
//! AUTO_INCREMENT value.

use super::target::{OpenShards, VerifyError, quoted};
use crate::refusal::refused;
use crate::{Cluster, global_indexes};
use catalog::{AutoIncrement, Catalog, JobId, KeyType, KeyUsage, KeyValue, Table, TableName};
use meta_client::MetaError;
use rebalance::global_index::VerifyScope;
use shard::ServerConn;
use sql::ident::quote_name;
use std::collections::BTreeMap;
use std::sync::Arc;

async fn text_rows(conn: &mut ServerConn, sql: &str) -> Result<Vec<Vec<String>>, VerifyError> {
    let result = conn.run(sql).await?;
    result
        .text_rows()
        .map_err(|e| VerifyError(conn.broken(e).to_string()))
}

/// Verifies that a reference table has identical rows on all shards, and returns the row count.
pub(super) async fn check_identical(
    name: &TableName,
    infos: &mut OpenShards<'_>,
) -> Result<u64, MetaError> {
    let mut sums: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut count = 0;
    for (p, _, conn) in infos {
        let sql = format!("CHECKSUM TABLE {} EXTENDED", quoted(name));
        let rows = text_rows(conn, &sql).await?;
        let sum = rows.first().and_then(|r| r.get(1)).cloned();
        let sql = format!("SELECT COUNT(*) FROM {}", quoted(name));
        let rows = text_rows(conn, &sql).await?;
        let n = rows.first().and_then(|r| r.first()).cloned();
        count = n.as_deref().and_then(|n| n.parse().ok()).unwrap_or(0);
        let key = format!(
            "{} rows, checksum {}",
            n.unwrap_or_default(),
            sum.unwrap_or_default()
        );
        sums.entry(key).or_default().push(p.name.clone());
    }
    if sums.len() > 1 {
        let list: Vec<_> = sums
            .iter()
            .map(|(s, shards)| format!("{} on {}", s, shards.join(", ")))
            .collect();
        let list = list.join("; ");
        return Err(refused(format!(
            "the rows of {name} differ between the shards: {list}"
        )));
    }
    Ok(count)
}

/// Verifies that no two shards have the same value of a unique key.
pub(super) async fn check_unique(
    cluster: &Cluster,
    catalog: &Catalog,
    table: &Table,
    job: Option<JobId>,
) -> Result<(), MetaError> {
    let name = &table.name;
    let table = Arc::new(table.clone());
    let scope = job.map_or(VerifyScope::Full, VerifyScope::FullInJob);
    let reports = global_indexes::verify(cluster, catalog, &table, scope).await;
    for report in reports.map_err(refused)? {
        let key = &report.key;
        if let Some(value) = report.duplicates.first() {
            return Err(refused(format!(
                "two shards have the value '{value}' of the unique key {key} of {name}: change or delete \
                 one of the rows"
            )));
        }
        if report.is_partial {
            return Err(refused(format!(
                "rows of {name} are locked: stop its writers, and retry"
            )));
        }
    }
    Ok(())
}

/// Formats the values of a stored sharding key for a message.
pub(crate) fn describe_key(values: &[Option<Vec<u8>>]) -> String {
    let text = |value: &Option<Vec<u8>>| match value {
        None => "NULL".to_string(),
        Some(value) => String::from_utf8_lossy(value).into_owned(),
    };
    Vec::from_iter(values.iter().map(text)).join(", ")
}

/// Parses a stored key value from the server's text protocol representation.
pub(crate) fn key_value(text: Option<&[u8]>, kind: &KeyType) -> Result<KeyValue, String> {
    let Some(text) = text else {
        return Ok(KeyValue::Null);
    };
    let plain = || std::str::from_utf8(text).map_err(|e| e.to_string());
    let value = match kind {
        KeyType::Integer { .. } => {
            let n = plain()?
                .parse()
                .map_err(|_| "the value is not an integer".to_string())?;
            kind.from_int(n, KeyUsage::Store)
        }
        KeyType::Decimal { .. } => kind.from_decimal(plain()?, KeyUsage::Store),
        KeyType::Bytes { .. } | KeyType::Binary { .. } => {
            kind.from_hex(text.to_vec(), KeyUsage::Store)
        }
        _ => kind.from_text(text, KeyUsage::Store),
    };
    value.map_err(|e| e.to_string())
}

/// Returns the largest AUTO_INCREMENT value in use plus one, or `None` if the table has no such column.
pub(super) async fn next_id(
    name: &TableName,
    auto: &Option<AutoIncrement>,
    infos: &mut OpenShards<'_>,
) -> Result<Option<u64>, MetaError> {
    let Some(auto) = auto else {
        return Ok(None);
    };
    let column = quote_name(&auto.column);
    let sql = format!("SELECT COALESCE(MAX({column}), 0) FROM {}", quoted(name));
    let mut largest = 0u64;
    for (_, _, conn) in infos {
        let rows = text_rows(conn, &sql).await?;
        let max = rows.first().and_then(|r| r.first()?.parse::<f64>().ok());
        let exact = rows.first().and_then(|r| r.first()?.parse::<u64>().ok());
        largest = largest.max(exact.unwrap_or(max.unwrap_or(0.0).max(0.0) as u64));
    }
    Ok(Some(largest.saturating_add(1)))
}
