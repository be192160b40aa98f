//! Every shard locks the reference rows of an answer: without copies where that is possible, and where each
//! shard could come to other rows.

use crate::cluster::{Cluster, connect, error_of};
use crate::locked_changes::changed;
use crate::locked_references::{effect, fill, kept_out};
use crate::locked_rows::{Site, sites};
use crate::objects::{run, shards};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn joins_with_reference_rows_need_no_copies() {
    let log = ["log-bin=log", "binlog-format=MIXED"];
    let cluster = Cluster::start("locks_log", 2, &log.map(|o| ["--shard-option", o]).concat());
    let [_, theirs] = sites().await;
    let create = format!("CREATE DATABASE {}", theirs.database);
    run(&mut connect(cluster.port).await, &[&create]).await;
    let ours = Site {
        port: cluster.port,
        ..theirs.clone()
    };
    tokio::join!(fill(&ours), fill(&theirs));
    let join = "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE";
    let by_key = [1, 5, 6, 11].map(|id| format!("{join} k.id = {id} FOR UPDATE"));
    let others = [
        format!("{join} k.id = ? LIMIT 1 FOR UPDATE NOWAIT"),
        format!("{join} k.id = 3 AND k.n LIKE BINARY '3%' FOR UPDATE"),
        format!("{join} k.id = 99 FOR UPDATE"),
        "SELECT COUNT(x.id) FROM k LEFT JOIN r x ON x.id = k.n LEFT JOIN r y ON y.id = k.id \
         WHERE k.id = 7 AND NOW() > 0 FOR UPDATE"
            .to_string(),
        "SELECT r.n FROM one JOIN r ON r.id = one.n WHERE one.id = ? FOR UPDATE".to_string(),
        "SELECT n FROM r WHERE id = ? LIMIT 1 FOR UPDATE".to_string(),
        "SELECT n FROM r ORDER BY id LIMIT 2 FOR UPDATE".to_string(),
    ];
    for sql in by_key.iter().chain(&others) {
        let (got, expected) = tokio::join!(effect(&ours, sql), effect(&theirs, sql));
        assert_eq!(got, expected, "{sql}");
    }
    cluster.stop();
}

#[tokio::test]
async fn who_waits_for_its_own_row_holds_no_reference_row() {
    for site in &sites().await {
        fill(site).await;
        let (mut c, mut other) = site.pair().await;
        for id in [1, 5, 9, 13] {
            let change = format!("UPDATE k SET n = n WHERE id = {id}");
            run(&mut other, &["BEGIN", &change]).await;
            let join =
                format!("SELECT 1 FROM k JOIN r ON r.id = k.n WHERE k.id = {id} FOR UPDATE NOWAIT");
            run(&mut c, &["BEGIN"]).await;
            assert_eq!(changed(&mut c, &join).await, Err(1205));
            run(
                &mut other,
                &["SELECT 1 FROM r FOR UPDATE NOWAIT", "ROLLBACK"],
            )
            .await;
            run(&mut c, &["ROLLBACK"]).await;
        }
    }
}

#[tokio::test]
async fn shards_that_would_take_other_first_rows_lock_those_of_the_answer() {
    let [site, _] = sites().await;
    fill(&site).await;
    // It stands for anything that gives a shard another plan, as its statistics do.
    let [_, mut second] = shards().await;
    let index = format!("ALTER TABLE {}.r ADD KEY (n DESC)", site.database);
    run(&mut second, &[&index]).await;
    let (mut c, mut other) = site.pair().await;
    for sql in [
        "SELECT id FROM r LIMIT 1 FOR UPDATE",
        "SELECT id, n FROM r WHERE n > 0 LIMIT 1 FOR UPDATE",
        "SELECT r.id FROM r LEFT JOIN one ON one.id = r.n LIMIT 1 FOR UPDATE",
    ] {
        run(&mut c, &["BEGIN"]).await;
        let row: Option<mysql_async::Row> = c.query_first(sql).await.unwrap();
        assert_eq!(row.unwrap().get(0), Some(1), "{sql}");
        let waiting = kept_out(&mut other, &site).await;
        for id in [1, 5, 9, 13] {
            let shared = format!("p.id = {id} LOCK IN SHARE MODE");
            assert!(waiting.iter().any(|w| w.contains(&shared)), "{sql}: {id}");
        }
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn all_copies_of_a_reference_table_skip_the_same_rows() {
    let [site, _] = sites().await;
    fill(&site).await;
    let (mut c, mut other) = site.pair().await;
    let make = "CREATE TABLE q (id INT PRIMARY KEY) COMMENT 'shard by reference'";
    run(&mut c, &[make, "INSERT INTO q VALUES (1), (2)"]).await;
    for id in [1, 5, 9, 13] {
        let share =
            format!("SELECT 1 FROM k JOIN q ON q.id = k.n WHERE k.id = {id} LOCK IN SHARE MODE");
        run(&mut other, &["BEGIN", &share]).await;
        let take = "UPDATE r SET n = 0 WHERE id IN (SELECT id FROM q FOR UPDATE SKIP LOCKED)";
        run(&mut c, &["BEGIN", take]).await;
        let taken = "SELECT k.id FROM k JOIN r ON r.id = k.n WHERE r.n = 0 ORDER BY k.id";
        assert_eq!(
            c.query::<u32, _>(taken).await.unwrap(),
            [2, 6, 10, 14],
            "{id}"
        );
        run(&mut c, &["ROLLBACK"]).await;
        run(&mut other, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn stored_code_cannot_lock_reference_rows_for_update() {
    let [site, _] = sites().await;
    fill(&site).await;
    let mut c = site.session().await;
    for sql in [
        "CREATE PROCEDURE a() BEGIN SELECT n INTO @n FROM r FOR UPDATE; UPDATE one SET n = @n; END",
        "CREATE FUNCTION a() RETURNS INT RETURN (SELECT 1 FROM (one JOIN of_r USING (id)) FOR UPDATE)",
        "CREATE PROCEDURE a() SELECT n FROM r UNION ALL SELECT n FROM one FOR UPDATE",
        "CREATE TRIGGER a BEFORE INSERT ON one FOR EACH ROW SET NEW.n = (SELECT n FROM r FOR UPDATE)",
        "CREATE VIEW a AS SELECT n FROM one WHERE id IN (SELECT id FROM r FOR UPDATE)",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && text.contains("LOCK IN SHARE MODE"),
            "{sql}: {text}"
        );
    }
    let of_sharded =
        "CREATE TRIGGER a BEFORE INSERT ON k FOR EACH ROW SET NEW.n = (SELECT n FROM r FOR UPDATE)";
    assert_eq!(error_of(&mut c, of_sharded).await.0, 1235);
    let allowed = [
        "CREATE PROCEDURE a() BEGIN SELECT n FROM r LOCK IN SHARE MODE; SELECT n FROM one FOR UPDATE; END",
        "CREATE PROCEDURE b() SELECT n FROM one WHERE id IN (SELECT id FROM r) FOR UPDATE",
        "CREATE PROCEDURE c() IF (SELECT 1 FROM r LIMIT 1) THEN SELECT n FROM one FOR UPDATE; END IF",
    ];
    run(&mut c, &allowed).await;
}
