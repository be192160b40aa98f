//! A server's plan for a digest, and when it was in use.

use crate::evidence::ExplainRow;
use crate::formatting::{count, duration, timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The samples in which the servers read the same tables in the same way. The figures are of the latest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SampledPlan {
    /// Name of the shard.
    pub shard: String,
    /// Time of the first sample, in Unix milliseconds.
    pub first_ms: u64,
    /// Time of the latest sample, in Unix milliseconds.
    pub last_ms: u64,
    /// Latency of the sampled execution, in microseconds.
    pub took_us: u64,
    /// The output of EXPLAIN.
    pub rows: Vec<ExplainRow>,
    /// The server's estimate of the rows that it examines. A LIMIT may end the statement earlier.
    pub rows_examined: u64,
    /// The warnings of EXPLAIN, without literals.
    pub warnings: Vec<String>,
}

impl SampledPlan {
    pub(crate) fn is_like(&self, other: &SampledPlan) -> bool {
        fn path(row: &ExplainRow) -> [&String; 3] {
            [&row.table, &row.access, &row.key]
        }
        self.rows.iter().map(path).eq(other.rows.iter().map(path))
    }

    pub(crate) fn merge(&mut self, other: SampledPlan) {
        let first_ms = self.first_ms.min(other.first_ms);
        if other.last_ms > self.last_ms {
            *self = other;
        }
        self.first_ms = first_ms;
    }

    /// Describes each large scan.
    pub fn scans(&self) -> impl Iterator<Item = String> {
        let scans = self.rows.iter().filter(|row| row.is_large_scan());
        scans.map(|row| format!("Full scan of {}, about {} rows", row.table, count(row.rows)))
    }

    /// States the rows examined, and how far the estimate can be trusted.
    pub(crate) fn examined(&self) -> String {
        let rows = count(self.rows_examined);
        let mut small = self.rows.iter().filter(|row| !row.is_large_scan());
        match small.find(|row| row.is_filtered_index_scan()) {
            Some(ExplainRow { table, key, .. }) => format!(
                "at least {rows} per shard (the filtered scan of index {key} may read all of {table})"
            ),
            None => format!("about {rows} per shard (sampled estimate)"),
        }
    }

    /// Says when and where the plan was sampled.
    pub fn summary(&self) -> String {
        format!(
            "Sampled from {} to {}, last on {}. Estimated rows examined: {}. Total time, with the proxy: {}",
            timestamp(self.first_ms),
            timestamp(self.last_ms),
            self.shard,
            count(self.rows_examined),
            duration(self.took_us)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_of_a_filtered_index_scan_is_a_lower_bound() {
        let mut plan = SampledPlan::default();
        plan.rows.push(ExplainRow {
            access: "index".to_string(),
            ..Default::default()
        });
        assert!(plan.examined().starts_with("about"));
        plan.rows[0].extra = "Using where".to_string();
        assert!(plan.examined().starts_with("at least"));
    }
}
