//! The query of an INSERT ... SELECT, read in batches from a shard that the statement does not write. Its
//! response stays pending while the session writes a batch to the other shards.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::row_streams::ROW_BYTES_MAX;
use crate::exec::sink::{Row, RowSink};
use crate::exec::transaction::control;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::ShardId;
use shard::{RowStream, ServerConn, StreamEnd};

/// Savepoint before the first batch.
pub(super) const BEFORE_BATCHES: &str = "__shardwright_batches";
const BATCH_ROWS: usize = 10_000;

pub(super) struct InputStream {
    shard: ShardId,
    pub rows: RowStream,
}

impl InputStream {
    /// Sends the query of `run`. The caller must read it to its end, or the transaction is lost.
    pub(super) async fn open(
        session: &mut Session,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<Self, ExecError> {
        control::savepoint(&session.client, &mut session.branches, BEFORE_BATCHES).await?;
        let request = leased::request(session, run);
        let queued = leased::send(session, shard, &request, run.plan.flags, None).await?;
        queued.map_err(ExecError::Server)?;
        let conn = session.branches.held(shard)?.conn()?;
        conn.flush().await?;
        let rows = RowStream::new(conn, ROW_BYTES_MAX);
        Ok(Self { shard, rows })
    }

    /// Passes the next batch to `sink`. Without one, discards all remaining rows.
    pub(super) async fn read(
        &mut self,
        session: &mut Session,
        sink: Option<&dyn RowSink<()>>,
    ) -> ExecResult {
        let rows = &mut self.rows;
        let before = rows.bytes();
        let reading = async |conn: &mut ServerConn| {
            let mut count = 0;
            while count < BATCH_ROWS && rows.next_row(conn).await? {
                if let Some(sink) = sink {
                    sink.push(&mut (), Row::new(rows.columns(), rows.row()));
                    if sink.is_full(&())
                        && let Some(flush) = sink.flush(&mut ())
                    {
                        // The sink keeps its error for its owner.
                        flush.await.ok();
                    }
                    count += 1;
                }
            }
            Ok(())
        };
        session
            .branches
            .follow_lock_waits(&session.worker.lock_waits, session.client.info.id);
        if let Err(error) = leased::run_command(session, self.shard, reading).await {
            return Err(session.branches.abort_unless_server(error).await);
        }
        if let (Some(sink), Some(StreamEnd::Rows(end))) = (sink, rows.end()) {
            sink.end(&mut (), *end);
        }
        Ok(Outcome {
            bytes: rows.bytes() - before,
            ..Outcome::default()
        })
    }
}
