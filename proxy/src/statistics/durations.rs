//! The statement latency histogram for /metrics, built from the workers' totals at scrape time.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use stats::LoadTotals;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// Bucket bounds of the histogram: powers of two in microseconds, from 64 us to 67 s.
const EXPONENTS: std::ops::RangeInclusive<u32> = 6..=26;

/// The collector for statement latencies, errors and slow statements.
#[derive(Debug, Clone, Default)]
pub(crate) struct Durations(Arc<Mutex<(LoadTotals, u64)>>);

impl Durations {
    /// Sets the values for the next scrape: the totals, and the number of slow statements that were not
    /// logged.
    pub(crate) fn set(&self, totals: LoadTotals, left_out: u64) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (totals, left_out);
    }
}

impl Collector for Durations {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let (totals, left_out) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut before = 0;
        let mut buckets: Vec<(f64, u64)> = Vec::new();
        for exponent in EXPONENTS {
            let below = totals.latency.below(exponent);
            buckets.push((f64::from(1u32 << exponent) / 1e6, below - before));
            before = below;
        }
        let count = totals.latency.count();
        buckets.push((f64::INFINITY, count - before));
        let name = "statement_duration_seconds";
        let help = "Time from a statement's first byte to the end of its response";
        let sum = totals.total_us as f64 / 1e6;
        encoder
            .encode_descriptor(name, help, None, MetricType::Histogram)?
            .encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        for (name, help, n) in [
            (
                "statement_errors",
                "Statements that failed with an error from a shard or the proxy",
                totals.errors,
            ),
            (
                "slow_statements",
                "Statements that took longer than slow_log.threshold_ms",
                totals.slow,
            ),
            (
                "slow_statements_dropped",
                "Slow statements missing from the slow log because of its rate limit or a write failure",
                *left_out,
            ),
        ] {
            let counter = ConstCounter::new(n);
            let descriptor = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            counter.encode(descriptor)?;
        }
        Ok(())
    }
}
