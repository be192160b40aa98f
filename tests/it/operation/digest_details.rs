//! A digest has its plans, errors and tags, even if none of its statements is slow.

use crate::harness::cluster::connect;
use crate::harness::wait::eventually;
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_statements_have_plans_errors_and_tags_without_literals() {
    let cluster = MultiProxy::with_shards("digest-details", 1).first;
    cluster.set("slow_log.samples_per_second_max", "10");
    let mut c = connect(cluster.port).await;
    let rows = Vec::from_iter((0..5_000).map(|n| format!("({n}, '{n}')"))).join(", ");
    for sql in [
        "CREATE DATABASE details",
        "USE details",
        "CREATE TABLE people (id INT PRIMARY KEY, phone VARCHAR(20), UNIQUE KEY (phone))",
        &format!("INSERT INTO people VALUES {rows}, (-1, '987654321')"),
        "CREATE TRIGGER fill BEFORE UPDATE ON people FOR EACH ROW SET NEW.phone = '987654321'",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let unknown = "SELECT nickname FROM people /*release='v2'*/";
    c.prep(unknown).await.unwrap_err();
    for failing in [
        "ALTER TABLE people ADD INDEX (missing)",
        "INSERT INTO people VALUES (-2, '987654321')",
        "SELECT * FROM (SELECT '987654321', '987654321') d",
        "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 30001, MESSAGE_TEXT = 'account DE987654321'",
    ] {
        c.query_drop(failing).await.unwrap_err();
    }
    let top = || ctl_ok(&cluster, &["top", "--details", "--limit", "100"]);
    let mut run_until = async |setup: &str, shown: &str| {
        c.query_drop(setup).await.unwrap();
        eventually(shown, async || {
            let sql = "SELECT id FROM people WHERE phone = ? /*route='%2Ffind'*/";
            for _ in 0..200 {
                c.exec_drop(sql, (987_654_321,)).await.unwrap();
            }
            top().contains(shown)
        })
        .await;
    };
    run_until("ANALYZE TABLE people", "people index phone").await;
    run_until("ALTER TABLE people MODIFY phone INT", "people const phone").await;
    let text = top();
    for part in [
        "Kind: single shard. Rows examined: about",
        "Rows examined: unknown",
        "Kind: schema change",
        "details.people: unsharded",
        "Unique index phone (phone)",
        "Trigger fill, BEFORE UPDATE",
        "Schema change of details.people: ALTER TABLE people MODIFY",
        "Warning: Cannot use key `phone`",
        "Unknown column 'nickname'",
        "Duplicate entry ? for key 'phone'",
        "in a row in one session",
        "Tag release='v2'",
        "Tag route='/find'",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains(": ALTER TABLE people ADD"), "{text}");
    assert!(!text.contains("987654321"), "{text}");
    let delete = "DELETE FROM people WHERE id = 7";
    c.query_drop(format!("BEGIN; {delete}; {delete}; DO 1"))
        .await
        .unwrap();
    let sessions = ctl_ok(&cluster, &["session", "list"]);
    let step = "2 × DELETE FROM people WHERE id = ? on s1";
    assert!(sessions.contains(step), "{sessions}");
    drop(c);
    cluster.stop();
}
