//! The session timestamp, through which all shards of a statement see the same time.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::{quote_name, quote_qualified};

impl ServerConn {
    /// Returns true if a TIMESTAMP in `columns` is ambiguous, that is, its string form means another instant
    /// in the connection's time zone. Checks only rows whose column `number` exceeds `above`.
    pub async fn has_ambiguous_timestamp(
        &mut self,
        table: &TableName,
        columns: &[&str],
        number: &str,
        above: u64,
    ) -> Result<bool, ShardError> {
        if columns.is_empty() {
            return Ok(false);
        }
        let differs = |c: String| format!("UNIX_TIMESTAMP({c}) <> UNIX_TIMESTAMP(CONCAT({c}))");
        let any = Vec::from_iter(columns.iter().map(|c| differs(quote_name(c)))).join(" OR ");
        let table = quote_qualified(&table.database, &table.table);
        let number = quote_name(number);
        let sql = format!("SELECT 1 FROM {table} WHERE {number} > {above} AND ({any}) LIMIT 1");
        Ok(!self.rows_of(&sql).await?.is_empty())
    }

    /// Returns the offset from UTC, in decimal seconds, of each local time in a time zone. Neither the zone's
    /// name nor the times may contain quotes or backslashes.
    pub async fn utc_offsets(
        &mut self,
        zone: &str,
        times: &[Box<[u8]>],
    ) -> Result<Vec<String>, ShardError> {
        let offset = |time: &[u8]| {
            let time = String::from_utf8_lossy(time);
            format!("TIMESTAMPDIFF(SECOND, CONVERT_TZ('{time}', '{zone}', '+00:00'), '{time}')")
        };
        let list = Vec::from_iter(times.iter().map(|time| offset(time))).join(", ");
        let rows = self.rows_of(&format!("SELECT {list} LIMIT 1")).await?;
        Ok(rows.into_iter().flatten().collect())
    }

    /// Returns the value of `timestamp` if it is fixed, or `DEFAULT` if two reads differ.
    pub async fn clock(&mut self) -> Result<String, ShardError> {
        let first = self.rows_of("SELECT @@timestamp LIMIT 1").await?;
        let stands = first == self.rows_of("SELECT @@timestamp LIMIT 1").await?;
        let set = first.into_iter().flatten().next().filter(|_| stands);
        Ok(set.unwrap_or_else(|| "DEFAULT".to_string()))
    }

    /// Plans fixing NOW() at `time` (Unix seconds), until a session next sets up the connection.
    pub fn plan_clock(&mut self, time: &str) {
        let sql = format!("SET timestamp = {time}");
        self.plan(Section::Request, &sql, Effect::Clock { is_set: true });
    }

    /// Plans resetting the timestamp to the value in the connection's settings.
    pub(crate) fn plan_running_clock(&mut self) {
        if self.clock_is_set() {
            let time = self.settings.get("timestamp").unwrap_or("DEFAULT");
            let sql = format!("SET timestamp = {time}");
            self.plan(Section::Session, &sql, Effect::Clock { is_set: false });
        }
    }
}
