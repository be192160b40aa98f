//! Cross-shard locking reads lock the same rows as a single server.

use crate::harness::cluster::{connect, connect_as, database, error_of, plain, shared};
use crate::harness::wait::until_row_lock_waits;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Row count of each table. The ids are 10, 20, ...
const ROWS: u32 = 200;

pub async fn fill(c: &mut Conn) {
    let rows: Vec<_> = (1..=ROWS).map(|n| format!("({n}0, {n}0, 0)")).collect();
    for table in ["t", "u"] {
        let make = format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, v INT, done INT, KEY (v)) COMMENT 'shard by hash(id)'"
        );
        let insert = format!("INSERT INTO {table} VALUES {}", rows.join(", "));
        run(c, &[&make, &insert, &format!("ANALYZE TABLE {table}")]).await;
    }
}

pub async fn session(port: u16, database: &str) -> Conn {
    let mut c = connect(port).await;
    run(&mut c, &[&format!("USE {database}")]).await;
    c
}

/// Returns the ids in `t` and in `u` that other sessions have locked.
pub async fn locked(c: &mut Conn) -> [Vec<u32>; 2] {
    let mut out = [Vec::new(), Vec::new()];
    for (table, out) in ["t", "u"].into_iter().zip(&mut out) {
        let sql = format!("SELECT id FROM {table} FORCE INDEX (PRIMARY) FOR UPDATE SKIP LOCKED");
        let free: Vec<u32> = c.query(sql).await.unwrap();
        out.extend((1..=ROWS).map(|n| n * 10).filter(|id| !free.contains(id)));
    }
    out
}

/// A database on a proxy or on a plain server.
#[derive(Clone)]
pub struct Site {
    pub port: u16,
    /// User and password.
    pub login: (&'static str, &'static str),
    pub database: String,
    pub is_mysql: bool,
}

impl Site {
    pub async fn session(&self) -> Conn {
        let (user, password) = self.login;
        let mut c = connect_as(self.port, user, password).await;
        run(&mut c, &[&format!("USE {}", self.database)]).await;
        c
    }

    pub async fn pair(&self) -> (Conn, Conn) {
        (self.session().await, self.session().await)
    }

    /// Returns true if a single server unlocks the rows skipped by the offset, which shards keep locked.
    pub fn frees_offset(&self, level: &str, sql: &str) -> bool {
        let has_offset = sql
            .split_once("LIMIT")
            .is_some_and(|(_, n)| n.contains(','));
        self.is_mysql && level == "READ COMMITTED" && has_offset
    }

    /// Removes RETURNING for MySQL, which does not support it.
    fn text(&self, sql: &str) -> String {
        if self.is_mysql {
            sql.replace(" RETURNING id", "")
        } else {
            sql.to_string()
        }
    }
}

/// Creates the same rows on the proxy and on a plain server.
pub async fn sites() -> [Site; 2] {
    let (_, database) = database().await;
    let create = format!("CREATE DATABASE {database}");
    run(&mut connect(plain().shard_port).await, &[&create]).await;
    let sites = [shared().port, plain().shard_port].map(|port| Site {
        port,
        login: ("root", ""),
        database: database.clone(),
        is_mysql: false,
    });
    for site in &sites {
        fill(&mut site.session().await).await;
    }
    sites
}

/// Opens two sessions each on the proxy and on the plain server.
/// A session that takes locks, and one that finds out which.
struct SessionPair {
    locker: Conn,
    observer: Conn,
}

impl SessionPair {
    async fn at(site: &Site) -> Self {
        let (locker, observer) = site.pair().await;
        Self { locker, observer }
    }
}

async fn both() -> [SessionPair; 2] {
    let [ours, theirs] = sites().await;
    [SessionPair::at(&ours).await, SessionPair::at(&theirs).await]
}

/// Sessions that determine which rows and gaps a statement locks.
pub struct Probe {
    pub site: Site,
    pair: SessionPair,
    inserters: Vec<Conn>,
}

impl Probe {
    pub async fn of_both(sites: &[Site; 2]) -> [Probe; 2] {
        [Self::at(&sites[0]).await, Self::at(&sites[1]).await]
    }

    async fn at(site: &Site) -> Probe {
        // MySQL's shortest lock wait is one second, so probe in parallel.
        let (count, seconds) = if site.is_mysql { (32, 1) } else { (1, 0) };
        let mut inserters = Vec::new();
        for _ in 0..count {
            let mut c = site.session().await;
            run(
                &mut c,
                &[&format!("SET innodb_lock_wait_timeout = {seconds}")],
            )
            .await;
            inserters.push(c);
        }
        let pair = SessionPair::at(site).await;
        let site = site.clone();
        Probe {
            site,
            pair,
            inserters,
        }
    }

    /// Returns a statement's result and the rows that it locked.
    pub async fn rows(&mut self, level: &str, sql: &str) -> (Vec<u32>, [Vec<u32>; 2]) {
        effect(&mut self.pair, level, &self.site.text(sql)).await
    }

    /// Returns a statement's result, the rows of `t` that it locked, and the sampled ids whose insertion it
    /// blocks.
    async fn rows_and_gaps(&mut self, level: &str, sql: &str) -> [Vec<u32>; 3] {
        let (rows, [locked, _]) = begin(&mut self.pair, level, &self.site.text(sql)).await;
        let ids = (1..130).chain(480..560).chain(1900..2020);
        let ids = ids.filter(|id| id % 10 == 3 || id % 10 == 6);
        let count = self.inserters.len();
        let insert = |(n, c)| {
            let own = Vec::from_iter(ids.clone().skip(n).step_by(count));
            tokio::spawn(blocked_inserts(c, own))
        };
        let mut waiting = Vec::new();
        for task in Vec::from_iter(self.inserters.drain(..).enumerate().map(insert)) {
            let (c, ids) = task.await.unwrap();
            self.inserters.push(c);
            waiting.extend(ids);
        }
        run(&mut self.pair.locker, &["ROLLBACK"]).await;
        [rows, locked, waiting]
    }
}

/// Tries to insert each of `ids` into `t`, and returns those that block.
async fn blocked_inserts(mut c: Conn, ids: Vec<u32>) -> (Conn, Vec<u32>) {
    let mut waiting = Vec::new();
    for id in ids {
        run(&mut c, &["BEGIN"]).await;
        match c
            .query_drop(format!("INSERT INTO t VALUES ({id}, {id}, 0)"))
            .await
        {
            Err(mysql_async::Error::Server(e)) if e.code == 1205 => waiting.push(id),
            inserted => inserted.unwrap(),
        }
        run(&mut c, &["ROLLBACK"]).await;
    }
    (c, waiting)
}

/// Runs a statement in a transaction that stays open. Returns its result and the rows that it locked.
async fn begin(pair: &mut SessionPair, level: &str, sql: &str) -> (Vec<u32>, [Vec<u32>; 2]) {
    let c = &mut pair.locker;
    let level = format!("SET TRANSACTION ISOLATION LEVEL {level}");
    run(c, &[&level, "BEGIN"]).await;
    let rows = match sql.matches('?').count() {
        0 => c.query(sql).await,
        1 => c.exec(sql, (500,)).await,
        _ => c.exec(sql, (500, 3)).await,
    };
    let rows = rows.unwrap_or_else(|e| panic!("{sql}: {e}"));
    (rows, locked(&mut pair.observer).await)
}

/// Like `begin`, but rolls the transaction back.
async fn effect(pair: &mut SessionPair, level: &str, sql: &str) -> (Vec<u32>, [Vec<u32>; 2]) {
    let effect = begin(pair, level, sql).await;
    run(&mut pair.locker, &["ROLLBACK"]).await;
    effect
}

/// Asserts the same result and row locks as on a single server, and that every insert blocked there is
/// blocked here.
pub async fn assert_locks_alike([ours, theirs]: &mut [Probe; 2], sql: &str) {
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        let ([rows, mut locked, waiting], [expected, needed, blocked]) = tokio::join!(
            ours.rows_and_gaps(level, sql),
            theirs.rows_and_gaps(level, sql)
        );
        if theirs.site.frees_offset(level, sql) {
            locked.retain(|id| rows.contains(id));
        }
        assert_eq!((rows, locked), (expected, needed), "{level}: {sql}");
        // A shard has fewer rows, so its gaps are wider.
        let all_blocked = blocked.iter().all(|id| waiting.contains(id));
        assert!(all_blocked, "{level}: {sql}: {waiting:?}, {blocked:?}");
        assert_eq!(waiting.is_empty(), blocked.is_empty(), "{level}: {sql}");
    }
}

#[tokio::test]
async fn gaps_are_locked_without_the_following_rows() {
    check_gap_locks(&mut Probe::of_both(&sites().await).await).await;
}

pub async fn check_gap_locks(both: &mut [Probe; 2]) {
    for sql in [
        "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE",
        "SELECT id FROM t x ORDER BY x.id LIMIT 7 FOR UPDATE",
        "SELECT id FROM t ORDER BY id DESC LIMIT 1 FOR UPDATE",
        "SELECT id FROM t ORDER BY id DESC LIMIT 8 LOCK IN SHARE MODE",
        "SELECT id FROM t ORDER BY v LIMIT 4, 5 FOR UPDATE NOWAIT",
        "SELECT id FROM t ORDER BY v DESC LIMIT 2 FOR UPDATE",
        "SELECT id FROM t WHERE id > ? ORDER BY id LIMIT ?, 9 FOR UPDATE",
    ] {
        assert_locks_alike(both, sql).await;
    }
}

#[tokio::test]
async fn dml_and_gather_with_limit_lock_the_first_rows_of_all_shards() {
    check_dml_and_gather(&mut Probe::of_both(&sites().await).await).await;
}

pub async fn check_dml_and_gather(both: &mut [Probe; 2]) {
    for sql in [
        "DELETE FROM t ORDER BY id LIMIT 1",
        "DELETE FROM t ORDER BY id DESC LIMIT 6 RETURNING id",
        "UPDATE t SET done = 1 ORDER BY id LIMIT 5",
        "UPDATE t SET done = 1 WHERE id > ? ORDER BY id LIMIT 12",
        "SELECT t.id FROM t LEFT JOIN u ON u.id = t.v ORDER BY t.id LIMIT 4 FOR UPDATE",
    ] {
        assert_locks_alike(both, sql).await;
    }
    let [ours, theirs] = both;
    for sql in [
        "DELETE FROM t LIMIT 7 RETURNING id",
        "DELETE FROM t WHERE v < 100 ORDER BY v LIMIT 3 RETURNING id",
        "DELETE FROM t WHERE done = 0 ORDER BY id LIMIT 4 RETURNING id",
    ] {
        let level = "READ COMMITTED";
        let expected = theirs.rows(level, sql).await;
        assert_eq!(ours.rows(level, sql).await, expected, "{sql}");
    }
}

#[tokio::test]
async fn limit_locks_the_first_rows_of_all_shards() {
    let [mut ours, mut theirs] = both().await;
    for sql in [
        "SELECT id FROM t WHERE done = 0 ORDER BY id LIMIT 3 FOR UPDATE",
        "SELECT id FROM t WHERE v > ? ORDER BY v LIMIT ? FOR UPDATE",
        "SELECT id FROM t WHERE done = 0 LIMIT 6 FOR UPDATE",
    ] {
        let level = "READ COMMITTED";
        assert_eq!(
            effect(&mut ours, level, sql).await,
            effect(&mut theirs, level, sql).await,
            "{sql}"
        );
        let (rows, [mut more, _]) = effect(&mut ours, "REPEATABLE READ", sql).await;
        let (expected, [needed, _]) = effect(&mut theirs, "REPEATABLE READ", sql).await;
        assert_eq!(rows, expected, "{sql}");
        assert!(needed.iter().all(|id| more.contains(id)), "{sql}: {more:?}");
        // The extra row is on the other shard and carries the lock on the gap before it.
        more.retain(|id| !needed.contains(id));
        assert_eq!(more.len(), 1, "{sql}: {more:?}");
    }
    let c = &mut ours.locker;
    let other = &mut ours.observer;
    run(
        c,
        &["BEGIN", "SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE"],
    )
    .await;
    for id in 11..=18 {
        let sql = format!(
            "SET STATEMENT innodb_lock_wait_timeout = 0 FOR INSERT INTO t VALUES ({id}, 0, 0)"
        );
        assert_eq!(error_of(other, &sql).await.0, 1205, "{id}");
    }
    // The unlocked probe has not established the transaction's snapshot.
    run(other, &["UPDATE u SET done = 1"]).await;
    let done: Option<u32> = c.query_first("SELECT SUM(done) FROM u").await.unwrap();
    assert_eq!(done, Some(ROWS));
}

#[tokio::test]
async fn rows_changed_between_probe_and_lock_are_seen() {
    let (mut c, db) = database().await;
    fill(&mut c).await;
    let mut other = session(shared().port, &db).await;
    let first = "SELECT id FROM t WHERE done = 0 ORDER BY id LIMIT 4";
    let locking = format!("{first} FOR UPDATE");
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}");
        run(&mut c, &[&level]).await;
        for (n, end) in ["COMMIT", "ROLLBACK"].repeat(3).into_iter().enumerate() {
            let ids: Vec<u32> = other.query(first).await.unwrap();
            let hold = format!(
                "SELECT 1 FROM t WHERE id IN ({}, {}, {}) FOR UPDATE",
                ids[0], ids[1], ids[2]
            );
            let take = format!(
                "UPDATE t SET done = 1 WHERE id IN ({}, {})",
                ids[0],
                ids[1 + n / 2 % 2]
            );
            // A committed change happens after the probe, a rolled-back one before it.
            let (before, after) = if end == "COMMIT" {
                (&hold, &*take)
            } else {
                (&take, "DO 0")
            };
            run(&mut other, &["BEGIN", before]).await;
            run(&mut c, &["BEGIN"]).await;
            let meanwhile = async {
                until_row_lock_waits(shared(), &db, 1).await;
                run(&mut other, &[after, end]).await;
            };
            let (rows, ()) = tokio::join!(c.query::<u32, _>(&locking), meanwhile);
            let expected: Vec<u32> = other.query(first).await.unwrap();
            assert_eq!(rows.unwrap(), expected, "{level}, {end}");
            let [held, _] = locked(&mut other).await;
            assert!(expected.iter().all(|id| held.contains(id)), "{held:?}");
            run(&mut c, &["ROLLBACK"]).await;
        }
        // The transaction sees its own changes.
        run(
            &mut c,
            &[
                "BEGIN",
                "INSERT INTO t VALUES (1, 0, 0), (2, 0, 0), (3, 0, 0), (4, 0, 0)",
            ],
        )
        .await;
        assert_eq!(c.query::<u32, _>(&locking).await.unwrap(), [1, 2, 3, 4]);
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn each_clause_locks_the_tables_of_its_own_select() {
    let [mut ours, mut theirs] = both().await;
    for sql in [
        "SELECT u.id FROM (SELECT * FROM t WHERE id = 30) d JOIN u ON u.v = d.id FOR UPDATE",
        "SELECT u.id FROM (SELECT * FROM t ORDER BY id LIMIT 3) d JOIN u ON u.id = d.v ORDER BY 1 FOR UPDATE",
        "SELECT u.id FROM (SELECT * FROM t WHERE id = 30 FOR UPDATE) d JOIN u ON u.id = d.v",
        "SELECT id FROM u WHERE id IN (SELECT v FROM t WHERE id = 30 FOR UPDATE)",
        "SELECT id FROM u WHERE id IN (SELECT v FROM t WHERE id = 30 FOR UPDATE) LOCK IN SHARE MODE",
        "WITH c AS (SELECT * FROM t WHERE id = 30) SELECT u.id FROM c JOIN u ON u.id = c.v FOR UPDATE",
        "(SELECT id FROM t WHERE id IN (10, 20, 30) FOR UPDATE) UNION (SELECT id FROM u WHERE v = 40) \
         ORDER BY 1",
    ] {
        let level = "READ COMMITTED";
        assert_eq!(
            effect(&mut ours, level, sql).await,
            effect(&mut theirs, level, sql).await,
            "{sql}"
        );
    }
    let twice = "SELECT id FROM t WHERE v = (SELECT MAX(v) FROM t) FOR UPDATE";
    assert_eq!(error_of(&mut ours.locker, twice).await.0, 1235);
}

#[tokio::test]
async fn earlier_row_that_appears_between_probe_and_lock_is_seen() {
    let (mut c, db) = database().await;
    fill(&mut c).await;
    let mut other = session(shared().port, &db).await;
    for sql in [
        "SELECT id FROM t ORDER BY id LIMIT 4 FOR UPDATE",
        "SELECT id FROM t ORDER BY v LIMIT 4 FOR UPDATE",
        "DELETE FROM t ORDER BY id LIMIT 4 RETURNING id",
    ] {
        // The probe does not see these rows, whichever shard they are on; the locking read waits for them.
        for id in [10, 20, 30, 40] {
            let delete = format!("DELETE FROM t WHERE id = {id}");
            run(&mut other, &["BEGIN", &delete]).await;
            run(&mut c, &["BEGIN"]).await;
            let meanwhile = async {
                until_row_lock_waits(shared(), &db, 1).await;
                run(&mut other, &["ROLLBACK"]).await;
            };
            let (rows, ()) = tokio::join!(c.query::<u32, _>(sql), meanwhile);
            assert_eq!(rows.unwrap(), [10, 20, 30, 40], "{id}: {sql}");
            run(&mut c, &["ROLLBACK"]).await;
        }
    }
}

#[tokio::test]
async fn sessions_queue_after_a_statement_has_seen_contention() {
    let (mut c, db) = database().await;
    fill(&mut c).await;
    let sql = "DELETE FROM t ORDER BY id LIMIT 1";
    let mut sessions = Vec::new();
    for _ in 0..4 {
        let mut c = session(shared().port, &db).await;
        // With an uncommitted new row, non-locking reads cannot verify the result.
        let level = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
        let insert = "INSERT INTO t VALUES (1, 0, 0)";
        run(&mut c, &[level, "BEGIN", insert, sql, "ROLLBACK"]).await;
        sessions.push(c);
    }
    let deleting = |mut c| tokio::spawn(async move { run(&mut c, &[sql; 10]).await });
    for session in Vec::from_iter(sessions.into_iter().map(deleting)) {
        session.await.unwrap();
    }
    let left = c.query_first("SELECT MIN(id), COUNT(*) FROM t").await;
    assert_eq!(left.unwrap(), Some((410, ROWS - 40)));
}

#[tokio::test]
async fn deleted_rows_leave_no_unlocked_gap_and_a_lock_timeout_fails_only_the_statement() {
    let (mut c, db) = database().await;
    fill(&mut c).await;
    let mut other = session(shared().port, &db).await;
    let mut reader = session(shared().port, &db).await;
    // The reader's snapshot keeps the deleted rows in the index.
    run(&mut reader, &["BEGIN", "SELECT COUNT(*) FROM t"]).await;
    let no_wait = "SET innodb_lock_wait_timeout = 0";
    // Writes that must succeed may wait for other tests, with which they share the global row lock table.
    let wait = "SET innodb_lock_wait_timeout = 20";
    run(&mut other, &["DELETE FROM t WHERE id < 100", no_wait]).await;
    let first = "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE";
    run(&mut c, &[no_wait, "BEGIN", first]).await;
    for id in (5..100).step_by(5) {
        let insert = format!("INSERT INTO t VALUES ({id}, 0, 0)");
        assert_eq!(error_of(&mut other, &insert).await.0, 1205, "{id}");
    }
    run(&mut c, &["ROLLBACK"]).await;
    for id in [100, 110, 120, 130] {
        let delete = format!("DELETE FROM t WHERE id = {id}");
        run(&mut other, &[wait, "BEGIN", &delete]).await;
        run(&mut c, &[wait, "BEGIN", "UPDATE u SET done = 1", no_wait]).await;
        for sql in [
            "SELECT id FROM t ORDER BY id LIMIT 4 FOR UPDATE NOWAIT",
            "DELETE FROM t ORDER BY id LIMIT 4",
        ] {
            assert_eq!(error_of(&mut c, sql).await.0, 1205, "{id}: {sql}");
        }
        let done = c.query_first("SELECT SUM(done) FROM u").await.unwrap();
        assert_eq!(done, Some(ROWS));
        run(&mut c, &["ROLLBACK"]).await;
        run(&mut other, &["ROLLBACK"]).await;
    }
}
