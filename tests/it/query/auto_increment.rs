//! AUTO_INCREMENT ids, which the proxy allocates in blocks: clients must see the same insert ids and
//! LAST_INSERT_ID() behaviour as on a single server.

use crate::harness::cluster::{connect, connect_as, database, error_of, plain, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const TABLE: &str = "CREATE TABLE t (id BIGINT NOT NULL AUTO_INCREMENT, u INT NOT NULL, m INT NOT NULL, \
                     v BIGINT, PRIMARY KEY (id, u), UNIQUE KEY (u, m))";

/// Runs a statement and returns the OK packet's insert id, LAST_INSERT_ID() and the affected row count.
async fn step(
    c: &mut Conn,
    sql: &str,
    prepared: bool,
    known: &mut Vec<u64>,
) -> (String, String, u64) {
    if prepared {
        c.exec_drop(sql, ()).await.unwrap()
    } else {
        c.query_drop(sql).await.unwrap()
    }
    let ok_id = c.last_insert_id().unwrap_or(0);
    let affected = c.affected_rows();
    let after: u64 = c
        .query_first("SELECT LAST_INSERT_ID()")
        .await
        .unwrap()
        .unwrap();
    let rows: Vec<u64> = c
        .query("SELECT id FROM t WHERE u = 1 ORDER BY id")
        .await
        .unwrap();
    // The id values differ between proxy and server, so name them by position among the rows with u = 1.
    let name = |id: u64| match (id, rows.iter().position(|r| *r == id)) {
        (0, _) => "none".to_string(),
        (id, _) if id >= 1 << 40 => id.to_string(),
        (_, Some(at)) => format!("row {at}"),
        (id, None) => {
            if known.contains(&id) {
                "an old id".to_string()
            } else {
                format!("{id}, which no row has")
            }
        }
    };
    let names = (name(ok_id), name(after), affected);
    known.extend([ok_id, after]);
    names
}

#[tokio::test]
async fn insert_ids_match_a_single_server() {
    for rule in ["HASH (u)", "REFERENCE"] {
        for prepared in [false, true] {
            let (mut ours, db) = database().await;
            let mut theirs = connect(plain().shard_port).await;
            theirs
                .query_drop(format!("CREATE DATABASE {db}"))
                .await
                .unwrap();
            theirs.query_drop(format!("USE {db}")).await.unwrap();
            ours.query_drop(format!("{TABLE} SHARD BY {rule}"))
                .await
                .unwrap();
            theirs.query_drop(TABLE).await.unwrap();
            let mut a = Vec::new();
            let mut b = Vec::new();
            for sql in [
                "INSERT INTO t (u, m, v) VALUES (1, 1, 1)",
                "INSERT IGNORE INTO t (u, m, v) VALUES (1, 1, 2)",
                "INSERT INTO t (u, m, v) VALUES (1, 2, 1)",
                "INSERT INTO t (u, m, v) VALUES (1, 1, 5) ON DUPLICATE KEY UPDATE v = VALUES(v)",
                "INSERT INTO t (u, m, v) VALUES (1, 1, 5) ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)",
                "INSERT INTO t (u, m, v) VALUES (1, 2, 7) ON DUPLICATE KEY UPDATE \
                 id = LAST_INSERT_ID(id), v = VALUES(v)",
                "INSERT INTO t (u, m, v) VALUES (1, 3, 7) ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)",
                "INSERT INTO t (id, u, m) VALUES (1099511627776, 1, 9)",
                "INSERT IGNORE INTO t (u, m, v) VALUES (1, 1, 2), (1, 2, 2)",
                "INSERT INTO t (u, m, v) VALUES (1, 10, 2), (1, 11, 2)",
                "UPDATE t SET v = LAST_INSERT_ID(1099511627777) WHERE u = 1 AND m = 1",
                "SELECT LAST_INSERT_ID(1099511627778)",
            ] {
                let x = step(&mut ours, sql, prepared, &mut a).await;
                let y = step(&mut theirs, sql, prepared, &mut b).await;
                assert_eq!(x, y, "{rule}, prepared {prepared}: {sql}");
            }
            theirs
                .query_drop(format!("DROP DATABASE {db}"))
                .await
                .unwrap();
        }
    }
}

const TENANTS: &str = "CREATE TABLE p (id BIGINT AUTO_INCREMENT PRIMARY KEY, tenant INT NOT NULL, \
                       name VARCHAR(20), v INT NOT NULL DEFAULT 0, UNIQUE KEY (tenant, name)) \
                       SHARD BY HASH (tenant)";

/// The usual framework schema: the primary key is an id, and rows are sharded by tenant.
#[tokio::test]
async fn an_id_may_be_unique_without_the_sharding_key() {
    let (mut c, db) = database().await;
    c.query_drop(TENANTS).await.unwrap();
    let rows: Vec<_> = (0..40).map(|n| format!("({n}, 'n{n}')")).collect();
    c.query_drop(format!(
        "INSERT INTO p (tenant, name) VALUES {}",
        rows.join(", ")
    ))
    .await
    .unwrap();
    c.exec_drop(
        "INSERT INTO p (id, tenant, name) VALUES (?, ?, ?)",
        (None::<u64>, 50, "x"),
    )
    .await
    .unwrap();
    c.query_drop("INSERT INTO p (id, tenant) VALUES (NULL, 51), (0, 52), (DEFAULT, 53)")
        .await
        .unwrap();
    let ids: Vec<u64> = c.query("SELECT id FROM p ORDER BY tenant").await.unwrap();
    assert_eq!(ids.len(), 44);
    let distinct: std::collections::BTreeSet<_> = ids.iter().collect();
    assert_eq!(distinct.len(), 44, "{ids:?}");
    // A row is found by its id on any shard.
    for (tenant, id) in ids.iter().take(10).enumerate() {
        let by_id = format!("SELECT tenant FROM p WHERE id = {id}");
        let found: Vec<usize> = c.query(by_id).await.unwrap();
        assert_eq!(found, [tenant]);
        c.exec_drop("UPDATE p SET v = v + 1 WHERE id = ?", (id,))
            .await
            .unwrap();
        assert_eq!(c.affected_rows(), 1);
        c.query_drop(format!("DELETE FROM p WHERE id = {id}"))
            .await
            .unwrap();
        assert_eq!(c.affected_rows(), 1);
    }
    let same = "INSERT INTO p (tenant, name) VALUES (20, 'n20') \
                ON DUPLICATE KEY UPDATE v = 9, id = LAST_INSERT_ID(id)";
    c.query_drop(same).await.unwrap();
    assert_eq!(c.last_insert_id(), Some(ids[20]));
    assert_possible_duplicates_refused(&mut c).await;
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

async fn assert_possible_duplicates_refused(c: &mut Conn) {
    for (sql, part) in [
        (
            "INSERT INTO p (tenant, name) VALUES (20, 'n20') ON DUPLICATE KEY UPDATE id = 3",
            "LAST_INSERT_ID(id)",
        ),
        (
            "INSERT INTO p (tenant, name) VALUES (20, 'n20') ON DUPLICATE KEY UPDATE \
             v = IF(1, id = LAST_INSERT_ID(id), 1), id = 3",
            "LAST_INSERT_ID(id)",
        ),
        (
            "INSERT INTO p (tenant, name) VALUES (20, 'n20') ON DUPLICATE KEY UPDATE \
             v = id = LAST_INSERT_ID(id), id = 3",
            "LAST_INSERT_ID(id)",
        ),
    ] {
        let (code, text) = error_of(c, sql).await;
        assert!(code == 1235 && text.contains(part), "{sql}: {code} {text}");
    }
    c.query_drop(
        "ALTER TABLE p MODIFY id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT, ADD UNIQUE KEY (id, v)",
    )
    .await
    .unwrap();
    c.query_drop("INSERT INTO p (tenant) VALUES (60)")
        .await
        .unwrap();
    // Without its sequence, a global index keeps the id unique.
    let id = c.last_insert_id().unwrap();
    c.query_drop("ALTER TABLE p MODIFY id BIGINT NOT NULL")
        .await
        .unwrap();
    for tenant in 61..70 {
        let sql = format!("INSERT INTO p (id, tenant) VALUES ({id}, {tenant})");
        assert_eq!(error_of(c, &sql).await.0, 1062, "{sql}");
    }
}

/// Ids that were not created as globally unique cannot be declared unique later.
#[tokio::test]
async fn existing_ids_cannot_be_declared_unique() {
    let (mut c, db) = database().await;
    c.query_drop(
        "CREATE TABLE o (id INT AUTO_INCREMENT, tenant INT, KEY (id)) SHARD BY HASH (tenant)",
    )
    .await
    .unwrap();
    c.query_drop("INSERT INTO o VALUES (1, 1), (1, 2), (1, 3), (1, 4)")
        .await
        .unwrap();
    for sql in [
        "CREATE TABLE e (tenant INT) SHARD BY HASH (tenant)",
        "CREATE TABLE r (tenant INT) SHARD BY REFERENCE",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    for sql in [
        "ALTER TABLE o ADD UNIQUE KEY (id)",
        "CREATE UNIQUE INDEX u ON o (id)",
        "ALTER TABLE o MODIFY id INT AUTO_INCREMENT PRIMARY KEY",
        // Its copies could number their rows differently.
        "ALTER TABLE r ADD COLUMN id INT AUTO_INCREMENT PRIMARY KEY",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    for sql in [
        "INSERT INTO e VALUES (1), (2), (3), (4), (5), (6)",
        "ALTER TABLE e ADD COLUMN id INT AUTO_INCREMENT PRIMARY KEY",
        "INSERT INTO e (tenant) VALUES (1), (2)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let ids = c.query_first("SELECT COUNT(DISTINCT id) FROM e").await;
    assert_eq!(ids.unwrap(), Some(8));
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// A restore inserts explicit ids; ids generated afterwards are higher.
#[tokio::test]
async fn restore_may_insert_explicit_ids() {
    let proxy = ProxyProcess::start("restore", &servers_of(xa_cluster(), 2), &users());
    let mut c = connect_as(proxy.port, "both", PASSWORD).await;
    let create = TENANTS.replace(" p ", " restored.p ");
    c.query_drop("CREATE DATABASE restored").await.unwrap();
    c.query_drop(create).await.unwrap();
    c.query_drop("INSERT INTO restored.p (id, tenant) VALUES (700, 1), (3, 2)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO restored.p (tenant) VALUES (3)")
        .await
        .unwrap();
    let ids = "SELECT id FROM restored.p ORDER BY id";
    let ids: Vec<u64> = c.query(ids).await.unwrap();
    assert!(
        ids.len() == 3 && ids[..2] == [3, 700] && ids[2] > 700,
        "{ids:?}"
    );
    c.query_drop("DROP DATABASE restored").await.unwrap();
}

/// Checks the insert ids of INSERT IGNORE and upserts that meet existing rows. Needs an empty current
/// database.
pub async fn check_upsert_ids(c: &mut Conn) {
    for (rule, begin) in [
        ("HASH (k)", "DO 0"),
        ("HASH (k)", "BEGIN"),
        ("REFERENCE", "BEGIN"),
    ] {
        let setup = format!(
            "CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL UNIQUE, v INT DEFAULT 0) \
             SHARD BY {rule}; INSERT INTO n (k) VALUES (1), (2), (3); {begin}"
        );
        c.query_drop(setup).await.unwrap();
        let upsert = |rows: &str| {
            format!("INSERT INTO n (k) VALUES {rows} ON DUPLICATE KEY UPDATE v = v + 1")
        };
        // Each case gives the keys of the rows whose ids the OK packet and LAST_INSERT_ID() must report.
        for (sql, reported, last) in [
            ("INSERT IGNORE INTO n (k) VALUES (1), (2), (4), (5)", 4, 4),
            (&upsert("(1), (2), (3), (6), (7)"), 6, 6),
            (&upsert("(1), (2), (3)"), 3, 6),
            (&upsert("(2), (2)"), 2, 6),
            (&(upsert("(4), (1)") + ", id = LAST_INSERT_ID(id)"), 1, 1),
            (
                "INSERT IGNORE INTO n (k) SELECT k + 2 FROM n ORDER BY k",
                8,
                8,
            ),
        ] {
            c.query_drop(sql).await.unwrap();
            let ids = [
                c.last_insert_id(),
                c.query_first("SELECT LAST_INSERT_ID()").await.unwrap(),
            ];
            for (id, k) in ids.into_iter().zip([reported, last]) {
                let stored = c
                    .exec_first("SELECT id FROM n WHERE k = ?", (k,))
                    .await
                    .unwrap();
                assert_eq!(id, stored, "{rule}, {begin}: {sql}");
            }
        }
        c.query_drop("DROP TABLE n").await.unwrap();
    }
}

#[tokio::test]
async fn insert_id_prefers_new_rows_to_existing_ones() {
    check_upsert_ids(&mut database().await.0).await;
}

#[tokio::test]
async fn insert_select_returning_includes_generated_ids() {
    let (mut c, _) = database().await;
    let setup = "CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY, k TINYINT, \
        at TIMESTAMP(6) DEFAULT NOW(6) ON UPDATE NOW(6)) SHARD BY HASH (id); \
        INSERT INTO n (k) VALUES (1), (2), (3), (127); SET auto_increment_increment = 3, sql_mode = ''";
    c.query_drop(setup).await.unwrap();
    let insert =
        "INSERT INTO n (k) SELECT k + ? FROM n ORDER BY k DESC RETURNING id, k * ?, CONCAT(at)";
    let returned: Vec<(u64, u32, String)> = c.exec(insert, (10, 2)).await.unwrap();
    assert_eq!(c.get_warnings(), 1);
    assert_eq!(
        Vec::from_iter(returned.iter().map(|r| r.1)),
        [254, 26, 24, 22]
    );
    let stored = "SELECT id, k * 2, CONCAT(at) FROM n WHERE id >= LAST_INSERT_ID() ORDER BY id";
    assert_eq!(returned, c.query(stored).await.unwrap());
}

/// On an unsharded table the server generates the ids. The proxy asks it only if the values do not show
/// whether one was generated.
#[tokio::test]
async fn explicit_ids_do_not_change_last_insert_id() {
    let (mut c, _) = database().await;
    let table = "CREATE TABLE s (id INT AUTO_INCREMENT PRIMARY KEY, v INT)";
    let first = "INSERT INTO s (v) VALUES (0)";
    let hide =
        "CREATE TEMPORARY TABLE s (id INT, v INT AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 77";
    for (sql, last) in [
        (table, 0),
        (first, 1),
        ("INSERT INTO s VALUES (10, 0)", 1),
        ("INSERT INTO s VALUES (00, 0)", 11),
        ("INSERT INTO s VALUES (20, 0), (21, 0)", 11),
        ("INSERT INTO s VALUES (30, 0), (0, 0)", 31),
        ("INSERT INTO s VALUES (40, LAST_INSERT_ID(7))", 7),
        ("REPLACE INTO s SET id = 50", 7),
        ("INSERT INTO s () VALUES (51, 0)", 7),
        (
            "CREATE TABLE i (id INT AUTO_INCREMENT INVISIBLE KEY, v INT)",
            7,
        ),
        ("INSERT INTO i (id, v) VALUES (50, 0)", 7),
        (hide, 7),
        ("INSERT INTO s VALUES (10, 0)", 77),
        ("DROP TEMPORARY TABLE s", 77),
    ] {
        c.query_drop(sql).await.unwrap();
        let reported = c.query_first("SELECT LAST_INSERT_ID()").await.unwrap();
        assert_eq!(reported, Some(last), "{sql}");
    }
    for (id, last) in [(Some(60), 77), (None, 61), (Some(70), 61), (Some(0), 71)] {
        c.exec_drop("INSERT INTO s VALUES (?, 0)", (id,))
            .await
            .unwrap();
        let reported = c.query_first("SELECT LAST_INSERT_ID()").await.unwrap();
        assert_eq!(reported, Some(last), "{id:?}");
    }
}

#[tokio::test]
async fn rejected_explicit_id_does_not_exhaust_the_sequence() {
    let beyond = ["99999999999, 1)", "18446744073709551615, 1)"];
    let (mut c, _db) = database().await;
    for rule in ["HASH (id)", "REFERENCE", "HASH (u)"] {
        let create = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL) SHARD BY";
        c.query_drop(format!("{create} {rule}")).await.unwrap();
        for row in beyond {
            c.query_drop("INSERT INTO t (u) VALUES (1)").await.unwrap();
            error_of(&mut c, &format!("INSERT INTO t VALUES ({row}")).await;
            c.query_drop("INSERT INTO t (u) VALUES (2)").await.unwrap();
        }
        c.query_drop("DROP TABLE t").await.unwrap();
    }
}

#[tokio::test]
async fn float_ids_are_exhausted_when_precision_runs_out() {
    let (mut c, _db) = database().await;
    let create = "CREATE TABLE t (id FLOAT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL) \
                  AUTO_INCREMENT = 16777217 SHARD BY HASH (u)";
    c.query_drop(create).await.unwrap();
    assert_eq!(
        error_of(&mut c, "INSERT INTO t (u) VALUES (1)").await.0,
        1467
    );
}

#[tokio::test]
async fn default_id_is_zero_under_no_auto_value_on_zero() {
    let (mut c, _db) = database().await;
    c.query_drop("SET sql_mode = NO_AUTO_VALUE_ON_ZERO")
        .await
        .unwrap();
    for (rule, ids) in [
        ("SINGLE", &[0][..]),
        ("REFERENCE", &[0]),
        ("HASH (id)", &[]),
        ("HASH (u)", &[]),
    ] {
        let create = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL) SHARD BY";
        c.query_drop(format!("{create} {rule}")).await.unwrap();
        let insert = "INSERT INTO t VALUES (DEFAULT, 5)";
        match ids {
            [] => assert_eq!(error_of(&mut c, insert).await.0, 1235, "{rule}"),
            _ => c.query_drop(insert).await.unwrap(),
        }
        let found: Vec<u32> = c.query("SELECT id FROM t").await.unwrap();
        assert_eq!(found, ids, "{rule}");
        c.query_drop("DROP TABLE t").await.unwrap();
    }
}

#[tokio::test]
async fn default_id_with_subqueries_is_refused_under_no_auto_value_on_zero() {
    let (mut c, _db) = database().await;
    let sql = "SET sql_mode = NO_AUTO_VALUE_ON_ZERO; CREATE TABLE o (n INT) SHARD BY HASH (n); \
               CREATE TABLE t (u INT, id INT AUTO_INCREMENT PRIMARY KEY) SHARD BY HASH (id)";
    c.query_drop(sql).await.unwrap();
    for sql in [
        "INSERT INTO t VALUES ((SELECT COUNT(*) FROM o), DEFAULT)",
        "INSERT INTO t (ID, u) VALUES (7, 1), (DEFAULT, (SELECT COUNT(*) FROM o))",
        "INSERT INTO t SET id = DEFAULT, u = (SELECT COUNT(*) FROM o)",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    let sql = "INSERT INTO t VALUES (DEFAULT, 0), ((SELECT COUNT(*) FROM o), NULL)";
    c.query_drop(sql).await.unwrap();
    let ids: Vec<u32> = c.query("SELECT id FROM t ORDER BY id").await.unwrap();
    assert_eq!(ids, [0, 1]);
}

#[tokio::test]
async fn insert_ignore_returning_keeps_the_statement_order() {
    let (mut c, _db) = database().await;
    let sql = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL UNIQUE) SHARD BY HASH (u); \
               INSERT INTO t (u) VALUES (1), (2), (3), (4), (5)";
    c.query_drop(sql).await.unwrap();
    let insert = |from: u32| {
        let rows = (0..20).map(|n| format!("({}), ({})", n % 5 + 1, from + n));
        let rows = Vec::from_iter(rows).join(", ");
        format!("INSERT IGNORE INTO t (u) VALUES {rows} RETURNING u")
    };
    let as_text: Vec<u32> = c.query(insert(100)).await.unwrap();
    assert_eq!(as_text, Vec::from_iter(100..120));
    let prepared: Vec<u32> = c.exec(insert(200), ()).await.unwrap();
    assert_eq!(prepared, Vec::from_iter(200..220));
}

#[tokio::test]
async fn non_strict_mode_allows_only_lossless_id_type_changes() {
    let (mut c, _db) = database().await;
    let sql = "SET sql_mode = ''; CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u INT) \
               AUTO_INCREMENT = 200 SHARD BY HASH (u); INSERT INTO t (u) VALUES (1), (2), (3)";
    c.query_drop(sql).await.unwrap();
    let modify = |kind: &str| format!("ALTER TABLE t MODIFY id {kind} AUTO_INCREMENT NOT NULL");
    for kind in ["TINYINT", "INT UNSIGNED", "FLOAT"] {
        assert_eq!(error_of(&mut c, &modify(kind)).await.0, 1235, "{kind}");
    }
    for kind in ["INTEGER", "BIGINT"] {
        c.query_drop(modify(kind)).await.expect(kind);
    }
    let ids: Vec<u32> = c.query("SELECT id FROM t ORDER BY id").await.unwrap();
    assert_eq!(ids, [200, 201, 202]);
}

#[tokio::test]
async fn ids_ascend_across_the_workers_of_one_proxy() {
    let cluster = crate::harness::cluster::Cluster::start("ascending", 2, &["--workers", "4"]);
    let mut sessions = Vec::new();
    for _ in 0..4 {
        sessions.push(crate::harness::cluster::connect(cluster.port).await);
    }
    sessions[0].query_drop("CREATE DATABASE d").await.unwrap();
    for (table, rule) in [("d.sharded", "HASH (n)"), ("d.reference", "REFERENCE")] {
        let create = format!(
            "CREATE TABLE {table} (id INT AUTO_INCREMENT PRIMARY KEY, n INT) SHARD BY {rule}"
        );
        sessions[0].query_drop(create).await.unwrap();
        // Enough rows to exhaust the first id block.
        for n in 1..=120 {
            let c = &mut sessions[n % 4];
            c.query_drop(format!("INSERT INTO {table} (n) VALUES ({n})"))
                .await
                .unwrap();
            assert_eq!(c.last_insert_id(), Some(n as u64));
        }
    }
    cluster.stop();
}

#[tokio::test]
async fn ids_that_an_update_assigns_are_not_generated_again() {
    let (mut c, _) = database().await;
    for rule in ["REFERENCE", "HASH (k) TRUST UNIQUE (id)", "HASH (k)"] {
        let key = if rule == "HASH (k)" { "id, k" } else { "id" };
        let create = format!(
            "CREATE TABLE t (id INT AUTO_INCREMENT, k INT, PRIMARY KEY ({key})) SHARD BY {rule}"
        );
        run(&mut c, &[&create, "INSERT INTO t (k) VALUES (1)"]).await;
        for (value, id) in [("5000", 5000), ("'6000'", 6000), ("id + 1000", 7000)] {
            let update = format!("UPDATE t SET id = {value} WHERE k = 1");
            run(&mut c, &[&update, "REPLACE INTO t (k) VALUES (2)"]).await;
            assert!(c.last_insert_id() > Some(id), "{rule}: {update}");
        }
        let through_view = [
            "CREATE VIEW v AS SELECT id, k FROM t",
            "UPDATE v SET id = 9000 WHERE id = 7000 AND k = 1",
            "DROP VIEW v",
            "REPLACE INTO t (k) VALUES (2)",
        ];
        run(&mut c, &through_view).await;
        assert!(c.last_insert_id() > Some(9000), "{rule}");
        run(&mut c, &["DROP TABLE t"]).await;
    }
}
