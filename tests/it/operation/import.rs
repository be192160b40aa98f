//! Importing existing tables into the catalog, which succeeds only if their rows are placed as the sharding
//! rule requires.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::operation::shardctl::{ctl_cluster, ctl_ok, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Opens direct connections to both shards.
async fn shards(cluster: &Cluster) -> [Conn; 2] {
    let servers = servers_of(cluster, 2);
    [
        connect(servers[0].port).await,
        connect(servers[1].port).await,
    ]
}

async fn on_both(shards: &mut [Conn; 2], sql: &str) {
    for shard in shards {
        shard.query_drop(sql).await.unwrap();
    }
}

fn import(table: &str, clause: &str) -> String {
    ctl_ok(ctl_cluster(), &["table", "import", table, clause])
}

fn assert_refused(table: &str, clause: &str, why: &str) {
    refused(ctl_cluster(), &["table", "import", table, clause], why);
    // Other tests also have rules in this cluster.
    let rules = json(ctl_cluster(), &["rule", "list"]);
    let database = table.split('.').next();
    assert!(
        rules
            .as_array()
            .unwrap()
            .iter()
            .all(|rule| rule["database"].as_str() != database)
    );
}

#[tokio::test]
async fn import_verifies_row_placement() {
    let ctl = ctl_cluster();
    let mut servers = shards(ctl).await;
    on_both(&mut servers, "CREATE DATABASE im_one").await;
    let table = "CREATE TABLE im_one.t (id BIGINT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(9))";
    on_both(&mut servers, table).await;
    assert_refused("im_one.t", "HASH (id)", "CREATE DATABASE IF NOT EXISTS");

    let mut c = connect(ctl.port).await;
    c.query_drop("CREATE DATABASE IF NOT EXISTS im_one")
        .await
        .unwrap();
    let low = "(1, 'a'), (2, 'b')";
    let high = "(1001, 'c')";
    servers[0]
        .query_drop(format!("INSERT INTO im_one.t VALUES {low}"))
        .await
        .unwrap();
    servers[1]
        .query_drop(format!("INSERT INTO im_one.t VALUES {high}"))
        .await
        .unwrap();
    let range = |first: &str, second: &str| {
        format!(
            "RANGE (id) (PARTITION low VALUES LESS THAN (1000) ON {first}, \
             PARTITION high VALUES LESS THAN (2000) ON {second})"
        )
    };
    // Both shards have a misplaced row, and they are checked in parallel.
    assert_refused("im_one.t", &range("s2", "s1"), "but the rule places it on");
    assert_refused(
        "im_one.t",
        "RANGE (id) (PARTITION p VALUES LESS THAN (9) ON s1)",
        "matches no partition",
    );
    assert_refused("im_one.t", "REFERENCE", "differ between the shards");
    assert_refused("im_one.t", "HASH (id) ON (s9)", "no shard s9");
    assert_refused(
        "im_one.nothing",
        "HASH (id)",
        "there is no table im_one.nothing",
    );

    let right = range("s1", "s2");
    let output = ctl_ok(ctl, &["table", "import", "im_one.t", &right, "--dry-run"]);
    assert!(
        output.contains("3 rows are on the correct shards"),
        "{output}"
    );
    refused(ctl, &["table", "show", "im_one.t"], "does not exist");
    assert!(import("im_one.t", &right).contains("the next id is 1002"));
    c.query_drop("USE im_one").await.unwrap();
    let v: Option<String> = c
        .query_first("SELECT v FROM t WHERE id = 1001")
        .await
        .unwrap();
    assert_eq!(v.as_deref(), Some("c"));
    c.query_drop("INSERT INTO t (v) VALUES ('d')")
        .await
        .unwrap();
    assert_eq!(c.last_insert_id(), Some(1002));
    assert_refused("im_one.t", &right, "already exists");
}

#[tokio::test]
async fn import_of_unsharded_reference_and_mismatched_tables() {
    let ctl = ctl_cluster();
    let mut servers = shards(ctl).await;
    let mut c = connect(ctl.port).await;
    c.query_drop("CREATE DATABASE im_two").await.unwrap();
    c.query_drop("USE im_two").await.unwrap();
    servers[1]
        .query_drop("CREATE TABLE im_two.alone (id INT PRIMARY KEY)")
        .await
        .unwrap();
    servers[1]
        .query_drop("INSERT INTO im_two.alone VALUES (7)")
        .await
        .unwrap();
    assert_refused(
        "im_two.alone",
        "SINGLE ON s1",
        "no table im_two.alone on s1",
    );
    import("im_two.alone", "SINGLE ON s2");
    assert_eq!(
        c.query_first("SELECT id FROM alone").await.unwrap(),
        Some(7)
    );

    on_both(
        &mut servers,
        "CREATE TABLE im_two.city (id INT PRIMARY KEY, n VARCHAR(9))",
    )
    .await;
    on_both(
        &mut servers,
        "INSERT INTO im_two.city VALUES (1, 'x'), (2, 'y')",
    )
    .await;
    servers[1]
        .query_drop("UPDATE im_two.city SET n = 'z' WHERE id = 2")
        .await
        .unwrap();
    assert_refused("im_two.city", "REFERENCE", "differ between the shards");
    servers[1]
        .query_drop("UPDATE im_two.city SET n = 'y' WHERE id = 2")
        .await
        .unwrap();
    assert!(import("im_two.city", "REFERENCE").contains("2 rows, identical on every shard"));

    on_both(&mut servers, "CREATE TABLE im_two.odd (id INT PRIMARY KEY)").await;
    servers[1]
        .query_drop("ALTER TABLE im_two.odd ADD v INT")
        .await
        .unwrap();
    assert_refused(
        "im_two.odd",
        "HASH (id)",
        "differs on s2: extra column v (not in s1)",
    );
    on_both(
        &mut servers,
        "CREATE TABLE im_two.child (id INT PRIMARY KEY, FOREIGN KEY f (id) \
        REFERENCES city (id))",
    )
    .await;
    assert_refused("im_two.child", "HASH (id)", "may cross shards");

    on_both(
        &mut servers,
        "CREATE TABLE im_two.moved (id INT PRIMARY KEY)",
    )
    .await;
    on_both(
        &mut servers,
        "CREATE TRIGGER im_two.moves BEFORE INSERT ON im_two.moved FOR EACH ROW SET NEW.id = NEW.id + 1",
    )
    .await;
    assert_refused("im_two.moved", "HASH (id)", "trigger moves sets id");

    // An uncommitted writer blocks the import, which then fails.
    on_both(
        &mut servers,
        "CREATE TABLE im_two.busy (id INT PRIMARY KEY)",
    )
    .await;
    servers[0].query_drop("BEGIN").await.unwrap();
    servers[0]
        .query_drop("INSERT INTO im_two.busy VALUES (1)")
        .await
        .unwrap();
    assert_refused("im_two.busy", "HASH (id)", "cannot lock im_two.busy");
    servers[0].query_drop("ROLLBACK").await.unwrap();
    import("im_two.busy", "HASH (id)");
    assert_eq!(error_of(&mut c, "CREATE TABLE busy (id INT)").await.0, 1050);
}
