//! Sharding keys as applications write them: TIMESTAMP columns, fractional seconds, quoted ids, UNHEX() and
//! times relative to NOW(). Results match a single server, and each statement uses only the shards it needs.

use super::compare::{Seen, see};
use crate::harness::cluster::{connect, plain, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// January 2026 and earlier is on s1, and so is everything from 01:00 UTC on the day that summer time ends.
const BY_TIME: &str = "/*!999990 SHARD BY RANGE (at) (\
    PARTITION p1 VALUES LESS THAN ('2026-02-01') ON s1, \
    PARTITION p2 VALUES LESS THAN ('2026-10-25 01:00:00') ON s2, \
    PARTITION p3 VALUES LESS THAN (MAXVALUE) ON s1) */";
const UUID: &str = "6ccd780c-baba-1026-9564-5b8c6560240";

/// A session on the proxy and one on a plain server.
pub struct Sessions {
    ours: Conn,
    theirs: Conn,
}

impl Sessions {
    /// Creates `database` on both sides and selects it.
    pub async fn between(ours: Conn, theirs: Conn, database: &str) -> Self {
        let mut both = Self { ours, theirs };
        both.run(&format!("CREATE DATABASE {database}; USE {database}"))
            .await;
        both
    }

    async fn new(database: &str) -> Self {
        let ours = connect(shared().port);
        let theirs = connect(plain().shard_port);
        Self::between(ours.await, theirs.await, database).await
    }

    /// Runs statements that must succeed.
    async fn run(&mut self, script: &str) {
        for sql in script.split("; ") {
            for c in [&mut self.ours, &mut self.theirs] {
                let done = c.query_drop(sql).await;
                done.unwrap_or_else(|e| panic!("{sql}: {e}"));
            }
        }
    }

    /// Compares the rows, the affected rows or the error of a statement; prepared if it has parameters.
    async fn same(&mut self, sql: &str, params: &[Value]) {
        let mut results = Vec::new();
        for c in [&mut self.ours, &mut self.theirs] {
            let given = Some(params.to_vec()).filter(|p| !p.is_empty());
            let given = given.map_or(Params::Empty, Params::Positional);
            results.push(match see(c, sql, !params.is_empty(), given, true).await {
                Seen::Success { rows, affected, .. } => Ok((rows, affected)),
                Seen::Error(code, ..) => Err(code),
            });
        }
        assert_eq!(results[0], results[1], "{sql} {params:?}");
    }

    /// Compares a statement, and asserts an item of its plan.
    async fn planned(&mut self, sql: &str, item: &str, expected: &str) {
        self.same(sql, &[]).await;
        let plan = self.ours.query(format!("EXPLAIN SHARD {sql}")).await;
        let plan: Vec<(String, String)> = plan.unwrap();
        let has = plan.iter().any(|(k, v)| k == item && v == expected);
        assert!(has, "{sql}: {plan:?}");
    }

    /// Asserts that the tables are equal, and that every row is on the shard to which its key routes.
    async fn check_placement(&mut self, table: &str) {
        self.run("SET time_zone = '+00:00'").await;
        self.same(&format!("SELECT * FROM {table}"), &[]).await;
        let keys = format!("SELECT DISTINCT CONCAT(at) FROM {table}");
        for key in self.theirs.query::<String, _>(keys).await.unwrap() {
            let sql = format!("SELECT * FROM {table} WHERE at = '{key}'");
            self.planned(&sql, "kind", "single shard").await;
        }
    }
}

/// `other_mode` is the SQL mode that inverts the servers' rounding of fractional seconds.
pub async fn check_fractional_seconds(both: &mut Sessions, other_mode: &str) {
    let mut id = 0;
    for (table, column) in [
        ("d0", "DATETIME"),
        ("d2", "DATETIME(2)"),
        ("t0", "TIMESTAMP"),
    ] {
        let columns = format!("id INT, at {column} NOT NULL, PRIMARY KEY (id, at)");
        both.run(&format!(
            "CREATE TABLE {table} ({columns}) {BY_TIME}; SET time_zone = '+00:00'"
        ))
        .await;
        let prepared = format!("INSERT INTO {table} VALUES (?, ?)");
        for mode in [other_mode, ""] {
            both.run(&format!("SET sql_mode = 'STRICT_ALL_TABLES,{mode}'"))
                .await;
            for fraction in ["250", "5", "994999", "995", "4999995", "999999999"] {
                let at = format!("2026-01-31 23:59:59.{fraction}");
                let micros = format!("{fraction:0<6}")[..6].parse().unwrap();
                id += 3;
                both.run(&format!("INSERT INTO {table} VALUES ({id}, '{at}')"))
                    .await;
                // MySQL rounds longer parameters before it truncates them, and the proxy may refuse them.
                if mode != "TIME_TRUNCATE_FRACTIONAL" || fraction.len() <= 6 {
                    both.same(&prepared, &[(id + 1).into(), at.into()]).await;
                }
                let binary = Value::Date(2026, 1, 31, 23, 59, 59, micros);
                both.same(&prepared, &[(id + 2).into(), binary]).await;
            }
        }
        both.check_placement(table).await;
        let select = format!("SELECT * FROM {table} WHERE at");
        let january = format!("{select} BETWEEN '2026-01-01' AND '2026-01-31 23:59:59.999'");
        both.planned(&january, "shards", "s1").await;
        for at in ["2026-01-31 23:59:59.999", "2026-01-31 23:59:59.9999999"] {
            for op in ["<=", ">="] {
                both.same(&format!("{select} {op} '{at}'"), &[]).await;
                both.same(&format!("{select} {op} ?"), &[at.into()]).await;
            }
        }
    }
}

/// `calls` are the expressions that convert `?`, a UUID, to bytes.
pub async fn check_ids(both: &mut Sessions, calls: &[&str]) {
    let by_id = "/*!999990 SHARD BY HASH (id) */";
    let ids = Vec::from_iter((0..8).map(|n| format!("179000000000000409{n}")));
    both.run(&format!(
        "CREATE TABLE s (id BIGINT, v INT, PRIMARY KEY (v, id)) {by_id}; \
         INSERT INTO s VALUES ('{}', 1); \
         CREATE TABLE b (id BINARY(16) PRIMARY KEY) {by_id}",
        ids.join("', 1), ('")
    ))
    .await;
    for id in &ids {
        let select = "SELECT id FROM s WHERE";
        both.planned(&format!("{select} id = '{id}'"), "kind", "single shard")
            .await;
        both.same(&format!("{select} id = ?"), &[id.into()]).await;
        both.same(&format!("{select} id IN (?, ?)"), &[id.into(), id.into()])
            .await;
        for list in [
            "id IN ('#', '#')",
            "id IN ('#', 7)",
            "(id, v) IN (('#', 1), ('#', 2))",
        ] {
            both.same(&format!("{select} {}", list.replace('#', id)), &[])
                .await;
        }
    }
    for call in calls {
        for n in 0..4 {
            let uuid = format!("{UUID}{n}");
            let other = format!("{UUID}{}", n + 4);
            let literal = call.replace('?', &format!("'{uuid}'"));
            both.planned(
                &format!("INSERT INTO b VALUES ({literal})"),
                "kind",
                "insert",
            )
            .await;
            both.same(
                &format!("INSERT INTO b VALUES ({call})"),
                &[(&other).into()],
            )
            .await;
            let select = "SELECT id FROM b WHERE";
            both.planned(&format!("{select} id = {literal}"), "kind", "single shard")
                .await;
            let params = [1.into(), other.into()];
            both.same(&format!("{select} ? AND id = {call}"), &params)
                .await;
        }
        both.same(
            &format!("INSERT INTO b VALUES ({call})"),
            &["invalid".into()],
        )
        .await;
        let keys = both
            .theirs
            .query::<String, _>("SELECT HEX(id) FROM b")
            .await;
        for key in keys.unwrap() {
            both.same(&format!("DELETE FROM b WHERE id = x'{key}'"), &[])
                .await;
        }
    }
}

#[tokio::test]
async fn fractional_seconds_are_routed_as_they_are_stored() {
    let mut both = Sessions::new("fractional_keys").await;
    check_fractional_seconds(&mut both, "TIME_ROUND_FRACTIONAL").await;
}

#[tokio::test]
async fn quoted_ids_and_decoded_keys_use_one_shard() {
    let mut both = Sessions::new("decoded_keys").await;
    check_ids(&mut both, &["UNHEX(REPLACE(?, '-', ''))"]).await;
}

/// `zones` are values of `time_zone`.
pub async fn check_timestamps(both: &mut Sessions, zones: &[&str]) {
    both.run(&format!(
        "CREATE TABLE e (id INT, at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), v INT, \
         PRIMARY KEY (id, at)) {BY_TIME}; CREATE TABLE one (n INT); INSERT INTO one VALUES (1); \
         SET timestamp = 1769900400"
    ))
    .await;
    let times = [
        "2026-01-31 20:00:00",
        "2026-02-01 00:30:00",
        "2026-02-01 06:00:00",
        "2026-03-29 02:30:00",
        "2026-10-25 02:30:00",
        "2026-10-25 03:00:00",
        "2040-01-01 00:00:00",
    ];
    let mut id = 0;
    for zone in zones {
        both.run(&format!("SET time_zone = {zone}")).await;
        for at in times {
            id += 10;
            let upsert = "ON DUPLICATE KEY UPDATE v = 2";
            for sql in [
                format!("INSERT INTO e VALUES ({id}, '{at}', 0)"),
                format!("INSERT INTO e SELECT {id} + 1, '{at}', n FROM one"),
                format!("INSERT INTO e SELECT {id} + 2, '{at}', n FROM one {upsert}"),
                format!("INSERT INTO e (id) VALUES ({id} + 3)"),
                format!("UPDATE e SET at = '{at}' WHERE id = {id} + 3 AND '{at}' < '2030'"),
                format!("SELECT id FROM e WHERE at = '{at}'"),
                format!("SELECT id FROM e WHERE at >= '{at}'"),
                format!("SELECT id FROM e WHERE at <= '{at}'"),
            ] {
                both.same(&sql, &[]).await;
            }
        }
        let summer = "SELECT id FROM e WHERE at BETWEEN '2026-06-01' AND '2026-07-01'";
        both.planned(summer, "shards", "s2").await;
        let insert = format!("INSERT INTO e VALUES ({id} + 4, '2026-06-01 12:00:00', 0)");
        both.planned(&insert, "rows on s2", "1").await;
    }
    both.check_placement("e").await;
}

#[tokio::test]
async fn timestamp_keys_are_placed_by_their_instant() {
    let mut both = Sessions::new("timestamp_keys").await;
    let zones = ["'-08:00'", "'Europe/Berlin'", "'SYSTEM'"];
    check_timestamps(&mut both, &zones).await;
    // A lookup by id reads the stored key in the session's time zone.
    both.run(&format!(
        "CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, at TIMESTAMP NOT NULL DEFAULT 20200101) \
         {BY_TIME}; INSERT INTO a (at) VALUES ('2026-02-01 00:30:00'); SET time_zone = '-01:00'"
    ))
    .await;
    both.same("UPDATE a SET at = '2026-01-31 22:30:00' WHERE id = 1", &[])
        .await;
    both.same("INSERT INTO a (at) VALUES (NULL), (DEFAULT)", &[])
        .await;
    both.check_placement("a").await;
}

#[tokio::test]
async fn times_relative_to_now_prune_ranges() {
    let mut both = Sessions::new("relative_keys").await;
    both.run(&format!(
        "CREATE TABLE e (at DATETIME PRIMARY KEY) {BY_TIME}; INSERT INTO e VALUES ('2026-01-31 00:00:00'), \
         ('2026-01-31 23:00:00'), ('2026-02-01 01:00:00'), ('2026-02-10 00:00:00')"
    ))
    .await;
    let old = "SELECT * FROM e WHERE at < NOW() - INTERVAL 100 YEAR";
    both.planned(old, "shards", "s1").await;
    // 2026-02-08 00:00:00 UTC.
    both.run("SET timestamp = 1770508800").await;
    for zone in ["-12:00", "+13:00"] {
        both.run(&format!("SET time_zone = '{zone}'")).await;
        for bound in [
            "NOW() - INTERVAL ? DAY",
            "DATE_SUB(CURDATE(), INTERVAL ? DAY)",
        ] {
            for op in ["<", "=", ">="] {
                let sql = format!("SELECT * FROM e WHERE at {op} {bound}");
                for days in [-2, 6, 7, 8] {
                    both.same(&sql, &[days.into()]).await;
                }
            }
        }
        let recent = "SELECT * FROM e WHERE at BETWEEN NOW() - INTERVAL 3 DAY \
            AND CURDATE() + INTERVAL 1 MONTH";
        both.planned(recent, "shards", "s2").await;
    }
}

#[tokio::test]
async fn create_warns_of_a_table_that_cannot_be_resharded() {
    let mut c = Sessions::new("immovable").await.ours;
    for (table, expected) in [
        ("a (id INT) SHARD BY HASH (id)", Some("no primary key")),
        (
            "b (id INT, f FLOAT, PRIMARY KEY (id, f)) SHARD BY HASH (id)",
            Some("float"),
        ),
        ("c (id INT PRIMARY KEY) SHARD BY HASH (id)", None),
        ("d (id INT)", None),
    ] {
        c.query_drop(format!("CREATE TABLE {table}")).await.unwrap();
        assert_eq!(c.get_warnings(), u16::from(expected.is_some()), "{table}");
        let warning: Option<(String, u16, String)> = c.query_first("SHOW WARNINGS").await.unwrap();
        let text = warning.map(|w| w.2).unwrap_or_default();
        assert!(
            text.contains(expected.unwrap_or_default()),
            "{table}: {text}"
        );
    }
}
