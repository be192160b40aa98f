//! Whether a shard has done an ALTER TABLE whose answer was lost. Sending it again does not show that: names
//! would be exchanged back, a partition added twice, and a statement that never was valid taken for done.

use super::Change;
use super::progress::Running;
use crate::session::Stop;
use crate::session::waiting::unless_ended;
use catalog::{ShardId, ShardProgress, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use sql::ddl::AlterAction;

/// Of SHOW CREATE TABLE, without what rows change of it.
fn checksum(definition: &str) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    for word in definition
        .split(' ')
        .filter(|w| !w.starts_with("AUTO_INCREMENT="))
    {
        sum.update(word.as_bytes());
    }
    sum.finalize()
}

impl Change<'_> {
    /// Ends the doubts that an earlier run has left, and takes down what the table is on the shards that
    /// are to get the statement, for a later one.
    pub(super) async fn end_doubts(
        &mut self,
        job: &mut Running,
        name: &TableName,
        actions: &[AlterAction],
    ) -> Result<(), Stop> {
        let in_doubt = job.in_doubt();
        if let Some(&n) = in_doubt.first() {
            if actions
                .iter()
                .any(|a| matches!(a, AlterAction::ExchangePartition(_)))
            {
                return Err(self.exchange_in_doubt(job, n));
            }
            // The statement may still be at work there.
            let shards: Vec<_> = in_doubt.iter().map(|n| job.shards[*n].0).collect();
            self.wait_until_unused(name, &shards).await?;
        }
        let left = job.shards.iter().filter(|(_, p)| *p != ShardProgress::Done);
        let read = async |(shard, _): &(ShardId, ShardProgress)| {
            Some((*shard, checksum(&self.definition_on(*shard, name).await?)))
        };
        let read = join_all(left.map(read));
        let now = unless_ended(&self.worker, self.io, &self.client.info, read).await?;
        let now: Vec<_> = now.into_iter().flatten().collect();
        for n in in_doubt {
            let shard = job.shards[n].0;
            let Some(before) = job.before.get(&shard) else {
                continue;
            };
            // One that leaves the definition as it is does no harm a second time.
            let progress = match now.iter().find(|(s, _)| *s == shard) {
                Some((_, now)) if now == before => ShardProgress::Pending,
                Some(_) => ShardProgress::Done,
                None => return Err(self.half_done(job)),
            };
            self.note_progress(job, n, progress).await?;
        }
        job.before.extend(now);
        Ok(())
    }

    /// The refusal to exchange something again on shard number `n` of a job.
    pub(super) fn exchange_in_doubt(&self, job: &Running, n: usize) -> Stop {
        let shard = self
            .worker
            .catalog()
            .shard_name(job.shards[n].0)
            .to_string();
        let job = job.id.0;
        DdlError::ExchangeInDoubt { job, shard }.into()
    }
}
