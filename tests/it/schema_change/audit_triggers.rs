//! Triggers of sharded tables that insert rows with generated ids, or call a procedure.

use super::interpreted_programs::{assert_fails, value};
use super::stored_objects::run;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

const AUDITED: &str = "BEGIN IF NEW.balance <> OLD.balance THEN \
    INSERT INTO audit (id, account, what) VALUES (NULL, NEW.id, CONCAT(LEFT(USER(), 5), NEW.balance)); \
    END IF; END";

const SCHEMA: [&str; 8] = [
    "CREATE TABLE account (id INT PRIMARY KEY, balance INT) /*!999990 SHARD BY HASH (id) */",
    "CREATE TABLE audit (id INT AUTO_INCREMENT PRIMARY KEY, account INT NOT NULL, what VARCHAR(20)) \
     /*!999990 SHARD BY HASH (account) */",
    "CREATE TABLE closed (account INT PRIMARY KEY, balance INT) /*!999990 SHARD BY HASH (account) */",
    "CREATE TABLE lone (id INT AUTO_INCREMENT PRIMARY KEY)",
    "CREATE PROCEDURE note_closed(a BIGINT, b INT) BEGIN \
     IF b < 0 THEN SIGNAL SQLSTATE '45000'; END IF; INSERT INTO closed VALUES (a, b); END",
    "CREATE PROCEDURE credit(a INT) UPDATE account SET balance = balance + 1 WHERE id = a",
    "CREATE TRIGGER opened AFTER INSERT ON account FOR EACH ROW INSERT audit SET account = NEW.id, what = \
     'opened'",
    "CREATE TRIGGER closing BEFORE DELETE ON account FOR EACH ROW CALL note_closed(OLD.id, OLD.balance)",
];

const WRITES: [&str; 18] = [
    "INSERT INTO account VALUES (1, 1)",
    "INSERT INTO account VALUES (2, 2), (3, 3), (4, 4), (5, -9)",
    "INSERT INTO account WITH RECURSIVE n (i) AS (SELECT 6 UNION ALL SELECT i + 1 FROM n WHERE i < 300) \
     SELECT i, i FROM n",
    "UPDATE account SET balance = balance + 1 WHERE id = 1",
    "UPDATE account SET balance = balance + 1 WHERE id > 0",
    "INSERT INTO audit (account, what) VALUES (1, 'by hand')",
    "INSERT INTO account VALUES (1, 0), (301, 0) ON DUPLICATE KEY UPDATE balance = 50",
    "INSERT INTO account VALUES (302, 0), (303, 0), (2, 0)",
    "CALL credit(2)",
    "BEGIN",
    "UPDATE account SET balance = 7 WHERE id = 3",
    "UPDATE IGNORE account SET balance = balance * 2 WHERE id < 200",
    "COMMIT",
    "UPDATE account SET balance = 0 WHERE id > 9 ORDER BY id LIMIT 30",
    "DELETE FROM account WHERE id < 9",
    "DELETE FROM account WHERE id > 290",
    "REPLACE INTO account VALUES (4, 0)",
    "INSERT INTO lone VALUES ()",
];

const CONTENTS: [&str; 5] = [
    "SELECT GROUP_CONCAT(what ORDER BY id) FROM audit GROUP BY account ORDER BY account",
    "SELECT COUNT(DISTINCT id) FROM audit",
    "SELECT CONCAT(id, ' ', balance) FROM account ORDER BY id",
    "SELECT CONCAT(account, ' ', balance) FROM closed ORDER BY account",
    "SELECT action_statement FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY \
     trigger_name",
];

async fn outcome(conn: &mut Conn, sql: &str) -> Result<(u64, Option<u64>), u16> {
    match conn.query_drop(sql).await {
        Ok(()) => Ok((
            conn.affected_rows(),
            conn.last_insert_id().filter(|_| !sql.contains("audit")),
        )),
        Err(mysql_async::Error::Server(error)) => Err(error.code),
        Err(other) => panic!("{sql}: {other}"),
    }
}

/// Leaves the database `audited`.
async fn writes_match_a_single_server(cluster: &Cluster, second: &Cluster) {
    let mut proxies = [connect(cluster.port).await, connect(second.port).await];
    let mut plain = connect(cluster.shard_port).await;
    let updated = format!("CREATE TRIGGER updated AFTER UPDATE ON account FOR EACH ROW {AUDITED}");
    for (conn, database) in [(&mut proxies[0], "audited"), (&mut plain, "plain_audited")] {
        run(
            conn,
            &[
                &format!("CREATE DATABASE {database}"),
                &format!("USE {database}"),
            ],
        )
        .await;
        run(conn, &SCHEMA).await;
        run(conn, &[&updated]).await;
    }
    run(&mut proxies[1], &["USE audited"]).await;
    for (n, sql) in WRITES.into_iter().enumerate() {
        let is_on_second = (3..6).contains(&n);
        let ours = outcome(&mut proxies[usize::from(is_on_second)], sql).await;
        assert_eq!(ours, outcome(&mut plain, sql).await, "{sql}");
    }
    for conn in [&mut proxies[0], &mut plain] {
        conn.exec_drop("UPDATE account SET balance = ? WHERE id > ?", (5, 100))
            .await
            .unwrap();
    }
    for sql in CONTENTS {
        let ours: Vec<String> = proxies[0].query(sql).await.unwrap();
        assert_eq!(ours, plain.query::<String, _>(sql).await.unwrap(), "{sql}");
    }
}

async fn what_would_leave_the_shard_is_refused(root: &mut Conn) {
    let calling =
        |call| format!("CREATE TRIGGER g AFTER INSERT ON closed FOR EACH ROW CALL {call}");
    let setup = [
        "CREATE PROCEDURE narrow(a TINYINT) DELETE FROM audit WHERE account = a",
        "CREATE PROCEDURE wide() DELETE FROM audit WHERE account > 0",
        "CREATE PROCEDURE unsharded() INSERT INTO lone VALUES ()",
        "CREATE PROCEDURE early(a INT) DELETE FROM later WHERE id = a + 1",
    ];
    run(root, &setup).await;
    for (sql, why) in [
        (calling("narrow(NEW.balance)"), "needs NEW.account"),
        (calling("narrow(NEW.account)"), "needs the type"),
        (calling("wide()"), "without equating"),
        (calling("unsharded()"), "no sharded or reference table"),
        (calling("missing()"), "does not exist"),
        ("DROP PROCEDURE note_closed".into(), "trigger closing"),
        ("DROP TABLE closed".into(), "trigger closing"),
        (
            "ALTER TABLE audit RENAME COLUMN id TO n".into(),
            "drop the trigger",
        ),
        (
            "CREATE PROCEDURE p() DO 1 /* IF CAST(@shardwright_id_ */ + 1".into(),
            "@shardwright_",
        ),
    ] {
        assert_fails(root, &sql, 1235, why).await;
    }
    let later = "CREATE TABLE later (id INT PRIMARY KEY)";
    run(root, &[&calling("early(NEW.account)"), later]).await;
    assert_fails(
        root,
        "INSERT INTO closed VALUES (999, 0)",
        1235,
        "calls early",
    )
    .await;
    assert_fails(root, "DELETE FROM account WHERE id = 9", 1235, "trigger").await;
    run(
        root,
        &["DROP TRIGGER g", "DELETE FROM account WHERE id = 9"],
    )
    .await;
}

async fn a_session_gets_the_variables_of_a_nested_trigger(root: &mut Conn) {
    let setup = [
        "CREATE TABLE harmful (id INT)",
        "CREATE TRIGGER assigns BEFORE INSERT ON harmful FOR EACH ROW SET @fired = NEW.id",
        "CREATE TABLE direct (id INT)",
        "CREATE TRIGGER copies AFTER INSERT ON direct FOR EACH ROW INSERT INTO harmful VALUES (NEW.id)",
        "INSERT INTO direct VALUES (7)",
    ];
    run(root, &setup).await;
    assert_eq!(value(root, "SELECT @fired").await, "7");
}

async fn the_stream_has_the_original_texts(root: &mut Conn) {
    let purge = "DO DELETE FROM audit WHERE what = LEFT(USER(), 0)";
    let setup = [
        "CREATE PROCEDURE me() SELECT USER()",
        &format!("CREATE EVENT purging ON SCHEDULE EVERY 1 DAY {purge}"),
    ];
    run(root, &setup).await;
    let mut texts = String::new();
    eventually("the stream has the event", async || {
        let info = |event: Row| event.get::<String, _>("Info").unwrap();
        texts = root
            .query_map("SHOW BINLOG EVENTS", info)
            .await
            .unwrap()
            .concat();
        texts.contains("purging")
    })
    .await;
    for written in [
        purge,
        AUDITED,
        "me() SELECT USER()",
        "ROW CALL note_closed(",
    ] {
        assert!(texts.contains(written), "{written}: {texts}");
    }
}

/// Runs everything on a cluster with two proxies.
pub(super) async fn scenario(cluster: &Cluster, second: &Cluster) {
    ctl_ok(cluster, &["stream", "enable", "--yes"]);
    writes_match_a_single_server(cluster, second).await;
    let root = &mut connect(cluster.port).await;
    run(
        root,
        &[
            "USE audited",
            "ALTER TABLE audit MODIFY id BIGINT AUTO_INCREMENT",
        ],
    )
    .await;
    what_would_leave_the_shard_is_refused(root).await;
    a_session_gets_the_variables_of_a_nested_trigger(root).await;
    the_stream_has_the_original_texts(root).await;
    let direct = "UPDATE audited.account SET balance = -5";
    assert_fails(
        &mut connect(cluster.shard_port).await,
        direct,
        1467,
        "through a proxy",
    )
    .await;
}
