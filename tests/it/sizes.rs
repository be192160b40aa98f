//! Tools see the size of a whole table, not that of one shard's part.

use crate::cluster::database;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};

/// A page of InnoDB: all that a small table takes on one server.
const PAGE_BYTES: u64 = 16_384;

/// In an empty current database over two shards.
pub async fn are_added_up(c: &mut Conn) {
    let rows: Vec<String> = (1..=40).map(|id| format!("({id})")).collect();
    for (table, rule) in [("parts", "HASH (id)"), ("same", "REFERENCE")] {
        for sql in [
            format!("CREATE TABLE {table} (id INT PRIMARY KEY) SHARD BY {rule}"),
            format!("INSERT INTO {table} VALUES {}", rows.join(", ")),
            format!("ANALYZE TABLE {table}"),
        ] {
            c.query_drop(sql).await.unwrap();
        }
    }
    let sizes = |rows: &[Row], names: [&str; 2]| -> Vec<[u64; 2]> {
        rows.iter()
            .map(|row| names.map(|name| row.get(name).unwrap()))
            .collect()
    };
    let expected = [[40, 2 * PAGE_BYTES], [40, PAGE_BYTES]];
    let here = "FROM information_schema.tables WHERE table_schema = DATABASE()";
    for (sql, names) in [
        ("SHOW TABLE STATUS", ["Rows", "Data_length"]),
        (
            &format!("SELECT * {here} ORDER BY table_name"),
            ["TABLE_ROWS", "DATA_LENGTH"],
        ),
        (
            &format!("SELECT table_rows n, data_length + index_length b {here} ORDER BY b DESC"),
            ["n", "b"],
        ),
    ] {
        assert_eq!(
            sizes(&c.query(sql).await.unwrap(), names),
            expected,
            "{sql}"
        );
        assert_eq!(
            sizes(&c.exec(sql, ()).await.unwrap(), names),
            expected,
            "{sql}"
        );
    }
    let status: Row = c
        .exec_first("SHOW TABLE STATUS", ())
        .await
        .unwrap()
        .unwrap();
    assert!(matches!(
        status["Create_time"],
        Value::Date(2020.., 1..=12, ..)
    ));
    c.query_drop(format!("SET @n = (SELECT SUM(table_rows) {here})"))
        .await
        .unwrap();
    assert_eq!(c.query_first("SELECT @n").await.unwrap(), Some(80));
    // Columns are called the same, whether there is something to add up or not.
    let mut names = Vec::new();
    for table in ["parts", "same"] {
        let sql = format!("SELECT table_name, Table_Rows {here} AND table_name = ?");
        let row: Row = c.exec_first(sql, (table,)).await.unwrap().unwrap();
        assert_eq!(row.get(1), Some(40));
        names.push(Vec::from_iter(
            row.columns().iter().map(|c| c.name_str().into_owned()),
        ));
    }
    assert_eq!(names[0], names[1]);
}

#[tokio::test]
async fn sizes_of_shards_are_added_up() {
    are_added_up(&mut database().await.0).await;
}
