//! Where a session's running statement is. Its worker writes this with plain stores, for the sampler to read.

use catalog::ShardId;
use stats::DigestId;
use stats::activity::SessionWait;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering::Relaxed};

const NO_SHARD: u32 = u32::MAX;
const SEVERAL_SHARDS: u32 = u32::MAX - 1;

/// The digest, wait and shard of a running statement, as far as the proxy knows them.
#[derive(Debug, Default)]
pub(crate) struct StatementPosition {
    digest: AtomicU64,
    wait: AtomicU8,
    shard: AtomicU32,
}

impl StatementPosition {
    pub(super) fn reset(&self) {
        self.digest.store(0, Relaxed);
        self.shard.store(NO_SHARD, Relaxed);
        self.set_wait(SessionWait::Proxy);
    }

    pub(crate) fn set_digest(&self, digest: DigestId) {
        self.digest.store(digest.0, Relaxed);
    }

    /// `Proxy` ends a wait. If the session has server threads, their samples then decide.
    pub(crate) fn set_wait(&self, wait: SessionWait) {
        self.wait.store(wait as u8, Relaxed);
    }

    pub(crate) fn add_shard(&self, shard: ShardId) {
        let is_only = [NO_SHARD, shard.0].contains(&self.shard.load(Relaxed));
        let value = if is_only { shard.0 } else { SEVERAL_SHARDS };
        self.shard.store(value, Relaxed);
    }

    pub(crate) fn digest(&self) -> Option<DigestId> {
        Some(DigestId(self.digest.load(Relaxed))).filter(|id| id.0 != 0)
    }

    pub(crate) fn wait(&self) -> SessionWait {
        SessionWait::ALL[usize::from(self.wait.load(Relaxed))]
    }

    /// The statement's shard, if it has used exactly one.
    pub(crate) fn shard(&self) -> Option<ShardId> {
        Some(ShardId(self.shard.load(Relaxed))).filter(|id| id.0 < SEVERAL_SHARDS)
    }
}
