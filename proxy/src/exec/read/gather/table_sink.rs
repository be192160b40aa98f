//! The row sink that loads a temporary table, on one connection or on several at once.

use crate::session::ExecError;
use crate::session::multi_step::Steps;
use catalog::TableName;
use errors::{AvailabilityError, ReadError};
use futures_util::future::join_all;
use shard::{Batch, RowStream, ServerConn, ShardError};

/// Inserts binary-protocol rows in batches, with one batch in flight per connection.
pub(in crate::exec) struct TableSink<'c> {
    targets: Vec<(&'c mut ServerConn, Batch)>,
    steps: &'c Steps,
}

impl<'c> TableSink<'c> {
    /// Creates a sink that inserts every row on each of `conns`. [`Self::finish`] must follow.
    pub(in crate::exec) fn new(
        conns: Vec<&'c mut ServerConn>,
        table: &TableName,
        columns: &[String],
        steps: &'c Steps,
    ) -> Self {
        let with_batch = |conn| (conn, Batch::new(table, columns));
        let targets = conns.into_iter().map(with_batch).collect();
        Self { targets, steps }
    }

    /// Inserts the current row of a stream.
    pub(in crate::exec) async fn copy_row(&mut self, rows: &RowStream) -> Result<(), ExecError> {
        for (_, batch) in &mut self.targets {
            if batch.add(rows.columns(), rows.row()).is_err() {
                let what = "a row to copy does not match its column definitions";
                return Err(AvailabilityError::UnexpectedState { what }.into());
            }
            if let Some(why) = batch.inexact() {
                return Err(ReadError::InexactJson { why }.into());
            }
        }
        if self.targets.iter().any(|(_, batch)| batch.may_be_full()) {
            self.send_full().await?;
        }
        Ok(())
    }

    async fn send_full(&mut self) -> Result<(), ExecError> {
        self.steps.check()?;
        let sending = self.targets.iter_mut().map(|(conn, batch)| async {
            if batch.is_full_for(conn).await? {
                batch.send(conn).await?;
            }
            Ok(())
        });
        join_all(sending).await.into_iter().collect()
    }

    /// Inserts the remaining rows if their producer's `result` is a success, and returns that result. Even
    /// after an error, no response stays pending.
    pub(in crate::exec) async fn finish<T, E: From<ShardError>>(
        mut self,
        result: Result<T, E>,
    ) -> Result<T, E> {
        let finishing = self.targets.iter_mut().map(|(conn, batch)| async {
            let sent = match result {
                Ok(_) => batch.send(conn).await,
                Err(_) => Ok(()),
            };
            let finished = batch.finish(conn).await;
            // A server holds megabytes for a prepared statement with this many parameters.
            batch.close(conn);
            sent.and(finished)
        });
        match join_all(finishing).await.into_iter().find_map(Result::err) {
            Some(error) => result.and(Err(error.into())),
            None => result,
        }
    }
}
