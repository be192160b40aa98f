//! The proxy's system database, `shardwright`, as a session's current database.

use crate::harness::cluster::{connect, error_of, plain, shared};
use crate::operation::observability::table;
use crate::operation::shardctl::ctl_ok;
use crate::query::compare::Pair;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// Returns the first column of each result row.
async fn listed(c: &mut Conn, sql: &str) -> Vec<String> {
    let rows: Vec<Row> = c.query(sql).await.unwrap();
    rows.iter().map(|r| r.get(0).unwrap()).collect()
}

#[tokio::test]
async fn system_database_can_be_the_current_database() {
    let mut c = table(shared(), "beside").await;
    c.query_drop("USE shardwright").await.unwrap();
    let current: Option<(String, String)> =
        c.query_first("SELECT DATABASE(), SCHEMA()").await.unwrap();
    assert_eq!(current, Some(("shardwright".into(), "shardwright".into())));
    let tables = listed(&mut c, "SHOW TABLES").await;
    assert!(tables.len() > 10 && tables.is_sorted(), "{tables:?}");
    let some = ["shards", "sessions", "slow_log", "settings"];
    for sql in [
        "SHOW FULL TABLES LIKE 's%'",
        "SHOW TABLES FROM shardwright WHERE Tables_in_shardwright LIKE 's%'",
    ] {
        let found = listed(&mut c, sql).await;
        assert!(
            found.len() == 4 && some.iter().all(|t| found.contains(&t.to_string())),
            "{found:?}"
        );
    }
    // Each table has the columns that DESCRIBE lists.
    for table in &tables {
        let described = listed(&mut c, &format!("DESCRIBE {table}")).await;
        let mut all = c
            .query_iter(format!("SELECT * FROM {table}"))
            .await
            .unwrap();
        let columns: Vec<_> = all
            .columns_ref()
            .iter()
            .map(|c| c.name_str().to_string())
            .collect();
        all.collect::<Row>().await.unwrap();
        drop(all);
        assert_eq!(described, columns);
    }
    assert_eq!(
        listed(&mut c, "SHOW FULL COLUMNS FROM shards LIKE 'h%'").await,
        ["host"]
    );
    // A prepared statement can join system tables with user tables.
    let sql = "SELECT shard FROM shards, beside.t WHERE t.id = ? AND shard = ? AND DATABASE() = ?";
    c.query_drop("INSERT IGNORE INTO beside.t VALUES (1, 1)")
        .await
        .unwrap();
    let found: Vec<String> = c.exec(sql, (1, "s1", "shardwright")).await.unwrap();
    assert_eq!(found, ["s1"]);
}

#[tokio::test]
async fn system_database_exists_on_no_shard() {
    let mut c = table(shared(), "afar").await;
    c.query_drop("USE shardwright").await.unwrap();
    for (sql, code) in [
        ("SELECT * FROM tables", 1046),
        ("SELECT * FROM shardwright.tables", 1146),
        (
            "SELECT p.user FROM processlist AS p GROUP BY p.user WITH ROLLUP",
            1046,
        ),
        ("CREATE TABLE afar.copied AS SELECT * FROM partitions", 1046),
        ("SET @n = (SELECT COUNT(*) FROM partitions)", 1046),
        ("INSERT INTO t VALUES (1, 1)", 1046),
        ("CREATE TABLE t (id INT)", 1049),
        ("SHOW COLUMNS FROM tables", 1146),
        ("SHOW TABLE STATUS", 1049),
        ("CREATE DATABASE shardwright", 1007),
    ] {
        let (found, text) = error_of(&mut c, sql).await;
        assert_eq!(found, code, "{sql}: {text}");
    }
    // A CTE takes precedence over a table of the same name.
    for sql in [
        "WITH tables AS (SELECT 1) SELECT * FROM tables",
        "WITH jobs AS (SELECT 1) SELECT * FROM jobs",
        "WITH a AS (SELECT 1), jobs (n) AS (SELECT * FROM a) SELECT n FROM jobs AS j",
    ] {
        let one: Option<u8> = c.query_first(sql).await.unwrap();
        assert_eq!(one, Some(1), "{sql}");
    }
}

#[tokio::test]
async fn pinned_connection_cannot_switch_to_the_system_database() {
    let mut c = table(shared(), "beyond").await;
    for sql in ["BEGIN", "SELECT * FROM t WHERE id = 1"] {
        c.query_drop(sql).await.unwrap();
    }
    assert_eq!(error_of(&mut c, "USE shardwright").await.0, 1235);
    c.query_drop("COMMIT").await.unwrap();
    // A statement prepared in another database switches the pinned connection to that database.
    let prepared = c.prep("SELECT id FROM t WHERE id = 1").await.unwrap();
    for sql in ["USE shardwright", "BEGIN"] {
        c.query_drop(sql).await.unwrap();
    }
    let _: Vec<u64> = c.exec(&prepared, ()).await.unwrap();
    for sql in ["SELECT * FROM t", "DELETE FROM t WHERE id = 1"] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!([1046, 1235].contains(&code), "{sql}: {code} {text}");
    }
    for sql in ["ROLLBACK", "USE beyond"] {
        c.query_drop(sql).await.unwrap();
    }
    assert!(
        listed(&mut c, "SHOW TABLES")
            .await
            .contains(&"t".to_string())
    );
}

#[tokio::test]
async fn any_user_can_use_the_system_database() {
    let cluster = crate::operation::shardctl::ctl_cluster();
    crate::security::users::databases(&["beheld"]).await;
    crate::security::users::add(cluster, "passer", "p");
    ctl_ok(cluster, &["user", "grant", "passer", "beheld", "read"]);
    let mut c = crate::security::users::log_in("passer", "p", "shardwright")
        .await
        .unwrap();
    c.query_drop("USE shardwright").await.unwrap();
    let own: Option<bool> = c
        .query_first("SELECT SUM(user <> 'passer') = 0 FROM sessions")
        .await
        .unwrap();
    assert_eq!(own, Some(true));
    assert!(listed(&mut c, "SHOW TABLES").await.len() > 10);
    assert_eq!(listed(&mut c, "DESCRIBE shards host").await, ["host"]);
    for (sql, codes) in [
        ("SELECT * FROM audit", vec![1142]),
        ("SELECT * FROM s", vec![1046]),
        ("SELECT * FROM processlist", vec![1046]),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(codes.contains(&code), "{sql}: {code} {text}");
    }
}

/// If these databases were in the catalog they could be granted and dropped, and client accounts would get
/// privileges on them.
#[tokio::test]
async fn internal_shard_databases_cannot_become_user_databases() {
    let mut c = connect(shared().port).await;
    run(&mut c, &["CREATE USER outsider IDENTIFIED BY 'p'"]).await;
    for name in ["shardwright_move", "shardwright_sys", "mysql", "sys"] {
        let create = format!("CREATE DATABASE {name}");
        assert_eq!(error_of(&mut c, &create).await.0, 1007, "{name}");
        run(&mut c, &[&format!("CREATE DATABASE IF NOT EXISTS {name}")]).await;
        let grant = format!("GRANT SELECT ON {name}.* TO outsider");
        assert_eq!(
            c.query_drop(grant).await.is_err(),
            name.contains('_'),
            "{name}"
        );
    }
    assert_eq!(error_of(&mut c, "USE shardwright_move").await.0, 1049);
    run(&mut c, &["DROP USER outsider"]).await;
}

#[tokio::test]
async fn show_databases_like_matches_a_single_server() {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    let mut pair = Pair::between(ours.await, theirs.await, "by_pattern").await;
    pair.read("SHOW DATABASES LIKE 'by_patt%'").await;
    pair.read("SHOW SCHEMAS LIKE 'BY_PATT%'").await;
    pair.check(20);
    let mut c = connect(shared().port).await;
    assert!(
        listed(&mut c, "SHOW DATABASES LIKE 'mysql'")
            .await
            .is_empty()
    );
}
