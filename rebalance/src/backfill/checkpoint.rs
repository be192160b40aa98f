//! Checkpoints of catch-up, stored on the source shards beside those of the bulk engine. Repeating work is
//! harmless but skipping it is not, so a position is saved only after all changes before it are copied.
//!
//! A checkpoint follows the changes that it covers in the source's binlog, so a replica that has the
//! checkpoint has those changes too.
//!
//! An external server is only read, so a shard of the job stores its checkpoints. They may then be ahead of a
//! new primary, which the repair after every change of primary makes up for.

use crate::ReshardError;
use crate::backfill::row_diff::Mismatch;
use crate::model::table_names::Layout;
use crate::server::connections::Servers;
use crate::server::primaries::Primaries;
use catalog::{JobId, ShardId, TableId};
use shard::{BinlogPosition, GtidSet, ResumePoint, ServerConn};
use sql::literal::quote_string;
use std::collections::BTreeSet;

/// The pseudo table id under which the binlog position is stored.
const LOG: TableId = TableId(0);
/// The pseudo table id of the marker that a shard commits with its part of a row move.
const ROWS_MOVED: TableId = TableId(u64::MAX);
/// The pseudo table id of the marker that a copied row may have displaced a verified one.
const COLLISION: TableId = TableId((1 << 62) + 1);
/// Separates the parts of a binlog checkpoint.
const SEPARATOR: &str = "\n";
/// A longer list of mismatches is not stored.
const LISTED_BYTES_MAX: usize = 1 << 18;

/// A server that rows are read from, and where its checkpoints are.
#[derive(Debug, Clone)]
pub(crate) struct CheckpointSource {
    /// The shard that stores the checkpoints.
    pub store: ShardId,
    /// The pseudo table id of the binlog position.
    log: TableId,
    /// The server whose binlog the positions refer to.
    server_id: String,
}

impl CheckpointSource {
    /// `primaries` are those of the job's affected shards, which are the same in both directions.
    pub(crate) fn of(servers: &Servers, primaries: &Primaries, source: ShardId) -> Self {
        let server_id = primaries.server_id(source).to_string();
        match primaries
            .shards()
            .find(|shard| !servers.is_external(*shard))
        {
            Some(store) if servers.is_external(source) => Self {
                store,
                // That shard may be a source too.
                log: TableId(ROWS_MOVED.0 - u64::from(source.0)),
                server_id,
            },
            _ => Self {
                store: source,
                log: LOG,
                server_id,
            },
        }
    }
}

/// Identifies the checkpoint of one job and direction. Connections lead to [`CheckpointSource::store`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Checkpoint {
    pub job: JobId,
    pub serving: Layout,
}

impl Checkpoint {
    fn direction(self) -> &'static str {
        match self.serving {
            Layout::Old => "there",
            Layout::New => "back",
        }
    }

    async fn read(
        self,
        conn: &mut ServerConn,
        table: TableId,
    ) -> Result<Option<(String, u64)>, ReshardError> {
        let sql = format!(
            "SELECT place, copied_rows FROM shardwright_sys.reshard \
             WHERE job = {} AND direction = '{}' AND table_id = {}",
            self.job.0,
            self.direction(),
            table.0
        );
        let result = conn.run(&sql).await?;
        let row = result.text_rows()?.into_iter().next();
        Ok(row.and_then(|mut r| {
            let rows = r.pop()?.parse().ok()?;
            Some((r.pop()?, rows))
        }))
    }

    async fn write(
        self,
        conn: &mut ServerConn,
        table: TableId,
        stored: &str,
        rows: u64,
    ) -> Result<(), ReshardError> {
        let sql = format!(
            "REPLACE INTO shardwright_sys.reshard (job, direction, table_id, place, copied_rows) \
             VALUES ({}, '{}', {}, {}, {rows})",
            self.job.0,
            self.direction(),
            table.0,
            quote_string(stored)
        );
        conn.run(&sql).await?;
        Ok(())
    }

    async fn delete(self, conn: &mut ServerConn, table: TableId) -> Result<(), ReshardError> {
        let job = self.job.0;
        let id = table.0;
        let sql =
            format!("DELETE FROM shardwright_sys.reshard WHERE job = {job} AND table_id = {id}");
        Ok(conn.run(&sql).await.map(drop)?)
    }

    /// Returns the point before which every change is copied, and true if the shadow tables need a repair
    /// because a shard has had another primary. Returns `None` if this server cannot resume.
    pub(crate) async fn resume_point(
        self,
        conn: &mut ServerConn,
        source: &CheckpointSource,
        primaries: &Primaries,
    ) -> Result<Option<(ResumePoint, bool)>, ReshardError> {
        let Some((stored, _)) = self.read(conn, source.log).await? else {
            return Ok(None);
        };
        let mut parts = stored.split(SEPARATOR);
        let [position, gtids, earlier] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let gtids = gtids.parse::<GtidSet>().ok().filter(|g| !g.is_empty());
        let needs_repair = !primaries.agree_with(earlier);
        // The position may be in another server's binlog, or in this one's before it was rebuilt.
        let position = position.split_once('/').and_then(|(server, stored)| {
            let is_valid = server == source.server_id && !(needs_repair && gtids.is_some());
            let (file, offset) = stored.rsplit_once(':').filter(|_| is_valid)?;
            Some(BinlogPosition::new(file, offset.parse().ok()?))
        });
        let can_resume = position.is_some() || gtids.is_some();
        Ok(can_resume.then_some((ResumePoint { position, gtids }, needs_repair)))
    }

    /// Returns the rows that were copied before the stored binlog position, and may differ from their shadow
    /// rows; `None` if they are not known.
    pub(crate) async fn mismatches(
        self,
        conn: &mut ServerConn,
        source: &CheckpointSource,
    ) -> Result<Option<BTreeSet<Mismatch>>, ReshardError> {
        Ok(match self.read(conn, source.log).await? {
            Some((stored, 1..)) => {
                let listed = stored.splitn(4, SEPARATOR).nth(3);
                listed.and_then(|listed| serde_json::from_str(listed).ok())
            }
            _ => Some(BTreeSet::new()),
        })
    }

    /// Stores the point in the source's binlog at which catch-up starts.
    pub(crate) async fn set_start_point(
        self,
        conn: &mut ServerConn,
        source: &CheckpointSource,
        point: &ResumePoint,
        primaries: &Primaries,
    ) -> Result<(), ReshardError> {
        self.set_resume_point(conn, source, point, Some(primaries), Some(BTreeSet::new()))
            .await
    }

    /// Stores a point in the source's binlog. `primaries` is `None` while the shadow tables need a repair,
    /// and `mismatches` if they are not known.
    pub(crate) async fn set_resume_point(
        self,
        conn: &mut ServerConn,
        source: &CheckpointSource,
        point: &ResumePoint,
        primaries: Option<&Primaries>,
        mismatches: Option<BTreeSet<Mismatch>>,
    ) -> Result<(), ReshardError> {
        let own = &source.server_id;
        let parts = [
            point.position.as_ref().map(|at| format!("{own}/{at}")),
            point.gtids.as_ref().map(GtidSet::to_string),
            primaries.map(Primaries::to_string),
        ];
        let mut stored = parts.map(Option::unwrap_or_default).join(SEPARATOR);
        let has_mismatches = mismatches.as_ref().is_none_or(|rows| !rows.is_empty());
        let listed = mismatches.and_then(|rows| serde_json::to_string(&rows).ok());
        if let Some(listed) = listed.filter(|text| has_mismatches && text.len() <= LISTED_BYTES_MAX)
        {
            stored = format!("{stored}{SEPARATOR}{listed}");
        }
        self.write(conn, source.log, &stored, has_mismatches.into())
            .await
    }

    /// Records that the checkpoints of the verification cannot be trusted.
    pub(crate) async fn mark_collision(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        self.write(conn, COLLISION, "", 0).await
    }

    pub(crate) async fn unmark_collision(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        self.delete(conn, COLLISION).await
    }

    pub(crate) async fn has_collision(self, conn: &mut ServerConn) -> Result<bool, ReshardError> {
        Ok(self.read(conn, COLLISION).await?.is_some())
    }

    /// Marks the shard as having done its part of a row move in this direction, and no longer in the other.
    pub(crate) async fn mark_rows_moved(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        self.unmark_rows_moved(conn).await?;
        self.write(conn, ROWS_MOVED, "", 0).await
    }

    /// Deletes the job's row move marker.
    pub(crate) async fn unmark_rows_moved(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        self.delete(conn, ROWS_MOVED).await
    }

    /// True if the shard has the marker of this direction. Waits for a transaction that is writing it.
    pub(crate) async fn has_moved_rows(self, conn: &mut ServerConn) -> Result<bool, ReshardError> {
        let job = self.job.0;
        let direction = self.direction();
        let id = ROWS_MOVED.0;
        let sql = format!(
            "SELECT 1 FROM shardwright_sys.reshard \
             WHERE job = {job} AND direction = '{direction}' AND table_id = {id} FOR UPDATE"
        );
        Ok(conn.run(&sql).await?.number().is_some())
    }

    /// Deletes the checkpoint, so that the shadow tables count as empty.
    pub(crate) async fn clear(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        let job = self.job.0;
        let direction = self.direction();
        let sql = format!(
            "DELETE FROM shardwright_sys.reshard WHERE job = {job} AND direction = '{direction}'"
        );
        conn.run(&sql).await?;
        Ok(())
    }
}
