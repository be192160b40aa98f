//! Every column type is read and written as on one server.

use super::Pair;
use crate::query::corpus::Line;

/// Column types, each with sample values for column `v`.
const TYPES: [(&str, &[&str]); 30] = [
    ("TINYINT", &["0", "-128", "127", "NULL"]),
    ("TINYINT UNSIGNED", &["0", "255", "1"]),
    ("SMALLINT", &["-32768", "32767", "NULL"]),
    ("MEDIUMINT", &["-5", "8388607", "-8388608"]),
    ("INT", &["-2147483648", "2147483647", "42"]),
    ("INT UNSIGNED ZEROFILL", &["7", "4294967295"]),
    ("BIGINT", &["-9223372036854775808", "9223372036854775807"]),
    ("BIGINT UNSIGNED", &["18446744073709551615", "0"]),
    ("DECIMAL(10,3)", &["1.5", "-9999999.999", "NULL", "0"]),
    ("FLOAT", &["1.25", "-0.5", "1e10"]),
    ("DOUBLE", &["1.1", "-1e300", "NULL"]),
    ("BIT(12)", &["b'101'", "4095"]),
    ("DATE", &["'2026-02-28'", "'1000-01-01'", "NULL"]),
    ("DATETIME", &["'2026-02-28 23:59:59'", "NULL"]),
    ("DATETIME(6)", &["'2026-02-28 23:59:59.123456'"]),
    ("TIMESTAMP NULL", &["'2026-01-01 00:00:01'", "NULL"]),
    ("TIME(3)", &["'-838:59:59'", "'12:34:56.789'"]),
    ("YEAR", &["2026", "1901"]),
    ("CHAR(10)", &["'abc'", "'  pad'", "''", "NULL"]),
    (
        "VARCHAR(50) COLLATE utf8mb4_bin",
        &["'Ünïcödé 🙂'", "'it''s'", "'a\\\\b'"],
    ),
    ("BINARY(4)", &["x'00ff'", "'ab'"]),
    ("VARBINARY(20)", &["x'00ff00'", "''"]),
    ("TINYTEXT", &["'short'", "NULL"]),
    ("TEXT", &["'line\\nline'", "''"]),
    ("LONGTEXT", &["REPEAT('x', 100000)", "'y'"]),
    ("BLOB", &["x'deadbeef'", "NULL"]),
    ("ENUM('a','b','c')", &["'b'", "3", "NULL"]),
    ("SET('x','y','z')", &["'x,z'", "''"]),
    ("JSON", &["'{\"a\": [1, 2]}'", "'null'"]),
    ("UUID", &["'123e4567-e89b-12d3-a456-426655440000'", "NULL"]),
];

#[tokio::test]
async fn every_column_type_reads_and_writes_the_same() {
    let mut p = Pair::new("types").await;
    for (n, (kind, values)) in TYPES.iter().enumerate() {
        let t = format!("t{n}");
        p.same(&format!(
            "CREATE TABLE {t} (id INT NOT NULL PRIMARY KEY, v {kind}) COMMENT 'shard by hash(id)'"
        ))
        .await;
        for (i, v) in values.iter().enumerate() {
            p.same(&format!("INSERT INTO {t} (id, v) VALUES ({i}, {v})"))
                .await;
            p.read(&format!("SELECT * FROM {t} WHERE id = {i}")).await;
            p.same(&format!(
                "SELECT v, HEX(v), v IS NULL, LENGTH(v) FROM {t} WHERE id = {i}"
            ))
            .await;
            p.same(&format!(
                "SELECT COUNT(*), MIN(v), MAX(v) FROM {t} WHERE id = {i}"
            ))
            .await;
        }
        p.same(&format!(
            "UPDATE {t} SET v = {} WHERE id = 0",
            values[values.len() - 1]
        ))
        .await;
        // With undo triggers, replacing a row with an identical one counts twice.
        let mark = if values.len() == 1 {
            "differs on compensating: "
        } else {
            ""
        };
        p.same(&format!("{mark}REPLACE INTO {t} VALUES (0, {})", values[0]))
            .await;
        p.same(&format!("INSERT IGNORE INTO {t} VALUES (0, {})", values[0]))
            .await;
        p.same(&format!(
            "error 1062: INSERT INTO {t} VALUES (0, {})",
            values[0]
        ))
        .await;
        p.same(&format!("sorted: SELECT * FROM {t}")).await;
        for sql in [
            "SELECT v, id FROM @ ORDER BY v, id",
            "SELECT v, COUNT(*), MIN(id) FROM @ GROUP BY v ORDER BY v",
            "SELECT COUNT(DISTINCT v), MIN(v), MAX(v) FROM @",
        ] {
            for prepared in [false, true] {
                p.compare(&Line::parse(kind, &sql.replace('@', &t)), prepared)
                    .await;
            }
        }
        p.same(&format!("DELETE FROM {t} WHERE id IN (0)")).await;
        p.same(&format!("SELECT v FROM {t} WHERE id = 0")).await;
    }
    p.check(1000);
}
