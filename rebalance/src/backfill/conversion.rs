//! Converts the rows of a table that is rebuilt, on their source server. Simple changes of type take
//! INSERT ... SELECT. For all others the rows go into a temporary table, which ALTER TABLE then converts.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::model::row_conversion::RowConversion;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::restore_settings;
use shard::ServerConn;
use wire::reply::OkPacket;

/// Rows per statement while searching for the row that does not fit.
const SEARCH_ROWS: usize = 100;
/// Limit on the rows that are searched.
const SEARCHED_MAX: usize = 100_000;

/// Where converted rows go.
#[derive(Clone, Copy)]
enum Sink<'a> {
    /// The shadow table on the same server, by `REPLACE` or `INSERT`.
    Shadow(&'a str),
    /// The connection's temporary table.
    Scratch,
}

fn scratch() -> String {
    format!("{MOVE_DATABASE}.converted")
}

/// The rows of a serving table that match a condition.
#[derive(Clone, Copy)]
pub(crate) struct SourceRows<'a> {
    pub table: &'a MovingTable,
    pub conversion: &'a RowConversion,
    /// The current quoted name of the serving table.
    pub serving: &'a str,
    pub condition: &'a str,
}

impl SourceRows<'_> {
    /// Waits for the transactions that have changed the rows. This is a statement of its own: one that also
    /// writes would win deadlocks against the application's small transactions.
    pub(crate) async fn wait_for_commits(self, conn: &mut ServerConn) -> Result<(), ReshardError> {
        let counts = &self.conversion.counts;
        let serving = self.serving;
        let rows = self.condition;
        let sql = format!("SELECT {counts} FROM {serving} WHERE {rows} LOCK IN SHARE MODE");
        conn.run(&sql).await?;
        Ok(())
    }

    /// Writes the rows to the shadow table on the same server, with `REPLACE` or `INSERT` as `verb`. Returns
    /// their number, and true if they have replaced other rows.
    pub(crate) async fn write_locally(
        self,
        conn: &mut ServerConn,
        verb: &str,
    ) -> Result<(u64, bool), ReshardError> {
        let ok = self.convert(conn, Sink::Shadow(verb)).await?;
        // "Records: 5  Duplicates: 0  Warnings: 0", in the server's language.
        let info = String::from_utf8_lossy(&ok.info);
        let records = info
            .split(|c: char| !c.is_ascii_digit())
            .find_map(|n| n.parse().ok());
        let records = records.ok_or(wire::Malformed("a row count"))?;
        Ok((records, ok.affected_rows > records))
    }

    /// Returns a table expression with the rows as the shadow table would have them. It is valid until the
    /// next call on this connection.
    pub(crate) async fn converted(self, conn: &mut ServerConn) -> Result<String, ReshardError> {
        if self.conversion.keeps_text && self.conversion.is_local {
            return Ok(format!("({}) AS converted", self.select(self.condition)));
        }
        self.convert(conn, Sink::Scratch).await?;
        Ok(scratch())
    }

    fn select(self, condition: &str) -> String {
        let list = &self.conversion.select_list;
        let serving = self.serving;
        format!("SELECT {list} FROM {serving} WHERE {condition}")
    }

    /// Replaces the temporary table with one that has the converted rows.
    async fn fill_scratch(self, conn: &mut ServerConn, rows: &str) -> Result<(), ReshardError> {
        let scratch = scratch();
        let columns = &self.table.columns;
        let shadow = self.table.shadow_sql();
        let retyped = self.conversion.retyped.as_ref();
        let alter =
            |n: usize| retyped.map(|clauses| format!("ALTER TABLE {scratch} {}", clauses[n]));
        let steps = [
            // Servers never purge deleted rows of a temporary table.
            Some(format!("DROP TEMPORARY TABLE IF EXISTS {scratch}")),
            // The server may require a primary key.
            Some(format!(
                "CREATE TEMPORARY TABLE {scratch} (shardwright_row BIGINT AUTO_INCREMENT PRIMARY KEY) \
                 ENGINE = InnoDB SELECT {columns} FROM {shadow} LIMIT 0"
            )),
            alter(0),
            Some(format!(
                "INSERT INTO {scratch} ({columns}) {}",
                self.select(rows)
            )),
            alter(1),
        ];
        for sql in steps.iter().flatten() {
            conn.run(sql).await?;
        }
        Ok(())
    }

    async fn insert(
        self,
        conn: &mut ServerConn,
        into: Sink<'_>,
        rows: &str,
    ) -> Result<OkPacket, ReshardError> {
        let columns = &self.table.columns;
        let mut select = self.select(rows);
        if matches!(into, Sink::Scratch) || self.conversion.retyped.is_some() {
            self.fill_scratch(conn, rows).await?;
            select = format!("SELECT {columns} FROM {}", scratch());
        }
        let Sink::Shadow(verb) = into else {
            return Ok(OkPacket::default());
        };
        let sql = format!(
            "{verb} INTO {} ({columns}) {select}",
            self.table.shadow_sql()
        );
        Ok(conn.run(&sql).await?.ok.unwrap_or_default())
    }

    /// Writes the rows under the conversion's settings. A row that does not fit is a permanent error.
    async fn convert(
        self,
        conn: &mut ServerConn,
        into: Sink<'_>,
    ) -> Result<OkPacket, ReshardError> {
        let Some(settings) = &self.conversion.settings else {
            return self.insert(conn, into, self.condition).await;
        };
        let checks = if conn.version.contains("MariaDB") {
            ", check_constraint_checks = 1"
        } else {
            ""
        };
        conn.run(&format!("SET SESSION {settings}{checks}")).await?;
        let done = match self.insert(conn, into, self.condition).await {
            Err(e) if e.data_error.is_some() => self.find_unfit_row(conn, into).await.and(Err(e)),
            done => done,
        };
        restore_settings(conn).await?;
        done
    }

    /// Fails with the error and the key of the first row that does not fit. The row may be gone by now.
    async fn find_unfit_row(
        self,
        conn: &mut ServerConn,
        into: Sink<'_>,
    ) -> Result<(), ReshardError> {
        let key = &self.table.key;
        let serving = self.serving;
        let rows = self.condition;
        let list = key.select_list();
        let shown = key.shown_list();
        let sql =
            format!("SELECT {shown}, {list} FROM {serving} WHERE {rows} LIMIT {SEARCHED_MAX}");
        let found = conn.run(&sql).await?.text_rows()?;
        let found = found.iter().filter_map(|row| row.split_first());
        let found = found.map(|(shown, values)| (shown, key.condition_of(&key.literals(values))));
        for some in Vec::from_iter(found).chunks(SEARCH_ROWS) {
            let any = Vec::from_iter(some.iter().map(|(_, row)| row.as_str())).join(" OR ");
            if self.insert(conn, into, &any).await.is_ok() {
                continue;
            }
            for (shown, row) in some {
                let done = self.insert(conn, into, row).await;
                let row = format!("the row with the primary key ({shown})");
                done.map_err(|e| e.for_unfit_row(&self.table.name, &self.table.shadow, &row))?;
            }
        }
        Ok(())
    }
}
