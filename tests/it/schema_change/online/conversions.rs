//! An online rebuild leaves the same definition and rows as ALTER TABLE on a single server, or fails like it.

use super::set_up;
use crate::harness::cluster::{Cluster, connect, error_of, plain};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

const CREATE: &str = "CREATE TABLE t (k VARCHAR(20) NOT NULL, n INT NOT NULL, a INT, f FLOAT, \
    m DECIMAL(8,3), s VARCHAR(30), e ENUM('x','y'), at DATETIME, u VARCHAR(20), g BIGINT AS (a * 2) STORED, \
    PRIMARY KEY (k, n), UNIQUE KEY (u), KEY (a), CHECK (n >= 0)) CHARACTER SET latin1 COLLATE latin1_bin";

fn fill() -> String {
    let row = |n: usize| {
        let e = ["x", "y"][n % 2];
        format!("('é{n}', {n}, {n}, {n}.1, {n}.125, '{n}', '{e}', '2026-03-04 05:06:07', 'u{n}')")
    };
    let rows = Vec::from_iter((0..40).map(row)).join(", ");
    let nulls = "('', 99, NULL, NULL, NULL, NULL, NULL, NULL, NULL)";
    format!("INSERT INTO t (k, n, a, f, m, s, e, at, u) VALUES {rows}, {nulls}")
}

/// Returns the table's definition without its sharding rule, and its rows.
async fn contents(c: &mut Conn) -> (String, Vec<String>) {
    let (_, create): (String, String) =
        c.query_first("SHOW CREATE TABLE t").await.unwrap().unwrap();
    let create = create.split("/*!99999").next().unwrap().trim();
    // MySQL shows this for a table that was created from its own SHOW CREATE TABLE.
    let create = create.replace("CHARACTER SET latin1 ", "");
    let rows: Vec<Row> = c.query("SELECT * FROM t ORDER BY n").await.unwrap();
    (
        create,
        rows.into_iter()
            .map(|row| format!("{:?}", row.unwrap()))
            .collect(),
    )
}

async fn rebuild(c: &mut Conn, single: &mut Conn, change: &str) {
    let sql = format!("ALTER TABLE t {change}");
    run(c, &[&sql]).await;
    // A server counts the rows that it has copied.
    let affected = c.affected_rows();
    let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert!(
        affected == 0 && warnings.iter().all(|w| w.0 == "Note"),
        "{sql}: {warnings:?}"
    );
    run(single, &[&sql]).await;
    assert_eq!(contents(c).await, contents(single).await, "{sql}");
    for n in 0..8 {
        let by_key = format!("SELECT n FROM t WHERE k = 'é{n}'");
        assert_eq!(c.query_first(by_key).await.unwrap(), Some(n), "{sql}");
    }
}

async fn fails(c: &mut Conn, change: &str, code: u16, text: &str) {
    let before = contents(c).await;
    let sql = format!("ALTER TABLE t {change}");
    let error = error_of(c, &sql).await;
    assert!(
        error.0 == code && error.1.contains(text),
        "{sql}: {error:?}"
    );
    assert_eq!(contents(c).await, before, "{sql}");
}

/// Changes of type for which INSERT ... SELECT gives other results than ALTER TABLE: type, value, new type.
const RETYPED: [(&str, &str, &str); 4] = [
    ("MEDIUMTEXT", "REPEAT('x', 70000)", "TEXT"),
    ("VARCHAR(10)", "'ab       '", "VARCHAR(3)"),
    ("VARCHAR(10)", "'1.5'", "INT"),
    ("FLOAT", "1.23456789", "VARCHAR(30)"),
];

async fn values_are_converted_by_alter_table(c: &mut Conn, single: &mut Conn) {
    for (old, value, new) in RETYPED {
        let outcome = async |c: &mut Conn, rule: &str| {
            let create =
                format!("CREATE TABLE r (id INT PRIMARY KEY, v {old}, p DECIMAL(8,2)) {rule}");
            run(
                c,
                &[&create, &format!("INSERT INTO r VALUES (1, {value}, 1)")],
            )
            .await;
            let altered = c
                .query_drop(format!(
                    "ALTER TABLE r MODIFY v {new}, MODIFY p DECIMAL(9,3)"
                ))
                .await;
            let stored: Vec<String> = c
                .query("SELECT CONCAT(LENGTH(v), LEFT(v, 30)) FROM r")
                .await
                .unwrap();
            run(c, &["DROP TABLE r"]).await;
            (altered.is_ok(), stored)
        };
        assert_eq!(
            outcome(c, "SHARD BY HASH (id)").await,
            outcome(single, "").await,
            "{old} to {new}"
        );
    }
}

/// `c` is a proxy for which every table is large, and `single` a server. Both have an empty database.
pub async fn agree_with_a_single_server(c: &mut Conn, single: &mut Conn) {
    values_are_converted_by_alter_table(c, single).await;
    let zone = "SET time_zone = '+05:30', timestamp = 1700000000.875";
    run(c, &[zone, &format!("{CREATE} SHARD BY HASH (k)"), &fill()]).await;
    run(single, &[zone, CREATE, &fill()]).await;

    run(c, &["UPDATE t SET s = 'seven' WHERE n = 7"]).await;
    let is_mariadb = c.server_version().0 >= 10;
    run(single, &["UPDATE t SET s = 'seven' WHERE n = 7"]).await;
    let (code, _) = error_of(single, "ALTER TABLE t MODIFY s INT").await;
    fails(c, "MODIFY s INT", code, "primary key (é7, 7)").await;
    run(single, &["UPDATE t SET s = '7' WHERE n = 7"]).await;
    fails(c, "MODIFY a BIGINT NOT NULL", 1048, "primary key (, 99)").await;
    let check_code = if is_mariadb { 4025 } else { 3819 };
    fails(
        c,
        "ADD CHECK (a <> 30)",
        check_code,
        "primary key (é30, 30)",
    )
    .await;
    fails(
        c,
        "MODIFY s INT, ALGORITHM = INSTANT",
        1846,
        "ALGORITHM=INSTANT",
    )
    .await;
    fails(c, "MODIFY nothing INT", 1054, "'nothing' in 't'").await;
    run(c, &["UPDATE t SET s = '7' WHERE n = 7"]).await;

    // These rows become equal in the primary key, and then in the key that has a global index.
    let fold = "CONVERT TO CHARACTER SET latin1 COLLATE latin1_general_ci";
    run(c, &["INSERT INTO t (k, n) VALUES ('É3', 3)"]).await;
    fails(c, fold, 1062, "PRIMARY").await;
    run(c, &["DELETE FROM t WHERE k = 'É3'"]).await;
    for n in 0..3 {
        run(
            c,
            &[&format!(
                "INSERT INTO t (k, n, u) VALUES ('twin', 100, 'U{n}')"
            )],
        )
        .await;
        fails(
            c,
            "MODIFY u VARCHAR(20) COLLATE latin1_general_ci",
            1062,
            "Duplicate entry",
        )
        .await;
        run(c, &["DELETE FROM t WHERE k = 'twin'"]).await;
    }

    for change in [
        "MODIFY n BIGINT NOT NULL, ADD z DECIMAL(4,1) NOT NULL AFTER n, ADD w TEXT, \
         ADD made DATETIME DEFAULT NOW(), ADD seen TIMESTAMP(2) NULL DEFAULT NOW(2)",
        "MODIFY f DOUBLE, MODIFY m DECIMAL(6,1), CHANGE s s2 INT, MODIFY e VARCHAR(3), DROP w, \
         MODIFY at TIMESTAMP NULL",
        fold,
    ] {
        rebuild(c, single, change).await;
    }
    assert_eq!(
        error_of(c, "INSERT INTO t (k, n, z, u) VALUES ('new', 200, 0, 'U5')")
            .await
            .0,
        1062
    );
    rebuild(
        c,
        single,
        "MODIFY k VARCHAR(20) CHARACTER SET utf8mb4 NOT NULL",
    )
    .await;
}

#[tokio::test]
async fn rebuilds_agree_with_a_single_server() {
    let cluster = Cluster::start("online-conversions", 2, &[]);
    let mut c = set_up(&cluster).await;
    let mut single = connect(plain().shard_port).await;
    run(
        &mut single,
        &["CREATE DATABASE conversions", "USE conversions"],
    )
    .await;
    agree_with_a_single_server(&mut c, &mut single).await;

    for rule in ["REFERENCE", "SINGLE ON s2"] {
        let create = format!("CREATE TABLE r (id INT PRIMARY KEY, v INT) SHARD BY {rule}");
        let alter = "ALTER TABLE r MODIFY v VARCHAR(9), LOCK = NONE";
        run(
            &mut c,
            &[&create, "INSERT INTO r VALUES (1, 10), (2, 20)", alter],
        )
        .await;
        let sql = "SELECT r.v FROM t JOIN r ON r.id = 2 GROUP BY r.v HAVING COUNT(*) = 41";
        assert_eq!(c.query::<String, _>(sql).await.unwrap(), ["20"]);
        run(&mut c, &["DROP TABLE r"]).await;
    }

    let create = "CREATE TABLE heap (id INT, v INT) SHARD BY HASH (id)";
    run(&mut c, &[create, "INSERT INTO heap VALUES (1, 1)"]).await;
    let (code, text) = error_of(&mut c, "ALTER TABLE heap MODIFY v BIGINT, LOCK = NONE").await;
    assert!(
        code == 1846 && text.contains("no primary key"),
        "{code} {text}"
    );
    run(&mut c, &["ALTER TABLE heap MODIFY v BIGINT"]).await;
    let warning: Option<(String, u16, String)> = c.query_first("SHOW WARNINGS").await.unwrap();
    assert!(warning.unwrap().2.contains("were blocked"));
    cluster.stop();
}
