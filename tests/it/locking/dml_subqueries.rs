//! Subqueries in DML wait for, skip and lock the same rows as on a single server.

use crate::harness::cluster::{Cluster, connect, error_of, is_gather_forced, shared};
use crate::harness::wait::until_row_lock_waits;
use crate::locking::locking_reads::{Site, fill, locked, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Runs a statement and returns its affected row count or error code.
pub async fn changed(c: &mut Conn, sql: &str) -> Result<u64, u16> {
    let done = if sql.contains('?') {
        c.exec_drop(sql, (2,)).await
    } else {
        c.query_drop(sql).await
    };
    match done {
        Ok(()) => Ok(c.affected_rows()),
        Err(mysql_async::Error::Server(e)) => Err(e.code),
        Err(e) => panic!("{sql}: {e}"),
    }
}

/// Opens a session with the shortest lock wait timeout: 0 on MariaDB, 1 s on MySQL.
pub async fn no_wait_session(site: &Site) -> Conn {
    let mut c = site.session().await;
    let wait = format!("SET innodb_lock_wait_timeout = {}", u8::from(site.is_mysql));
    run(&mut c, &[&wait]).await;
    c
}

#[tokio::test]
async fn a_query_that_fills_a_temporary_table_waits_for_its_rows() {
    check_temporary_table_waits(&sites().await).await;
}

pub async fn check_temporary_table_waits(sites: &[Site; 2]) {
    let mut all = Vec::new();
    for site in sites {
        let mut c = no_wait_session(site).await;
        let mut other = site.session().await;
        let own = [
            "CREATE TEMPORARY TABLE own (n INT)",
            "CREATE TEMPORARY TABLE ids SELECT 7 AS id UNION SELECT 10",
        ];
        run(&mut c, &own).await;
        run(
            &mut other,
            &["BEGIN", "UPDATE t SET done = 1 WHERE id = 500"],
        )
        .await;
        let mut seen = Vec::new();
        for level in ["REPEATABLE READ", "READ COMMITTED"] {
            let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}");
            run(&mut c, &[&level]).await;
            for sql in [
                "INSERT INTO own SELECT done FROM t WHERE id BETWEEN 490 AND 510",
                "INSERT INTO own SELECT done FROM t WHERE id IN (10, 20, 30) AND v > ?",
                "INSERT INTO own VALUES ((SELECT done FROM t WHERE id = 500))",
                "INSERT INTO own VALUES ((SELECT v FROM t WHERE id = 10)), ((SELECT v FROM t WHERE id = 20))",
                "CREATE TEMPORARY TABLE made SELECT SUM(done) AS n FROM t",
                "DROP TEMPORARY TABLE IF EXISTS made",
                // `id` refers to the temporary table's column.
                "INSERT INTO own SELECT v FROM u WHERE EXISTS (SELECT 1 FROM ids WHERE id = 7) AND v < 50",
                "INSERT INTO own SELECT id FROM u RIGHT JOIN ids USING (id) WHERE id < 20",
                "INSERT INTO own SELECT v FROM u JOIN ids USING (id) ORDER BY u.id DESC LIMIT 1",
                "INSERT INTO own SELECT v FROM u WHERE id IN (SELECT id FROM ids) ORDER BY v DESC LIMIT 1",
            ] {
                seen.push((sql, changed(&mut c, sql).await));
            }
        }
        run(&mut other, &["ROLLBACK"]).await;
        assert_eq!(locked(&mut other).await, [[0; 0]; 2]);
        let sum: Option<u32> = c.query_first("SELECT SUM(n) FROM own").await.unwrap();
        all.push((seen, sum));
    }
    assert_eq!(all[1].0[0].1, Err(1205));
    assert_eq!(all[0], all[1]);
}

/// Runs `sql` in three workers in sequence. Returns each outcome and the rows of `t` locked afterwards.
async fn rounds(site: &Site, level: &str, sql: &str) -> Vec<(Result<u64, u16>, Vec<u32>)> {
    let mut workers = Vec::new();
    let mut rounds = Vec::new();
    let mut other = site.session().await;
    for _ in 0..3 {
        let mut c = site.session().await;
        let level = format!("SET TRANSACTION ISOLATION LEVEL {level}");
        // The lock wait timeout exceeds this limit, so a statement that waits fails differently from NOWAIT.
        let limit = ["SET max_statement_time = 10", "DO 0"][usize::from(site.is_mysql)];
        run(&mut c, &[limit, &level, "BEGIN"]).await;
        let done = changed(&mut c, sql).await;
        let [locked, _] = locked(&mut other).await;
        rounds.push((done, locked));
        workers.push(c);
    }
    for c in &mut workers {
        run(c, &["ROLLBACK"]).await;
    }
    rounds
}

#[tokio::test]
async fn updating_workers_skip_locked_jobs() {
    let sites = sites().await;
    check_updating_workers(&sites).await;
    let mut c = sites[0].session().await;
    let jobs = "(SELECT id, v FROM t ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED) x";
    for sql in [
        format!("UPDATE t JOIN {jobs} USING (v) SET done = 1"),
        format!("UPDATE t LEFT JOIN {jobs} USING (id) SET done = x.v"),
        format!("UPDATE IGNORE t JOIN {jobs} USING (id) SET done = 1"),
        "INSERT INTO u SELECT id + 1, 0, 0 FROM t ORDER BY -v LIMIT 1 FOR UPDATE SKIP LOCKED"
            .into(),
    ] {
        assert_eq!(changed(&mut c, &sql).await, Err(1235), "{sql}");
    }
}

pub async fn check_updating_workers([ours, theirs]: &[Site; 2]) {
    let jobs = "FROM t WHERE done = 0 ORDER BY id LIMIT";
    let both = [
        format!(
            "UPDATE t JOIN (SELECT id {jobs} 3 FOR UPDATE SKIP LOCKED) x USING (id) SET done = 1"
        ),
        format!(
            "UPDATE (SELECT * {jobs} ? FOR UPDATE SKIP LOCKED) x, t SET t.done = x.v WHERE t.id = x.id"
        ),
        format!("DELETE t FROM t JOIN (SELECT id {jobs} 2 FOR UPDATE SKIP LOCKED) x USING (id)"),
        format!(
            "UPDATE u JOIN (SELECT id {jobs} 2 FOR UPDATE SKIP LOCKED) x USING (id) SET done = 1"
        ),
        format!("INSERT INTO u SELECT id + 1, v, 0 {jobs} ? FOR UPDATE SKIP LOCKED"),
        format!("UPDATE t JOIN (SELECT id {jobs} 1 FOR UPDATE NOWAIT) x USING (id) SET done = 1"),
    ];
    let of_mariadb = [
        format!("UPDATE t SET done = 1 WHERE id = (SELECT id {jobs} 1 FOR UPDATE SKIP LOCKED)"),
        format!("UPDATE t JOIN (SELECT id {jobs} 1 FOR UPDATE WAIT 0) x USING (id) SET done = 1"),
    ];
    for sql in both
        .iter()
        .chain(of_mariadb.iter().filter(|_| !ours.is_mysql))
    {
        for level in ["READ COMMITTED", "REPEATABLE READ"] {
            let (got, expected) =
                tokio::join!(rounds(ours, level, sql), rounds(theirs, level, sql));
            assert!(expected[0].0.is_ok(), "{sql}: {expected:?}");
            if sql.contains("SKIP") {
                assert_eq!(got, expected, "{level}: {sql}");
            } else {
                // Without SKIP LOCKED, a shard may also lock its next row.
                let done = |rounds: Vec<(_, _)>| Vec::from_iter(rounds.into_iter().map(|t| t.0));
                assert_eq!(done(got), done(expected), "{level}: {sql}");
            }
        }
    }
    let shared = ["LOCK IN SHARE MODE", "FOR SHARE"][usize::from(ours.is_mysql)];
    for site in [ours, theirs] {
        let (mut c, mut other) = site.pair().await;
        run(&mut other, &["BEGIN", "UPDATE t SET v = 0 WHERE id = 20"]).await;
        let insert =
            format!("INSERT INTO u SELECT id + 1, v, 0 FROM t WHERE id IN (10, 20, 30) {shared}");
        run(&mut c, &["BEGIN"]).await;
        assert_eq!(
            changed(&mut c, &format!("{insert} SKIP LOCKED")).await,
            Ok(2)
        );
        run(&mut c, &["ROLLBACK"]).await;
        run(&mut other, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn concurrent_consumers_claim_each_job_once() {
    let [site, _] = sites().await;
    let consume = async |level: &str| {
        let mut c = site.session().await;
        run(
            &mut c,
            &[&format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}")],
        )
        .await;
        let mut claimed = 0;
        for _ in 0..5 {
            let claim = "UPDATE t SET done = done + 1 WHERE done = 0 ORDER BY id LIMIT ?";
            let done = changed(&mut c, claim).await;
            assert!(matches!(done, Ok(2) | Err(1213)), "{done:?}");
            claimed += done.unwrap_or(0);
        }
        claimed
    };
    let (first, second) = tokio::join!(consume("READ COMMITTED"), consume("REPEATABLE READ"));
    let jobs = "SELECT COUNT(*), MAX(done) FROM t WHERE done > 0";
    let jobs = site.session().await.query_first(jobs).await.unwrap();
    assert_eq!(jobs, Some((first + second, 1)));
}

#[tokio::test]
async fn the_input_of_a_write_waits_for_changes_and_shares_the_rows_it_only_reads() {
    let [site, _] = sites().await;
    let (mut c, mut other) = site.pair().await;
    let expected = if is_gather_forced() {
        "staged write"
    } else {
        "write by primary key"
    };
    for sql in [
        "UPDATE t JOIN u ON t.id = u.v SET t.done = 1 WHERE u.id = 20",
        "UPDATE t SET done = 1 WHERE id IN (SELECT v FROM u WHERE id = 20)",
        "UPDATE t SET done = 1 WHERE id = (SELECT v FROM u WHERE id = 20)",
    ] {
        let plan: Vec<(String, String)> = c.query(format!("EXPLAIN SHARD {sql}")).await.unwrap();
        assert!(plan.iter().any(|(_, kind)| kind == expected), "{plan:?}");
        run(
            &mut c,
            &[
                "UPDATE u SET v = 20 WHERE id = 20",
                "BEGIN",
                "SELECT COUNT(*) FROM u",
            ],
        )
        .await;
        run(&mut other, &["BEGIN", "UPDATE u SET v = 70 WHERE id = 20"]).await;
        let meanwhile = async {
            until_row_lock_waits(shared(), &site.database, 1).await;
            run(&mut other, &["COMMIT"]).await;
        };
        assert_eq!(tokio::join!(changed(&mut c, sql), meanwhile).0, Ok(1));
        let done: Vec<u32> = c.query("SELECT id FROM t WHERE done = 1").await.unwrap();
        assert_eq!(done, [70], "{sql}");
        assert_eq!(locked(&mut other).await, [[70], [20]], "{sql}");
        run(
            &mut other,
            &["SELECT v FROM u WHERE id = 20 LOCK IN SHARE MODE NOWAIT"],
        )
        .await;
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn rollback_on_timeout_keeps_the_lock_wait_error_code() {
    let options = ["--shard-option", "innodb-rollback-on-timeout=ON"];
    let cluster = Cluster::start("rollback_on_timeout", 2, &options);
    let mut c = connect(cluster.port).await;
    let mut other = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE d",
            "USE d",
            "SET innodb_lock_wait_timeout = 0",
        ],
    )
    .await;
    fill(&mut c).await;
    // Each shard has at least one of these rows.
    for held in [10, 20, 30, 40] {
        let hold = format!("UPDATE d.t SET v = 0 WHERE id = {held}");
        run(&mut other, &["BEGIN", &hold]).await;
        for sql in [
            "UPDATE t SET done = 1",
            "UPDATE t SET done = 1 ORDER BY id LIMIT 5",
            "SELECT t.id FROM t JOIN u ON u.v = t.id FOR UPDATE",
            "SELECT id FROM t ORDER BY id LIMIT 5 FOR UPDATE",
        ] {
            run(&mut c, &["BEGIN", "UPDATE u SET done = 1"]).await;
            let (code, text) = error_of(&mut c, sql).await;
            assert_eq!(code, 1205, "{held}: {sql}: {text}");
            let left = c.query_first("SELECT SUM(done) FROM u").await.unwrap();
            assert_eq!(left, Some(0), "{held}: {sql}");
        }
        run(&mut other, &["ROLLBACK"]).await;
    }
    drop((c, other));
    cluster.stop();
}

#[tokio::test]
async fn plain_locking_reads_work_under_sql_mode_oracle() {
    if is_gather_forced() {
        // In this mode, a gather locks LIMIT rows on every shard.
        return;
    }
    let mut all = Vec::new();
    for site in &sites().await {
        let (mut c, mut other) = site.pair().await;
        let words = [
            "CREATE TABLE w (id INT PRIMARY KEY, a CHAR(1)) COLLATE latin1_bin COMMENT 'shard by hash(id)'",
            "INSERT INTO w VALUES (1, 'a'), (2, 'A'), (3, 'b'), (4, 'B')",
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        ];
        run(&mut c, &words).await;
        let mut seen = Vec::new();
        for mode in ["ANSI", "ORACLE"] {
            for sql in [
                r#"SELECT "id" FROM t WHERE done = 0 AND (done <> 1) ORDER BY id LIMIT 3 FOR UPDATE"#,
                "SELECT id FROM t ORDER BY id DESC LIMIT 2 FOR UPDATE SKIP LOCKED",
                "SELECT id FROM w ORDER BY a LIMIT 3 FOR UPDATE",
                "SELECT x.id FROM w x JOIN w y ON y.a = x.a WHERE x.id > 0 ORDER BY x.id FOR UPDATE",
            ] {
                run(
                    &mut c,
                    &[&format!("SET sql_mode = {mode}"), "START TRANSACTION"],
                )
                .await;
                let rows = c.query::<u32, _>(sql).await;
                let rows = rows.unwrap_or_else(|e| panic!("{mode}: {sql}: {e}"));
                seen.push((mode, sql, rows, locked(&mut other).await));
                run(&mut c, &["ROLLBACK"]).await;
            }
        }
        all.push(seen);
    }
    for (got, expected) in all[0].iter().zip(&all[1]) {
        assert_eq!(got, expected);
    }
}
