//! Reads the result sets of several shards concurrently, row by row.

use crate::session::ExecError;
use catalog::ShardId;
use shard::{RowStream, ServerConn, StreamEnd};
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

/// Maximum size of a streamed row: the server's maximum packet size.
pub(crate) const ROW_BYTES_MAX: usize = 1 << 30;

/// Interval for checking instance health while waiting for rows.
const HEALTH_POLL: Duration = Duration::from_millis(500);

/// A source of the connections on which the results arrive.
pub(crate) trait ServerConns {
    /// Returns the connection to a shard.
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, ExecError>;
}

/// The row streams of several shards.
#[derive(Default)]
pub(crate) struct Streams {
    all: Vec<(ShardId, RowStream)>,
    /// Index of the stream that produced the last row.
    last: usize,
}

impl Streams {
    /// Adds a shard's stream.
    pub(crate) fn add(&mut self, shard: ShardId, stream: RowStream) {
        self.all.push((shard, stream));
    }

    /// Returns the number of streams.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns stream `index` and its shard.
    pub(crate) fn get(&self, index: usize) -> (ShardId, &RowStream) {
        let (shard, stream) = &self.all[index];
        (*shard, stream)
    }

    /// Returns the total warning count of the streams that have ended.
    pub(crate) fn warnings(&self) -> u32 {
        self.all.iter().map(|(_, s)| u32::from(s.warnings())).sum()
    }

    /// Reads the column definitions of stream `index`.
    pub(crate) async fn open(
        &mut self,
        index: usize,
        conns: &mut impl ServerConns,
    ) -> Result<(), ExecError> {
        let (shard, stream) = &mut self.all[index];
        stream.open(conns.server_conn(*shard)?).await?;
        match stream.end() {
            Some(_) => self.check_end(index, conns),
            None => Ok(()),
        }
    }

    /// Reads stream `index` to its end, discarding the rows.
    pub(crate) async fn drain(
        &mut self,
        index: usize,
        conns: &mut impl ServerConns,
    ) -> Result<(), ExecError> {
        let (shard, stream) = &mut self.all[index];
        let conn = conns.server_conn(*shard)?;
        while stream.next(conn).await? {}
        Ok(())
    }

    /// Advances a stream without waiting. Returns `None` if no row has arrived yet, `Some(false)` at the
    /// end.
    pub(crate) async fn try_next_of(
        &mut self,
        index: usize,
        conns: &mut impl ServerConns,
    ) -> Result<Option<bool>, ExecError> {
        let (shard, stream) = &mut self.all[index];
        let conn = conns.server_conn(*shard)?;
        match poll_fn(|cx| Poll::Ready(stream.poll_next(cx, conn))).await {
            Poll::Pending => Ok(None),
            Poll::Ready(Err(e)) => Err(e.into()),
            Poll::Ready(Ok(true)) => Ok(Some(true)),
            Poll::Ready(Ok(false)) => self.check_end(index, conns).map(|()| Some(false)),
        }
    }

    /// Advances stream `index`; returns false at its end. An ERR packet from the shard becomes the error.
    pub(crate) async fn next_of(
        &mut self,
        index: usize,
        conns: &mut impl ServerConns,
    ) -> Result<bool, ExecError> {
        let (shard, stream) = &mut self.all[index];
        let more = stream.next(conns.server_conn(*shard)?).await?;
        if !more {
            self.check_end(index, conns)?;
        }
        Ok(more)
    }

    /// Advances any stream that has a row and returns its index, or `None` when all have ended.
    pub(crate) async fn next_of_any(
        &mut self,
        conns: &mut impl ServerConns,
    ) -> Result<Option<usize>, ExecError> {
        // A row is nearly always ready, which avoids creating a timer.
        if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(self.poll_any(cx, conns))).await {
            return done;
        }
        loop {
            let next = poll_fn(|cx| self.poll_any(cx, conns));
            if let Ok(done) = tokio::time::timeout(HEALTH_POLL, next).await {
                return done;
            }
            for (shard, _) in self.all.iter().filter(|(_, s)| s.end().is_none()) {
                if let Some(down) = conns.server_conn(*shard)?.down() {
                    return Err(down.into());
                }
            }
        }
    }

    fn poll_any(
        &mut self,
        cx: &mut Context<'_>,
        conns: &mut impl ServerConns,
    ) -> Poll<Result<Option<usize>, ExecError>> {
        let count = self.all.len();
        let mut waits = false;
        for index in (self.last..count).chain(0..self.last) {
            let (shard, stream) = &mut self.all[index];
            if stream.end().is_some() {
                continue;
            }
            match stream.poll_next(cx, conns.server_conn(*shard)?)? {
                Poll::Ready(true) => {
                    self.last = index;
                    return Poll::Ready(Ok(Some(index)));
                }
                Poll::Ready(false) => self.check_end(index, conns)?,
                Poll::Pending => waits = true,
            }
        }
        if waits {
            Poll::Pending
        } else {
            Poll::Ready(Ok(None))
        }
    }

    /// Fails if stream `index` ended with an error or without a result set.
    fn check_end(&self, index: usize, conns: &mut impl ServerConns) -> Result<(), ExecError> {
        let (shard, stream) = &self.all[index];
        match stream.end() {
            Some(StreamEnd::Rows(_)) => Ok(()),
            Some(StreamEnd::Err(err)) => Err(ExecError::Server(err.clone())),
            _ => Err(conns
                .server_conn(*shard)?
                .broken("a SELECT without a result set")
                .into()),
        }
    }
}
