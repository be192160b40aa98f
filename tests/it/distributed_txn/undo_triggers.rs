//! Clients can neither change nor read the triggers of the undo log.

use crate::harness::cluster::{Cluster, connect, database, shared, transaction_mode};
use crate::harness::configured::servers_of;
use crate::harness::wait::{eventually, within_deadline};
use crate::operation::shardctl::json;
use crate::query::syntax::all_fail_with;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// Creates table `t` with undo triggers on both shards. Returns a connection to s2 and a trigger's name.
async fn with_undo_triggers(cluster: &Cluster, c: &mut Conn, db: &str) -> (Conn, String) {
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY LIST (id) \
         (PARTITION a VALUES IN (1, 3) ON s1, PARTITION b DEFAULT ON s2)",
        "SET shardwright_transaction_mode = compensating",
    ];
    run(c, &setup).await;
    for ids in [[1, 2], [4, 3]] {
        let [first, second] = ids.map(|id| format!("INSERT INTO t VALUES ({id})"));
        run(c, &["BEGIN", &first, &second, "COMMIT"]).await;
    }
    let mut shard = connect(servers_of(cluster, 2)[1].port).await;
    let rows: Vec<Row> = shard
        .query(format!("SHOW TRIGGERS FROM {db}"))
        .await
        .unwrap();
    (shard, rows[0].get(0).unwrap())
}

#[tokio::test]
async fn statements_on_undo_triggers_are_refused() {
    let (mut c, db) = database().await;
    let (_, name) = with_undo_triggers(shared(), &mut c, &db).await;
    let drop = format!("DROP TRIGGER {name}");
    let denied = [
        &format!("SHOW CREATE TRIGGER {name}"),
        drop.as_str(),
        &format!("DROP TRIGGER IF EXISTS {db}.`{}`", name.to_uppercase()),
        &format!("CREATE OR REPLACE TRIGGER {name} AFTER INSERT ON t FOR EACH ROW BEGIN END"),
        &format!("PREPARE s FROM '{drop}'"),
        &format!("EXECUTE IMMEDIATE '{drop}'"),
        &format!("SET STATEMENT max_statement_time = 100 FOR {drop}"),
        &format!("CREATE PROCEDURE p() {drop}"),
    ];
    all_fail_with(&mut c, 1227, &denied).await;
    let error = c.exec_drop(&drop, ()).await.unwrap_err();
    assert!(error.to_string().contains("1227"), "{error}");
}

/// Returns the statements that fail or return rows, with their results.
async fn leaking(c: &mut Conn, statements: &[&str]) -> Vec<String> {
    let mut leaks = Vec::new();
    for sql in statements {
        let text = c.query::<Row, _>(*sql).await;
        if !text.as_ref().is_ok_and(Vec::is_empty) {
            leaks.push(format!("{sql}: {text:?}"));
        }
    }
    leaks
}

#[tokio::test]
async fn undo_triggers_are_hidden_from_listings() {
    // Tables of other tests would make some of these queries span shards.
    let cluster = Cluster::start("undo-listing", 2, &[]);
    let db = "d";
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE d", "USE d"]).await;
    with_undo_triggers(&cluster, &mut c, db).await;
    let here = format!("WHERE TRIGGER_SCHEMA = '{db}'");
    let bodies = format!("SELECT ACTION_STATEMENT FROM information_schema.triggers {here}");
    let listings = [
        "SHOW FULL TRIGGERS",
        "PREPARE s FROM 'SHOW TRIGGERS'",
        "EXECUTE s",
        &bodies,
        &format!("{bodies} AND ACTION_STATEMENT + 0"),
        "SHOW WARNINGS",
        &format!("SET @body = ({bodies} LIMIT 1)"),
        "SELECT @body FROM DUAL WHERE @body IS NOT NULL",
        &format!("CREATE TEMPORARY TABLE bodies {bodies}"),
        &format!("INSERT INTO bodies {bodies}"),
        "SELECT * FROM bodies",
        "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shardwright_sys' \
         AND TABLE_NAME LIKE 'row_lock'",
        // With this table, the listings of two shards are merged.
        "CREATE TABLE far (id INT) SHARD BY SINGLE ON s2",
        "SHOW TRIGGERS",
        "DROP TABLE far",
    ];
    assert_eq!(leaking(&mut c, &listings).await, [""; 0]);
    for sql in ["SHOW FULL TRIGGERS", &bodies] {
        assert_eq!(c.exec::<Row, _, _>(sql, ()).await.unwrap(), []);
    }
    let unfiltered = [
        "CREATE PROCEDURE p() SHOW TRIGGERS",
        "BEGIN NOT ATOMIC SHOW FULL TRIGGERS; END",
        &format!("CREATE PROCEDURE q() {bodies}"),
        &format!("CREATE VIEW v AS {bodies}"),
        "SHOW TRIGGERS WHERE Statement + 0",
    ];
    all_fail_with(&mut c, 1235, &unfiltered).await;
    run(&mut c, &["USE information_schema"]).await;
    let shadowed =
        format!("WITH TRIGGERS AS (SELECT * FROM TRIGGERS {here}) SELECT * FROM TRIGGERS");
    all_fail_with(&mut c, 1235, &[&shadowed]).await;
    cluster.stop();
}

#[tokio::test]
async fn inspect_reports_a_missing_undo_trigger() {
    let cluster = Cluster::start("undo-trigger", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE d", "USE d"]).await;
    let (mut shard, name) = with_undo_triggers(&cluster, &mut c, "d").await;
    let report = json(&cluster, &["inspect"]).to_string();
    assert!(!report.contains("undo trigger"), "{report}");
    run(&mut shard, &[&format!("DROP TRIGGER d.{name}")]).await;
    let report = json(&cluster, &["inspect"]).to_string();
    assert!(
        report.contains(&format!("{name} of d.t is missing")),
        "{report}"
    );
    cluster.stop();
}

/// Runs `statements`, and returns how many of those that reach `shard` match the regular expression.
async fn count_sent(c: &mut Conn, shard: &mut Conn, statements: &[&str], pattern: &str) -> usize {
    run(
        shard,
        &["TRUNCATE mysql.general_log", "SET GLOBAL general_log = 1"],
    )
    .await;
    run(c, statements).await;
    run(shard, &["SET GLOBAL general_log = 0"]).await;
    let count = format!("SELECT COUNT(*) FROM mysql.general_log WHERE argument RLIKE '{pattern}'");
    shard.query_first(count).await.unwrap().unwrap()
}

#[tokio::test]
async fn schema_changes_leave_unaffected_undo_logs_alone() {
    let cluster = Cluster::start("undo-locality", 2, &[]);
    let mut c = connect(cluster.port).await;
    cluster.set("undo_log_setup", "ahead");
    run(&mut c, &["CREATE DATABASE d", "USE d"]).await;
    let (mut shard, _) = with_undo_triggers(&cluster, &mut c, "d").await;
    run(&mut shard, &["SET GLOBAL log_output = 'TABLE'"]).await;
    let write = [
        "BEGIN",
        "DELETE FROM t WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
        "ROLLBACK",
    ];
    // Every check of an undo log by a writer ends with this estimate.
    let check = "^SELECT IF.AVG_ROW_LENGTH";
    run(
        &mut c,
        &["CREATE TABLE other (id INT PRIMARY KEY, n INT) SHARD BY HASH (id)"],
    )
    .await;
    let harmless = [
        "CREATE INDEX by_n ON other (n)",
        "DROP INDEX by_n ON other",
        "ALTER TABLE other ALTER n SET DEFAULT 1, COMMENT 'new'",
        "ALTER TABLE other DISABLE KEYS",
    ];
    assert_eq!(
        count_sent(&mut c, &mut shard, &harmless, "DROP TRIGGER").await,
        0
    );
    assert_eq!(count_sent(&mut c, &mut shard, &write, check).await, 0);
    run(&mut c, &["ALTER TABLE t ADD n INT"]).await;
    assert_eq!(count_sent(&mut c, &mut shard, &write, check).await, 1);
    cluster.stop();
}

/// Returns an SQL expression for the name of the lock under which a table's undo log is set up.
fn setup_lock(db: &str, table: &str) -> String {
    let query = txn::undo::before_images(&catalog::TableName::new(db, table), &[]);
    let mut words = query.split([' ', '.']);
    let undo_table = words.find(|word| word.starts_with("undo_")).unwrap();
    shard::account::lock_name(undo_table)
}

#[tokio::test]
async fn undo_log_of_a_parent_is_restored_after_a_deadlock_with_another_setup() {
    if transaction_mode().is_some_and(|mode| mode != "compensating") {
        return;
    }
    let (mut c, db) = database().await;
    let (mut rival, _) = with_undo_triggers(shared(), &mut c, &db).await;
    let parent_lock = setup_lock(&db, "t");
    let child_lock = setup_lock(&db, "u");
    // Like a background pass that sets up the child, the rival locks the child and then the parent.
    run(&mut rival, &[&format!("DO GET_LOCK({child_lock}, 60)")]).await;
    let win_deadlock = async {
        let is_held = format!("SELECT IS_USED_LOCK({parent_lock}) IS NOT NULL");
        eventually("the proxy restores the parent", async || {
            rival.query_first(&is_held).await.unwrap() == Some(true)
        })
        .await;
        // The later request loses, and the proxy keeps repeating its own.
        let take = format!("SELECT GET_LOCK({parent_lock}, 60)");
        while rival.query_drop(&take).await.is_err() {}
        run(&mut rival, &["DO RELEASE_ALL_LOCKS()"]).await;
    };
    let create_child = [
        "CREATE TABLE u (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (id)) SHARD BY LIST (id) \
         (PARTITION a VALUES IN (1, 3) ON s1, PARTITION b DEFAULT ON s2)",
    ];
    tokio::join!(
        run(&mut c, &create_child),
        within_deadline("the rival", win_deadlock)
    );
    // Having read the child, this transaction could not create the parent's triggers on it.
    let write = [
        "BEGIN",
        "DELETE FROM t WHERE id = 1",
        "SELECT * FROM u WHERE id = 2 FOR UPDATE",
        "DELETE FROM t WHERE id = 2",
        "COMMIT",
    ];
    run(&mut c, &write).await;
}

/// MariaDB caches a table with the syntax error that a KILL causes while it parses the table's triggers.
#[tokio::test]
async fn table_whose_trigger_parsing_was_killed_recovers() {
    let (mut c, db) = database().await;
    c.query_drop("CREATE TABLE t (i INT) SHARD BY SINGLE ON s1")
        .await
        .unwrap();
    let mut victim = connect(shared().shard_port).await;
    let mut killer = connect(shared().shard_port).await;
    let body = "SET z = 1 + 2 + 3; ".repeat(1_000);
    let trigger = format!(
        "CREATE TRIGGER {db}.slow AFTER INSERT ON {db}.t FOR EACH ROW BEGIN DECLARE z INT; {body} END"
    );
    victim.query_drop(trigger).await.unwrap();
    let insert = format!("INSERT INTO {db}.t VALUES (1)");
    // The error depends on whether the KILL arrives before or after the trigger's name is parsed.
    for error in ["Unknown trigger", "Trigger 'slow'"] {
        for attempt in 0..300 {
            run(&mut killer, &[&format!("FLUSH LOCAL TABLES {db}.t")]).await;
            let micros = attempt % 30 * 100;
            let id = victim.id();
            let kill = format!("DO SLEEP({micros}e-6); KILL QUERY {id}");
            let _ = tokio::join!(victim.query_drop(&insert), killer.query_drop(&kill));
            let written = killer.query_drop(&insert).await;
            if written.is_err_and(|e| e.to_string().contains(error)) {
                break;
            }
        }
        let what = format!("the table can be written after \"{error}\"");
        eventually(&what, async || c.query_drop(&insert).await.is_ok()).await;
    }
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// Runs `statement` while `shard` caches table `t` in that state, and checks that no other trigger is lost.
async fn assert_keeps_unparsed_triggers(c: &mut Conn, shard: &mut Conn, db: &str, statement: &str) {
    // Whoever opens the table holds its metadata lock while it parses this, so more would starve `statement`.
    let body = "SET z = 1 + 2 + 3; ".repeat(500);
    for name in ["slow", "later"] {
        let trigger = format!(
            "CREATE TRIGGER {db}.{name} AFTER DELETE ON {db}.t FOR EACH ROW BEGIN DECLARE z INT; {body} END"
        );
        shard.query_drop(trigger).await.unwrap();
    }
    run(shard, &[&format!("FLUSH LOCAL TABLES {db}.t")]).await;
    let interrupted = format!("SET STATEMENT max_statement_time = 0.001 FOR SELECT * FROM {db}.t");
    let _ = shard.query_drop(interrupted).await;
    run(c, &[statement]).await;
    let show = ["slow", "later"].map(|name| format!("SHOW CREATE TRIGGER {db}.{name}"));
    run(shard, &[&show[0], &show[1]]).await;
}

#[tokio::test]
async fn schema_change_after_interrupted_trigger_parsing_keeps_the_triggers() {
    let (mut c, db) = database().await;
    let (mut shard, _) = with_undo_triggers(shared(), &mut c, &db).await;
    assert_keeps_unparsed_triggers(&mut c, &mut shard, &db, "TRUNCATE TABLE t").await;
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

#[tokio::test]
async fn drop_trigger_after_interrupted_trigger_parsing_keeps_the_others() {
    for is_in_catalog in [true, false] {
        let (mut c, db) = database().await;
        let mut shard = connect(shared().shard_port).await;
        run(
            &mut c,
            &["CREATE TABLE t (id INT PRIMARY KEY, n INT) SHARD BY HASH (id)"],
        )
        .await;
        let create =
            format!("CREATE TRIGGER {db}.g BEFORE INSERT ON {db}.t FOR EACH ROW SET NEW.n = 1");
        let creator = if is_in_catalog { &mut c } else { &mut shard };
        run(creator, &[&create]).await;
        assert_keeps_unparsed_triggers(&mut c, &mut shard, &db, "DROP TRIGGER IF EXISTS g").await;
        c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
    }
}
