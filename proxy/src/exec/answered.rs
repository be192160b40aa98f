//! What statistics need of a statement while its plan and its values are at hand.

use super::Run;
use crate::session::Session;
use crate::statistics::recorder::micros;
use router::plan::explain::explain;
use sql::Lexed;
use sql::digest::digest_text;
use stats::{SHOWN_BYTES_MAX, shown};
use std::time::Instant;

/// Longer statements are not planned once more to show how they ran.
const PLANNED_BYTES_MAX: usize = 64 << 10;
/// Lines of a plan that have text of the statement in them, by how their names begin.
const WITH_VALUES: [&str; 2] = ["sql", "copies"];
/// The line that says why a statement has no plan; behind its number it can have values in it.
const WITH_REASON: &str = "error";
/// Lines of a plan that are kept; an INSERT can have two for each shard.
const PLAN_LINES_MAX: usize = 32;

impl Session {
    /// Notes that the answer of a planned statement is there, and how it ran if that took long.
    pub(crate) fn note_answered(&mut self, run: Run<'_>) {
        let Some(running) = &mut self.client.running else {
            return;
        };
        let now = Instant::now();
        running.ended = Some(now);
        if self.worker.recorder.counts_partitions() {
            let used = run.plan.plan.partitions(&run.route_context(self));
            let writes = run.plan.plan.writes();
            if let Some(running) = &mut self.client.running {
                running.partitions = (used, writes);
            }
        }
        let Some(running) = &self.client.running else {
            return;
        };
        let slow = &self.worker.shared.statistics.slow;
        let took = micros(now - running.began);
        let digest = running.digest.as_ref().map(|d| d.id);
        let is_slow = took >= slow.threshold_us(&self.client.user.name, digest);
        if !is_slow || running.is_kept.is_some() {
            return;
        }
        let (recorder, registry) = (&self.worker.recorder, &self.worker.shared.registry);
        let is_kept = recorder.has_room(recorder.now_ms(registry) / 1_000);
        let plan = match is_kept && run.text.len() <= PLANNED_BYTES_MAX {
            true => self.plan_lines(run),
            false => Vec::new(),
        };
        if let Some(running) = &mut self.client.running {
            (running.is_kept, running.plan) = (Some(is_kept), plan);
        }
    }

    /// The plan as EXPLAIN SHARD has it, without values.
    fn plan_lines(&self, run: Run<'_>) -> Vec<(String, String)> {
        let mode = self.client.settings.mode;
        let lines = explain(run.plan, &run.route_context(self));
        let lines = lines.into_iter().take(PLAN_LINES_MAX);
        let masked = |(item, value): (String, String)| {
            if item == WITH_REASON {
                let number = value.split(':').next().unwrap_or_default();
                return (item, number.to_string());
            }
            if !WITH_VALUES.iter().any(|w| item.starts_with(w)) {
                return (item, value);
            }
            // Only the beginning is shown in any case.
            let mut end = value.len().min(SHOWN_BYTES_MAX * 2);
            while !value.is_char_boundary(end) {
                end -= 1;
            }
            let text = &value.as_bytes()[..end];
            let mut lexed = Lexed::default();
            // What was cut off may end in the middle of a value, which is no token then.
            let _ = lexed.read(text, mode, self.worker.flavor.get());
            (item, shown(digest_text(text, &lexed.tokens)))
        };
        lines.map(masked).collect()
    }
}
