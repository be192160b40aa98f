//! How far a job is, kept on the shards that rows are read from: what is done twice does no harm, what is
//! left out would, so that a place is written down only after the rows before it.

use crate::Trouble;
use crate::key::Literal;
use crate::names::Copy;
use catalog::{JobId, TableId};
use shard::{LogPosition, ServerConn};
use sql::ident::quote_string;

/// Stands for the binary log among the tables.
const LOG: TableId = TableId(0);
/// Between the literals of a key.
const SEPARATOR: &str = "\n";

/// Up to where a table is copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Copied {
    /// Up to and with the row of this key.
    UpTo(Vec<Literal>),
    /// All of it.
    Whole,
}

/// What is written down of one job and direction on one shard.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub job: JobId,
    pub serving: Copy,
}

impl Place {
    fn direction(self) -> &'static str {
        match self.serving {
            Copy::Old => "there",
            Copy::New => "back",
        }
    }

    async fn read(
        self,
        conn: &mut ServerConn,
        table: TableId,
    ) -> Result<Option<(String, u64)>, Trouble> {
        let sql = format!(
            "SELECT place, copied_rows FROM shardwright_sys.reshard \
             WHERE job = {} AND direction = '{}' AND table_id = {}",
            self.job.0,
            self.direction(),
            table.0
        );
        let answer = conn.run(&sql).await?;
        let row = answer.text_rows()?.into_iter().next();
        Ok(row.and_then(|mut r| {
            let rows = r.pop()?.parse().ok()?;
            Some((r.pop()?, rows))
        }))
    }

    async fn write(
        self,
        conn: &mut ServerConn,
        table: TableId,
        (place, rows): (&str, u64),
    ) -> Result<(), Trouble> {
        let sql = format!(
            "REPLACE INTO shardwright_sys.reshard (job, direction, table_id, place, copied_rows) \
             VALUES ({}, '{}', {}, {}, {rows})",
            self.job.0,
            self.direction(),
            table.0,
            quote_string(place, false)
        );
        conn.run(&sql).await?;
        Ok(())
    }

    /// Up to where a table is copied from here, and how many rows that were.
    pub(crate) async fn copied(
        self,
        conn: &mut ServerConn,
        table: TableId,
    ) -> Result<Option<(Copied, u64)>, Trouble> {
        let found = self.read(conn, table).await?;
        Ok(found.map(|(place, rows)| match place.is_empty() {
            true => (Copied::Whole, rows),
            false => {
                let literals = place.split(SEPARATOR).map(str::to_string);
                (Copied::UpTo(literals.collect()), rows)
            }
        }))
    }

    pub(crate) async fn set_copied(
        self,
        conn: &mut ServerConn,
        table: TableId,
        (copied, rows): (&Copied, u64),
    ) -> Result<(), Trouble> {
        let place = match copied {
            Copied::UpTo(literals) => literals.join(SEPARATOR),
            Copied::Whole => String::new(),
        };
        self.write(conn, table, (&place, rows)).await
    }

    /// The place in the binary log before which every change is copied.
    pub(crate) async fn followed(
        self,
        conn: &mut ServerConn,
    ) -> Result<Option<LogPosition>, Trouble> {
        let Some((place, _)) = self.read(conn, LOG).await? else {
            return Ok(None);
        };
        // Another server may have taken the shard over: its log is another one.
        let own = conn.server_id().await?.to_string();
        Ok(place.split_once('/').and_then(|(server, place)| {
            let (file, offset) = place.rsplit_once(':').filter(|_| server == own)?;
            Some(LogPosition::new(file, offset.parse().ok()?))
        }))
    }

    /// True if rows that were copied before that place may differ from their copies.
    pub(crate) async fn had_doubts(self, conn: &mut ServerConn) -> Result<bool, Trouble> {
        let found = self.read(conn, LOG).await?;
        Ok(found.is_some_and(|(_, doubts)| doubts > 0))
    }

    pub(crate) async fn set_followed(
        self,
        conn: &mut ServerConn,
        position: &LogPosition,
        has_doubts: bool,
    ) -> Result<(), Trouble> {
        let place = format!("{}/{position}", conn.server_id().await?);
        self.write(conn, LOG, (&place, has_doubts.into())).await
    }

    /// Forgets everything of the direction: the next copies are empty.
    pub(crate) async fn forget(self, conn: &mut ServerConn) -> Result<(), Trouble> {
        let (job, direction) = (self.job.0, self.direction());
        let sql = format!(
            "DELETE FROM shardwright_sys.reshard WHERE job = {job} AND direction = '{direction}'"
        );
        conn.run(&sql).await?;
        Ok(())
    }
}
