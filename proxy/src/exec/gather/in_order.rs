//! The order in which the rows of several shards go into a copy. One without a primary key keeps them as they
//! come, so they must come in the order of that key: it decides ties, as it does on one server.

use crate::exec::streams::{ServerConns, Streams};
use crate::session::Stop;
use router::args::ParamRef;
use shard::RowStream;
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

type Key = SmallVec<[i128; 2]>;

/// A merge of streams that are sorted by some columns of whole numbers.
pub(super) struct InOrder<'k> {
    /// Their places in a row; none to take rows as they come.
    columns: &'k [usize],
    /// The current rows that were not taken yet, with their streams.
    heads: BinaryHeap<Reverse<(Key, usize)>>,
    /// Streams that must move on before a row can be chosen.
    taken: Vec<usize>,
}

impl<'k> InOrder<'k> {
    pub(super) fn new(columns: &'k [usize], streams: &Streams) -> Self {
        Self {
            columns,
            heads: BinaryHeap::new(),
            taken: (0..streams.len()).collect(),
        }
    }

    /// The stream whose current row is the next one; `None` when all are over.
    pub(super) async fn next(
        &mut self,
        streams: &mut Streams,
        conns: &mut impl ServerConns,
    ) -> Result<Option<usize>, Stop> {
        if self.columns.is_empty() {
            return streams.next_of_any(conns).await;
        }
        while let Some(n) = self.taken.pop() {
            if streams.next_of(n, conns).await? {
                let (shard, stream) = streams.get(n);
                let Some(key) = self.key(stream) else {
                    return Err(conns
                        .server_conn(shard)?
                        .broken("a key that is no number")
                        .into());
                };
                self.heads.push(Reverse((key, n)));
            }
        }
        let next = self.heads.pop().map(|Reverse((_, n))| n);
        self.taken.extend(next);
        Ok(next)
    }

    fn key(&self, stream: &RowStream) -> Option<Key> {
        let (columns, format) = (stream.columns(), RowFormat::Binary);
        let number = |n: &usize| {
            let cell = RowShape { columns, format }.cell(stream.row(), *n).ok()?;
            match ParamRef::of_cell(columns.get(*n)?, cell) {
                ParamRef::Int(number) => Some(number),
                _ => None,
            }
        };
        self.columns.iter().map(number).collect()
    }
}
