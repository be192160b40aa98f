//! Explains a cutover attempt that does not fit into its pause: the slow step, and the pause to try next.

use crate::state_machine::Stage;
use catalog::JobId;
use std::time::Duration;

/// Calls to the metadata service and to proxies that an attempt makes in sequence while it buffers.
const ROUND_TRIPS: u32 = 5;

struct TimedStage {
    stage: Stage,
    took: Duration,
}

/// The durations of the stages that an attempt has begun.
#[derive(Default)]
pub(crate) struct StageTimes(Vec<TimedStage>);

impl StageTimes {
    pub(crate) fn record(&mut self, stage: Stage, took: Duration) {
        self.0.push(TimedStage { stage, took });
    }

    /// Describes an attempt whose time ran out. `delay` is the recurring delay of calls in the cluster.
    pub(crate) fn explain(&self, job: JobId, delay: Duration) -> String {
        let spent: Duration = self.0.iter().map(|timed| timed.took).sum();
        let slowest = self.0.iter().max_by_key(|timed| timed.took);
        let slowest = slowest.map_or_else(String::new, |timed| {
            let took_ms = timed.took.as_millis();
            let spent_ms = spent.as_millis();
            format!(
                ": it spent {took_ms} of {spent_ms} ms {}",
                activity(timed.stage)
            )
        });
        // The attempt was cut short, so the rest of it can only be estimated.
        let advice = pause_advice(job, spent + spent.max(delay * ROUND_TRIPS));
        format!("the cutover took longer than statements may be buffered{slowest}; {advice}")
    }
}

/// Says how to give a job the `needed` pause, rounded up to half a second.
pub(crate) fn pause_advice(job: JobId, needed: Duration) -> String {
    let needed_ms = needed.as_millis().max(1).next_multiple_of(500);
    format!(
        "it needs an estimated {needed_ms} ms: reduce the load, or run `shardctl reshard set {} \
         --pause-ms-max {needed_ms}` and keep proxy.cutover_wait_ms above that",
        job.0
    )
}

fn activity(stage: Stage) -> &'static str {
    match stage {
        Stage::Drain(_) => "waiting for all proxies and their running statements",
        Stage::Fence => "checking the proxies' accounts with the metadata service",
        Stage::RenameAway => "renaming the serving tables",
        Stage::CatchUp => "copying the final changes",
        Stage::RenameIn => "renaming the shadow tables",
        Stage::Settle => "waiting for distributed commits",
        Stage::MoveRows => "moving the rows",
        Stage::CommitRows => "committing the moved rows",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overrun_names_the_slowest_stage_and_a_longer_pause() {
        let mut times = StageTimes::default();
        times.record(Stage::Drain(1), Duration::from_millis(900));
        times.record(Stage::Fence, Duration::from_millis(100));
        let text = times.explain(JobId(7), Duration::ZERO);
        assert!(text.contains("900 of 1000 ms waiting for all"), "{text}");
        assert!(text.contains("set 7 --pause-ms-max 2000`"), "{text}");
        let text = times.explain(JobId(7), Duration::from_millis(750));
        assert!(text.contains("--pause-ms-max 5000`"), "{text}");
    }
}
