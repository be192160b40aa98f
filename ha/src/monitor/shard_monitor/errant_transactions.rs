//! Saves errant transactions in the background, so that no probe waits for it.

use super::ShardMonitor;
use crate::monitor::errant_binlog::ErrantBinlog;
use catalog::Shard;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The pause after a failure. It grows by as much with each further one, up to the maximum.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(600);

/// The state of saving for one shard.
#[derive(Default)]
pub(super) struct Saving {
    /// At most one task, which ends with the monitor.
    task: JoinSet<(ErrantBinlog, Result<(), String>)>,
    failures: u32,
    retry_at: Option<Instant>,
}

impl ShardMonitor {
    /// Collects the result of the last attempt, or starts one for `unsaved`.
    pub(super) fn save_errant_transactions(
        &mut self,
        shard: &Shard,
        unsaved: Option<ErrantBinlog>,
    ) {
        if let Some(Ok((binlog, result))) = self.saving.task.try_join_next() {
            match result {
                // Only the primary that it was saved on is known to have it.
                Ok(()) if binlog.term != shard.term => {}
                Ok(()) => {
                    self.saving.failures = 0;
                    self.machine
                        .record_saved(binlog.replica.id, binlog.executed);
                }
                Err(why) => self.note_failure(&binlog.replica.name, &why),
            }
            return;
        }
        let is_paused = self.saving.retry_at.is_some_and(|at| Instant::now() < at);
        let Some(binlog) = unsaved.filter(|_| self.saving.task.is_empty() && !is_paused) else {
            return;
        };
        let handle = self.monitor.shards.shard_or_external(&shard.name);
        if let Some(handle) = handle.filter(|handle| handle.is_current(shard)) {
            self.saving.task.spawn_local(async move {
                let result = binlog.save(handle.privileged_login()).await;
                (binlog, result)
            });
        }
    }

    fn note_failure(&mut self, instance: &str, why: &str) {
        let what = format!("cannot save its errant transactions, so it is not rebuilt yet: {why}");
        tracing::warn!(instance, "{what}");
        if self.saving.failures == 0 {
            self.audit(instance, &what);
        }
        self.saving.failures += 1;
        let pause = (RETRY_MIN * self.saving.failures).min(RETRY_MAX);
        self.saving.retry_at = Some(Instant::now() + pause);
    }
}
