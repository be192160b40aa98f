//! Finds the rows that differ between a serving table and its shadow table: by checksum first, and row by row
//! where checksums differ.

use crate::ReshardError;
use crate::backfill::conversion::SourceRows;
use crate::model::moving_table::MovingTable;
use crate::server::connections::ShardConns;
use catalog::{Placement, ShardId};
use shard::ServerConn;
use std::collections::{BTreeMap, BTreeSet};

/// Limit on tracked mismatches; beyond it the tables count as entirely different.
pub(crate) const MISMATCHES_MAX: usize = 10_000;
/// Rows per statement.
const NAMED_MAX: usize = 250;

/// A row that differed: its table's index in the job, and the condition that identifies it.
pub(crate) type Mismatch = (usize, String);

/// Returns the FROM clause for the rows of `copy` that match a condition, in the shadow table's form.
async fn rows_of(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
    condition: &str,
) -> Result<String, ReshardError> {
    let Some(conversion) = table
        .conversion
        .as_ref()
        .filter(|_| copy != table.shadow_sql())
    else {
        return Ok(format!("{copy} WHERE {condition}"));
    };
    let rows = SourceRows {
        table,
        conversion,
        serving: copy,
        condition,
    };
    rows.converted(conn).await
}

/// A row count and the XOR of the row fingerprints.
pub(crate) type Checksum = (u64, u64);

/// Returns the checksum of the rows of a FROM clause.
pub(crate) async fn checksum(
    conn: &mut ServerConn,
    table: &MovingTable,
    from: &str,
) -> Result<Checksum, ReshardError> {
    let print = &table.fingerprint;
    let sql = format!("SELECT COUNT(*), BIT_XOR({print}) FROM {from}");
    let result = conn.run(&sql).await?.text_rows()?;
    let number = |n: usize| result.first()?.get(n)?.parse::<u64>().ok();
    let both = number(0).zip(number(1));
    Ok(both.ok_or(wire::Malformed("a checksum"))?)
}

/// Returns the checksum of the matching rows of `copy`, a quoted table name, on all `shards`.
async fn total_checksum(
    conns: &mut ShardConns,
    table: &MovingTable,
    shards: &[ShardId],
    copy: &str,
    rows: &str,
) -> Result<Checksum, ReshardError> {
    let mut sum = (0, 0);
    for shard in shards {
        let conn = conns.on(*shard).await?;
        let from = rows_of(conn, table, copy, rows).await?;
        let (count, prints) = checksum(conn, table, &from).await?;
        sum = (sum.0 + count, sum.1 ^ prints);
    }
    Ok(sum)
}

/// Returns the fingerprint of each row, by the condition that identifies it.
async fn fingerprints(
    conns: &mut ShardConns,
    table: &MovingTable,
    shards: &[ShardId],
    copy: &str,
    rows: &str,
) -> Result<BTreeMap<String, u64>, ReshardError> {
    let print = &table.fingerprint;
    let key = table.key.select_list();
    let mut out = BTreeMap::<String, u64>::new();
    for shard in shards {
        let conn = conns.on(*shard).await?;
        let from = rows_of(conn, table, copy, rows).await?;
        let sql = format!("SELECT {print}, {key} FROM {from}");
        for row in conn.run(&sql).await?.text_rows()? {
            let Some((print, key)) = row.split_first() else {
                continue;
            };
            let condition = table.key.condition_of(&table.key.literals(key));
            // A duplicated row must differ from a single one.
            let print: u64 = print.parse().unwrap_or_default();
            let entry = out.entry(condition).or_default();
            *entry = entry.wrapping_mul(31).wrapping_add(print);
        }
    }
    Ok(out)
}

/// Returns the rows matching the condition `rows` that differ between the serving and the shadow table.
/// `serving` is the quoted name of the serving table on `sources`.
pub(crate) async fn find_mismatches(
    conns: &mut ShardConns,
    table_index: usize,
    table: &MovingTable,
    sources: &[ShardId],
    serving: &str,
    rows: &str,
) -> Result<BTreeSet<Mismatch>, ReshardError> {
    let next = table.shadow_sql();
    let mut out = BTreeSet::new();
    // Each shard has all rows of a reference table.
    let together = match table.to {
        Placement::Reference => 1,
        _ => table.targets.len().max(1),
    };
    let pairs = if table.is_local() {
        Vec::from_iter(sources.chunks(1).map(|own| (own, own)))
    } else {
        Vec::from_iter(
            table
                .targets
                .chunks(together)
                .map(|targets| (sources, targets)),
        )
    };
    let expected = table.verified_rows(rows);
    for (sources, targets) in pairs {
        let old = total_checksum(conns, table, sources, serving, &expected).await?;
        if old == total_checksum(conns, table, targets, &next, rows).await? {
            continue;
        }
        let old = fingerprints(conns, table, sources, serving, &expected).await?;
        let new = fingerprints(conns, table, targets, &next, rows).await?;
        let keys = old.keys().chain(new.keys());
        let differing = keys.filter(|key| old.get(*key) != new.get(*key));
        out.extend(differing.map(|key| (table_index, key.clone())));
    }
    Ok(out)
}

/// Returns the mismatches that still differ. `serving` gives the current name of a serving table.
pub(crate) async fn recheck(
    conns: &mut ShardConns,
    tables: &[MovingTable],
    serving: impl Fn(&MovingTable) -> String,
    mismatches: &BTreeSet<Mismatch>,
) -> Result<BTreeSet<Mismatch>, ReshardError> {
    let mut out = BTreeSet::new();
    for (n, table) in tables.iter().enumerate() {
        let rows: Vec<&str> = mismatches
            .iter()
            .filter(|d| d.0 == n)
            .map(|d| &*d.1)
            .collect();
        for some in rows.chunks(NAMED_MAX) {
            let copy = serving(table);
            let rows = some.join(" OR ");
            out.extend(find_mismatches(conns, n, table, &table.sources, &copy, &rows).await?);
        }
    }
    Ok(out)
}
