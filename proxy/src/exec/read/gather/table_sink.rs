//! The row sink that loads a temporary table, on one connection or on several at once.

use crate::exec::sink::{Flush, Row, RowSink};
use crate::session::ExecError;
use crate::session::multi_step::Steps;
use catalog::TableName;
use errors::{AvailabilityError, ReadError, SessionError};
use futures_util::future::join_all;
use shard::{Batch, ServerConn};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use wire::column::ResultColumn;
use wire::rows::RowsEnd;

const INEXACT: AvailabilityError = AvailabilityError::UnexpectedState {
    what: "a temporary table cannot store the rows exactly",
};

/// Makes a sink fail on a warning, or on values that it must not convert.
pub(in crate::exec) struct Conversion<'c> {
    pub accepts: &'c dyn Fn(&[ResultColumn]) -> bool,
    /// The number of rows stored so far.
    pub rows: Cell<u64>,
}

/// Inserts binary-protocol rows in batches, with one batch in flight per connection.
pub(in crate::exec) struct TableSink<'c> {
    targets: RefCell<Vec<(&'c mut ServerConn, Batch)>>,
    /// Why an operator's rows were not inserted.
    error: RefCell<Option<ExecError>>,
    steps: &'c Steps,
    /// Set if the table's types are not those of the rows.
    pub conversion: Option<&'c Conversion<'c>>,
    /// If set, the connections take turns to get this many rows, instead of each getting all.
    pub block_rows: Option<u64>,
    pushed_rows: Cell<u64>,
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
        Self {
            targets: RefCell::new(conns.into_iter().map(with_batch).collect()),
            error: RefCell::default(),
            steps,
            conversion: None,
            block_rows: None,
            pushed_rows: Cell::new(0),
        }
    }

    /// Inserts a row only on the connections at the positions in `targets`.
    pub(in crate::exec) async fn insert(
        &self,
        targets: Range<usize>,
        columns: &[ResultColumn],
        row: &[u8],
    ) -> Result<(), ExecError> {
        self.add(targets.clone(), columns, row)?;
        if self.targets.borrow()[targets]
            .iter()
            .any(|(_, batch)| batch.may_be_full())
        {
            self.send_full().await?;
        }
        Ok(())
    }

    /// Returns the positions of the connections that get the next row of an operator.
    fn next_targets(&self) -> Range<usize> {
        let count = self.targets.borrow().len();
        let Some(block_rows) = self.block_rows else {
            return 0..count;
        };
        let block = self.pushed_rows.replace(self.pushed_rows.get() + 1) / block_rows;
        let target = (block % count as u64) as usize;
        target..target + 1
    }

    fn add(
        &self,
        targets: Range<usize>,
        columns: &[ResultColumn],
        row: &[u8],
    ) -> Result<(), ExecError> {
        for (_, batch) in &mut self.targets.borrow_mut()[targets] {
            if batch.add(columns, row).is_err() {
                let what = "a row to copy does not match its column definitions";
                return Err(AvailabilityError::UnexpectedState { what }.into());
            }
            if let Some(why) = batch.inexact() {
                return Err(ReadError::InexactJson { why }.into());
            }
        }
        Ok(())
    }

    async fn send_full(&self) -> Result<(), ExecError> {
        self.steps.check()?;
        let mut targets = self.targets.take();
        let sending = targets.iter_mut().map(|(conn, batch)| async {
            if batch.is_full_for(conn).await? {
                self.confirm(conn, batch).await?;
                batch.send(conn).await?;
            }
            Ok(())
        });
        let sent = join_all(sending).await;
        self.targets.replace(targets);
        sent.into_iter().collect()
    }

    /// Waits for the batch in flight.
    async fn confirm(&self, conn: &mut ServerConn, batch: &mut Batch) -> Result<(), ExecError> {
        if let Some((ok, conversion)) = batch.finish(conn).await?.zip(self.conversion) {
            conversion.rows.update(|rows| rows + ok.affected_rows);
            if ok.warnings > 0 {
                return Err(INEXACT.into());
            }
        }
        Ok(())
    }

    /// Inserts the remaining rows if their producer's `result` is a success, and returns that result. Even
    /// after an error, no response stays pending.
    pub(in crate::exec) async fn finish<T, E: From<ExecError>>(
        self,
        result: Result<T, E>,
    ) -> Result<T, E> {
        let result = result.and_then(|done| self.error.take().map_or(Ok(done), |e| Err(e.into())));
        let mut targets = self.targets.take();
        let finishing = targets.iter_mut().map(|(conn, batch)| async {
            let sent = match self.confirm(conn, batch).await {
                Ok(()) if result.is_ok() => batch.send(conn).await.map_err(ExecError::from),
                confirmed => confirmed,
            };
            let finished = self.confirm(conn, batch).await;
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

/// The operator must run in the binary protocol.
impl<Io> RowSink<Io> for TableSink<'_> {
    fn begin(&self, _io: &mut Io, columns: &[ResultColumn], _status: u16) {
        if self
            .conversion
            .is_some_and(|conversion| !(conversion.accepts)(columns))
        {
            self.error.replace(Some(INEXACT.into()));
        }
        self.targets
            .borrow_mut()
            .iter_mut()
            .for_each(|(_, batch)| batch.clear());
        self.pushed_rows.set(0);
    }

    fn push(&self, _io: &mut Io, row: Row<'_>) {
        if self.error.borrow().is_none() {
            self.error
                .replace(self.add(self.next_targets(), row.columns, row.bytes).err());
        }
    }

    fn end(&self, _io: &mut Io, end: RowsEnd) {
        if self.conversion.is_some() && end.warnings > 0 {
            self.error.replace(Some(INEXACT.into()));
        }
    }

    fn has_enough(&self) -> bool {
        self.error.borrow().is_some()
    }

    fn take_error(&self) -> Option<ExecError> {
        self.error.take()
    }

    fn is_full(&self, _io: &Io) -> bool {
        self.targets.borrow().iter().any(|(_, b)| b.may_be_full())
    }

    fn flush<'a>(&'a self, _io: &'a mut Io) -> Option<Flush<'a>> {
        Some(Box::pin(async {
            if self.error.borrow().is_none() {
                // This error stays if the flush is dropped, which loses its rows.
                self.error.replace(Some(SessionError::Interrupted.into()));
                self.error.replace(self.send_full().await.err());
            }
            Ok(())
        }))
    }
}
