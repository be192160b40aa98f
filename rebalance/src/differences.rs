//! In which of some rows the serving copy of a table and the next one differ: by sums, and row by row where
//! these do.

use crate::Trouble;
use crate::conns::Conns;
use crate::table::MovingTable;
use catalog::{Placement, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// Rows in doubt that are remembered; with more the copies are not like each other at all.
pub(crate) const DOUBTS_MAX: usize = 10_000;
/// Rows that one statement names.
const NAMED_MAX: usize = 250;

/// A row in doubt: the number of its table, and the condition that names it.
pub(crate) type Doubt = (usize, String);

/// Shards, and the name of a copy on them.
type Side<'s> = (&'s [ShardId], &'s str);

/// Number of rows, and their fingerprints as one.
async fn sum(
    conns: &mut Conns,
    table: &MovingTable,
    (shards, copy): Side<'_>,
    rows: &str,
) -> Result<(u64, u64), Trouble> {
    let print = &table.fingerprint;
    let sql = format!("SELECT COUNT(*), BIT_XOR({print}) FROM {copy} WHERE {rows}");
    let mut sum = (0, 0);
    for shard in shards {
        let conn = conns.on(*shard).await?;
        let answer = conn.run(&sql).await?.text_rows()?;
        let number = |n: usize| answer.first()?.get(n)?.parse::<u64>().ok();
        let (count, prints) = number(0).zip(number(1)).ok_or(wire::Malformed("a sum"))?;
        sum = (sum.0 + count, sum.1 ^ prints);
    }
    Ok(sum)
}

/// Fingerprints, by the conditions that name their rows.
async fn prints(
    conns: &mut Conns,
    table: &MovingTable,
    (shards, copy): Side<'_>,
    rows: &str,
) -> Result<BTreeMap<String, u64>, Trouble> {
    let (print, key) = (&table.fingerprint, table.key.shown());
    let sql = format!("SELECT {print}, {key} FROM {copy} WHERE {rows}");
    let mut out = BTreeMap::<String, u64>::new();
    for shard in shards {
        let conn = conns.on(*shard).await?;
        for row in conn.run(&sql).await?.text_rows()? {
            let Some((print, key)) = row.split_first() else {
                continue;
            };
            let condition = table.key.condition_of(&table.key.literals(key));
            // A row that is there twice differs from one that is there once.
            let print: u64 = print.parse().unwrap_or_default();
            let entry = out.entry(condition).or_default();
            *entry = entry.wrapping_mul(31).wrapping_add(print);
        }
    }
    Ok(out)
}

/// Those of the rows that meet a condition in which the next copy of a table, with its number, differs from
/// the serving one.
pub(crate) async fn differences(
    conns: &mut Conns,
    (n, table): (usize, &MovingTable),
    serving: Side<'_>,
    rows: &str,
) -> Result<BTreeSet<Doubt>, Trouble> {
    let (next, mut out) = (table.next(), BTreeSet::new());
    // Each shard has all rows of a reference table.
    let together = match table.to {
        Placement::Reference => 1,
        _ => table.targets.len().max(1),
    };
    for targets in table.targets.chunks(together) {
        let old = sum(conns, table, serving, rows).await?;
        if old == sum(conns, table, (targets, &next), rows).await? {
            continue;
        }
        let old = prints(conns, table, serving, rows).await?;
        let new = prints(conns, table, (targets, &next), rows).await?;
        let keys = old.keys().chain(new.keys());
        let differing = keys.filter(|key| old.get(*key) != new.get(*key));
        out.extend(differing.map(|key| (n, key.clone())));
    }
    Ok(out)
}

/// Those of the rows in doubt that differ still; `serving` gives the name of a table's serving copy.
pub(crate) async fn settle(
    conns: &mut Conns,
    tables: &[MovingTable],
    serving: impl Fn(&MovingTable) -> String,
    doubts: &BTreeSet<Doubt>,
) -> Result<BTreeSet<Doubt>, Trouble> {
    let mut out = BTreeSet::new();
    for (n, table) in tables.iter().enumerate() {
        let rows: Vec<&str> = doubts.iter().filter(|d| d.0 == n).map(|d| &*d.1).collect();
        for some in rows.chunks(NAMED_MAX) {
            let (copy, rows) = (serving(table), some.join(" OR "));
            out.extend(differences(conns, (n, table), (&table.sources, &copy), &rows).await?);
        }
    }
    Ok(out)
}
