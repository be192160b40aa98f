//! Deadlocks across shards and proxies: exactly one victim is rolled back, promptly and completely. Ordinary
//! lock waits are not interrupted.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::signal::signal;
use crate::harness::wait::{DEADLINE, eventually, until_row_lock_waits};
use crate::operation::peers::MultiProxy;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Rows n and 10 * n are on shard n.
const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) \
    (PARTITION a VALUES IN (1, 10) ON s1, PARTITION b VALUES IN (2, 20) ON s2, \
     PARTITION c VALUES IN (3, 30) ON s3)";
const ROWS: &str = "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (10, 0), (20, 0), (30, 0)";

/// Three shards behind two proxies.
struct Proxies {
    many: Option<MultiProxy>,
    second: Option<ProxyProcess>,
}

impl Drop for Proxies {
    fn drop(&mut self) {
        drop(self.second.take());
        if let Some(many) = self.many.take() {
            many.first.stop();
        }
    }
}

/// Returns the shared proxies, starting them if needed. They stop when the last test releases them.
fn proxies() -> Arc<Proxies> {
    static SHARED: Mutex<Weak<Proxies>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(proxies) = shared.upgrade() {
        return proxies;
    }
    let proxies = Arc::new(Proxies::start("deadlocks"));
    *shared = Arc::downgrade(&proxies);
    proxies
}

impl Proxies {
    fn start(name: &str) -> Self {
        let many = MultiProxy::with_shards(name, 3);
        let second = many.add("second", "");
        let many = Some(many);
        let second = Some(second);
        Self { many, second }
    }

    fn second(&self) -> &ProxyProcess {
        self.second.as_ref().unwrap()
    }

    /// Creates a database with the test table and opens `N` sessions, alternating between the two proxies.
    async fn sessions<const N: usize>(self: Arc<Self>) -> (Database, [Conn; N]) {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let name = format!("d{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let ports = (self.many.as_ref().unwrap().first.port, self.second().port);
        let mut c = connect(ports.0).await;
        let create = format!("CREATE DATABASE {name}");
        let use_db = format!("USE {name}");
        run(&mut c, &[&create, &use_db, TABLE, ROWS]).await;
        let mut all = Vec::new();
        for n in 0..N {
            let mut c = match n % 2 {
                0 => connect(ports.0).await,
                _ => connect_as(ports.1, "app", "pw").await,
            };
            run(&mut c, &[&use_db]).await;
            all.push(c);
        }
        (
            Database {
                proxies: self,
                name,
            },
            all.try_into().ok().unwrap(),
        )
    }
}

/// The database of one test. Keeps its proxies running.
struct Database {
    proxies: Arc<Proxies>,
    name: String,
}

impl Database {
    fn cluster(&self) -> &Cluster {
        &self.proxies.many.as_ref().unwrap().first
    }

    async fn until_lock_waits(&self, count: usize) {
        until_row_lock_waits(self.cluster(), &self.name, count).await;
    }

    /// Runs a statement once `count` others wait for row locks.
    async fn after_lock_waits(
        &self,
        count: usize,
        c: &mut Conn,
        sql: &str,
    ) -> Option<(u16, String)> {
        self.until_lock_waits(count).await;
        error_code(c, sql).await
    }

    async fn until_row_1_is_locked(&self) {
        let mut shard = connect(self.cluster().shard_port).await;
        let probe = format!(
            "SELECT id FROM {}.t WHERE id = 1 FOR UPDATE SKIP LOCKED",
            self.name
        );
        eventually("row 1 is locked", async || {
            shard.query_first::<u32, _>(&probe).await.unwrap().is_none()
        })
        .await;
    }
}

/// Opens sessions on the shared proxies, which keep running while the returned `Database` is alive.
async fn sessions<const N: usize>() -> (Database, [Conn; N]) {
    let proxies = tokio::task::spawn_blocking(proxies).await.unwrap();
    proxies.sessions().await
}

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        let done = tokio::time::timeout(DEADLINE, c.query_drop(*sql)).await;
        done.unwrap_or_else(|_| panic!("{sql} hangs"))
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// Runs a statement and returns its error code and SQLSTATE, or `None` on success.
async fn error_code(c: &mut Conn, sql: &str) -> Option<(u16, String)> {
    match c.query_drop(sql).await {
        Ok(()) => None,
        Err(mysql_async::Error::Server(e)) => Some((e.code, e.state)),
        Err(e) => panic!("{sql}: {e}"),
    }
}

async fn values(c: &mut Conn) -> Vec<(u32, u32)> {
    let mut rows: Vec<(u32, u32)> = c.query("SELECT id, v FROM t WHERE v > 0").await.unwrap();
    rows.sort_unstable();
    rows
}

fn victim_error() -> Option<(u16, String)> {
    Some((1213, "40001".to_string()))
}

fn increment(id: u32) -> String {
    format!("UPDATE t SET v = v + 1 WHERE id = {id}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_shard_deadlock_rolls_back_the_smaller_transaction() {
    let (_proxies_guard, []) = sessions().await;
    for heavy in 0..2 {
        let (_proxies, mut all) = sessions::<2>().await;
        // Update by primary key; a scan of this small table would lock every row.
        run(
            &mut all[heavy],
            &["BEGIN", &increment(10), &increment(20), &increment(30)],
        )
        .await;
        run(&mut all[1 - heavy], &["BEGIN"]).await;
        let [a, b] = &mut all;
        run(a, &[&increment(1)]).await;
        run(b, &[&increment(2)]).await;
        let to_2 = increment(2);
        let to_1 = increment(1);
        let (ra, rb) = tokio::join!(error_code(a, &to_2), error_code(b, &to_1));
        let (light, other) = match heavy {
            0 => (rb, ra),
            _ => (ra, rb),
        };
        assert_eq!(
            (light, other),
            (victim_error(), None),
            "session {heavy} has changed more"
        );
        // The victim's transaction is rolled back on every shard, and its session continues in autocommit
        // mode.
        run(&mut all[1 - heavy], &["SET innodb_lock_wait_timeout = 1"]).await;
        let rows = values(&mut all[1 - heavy]).await;
        assert_eq!(rows, [], "neither transaction has committed");
        run(&mut all[heavy], &["COMMIT"]).await;
        let rows = values(&mut all[1 - heavy]).await;
        assert_eq!(rows, [(1, 1), (2, 1), (10, 1), (20, 1), (30, 1)]);
        run(&mut all[1 - heavy], &[&increment(1), "ROLLBACK"]).await;
        assert_eq!(values(&mut all[heavy]).await[0], (1, 2), "autocommit again");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlock_across_three_shards_and_two_proxies_has_one_victim() {
    let (db, [mut a, mut b, mut c]) = sessions::<3>().await;
    for (n, session) in [(1, &mut a), (2, &mut b), (3, &mut c)] {
        run(session, &["BEGIN", &increment(n), &increment(n * 10)]).await;
    }
    let two = increment(2);
    let three = increment(3);
    let one = increment(1);
    let wait = async {
        let (ra, rb, rc) = tokio::join!(
            async {
                let r = error_code(&mut a, &two).await;
                run(&mut a, &["COMMIT"]).await;
                r
            },
            async {
                let r = error_code(&mut b, &three).await;
                run(&mut b, &["COMMIT"]).await;
                r
            },
            async {
                let r = db.after_lock_waits(2, &mut c, &one).await;
                run(&mut c, &["COMMIT"]).await;
                r
            },
        );
        [ra, rb, rc]
    };
    let results = tokio::time::timeout(DEADLINE, wait).await.unwrap();
    let errors: Vec<_> = results.iter().flatten().collect();
    assert_eq!(errors, [&victim_error().unwrap()], "{results:?}");
    let sum: u32 = values(&mut a).await.iter().map(|(_, v)| v).sum();
    assert_eq!(sum, 6, "two of the three transactions committed completely");
}

/// A staged write locks rows on several shards while it reads them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn staged_write_can_be_a_deadlock_victim() {
    let (db, [mut a, mut b]) = sessions::<2>().await;
    run(&mut a, &["BEGIN", &increment(1), &increment(10)]).await;
    run(
        &mut b,
        &["BEGIN", &increment(2), &increment(20), &increment(3)],
    )
    .await;
    let all = "UPDATE t SET v = v + 10 ORDER BY id LIMIT 5";
    let one = increment(1);
    let (ra, rb) = tokio::join!(
        error_code(&mut a, all),
        db.after_lock_waits(1, &mut b, &one)
    );
    let mut errors = [ra, rb];
    errors.sort();
    assert_eq!(errors, [None, victim_error()]);
    run(&mut a, &["COMMIT"]).await;
    run(&mut b, &["COMMIT"]).await;
    let sum: u32 = values(&mut a).await.iter().map(|(_, v)| v).sum();
    assert!(
        [4, 52].contains(&sum),
        "exactly one transaction committed completely: {sum}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_shard_transaction_can_be_part_of_a_cycle() {
    let (db, [mut a, mut b, mut single]) = sessions::<3>().await;
    run(&mut a, &["BEGIN", &increment(2), &increment(30)]).await;
    run(&mut b, &["BEGIN", &increment(1), &increment(3)]).await;
    run(&mut single, &["BEGIN", &increment(10)]).await;
    // `a` waits for `single`, `single` for `b`, and `b` for `a`.
    let ten = increment(10);
    let one = increment(1);
    let two = increment(2);
    let all = async {
        tokio::join!(
            error_code(&mut a, &ten),
            async {
                let r = db.after_lock_waits(1, &mut single, &one).await;
                run(&mut single, &["COMMIT"]).await;
                r
            },
            async {
                let r = db.after_lock_waits(2, &mut b, &two).await;
                run(&mut b, &["COMMIT"]).await;
                r
            },
        )
    };
    let (ra, rs, rb) = tokio::time::timeout(DEADLINE, all).await.unwrap();
    assert_eq!(rs, None, "a single-shard transaction is never the victim");
    let errors: Vec<_> = [ra, rb].into_iter().filter(Option::is_some).collect();
    assert_eq!(errors, [victim_error()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_lock_waits_without_a_cycle_are_not_interrupted() {
    let (db, [mut sleeps, mut a, mut b, mut c]) = sessions::<4>().await;
    run(&mut sleeps, &["BEGIN", &increment(1), &increment(2)]).await;
    run(&mut a, &["BEGIN", &increment(3)]).await;
    run(&mut b, &["BEGIN", &increment(30), &increment(20)]).await;
    let one = increment(1);
    let two = increment(2);
    let three = "UPDATE t SET v = v + 1".to_string();
    let holds = async {
        db.until_lock_waits(3).await;
        // Ten rounds of the deadlock detector.
        tokio::time::sleep(Duration::from_secs(5)).await;
        run(&mut sleeps, &["COMMIT"]).await;
    };
    let first = async {
        let r = error_code(&mut a, &one).await;
        run(&mut a, &["COMMIT"]).await;
        r
    };
    let second = async {
        let r = db.after_lock_waits(1, &mut b, &two).await;
        run(&mut b, &["COMMIT"]).await;
        r
    };
    // This write to all shards waits for all three transactions. Started earlier, it would cause a real
    // deadlock.
    let last = db.after_lock_waits(2, &mut c, &three);
    let (_, ra, rb, rc) = tokio::join!(holds, first, second, last);
    assert_eq!((ra, rb, rc), (None, None, None));
    let rows = values(&mut c).await;
    assert_eq!(rows, [(1, 3), (2, 3), (3, 2), (10, 1), (20, 2), (30, 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cross_shard_victim_statements_are_rolled_back_completely() {
    let statements = [
        ("UPDATE t SET v = v + 1", true),
        ("UPDATE t SET v = v + 1", false),
        // Staged writes, which lock the rows they read.
        ("UPDATE t SET v = v + 1 ORDER BY id LIMIT 6", true),
        ("UPDATE t SET v = v + 1 ORDER BY id LIMIT 6", false),
        ("SELECT id FROM t FOR UPDATE", false),
        ("SELECT id FROM t ORDER BY v, id FOR UPDATE", false),
    ];
    let (_proxies_guard, []) = sessions().await;
    for (sql, autocommit) in statements {
        let (db, [mut a, mut b]) = sessions::<2>().await;
        run(&mut b, &["BEGIN", &increment(30), &increment(2)]).await;
        if !autocommit {
            run(&mut a, &["BEGIN"]).await;
        }
        let one = increment(1);
        let close_cycle = async {
            db.until_row_1_is_locked().await;
            db.after_lock_waits(1, &mut b, &one).await
        };
        let both = async { tokio::join!(error_code(&mut a, sql), close_cycle) };
        let results = tokio::time::timeout(DEADLINE, both).await;
        assert_eq!(
            results.unwrap(),
            (victim_error(), None),
            "{sql}, {autocommit}"
        );
        run(&mut b, &["COMMIT"]).await;
        assert_eq!(values(&mut a).await, [(1, 1), (2, 1), (30, 1)], "{sql}");
        // The victim's connections are still usable.
        run(&mut a, &["BEGIN", "UPDATE t SET v = 7", "ROLLBACK"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_of_read_only_transactions_are_considered() {
    let (db, [mut a, mut b, mut reader]) = sessions::<3>().await;
    // A server does not report which read-only transaction holds a lock.
    let shared = "SELECT v FROM t WHERE id = 10 LOCK IN SHARE MODE";
    run(&mut reader, &["BEGIN", shared]).await;
    for c in [&mut a, &mut b] {
        let list = [1, 2].map(|id| format!("SELECT v FROM t WHERE id = {id} LOCK IN SHARE MODE"));
        run(c, &["BEGIN", &list[0], &list[1]]).await;
    }
    let one = increment(1);
    let two = increment(2);
    let done = AtomicU32::new(0);
    let ends = async {
        db.until_lock_waits(2).await;
        // Four rounds of the deadlock detector.
        tokio::time::sleep(Duration::from_secs(2)).await;
        // While `reader` is open it could be the blocker, and it is not waiting, so no victim is chosen.
        assert_eq!(done.load(Ordering::Relaxed), 0);
        run(&mut reader, &["COMMIT"]).await;
    };
    let both = async {
        tokio::join!(
            async {
                let r = error_code(&mut a, &one).await;
                done.fetch_add(1, Ordering::Relaxed);
                r
            },
            async {
                let r = error_code(&mut b, &two).await;
                done.fetch_add(1, Ordering::Relaxed);
                r
            },
            ends
        )
    };
    let (ra, rb, ()) = tokio::time::timeout(DEADLINE, both).await.unwrap();
    let errors: Vec<_> = [ra, rb].into_iter().filter(Option::is_some).collect();
    assert_eq!(errors, [victim_error()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_wait_timeout_rolls_back_only_the_statement() {
    let (_proxies, [mut a, mut b]) = sessions::<2>().await;
    run(&mut b, &["BEGIN", &increment(2)]).await;
    run(
        &mut a,
        &["SET innodb_lock_wait_timeout = 1", "BEGIN", &increment(1)],
    )
    .await;
    run(&mut a, &["SAVEPOINT before_all", &increment(3)]).await;
    // Single-shard, scatter and merged statements.
    let waiting = [
        increment(2),
        "UPDATE t SET v = v + 5".to_string(),
        "SELECT id FROM t FOR UPDATE".to_string(),
        "SELECT id FROM t ORDER BY v FOR UPDATE".to_string(),
        "INSERT INTO t VALUES (3, 1), (2, 1) ON DUPLICATE KEY UPDATE v = 9".to_string(),
    ];
    for sql in &waiting {
        assert_eq!(error_of(&mut a, sql).await.0, 1205, "{sql}");
        assert_eq!(values(&mut a).await, [(1, 1), (3, 1)], "after {sql}");
    }
    run(
        &mut a,
        &[
            &increment(30),
            "ROLLBACK TO before_all",
            &increment(10),
            "COMMIT",
        ],
    )
    .await;
    assert_eq!(values(&mut a).await, [(1, 1), (10, 1)]);
    // An autocommit statement that times out leaves no changes.
    for sql in &waiting[1..] {
        assert_eq!(error_of(&mut a, sql).await.0, 1205, "{sql}");
    }
    assert_eq!(values(&mut a).await, [(1, 1), (10, 1)]);
    run(&mut b, &["ROLLBACK"]).await;
    run(&mut b, &["UPDATE t SET v = 3"]).await;
    // ROLLBACK after a timeout undoes the whole transaction.
    run(&mut b, &["BEGIN", &increment(2)]).await;
    run(&mut a, &["BEGIN", &increment(1), &increment(3)]).await;
    assert_eq!(error_of(&mut a, &increment(2)).await.0, 1205);
    run(&mut a, &["ROLLBACK"]).await;
    run(&mut b, &["ROLLBACK"]).await;
    assert_eq!(values(&mut b).await.iter().map(|(_, v)| v).sum::<u32>(), 18);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statement_failure_is_rolled_back_on_all_shards_and_keeps_savepoints() {
    let (_proxies, [mut c]) = sessions::<1>().await;
    run(
        &mut c,
        &[
            "DELETE FROM t WHERE id IN (1, 3)",
            "BEGIN",
            &increment(10),
            "SAVEPOINT one",
        ],
    )
    .await;
    run(&mut c, &[&increment(20), "SAVEPOINT two", &increment(30)]).await;
    let before = [(10, 1), (20, 1), (30, 1)];
    for _ in 0..2 {
        // Row 2 already exists.
        let sql = "INSERT INTO t VALUES (1, 5), (3, 5), (2, 5)";
        assert_eq!(error_of(&mut c, sql).await.0, 1062);
        assert_eq!(values(&mut c).await, before);
    }
    run(&mut c, &["ROLLBACK TO two"]).await;
    assert_eq!(values(&mut c).await, before[..2]);
    run(&mut c, &["UPDATE t SET v = 8", "ROLLBACK TO one"]).await;
    assert_eq!(values(&mut c).await, before[..1]);
    assert_eq!(error_of(&mut c, "ROLLBACK TO two").await.0, 1305);
    assert_eq!(
        error_of(&mut c, "INSERT INTO t VALUES (1, 5), (2, 5)")
            .await
            .0,
        1062
    );
    run(&mut c, &["COMMIT"]).await;
    assert_eq!(values(&mut c).await, before[..1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_victim_is_chosen_while_a_proxy_is_unresponsive() {
    let start = || Arc::new(Proxies::start("deadlocks-frozen"));
    let proxies = tokio::task::spawn_blocking(start).await.unwrap();
    let (db, [mut a, mut b]) = proxies.clone().sessions().await;
    run(&mut b, &["BEGIN", &increment(2)]).await;
    run(
        &mut a,
        &["SET innodb_lock_wait_timeout = 4", "BEGIN", &increment(1)],
    )
    .await;
    let waits = tokio::spawn(async move { error_code(&mut b, &increment(1)).await });
    db.until_lock_waits(1).await;
    signal("-STOP", proxies.second().pid());
    assert_eq!(
        error_of(&mut a, &increment(2)).await.0,
        1205,
        "expected the server's lock wait timeout"
    );
    run(&mut a, &["ROLLBACK"]).await;
    signal("-CONT", proxies.second().pid());
    let other = tokio::time::timeout(DEADLINE, waits).await;
    assert_eq!(other.unwrap().unwrap(), None);
}

/// Provokes `SHARDWRIGHT_DEADLOCKS` deadlocks in sequence and prints how long detection took.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlocks_are_found_repeatedly() {
    let count: usize = crate::harness::tier::count("SHARDWRIGHT_DEADLOCKS", 2, 10);
    let (_proxies, [mut a, mut b]) = sessions::<2>().await;
    let mut times = Vec::new();
    for _ in 0..count {
        run(&mut a, &["BEGIN", &increment(1)]).await;
        run(&mut b, &["BEGIN", &increment(2)]).await;
        let started = Instant::now();
        let to_2 = increment(2);
        let to_1 = increment(1);
        let (ra, rb) = tokio::join!(error_code(&mut a, &to_2), error_code(&mut b, &to_1));
        times.push(started.elapsed());
        let errors: Vec<_> = [ra, rb].into_iter().filter(Option::is_some).collect();
        assert_eq!(errors, [victim_error()]);
        run(&mut a, &["COMMIT"]).await;
        run(&mut b, &["COMMIT"]).await;
    }
    times.sort_unstable();
    let p50 = times[count / 2];
    let p99 = times[(count * 99).div_ceil(100) - 1];
    println!(
        "{count} deadlocks: p50 {p50:?}, p99 {p99:?}, longest {:?}",
        times[count - 1]
    );
}
