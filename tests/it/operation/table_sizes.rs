//! Table statistics report the size of the whole table, not of one shard.

use crate::harness::cluster::database;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};

/// The InnoDB page size, which is all that a small table takes on one server.
const PAGE_BYTES: u64 = 16_384;

/// Checks that table sizes are summed over the shards. Requires an empty current database on two shards.
pub async fn check_sizes_are_summed(c: &mut Conn) {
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
    // Column names are the same whether or not sizes have to be summed.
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
async fn table_sizes_are_summed_over_shards() {
    check_sizes_are_summed(&mut database().await.0).await;
}
