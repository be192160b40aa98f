//! Records a statement's statistics while its plan and values are still available.

use crate::exec::Run;
use crate::session::Session;
use crate::statistics::recorder::micros;
use router::plan::explain::explain;
use sql::Lexed;
use sql::digest::digest_text;
use stats::{DISPLAY_BYTES_MAX, truncate_for_display};
use std::time::Instant;

/// The slow log has no plan for longer statements, which would have to be routed again.
const EXPLAIN_BYTES_MAX: usize = 64 << 10;
/// Name prefixes of the EXPLAIN SHARD items that contain statement text.
const ITEMS_WITH_LITERALS: [&str; 2] = ["sql", "fetch"];
/// The item that says why a statement has no plan. The text after its error number may contain values.
const ERROR_ITEM: &str = "error";
/// Maximum number of plan lines recorded; an INSERT can have two per shard.
const PLAN_LINES_MAX: usize = 32;

impl Session {
    /// Records that a planned statement has finished, and captures its plan if it was slow.
    pub(crate) fn record_result(&mut self, run: Run<'_>) {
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
        let elapsed = micros(now - running.began);
        let digest = running.digest.as_ref().map(|d| d.id);
        let is_slow = elapsed >= slow.threshold_us(&self.client.user.name, digest);
        if !is_slow || running.is_logged.is_some() {
            return;
        }
        let (recorder, registry) = (&self.worker.recorder, &self.worker.shared.registry);
        let is_kept = recorder.has_room(recorder.now_ms(registry) / 1_000);
        let plan = match is_kept && run.text.len() <= EXPLAIN_BYTES_MAX {
            true => self.plan_lines(run),
            false => Vec::new(),
        };
        if let Some(running) = &mut self.client.running {
            (running.is_logged, running.plan) = (Some(is_kept), plan);
        }
    }

    /// Returns the plan as EXPLAIN SHARD shows it, with literals masked.
    fn plan_lines(&self, run: Run<'_>) -> Vec<(String, String)> {
        let mode = self.client.settings.mode;
        let lines = explain(run.plan, &run.route_context(self));
        let lines = lines.into_iter().take(PLAN_LINES_MAX);
        let masked = |(item, value): (String, String)| {
            if item == ERROR_ITEM {
                let number = value.split(':').next().unwrap_or_default();
                return (item, number.to_string());
            }
            if !ITEMS_WITH_LITERALS.iter().any(|w| item.starts_with(w)) {
                return (item, value);
            }
            // Only a prefix is displayed anyway.
            let mut end = value.len().min(DISPLAY_BYTES_MAX * 2);
            while !value.is_char_boundary(end) {
                end -= 1;
            }
            let text = &value.as_bytes()[..end];
            let mut lexed = Lexed::default();
            // Truncation may cut a literal, which then yields no token.
            let _ = lexed.read(text, mode, self.worker.flavor.get());
            (item, truncate_for_display(digest_text(text, &lexed.tokens)))
        };
        lines.map(masked).collect()
    }
}
