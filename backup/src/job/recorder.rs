//! Produces restore points. A backup and the archive differ only in how many shards need a base copy.

use super::context::{JobContext, REQUEST_TIMEOUT};
use super::cut::{self, ClusterCut};
use super::manifest_writer::{FileWriter, ManifestWriter};
use super::segment::BinlogTail;
use super::{base_copy, binlog_checks, physical_copy, postgres};
use crate::error::{BackupError, failed};
use crate::manifest::{BaseCopy, RestorePoint, ShardPoint, StoredFile};
use catalog::backup::BackupMethod;
use catalog::{Capability, Shard, ShardId, State};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use shard::GtidSet;
use std::collections::BTreeMap;
use txn::cut::PositionReader;

/// Number of shards that are copied at once.
const COPIES_MAX: usize = 4;
/// How often shards that joined during a copy are copied too.
const ROUNDS_MAX: u32 = 8;

/// How far a shard's binlog has been stored.
struct ShardTrack {
    at: GtidSet,
    /// A copy that no point has yet.
    base: Option<BaseCopy>,
    /// A reader that has got to `at`.
    tail: Option<BinlogTail>,
    /// The reader and the position for the point that is being recorded.
    next: Option<(BinlogTail, GtidSet)>,
}

impl ShardTrack {
    fn new(at: GtidSet, base: Option<BaseCopy>) -> Self {
        Self {
            at,
            base,
            tail: None,
            next: None,
        }
    }

    /// Returns false if a failover has lost some of what is stored.
    fn leads_to(&self, target: &GtidSet) -> bool {
        let base = self.base.as_ref();
        let copied: Option<GtidSet> = base.and_then(|base| base.position.as_ref()?.parse().ok());
        let mut stored = copied.iter().chain([&self.at]);
        stored.all(|stored| target.contains(stored))
    }
}

/// Records consecutive restore points. An error leaves it where it was, but keeps its base copies.
pub(super) struct Recorder<'c> {
    cx: &'c JobContext,
    method: BackupMethod,
    positions: PositionReader,
    tracks: BTreeMap<ShardId, ShardTrack>,
}

impl<'c> Recorder<'c> {
    pub(super) fn new(cx: &'c JobContext, method: BackupMethod) -> Self {
        let shared = cx.shared.clone();
        Self {
            cx,
            method,
            positions: PositionReader::new(
                shared.peers,
                shared.shards,
                shared.meta,
                shared.transactions,
            ),
            tracks: BTreeMap::new(),
        }
    }

    pub(super) async fn cut(&mut self) -> Result<ClusterCut, BackupError> {
        cut::take(self.cx, &mut self.positions).await
    }

    /// Continues after `point`, unless a failover has lost some of its transactions by the time of `cut`.
    pub(super) fn resume(&mut self, point: &RestorePoint, cut: &ClusterCut) -> bool {
        let track = |(id, part): (&ShardId, &ShardPoint)| {
            let at: GtidSet = part.to.parse().ok()?;
            let is_continued = cut.gtids.get(id).is_none_or(|now| now.contains(&at));
            is_continued.then(|| (*id, ShardTrack::new(at, None)))
        };
        let tracks: Option<_> = point.shards.iter().map(track).collect();
        self.tracks = tracks.unwrap_or_default();
        !self.tracks.is_empty()
    }

    /// Writes the files of the next restore point.
    pub(super) async fn record(
        &mut self,
        writer: &mut ManifestWriter<'_>,
    ) -> Result<RestorePoint, BackupError> {
        let cut = self.cut_after_base_copies(&writer.files).await?;
        if !writer.manifest.is_backup() {
            crate::postgres::check_archivable(&cut.catalog)?;
        }
        self.tracks.retain(|id, _| cut.gtids.contains_key(id));
        self.drop_forked_tracks(&cut)?;
        let cx = self.cx;
        let files = &writer.files;
        let cut = &cut;
        let parts = self.tracks.iter_mut().map(async |(id, track)| {
            let name = cut.catalog.shard_name(*id);
            let part = extend(cx, name, track, &cut.gtids[id], files).await;
            Ok::<_, BackupError>((
                *id,
                part.map_err(|error| error.on(&format!("shard {name}")))?,
            ))
        });
        let dumps = cut
            .snapshots
            .keys()
            .map(|shard| postgres::dump(cx, cut, *shard, files));
        let (logged, dumped) = tokio::try_join!(try_join_all(parts), try_join_all(dumps))?;
        let shards = BTreeMap::from_iter(logged.into_iter().chain(dumped));
        let state = match writer
            .manifest
            .points
            .last()
            .filter(|last| last.epoch == cut.catalog.epoch)
        {
            Some(last) => last.state.clone(),
            None => write_state(cx, cut, files).await?,
        };
        for track in self.tracks.values_mut() {
            track.base = None;
            if let Some((tail, at)) = track.next.take() {
                track.tail = Some(tail);
                track.at = at;
            }
        }
        Ok(RestorePoint {
            time_ms: cut.time_ms,
            until_ms: cut.time_ms,
            epoch: cut.catalog.epoch,
            state,
            shards,
        })
    }

    /// Fails if a shard needs a new base copy.
    fn drop_forked_tracks(&mut self, cut: &ClusterCut) -> Result<(), BackupError> {
        let mut forked = None;
        self.tracks.retain(|id, track| {
            let is_continued = track.leads_to(&cut.gtids[id]);
            forked = forked.or((!is_continued).then_some(*id));
            is_continued
        });
        let Some(id) = forked else {
            return Ok(());
        };
        let name = cut.catalog.shard_name(id);
        Err(failed(format!(
            "shard {name}: its new primary lacks transactions of the old one"
        )))
    }

    /// Copies the shards that have no track, and returns a later cut.
    async fn cut_after_base_copies(
        &mut self,
        files: &FileWriter<'_>,
    ) -> Result<ClusterCut, BackupError> {
        let cx = self.cx;
        for _ in 0..ROUNDS_MAX {
            let catalog = cx.shared.catalog();
            let new = Vec::from_iter(
                catalog
                    .shards
                    .values()
                    .filter(|s| s.has(Capability::Binlog) && !self.tracks.contains_key(&s.id)),
            );
            for shard in &new {
                let prepared =
                    tokio::time::timeout(2 * REQUEST_TIMEOUT, self.prepare(shard, &files.manifest));
                let prepared = prepared.await.map_err(failed).and_then(|result| result);
                prepared.map_err(|error| error.on(&format!("shard {}", shard.name)))?;
            }
            // The binlog of a new copy starts at this cut.
            let cut = self.cut().await?;
            if cut.gtids.keys().all(|id| self.tracks.contains_key(id)) {
                return Ok(cut);
            }
            cx.progress.begin("copying");
            let method = self.method;
            let new = new
                .iter()
                .filter_map(|s| cut.catalog.shards.get(&s.id).zip(cut.gtids.get(&s.id)));
            let copies = new.map(async |(shard, start)| {
                let base = base_copy::take(cx, shard, method, files)
                    .await
                    .map_err(|error| error.on(&format!("shard {}", shard.name)))?;
                Ok::<_, BackupError>((shard.id, ShardTrack::new(start.clone(), Some(base))))
            });
            let copied: Vec<_> = stream::iter(copies)
                .buffer_unordered(COPIES_MAX)
                .try_collect()
                .await?;
            self.tracks.extend(copied);
            cx.progress.begin("copying the binlogs");
        }
        Err(failed("shards keep joining the cluster"))
    }

    async fn prepare(&self, shard: &Shard, manifest: &str) -> Result<(), BackupError> {
        let mut primary = self.cx.shared.connect(shard, shard.primary()).await?;
        binlog_checks::check(&mut primary).await?;
        if self.method == BackupMethod::Physical {
            physical_copy::mark(self.cx, &mut primary, manifest).await?;
        }
        Ok(())
    }
}

/// Stores a shard's binlog up to `target`.
async fn extend(
    cx: &JobContext,
    name: &str,
    track: &mut ShardTrack,
    target: &GtidSet,
    files: &FileWriter<'_>,
) -> Result<ShardPoint, BackupError> {
    track.next = None;
    let mut binlog = Vec::new();
    if !track.at.contains(target) {
        // The server closes a connection that is not read for a while.
        let reused = match track.tail.take() {
            Some(tail) => copy_from(tail, &track.at, target, name, files).await.ok(),
            None => None,
        };
        let copied = match reused {
            Some(copied) => copied,
            None => {
                let tail = BinlogTail::open(cx, name, &track.at).await?;
                copy_from(tail, &track.at, target, name, files).await?
            }
        };
        binlog = copied.files;
        track.next = Some((copied.tail, copied.end));
    }
    let to = track.next.as_ref().map_or(&track.at, |(_, end)| end);
    Ok(ShardPoint {
        name: name.to_string(),
        gtids: target.to_string(),
        base: track.base.clone(),
        from: track.at.to_string(),
        to: to.to_string(),
        binlog,
    })
}

struct CopiedBinlog {
    tail: BinlogTail,
    end: GtidSet,
    files: Vec<StoredFile>,
}

async fn copy_from(
    mut tail: BinlogTail,
    from: &GtidSet,
    target: &GtidSet,
    shard: &str,
    files: &FileWriter<'_>,
) -> Result<CopiedBinlog, BackupError> {
    let mut end = from.clone();
    let files = tail.copy(&mut end, target, shard, files).await?;
    Ok(CopiedBinlog { tail, end, files })
}

/// Stores the cut's catalog, with the sequences as they are a moment later.
async fn write_state(
    cx: &JobContext,
    cut: &ClusterCut,
    files: &FileWriter<'_>,
) -> Result<StoredFile, BackupError> {
    let state = State {
        catalog: (*cut.catalog).clone(),
        ..cx.shared.meta.state().await?
    };
    let text = serde_json::to_vec(&state.without_proxies(cut.time_ms)).map_err(failed)?;
    files.write("metadata", "json", text).await
}
