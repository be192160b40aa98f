//! Reads a server's counters.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Returns a numeric status variable of the whole server.
pub async fn global_status(server: &mut Conn, name: &str) -> u64 {
    let sql = format!("SHOW GLOBAL STATUS LIKE '{name}'");
    let row: Option<(String, u64)> = server.query_first(sql).await.unwrap();
    row.unwrap().1
}
