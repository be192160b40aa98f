//! The results of a replay by digest, as a table or as JSON.

use super::comparison::{RemarkKind, ReplayRemark};
use super::plan::ExplainedPlan;
use super::policy::WritePolicy;
use crate::output::{printable, table};
use serde::Serialize;
use stats::formatting::{count, duration, shorten};
use stats::{Digest, DigestId, Histogram};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// Further digests are counted together. As many again are kept if they have remarks.
const DIGESTS_MAX: usize = 10_000;
const STATEMENT_CHARS: usize = 60;

/// The result of one statement.
#[derive(Default)]
pub(super) struct ReplayedStatement {
    pub line: u64,
    pub plan: ExplainedPlan,
    /// The time on the cluster; `None` if the statement did not run.
    pub latency: Option<Duration>,
    /// The time in the slow log, or else on the reference server.
    pub original: Option<Duration>,
    pub remark: Option<ReplayRemark>,
}

/// Numbers of statements. Each is either executed, planned or skipped.
#[derive(Default, Serialize)]
pub(super) struct ReplayCounts {
    pub statements: u64,
    pub executed: u64,
    pub planned: u64,
    pub skipped: u64,
    refused: u64,
    failed: u64,
    different: u64,
    inconclusive: u64,
    cross_shard: u64,
}

impl ReplayCounts {
    pub(super) fn findings(&self) -> u64 {
        self.refused + self.failed + self.different
    }

    fn add(&mut self, result: &ReplayedStatement) {
        self.statements += 1;
        self.executed += u64::from(result.latency.is_some());
        self.cross_shard += u64::from(result.plan.shard_count() > 1);
        match result.remark.as_ref().map(|remark| remark.kind) {
            Some(RemarkKind::Refused) => self.refused += 1,
            Some(RemarkKind::Failed) => self.failed += 1,
            Some(RemarkKind::Different) => self.different += 1,
            Some(RemarkKind::Inconclusive) => self.inconclusive += 1,
            Some(RemarkKind::Skipped) => self.skipped += 1,
            None => {}
        }
        self.planned = self.statements - self.executed - self.skipped;
    }
}

/// Execution times in microseconds.
#[derive(Default)]
struct Latencies(Histogram<4>);

impl Latencies {
    fn add(&mut self, time: Option<Duration>) {
        if let Some(time) = time {
            self.0.add(time.as_micros() as u64);
        }
    }

    fn quantile(&self, thousandths: u64) -> Option<u64> {
        let buckets = self.0.buckets();
        (buckets.count() > 0).then(|| buckets.quantile(thousandths))
    }

    fn median(&self) -> String {
        self.quantile(500).map_or("-".into(), duration)
    }
}

impl Serialize for Latencies {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([
            ("p50_us", self.quantile(500)),
            ("p99_us", self.quantile(990)),
        ])
    }
}

/// The first execution with a kind of remark.
#[derive(Serialize)]
struct Example {
    line: u64,
    detail: String,
}

#[derive(Default, Serialize)]
struct DigestResult {
    digest: String,
    database: String,
    statement: String,
    #[serde(flatten)]
    counts: ReplayCounts,
    /// The most shards in the plan of any execution.
    shards: usize,
    /// The kind of that plan.
    plan: String,
    latency: Latencies,
    original_latency: Latencies,
    examples: BTreeMap<RemarkKind, Example>,
}

impl DigestResult {
    fn row(&self) -> Vec<String> {
        let nonzero = |number: u64| {
            if number == 0 {
                "-".into()
            } else {
                count(number)
            }
        };
        vec![
            count(self.counts.statements),
            nonzero(self.counts.refused),
            nonzero(self.counts.failed),
            nonzero(self.counts.different),
            nonzero(self.shards as u64),
            self.plan.clone(),
            self.latency.median(),
            self.original_latency.median(),
            shorten(&printable(&self.statement), STATEMENT_CHARS),
        ]
    }
}

/// The results so far.
pub(super) struct ReplayTally {
    pub total: ReplayCounts,
    has_reference: bool,
    digests: BTreeMap<DigestId, DigestResult>,
}

impl ReplayTally {
    pub(super) fn new(has_reference: bool) -> Self {
        Self {
            total: ReplayCounts::default(),
            has_reference,
            digests: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, mut digest: Digest, result: ReplayedStatement) {
        let limit = if result.remark.is_some() {
            2 * DIGESTS_MAX
        } else {
            DIGESTS_MAX
        };
        if self.digests.len() >= limit && !self.digests.contains_key(&digest.id) {
            digest = Digest::new("", "(other statements)".into());
        }
        let sum = self
            .digests
            .entry(digest.id)
            .or_insert_with(|| DigestResult {
                digest: digest.id.to_string(),
                database: digest.database.to_string(),
                statement: digest.text.to_string(),
                ..DigestResult::default()
            });
        self.total.add(&result);
        sum.counts.add(&result);
        sum.latency.add(result.latency);
        sum.original_latency.add(result.original);
        if result.plan.shard_count() >= sum.shards {
            sum.shards = result.plan.shard_count();
            sum.plan = result.plan.kind;
        }
        if let Some(remark) = result.remark {
            sum.examples.entry(remark.kind).or_insert(Example {
                line: result.line,
                detail: remark.detail,
            });
        }
    }

    /// Counts a statement that has no digest.
    pub(super) fn add_unreadable(&mut self, line: u64, reason: &str) {
        let remark = Some(RemarkKind::Skipped.because(reason));
        let result = ReplayedStatement {
            line,
            remark,
            ..Default::default()
        };
        self.add(Digest::new("", "(unreadable statements)".into()), result);
    }

    pub(super) fn into_report(self, complete: bool) -> ReplayReport {
        let mut digests = Vec::from_iter(self.digests.into_values());
        digests.sort_by_key(|DigestResult { counts, .. }| {
            Reverse([
                counts.findings(),
                counts.skipped,
                counts.cross_shard,
                counts.statements,
            ])
        });
        ReplayReport {
            complete,
            compared: self.has_reference,
            total: self.total,
            digests,
        }
    }
}

/// The output of `shardctl replay`.
#[derive(Serialize)]
pub(super) struct ReplayReport {
    /// The replay has reached the end of the log.
    complete: bool,
    /// There was a reference server.
    compared: bool,
    pub total: ReplayCounts,
    /// Those with findings come first, and cross-shard ones before the rest.
    digests: Vec<DigestResult>,
}

impl ReplayReport {
    /// Prints the digests with findings, and `limit` others.
    pub(super) fn print(&self, limit: usize, policy: WritePolicy) {
        let shown = self
            .digests
            .partition_point(|digest| digest.counts.findings() > 0)
            .saturating_add(limit);
        let head = [
            "count",
            "refused",
            "failed",
            "different",
            "shards",
            "plan",
            "median",
            "original",
            "statement",
        ];
        table(
            &head,
            self.digests
                .iter()
                .take(shown)
                .map(DigestResult::row)
                .collect(),
        );
        if self.digests.len() > shown {
            println!(
                " and {} more digests without findings; see --limit",
                self.digests.len() - shown
            );
        }
        for digest in self
            .digests
            .iter()
            .take(shown)
            .filter(|digest| !digest.examples.is_empty())
        {
            println!("\n{}", printable(&digest.statement));
            for (kind, example) in &digest.examples {
                println!(
                    "  {}, first at line {}: {}",
                    kind.name(),
                    example.line,
                    printable(&example.detail)
                );
            }
        }
        let total = &self.total;
        println!(
            "\n{} statements: {} executed, {} only planned, {} skipped; {} cross-shard.",
            count(total.statements),
            count(total.executed),
            count(total.planned),
            count(total.skipped),
            count(total.cross_shard)
        );
        print!(
            "{} refused, {} failed",
            count(total.refused),
            count(total.failed)
        );
        if self.compared {
            println!(
                ", {} different, {} inconclusive.",
                count(total.different),
                count(total.inconclusive)
            );
        } else {
            println!(". Results were not compared; see --reference.");
        }
        if policy == WritePolicy::PlanOnly && total.planned > 0 {
            println!(
                "Statements that may write were only planned, which misses some errors; see --copies."
            );
        }
        if !self.complete {
            println!("The replay stopped before the end of the log.");
        }
    }
}
