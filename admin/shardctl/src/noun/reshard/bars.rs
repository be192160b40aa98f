//! A bar for each redistribution and each table, until all are where they are to go by themselves.

use super::{list, past};
use crate::cli::Format;
use crate::client::Client;
use crate::output::json;
use crate::{Failed, Shown};
use admin_types::reshard::ReshardView;
use catalog::past::ReshardEnd;
use catalog::reshard::Goal;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const LOOK: Duration = Duration::from_millis(250);

/// True if it goes no further by itself.
fn is_there(r: &ReshardView) -> bool {
    match r.goal {
        Goal::Ready => r.stage.starts_with("ready"),
        Goal::Switched => r.is_switched(),
        // Its end is that it is gone.
        Goal::SwitchedBack | Goal::Ended => false,
    }
}

/// The bars by job and table; the job's own has no table.
struct Bars {
    screen: MultiProgress,
    style: ProgressStyle,
    all: BTreeMap<(u64, Option<String>), ProgressBar>,
}

impl Bars {
    fn new() -> Result<Self, Failed> {
        let style = "{prefix:>4} {bar:32} {pos:>10} of {len} rows  {msg}";
        let style = ProgressStyle::with_template(style).map_err(|e| e.to_string())?;
        Ok(Self {
            screen: MultiProgress::new(),
            style: style.progress_chars("##-"),
            all: BTreeMap::new(),
        })
    }

    fn show(&mut self, r: &ReshardView) {
        let mut above = self.draw(r, None, r.rows());
        above.set_prefix(r.job.to_string());
        above.set_message(message(r));
        for table in &r.tables {
            let (rows, phase) = match table.compared {
                _ if r.is_switched() => (table.copied, "switched"),
                0 => (table.copied, "copied"),
                rows => (rows, "compared"),
            };
            above = self.draw(r, Some((&table.name, &above)), (rows, table.total));
            above.set_message(format!("{} {phase}", table.name));
        }
    }

    /// The bar of a job, or that of a table below another bar.
    fn draw(
        &mut self,
        r: &ReshardView,
        table: Option<(&str, &ProgressBar)>,
        (done, total): (u64, u64),
    ) -> ProgressBar {
        let key = (r.job, table.map(|(name, _)| name.to_string()));
        let bar = self.all.entry(key).or_insert_with(|| {
            let bar = ProgressBar::new(0).with_style(self.style.clone());
            match table {
                Some((_, above)) => self.screen.insert_after(above, bar),
                None => self.screen.add(bar),
            }
        });
        // Nothing is known yet: an empty bar, not a full one.
        let total = total.max(1);
        bar.set_length(total);
        bar.set_position(if r.is_switched() { total } else { done });
        bar.clone()
    }
}

fn message(r: &ReshardView) -> String {
    let mut out = r.stage.clone();
    let (copied, total) = r.rows();
    if let Some(left) = (total - copied).checked_div(r.rows_per_second) {
        out += &format!(", {} rows/s, {left} s left", r.rows_per_second);
    }
    if !r.is_switched() {
        out += &format!(
            ", lag {} ms, pause at most {} ms",
            r.lag_ms, r.limits.pause_ms_max
        );
    }
    if let Some(ms) = r.pause_ms.filter(|_| r.is_switched()) {
        out += &format!("; statements waited {ms} ms");
    }
    if !r.trouble.is_empty() {
        out += &format!("; {}", r.trouble);
    }
    out
}

/// How long they are watched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// They go no further by themselves.
    Goal,
    /// There is no such redistribution any more.
    Over,
}

/// Shows them. Ends with 0 once they are there, also without a terminal for the bars, and with an error if
/// one has ended with its rows where they were.
pub(super) async fn watch(client: &Client, jobs: &[u64], until: Until) -> Shown {
    watch_also_undone(client, (jobs, &[]), until).await
}

/// An error unless each of these, which are over, has moved its rows.
async fn check_moved(client: &Client, over: Vec<u64>) -> Result<(), Failed> {
    if over.is_empty() {
        return Ok(());
    }
    let past = past(client).await?;
    let failure = |job: &u64| {
        let record = past.iter().find(|r| r.job.0 == *job);
        match record.and_then(|r| r.ended) {
            Some((_, ReshardEnd::Moved)) => None,
            Some((_, how)) => Some(format!(
                "redistribution {job} was {}, and its rows are where they were: see `shardctl audit`",
                how.name()
            )),
            None => Some(format!(
                "there is no redistribution {job}; `shardctl reshard history` shows the last ones"
            )),
        }
    };
    let failures: Vec<_> = over.iter().filter_map(failure).collect();
    match failures.is_empty() {
        true => Ok(()),
        false => Err(failures.join("; ").into()),
    }
}

/// The same where some of them are meant to end as they may.
pub(super) async fn watch_also_undone(
    client: &Client,
    (jobs, undone): (&[u64], &[u64]),
    until: Until,
) -> Shown {
    let mut bars = Bars::new()?;
    loop {
        let now = list(client).await?;
        let ours = now.iter().filter(|r| jobs.contains(&r.job));
        let (mut left, mut last) = (0, BTreeMap::new());
        for r in ours {
            bars.show(r);
            left += usize::from(until == Until::Over || !is_there(r));
            last.insert(r.job, message(r));
        }
        if left == 0 {
            bars.all.values().for_each(ProgressBar::abandon);
            let is_over = |job: &u64| !last.contains_key(job) && !undone.contains(job);
            check_moved(client, jobs.iter().copied().filter(is_over).collect()).await?;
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
        tokio::time::sleep(LOOK).await;
    }
}
