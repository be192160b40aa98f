//! Sharding key values: a stored key always matches the value that routed its row, and every representation
//! of a value finds the same rows as on a single server.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{connect, database, error_of, plain, shared, xa_database};
use mysql_async::prelude::Queryable;

/// Protocol type codes of parameters.
const TINY: u8 = 1;
const FLOAT: u8 = 4;
const DOUBLE: u8 = 5;
const LONGLONG: u8 = 8;
const DATE: u8 = 10;
const DATETIME: u8 = 12;
const NEWDECIMAL: u8 = 246;
const BLOB: u8 = 252;
const VAR_STRING: u8 = 253;

/// Key types with sample values, some of which are equal only when compared as numbers.
const KEYS: [(&str, &[&str]); 11] = [
    ("INT", &["5", "-5", "0", "20260105", "6"]),
    (
        "BIGINT UNSIGNED",
        &["5", "0", "20260105", "9007199254740993", "9007199254740992"],
    ),
    ("DECIMAL(10,2)", &["5.00", "-5.00", "0.50", "0.00", "5.50"]),
    (
        "DECIMAL(30,20)",
        &[
            "5",
            "5.00000000000000000001",
            "0.5",
            "0.50000000000000000001",
            "-5",
        ],
    ),
    ("DATE", &["2026-01-05", "2026-01-06", "2005-05-05"]),
    (
        "DATETIME",
        &[
            "2026-01-05 00:00:00",
            "2026-01-05 01:02:03",
            "2026-01-06 00:00:00",
        ],
    ),
    (
        "VARCHAR(30) COLLATE utf8mb4_bin",
        &[
            "5",
            "05",
            "5.0",
            "5.00",
            " 5",
            "5x",
            "-5",
            "0.5",
            "abc",
            "ABC",
            "é",
            "2026-01-05",
            "0",
        ],
    ),
    (
        "VARCHAR(30) COLLATE utf8mb4_general_ci",
        &[
            "5", "05", "5.0", "5.00", "+5", "5e0", "-5", ".5", "abc", "", "20260105",
        ],
    ),
    (
        "VARBINARY(30)",
        &["5", "05", "5.0", "abc", "ABC", "x'c3a9'", "0"],
    ),
    (
        "BINARY(7)",
        &["5", "05", "5.0", "abc", "ABC", "x'c3a9'", "0"],
    ),
    (
        "UUID",
        &[
            "6a1f9d1c-8f53-11ee-b9d1-0242ac120002",
            "6A1F9D1C-8F53-41EE-B9D1-0242AC120003",
            "6a1f9d1c8f5371eeb9d10242ac120004",
            "00000000-0000-0000-0000-000000000000",
        ],
    ),
];

/// Returns the test parameters as (type code, encoded value, description).
fn parameters() -> Vec<(u8, Vec<u8>, String)> {
    let mut out = Vec::new();
    for text in [
        "5",
        "5.0",
        "5.00",
        "05",
        "-5",
        "0.5",
        ".5",
        "0",
        "abc",
        "ABC",
        "x'c3a9'",
        "2026-01-05",
        "2026-1-5",
        "2026-01-05 1:2:3",
        "20260105",
        "9007199254740993",
        "5.00000000000000000001",
        "",
        "6A1F9D1C-8f53-11ee-b9d1-0242ac120002",
        "6a1f9d1c8f5341eeb9d10242ac120003",
        "{6a1f9d1c-8f53-41ee-b9d1-0242ac120003}",
        "5\0\0\0\0\0\0",
    ] {
        let mut bytes = vec![text.len() as u8];
        bytes.extend_from_slice(text.as_bytes());
        let digits = text
            .bytes()
            .all(|b| b.is_ascii_digit() || b == b'.' || b == b'-');
        if digits && !text.is_empty() && !text.contains("-0") && !text.contains("-1-") {
            out.push((NEWDECIMAL, bytes.clone(), format!("DECIMAL {text}")));
        }
        out.push((VAR_STRING, bytes.clone(), format!("text {text:?}")));
        out.push((BLOB, bytes, format!("bytes {text:?}")));
    }
    for n in [5i64, -5, 0, 20_260_105] {
        out.push((LONGLONG, n.to_le_bytes().to_vec(), format!("BIGINT {n}")));
        out.push((
            DOUBLE,
            (n as f64).to_le_bytes().to_vec(),
            format!("DOUBLE {n}"),
        ));
        out.push((
            FLOAT,
            (n as f32).to_le_bytes().to_vec(),
            format!("FLOAT {n}"),
        ));
    }
    out.push((
        DOUBLE,
        0.5f64.to_le_bytes().to_vec(),
        "DOUBLE 0.5".to_string(),
    ));
    out.push((TINY, vec![5], "TINY 5".to_string()));
    out.push((DATE, vec![4, 0xea, 7, 1, 5], "DATE 2026-01-05".to_string()));
    out.push((
        DATETIME,
        vec![7, 0xea, 7, 1, 5, 1, 2, 3],
        "DATETIME 2026-01-05 01:02:03".to_string(),
    ));
    out
}

/// The sorted raw rows, or the error code.
type Response = Result<Vec<Vec<u8>>, u16>;

fn is_end(packet: &[u8]) -> bool {
    packet[0] == 0xfe && packet.len() < 9
}

fn read_response(raw: &mut Raw) -> Response {
    let first = raw.read().unwrap();
    match first[0] {
        0xff => return Err(u16::from_le_bytes([first[1], first[2]])),
        0 => return Ok(Vec::new()),
        _ => {}
    }
    while !is_end(&raw.read().unwrap()) {}
    let mut rows = Vec::new();
    loop {
        let row = raw.read().unwrap();
        match row[0] {
            0xff => return Err(u16::from_le_bytes([row[1], row[2]])),
            _ if is_end(&row) => break,
            _ => rows.push(row),
        }
    }
    rows.sort();
    Ok(rows)
}

fn query(raw: &mut Raw, sql: &str) -> Response {
    raw.send(0, &[b"\x03", sql.as_bytes()].concat());
    read_response(raw)
}

/// Prepares a statement with one parameter and returns its id.
fn prepare(raw: &mut Raw, sql: &str) -> [u8; 4] {
    raw.send(0, &[b"\x16", sql.as_bytes()].concat());
    let ok = raw.read().unwrap();
    assert_eq!(ok[0], 0, "{sql}");
    for part in [7, 5] {
        if u16::from_le_bytes([ok[part], ok[part + 1]]) > 0 {
            while !is_end(&raw.read().unwrap()) {}
        }
    }
    [ok[1], ok[2], ok[3], ok[4]]
}

fn execute(raw: &mut Raw, id: [u8; 4], kind: u8, value: &[u8]) -> Response {
    let head = [&[0x17][..], &id, &[0, 1, 0, 0, 0, 0, 1, kind, 0]].concat();
    raw.send(0, &[&head, value].concat());
    read_response(raw)
}

#[test]
fn parameters_of_every_type_match_the_same_rows_as_on_a_single_server() {
    let mut ours = Raw::log_in_at(shared().port);
    let mut theirs = Raw::log_in_at(plain().shard_port);
    let mut both = |sql: &str| {
        for raw in [&mut ours, &mut theirs] {
            query(raw, sql).unwrap_or_else(|code| panic!("{sql}: {code}"));
        }
    };
    both("CREATE DATABASE key_values");
    both("USE key_values");
    both("SET NAMES utf8mb4");
    for (n, (kind, values)) in KEYS.iter().enumerate() {
        for t in ["t", "s"] {
            both(&format!(
                "CREATE TABLE {t}{n} (k {kind} NOT NULL) COMMENT 'shard by hash(k)'"
            ));
        }
        for v in *values {
            let literal = if v.starts_with("x'") {
                v.to_string()
            } else {
                format!("'{v}'")
            };
            both(&format!("INSERT INTO t{n} VALUES ({literal})"));
        }
    }
    let mut found = 0;
    let mut stored = 0;
    for (n, (key, _)) in KEYS.iter().enumerate() {
        let select = format!("SELECT k FROM t{n} WHERE k = ?");
        let insert = format!("INSERT INTO s{n} VALUES (?)");
        let all = format!("SELECT k FROM s{n}");
        let ids =
            [&mut ours, &mut theirs].map(|raw| [prepare(raw, &select), prepare(raw, &insert)]);
        for (kind, value, name) in parameters() {
            let one = execute(&mut ours, ids[0][0], kind, &value);
            let other = execute(&mut theirs, ids[1][0], kind, &value);
            assert_eq!(one, other, "{key} = {name}");
            found += one.map_or(0, |rows| rows.len());
            let one = execute(&mut ours, ids[0][1], kind, &value);
            if one == Err(1235) {
                continue;
            }
            let other = execute(&mut theirs, ids[1][1], kind, &value);
            assert_eq!(one, other, "INSERT of {name} into {key}");
            stored += usize::from(one.is_ok());
            assert_eq!(
                query(&mut ours, &all),
                query(&mut theirs, &all),
                "{key}, {name}"
            );
        }
        // Each row must be on the shard that its stored key routes to.
        let by_key = format!(
            "SELECT COUNT(*) FROM s{n} a WHERE NOT EXISTS (SELECT 1 FROM s{n} b WHERE b.k = a.k)"
        );
        assert_eq!(
            query(&mut ours, &by_key),
            query(&mut theirs, &by_key),
            "{key}"
        );
    }
    assert!(
        found > 100 && stored > 150,
        "{found} found, {stored} stored"
    );
}

#[tokio::test]
async fn definitions_that_let_a_server_change_a_key_are_refused() {
    let (mut c, _db) = database().await;
    c.query_drop("CREATE TABLE city (id INT PRIMARY KEY) SHARD BY REFERENCE")
        .await
        .unwrap();
    c.query_drop("CREATE TABLE users (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    let child = |columns: &str, key: &str| {
        format!("CREATE TABLE x (n INT NOT NULL, k {columns}) SHARD BY HASH ({key})")
    };
    let refused = [
        (
            child("DATETIME DEFAULT NOW() ON UPDATE CURRENT_TIMESTAMP", "k"),
            "ON UPDATE",
        ),
        (child("INT AS (n + 1) STORED", "k"), "generated column"),
        (child("INT AS (n + 1) VIRTUAL", "n, k"), "generated column"),
        (
            child(
                "INT, FOREIGN KEY (k) REFERENCES city (id) ON UPDATE CASCADE",
                "k",
            ),
            "ON UPDATE CASCADE",
        ),
        (
            child(
                "INT, FOREIGN KEY (k) REFERENCES users (id) ON DELETE SET NULL",
                "k",
            ),
            "ON DELETE SET NULL",
        ),
        (
            child(
                "INT, FOREIGN KEY (k) REFERENCES users (id) ON DELETE CASCADE ON UPDATE SET NULL",
                "k",
            ),
            "ON UPDATE SET NULL",
        ),
    ];
    for (sql, part) in &refused {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 1235 && text.contains(part), "{sql}: {code} {text}");
    }
    let named = "CREATE SHARDING RULE FOR x HASH (k)";
    c.query_drop(named).await.unwrap();
    let sql = "CREATE TABLE x (k DATETIME DEFAULT NOW() ON UPDATE NOW(), n INT)";
    assert_eq!(error_of(&mut c, sql).await.0, 1235);
    c.query_drop("DROP SHARDING RULE FOR x").await.unwrap();
    let tables: Vec<String> = c.query("SHOW TABLES").await.unwrap();
    assert_eq!(tables, ["city", "users"]);

    let sql = child(
        "INT, FOREIGN KEY (k) REFERENCES users (id) ON UPDATE CASCADE ON DELETE CASCADE",
        "k",
    );
    c.query_drop(sql).await.unwrap();
    for (sql, part) in [
        (
            "ALTER TABLE x ADD FOREIGN KEY (k) REFERENCES city (id) ON DELETE RESTRICT ON UPDATE CASCADE",
            "CASCADE",
        ),
        (
            "ALTER TABLE x MODIFY k DATETIME ON UPDATE NOW()",
            "sharding key",
        ),
        (
            "CREATE TRIGGER g BEFORE UPDATE ON x FOR EACH ROW SET NEW.k = 7",
            "trigger g sets k",
        ),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 1235 && text.contains(part), "{sql}: {code} {text}");
    }
    c.query_drop("ALTER TABLE x ADD FOREIGN KEY (n) REFERENCES city (id) ON UPDATE CASCADE")
        .await
        .unwrap();
}

#[tokio::test]
async fn foreign_key_may_precede_its_parent_without_foreign_key_checks() {
    let (mut c, db) = database().await;
    let child = "CREATE TABLE a (id INT PRIMARY KEY, u INT, FOREIGN KEY (u) REFERENCES b (id))";
    assert_eq!(error_of(&mut c, child).await.0, 1146);
    c.query_drop("SET foreign_key_checks = 0").await.unwrap();
    c.query_drop(child).await.unwrap();
    let (code, text) = error_of(
        &mut c,
        "CREATE TABLE b (id INT PRIMARY KEY) SHARD BY HASH (id)",
    )
    .await;
    assert!(
        code == 1235 && text.contains(&format!("foreign key of {db}.a")),
        "{text}"
    );
    c.query_drop("CREATE TABLE b (id INT PRIMARY KEY)")
        .await
        .unwrap();
    c.query_drop("SET foreign_key_checks = 1").await.unwrap();
    assert_eq!(
        error_of(&mut c, "INSERT INTO a VALUES (1, 1)").await.0,
        1452
    );
    // A shard without the parent table would reject the CREATE, leaving an orphan table on the first shard.
    let sql = "CREATE TABLE s (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES b (id)) SHARD BY HASH (id)";
    let (code, text) = error_of(&mut c, sql).await;
    assert!(
        code == 1235 && text.contains("would cross shards"),
        "{text}"
    );
    let mut s1 = connect(shared().shard_port).await;
    let tables: Vec<String> = s1.query(format!("SHOW TABLES FROM {db}")).await.unwrap();
    assert_eq!(tables, ["a", "b"]);
}

/// Non-ASCII strings that are equal under the server's collation are placed on the same shard.
#[tokio::test]
async fn non_ascii_keys_work_under_case_insensitive_collations() {
    let (mut c, _db) = database().await;
    let mut one = connect(plain().shard_port).await;
    one.query_drop("CREATE DATABASE IF NOT EXISTS folded")
        .await
        .unwrap();
    one.query_drop("USE folded").await.unwrap();
    for collation in [
        "utf8mb4_general_ci",
        "utf8mb4_unicode_ci",
        "latin1_swedish_ci",
    ] {
        let charset = collation.split('_').next().unwrap();
        let table = |by: &str| {
            format!(
                "CREATE OR REPLACE TABLE t (k VARCHAR(20) CHARACTER SET {charset} COLLATE {collation} \
                 PRIMARY KEY, n INT) {by}"
            )
        };
        c.query_drop("DROP TABLE IF EXISTS t").await.unwrap();
        let by_hash = table("SHARD BY HASH (k)").replace("OR REPLACE ", "");
        c.query_drop(by_hash).await.unwrap();
        one.query_drop(table("")).await.unwrap();
        let names = [
            "é",
            "zoë",
            "Müller",
            "straße",
            "Ångström",
            "ÿ",
            "œuf",
            "señor",
            "naïve",
            "Œ",
            "ÆON",
            "þ",
        ];
        for (n, name) in names.into_iter().enumerate() {
            let sql = "INSERT INTO t VALUES (?, ?)";
            let [here, there] = [&mut c, &mut one].map(|c| c.exec_drop(sql, (name, n)));
            let here = here.await;
            let there = there.await;
            assert_eq!(here.is_ok(), there.is_ok(), "{collation} {name}: {here:?}");
        }
        let rows = "SELECT COUNT(*) FROM t";
        let count: Option<u8> = one.query_first(rows).await.unwrap();
        assert_eq!(c.query_first::<u8, _>(rows).await.unwrap(), count);
        for name in [
            "E", "É", "e ", "ZOE", "muller", "MÜLLER", "strasse", "STRAßE", "angstrom", "y", "Ÿ",
            "oeuf", "SEÑOR", "senor", "naive", "œ", "aeon", "æon", "th", "Þ", "ж", "e\u{301}",
            "日本",
        ] {
            let sql = format!("SELECT k, n FROM t WHERE k = '{name}'");
            // Comparing with a character that latin1 lacks is an error.
            let rows: Option<Vec<(String, u8)>> = c.query(&sql).await.ok();
            let expected: Option<Vec<(String, u8)>> = one.query(&sql).await.ok();
            assert_eq!(rows, expected, "{collation} {sql}");
        }
        // A lookup by a non-ASCII key is routed to one shard.
        let plan: Vec<(String, String)> = c
            .query("EXPLAIN SHARD SELECT n FROM t WHERE k = 'é'")
            .await
            .unwrap();
        assert!(plan.iter().any(|(_, v)| v == "s1" || v == "s2"), "{plan:?}");
        let sql = "INSERT INTO t VALUES ('E', 1) ON DUPLICATE KEY UPDATE n = 99";
        c.query_drop(sql).await.unwrap();
        let found = c
            .query_first::<u8, _>("SELECT n FROM t WHERE k = 'é'")
            .await;
        assert_eq!(found.unwrap(), Some(99), "{collation}");
    }
}

/// Both BETWEEN bounds determine the comparison type: with a numeric bound, 'x' is compared as a number.
#[tokio::test]
async fn between_with_mixed_types_matches_a_single_server() {
    let (mut c, _) = database().await;
    for sql in [
        "CREATE TABLE s (k VARCHAR(9), v INT) SHARD BY RANGE (k) (PARTITION a VALUES LESS THAN ('h') ON s1, \
         PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)",
        "INSERT INTO s VALUES ('a', 1), ('z', 2), ('5', 3)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let sql = "SELECT v FROM s WHERE k BETWEEN 'x' AND 0 ORDER BY v";
    let found: Vec<u8> = c.query(sql).await.unwrap();
    assert_eq!(found, [1, 2]);
    let sql = "SELECT v FROM s WHERE k BETWEEN ? AND 10 ORDER BY v";
    let found: Vec<u8> = c.exec(sql, ("x",)).await.unwrap();
    assert_eq!(found, [1, 2, 3]);
    c.query_drop("DELETE FROM s WHERE k BETWEEN 'x' AND 0")
        .await
        .unwrap();
    assert_eq!(c.affected_rows(), 2);
}

#[tokio::test]
async fn rows_are_not_routed_by_a_value_that_the_server_replaces() {
    // Mode `compensating` cannot write MyISAM tables on several shards.
    let (mut c, _db) = xa_database().await;
    let rows = |value: &dyn Fn(u32) -> String| {
        Vec::from_iter((1..30).map(|n| format!("({}, 1)", value(n)))).join(", ")
    };
    for (kind, default) in [("INT", "0"), ("CHAR(2)", "''"), ("BINARY(2)", "x'0000'")] {
        let create =
            format!("CREATE TABLE t (k {kind} NOT NULL, v INT) ENGINE = MyISAM SHARD BY HASH (k)");
        let insert = format!(
            "INSERT INTO t VALUES {}, (NULL, 2)",
            rows(&|n| format!("'{n}'"))
        );
        let sql = format!("{create}; {insert}");
        c.query_drop(sql).await.unwrap();
        let found = c
            .query::<u8, _>(format!("SELECT v FROM t WHERE k = {default}"))
            .await;
        assert_eq!(found.unwrap(), [2], "{kind}");
        c.query_drop("ALTER TABLE t ENGINE = InnoDB").await.unwrap();
        assert_eq!(error_of(&mut c, &insert).await.0, 1048, "{kind}");
        c.query_drop("DROP TABLE t").await.unwrap();
    }
    let sql = "CREATE TABLE u (k UUID NOT NULL) SHARD BY HASH (k); \
               CREATE TABLE s (k VARCHAR(200)) SHARD BY HASH (k)";
    c.query_drop(sql).await.unwrap();
    let uuid = |middle: &str| format!("INTO u VALUES ('00000001-0000-{middle}00-000000000000')");
    for valid in ["7000-01", "8000-00", "8000-81"] {
        let sql = format!("INSERT IGNORE {}", uuid(valid));
        c.query_drop(&sql).await.unwrap();
        assert_eq!(c.get_warnings(), 0, "{sql}");
    }
    for sql in [
        format!("INSERT IGNORE {}", uuid("8000-01")),
        format!("INSERT IGNORE {}", uuid("F000-80")),
        format!("INSERT INTO s VALUES (1.{})", "1".repeat(90)),
    ] {
        assert_eq!(error_of(&mut c, &sql).await.0, 1235, "{sql}");
    }
    let sql = format!("INSERT {}", uuid("8000-01"));
    assert_eq!(error_of(&mut c, &sql).await.0, 1292);
}
