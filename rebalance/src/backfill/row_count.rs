//! Measures the rows of a row move on a server.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::model::row_move_plan::{MoveSize, row_bytes};
use catalog::Catalog;
use shard::ServerConn;

/// Measures at most `limit` rows of `copy`, a quoted table name, that match the condition `rows`.
pub(crate) async fn measure(
    conn: &mut ServerConn,
    catalog: &Catalog,
    table: &MovingTable,
    copy: &str,
    rows: &str,
    limit: u64,
) -> Result<MoveSize, ReshardError> {
    let sql = format!(
        "SELECT COUNT(*), IFNULL(SUM(bytes), 0) \
         FROM (SELECT {} AS bytes FROM {copy} WHERE {rows} LIMIT {limit}) AS moving",
        row_bytes(catalog, table)
    );
    let result = conn.run(&sql).await?.text_rows()?;
    let number = |n: usize| result.first()?.get(n)?.parse::<u64>().ok();
    let (rows, bytes) = number(0)
        .zip(number(1))
        .ok_or(wire::Malformed("a row count"))?;
    Ok(MoveSize { rows, bytes })
}
