//! Retention: decides which backups and parts of the archive may be deleted.

use super::{Entry, Timeline};
use crate::manifest::{ManifestKind, WINDOW_GAP_MS};
use std::collections::BTreeSet;

/// Which restore points to keep. Times are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// The Unix time of this host's clock.
    pub now_ms: u64,
    /// The age up to which every time stays restorable.
    pub keep_ms: u64,
    /// The longest pause between the points of a working schedule. A longer one is an outage or a jump of
    /// the clock, and the excess does not age the earlier points.
    pub pause_max_ms: u64,
}

impl<'m> Timeline<'m> {
    /// Returns the start of the retention period as the clock of each entry would show it. An entry is old
    /// only if both this host's clock and the points recorded since then say so.
    fn cutoffs(&self, retention: Retention) -> Vec<u64> {
        let mut cutoffs = Vec::new();
        // The recorded time from the entry's end to the last point, and from the earliest start so far.
        let mut age_ms = 0;
        let mut start_age_ms = 0_u64;
        let mut later_ms = 0_u64;
        for Entry { point, .. } in self.0.iter().rev() {
            age_ms += later_ms.saturating_sub(point.until_ms);
            age_ms = age_ms.min(start_age_ms.saturating_add(retention.pause_max_ms));
            start_age_ms = start_age_ms.max(age_ms + point.until_ms.saturating_sub(point.time_ms));
            later_ms = point.until_ms;
            let mut present_ms = point.until_ms + age_ms;
            // A point from a clock that was years ahead must expire too.
            if point.until_ms <= retention.now_ms + WINDOW_GAP_MS {
                present_ms = present_ms.min(retention.now_ms);
            }
            cutoffs.push(present_ms.saturating_sub(retention.keep_ms));
        }
        cutoffs.reverse();
        cutoffs
    }

    /// Returns the names of the manifests that no retained point needs. Manual backups, the last backup and
    /// the last usable point are always kept.
    pub fn expired(&self, retention: Retention) -> BTreeSet<&'m str> {
        let last = self.usable().next_back().map(|(index, _)| index);
        let last_backup = self
            .usable()
            .rev()
            .map(|(index, _)| index)
            .find(|index| self.0[*index].manifest.is_backup());
        let mut expired =
            BTreeSet::from_iter(self.0.iter().map(|entry| entry.manifest.name.as_str()));
        let mut visited = BTreeSet::new();
        for ((index, entry), cutoff_ms) in self.0.iter().enumerate().zip(self.cutoffs(retention)) {
            let is_kept =
                entry.manifest.kind == ManifestKind::Manual || entry.point.until_ms >= cutoff_ms;
            // The cutoff itself is restored from the last point before it.
            let next_ms = self.0.get(index + 1).map_or(0, |next| next.point.time_ms);
            let covers_cutoff =
                (cutoff_ms + 1..=entry.point.until_ms + WINDOW_GAP_MS).contains(&next_ms);
            if !is_kept && !covers_cutoff && ![last, last_backup].contains(&Some(index)) {
                continue;
            }
            expired.remove(entry.manifest.name.as_str());
            let at_ms = cutoff_ms.max(entry.point.time_ms);
            for shard in entry.links.keys() {
                let needed = self.chain(index, *shard, at_ms).skip(1);
                for at in needed.take_while(|at| visited.insert((*at, *shard))) {
                    expired.remove(self.0[at].manifest.name.as_str());
                }
            }
        }
        expired
    }
}
