//! Progress bars for resharding jobs and their tables, shown until every job has reached its goal.

use super::{fetch_history, list};
use crate::cli::Format;
use crate::client::Client;
use crate::output::json;
use crate::subcommands::index;
use crate::{CliError, CliResult};
use admin_types::reshard::ReshardView;
use catalog::job_history::JobOutcome;
use catalog::reshard::Goal;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns true if the job has reached its goal and will not advance without another command.
fn has_reached_goal(reshard_view: &ReshardView) -> bool {
    match reshard_view.goal {
        Goal::Ready => reshard_view.stage.starts_with("ready"),
        Goal::CutOver => reshard_view.is_cut_over(),
        // These goals are reached when the job no longer exists.
        Goal::RolledBack | Goal::Finished => false,
    }
}

/// Progress bars, keyed by job and table. The key of a job's own bar has no table.
struct Bars {
    screen: MultiProgress,
    style: ProgressStyle,
    all: BTreeMap<(u64, Option<String>), ProgressBar>,
}

impl Bars {
    fn new() -> Result<Self, CliError> {
        let style = "{prefix:>4} {bar:32} {pos:>10} of {len} rows  {msg}";
        let style = ProgressStyle::with_template(style).map_err(|e| e.to_string())?;
        Ok(Self {
            screen: MultiProgress::new(),
            style: style.progress_chars("##-"),
            all: BTreeMap::new(),
        })
    }

    fn show(&mut self, reshard_view: &ReshardView) {
        let mut above = self.draw(reshard_view, None, reshard_view.rows());
        above.set_prefix(reshard_view.job.to_string());
        above.set_message(message(reshard_view));
        for table in &reshard_view.tables {
            let (rows, phase) = match table.compared {
                _ if reshard_view.is_cut_over() => (table.copied, "cut over"),
                0 => (table.copied, "copied"),
                rows => (rows, "verified"),
            };
            above = self.draw(
                reshard_view,
                Some((&table.name, &above)),
                (rows, table.total),
            );
            above.set_message(format!("{} {phase}", table.name));
        }
    }

    /// Updates the bar of a job, or of one of its tables. A new table bar is inserted below the given bar.
    fn draw(
        &mut self,
        reshard_view: &ReshardView,
        table: Option<(&str, &ProgressBar)>,
        (done, total): (u64, u64),
    ) -> ProgressBar {
        let key = (reshard_view.job, table.map(|(name, _)| name.to_string()));
        let bar = self.all.entry(key).or_insert_with(|| {
            let bar = ProgressBar::new(0).with_style(self.style.clone());
            match table {
                Some((_, above)) => self.screen.insert_after(above, bar),
                None => self.screen.add(bar),
            }
        });
        // Show an empty bar, not a full one, while the total is unknown.
        let total = total.max(1);
        bar.set_length(total);
        bar.set_position(if reshard_view.is_cut_over() {
            total
        } else {
            done
        });
        bar.clone()
    }
}

fn message(reshard_view: &ReshardView) -> String {
    let mut out = reshard_view.stage.clone();
    let (copied, total) = reshard_view.rows();
    if let Some(left) = (total - copied).checked_div(reshard_view.rows_per_second) {
        out += &format!(", {} rows/s, {left} s left", reshard_view.rows_per_second);
    }
    if !reshard_view.is_cut_over() {
        out += &format!(
            ", lag {} ms, pause at most {} ms",
            reshard_view.lag_ms, reshard_view.limits.pause_ms_max
        );
    }
    if let Some(ms) = reshard_view.pause_ms.filter(|_| reshard_view.is_cut_over()) {
        out += &format!("; statements were buffered for {ms} ms");
    }
    if !reshard_view.last_error.is_empty() {
        out += &format!("; {}", reshard_view.last_error);
    }
    out
}

/// The condition that ends watching.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// Every job has reached its goal.
    Goal,
    /// Every job has finished and no longer exists.
    Finished,
}

/// Shows progress until `until` holds, then returns exit code 0. Works without a terminal too. Fails if a job
/// was cancelled or rolled back.
pub(super) async fn watch(client: &Client, jobs: &[u64], until: Until) -> CliResult {
    watch_with_cancelled(client, jobs, &[], until).await
}

/// Shows the progress of a job until it has finished, and prints no result. Fails if it was cancelled.
pub(crate) async fn wait_until_finished(client: &Client, job: u64) -> Result<(), CliError> {
    let mut bars = Bars::new()?;
    loop {
        let now = list(client).await?;
        let Some(running) = now.iter().find(|r| r.job == job) else {
            bars.all.values().for_each(ProgressBar::finish_and_clear);
            return check_completed(client, vec![job]).await;
        };
        bars.show(running);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails unless each of the given finished jobs completed its move.
async fn check_completed(client: &Client, finished: Vec<u64>) -> Result<(), CliError> {
    if finished.is_empty() {
        return Ok(());
    }
    let history = fetch_history(client).await?;
    let failure = |job: &u64| {
        let record = history.iter().find(|r| r.job.0 == *job);
        match record.and_then(|r| r.ended) {
            Some((_, JobOutcome::Completed)) => None,
            Some((_, outcome)) => Some(format!(
                "resharding job {job} was {}, and its rows remain on their old shards: see `shardctl audit`",
                outcome.name()
            )),
            None => Some(format!(
                "resharding job {job} does not exist; `shardctl reshard history` lists recent jobs"
            )),
        }
    };
    let failures: Vec<_> = finished.iter().filter_map(failure).collect();
    if failures.is_empty() {
        Ok(())
    } else {
        Err(failures.join("; ").into())
    }
}

/// Like [`watch`], but accepts any outcome for the jobs in `cancelled`.
pub(super) async fn watch_with_cancelled(
    client: &Client,
    jobs: &[u64],
    cancelled: &[u64],
    until: Until,
) -> CliResult {
    let mut bars = Bars::new()?;
    loop {
        let now = list(client).await?;
        let ours = now.iter().filter(|r| jobs.contains(&r.job));
        let mut left = 0;
        let mut last = BTreeMap::new();
        for r in ours {
            bars.show(r);
            left += usize::from(until == Until::Finished || !has_reached_goal(r));
            last.insert(r.job, message(r));
        }
        if left == 0 {
            bars.all.values().for_each(ProgressBar::abandon);
            let is_finished = |job: &u64| !last.contains_key(job) && !cancelled.contains(job);
            check_completed(client, jobs.iter().copied().filter(is_finished).collect()).await?;
            if let Some(first) = jobs.iter().min() {
                index::wait_for_jobs(client, *first).await?;
            }
            if client.format == Format::Json {
                let ours = now.iter().filter(|r| jobs.contains(&r.job));
                return json(&ours.collect::<Vec<_>>());
            }
            if bars.screen.is_hidden() {
                last.iter()
                    .for_each(|(job, what)| println!("{job}: {what}"));
            }
            return Ok(0);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
