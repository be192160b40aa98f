//! Determines whether a shard applied an ALTER TABLE whose response was lost. Resending it cannot tell: names
//! would be swapped back, a partition added twice, or an invalid statement mistaken for applied.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::session::ExecError;
use catalog::{ShardId, ShardProgress, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use schema::show_create::without_auto_increment_counter;
use sql::ddl::AlterAction;

/// The checksum of a SHOW CREATE TABLE result, ignoring the AUTO_INCREMENT counter.
fn checksum(definition: &str) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    for word in without_auto_increment_counter(definition).split(' ') {
        sum.update(word.as_bytes());
    }
    sum.finalize()
}

impl DdlExecutor<'_> {
    /// Resolves the shards that an earlier attempt left in doubt, and records the table's checksum on the
    /// remaining shards for a later attempt.
    pub(crate) async fn resolve_in_doubt(
        &mut self,
        job: &mut ActiveJob,
        name: &TableName,
        actions: &[AlterAction],
    ) -> Result<(), ExecError> {
        let in_doubt = job.in_doubt();
        if let Some(&n) = in_doubt.first() {
            if actions
                .iter()
                .any(|a| matches!(a, AlterAction::ExchangePartition(_)))
            {
                return Err(self.exchange_in_doubt(job, n));
            }
            // The statement may still be running there.
            let shards: Vec<_> = in_doubt.iter().map(|n| job.shards[*n].0).collect();
            self.wait_until_unused(name, &shards).await?;
        }
        let remaining = job.shards.iter().filter(|(_, p)| *p != ShardProgress::Done);
        let read = async |(shard, _): &(ShardId, ShardProgress)| {
            Some((*shard, checksum(&self.definition_on(*shard, name).await?)))
        };
        let read = join_all(remaining.map(read));
        let now = self.cancellable(read).await?;
        let now: Vec<_> = now.into_iter().flatten().collect();
        for n in in_doubt {
            let shard = job.shards[n].0;
            let Some(before) = job.before.get(&shard) else {
                continue;
            };
            // A statement that leaves the definition unchanged is safe to repeat.
            let progress = match now.iter().find(|(s, _)| *s == shard) {
                Some((_, now)) if now == before => ShardProgress::Pending,
                Some(_) => ShardProgress::Done,
                None => return Err(self.partial_failure(job)),
            };
            self.record_progress(job, n, progress).await?;
        }
        job.before.extend(now);
        Ok(())
    }

    /// The error that refuses to repeat a swap on the job's shard at index `n`.
    pub(crate) fn exchange_in_doubt(&self, job: &ActiveJob, n: usize) -> ExecError {
        let shard = self
            .worker
            .catalog()
            .shard_name(job.shards[n].0)
            .to_string();
        let job = job.id.0;
        DdlError::ExchangeInDoubt { job, shard }.into()
    }
}
