//! Runs the parts of a pass: throttle, chunk, checkpoint, and again.

use crate::checkpoint::{PartCheckpoint, sweep};
use crate::progress::Progress;
use crate::throttle::{Throttle, Turn};
use crate::{BulkPart, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, ClusterShards, KeyBound};
use catalog::replication::CopyProgress;
use catalog::reshard::ReshardLimits;
use catalog::{Change, JobId, ShardId, TableId};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::rc::Rc;
use std::time::{Duration, Instant};
use supervisor::Backoff;
use tokio::task::JoinSet;

/// Limit on the parts that run at once. Each may have a connection to every shard.
const PARTS_MAX: usize = 16;
/// Attempts of a chunk that fails for another reason than locks, and the pauses between them.
const ATTEMPTS_MAX: u32 = 4;
const REPEAT_PAUSE_MIN: Duration = Duration::from_millis(200);
const REPEAT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause before a locked row is tried again, or a worker is asked again whether it is held.
const BLOCKED_PAUSE: Duration = Duration::from_millis(100);
/// How often a job's progress is published.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The engine of one job or request. It belongs to the local runtime that has started it.
pub struct BulkEngine {
    shards: ClusterShards,
    throttle: Rc<Throttle>,
    progress: Rc<Progress>,
    /// Aborted on drop.
    background: JoinSet<()>,
}

/// Where a part continues.
enum Position {
    /// The checkpoint has not been read yet.
    Unknown,
    /// After this key, or at the first row.
    After(Option<KeyBound>),
    Complete,
}

/// A part in progress.
struct PartRun<'r, W> {
    engine: &'r BulkEngine,
    part: &'r BulkPart,
    worker: &'r mut W,
    position: Position,
    rows: u64,
    size: ChunkSize,
}

impl BulkEngine {
    /// Starts an engine with the default limits, whose throttle probes the `watched` shards.
    pub fn start(shards: ClusterShards, watched: Vec<ShardId>) -> Self {
        let throttle = Rc::new(Throttle::default());
        let mut background = JoinSet::new();
        let watcher = throttle.clone();
        let probed = shards.clone();
        background.spawn_local(async move { watcher.watch(probed, watched).await });
        Self {
            shards,
            throttle,
            progress: Rc::default(),
            background,
        }
    }

    /// Publishes the progress as that of `job`, if there is one, for as long as the engine exists.
    #[must_use]
    pub fn reporting_to(mut self, job: Option<JobId>) -> Self {
        if let Some(job) = job {
            let shards = self.shards.clone();
            let report = report(shards, job, self.progress.clone(), self.throttle.clone());
            self.background.spawn_local(report);
        }
        self
    }

    /// Replaces the limits. `rows_per_second` applies to each shard's backfill.
    pub fn set_limits(&self, limits: ReshardLimits) {
        self.throttle.limits.replace(limits);
    }

    /// Returns why the throttle holds chunks back for the servers' sake, if it does.
    pub fn overload(&self) -> Option<String> {
        self.throttle.overload()
    }

    /// For work that cannot be put off for long: waits while the servers are overloaded, but at most `limit`.
    pub async fn yield_to_load(&self, limit: Duration) {
        self.throttle.keep_probing();
        let mut pauses = Backoff::fixed(BLOCKED_PAUSE).within(limit);
        while self.throttle.overload().is_some() && pauses.wait().await {}
    }

    /// Returns the rows of a table that a pass has processed, including those before its checkpoints.
    pub fn rows(&self, pass: BulkPass, table: TableId) -> u64 {
        self.progress.rows(pass, table)
    }

    /// Returns the rows that this engine has processed, in all passes.
    pub fn processed_rows(&self) -> u64 {
        self.progress.processed_rows.get()
    }

    /// Runs parts in parallel, and returns the number of their rows. The first error stops all of them,
    /// possibly in the middle of a statement.
    pub async fn run<W: ChunkWorker>(&self, parts: &mut [(BulkPart, W)]) -> Result<u64, W::Error> {
        for (part, _) in parts.iter() {
            self.progress.add_part(part);
        }
        let each = stream::iter(parts).map(|(part, worker)| self.run_part(part, worker));
        let rows: Vec<u64> = each.buffer_unordered(PARTS_MAX).try_collect().await?;
        Ok(rows.iter().sum())
    }

    /// Includes a part that will run later in the progress and the time left.
    pub fn expect(&self, part: &BulkPart) {
        self.progress.add_part(part);
    }

    /// Runs one part from its checkpoint to its end, and returns the number of its rows.
    pub async fn run_part<W: ChunkWorker>(
        &self,
        part: &BulkPart,
        worker: &mut W,
    ) -> Result<u64, W::Error> {
        self.progress.add_part(part);
        let mut run = PartRun {
            engine: self,
            part,
            worker,
            position: Position::Unknown,
            rows: 0,
            size: ChunkSize::new(W::ROWS_MAX),
        };
        while !matches!(run.position, Position::Complete) {
            run.step_with_retries().await?;
            self.progress.set_rows(part, run.rows);
        }
        self.progress.complete(part);
        Ok(run.rows)
    }
}

impl<W: ChunkWorker> PartRun<'_, W> {
    async fn step_with_retries(&mut self) -> Result<(), W::Error> {
        let mut repeats =
            Backoff::doubling(REPEAT_PAUSE_MIN, REPEAT_PAUSE_MAX).attempts(ATTEMPTS_MAX);
        let mut blocked_for = Duration::ZERO;
        let mut pause = Duration::ZERO;
        loop {
            let permit = match self.position {
                Position::After(_) => {
                    Some(wait_for_turn(self.engine, self.part, self.worker, pause).await?)
                }
                _ => None,
            };
            let began = Instant::now();
            let Err(error) = self.step().await else {
                return Ok(());
            };
            drop(permit);
            pause = match self.worker.recover(&error) {
                ChunkRecovery::Shrink(timeout) => {
                    let is_single_row = self.size.rows() == 1;
                    let pause = if is_single_row {
                        BLOCKED_PAUSE
                    } else {
                        Duration::ZERO
                    };
                    blocked_for += began.elapsed() + pause;
                    if blocked_for >= timeout {
                        return Err(error);
                    }
                    self.size.halve();
                    pause
                }
                ChunkRecovery::Repeat => repeats.next_pause().ok_or(error)?,
                ChunkRecovery::Fail => return Err(error),
            };
            if matches!(self.position, Position::Unknown) {
                tokio::time::sleep(pause).await;
            }
        }
    }

    async fn step(&mut self) -> Result<(), W::Error> {
        match &self.position {
            Position::Unknown => self.resume().await,
            Position::After(low) => self.process(low.clone()).await,
            Position::Complete => Ok(()),
        }
    }

    async fn resume(&mut self) -> Result<(), W::Error> {
        let stored = match self.part.job {
            Some(job) => {
                let conn = self.worker.checkpoint_conn().await?;
                if self.part.id.pass >= BulkPass::IndexBuild {
                    sweep(conn, &self.engine.shards.catalog()).await?;
                }
                PartCheckpoint::load(conn, job, self.part.id).await?
            }
            None => None,
        };
        self.position = Position::After(None);
        if let Some(checkpoint) = stored {
            self.advance(checkpoint.end, checkpoint.rows);
            self.worker.restore(checkpoint.findings);
        }
        Ok(())
    }

    fn advance(&mut self, end: Option<KeyBound>, rows: u64) {
        self.position = end.map_or(Position::Complete, |end| Position::After(Some(end)));
        self.rows = rows;
    }

    async fn process(&mut self, low: Option<KeyBound>) -> Result<(), W::Error> {
        let throttle = &self.engine.throttle;
        self.size.limit_to(throttle.chunk_rows(W::ROWS_MAX));
        let began = Instant::now();
        let chunk = self.worker.process(low.as_ref(), &mut self.size).await?;
        self.size.adapt_to_time(began.elapsed());
        let rows = self.rows + chunk.rows;
        if let Some((job, findings)) = self.part.job.zip(self.worker.findings()) {
            let checkpoint = PartCheckpoint {
                end: chunk.end.clone(),
                rows,
                findings,
            };
            let conn = self.worker.checkpoint_conn().await?;
            checkpoint.save(conn, job, self.part.id).await?;
        }
        throttle.record_chunk(self.part, chunk.rows, began.elapsed());
        let processed = &self.engine.progress.processed_rows;
        processed.set(processed.get() + chunk.rows);
        self.advance(chunk.end, rows);
        Ok(())
    }
}

/// Waits for at least about `pause`, and until the part may process a chunk. The result is held meanwhile.
async fn wait_for_turn<'e, W: ChunkWorker>(
    engine: &'e BulkEngine,
    part: &BulkPart,
    worker: &mut W,
    mut pause: Duration,
) -> Result<Turn<'e>, W::Error> {
    loop {
        worker.between_chunks(pause).await?;
        pause = match engine.throttle.turn(part, engine.processed_rows()) {
            Turn::AskAgainAfter(pause) => pause,
            Turn::Now(_) if worker.is_held() => BLOCKED_PAUSE,
            Turn::Now(permit) => return Ok(Turn::Now(permit)),
        };
    }
}

/// Publishes a job's progress. Never returns.
async fn report(shards: ClusterShards, job: JobId, progress: Rc<Progress>, throttle: Rc<Throttle>) {
    let mut reported = String::new();
    let mut has_advanced = false;
    loop {
        let before = progress.processed_rows.get();
        let began = Instant::now();
        tokio::time::sleep(REPORT_INTERVAL).await;
        progress.estimate(&shards).await;
        let rows = progress.processed_rows.get() - before;
        let rows_per_second = (rows as f64 / began.elapsed().as_secs_f64()) as u64;
        let mut stage = progress.describe(rows_per_second).unwrap_or_default();
        stage.extend(throttle.overload().map(|why| format!("; waiting: {why}")));
        // Both changes are advisory.
        if rows > 0 && !std::mem::replace(&mut has_advanced, true) {
            // The error of an earlier attempt no longer holds the job up.
            let error = String::new();
            let _ = shards
                .meta
                .submit("", Change::ReportJobError { job, error }, None)
                .await;
        }
        if stage != reported {
            reported.clone_from(&stage);
            let progress = CopyProgress {
                stage,
                ..CopyProgress::default()
            };
            let change = Change::ReportProvisionProgress { job, progress };
            let _ = shards.meta.submit("", change, None).await;
        }
    }
}
