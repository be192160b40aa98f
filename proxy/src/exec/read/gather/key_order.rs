//! Merges rows from several shards in primary key order. A temporary table without a key stores rows in
//! insertion order, and that order must break ties as the primary key does on a single server.

use crate::exec::backend::row_streams::{ServerConns, Streams};
use crate::session::ExecError;
use router::bind::args::ParamRef;
use shard::RowStream;
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use wire::resultset::RowFormat;

type Key = SmallVec<[i128; 2]>;

/// A k-way merge of streams that are sorted by integer columns.
pub(super) struct KeyOrderMerge<'k> {
    /// The indexes of the key columns; empty to take rows as they arrive.
    columns: &'k [usize],
    /// The key and stream index of each current row that has not been returned yet.
    heads: BinaryHeap<Reverse<(Key, usize)>>,
    /// Streams that must advance before the next row can be chosen.
    consumed: Vec<usize>,
}

impl<'k> KeyOrderMerge<'k> {
    pub(super) fn new(columns: &'k [usize], streams: &Streams) -> Self {
        Self {
            columns,
            heads: BinaryHeap::new(),
            consumed: (0..streams.len()).collect(),
        }
    }

    /// Returns the index of the stream whose current row is next, or `None` when all streams have ended.
    pub(super) async fn next(
        &mut self,
        streams: &mut Streams,
        conns: &mut impl ServerConns,
    ) -> Result<Option<usize>, ExecError> {
        if self.columns.is_empty() {
            return streams.next_of_any(conns).await;
        }
        while let Some(n) = self.consumed.pop() {
            if streams.next_of(n, conns).await? {
                let (shard, stream) = streams.get(n);
                let Some(key) = self.key(stream) else {
                    return Err(conns
                        .server_conn(shard)?
                        .broken("non-integer value in an integer key")
                        .into());
                };
                self.heads.push(Reverse((key, n)));
            }
        }
        let next = self.heads.pop().map(|Reverse((_, n))| n);
        self.consumed.extend(next);
        Ok(next)
    }

    fn key(&self, stream: &RowStream) -> Option<Key> {
        let number = |n: &usize| {
            let cell = stream.cell(RowFormat::Binary, *n).ok()?;
            match ParamRef::of_cell(stream.columns().get(*n)?, cell) {
                ParamRef::Int(number) => Some(number),
                _ => None,
            }
        };
        self.columns.iter().map(number).collect()
    }
}
