//! Where sessions spend their time. Active time divided by elapsed time is the average of active sessions.

use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::{IntoParams, ToSchema};

/// Rows per interval or report. The smallest beyond these keep only their wait.
const ROWS_MAX: usize = 1_000;

/// What an active session is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionWait {
    /// A server executes the statement.
    Executing,
    /// It waits for a row lock.
    RowLock,
    /// It waits for a metadata, table, backup or named lock.
    MetadataLock,
    /// It commits, or waits for a replica's acknowledgement.
    Commit,
    /// It waits for a server connection.
    Pool,
    /// The proxy plans, merges or holds back the statement.
    Proxy,
    /// It waits for the client to read the result.
    Client,
    /// It is on a server, and no sample tells what it does there.
    NotSampled,
}

impl SessionWait {
    /// All waits, in the order of their declaration.
    pub const ALL: [Self; 8] = [
        Self::Executing,
        Self::RowLock,
        Self::MetadataLock,
        Self::Commit,
        Self::Pool,
        Self::Proxy,
        Self::Client,
        Self::NotSampled,
    ];

    /// The name on pages, in the history and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Executing => "executing",
            Self::RowLock => "row lock",
            Self::MetadataLock => "metadata lock",
            Self::Commit => "commit",
            Self::Pool => "pool",
            Self::Proxy => "proxy",
            Self::Client => "client",
            Self::NotSampled => "not sampled",
        }
    }
}

/// What active time is attributed to. An empty label is unknown; in a filter, it matches everything.
#[derive(
    Debug,
    Clone,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    ToSchema,
    IntoParams,
)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct ActivityLabels {
    /// The wait, such as `executing` or `row lock`.
    pub wait: String,
    /// Digest id.
    pub digest: String,
    /// User name.
    pub user: String,
    /// Shard name.
    pub shard: String,
    /// The server's thread state.
    pub state: String,
    /// The holder of the awaited lock, and its statement without literals.
    pub blocker: String,
}

impl ActivityLabels {
    /// The names of the labels.
    pub const NAMES: [&str; 6] = ["wait", "digest", "blocker", "user", "shard", "state"];

    /// The value of the label `name`.
    pub fn get(&self, name: &str) -> &str {
        match name {
            "wait" => &self.wait,
            "digest" => &self.digest,
            "user" => &self.user,
            "shard" => &self.shard,
            "state" => &self.state,
            "blocker" => &self.blocker,
            _ => "",
        }
    }

    /// The wait, with its blocker or else its state.
    pub fn summary(&self) -> String {
        match (&*self.blocker, &*self.state) {
            ("", "") => self.wait.clone(),
            ("", state) => format!("{} ({state})", self.wait),
            (blocker, _) => format!("{}, blocked by {blocker}", self.wait),
        }
    }

    pub(crate) fn matches(&self, labels: &Self) -> bool {
        let is_match = |name| self.get(name).is_empty() || self.get(name) == labels.get(name);
        Self::NAMES.into_iter().all(is_match)
    }
}

/// The active time with the same labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActiveTime {
    /// What the time is attributed to.
    pub labels: ActivityLabels,
    /// The time, summed over sessions, in microseconds.
    pub active_us: u64,
}

/// The sampled activity of an interval.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Activity {
    /// The active time.
    pub rows: Vec<ActiveTime>,
    /// The statement of each digest, without literals.
    pub statements: BTreeMap<String, String>,
    /// The most sessions that one proxy saw running each digest at once, whatever their other labels.
    pub peaks: BTreeMap<String, u32>,
}

/// Sums the times of equal keys, and sorts the largest first.
fn ranked<K: Ord>(times: impl Iterator<Item = (K, u64)>) -> Vec<(K, u64)> {
    let mut sums = BTreeMap::<K, u64>::new();
    times.for_each(|(key, us)| *sums.entry(key).or_default() += us);
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, us)| Reverse(*us));
    sums
}

impl Activity {
    /// Adds other activity. The time of each wait is preserved.
    pub fn merge(&mut self, other: Activity) {
        if other.rows.is_empty() {
            return;
        }
        let all = self.rows.drain(..).chain(other.rows);
        let mut sums = ranked(all.map(|row| (row.labels, row.active_us)));
        for (labels, _) in sums.iter_mut().skip(ROWS_MAX) {
            *labels = ActivityLabels {
                wait: labels.wait.clone(),
                ..Default::default()
            };
        }
        let row = |(labels, active_us)| ActiveTime { labels, active_us };
        self.rows = ranked(sums.into_iter()).into_iter().map(row).collect();
        let digests = BTreeSet::from_iter(self.rows.iter().map(|row| &row.labels.digest));
        self.statements.extend(other.statements);
        self.statements.retain(|id, _| digests.contains(id));
        for (digest, sessions) in other.peaks {
            let peak = self.peaks.entry(digest).or_default();
            *peak = sessions.max(*peak);
        }
        self.peaks.retain(|id, _| digests.contains(id));
    }

    /// States the peak concurrency of a digest, if it ever ran in several sessions.
    pub fn peak(&self, digest: &str) -> Option<String> {
        let sessions = self.peaks.get(digest).filter(|sessions| **sessions > 1)?;
        Some(format!("Peak: {sessions} sessions at once on one proxy"))
    }

    /// States the known wait that takes at least half of the time of a digest.
    pub fn main_wait(&self, digest: &str) -> Option<String> {
        let rows = self.rows.iter().filter(|row| row.labels.digest == digest);
        let total_us: u64 = rows.clone().map(|row| row.active_us).sum();
        let known = rows.filter(|row| row.labels.wait != SessionWait::NotSampled.name());
        let waits = ranked(known.map(|row| (&row.labels.wait, row.active_us)));
        let (wait, us) = waits.first()?;
        let percent = us * 100 / total_us.max(1);
        (percent >= 50).then(|| format!("Main wait: {wait}, about {percent} % of the time"))
    }

    /// The values of the label `name` with their time in microseconds, largest first.
    pub fn by(&self, name: &str) -> Vec<(&str, u64)> {
        ranked(self.rows.iter().map(|r| (r.labels.get(name), r.active_us)))
    }

    /// The waits of the rows whose label `name` has this value, like [`Self::by`].
    pub fn waits_of(&self, name: &str, value: &str) -> Vec<(&str, u64)> {
        let rows = self.rows.iter().filter(|r| r.labels.get(name) == value);
        ranked(rows.map(|row| (row.labels.wait.as_str(), row.active_us)))
    }

    /// A label's value for display: a digest is shown as its statement.
    pub fn display<'a>(&'a self, value: &'a str) -> &'a str {
        self.statements.get(value).map_or(value, String::as_str)
    }
}

/// The average number of active sessions that `active_us` makes in `seconds`.
pub fn average_sessions(active_us: u64, seconds: u64) -> f64 {
    active_us as f64 / 1e6 / seconds.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peaks_are_not_summed_and_a_minor_wait_is_not_the_main_one() {
        let mut sum = Activity::default();
        for (wait, sessions) in [("not sampled", 24), ("executing", 2)] {
            let labels = ActivityLabels {
                wait: wait.to_string(),
                ..Default::default()
            };
            let mut tick = Activity::default();
            tick.peaks.insert(String::new(), sessions);
            tick.rows.push(ActiveTime {
                labels,
                active_us: u64::from(sessions),
            });
            sum.merge(tick);
        }
        assert!(sum.peak("").unwrap().contains("24 sessions"));
        assert_eq!(sum.main_wait(""), None);
    }

    #[test]
    fn a_flood_of_digests_is_bounded_and_loses_no_time() {
        let mut flood = Activity::default();
        for active_us in 1..=3_000u64 {
            let labels = ActivityLabels {
                wait: "pool".to_string(),
                digest: active_us.to_string(),
                ..Default::default()
            };
            flood
                .statements
                .insert(labels.digest.clone(), String::new());
            flood.rows.push(ActiveTime { labels, active_us });
        }
        let mut sum = Activity::default();
        sum.merge(flood);
        assert_eq!(sum.rows.len(), ROWS_MAX + 1);
        assert_eq!(sum.statements.len(), ROWS_MAX);
        assert_eq!(sum.by("wait"), [("pool", 4_501_500)]);
        assert_eq!(sum.waits_of("digest", "3000"), [("pool", 3_000)]);
    }
}
