//! What is known about a digest besides its totals: how it runs, how it fails, and who sends it.

use crate::cause::SlowCause;
use crate::evidence::Repetition;
use crate::sampled_plan::SampledPlan;
use crate::statement_stats::{Subtotal, merge_subtotals};
use crate::totals::Measurement;
use errors::number::{ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use utoipa::ToSchema;

const ERRORS_MAX: usize = 8;
/// Fewer executions in a row are not worth a mention.
const REPETITION_MIN: u64 = 20;
const PLANS_MAX: usize = 4;
const TAGS_MAX: usize = 24;
/// Keeps a tag such as a request id from displacing the others.
const VALUES_PER_TAG_MAX: usize = 6;
const TAG_BYTES_MAX: usize = 120;

/// The failures with one error code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorCount {
    /// MySQL error code.
    pub code: u16,
    /// Number of statements.
    pub count: u64,
    /// When the first one failed, in Unix milliseconds.
    pub first_ms: u64,
    /// The message of one of them, without literals.
    pub message: String,
}

/// The statements with one sqlcommenter tag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TagCount {
    /// `key='value'`, URL-encoded as in the comment.
    pub tag: String,
    /// Their number and time.
    pub statements: Subtotal,
    /// Number of those that failed.
    pub errors: u64,
}

impl TagCount {
    /// The tag for display.
    pub fn decoded(&self) -> String {
        percent_decode_str(&self.tag).decode_utf8_lossy().into()
    }
}

/// The evidence about one digest. Every list is bounded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestDetails {
    /// Subtotals by the kind of the proxy's plan.
    pub kinds: BTreeMap<String, Subtotal>,
    /// The servers' distinct plans, latest first.
    pub plans: Vec<SampledPlan>,
    /// The failures, most frequent first.
    pub errors: Vec<ErrorCount>,
    /// The tags.
    pub tags: Vec<TagCount>,
    /// Time of the slow statements by diagnosed cause, in microseconds.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub causes_us: BTreeMap<SlowCause, u64>,
    /// The slow statements with neither a sample nor a cause.
    pub unsampled: Subtotal,
    /// The most executions in a row.
    pub repetition: Repetition,
}

/// Returns the key of `key='value'`; `None` for any other text.
fn key_of(tag: &str) -> Option<&str> {
    let (key, value) = tag.split_once('=')?;
    let value = value.strip_prefix('\'')?.strip_suffix('\'')?;
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.%".contains(&byte);
    (key.bytes().all(is_name) && !value.contains('\'')).then_some(key)
}

impl DigestDetails {
    /// Counts a statement, except for its kind. Allocates only for an error or a new tag.
    pub(crate) fn add(&mut self, measurement: &Measurement<'_>) {
        if let Some(run) = measurement
            .repetition
            .filter(|run| run.count > self.repetition.count)
        {
            self.repetition = run.clone();
        }
        if let Some(cause) = measurement.cause {
            *self.causes_us.entry(cause).or_default() += measurement.total_us;
        }
        if let Some(code) = measurement.error {
            self.add_error(&ErrorCount {
                code,
                count: 1,
                first_ms: measurement.at_ms,
                message: measurement.message.to_string(),
            });
        }
        let one = Subtotal {
            count: 1,
            total_us: measurement.total_us,
        };
        if measurement.is_slow && !measurement.is_sampled && measurement.cause.is_none() {
            self.unsampled.merge(one);
        }
        for tag in measurement.comment.split_terminator(',').map(str::trim) {
            match key_of(tag) {
                None => break,
                Some("traceparent" | "tracestate") => {}
                Some(_) => self.add_tag(tag, one, measurement.error.is_some().into()),
            }
        }
    }

    fn add_error(&mut self, error: &ErrorCount) {
        match self.errors.iter_mut().find(|e| e.code == error.code) {
            Some(known) => {
                known.count += error.count;
                known.first_ms = known.first_ms.min(error.first_ms);
            }
            None => self.errors.push(error.clone()),
        }
        self.errors.sort_by_key(|error| Reverse(error.count));
        self.errors.truncate(ERRORS_MAX);
    }

    fn add_tag(&mut self, tag: &str, statements: Subtotal, errors: u64) {
        if let Some(known) = self.tags.iter_mut().find(|known| known.tag == tag) {
            known.statements.merge(statements);
            known.errors += errors;
            return;
        }
        let key = tag.split_inclusive('=').next().unwrap_or_default();
        let values = self.tags.iter().filter(|known| known.tag.starts_with(key));
        let has_room = self.tags.len() < TAGS_MAX && values.count() < VALUES_PER_TAG_MAX;
        if has_room && tag.len() <= TAG_BYTES_MAX {
            self.tags.push(TagCount {
                tag: tag.to_string(),
                statements,
                errors,
            });
            self.tags.sort_by(|a, b| a.tag.cmp(&b.tag));
        }
    }

    pub(crate) fn merge(&mut self, other: DigestDetails) {
        merge_subtotals(&mut self.kinds, &other.kinds, usize::MAX);
        other.errors.iter().for_each(|error| self.add_error(error));
        for tag in other.tags {
            self.add_tag(&tag.tag, tag.statements, tag.errors);
        }
        for (cause, us) in other.causes_us {
            *self.causes_us.entry(cause).or_default() += us;
        }
        self.unsampled.merge(other.unsampled);
        if other.repetition.count > self.repetition.count {
            self.repetition = other.repetition;
        }
        for plan in other.plans {
            match self.plans.iter_mut().find(|known| known.is_like(&plan)) {
                Some(known) => known.merge(plan),
                None => self.plans.push(plan),
            }
        }
        self.plans.sort_by_key(|plan| Reverse(plan.last_ms));
        self.plans.truncate(PLANS_MAX);
    }

    /// The kind of plan with the most time.
    pub fn kind(&self) -> &str {
        let most = self.kinds.iter().max_by_key(|(_, sum)| sum.total_us);
        most.map_or("unknown plan", |(kind, _)| kind)
    }

    /// Describes the most executions in a row, if they suggest a loop.
    pub fn loop_summary(&self) -> Option<String> {
        let Repetition { count, after } = &self.repetition;
        let after = String::from_iter(after.iter().map(|text| format!(", after {text}")));
        (*count >= REPETITION_MIN).then(|| format!("Up to {count} in a row in one session{after}"))
    }

    /// The number of statements that failed with the deadlock error.
    pub fn deadlocks(&self) -> u64 {
        let errors = self.errors.iter().filter(|e| e.code == ER_LOCK_DEADLOCK);
        errors.map(|error| error.count).sum()
    }

    /// True if a statement failed with a deadlock or a lock wait timeout.
    pub fn has_lock_errors(&self) -> bool {
        self.deadlocks() > 0 || self.errors.iter().any(|e| e.code == ER_LOCK_WAIT_TIMEOUT)
    }

    /// What stands out in the latest plan and in the errors. These are facts, not a diagnosis.
    pub fn observations(&self) -> Vec<String> {
        let mut all = Vec::from_iter(self.loop_summary());
        if let Some(plan) = self.plans.first() {
            all.extend(plan.scans());
            all.extend(plan.warnings.first().cloned());
        }
        if self.plans.len() > 1 {
            all.push(format!("{} different plans", self.plans.len()));
        }
        let error = self.errors.first();
        all.extend(error.map(|error| format!("Error {}: {}", error.code, error.message)));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unique_tags_and_other_comments_do_not_displace_a_route() {
        let mut details = DigestDetails::default();
        let unique = (0..99).map(|n| format!("id='{n}',traceparent='{n}'"));
        let others = ["SET a='secret', b='secret'", " route='%2Fpay' "];
        for comment in unique.chain(others.map(String::from)) {
            details.add(&Measurement {
                comment: &comment,
                ..Default::default()
            });
        }
        assert_eq!(details.tags.len(), VALUES_PER_TAG_MAX + 1);
        assert_eq!(details.tags.last().unwrap().decoded(), "route='/pay'");
    }
}
