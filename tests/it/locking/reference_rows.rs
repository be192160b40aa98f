//! Locks on reference table rows conflict as on a single server, whichever shard they are taken on.

use crate::harness::cluster::{error_of, xa_cluster, xa_database};
use crate::locking::locking_reads::{Site, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Row count of the reference table `r`. Four rows each of `k` and `p` refer to every row.
const ROWS: u32 = 4;

pub async fn fill(site: &Site) {
    let mut c = site.session().await;
    let rows = |count: u32| {
        let rows = (1..=count).map(|n| format!("({n}, {})", (n - 1) % ROWS + 1));
        Vec::from_iter(rows).join(", ")
    };
    for (table, rule, count) in [
        ("r", "shard by reference", ROWS),
        ("k", "shard by hash(id)", 4 * ROWS),
        ("p", "shard by hash(id)", 4 * ROWS),
        ("one", "", ROWS),
    ] {
        let make = format!("CREATE TABLE {table} (id INT PRIMARY KEY, n INT) COMMENT '{rule}'");
        let insert = format!("INSERT INTO {table} VALUES {}", rows(count));
        run(&mut c, &[&make, &insert]).await;
    }
    let views = [
        "CREATE VIEW of_r AS SELECT id, n FROM r",
        "CREATE VIEW of_both AS SELECT k.id, r.n FROM k JOIN r ON r.id = k.n",
    ];
    run(&mut c, &views).await;
}

/// Tries many ways to lock a row of `r`, and returns the statements that would block.
pub async fn blocked_locks(c: &mut Conn, site: &Site) -> Vec<String> {
    let mut waiting = Vec::new();
    let shared = ["LOCK IN SHARE MODE", "FOR SHARE"][usize::from(site.is_mysql)];
    // Shared locks are taken on the shard that holds the row of `p`.
    for (lock, rows) in [("FOR UPDATE", ROWS), (shared, 4 * ROWS)] {
        let alone = (1..=ROWS).map(|id| format!("r WHERE id = {id}"));
        let joined = (1..=rows).map(|id| format!("p JOIN r ON r.id = p.n WHERE p.id = {id}"));
        for from in alone.chain(joined) {
            let sql = format!("SELECT r.n FROM {from} {lock} NOWAIT");
            match c.query_drop(&sql).await {
                Err(mysql_async::Error::Server(e)) if [1205, 3572].contains(&e.code) => {
                    waiting.push(sql);
                }
                done => done.unwrap_or_else(|e| panic!("{sql}: {e}")),
            }
        }
    }
    waiting
}

/// Runs a statement in a transaction. Returns its result and the statements that it blocks.
pub async fn effect(site: &Site, sql: &str) -> (Vec<u32>, Vec<String>) {
    let (mut c, mut other) = site.pair().await;
    run(&mut c, &["SET @id = 3", "BEGIN"]).await;
    let rows = if sql.contains('?') {
        c.exec(sql, (2,)).await
    } else {
        c.query(sql).await
    };
    let rows = rows.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let waiting = blocked_locks(&mut other, site).await;
    run(&mut c, &["ROLLBACK"]).await;
    (rows, waiting)
}

/// Checks that locks conflict as on a single server. Requires the data from [`fill`].
pub async fn check_lock_conflicts([ours, theirs]: &[Site; 2]) {
    let by_key = (1..=ROWS).flat_map(|id| {
        let join = format!("SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = {id}");
        ["FOR UPDATE", "LOCK IN SHARE MODE"].map(|lock| format!("{join} {lock}"))
    });
    let others = [
        "SELECT n FROM r WHERE id = ? FOR UPDATE",
        "SELECT n FROM r WHERE id = @id FOR UPDATE",
        "SELECT n INTO @n FROM r WHERE id = 2 FOR UPDATE",
        "SELECT n FROM r ORDER BY id LIMIT ? FOR UPDATE SKIP LOCKED",
        "SELECT n FROM of_r WHERE id = 2 FOR UPDATE",
        "SELECT x.n FROM k JOIN of_r x ON x.id = k.n WHERE k.id = 2 AND x.id = 2 FOR UPDATE",
        "SELECT r.n FROM k LEFT JOIN r ON r.id = k.n WHERE k.id IN (1, 2, 5, 6) ORDER BY k.id FOR UPDATE",
        "SELECT r.n FROM k FORCE INDEX (PRIMARY) STRAIGHT_JOIN r FORCE INDEX (PRIMARY) ON r.id = k.n \
         ORDER BY k.id LIMIT ? FOR UPDATE",
        "SELECT r.n FROM one JOIN r ON r.id = one.n WHERE one.id = ? FOR UPDATE",
        "SELECT r.n FROM one LEFT JOIN r ON r.id = one.n ORDER BY one.id LIMIT ? FOR UPDATE SKIP LOCKED",
        "SELECT id FROM k WHERE id = 3 AND n = (SELECT n FROM r WHERE id = 3 FOR UPDATE)",
        "(SELECT n FROM k WHERE id = 1) UNION (SELECT n FROM r WHERE id = 2 FOR UPDATE) ORDER BY 1",
        "SET @n = (SELECT n FROM r WHERE id = 2 FOR UPDATE)",
        "UPDATE k JOIN r ON r.id = k.n SET k.n = 0 WHERE k.id = 2",
        "UPDATE k JOIN r ON r.id = k.id SET r.n = r.n WHERE k.id = 2",
        "UPDATE k SET n = (SELECT n FROM r WHERE id = 3 FOR UPDATE) WHERE id = 2",
        "INSERT INTO k SELECT 99, n FROM r WHERE id = 3 FOR UPDATE",
        "INSERT INTO one SELECT 99, n FROM r WHERE id = 3 FOR UPDATE",
    ];
    let of = [
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 2 FOR UPDATE OF r",
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 3 FOR SHARE OF r FOR UPDATE OF k",
    ];
    let others = others.iter().chain(of.iter().filter(|_| ours.is_mysql));
    for sql in by_key.chain(others.map(ToString::to_string)) {
        let (got, expected) = tokio::join!(effect(ours, &sql), effect(theirs, &sql));
        assert!(!expected.1.is_empty(), "{sql}");
        assert_eq!(got, expected, "{sql}");
    }
}

/// Checks that SKIP LOCKED skips rows with shared locks. Requires the data from [`fill`].
pub async fn rows_with_shared_locks_are_skipped(sites: &[Site; 2]) {
    for site in sites {
        let (mut c, mut other) = site.pair().await;
        for id in [1, 5, 9, 13] {
            let share = format!(
                "SELECT 1 FROM k JOIN r ON r.id = k.n WHERE k.id = {id} LOCK IN SHARE MODE"
            );
            run(&mut other, &["BEGIN", &share]).await;
            for sql in [
                "SELECT id FROM r ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
                "SELECT id FROM r WHERE id < 4 ORDER BY id FOR UPDATE SKIP LOCKED",
                "SELECT p.id FROM p FORCE INDEX (PRIMARY) STRAIGHT_JOIN r FORCE INDEX (PRIMARY) \
                 ON r.id = p.n ORDER BY p.id LIMIT 2 FOR UPDATE SKIP LOCKED",
            ] {
                assert_eq!(c.query::<u32, _>(sql).await.unwrap(), [2, 3], "{id}: {sql}");
            }
            for rows in ["ORDER BY id LIMIT 2", "WHERE id < 4 ORDER BY id LIMIT 9"] {
                let free = format!("SELECT id FROM r {rows} FOR UPDATE SKIP LOCKED");
                let take = format!(
                    "UPDATE ({free}) x STRAIGHT_JOIN r FORCE INDEX (PRIMARY) ON r.id = x.id SET n = 0"
                );
                run(&mut c, &["BEGIN", &take]).await;
                // Each shard joins its own copy of the reference table.
                let taken = "SELECT k.id FROM k JOIN r ON r.id = k.n WHERE r.n = 0 ORDER BY k.id";
                let taken: Vec<u32> = c.query(taken).await.unwrap();
                assert_eq!(taken, [2, 3, 6, 7, 10, 11, 14, 15], "{id}: {take}");
                run(&mut c, &["ROLLBACK"]).await;
            }
        }
        run(&mut other, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn reference_row_locks_conflict_on_every_shard() {
    let sites = sites().await;
    tokio::join!(fill(&sites[0]), fill(&sites[1]));
    check_lock_conflicts(&sites).await;
    rows_with_shared_locks_are_skipped(&sites).await;
    let mut c = sites[0].session().await;
    run(&mut c, &["CREATE TEMPORARY TABLE own (n INT)"]).await;
    for sql in [
        "INSERT INTO own SELECT n FROM k WHERE id = 1 FOR UPDATE",
        "SELECT n FROM of_both WHERE id = 1 FOR UPDATE",
        "SELECT n FROM k WHERE id = 1 UNION SELECT n FROM r FOR UPDATE",
        "SELECT k.n FROM k JOIN r ON r.id = k.n WHERE (k.n = 1 XOR r.n = 2) ORDER BY 1 FOR UPDATE",
        "CREATE TEMPORARY TABLE made SELECT n FROM r WHERE id = 1 FOR UPDATE",
        "DO (SELECT n FROM r WHERE id = 1 FOR UPDATE)",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert_eq!(code, 1235, "{sql}: {text}");
    }
}

#[tokio::test]
async fn sessions_queue_for_a_reference_row_without_deadlocks() {
    let [site, _] = sites().await;
    fill(&site).await;
    let mut sessions = Vec::new();
    for lock in [
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 1 FOR UPDATE",
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 5 FOR UPDATE",
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 9 FOR UPDATE",
        "SELECT r.n FROM k JOIN r ON r.id = k.n WHERE k.id = 13 FOR UPDATE",
        "SELECT n FROM r WHERE id = 1 FOR UPDATE",
        "UPDATE r SET n = n + 1 WHERE id = 1",
        "UPDATE r SET n = n + 1 WHERE id = 1",
        "INSERT INTO r SELECT id, 0 FROM one WHERE id = 1 ON DUPLICATE KEY UPDATE r.n = r.n + 1",
    ] {
        let mut c = site.session().await;
        sessions.push(tokio::spawn(async move {
            for _ in 0..10 {
                run(&mut c, &["BEGIN"]).await;
                if let Some(n) = c.query_first::<u32, _>(lock).await.unwrap() {
                    run(&mut c, &[&format!("UPDATE r SET n = {n} + 1 WHERE id = 1")]).await;
                }
                run(&mut c, &["COMMIT"]).await;
            }
        }));
    }
    for session in sessions {
        session.await.unwrap();
    }
    let mut c = site.session().await;
    let counted = c.query_first("SELECT n FROM r WHERE id = 1").await;
    assert_eq!(counted.unwrap(), Some(81));
}

#[tokio::test]
async fn nowait_fails_the_statement_and_a_deadlock_rolls_back_the_transaction() {
    let [site, _] = sites().await;
    fill(&site).await;
    let (mut c, mut other) = site.pair().await;
    for (id, lock) in [1, 5, 9, 13].into_iter().flat_map(|id| {
        let from = ["r WHERE id = 1", "p JOIN r ON r.id = p.n WHERE p.id = 1"];
        from.map(|from| (id, format!("SELECT r.n FROM {from} FOR UPDATE")))
    }) {
        let share =
            format!("SELECT 1 FROM k JOIN r ON r.id = k.n WHERE k.id = {id} LOCK IN SHARE MODE");
        run(&mut other, &["BEGIN", &share]).await;
        run(&mut c, &["BEGIN", "UPDATE one SET n = 7 WHERE id = 1"]).await;
        assert_eq!(error_of(&mut c, &format!("{lock} NOWAIT")).await.0, 1205);
        let own = "SELECT n FROM one WHERE id = 1";
        assert_eq!(c.query_first(own).await.unwrap(), Some(7), "{id}: {lock}");
        // The two sessions deadlock.
        let change = "UPDATE one SET n = 7 WHERE id = 1";
        let both = tokio::join!(c.query_drop(&lock), other.query_drop(change));
        let (loser, error) = match both {
            (Err(e), Ok(())) => (&mut c, e),
            (Ok(()), Err(e)) => (&mut other, e),
            both => panic!("{id}: {lock}: {both:?}"),
        };
        assert!(
            matches!(&error, mysql_async::Error::Server(e) if e.code == 1213),
            "{error}"
        );
        assert_eq!(
            loser.query_first(own).await.unwrap(),
            Some(1),
            "{id}: {lock}"
        );
        run(&mut c, &["ROLLBACK"]).await;
        run(&mut other, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn write_that_fails_on_the_first_shard_leaves_the_copies_identical() {
    // Mode `compensating` refuses MyISAM.
    let site = Site {
        port: xa_cluster().port,
        login: ("root", ""),
        database: xa_database().await.1,
        is_mysql: false,
    };
    super::locking_reads::fill(&mut site.session().await).await;
    fill(&site).await;
    let mut c = site.session().await;
    let make = "CREATE TABLE m (id INT PRIMARY KEY) ENGINE = MyISAM COMMENT 'shard by reference'";
    run(&mut c, &[make]).await;
    assert_eq!(
        error_of(&mut c, "INSERT INTO m VALUES (1), (1)").await.0,
        1062
    );
    // Each shard joins its own copy of the reference table.
    let joined = c
        .query::<u32, _>("SELECT k.id FROM k JOIN m ON m.id = 1")
        .await;
    assert_eq!(joined.unwrap().len(), 4 * ROWS as usize);
    let of_query = "INSERT INTO m SELECT 3 - id FROM one ORDER BY id";
    assert_eq!(error_of(&mut c, of_query).await.0, 1062);
    let on_each = "SELECT COUNT(*) FROM k JOIN m ON m.id = 2";
    let counted: Option<u32> = c.query_first(on_each).await.unwrap();
    assert_eq!(counted, Some(4 * ROWS));
}
