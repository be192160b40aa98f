//! Questions to a worker from other threads, which may not look at anything of it themselves.

use catalog::TableName;
use peers::call::epochs::{StatementBehind, WorkerBehind};
use peers::call::{Contender, DigestsAsked};
use stats::{DigestSums, PartitionKey, PartitionLoad};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Questions that may wait for a worker.
const WAITING_MAX: usize = 64;

/// A question, and where its answer goes.
pub(crate) enum Question {
    /// Who is behind an epoch?
    Behind(Epoch, oneshot::Sender<Behind>),
    /// Which statements may be part of a deadlock over several shards?
    Contenders(oneshot::Sender<Vec<Contender>>),
    /// What has been counted by digest?
    Digests(DigestsAsked, oneshot::Sender<DigestSums>),
    /// How much is each partition used?
    Partitions(oneshot::Sender<Vec<(PartitionKey, PartitionLoad)>>),
    /// The one with this number is to end; false if it has.
    GiveWay(u64, oneshot::Sender<bool>),
}

/// An epoch, and who is asked about.
pub(crate) struct Epoch {
    pub epoch: u64,
    /// Tables that statements are asked about.
    pub tables: Arc<[TableName]>,
    /// A session that does not count.
    pub except: Option<u32>,
}

/// Who is behind.
#[derive(Debug, Default)]
pub(crate) struct Behind {
    /// The worker itself.
    pub worker: Option<WorkerBehind>,
    pub statements: Vec<StatementBehind>,
}

/// The ends of a worker's channel.
pub(crate) fn channel() -> (mpsc::Sender<Question>, mpsc::Receiver<Question>) {
    mpsc::channel(WAITING_MAX)
}
