//! Digest reports, as exchanged between proxies and returned by the API. The caller merges them.

use crate::cause::SlowCause;
use crate::details::DigestDetails;
use crate::digest::{Digest, DigestId};
use crate::formatting::{average, bytes};
use crate::statement_stats::StatementStats;
use crate::totals::StatementTotals;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use utoipa::ToSchema;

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
    /// Number of slow statements.
    Slow,
}

impl DigestOrder {
    /// All sort keys.
    pub const ALL: [DigestOrder; 9] = [
        DigestOrder::Time,
        DigestOrder::Slowest,
        DigestOrder::Mean,
        DigestOrder::Count,
        DigestOrder::Errors,
        DigestOrder::Rows,
        DigestOrder::Shards,
        DigestOrder::Latest,
        DigestOrder::Slow,
    ];

    /// The value to sort by; larger values come first.
    pub fn rank(self, totals: &StatementTotals) -> u64 {
        match self {
            DigestOrder::Time => totals.total_us,
            DigestOrder::Slowest => totals.max_us,
            DigestOrder::Mean => totals.mean_us(),
            DigestOrder::Count => totals.count,
            DigestOrder::Errors => totals.errors,
            DigestOrder::Rows => totals.rows_sent + totals.rows_changed,
            DigestOrder::Shards => totals.shards * 1_000 / totals.count.max(1),
            DigestOrder::Latest => totals.last_ms,
            DigestOrder::Slow => totals.slow,
        }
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
    /// Statistics of the digest's statements.
    #[serde(flatten)]
    pub stats: StatementStats,
    /// Plans, errors and tags.
    #[serde(default)]
    pub details: DigestDetails,
}

impl DigestView {
    /// Describes a digest.
    pub fn new(digest: &Digest, stats: StatementStats, details: DigestDetails) -> Self {
        Self {
            id: digest.id,
            database: digest.database.to_string(),
            text: digest.text.to_string(),
            stats,
            details,
        }
    }

    /// The time of a cause. One that only samples reveal also gets its share of the unsampled slow time.
    pub fn estimated_us(&self, cause: SlowCause) -> u64 {
        use SlowCause::{LockWait, MissingIndex, MissingShardingKey};
        const SEEN_MIN: u64 = 3;
        let needs_sample = matches!(cause, LockWait | MissingIndex | MissingShardingKey);
        let seen = self.stats.causes.get(&cause);
        let seen = seen.filter(|count| needs_sample && **count >= SEEN_MIN);
        let unsampled = self.details.unsampled;
        // Assuming one more sample to the contrary keeps a few from claiming everything.
        let judged = self.stats.totals.slow.saturating_sub(unsampled.count) + 1;
        let unseen_us = unsampled.total_us / judged * seen.unwrap_or(&0);
        self.details.causes_us.get(&cause).unwrap_or(&0) + unseen_us
    }

    /// The cause whose slow executions took more than half of the time of all executions.
    pub fn main_cause(&self) -> Option<SlowCause> {
        let mut causes = self.details.causes_us.keys().copied();
        causes.find(|cause| self.estimated_us(*cause) > self.stats.totals.total_us / 2)
    }

    /// States the kind of plan, and the rows examined against those returned.
    pub fn plan_summary(&self) -> String {
        let totals = &self.stats.totals;
        let used = average(totals.rows_sent + totals.rows_changed, totals.count.max(1));
        let examined = match self.details.plans.first() {
            Some(plan) => plan.examined(),
            None => "unknown".to_string(),
        };
        let kind = self.details.kind();
        let received = bytes(totals.bytes / totals.count.max(1));
        format!(
            "Kind: {kind}. Rows examined: {examined}. Rows returned or changed: {used}. \
             Received from shards: {received}."
        )
    }
}

/// Digests by id, whose statistics can be merged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestSet(BTreeMap<DigestId, DigestView>);

impl DigestSet {
    /// Adds a digest's statistics.
    pub fn add(&mut self, view: DigestView) {
        match self.0.entry(view.id) {
            Entry::Occupied(mut known) => {
                known.get_mut().stats.merge(&view.stats);
                known.get_mut().details.merge(view.details);
            }
            Entry::Vacant(free) => drop(free.insert(view)),
        }
    }

    /// Adds the statistics of all digests of another set.
    pub fn merge(&mut self, other: DigestSet) {
        other.0.into_values().for_each(|view| self.add(view));
    }

    /// Looks up a digest.
    pub fn get(&self, id: DigestId) -> Option<&DigestView> {
        self.0.get(&id)
    }

    /// Iterates over the digests, by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &DigestView> {
        self.0.values()
    }

    /// The digests in descending `order`.
    pub fn sorted(&self, order: DigestOrder) -> Vec<&DigestView> {
        let mut all = Vec::from_iter(self.iter());
        all.sort_by_key(|view| std::cmp::Reverse(order.rank(&view.stats.totals)));
        all
    }

    /// Keeps the `max` digests with the most total time, and returns the totals of the removed ones.
    pub fn truncate(&mut self, max: usize) -> StatementTotals {
        let mut removed = StatementTotals::default();
        if self.0.len() > max {
            let rest = self.sorted(DigestOrder::Time).into_iter().skip(max);
            for id in Vec::from_iter(rest.map(|view| view.id)) {
                let view = self.0.remove(&id);
                view.iter().for_each(|v| removed.merge(&v.stats.totals));
            }
        }
        removed
    }
}

/// A list of digests, and the totals of all other statements.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestReport {
    /// The listed digests.
    pub digests: Vec<DigestView>,
    /// Totals of all other statements.
    pub others: StatementTotals,
}

impl DigestReport {
    /// Reports the top `limit` digests by `order`. `others` are the totals of statements outside `digests`.
    pub fn top(
        digests: &DigestSet,
        mut others: StatementTotals,
        order: DigestOrder,
        limit: usize,
    ) -> Self {
        let mut listed = digests.sorted(order);
        let rest = listed.split_off(listed.len().min(limit));
        rest.iter().for_each(|v| others.merge(&v.stats.totals));
        let digests = listed.into_iter().cloned().collect();
        Self { digests, others }
    }

    /// Merges the reports of several proxies, and keeps the top `limit` digests by `order`.
    pub fn merged(
        parts: impl IntoIterator<Item = DigestReport>,
        order: DigestOrder,
        limit: usize,
    ) -> Self {
        let mut digests = DigestSet::default();
        let mut others = StatementTotals::default();
        for part in parts {
            others.merge(&part.others);
            part.digests.into_iter().for_each(|view| digests.add(view));
        }
        Self::top(&digests, others, order, limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statement_stats::Subtotal;

    fn view(text: &str, count: u64, total_us: u64) -> DigestView {
        let mut stats = StatementStats::default();
        stats.totals.count = count;
        stats.totals.total_us = total_us;
        stats.shards = [("s1".to_string(), Subtotal { count, total_us })].into();
        DigestView {
            id: Digest::new("", text.to_string()).id,
            database: String::new(),
            text: text.to_string(),
            stats,
            details: Default::default(),
        }
    }

    #[test]
    fn a_cause_needs_most_of_the_time() {
        let mut digest = view("a", 61, 100);
        for (us, cause) in [(50, None), (51, Some(SlowCause::SlowShard))] {
            digest.details.causes_us.insert(SlowCause::SlowShard, us);
            assert_eq!(digest.main_cause(), cause);
        }
    }

    #[test]
    fn only_enough_samples_of_a_hidden_cause_stand_for_unsampled_time() {
        for (cause, seen, sampled, is_claimed) in [
            (SlowCause::MissingIndex, 6, 6, true),
            (SlowCause::MissingIndex, 2, 2, false),
            (SlowCause::LockWait, 6, 20, false),
            (SlowCause::SlowShard, 6, 6, false),
        ] {
            let mut digest = view("a", 61, 61_000);
            digest.stats.totals.slow = 61;
            digest.stats.causes.insert(cause, seen);
            for n in 0..61 {
                digest.details.add(&crate::totals::Measurement {
                    total_us: 1_000,
                    is_slow: true,
                    is_sampled: n < sampled,
                    cause: (n < seen).then_some(cause),
                    ..Default::default()
                });
            }
            assert_eq!(digest.main_cause(), is_claimed.then_some(cause));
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
        let all = DigestReport::merged(parts, DigestOrder::Time, 2);
        assert_eq!(all.digests, [view("a", 3, 20), view("b", 1, 15)]);
        assert_eq!(all.others.count, 7);
        let text = serde_json::to_string(&all).unwrap();
        assert_eq!(serde_json::from_str::<DigestReport>(&text).unwrap(), all);
    }
}
