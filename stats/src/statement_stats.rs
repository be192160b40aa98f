//! Statistics of a set of statements, such as the executions of one digest in one minute.

use crate::cause::SlowCause;
use crate::histogram::Buckets;
use crate::totals::StatementTotals;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Precision of a digest's latency histogram: one part in 8.
pub const LATENCY_BITS: u32 = 3;
/// The name under which further shards or users are summed.
pub(crate) const OTHERS: &str = "(others)";
/// Users listed individually in merged statistics.
const USERS_MAX: usize = 32;

/// The statements of one shard or one user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subtotal {
    /// Number of statements.
    pub count: u64,
    /// The user's total latency, or the shard's total response time, in microseconds.
    pub total_us: u64,
}

impl Subtotal {
    pub(crate) fn merge(&mut self, other: Subtotal) {
        self.count += other.count;
        self.total_us += other.total_us;
    }

    /// Mean time per statement, in microseconds.
    pub fn mean_us(&self) -> u64 {
        self.total_us / self.count.max(1)
    }
}

/// Totals, latency distribution and breakdowns of a set of statements.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatementStats {
    /// Totals of the statements.
    pub totals: StatementTotals,
    /// Latency histogram, in microseconds.
    #[schema(value_type = Vec<(u16, u64)>)]
    pub latency: Buckets<LATENCY_BITS>,
    /// Subtotals by shard name.
    pub shards: BTreeMap<String, Subtotal>,
    /// Subtotals by user name.
    pub users: BTreeMap<String, Subtotal>,
    /// Number of slow statements by diagnosed cause. The other slow statements have an unknown cause.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub causes: BTreeMap<SlowCause, u64>,
}

pub(crate) fn merge_subtotals(
    sum: &mut BTreeMap<String, Subtotal>,
    other: &BTreeMap<String, Subtotal>,
    names_max: usize,
) {
    for (name, subtotal) in other {
        let has_room = sum.len() < names_max;
        match sum.get_mut(name) {
            Some(known) => known.merge(*subtotal),
            None => {
                let name = if has_room { name } else { OTHERS };
                sum.entry(name.to_string()).or_default().merge(*subtotal);
            }
        }
    }
}

impl StatementStats {
    /// Adds the statistics of other statements.
    pub fn merge(&mut self, other: &StatementStats) {
        self.totals.merge(&other.totals);
        self.latency.merge(&other.latency);
        merge_subtotals(&mut self.shards, &other.shards, usize::MAX);
        merge_subtotals(&mut self.users, &other.users, USERS_MAX);
        for (cause, count) in &other.causes {
            *self.causes.entry(*cause).or_default() += count;
        }
    }

    /// The latency quantile given in thousandths (990 is p99), in microseconds; 0 without statements. It is
    /// at most an eighth too high, and never above the maximum.
    pub fn quantile_us(&self, thousandths: u64) -> u64 {
        self.latency.quantile(thousandths).min(self.totals.max_us)
    }
}
