//! Digest reports, as exchanged between proxies and returned by the API. The caller merges them.

use crate::digest::DigestId;
use crate::histogram::Buckets;
use crate::totals::StatementTotals;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use utoipa::ToSchema;

/// Precision of a digest's latency histogram: one part in 8.
pub const LATENCY_BITS: u32 = 3;

/// Sort key for digests, in descending order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DigestOrder {
    /// Total time.
    #[default]
    Time,
    /// Maximum latency.
    Slowest,
    /// Mean latency.
    Mean,
    /// Number of statements.
    Count,
    /// Number of errors.
    Errors,
    /// Rows sent plus rows affected.
    Rows,
    /// Mean number of shards per statement.
    Shards,
    /// Time of the most recent statement.
    Latest,
}

impl DigestOrder {
    /// All sort keys.
    pub const ALL: [DigestOrder; 8] = [
        DigestOrder::Time,
        DigestOrder::Slowest,
        DigestOrder::Mean,
        DigestOrder::Count,
        DigestOrder::Errors,
        DigestOrder::Rows,
        DigestOrder::Shards,
        DigestOrder::Latest,
    ];

    /// The value to sort by; larger values come first.
    pub fn rank(self, f: &StatementTotals) -> u64 {
        match self {
            DigestOrder::Time => f.total_us,
            DigestOrder::Slowest => f.max_us,
            DigestOrder::Mean => f.mean_us(),
            DigestOrder::Count => f.count,
            DigestOrder::Errors => f.errors,
            DigestOrder::Rows => f.rows_sent + f.rows_changed,
            DigestOrder::Shards => f.shards * 1_000 / f.count.max(1),
            DigestOrder::Latest => f.last_ms,
        }
    }
}

/// Totals of one digest on one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardTotals {
    /// Number of statements.
    pub count: u64,
    /// Total time spent waiting for the shard, in microseconds.
    pub waited_us: u64,
}

impl ShardTotals {
    /// Adds other totals to these.
    pub(crate) fn merge(&mut self, other: ShardTotals) {
        self.count += other.count;
        self.waited_us += other.waited_us;
    }

    /// Mean wait per statement, in microseconds.
    pub fn mean_us(&self) -> u64 {
        self.waited_us / self.count.max(1)
    }
}

/// A digest and its statistics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestView {
    /// Digest id.
    #[schema(value_type = String)]
    pub id: DigestId,
    /// The current database; empty for none.
    pub database: String,
    /// The statement without literals.
    pub text: String,
    /// Totals of the digest's statements.
    pub totals: StatementTotals,
    /// Latency histogram, in microseconds.
    #[schema(value_type = Vec<(u16, u64)>)]
    pub latency: Buckets<LATENCY_BITS>,
    /// Totals per shard.
    pub shards: BTreeMap<String, ShardTotals>,
    /// Number of calls to shards not listed in `shards`.
    pub more_shards: u64,
    /// Some of the users who ran the statement.
    pub users: BTreeSet<String>,
}

/// A list of digests, and the totals of all other statements.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestReport {
    /// The listed digests.
    pub digests: Vec<DigestView>,
    /// Totals of all other statements.
    pub others: StatementTotals,
    /// Number of tracked digests on the worker that has the most.
    pub known: u64,
}

impl DigestReport {
    /// Merges the reports of several workers or proxies, sorted by `order`.
    pub fn merged(parts: impl IntoIterator<Item = DigestReport>, order: DigestOrder) -> Self {
        let mut by_id: HashMap<DigestId, DigestView> = HashMap::new();
        let mut sum = DigestReport::default();
        for part in parts {
            sum.others.merge(&part.others);
            sum.known = sum.known.max(part.known);
            for view in part.digests {
                match by_id.get_mut(&view.id) {
                    Some(known) => known.merge(view),
                    None => drop(by_id.insert(view.id, view)),
                }
            }
        }
        sum.digests = by_id.into_values().collect();
        let rank = |v: &DigestView| (std::cmp::Reverse(order.rank(&v.totals)), v.id);
        sum.digests.sort_by_key(rank);
        sum
    }

    /// Keeps at most `limit` digests and adds the rest to `others`.
    pub fn truncate(&mut self, limit: usize) {
        let rest = self.digests.split_off(self.digests.len().min(limit));
        rest.iter().for_each(|v| self.others.merge(&v.totals));
    }
}

impl DigestView {
    fn merge(&mut self, other: DigestView) {
        self.totals.merge(&other.totals);
        self.latency.merge(&other.latency);
        for (shard, tally) in other.shards {
            self.shards.entry(shard).or_default().merge(tally);
        }
        self.more_shards += other.more_shards;
        self.users.extend(other.users);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;

    fn view(text: &str, count: u64, total_us: u64) -> DigestView {
        let waited_us = total_us;
        DigestView {
            id: Digest::new("", text.to_string()).id,
            database: String::new(),
            text: text.to_string(),
            totals: StatementTotals {
                count,
                total_us,
                ..Default::default()
            },
            latency: Buckets::default(),
            shards: [("s1".to_string(), ShardTotals { count, waited_us })].into(),
            more_shards: 0,
            users: BTreeSet::new(),
        }
    }

    #[test]
    fn equal_digests_of_two_proxies_are_merged() {
        let part = |digests| DigestReport {
            digests,
            ..Default::default()
        };
        let parts = [
            part(vec![view("a", 1, 10), view("b", 1, 15)]),
            part(vec![view("a", 2, 10), view("c", 7, 1)]),
        ];
        let mut all = DigestReport::merged(parts, DigestOrder::Time);
        let texts: Vec<_> = all.digests.iter().map(|d| d.text.as_str()).collect();
        assert_eq!(texts, ["a", "b", "c"]);
        let both = ShardTotals {
            count: 3,
            waited_us: 20,
        };
        assert_eq!(all.digests[0].shards["s1"], both);
        all.truncate(2);
        assert_eq!((all.digests.len(), all.others.count), (2, 7));
        let text = serde_json::to_string(&all).unwrap();
        assert_eq!(serde_json::from_str::<DigestReport>(&text).unwrap(), all);
    }
}
