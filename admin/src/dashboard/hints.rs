//! What may be wrong with a digest, and what to do about it, from its figures and the plan of its last slow
//! statement.

use super::shown;
use catalog::{Catalog, Placement};
use stats::{DigestView, SlowStatement};

/// A share of the time, in percent, from which on it is worth a word.
const SHARE: u64 = 30;
/// Rows of one answer that hardly anybody reads.
const MANY_ROWS: u64 = 10_000;
/// A statement that takes this long for few rows reads more of them than it gives.
const LONG_US: u64 = 50_000;
/// A shard that takes so many times as long as any other holds a statement up.
const TIMES_AS_LONG: u64 = 3;
/// Below this a slow shard is not worth a word.
const SLOW_SHARD_US: u64 = 10_000;
/// Few rows.
const FEW_ROWS: u64 = 1_000;

/// A hint.
pub(super) struct Hint {
    pub(super) what: String,
    pub(super) advice: String,
}

fn hint(what: impl Into<String>, advice: impl Into<String>) -> Hint {
    Hint {
        what: what.into(),
        advice: advice.into(),
    }
}

/// Everything that stands out.
pub(super) fn hints(d: &DigestView, slow: Option<&SlowStatement>, catalog: &Catalog) -> Vec<Hint> {
    let f = &d.figures;
    let plan = slow.map_or(&[][..], |s| &s.plan);
    let kind = plan.iter().find(|(item, _)| item == "kind");
    let kind = kind.map_or("", |(_, kind)| kind.as_str());
    let mut out = Vec::new();
    if f.shards > f.count && catalog.shards.len() > 1 {
        out.push(spread(d, plan, kind, catalog));
    }
    out.extend(slow_shard(d));
    if shown::percent(f.wait_us, f.total_us) >= SHARE {
        out.push(hint(
            format!(
                "{} % of its time it waits for a server connection",
                shown::percent(f.wait_us, f.total_us)
            ),
            "Look under Running for long transactions that hold connections; if there are none, raise \
             max_connections on the shards.",
        ));
    }
    if shown::percent(f.client_us, f.total_us) >= SHARE {
        out.push(hint(
            format!(
                "{} % of its time the client does not take the answer",
                shown::percent(f.client_us, f.total_us)
            ),
            "The application reads slowly, or asks for more rows than it uses.",
        ));
    }
    let (mean, rows) = (f.mean_us(), f.rows_sent / f.count.max(1));
    if rows >= MANY_ROWS {
        out.push(hint(
            format!("An answer has {} rows on average", shown::count(rows)),
            "Ask for a page of them (WHERE key > last ORDER BY key LIMIT n), or let the server add up.",
        ));
    } else if mean >= LONG_US && rows < FEW_ROWS && f.shards > 0 {
        let shard = d.shards.iter().max_by_key(|(_, t)| t.waited_us);
        let shard = shard.map_or("a shard", |(name, _)| name.as_str());
        out.push(hint(
            format!("It takes {} for few rows", shown::duration(mean)),
            format!(
                "The server probably reads far more rows than it gives: run EXPLAIN with it on {shard}, and \
                 see whether an index serves its WHERE and ORDER BY."
            ),
        ));
    }
    if f.errors * 20 >= f.count && f.errors > 0 {
        out.push(hint(
            format!(
                "{} % of its statements fail, the last one with error {}",
                shown::percent(f.errors, f.count),
                f.last_error
            ),
            "docs/reference/errors.md says what errors of the proxy mean; others are a server's.",
        ));
    }
    out
}

/// One of its shards is waited for much longer than the others.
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
    let stands_out = slowest >= SLOW_SHARD_US && slowest >= next.saturating_mul(TIMES_AS_LONG);
    stands_out.then(|| {
        hint(
            format!(
                "It waits {} for {name}, and {} for the next slowest shard",
                shown::duration(slowest),
                shown::duration(next)
            ),
            format!(
                "See under Topology whether {name} is well, and under Partitions whether it holds more rows \
                 than the others. If neither is so, an index may be missing there."
            ),
        )
    })
}

/// It runs on more shards than one: which key is missing?
fn spread(d: &DigestView, plan: &[(String, String)], kind: &str, catalog: &Catalog) -> Hint {
    let shards = super::statements::shards(d.figures.shards, d.figures.count);
    let what = match kind {
        "gather" => format!("Rows of {shards} shards are copied to one to answer it"),
        _ => format!("Each statement runs on {shards} shards"),
    };
    // A line of a plan: `shop.orders (hash)`.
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
    let advice = match keys.is_empty() {
        true => "If it gives the sharding key of its tables as a value, one shard answers it."
            .to_string(),
        false => format!(
            "Its WHERE does not say a value of the sharding key ({}). With one, a single shard answers it; \
             if most statements cannot give it, another key may suit the table better.",
            keys.join("; ")
        ),
    };
    hint(what, advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use stats::{Digest, DigestTable, Measured};
    use std::rc::Rc;

    #[test]
    fn a_shard_that_holds_the_others_up_is_named() {
        let said = |times: &[(u32, u64)]| {
            let mut table = DigestTable::new(0);
            let digest = Rc::new(Digest::new("shop", "SELECT ?".to_string()));
            let m = Measured {
                total_us: 100_000,
                shards: times,
                ..Default::default()
            };
            table.add(&digest, &m);
            let sums = table.report(Default::default(), 1, None, |s| format!("s{s}"));
            slow_shard(&sums.digests[0]).map(|h| h.what)
        };
        let what = said(&[(1, 2_000), (2, 90_000), (3, 0)]).unwrap();
        assert!(what.contains("for s2,"), "{what}");
        assert_eq!(said(&[(1, 40_000), (2, 90_000)]), None);
        assert_eq!(said(&[(1, 1_000), (2, 9_000)]), None);
        assert_eq!(said(&[(2, 90_000)]), None);
    }
}
