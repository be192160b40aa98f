//! Works out which restore points are usable, and what each needs. No I/O.
//!
//! Points are linked by their GTIDs, not by their order: after a failover that lost transactions, the archive
//! continues from an earlier point, and both branches stay usable. They are ordered by catalog epoch and
//! GTIDs. Their times are only labels, because clocks step and differ between proxies.

mod retention;

pub use retention::Retention;

use crate::error::BackupError;
use crate::manifest::{Manifest, RestorePoint, ShardPoint, StoredFile, WINDOW_GAP_MS, includes};
use catalog::ShardId;
use stats::UtcTimestamp;
use std::collections::{BTreeMap, HashMap};

/// How many of the base copies of a shard from before a point are tried for it.
const BASES_TRIED: usize = 2;

/// Which restore point to use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PointChoice {
    /// The most recent one.
    Latest,
    /// The last one at or before this time, in Unix milliseconds.
    Time(u64),
    /// That of the backup with this name.
    Backup(String),
}

/// The ways to restore a shard up to the start of a point's binlog. None is set for a base copy.
#[derive(Debug, Clone, Copy, Default)]
struct Link {
    /// The entry whose binlog ends there.
    previous: Option<usize>,
    /// An entry with a base copy, whose binlog ends there or later.
    base: Option<usize>,
    /// Without `previous`, the earliest such entry: a merged point can span several base copies.
    first_base: Option<usize>,
}

struct Entry<'m> {
    manifest: &'m Manifest,
    point: &'m RestorePoint,
    /// Lacks the shards that cannot be restored.
    links: BTreeMap<ShardId, Link>,
    /// The earliest time for which the point can be restored; `None` if it cannot.
    since_ms: Option<u64>,
}

/// The points that restore one shard: the first has the base copy.
pub struct ShardChain<'m> {
    /// The name of the manifest with the base copy.
    pub backup: &'m str,
    /// The points' parts, in order.
    pub parts: Vec<&'m ShardPoint>,
}

/// A usable restore point, with all that it needs.
pub struct PointPlan<'m> {
    /// The manifest that has the point.
    pub manifest: &'m Manifest,
    /// The point.
    pub point: &'m RestorePoint,
    /// The chain of each shard.
    pub shards: BTreeMap<ShardId, ShardChain<'m>>,
}

/// The restore points of a repository, oldest first.
pub struct Timeline<'m>(Vec<Entry<'m>>);

impl<'m> Timeline<'m> {
    /// Links the points of `manifests`, using only the files that are `intact`.
    pub fn new(
        manifests: impl IntoIterator<Item = &'m Manifest>,
        intact: impl Fn(&StoredFile) -> bool,
    ) -> Self {
        let points = manifests
            .into_iter()
            .flat_map(|m| m.points.iter().map(move |p| (m, p)));
        let mut points = Vec::from_iter(points);
        points.sort_by_cached_key(|(_, point)| point.position());
        let is_intact = |part: &ShardPoint| part.files().all(&intact);
        let mut bases = BTreeMap::<ShardId, Vec<(usize, &ShardPoint)>>::new();
        for (index, (_, point)) in points.iter().enumerate() {
            for (id, part) in point
                .shards
                .iter()
                .filter(|(_, p)| p.base.is_some() && is_intact(p))
            {
                bases.entry(*id).or_default().push((index, part));
            }
        }
        let mut ends = HashMap::<(ShardId, &str), usize>::new();
        let mut entries = Vec::new();
        for (index, &(manifest, point)) in points.iter().enumerate() {
            let mut links = BTreeMap::new();
            let mut since_ms = point.time_ms;
            for (id, part) in point.shards.iter().filter(|(_, part)| is_intact(part)) {
                let mut link = Link::default();
                if part.base.is_none() {
                    let near = bases.get(id).into_iter().flatten().rev();
                    let near = near.filter(|(at, _)| *at < index);
                    let fits = |base: &ShardPoint| {
                        includes(&base.to, &part.from) && includes(&part.gtids, &base.gtids)
                    };
                    let mut earlier = 0;
                    let near = near.take_while(|(at, _)| {
                        earlier += usize::from(points[*at].1.time_ms < point.time_ms);
                        earlier <= BASES_TRIED
                    });
                    let mut fitting = near.filter(|(_, base)| fits(base)).map(|(at, _)| *at);
                    link.base = fitting.next();
                    link.previous = ends.get(&(*id, part.from.as_str())).copied();
                    if link.previous.is_none() {
                        link.first_base = fitting.last().or(link.base);
                    }
                    match (link.previous, link.first_base) {
                        (None, None) => continue,
                        (None, Some(base)) => since_ms = since_ms.max(points[base].1.time_ms),
                        (Some(_), _) => {}
                    }
                }
                ends.insert((*id, &part.to), index);
                links.insert(*id, link);
            }
            let is_usable = links.len() == point.shards.len() && intact(&point.state);
            entries.push(Entry {
                manifest,
                point,
                links,
                since_ms: is_usable.then_some(since_ms.min(point.until_ms)),
            });
        }
        Timeline(entries)
    }

    /// Returns the usable points' indexes, each with the first time that it restores.
    fn usable(&self) -> impl DoubleEndedIterator<Item = (usize, u64)> {
        self.0
            .iter()
            .enumerate()
            .filter_map(|(n, entry)| Some((n, entry.since_ms?)))
    }

    /// Returns the manifests with a usable point, the most recent point first.
    pub(crate) fn usable_manifests(&self) -> impl Iterator<Item = &'m Manifest> {
        self.usable().rev().map(|(n, _)| self.0[n].manifest)
    }

    /// Returns the manifests whose last point is not usable.
    pub(crate) fn broken_manifests(&self) -> impl Iterator<Item = &'m Manifest> {
        let is_last = |e: &&Entry<'m>| e.manifest.points.last() == Some(e.point);
        self.0
            .iter()
            .filter(is_last)
            .filter(|e| e.since_ms.is_none())
            .map(|e| e.manifest)
    }

    /// Returns the recoverable windows, oldest first: their first and last times in Unix milliseconds.
    pub fn windows(&self) -> Vec<(u64, u64)> {
        let mut spans = Vec::from_iter(
            self.usable()
                .map(|(n, since)| (since, self.0[n].point.until_ms)),
        );
        spans.sort_unstable();
        spans.dedup_by(|next, window| {
            let is_joined = next.0 <= window.1 + WINDOW_GAP_MS;
            if is_joined {
                window.1 = window.1.max(next.1);
            }
            is_joined
        });
        spans
    }

    /// Returns the entries that restore a shard to entry `index` as of `at_ms`, the base copy last.
    fn chain(&self, index: usize, shard: ShardId, at_ms: u64) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(index), move |at| {
            let link = self.0[*at].links.get(&shard)?;
            let is_early = |base: &usize| *at != index || self.0[*base].point.time_ms <= at_ms;
            link.base
                .filter(is_early)
                .or(link.previous)
                .or(link.first_base)
        })
    }

    /// Returns the last entry at or before a time. Of a time that the clock has shown twice, the first
    /// occurrence counts: the second would add commits that the user may want to be rid of.
    fn entry_at(&self, at_ms: u64) -> Option<(usize, &Entry<'m>)> {
        let start = |entry: &Entry<'_>| entry.since_ms.unwrap_or(entry.point.time_ms);
        let last_among = |count: usize| {
            let entries = self.0.iter().enumerate().take(count);
            entries
                .filter(|(_, entry)| start(entry) <= at_ms)
                .max_by_key(|(_, entry)| start(entry))
        };
        let reached = self.0.iter().position(|entry| {
            !entry.manifest.is_backup()
                && at_ms <= entry.point.until_ms
                && entry.point.time_ms <= at_ms.saturating_add(WINDOW_GAP_MS)
        });
        reached
            .and_then(|n| last_among(n + 1))
            .filter(|(_, entry)| at_ms <= entry.point.until_ms + WINDOW_GAP_MS)
            .or_else(|| last_among(self.0.len()))
    }

    /// Chooses a restore point.
    ///
    /// # Errors
    /// The point does not exist or is not usable. The error names the nearest usable one.
    pub fn plan(&self, choice: &PointChoice) -> Result<PointPlan<'m>, BackupError> {
        let mut entries = self.0.iter().enumerate();
        let (found, at_ms, what) = match choice {
            PointChoice::Latest => (
                entries.next_back(),
                u64::MAX,
                "the last restore point".to_string(),
            ),
            PointChoice::Backup(name) => {
                let found =
                    entries.find(|(_, e)| e.manifest.is_backup() && e.manifest.name == *name);
                let missing = || {
                    BackupError::Refused(format!(
                        "there is no backup {name}; see shardctl backup list"
                    ))
                };
                let found = found.ok_or_else(missing)?;
                (Some(found), found.1.point.time_ms, name.clone())
            }
            PointChoice::Time(ms) => {
                let found = self.entry_at(*ms);
                let is_covered = self
                    .windows()
                    .iter()
                    .any(|(from, to)| (from..=to).contains(&ms));
                let is_lost = |(_, e): &(usize, &Entry<'_>)| {
                    e.since_ms.is_none() && *ms <= e.point.until_ms + WINDOW_GAP_MS
                };
                (
                    found.filter(|found| is_covered || is_lost(found)),
                    *ms,
                    UtcTimestamp(*ms).to_string(),
                )
            }
        };
        let nearest = self.describe_nearest(at_ms);
        let why = match found {
            Some((n, entry)) if entry.since_ms.is_some() => return Ok(self.plan_entry(n, at_ms)),
            Some(_) => format!(
                "{what} cannot be restored: a file is missing or damaged, or the archive has a gap"
            ),
            None if self.0.is_empty() => {
                return Err(BackupError::Refused("there is no backup".into()));
            }
            None => format!("{what} is outside the recoverable window"),
        };
        Err(BackupError::Refused(format!("{why}; {nearest}")))
    }

    fn plan_entry(&self, index: usize, at_ms: u64) -> PointPlan<'m> {
        let Entry {
            manifest, point, ..
        } = self.0[index];
        let chain = |id: &ShardId| {
            let mut entries = Vec::from_iter(self.chain(index, *id, at_ms).map(|at| &self.0[at]));
            entries.reverse();
            let backup = entries
                .first()
                .map_or(manifest, |base| base.manifest)
                .name
                .as_str();
            let parts = entries
                .iter()
                .filter_map(|entry| entry.point.shards.get(id))
                .collect();
            (*id, ShardChain { backup, parts })
        };
        PointPlan {
            manifest,
            point,
            shards: point.shards.keys().map(chain).collect(),
        }
    }

    /// Names the usable restore point that is nearest to a time.
    pub(crate) fn describe_nearest(&self, at_ms: u64) -> String {
        let times = self
            .usable()
            .map(|(n, since)| at_ms.clamp(since, self.0[n].point.until_ms));
        match times.min_by_key(|ms| ms.abs_diff(at_ms)) {
            Some(ms) => format!("the nearest usable restore point is {}", UtcTimestamp(ms)),
            None => "no restore point is usable".to_string(),
        }
    }
}

#[cfg(test)]
mod tests;
