//! What the engine needs from the code that processes rows.

use crate::{ChunkSize, KeyBound};
use shard::{ServerConn, ShardError};
use std::time::Duration;

/// A chunk that was processed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessedChunk {
    /// The key up to which rows are processed now; `None` if none is left.
    pub end: Option<KeyBound>,
    /// The number of its rows.
    pub rows: u64,
}

/// How the engine goes on after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChunkRecovery {
    /// Rows are locked: it tries ever smaller chunks, for at most this long.
    Shrink(Duration),
    /// It repeats the chunk a few times.
    Repeat,
    /// It returns the error. A job that tries again resumes from the checkpoint.
    Fail,
}

/// Processes the chunks of one part. A chunk must be safe to repeat.
#[expect(async_fn_in_trait, reason = "workers stay on one thread")]
pub trait ChunkWorker {
    /// The worker's error.
    type Error: From<ShardError>;
    /// The most rows that a chunk has on one shard.
    const ROWS_MAX: u32;

    /// Processes the chunk after `low`, or the first one. Finding its end may reduce `size`.
    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, Self::Error>;

    /// Returns a connection, outside of a transaction, to the shard that stores the checkpoint.
    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, Self::Error>;

    /// Classifies an error, and closes the connections that a further attempt could not use.
    fn recover(&mut self, error: &Self::Error) -> ChunkRecovery;

    /// Runs before each chunk, and repeatedly while the part waits; takes about `pause` if it has no work.
    async fn between_chunks(&mut self, pause: Duration) -> Result<(), Self::Error> {
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// True while the part must wait for a reason of its own.
    fn is_held(&self) -> bool {
        false
    }

    /// Returns what a worker that resumes after the latest chunk must know about the earlier ones; `None` if
    /// it must not skip them.
    fn findings(&self) -> Option<Vec<String>> {
        Some(Vec::new())
    }

    /// Takes over the findings of a checkpoint.
    fn restore(&mut self, _findings: Vec<String>) {}
}
