//! What applications see after the usual steps of a migration: views, counters, partition sizes,
//! rules and foreign keys.

use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::cell::Cell;
use std::pin::Pin;

/// The setting with which a debug build on a busy machine manages a cutover.
pub const LONG_PAUSE: [&str; 2] = ["online_ddl_pause_ms_max", "5000"];

/// Sessions of a cluster with two shards, on different proxies if it has two, in the same empty database.
struct Sessions {
    dba: Conn,
    app: Conn,
}

type Check = fn(Sessions) -> Pin<Box<dyn Future<Output = ()>>>;

const CHECKS: [(&str, Check); 9] = [
    ("altered", |s| Box::pin(views_follow_altered_tables(s))),
    ("replaced", |s| Box::pin(views_follow_replaced_tables(s))),
    ("rebuilt", |s| Box::pin(views_follow_rebuilt_tables(s))),
    ("rekeyed", |s| Box::pin(views_follow_sharding_keys(s))),
    ("mixed", |s| Box::pin(not_in_compares_mixed_types(s))),
    ("counter", |s| Box::pin(counter_is_lowered(s))),
    ("sizes", |s| Box::pin(partition_sizes_are_summed(s))),
    ("renamed", |s| Box::pin(rename_warns_of_ignored_rule(s))),
    ("authors", |s| Box::pin(default_accepts_other_owners(s))),
];

/// Runs every check in a database of its own. `session` connects to the proxy with index 0 or 1.
pub async fn check_migrations(session: impl AsyncFn(usize) -> Conn) {
    let mut failed = Vec::new();
    for (database, check) in CHECKS {
        let mut dba = session(0).await;
        let mut app = session(1).await;
        let enter = format!("USE {database}");
        run(&mut dba, &[&format!("CREATE DATABASE {database}"), &enter]).await;
        run(&mut app, &[&enter]).await;
        // A task, so that one failure does not hide the others.
        let tasks = tokio::task::LocalSet::new();
        let task = tasks.spawn_local(check(Sessions { dba, app }));
        failed.extend(tasks.run_until(task).await.err().map(|_| database));
    }
    assert!(failed.is_empty(), "failed checks: {failed:?}");
}

/// Checks a result, written with commas between values and spaces between rows.
async fn expect(c: &mut Conn, sql: &str, expected: &str) {
    let rows: Vec<mysql_async::Row> = c.query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let text = |row: mysql_async::Row| {
        let values = row.unwrap().into_iter();
        Vec::from_iter(values.map(|value| value.as_sql(true).replace('\'', ""))).join(",")
    };
    let found = Vec::from_iter(rows.into_iter().map(text)).join(" ");
    assert_eq!(found, expected, "{sql}");
}

/// Runs a statement and returns the text of its warnings.
async fn warnings_of(c: &mut Conn, sql: &str) -> String {
    run(c, &[sql]).await;
    let warnings: Vec<(String, u32, String)> = c.query("SHOW WARNINGS").await.unwrap();
    warnings.into_iter().map(|(.., text)| text).collect()
}

const CODES: &str = "VALUES (1, 10), (2, 9), (3, 100), (4, 20), (5, 3), (6, 9), (7, 1)";
const AS_STRINGS: &str = "1 10 100 20 3 9 9";
const AS_NUMBERS: &str = "1 3 9 9 10 20 100";

async fn create_codes(c: &mut Conn, table: &str, kind: &str) {
    let create =
        format!("CREATE TABLE {table} (id INT PRIMARY KEY, code {kind}) SHARD BY HASH (id)");
    run(c, &[&create, &format!("INSERT INTO {table} {CODES}")]).await;
}

/// Creates the table `t`, the view `v` of it, and the view `w` of that.
async fn create_views(c: &mut Conn, kind: &str) {
    create_codes(c, "t", kind).await;
    let views = [
        "CREATE VIEW v AS SELECT id, code FROM t",
        "CREATE VIEW w AS SELECT * FROM v",
    ];
    run(c, &views).await;
}

async fn expect_order(c: &mut Conn, expected: &str) {
    let greatest = expected.rsplit(' ').next().unwrap();
    for view in ["v", "w"] {
        expect(
            c,
            &format!("SELECT code FROM {view} ORDER BY code"),
            expected,
        )
        .await;
        let aggregates = format!("SELECT COUNT(DISTINCT code), MAX(code) FROM {view}");
        expect(c, &aggregates, &format!("6,{greatest}")).await;
    }
}

async fn views_follow_altered_tables(Sessions { mut dba, mut app }: Sessions) {
    create_views(&mut dba, "VARCHAR(9)").await;
    expect_order(&mut app, AS_STRINGS).await;
    run(&mut dba, &["ALTER TABLE t MODIFY code DECIMAL(8, 0)"]).await;
    expect_order(&mut app, AS_NUMBERS).await;
    run(&mut dba, &["ALTER TABLE t MODIFY code VARCHAR(9)"]).await;
    expect_order(&mut app, AS_STRINGS).await;
    let wider = [
        "ALTER TABLE t MODIFY id BIGINT NOT NULL",
        "INSERT INTO t VALUES (5000000000, 'a'), (5000000001, 'b'), (5000000002, 'c')",
    ];
    run(&mut dba, &wider).await;
    let large = "SELECT code FROM w WHERE id IN (5000000000, 5000000001, 5000000002) ORDER BY id";
    expect(&mut app, large, "a b c").await;
}

async fn views_follow_replaced_tables(Sessions { mut dba, mut app }: Sessions) {
    create_views(&mut dba, "VARCHAR(9)").await;
    run(&mut dba, &["DROP TABLE t"]).await;
    create_codes(&mut dba, "t", "INT").await;
    expect_order(&mut app, AS_NUMBERS).await;
    create_codes(&mut dba, "strings", "VARCHAR(9)").await;
    run(&mut dba, &["RENAME TABLE t TO numbers, strings TO t"]).await;
    expect_order(&mut app, AS_STRINGS).await;
    let sharded_again = [
        "CREATE OR REPLACE VIEW v AS SELECT id, code FROM t",
        "CREATE OR REPLACE VIEW w AS SELECT * FROM v",
        "CREATE OR REPLACE VIEW v AS SELECT id, code FROM numbers",
    ];
    run(&mut dba, &sharded_again).await;
    expect_order(&mut app, AS_NUMBERS).await;
    // The outer view's `id` is no longer the sharding key.
    let swapped = "CREATE OR REPLACE VIEW v AS SELECT code AS id, id AS code FROM numbers";
    run(&mut dba, &[swapped]).await;
    for (id, codes) in [
        (10, "1"),
        (9, "2 6"),
        (100, "3"),
        (20, "4"),
        (3, "5"),
        (1, "7"),
    ] {
        let sql = format!("SELECT code FROM w WHERE id = {id} ORDER BY code");
        expect(&mut app, &sql, codes).await;
    }
}

async fn views_follow_rebuilt_tables(Sessions { mut dba, mut app }: Sessions) {
    create_views(&mut dba, "VARCHAR(9)").await;
    run(
        &mut dba,
        &["ALTER TABLE t MODIFY code DECIMAL(8, 0), LOCK = NONE"],
    )
    .await;
    expect_order(&mut app, AS_NUMBERS).await;
}

async fn views_follow_sharding_keys(Sessions { mut dba, mut app }: Sessions) {
    let by_code = [
        "CREATE TABLE t (id INT PRIMARY KEY, code INT NOT NULL) SHARD BY HASH (code) TRUST UNIQUE (id)",
        &format!("INSERT INTO t {CODES}"),
        "CREATE VIEW v AS SELECT id, code FROM t",
        "CREATE VIEW w AS SELECT * FROM v",
        "ALTER TABLE t MODIFY code VARCHAR(9) COLLATE utf8mb4_bin NOT NULL",
    ];
    run(&mut dba, &by_code).await;
    for (code, ids) in [
        (10, "1"),
        (9, "2 6"),
        (100, "3"),
        (20, "4"),
        (3, "5"),
        (1, "7"),
    ] {
        let sql = format!("SELECT id FROM w WHERE code = {code} ORDER BY id");
        expect(&mut app, &sql, ids).await;
    }
    expect_order(&mut app, AS_STRINGS).await;
}

async fn not_in_compares_mixed_types(Sessions { mut dba, mut app }: Sessions) {
    // The table must be large enough for the shards to group it first.
    let sale = |id: usize| {
        format!(
            "({id}, {}, '{}')",
            [1, 2, 127][id % 3],
            ["abcd", "x"][id % 2]
        )
    };
    let sales = Vec::from_iter((0..6400).map(sale)).join(", ");
    let tables = [
        "CREATE TABLE price (id INT PRIMARY KEY, amount DECIMAL(8, 2), code VARCHAR(4) COLLATE utf8mb4_bin, \
         wide INT, longer VARCHAR(9)) CHARSET utf8mb4 SHARD BY HASH (id)",
        "CREATE TABLE sale (id INT PRIMARY KEY, amount TINYINT, code VARCHAR(4)) CHARSET utf8mb4 \
         SHARD BY HASH (id)",
        "INSERT INTO price VALUES (1, 1, 'abcd', 1, 'abcd'), (2, 1.2, 'ABCD', 300, 'abcde'), \
         (3, 7, 'zz', 7, 'zz')",
        &format!("INSERT INTO sale VALUES {sales}"),
        "ANALYZE TABLE sale",
    ];
    run(&mut dba, &tables).await;
    let pairs = [
        ("amount", "amount"),
        ("code", "code"),
        ("wide", "amount"),
        ("longer", "code"),
    ];
    for (own, other) in pairs {
        for condition in [
            format!("{own} NOT IN (SELECT {other} FROM sale)"),
            format!("NOT EXISTS (SELECT 1 FROM sale WHERE sale.{other} = price.{own})"),
        ] {
            let sql = format!("SELECT id FROM price WHERE {condition} ORDER BY id");
            expect(&mut app, &sql, "2 3").await;
        }
    }
}

async fn next_id(c: &mut Conn) -> u64 {
    run(c, &["INSERT INTO t (owner) VALUES (5)"]).await;
    c.last_insert_id().unwrap()
}

async fn counter_is_lowered(Sessions { mut dba, mut app }: Sessions) {
    let create = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, owner INT NOT NULL) \
                  SHARD BY HASH (owner)";
    let stray = "INSERT INTO t VALUES (2147483647, 3)";
    run(&mut dba, &[create]).await;
    assert_eq!([next_id(&mut app).await, next_id(&mut dba).await], [1, 2]);
    // No id is free above the stray row.
    run(&mut dba, &[stray, "ALTER TABLE t AUTO_INCREMENT = 10"]).await;
    assert_eq!(
        error_of(&mut app, "INSERT INTO t (owner) VALUES (5)")
            .await
            .0,
        1467
    );
    run(&mut dba, &["DELETE FROM t WHERE id > 2"]).await;
    assert_eq!(
        warnings_of(&mut dba, "ALTER TABLE t AUTO_INCREMENT = 10").await,
        ""
    );
    assert_eq!([next_id(&mut app).await, next_id(&mut dba).await], [10, 11]);
    run(&mut dba, &["ALTER TABLE t AUTO_INCREMENT 1"]).await;
    assert_eq!([next_id(&mut dba).await, next_id(&mut app).await], [12, 13]);
    run(&mut dba, &[stray, "TRUNCATE t"]).await;
    assert_eq!([next_id(&mut app).await, next_id(&mut dba).await], [1, 2]);

    let is_done = Cell::new(false);
    let lowering = async {
        run(&mut dba, &["ALTER TABLE t AUTO_INCREMENT = 1"; 3]).await;
        is_done.set(true);
    };
    let inserting = async {
        for owner in (0..).take_while(|_| !is_done.get()) {
            run(
                &mut app,
                &[&format!("INSERT INTO t (owner) VALUES ({owner})")],
            )
            .await;
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    tokio::join!(lowering, inserting);
    expect(&mut app, "SELECT COUNT(*) - COUNT(DISTINCT id) FROM t", "0").await;

    run(&mut dba, &["LOCK TABLES t WRITE"]).await;
    let warning = warnings_of(&mut dba, "ALTER TABLE t AUTO_INCREMENT = 1").await;
    assert!(warning.contains("was not lowered"), "{warning}");
    run(&mut dba, &["UNLOCK TABLES"]).await;
}

async fn partition_sizes_are_summed(Sessions { mut dba, mut app }: Sessions) {
    let columns = "(owner INT NOT NULL, y INT NOT NULL, PRIMARY KEY (owner, y))";
    let ranges = "(PARTITION p1 VALUES LESS THAN (2025), PARTITION p2 VALUES LESS THAN (2026))";
    let rows = (1..=8).map(|owner| format!("({owner}, {})", 2024 + owner / 6));
    let rows = Vec::from_iter(rows).join(", ");
    let halves = "SUBPARTITION BY HASH (owner) SUBPARTITIONS 2";
    for (table, partitioning, expected) in [
        ("whole", String::new(), "8"),
        ("years", format!("PARTITION BY RANGE (y) {ranges}"), "5 3"),
        (
            "halves",
            format!("PARTITION BY RANGE (y) {halves} {ranges}"),
            "2 3 2 1",
        ),
    ] {
        let statements = [
            format!("CREATE TABLE {table} {columns} {partitioning} SHARD BY HASH (owner)"),
            format!("INSERT INTO {table} VALUES {rows}"),
            format!("ANALYZE TABLE {table}"),
        ];
        run(&mut dba, &statements.each_ref().map(String::as_str)).await;
        let sql = format!(
            "SELECT TABLE_ROWS FROM information_schema.PARTITIONS WHERE TABLE_SCHEMA = DATABASE() \
             AND TABLE_NAME = '{table}' ORDER BY PARTITION_NAME, SUBPARTITION_NAME"
        );
        expect(&mut app, &sql, expected).await;
    }
}

async fn rename_warns_of_ignored_rule(Sessions { mut dba, .. }: Sessions) {
    run(&mut dba, &["CREATE SHARDING RULE FOR doc HASH (id)"]).await;
    for (rule, rename, is_ignored) in [
        ("", "ALTER TABLE doc_new RENAME TO doc", true),
        ("SHARD BY HASH (v)", "RENAME TABLE doc_new TO doc", true),
        ("SHARD BY HASH (id)", "RENAME TABLE doc_new TO doc", false),
    ] {
        let create = format!("CREATE TABLE doc_new (id INT, v INT, PRIMARY KEY (id, v)) {rule}");
        run(&mut dba, &[&create]).await;
        let warning = warnings_of(&mut dba, rename).await;
        let advice = "reshard start --rule renamed.doc \"HASH (id)\"";
        assert_eq!(warning.contains(advice), is_ignored, "{rule}: {warning}");
        run(&mut dba, &["DROP TABLE doc"]).await;
    }
}

async fn default_accepts_other_owners(Sessions { mut dba, mut app }: Sessions) {
    let child = |table: &str, action: &str| {
        format!(
            "CREATE TABLE {table} (id INT AUTO_INCREMENT PRIMARY KEY, user_id INT NOT NULL, post_id INT, \
             FOREIGN KEY (post_id) REFERENCES post (id) {action}) SHARD BY HASH (user_id)"
        )
    };
    let tables = [
        "CREATE SHARDING RULE FOR DATABASE authors FOREIGN KEYS COLOCATED OR NOT ENFORCED",
        "CREATE TABLE post (id INT AUTO_INCREMENT PRIMARY KEY, user_id INT NOT NULL) SHARD BY HASH (user_id)",
        &child("comment", ""),
        "INSERT INTO post VALUES (1, 1)",
    ];
    run(&mut dba, &tables).await;
    run(
        &mut app,
        &["INSERT INTO comment (user_id, post_id) VALUES (1, 1), (2, 1)"],
    )
    .await;
    let (_, refusal) = error_of(&mut dba, &child("vote", "ON DELETE CASCADE")).await;
    assert!(refusal.contains("(`post_id`) COLOCATED"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrations_leave_correct_results() {
    let many = MultiProxy::with_shards("migrations", 2);
    many.first.set(LONG_PAUSE[0], LONG_PAUSE[1]);
    let second = many.add_with("second", "", true);
    let session = async |proxy: usize| match proxy {
        0 => connect(many.first.port).await,
        _ => connect_as(second.port, "app", "pw").await,
    };
    check_migrations(&session).await;

    // A rollback restores the types of the views, without a statement that could read them again.
    let mut dba = session(0).await;
    run(&mut dba, &["CREATE DATABASE undone", "USE undone"]).await;
    create_views(&mut dba, "INT").await;
    run(&mut dba, &["ALTER TABLE t MODIFY code BIGINT, LOCK = NONE"]).await;
    let assert_view_is_current = || {
        let report = ctl_ok(&many.first, &["table", "refresh", "undone.w", "--dry-run"]);
        assert!(report.contains("nothing has changed"), "{report}");
    };
    assert_view_is_current();
    let job_of_table = || {
        let jobs = json(&many.first, &["reshard", "status"]);
        let mut jobs = jobs.as_array().unwrap().iter();
        let found = jobs.find(|job| job.to_string().contains("code BIGINT"));
        found.map(|job| job["job"].to_string())
    };
    ctl_ok(
        &many.first,
        &[
            "reshard",
            "rollback",
            "--no-wait",
            &job_of_table().unwrap(),
            "--yes",
        ],
    );
    eventually("the rollback has ended", async || job_of_table().is_none()).await;
    assert_view_is_current();
    drop((dba, second));
    many.first.stop();
}
