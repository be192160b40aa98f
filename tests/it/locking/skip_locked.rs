//! Job queues: with LIMIT and SKIP LOCKED, workers get and lock the same rows as on a single server.

use crate::harness::cluster::{database, error_of, shared};
use crate::locking::locking_reads::{Site, locked, session, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Runs `sql` in four workers in sequence. Returns each worker's rows and the rows of `t` locked afterwards.
async fn rounds(site: &Site, level: &str, sql: &str) -> Vec<(Vec<u32>, Vec<u32>)> {
    let mut workers = Vec::new();
    let mut rounds = Vec::new();
    let mut other = site.session().await;
    for _ in 0..4 {
        let mut c = site.session().await;
        let level = format!("SET TRANSACTION ISOLATION LEVEL {level}");
        // Once the transaction has used a shard, rolling back to a savepoint releases no row locks.
        run(&mut c, &[&level, "BEGIN", "SELECT COUNT(*) FROM u"]).await;
        let rows = if sql.contains('?') {
            c.exec(sql, (1, 0, 3)).await
        } else {
            c.query(sql).await
        };
        let [locked, _] = locked(&mut other).await;
        rounds.push((rows.unwrap_or_else(|e| panic!("{sql}: {e}")), locked));
        workers.push(c);
    }
    for c in &mut workers {
        run(c, &["ROLLBACK"]).await;
    }
    rounds
}

#[tokio::test]
async fn each_worker_locks_the_rows_that_it_gets() {
    check_workers(&sites().await).await;
}

pub async fn check_workers([ours, theirs]: &[Site; 2]) {
    for sql in [
        "SELECT id FROM t WHERE done = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
        "SELECT id * ? FROM t j WHERE j.done = ? OR v < 0 ORDER BY j.id LIMIT ? FOR UPDATE SKIP LOCKED",
        "SELECT id FROM t ORDER BY v DESC LIMIT 5 FOR UPDATE SKIP LOCKED",
        "SELECT id FROM t WHERE done = 0 ORDER BY id LIMIT 2, 30 FOR UPDATE SKIP LOCKED",
        "SELECT id FROM t WHERE done = 0 LIMIT 7 FOR UPDATE SKIP LOCKED",
        "SELECT id FROM t WHERE id > 1900 AND NOW() > 0 ORDER BY id LIMIT 4 FOR UPDATE SKIP LOCKED",
    ] {
        for level in ["READ COMMITTED", "REPEATABLE READ"] {
            if theirs.frees_offset(level, sql) {
                continue;
            }
            let expected = rounds(theirs, level, sql).await;
            let got = rounds(ours, level, sql).await;
            assert_eq!(got, expected, "{level}: {sql}");
        }
    }
}

#[tokio::test]
async fn workers_with_a_join_lock_the_jobs_that_they_get() {
    let sites = sites().await;
    crate::locking::joins::reverse_matches(&sites).await;
    check_joining_workers(&sites).await;
    let all = "SELECT t.id FROM t JOIN u ON u.id = t.v ORDER BY u.done, t.id LIMIT 1 FOR UPDATE SKIP LOCKED";
    assert_eq!(error_of(&mut sites[0].session().await, all).await.0, 1235);
}

/// Requires the data from [`crate::locking::joins::reverse_matches`].
pub async fn check_joining_workers([ours, theirs]: &[Site; 2]) {
    let of = ["", "OF j"][usize::from(ours.is_mysql)];
    for (rest, of) in [
        ("JOIN u ON u.id = j.v ORDER BY j.id LIMIT 1", ""),
        ("JOIN u ON u.id = j.v ORDER BY j.id DESC LIMIT 3", of),
        ("JOIN u ON u.id = j.v LIMIT 1", of),
        (
            "JOIN u ON u.id = j.v WHERE j.done * ? = ? ORDER BY j.id LIMIT ?",
            of,
        ),
        ("JOIN u ON u.id = j.id ORDER BY j.id LIMIT 2", of),
        ("LEFT JOIN u ON u.id = j.v ORDER BY j.id LIMIT 2", ""),
        (
            "JOIN u ON u.id = j.v WHERE u.done = 0 ORDER BY j.id LIMIT 1",
            "",
        ),
    ] {
        let sql = format!("SELECT j.id FROM t j {rest} FOR UPDATE {of} SKIP LOCKED");
        let nested_loop = sql.replace("j JOIN", "j STRAIGHT_JOIN");
        let nested_loop = nested_loop.replace("t j", "t j FORCE INDEX (PRIMARY)");
        // Whether a server unlocks a job that has no matching row depends on its plan.
        let levels = ["REPEATABLE READ", "READ COMMITTED"];
        for level in &levels[..if rest.contains("u.done") { 1 } else { 2 }] {
            let expected = rounds(theirs, level, &nested_loop).await;
            assert_eq!(rounds(ours, level, &sql).await, expected, "{level}: {sql}");
        }
    }
}

#[tokio::test]
async fn unordered_limit_is_filled_from_several_shards() {
    let [ours, _] = sites().await;
    check_unordered_limit(&ours).await;
}

pub async fn check_unordered_limit(site: &Site) {
    let sql = "SELECT t.id FROM t FORCE INDEX (PRIMARY) STRAIGHT_JOIN u ON u.id = t.id \
               LIMIT 45 FOR UPDATE SKIP LOCKED";
    let mut all = Vec::new();
    for (rows, locked) in rounds(site, "REPEATABLE READ", sql).await {
        assert_eq!(rows.len(), 45);
        all.extend(rows);
        all.sort_unstable();
        assert_eq!(locked, all);
    }
}

#[tokio::test]
async fn rows_are_locked_by_string_and_date_keys() {
    let [ours, _] = sites().await;
    check_string_and_date_keys(&ours).await;
}

pub async fn check_string_and_date_keys(site: &Site) {
    let (mut c, mut other) = site.pair().await;
    let make = "CREATE TABLE jobs (n INT, name VARCHAR(9) CHARSET latin1, raw BINARY(3), day DATE, \
                PRIMARY KEY (n, name, raw, day)) SHARD BY HASH (n)";
    let rows = (1..=20).map(|n| format!("({n}, 'é,''{n}', x'00ff', '2020-01-{n}')"));
    let insert = format!(
        "INSERT INTO jobs VALUES {}",
        Vec::from_iter(rows).join(", ")
    );
    run(&mut c, &[make, &insert]).await;
    for sql in [
        "SELECT n FROM jobs ORDER BY n LIMIT 6 FOR UPDATE SKIP LOCKED",
        "DELETE FROM jobs ORDER BY n LIMIT 6 RETURNING n",
    ] {
        run(
            &mut c,
            &["SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "BEGIN"],
        )
        .await;
        match sql.strip_suffix(" RETURNING n").filter(|_| site.is_mysql) {
            Some(delete) => run(&mut c, &[delete]).await,
            None => assert_eq!(c.query::<u32, _>(sql).await.unwrap(), [1, 2, 3, 4, 5, 6]),
        }
        let free = "SELECT n FROM jobs ORDER BY n FOR UPDATE SKIP LOCKED";
        let free: Vec<u32> = other.query(free).await.unwrap();
        assert_eq!(free, Vec::from_iter(7..=20), "{sql}");
        run(&mut c, &["ROLLBACK"]).await;
    }
}

const TAKE: &str =
    "SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 3 FOR UPDATE SKIP LOCKED";

const TAKE_JOINED: &str = "SELECT j.id FROM jobs j JOIN queues q ON q.job = j.id \
    WHERE j.state = 'new' ORDER BY j.id LIMIT 3 FOR UPDATE SKIP LOCKED";

async fn take(c: &mut Conn, sql: &str) -> Vec<u32> {
    run(c, &["BEGIN"]).await;
    c.query(sql).await.unwrap()
}

async fn finish(c: &mut Conn, jobs: &[u32]) {
    for id in jobs {
        run(
            c,
            &[&format!("UPDATE jobs SET state = 'done' WHERE id = {id}")],
        )
        .await;
    }
    run(c, &["COMMIT"]).await;
}

#[tokio::test]
async fn concurrent_workers_get_each_job_exactly_once() {
    const WORKERS: u32 = 6;
    let (mut c, db) = database().await;
    let make =
        "CREATE TABLE jobs (id INT PRIMARY KEY, state CHAR(4), KEY (state)) SHARD BY HASH (id)";
    let queues = [
        "CREATE TABLE queues (id INT PRIMARY KEY, job INT, UNIQUE (job, id)) SHARD BY HASH (id)",
        "INSERT INTO queues SELECT seq + 7, seq FROM seq_0_to_1400",
    ];
    run(&mut c, &[make, queues[0], queues[1]]).await;
    let mut workers = Vec::new();
    for _ in 0..WORKERS {
        workers.push(session(shared().port, &db).await);
    }
    for round in 0..14 {
        let sql = if round < 10 { TAKE } else { TAKE_JOINED };
        // There are exactly enough jobs for all workers, so none may be locked needlessly.
        let ids = Vec::from_iter((0..3 * WORKERS).map(|n| round * 100 + n));
        let rows = Vec::from_iter(ids.iter().map(|id| format!("({id}, 'new')"))).join(", ");
        run(&mut c, &[&format!("INSERT INTO jobs VALUES {rows}")]).await;
        run(&mut c, &["BEGIN", "INSERT INTO jobs VALUES (9999, 'new')"]).await;
        let taking = workers
            .drain(..)
            .map(|mut c| tokio::spawn(async move { (take(&mut c, sql).await, c) }));
        let mut taken = Vec::new();
        for worker in Vec::from_iter(taking) {
            taken.push(worker.await.unwrap());
        }
        let mut all = Vec::from_iter(taken.iter().flat_map(|(jobs, _)| jobs.clone()));
        all.sort_unstable();
        assert_eq!(all, ids);
        // A session can take its own uncommitted job, and does not wait for rows that the others skipped.
        assert_eq!(c.query::<u32, _>(TAKE).await.unwrap(), [9999]);
        for (jobs, mut worker) in taken {
            finish(&mut worker, &jobs).await;
            workers.push(worker);
        }
        run(&mut c, &["ROLLBACK"]).await;
    }
}

/// The auxiliary statements that find, probe and read the rows must use the same timestamp and settings.
#[tokio::test]
async fn all_steps_use_the_statements_timestamp_and_settings() {
    let (mut c, _db) = crate::harness::cluster::database().await;
    let made = [
        "CREATE TABLE e (id INT PRIMARY KEY, at DATETIME(6)) SHARD BY HASH (id)",
        "INSERT INTO e SELECT seq, '2020-01-01' + INTERVAL seq MICROSECOND FROM seq_1_to_40",
        "SET autocommit = 0",
    ];
    crate::schema_change::stored_objects::run(&mut c, &made).await;
    let mut first = async |clauses: &str| -> Vec<u32> {
        let sql = format!("SELECT id FROM e {clauses} LIMIT 4 FOR UPDATE SKIP LOCKED");
        let rows = c.query(sql).await.unwrap();
        c.query_drop("ROLLBACK").await.unwrap();
        rows
    };
    let oldest = "ORDER BY UNIX_TIMESTAMP(NOW(6)) - UNIX_TIMESTAMP(at) DESC";
    assert_eq!(first(oldest).await, [1, 2, 3, 4]);
    let even = "WHERE id % 2 = @@autocommit ORDER BY id";
    assert_eq!(first(even).await, [2, 4, 6, 8]);
    // Selects the odd or the even rows, depending on the current microsecond.
    for _ in 0..20 {
        let rows = first("WHERE id % 2 = MICROSECOND(NOW(6)) % 2 ORDER BY id").await;
        assert!(rows == [1, 3, 5, 7] || rows == [2, 4, 6, 8], "{rows:?}");
    }
}
