//! The fetch of a repartition: sends each row of a table to the temporary table on the shard of its key.

use super::connection::GatherConn;
use super::shard_query::ShardQuery;
use super::source::Sources;
use super::table_sink::TableSink;
use super::temp_tables::Budget;
use crate::exec::backend::collation_weights;
use crate::session::ExecError;
use crate::worker::Worker;
use catalog::{Catalog, SameName, ShardId, Sharding, TableName};
use errors::{AvailabilityError, ReadError};
use router::bind::args::ParamRef;
use router::bind::row_key::{UnroutableValue, key_of};
use router::plan::select::repartition::{Partitioning, RowDistribution};
use shard::RowStream;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::rc::Rc;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// The rows that wait for collation weights are routed together once they have this size, which keeps all
/// their weights in the cache.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// A row whose key, or that of an earlier row, needs collation weights from a server.
struct WaitingRow {
    columns: Rc<[ResultColumn]>,
    bytes: Vec<u8>,
}

/// Distributes the rows of one fetch.
pub(super) struct Partitioner<'a> {
    worker: &'a Worker,
    catalog: &'a Catalog,
    table: &'a TableName,
    shards: &'a [ShardId],
    distribution: &'a RowDistribution,
    budget: &'a mut Budget,
    /// The limit of [`Budget::partition_bytes`].
    bytes_max: u64,
    /// The positions of the key columns in a row.
    key: Vec<usize>,
    waiting: Vec<WaitingRow>,
    waiting_bytes: usize,
    /// The rows that each shard has received.
    received: Vec<u64>,
}

impl<'a> Partitioner<'a> {
    pub(super) fn new<'s: 'a>(
        sources: &Sources<'s>,
        catalog: &'a Catalog,
        partitioning: &'a Partitioning,
        table: &'a TableName,
        budget: &'a mut Budget,
    ) -> Self {
        let login = &sources.client.user;
        let user = catalog
            .users
            .get(&login.key)
            .filter(|_| login.is_catalog_user());
        let own_limit = user.and_then(|user| user.repartition_bytes_max);
        let shards = &partitioning.shards[..];
        budget.partition_bytes.resize(shards.len(), 0);
        Self {
            worker: sources.worker,
            catalog,
            table,
            shards,
            distribution: partitioning.of(table),
            budget,
            bytes_max: own_limit.unwrap_or(sources.worker.shared.pool.repartition_bytes_max.get()),
            key: Vec::new(),
            waiting: Vec::new(),
            waiting_bytes: 0,
            received: vec![0; shards.len()],
        }
    }

    /// Runs `query` on its shards in parallel and inserts the rows as they arrive, with one of `gathers` for
    /// each shard. Returns the warning count.
    pub(super) async fn copy(
        &mut self,
        sources: &mut Sources<'_>,
        gathers: &mut [GatherConn],
        query: ShardQuery<'_>,
    ) -> Result<u32, ExecError> {
        let statement = &sources.client.statement;
        let profiled = statement.profile.enter("fetch", query.select);
        let bytes_before = self.budget.partition_bytes.clone();
        let columns = gathers[0].loaded_columns(self.table).0.to_vec();
        if let RowDistribution::Moved(sharding) = self.distribution {
            let positions = sharding
                .key
                .iter()
                .map(|key| columns.iter().position(|name| name.is_name(&key.name)));
            let what = "a repartitioned row lacks its key";
            self.key = positions
                .collect::<Option<_>>()
                .ok_or(AvailabilityError::UnexpectedState { what })?;
        }
        let conns = gathers
            .iter_mut()
            .map(GatherConn::conn)
            .collect::<Result<_, _>>()?;
        let sink = TableSink::new(conns, self.table, &columns, &statement.steps);
        let mut copied = query
            .read(sources, async |source, rows| {
                self.add(source, rows, &sink).await
            })
            .await;
        if let Ok(warnings) = copied {
            copied = self.route_waiting(&sink).await.map(|()| warnings);
        }
        let warnings = sink.finish(copied).await;
        let mut total_bytes = 0;
        for (at, shard) in self.shards.iter().enumerate() {
            let bytes = (self.budget.partition_bytes[at] - bytes_before[at]) as usize;
            let partition = statement.profile.enter("partition", b"");
            statement
                .profile
                .leave(partition, &[*shard], self.received[at], bytes);
            total_bytes += bytes;
        }
        statement.profile.leave(
            profiled,
            query.shards,
            self.received.iter().sum(),
            total_bytes,
        );
        warnings
    }

    async fn add(
        &mut self,
        source: ShardId,
        rows: &RowStream,
        sink: &TableSink<'_>,
    ) -> Result<(), ExecError> {
        let columns = rows.columns();
        let row = rows.row();
        let targets = match self.distribution {
            RowDistribution::Local => self.position_of(source)?,
            RowDistribution::Replicated => 0..self.shards.len(),
            RowDistribution::Moved(sharding) => match self
                .waiting
                .is_empty()
                .then(|| self.shard_of(sharding, columns, row))
            {
                Some(Ok(shard)) => self.position_of(shard)?,
                // Later rows wait too: a table without a key must get them in their order.
                _ => return self.wait_for_weights(columns, row, sink).await,
            },
        };
        self.insert(targets, columns, row, sink).await
    }

    async fn wait_for_weights(
        &mut self,
        columns: &[ResultColumn],
        row: &[u8],
        sink: &TableSink<'_>,
    ) -> Result<(), ExecError> {
        let shared = self
            .waiting
            .last()
            .map(|last| &last.columns)
            .filter(|last| ***last == *columns);
        let columns = shared.cloned().unwrap_or_else(|| columns.into());
        self.waiting.push(WaitingRow {
            columns,
            bytes: row.to_vec(),
        });
        self.waiting_bytes += row.len();
        if self.waiting_bytes >= WAITING_BYTES_MAX {
            self.route_waiting(sink).await?;
        }
        Ok(())
    }

    async fn route_waiting(&mut self, sink: &TableSink<'_>) -> Result<(), ExecError> {
        let RowDistribution::Moved(sharding) = self.distribution else {
            return Ok(());
        };
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        let route_all = || {
            Vec::from_iter(
                waiting
                    .iter()
                    .map(|row| self.shard_of(sharding, &row.columns, &row.bytes)),
            )
        };
        let mut shards = route_all();
        if shards.iter().any(Result::is_err)
            && collation_weights::fetch_missing(self.worker, self.catalog, self.shards[0]).await
        {
            shards = route_all();
        }
        for (row, shard) in waiting.iter().zip(shards) {
            let shard = shard.map_err(|value| ReadError::RepartitionKey {
                table: self.table.to_string(),
                why: value.why.0,
            })?;
            self.insert(self.position_of(shard)?, &row.columns, &row.bytes, sink)
                .await?;
        }
        Ok(())
    }

    fn shard_of(
        &self,
        sharding: &Sharding,
        columns: &[ResultColumn],
        row: &[u8],
    ) -> Result<ShardId, UnroutableValue> {
        let shape = RowShape {
            columns,
            format: RowFormat::Binary,
        };
        let value = |part: usize| {
            let at = self.key[part];
            match (columns.get(at), shape.cell(row, at)) {
                (Some(column), Ok(cell)) => ParamRef::of_cell(column, cell),
                _ => ParamRef::Opaque,
            }
        };
        let key = key_of(sharding, &self.worker.text_keys, value)?;
        Ok(sharding.shard(&key).unwrap_or_else(|_| {
            // No row that stays has such a key, but the rows that move must still meet.
            let mut hasher = DefaultHasher::new();
            key.hash(&mut hasher);
            self.shards[(hasher.finish() % self.shards.len() as u64) as usize]
        }))
    }

    fn position_of(&self, shard: ShardId) -> Result<Range<usize>, ExecError> {
        let at = self.shards.iter().position(|own| *own == shard);
        let what = "a repartitioned row has no shard";
        Ok(at
            .map(|at| at..at + 1)
            .ok_or(AvailabilityError::UnexpectedState { what })?)
    }

    async fn insert(
        &mut self,
        targets: Range<usize>,
        columns: &[ResultColumn],
        row: &[u8],
        sink: &TableSink<'_>,
    ) -> Result<(), ExecError> {
        for at in targets.clone() {
            self.received[at] += 1;
            self.budget.partition_bytes[at] += row.len() as u64;
            if self.budget.partition_bytes[at] > self.bytes_max {
                let shard = self.catalog.shard_name(self.shards[at]).to_string();
                return Err(ReadError::RepartitionLimit {
                    max: self.bytes_max,
                    shard,
                }
                .into());
            }
        }
        sink.insert(targets, columns, row).await
    }
}
