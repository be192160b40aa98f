//! Tuning hints for a digest, derived from its statistics and the plan of its latest slow execution.

use super::formatting;
use catalog::{Catalog, Placement};
use stats::{DigestView, SlowStatement};

/// Percentage of the total time from which a latency component gets a hint.
const SHARE: u64 = 30;
/// Average row count from which a result is considered too large.
const MANY_ROWS: u64 = 10_000;
/// Mean latency from which a statement with a small result probably scans too many rows.
const LONG_US: u64 = 50_000;
/// A shard is a straggler if it takes this many times as long as the next slowest shard.
const STRAGGLER_FACTOR: u64 = 3;
/// Mean latency below which a shard is never reported as a straggler.
const SLOW_SHARD_US: u64 = 10_000;
/// Average row count below which a result is considered small.
const FEW_ROWS: u64 = 1_000;

/// A finding about a digest, with advice.
pub(super) struct Hint {
    pub(super) finding: String,
    pub(super) advice: String,
}

fn hint(finding: impl Into<String>, advice: impl Into<String>) -> Hint {
    Hint {
        finding: finding.into(),
        advice: advice.into(),
    }
}

/// Returns all hints that apply to a digest.
pub(super) fn hints(d: &DigestView, slow: Option<&SlowStatement>, catalog: &Catalog) -> Vec<Hint> {
    let f = &d.totals;
    let plan = slow.map_or(&[][..], |s| &s.plan);
    let kind = plan.iter().find(|(item, _)| item == "kind");
    let kind = kind.map_or("", |(_, kind)| kind.as_str());
    let mut out = Vec::new();
    if f.shards > f.count && catalog.shards.len() > 1 {
        out.push(cross_shard_hint(d, plan, kind, catalog));
    }
    out.extend(slow_shard(d));
    if formatting::percent(f.wait_us, f.total_us) >= SHARE {
        out.push(hint(
            format!(
                "{} % of the time is spent waiting for a server connection",
                formatting::percent(f.wait_us, f.total_us)
            ),
            "Check the Running page for long transactions that hold connections. If there are none, raise \
             max_connections on the shards, or pool.connections_per_shard if it is set.",
        ));
    }
    if formatting::percent(f.client_us, f.total_us) >= SHARE {
        out.push(hint(
            format!(
                "{} % of the time is spent waiting for the client to read the result",
                formatting::percent(f.client_us, f.total_us)
            ),
            "The application reads slowly, or fetches more rows than it uses.",
        ));
    }
    let (mean, rows) = (f.mean_us(), f.rows_sent / f.count.max(1));
    if rows >= MANY_ROWS {
        out.push(hint(
            format!("The result has {} rows on average", formatting::count(rows)),
            "Paginate (WHERE key > last ORDER BY key LIMIT n), or aggregate in SQL.",
        ));
    } else if mean >= LONG_US && rows < FEW_ROWS && f.shards > 0 {
        let shard = d.shards.iter().max_by_key(|(_, t)| t.waited_us);
        let shard = shard.map_or("a shard", |(name, _)| name.as_str());
        out.push(hint(
            format!("The statement takes {} but returns few rows", formatting::duration(mean)),
            format!(
                "The server probably examines far more rows than it returns. Run EXPLAIN on {shard} and \
                 check that an index covers the WHERE and ORDER BY clauses."
            ),
        ));
    }
    if f.errors * 20 >= f.count && f.errors > 0 {
        out.push(hint(
            format!(
                "{} % of executions fail, most recently with error {}",
                formatting::percent(f.errors, f.count),
                f.last_error
            ),
            "Proxy errors are explained in docs/reference/errors.md; all others come from the database \
             server.",
        ));
    }
    out
}

/// Returns a hint if one shard is much slower than the others.
fn slow_shard(d: &DigestView) -> Option<Hint> {
    let mut by_mean: Vec<_> = d
        .shards
        .iter()
        .map(|(name, t)| (t.mean_us(), name))
        .collect();
    by_mean.sort_unstable_by(|a, b| b.cmp(a));
    let [(slowest, name), (next, _), ..] = by_mean[..] else {
        return None;
    };
    let stands_out = slowest >= SLOW_SHARD_US && slowest >= next.saturating_mul(STRAGGLER_FACTOR);
    stands_out.then(|| {
        hint(
            format!(
                "The statement waits {} for {name}, and {} for the next slowest shard",
                formatting::duration(slowest),
                formatting::duration(next)
            ),
            format!(
                "Check the health of {name} on the Topology page and its row count on the Partitions page. \
                 If both are normal, it may be missing an index."
            ),
        )
    })
}

/// Builds the hint for a cross-shard statement, naming the sharding keys that it does not filter by.
fn cross_shard_hint(
    d: &DigestView,
    plan: &[(String, String)],
    kind: &str,
    catalog: &Catalog,
) -> Hint {
    let shards = super::statements::shards(d.totals.shards, d.totals.count);
    let finding = match kind {
        "gather" => {
            format!("Rows from {shards} shards are gathered in temporary tables on one shard")
        }
        _ => format!("Each statement runs on {shards} shards"),
    };
    // A plan line has the form `shop.orders (hash)`.
    let tables = plan.iter().filter(|(item, _)| item == "table");
    let names = tables.filter_map(|(_, value)| value.split_once(" (")?.0.split_once('.'));
    let keys = names.filter_map(|(database, table)| {
        let found = catalog.table(database, table)?;
        let Placement::Sharded(sharding) = &found.placement else {
            return None;
        };
        let key: Vec<_> = sharding.key.iter().map(|k| k.name.as_str()).collect();
        Some(format!("{} by {}", found.name, key.join(", ")))
    });
    let keys: Vec<_> = keys.collect();
    let advice = if keys.is_empty() {
        "Filter by a constant sharding key to route the statement to a single shard.".to_string()
    } else {
        format!(
            "To route the statement to a single shard, restrict the sharding key ({}) to one value. \
             If most statements cannot, consider a different sharding key.",
            keys.join("; ")
        )
    };
    hint(finding, advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use stats::{Digest, DigestTable, Measurement};
    use std::rc::Rc;

    #[test]
    fn a_straggler_shard_is_named() {
        let hint_for = |times: &[(u32, u64)]| {
            let mut table = DigestTable::new(0);
            let digest = Rc::new(Digest::new("shop", "SELECT ?".to_string()));
            let m = Measurement {
                total_us: 100_000,
                shards: times,
                ..Default::default()
            };
            table.add(&digest, &m);
            let sums = table.report(Default::default(), 1, None, |s| format!("s{s}"));
            slow_shard(&sums.digests[0]).map(|h| h.finding)
        };
        let finding = hint_for(&[(1, 2_000), (2, 90_000), (3, 0)]).unwrap();
        assert!(finding.contains("for s2,"), "{finding}");
        assert_eq!(hint_for(&[(1, 40_000), (2, 90_000)]), None);
        assert_eq!(hint_for(&[(1, 1_000), (2, 9_000)]), None);
        assert_eq!(hint_for(&[(2, 90_000)]), None);
    }
}
