//! Every shard locks the reference rows of a result: without a gather where possible, and also when shards
//! could pick different rows.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::locking::dml_subqueries::changed;
use crate::locking::locking_reads::{Site, sites};
use crate::locking::reference_rows::{blocked_locks, effect, fill};
use crate::query::gather::poll_number;
use crate::schema_change::stored_objects::{run, shards};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for events that must happen, long enough for a slow machine.
const TIMEOUT: Duration = Duration::from_secs(40);

#[tokio::test]
async fn joins_with_reference_rows_need_no_gather() {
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
        format!("{join} k.id = 3 AND (k.n = 3 XOR k.n = 4) FOR UPDATE"),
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
async fn statement_blocked_on_its_own_row_holds_no_reference_lock() {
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
async fn shards_with_different_plans_lock_the_returned_rows() {
    let [site, _] = sites().await;
    fill(&site).await;
    // The index stands in for anything that changes one shard's plan, such as its statistics.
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
        let waiting = blocked_locks(&mut other, &site).await;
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
        "CREATE PROCEDURE a() SELECT 1 FROM one JOIN one x ON x.n IN (1, 2), r WHERE r.n FOR UPDATE",
        "CREATE PROCEDURE a() SELECT 1 FROM (r, one) FOR UPDATE",
        "CREATE PROCEDURE a() SELECT 1 FROM { OJ r LEFT JOIN one USING (id) } FOR UPDATE",
        &format!(
            "CREATE PROCEDURE a() SELECT 1 FROM one, `{}`.`r` FOR UPDATE",
            site.database
        ),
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
        // Columns, aliases and variables may have the same name as a reference table.
        "CREATE TABLE own (id INT PRIMARY KEY, r INT)",
        "CREATE PROCEDURE d(OUT r INT) SELECT o.r INTO r FROM own o WHERE (o.r = 1 OR r = 2) FOR UPDATE",
        "CREATE TEMPORARY TABLE made SELECT id, r FROM own WHERE r > 0 ORDER BY id, r FOR UPDATE",
    ];
    run(&mut c, &allowed).await;
}

#[tokio::test]
async fn same_named_tables_of_two_databases_are_both_locked() {
    let ([site, _], [far, _]) = tokio::join!(sites(), sites());
    tokio::join!(fill(&site), fill(&far));
    let own = &site.database;
    let far = &far.database;
    let sql = format!(
        "SELECT k.id FROM k JOIN {own}.r ON {own}.r.id = k.n JOIN {far}.r ON {far}.r.id = k.n \
         WHERE k.id = 6 FOR UPDATE"
    );
    let (rows, waiting) = effect(&site, &sql).await;
    assert_eq!(rows, [6]);
    let shared = waiting.iter().filter(|w| w.contains("SHARE MODE"));
    assert!(shared.count() >= 5, "{waiting:?}");
}

#[tokio::test]
async fn join_blocked_on_a_scanned_row_can_be_a_deadlock_victim() {
    let [site, _] = sites().await;
    fill(&site).await;
    let (mut c, mut other) = site.pair().await;
    let make =
        "CREATE TABLE g (a INT, b INT, n INT, PRIMARY KEY (a, b)) COMMENT 'shard by hash(a)'";
    run(&mut c, &[make]).await;
    let rows = Vec::from_iter((1..=16).map(|a| format!("({a}, 1, 1), ({a}, 2, 0)"))).join(", ");
    run(&mut c, &[&format!("INSERT INTO g VALUES {rows}"), "BEGIN"]).await;
    let [_, mut second] = shards().await;
    run(&mut second, &[&format!("USE {}", site.database)]).await;
    let a: Option<u32> = second.query_first("SELECT MIN(a) FROM g").await.unwrap();
    let a = a.unwrap();
    let change = format!("UPDATE g SET n = -1 WHERE a = {a} AND b = 2");
    run(&mut other, &["BEGIN", "UPDATE k SET n = n + 1", &change]).await;
    let join = format!(
        "SELECT 1 FROM g STRAIGHT_JOIN r FORCE INDEX (PRIMARY) ON r.id = g.n WHERE a = {a} FOR UPDATE"
    );
    let close_cycle = async {
        until_locked(&mut second, "r WHERE id = 1").await;
        changed(&mut other, "SELECT 1 FROM r WHERE id = 1 FOR UPDATE").await
    };
    let close_cycle = timeout(TIMEOUT, close_cycle);
    let (joined, locked) = tokio::join!(changed(&mut c, &join), close_cycle);
    assert_eq!((joined, locked), (Err(1213), Ok(Ok(0))));
    run(&mut other, &["ROLLBACK"]).await;
}

/// Waits until one of `rows` is locked exclusively on the shard.
async fn until_locked(shard: &mut Conn, rows: &str) {
    let probe = format!("SELECT 1 FROM {rows} LOCK IN SHARE MODE NOWAIT");
    while changed(shard, &probe).await.is_ok() {
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn end_of_the_result_reports_the_outcome_of_its_locks() {
    let [site, _] = sites().await;
    fill(&site).await;
    let (mut c, mut other) = site.pair().await;
    let [mut first, mut second] = shards().await;
    for shard in [&mut first, &mut second] {
        run(shard, &[&format!("USE {}", site.database)]).await;
    }
    let row = first.query_first("SELECT id, n FROM k").await.unwrap();
    let (id, n): (u32, u32) = row.unwrap();
    let join = "FROM k JOIN r ON r.id = k.n WHERE k.id =";
    for begin in ["BEGIN", "DO 0"] {
        run(&mut c, &[begin]).await;
        let sql = format!("SELECT r.n + ?, 1 / 0 {join} ? ORDER BY r.n + ? FOR UPDATE");
        let rows: Vec<(u32, Option<u32>)> = c.exec(sql, (100, id, 200)).await.unwrap();
        assert_eq!((rows, c.get_warnings()), (vec![(n + 100, None)], 1));
        let left = c.query_first("SELECT FOUND_ROWS(), @@warning_count").await;
        assert_eq!(left.unwrap(), Some((1, 1)));

        run(&mut c, &["ROLLBACK", begin]).await;
        let share = format!("SELECT 1 FROM r WHERE id = {n} LOCK IN SHARE MODE");
        run(&mut second, &["BEGIN", &share]).await;
        for from in [format!("{join} {id}"), format!("FROM r WHERE id = {n}")] {
            let sql = format!("SELECT r.n {from} FOR UPDATE");
            let refused = c.query::<u32, _>(format!("{sql} NOWAIT")).await;
            assert!(refused.unwrap_err().to_string().contains("1205"), "{sql}");
            let kill = format!("KILL QUERY {}", c.id());
            let mut watcher = shards().await;
            let running = format!(
                "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SELECT%FOR UPDATE' \
                 AND (DB = '{0}' OR INFO LIKE '%`{0}`%')",
                site.database
            );
            let end = async {
                poll_number(&mut watcher[1], &running, |n| n > 0).await;
                run(&mut other, &[&kill]).await;
            };
            let (killed, ()) = tokio::join!(c.query::<u32, _>(&sql), end);
            assert!(killed.unwrap_err().to_string().contains("1317"), "{sql}");
            poll_number(&mut watcher[1], &running, |n| n == 0).await;
        }
        let is_open = c.query_first("SELECT @@in_transaction").await.unwrap();
        assert_eq!(is_open, Some(begin == "BEGIN"));
        run(&mut second, &["ROLLBACK"]).await;
        run(&mut c, &["ROLLBACK"]).await;
        assert_eq!(blocked_locks(&mut other, &site).await, [""; 0]);
    }
}
