//! Cross-shard joins lock the same rows as a nested-loop join on a single server.

use crate::harness::wait::eventually;
use crate::locking::locking_reads::{Probe, Site, assert_locks_alike, locked, sites};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

const LEVELS: [&str; 2] = ["READ COMMITTED", "REPEATABLE READ"];

/// Makes the rows of `t` match those of `u` in reverse order. The matches of the first ten are done, except
/// two.
pub async fn reverse_matches(sites: &[Site; 2]) {
    let rows = [
        "UPDATE t SET v = 2010 - id",
        "UPDATE u SET done = 1 WHERE id > 1900 AND id NOT IN (1980, 1950)",
        "UPDATE u SET done = 2 WHERE id IN (700, 900)",
        "ANALYZE TABLE t, u",
    ];
    for site in sites {
        run(&mut site.session().await, &rows).await;
    }
}

/// Expands a template into the proxy's query and a forced nested loop for the plain server. `{t}` and `{u}`
/// stand for the tables, `{,}` for the join.
fn expand(form: &str) -> [String; 2] {
    let with = |join: &str, index: &str| {
        let sql = form
            .replace("{,}", join)
            .replace("{t}", &format!("t{index}"));
        sql.replace("{u}", &format!("u{index}"))
    };
    [
        with("JOIN", ""),
        with("STRAIGHT_JOIN", " FORCE INDEX (PRIMARY)"),
    ]
}

async fn assert_same_rows([ours, theirs]: &mut [Probe; 2], levels: &[&str], form: &str) {
    let [sql, nested_loop] = expand(form);
    for level in levels {
        if theirs.site.frees_offset(level, form) {
            continue;
        }
        let expected = theirs.rows(level, &nested_loop).await;
        assert!(expected.1.iter().any(|rows| !rows.is_empty()), "{sql}");
        assert_eq!(ours.rows(level, &sql).await, expected, "{level}: {sql}");
    }
}

/// Checks joins with LIMIT. Requires the data from [`reverse_matches`].
pub async fn with_limit(both: &mut [Probe; 2]) {
    for form in [
        "SELECT t.id FROM {t} {,} {u} ON u.id = t.v ORDER BY t.id LIMIT 1 FOR UPDATE",
        "SELECT t.id FROM {t} {,} {u} ON u.id = t.v ORDER BY t.id DESC LIMIT 2, 3 LOCK IN SHARE MODE",
        "SELECT t.id FROM {t} {,} {u} ON u.id = t.v WHERE u.done = 0 ORDER BY t.id LIMIT 3 FOR UPDATE",
        "SELECT t.id FROM {t} {,} {u} ON u.id = t.v WHERE t.id > ? ORDER BY t.id LIMIT ? FOR UPDATE",
        "SELECT t.id FROM {t} {,} {u} ON u.id = t.v WHERE u.done = 2 ORDER BY t.id LIMIT 1 FOR UPDATE",
    ] {
        // Whether non-matching rows of `u` stay locked depends on the server's plan.
        let levels = if form.contains("u.done") {
            &LEVELS[1..]
        } else {
            &LEVELS
        };
        assert_same_rows(both, levels, form).await;
    }
    let sparse =
        "SELECT t.id FROM t JOIN u ON u.id = t.v WHERE u.done = 0 ORDER BY t.id LIMIT 3 FOR UPDATE";
    let (rows, [t, u]) = both[0].rows(LEVELS[0], sparse).await;
    assert_eq!((rows, u), (vec![30, 60, 110], vec![1900, 1950, 1980]));
    assert_eq!(t, Vec::from_iter((1..=11).map(|n| n * 10)));
    let delete = "DELETE FROM t WHERE v IN (SELECT id FROM u WHERE done = 0) ORDER BY id LIMIT 2";
    let (_, [t, u]) = both[0].rows(LEVELS[0], delete).await;
    assert_eq!((t, u), (vec![10, 20, 30, 40, 50, 60], vec![1950, 1980]));
    // One row of `u` is read first and drives the lookup in `t`.
    let of_one =
        "SELECT t.id FROM t JOIN u ON u.v = t.v WHERE u.id = 700 ORDER BY t.id LIMIT 1 FOR UPDATE";
    let expected = (vec![1310], [vec![1310], vec![700]]);
    assert_eq!(both[0].rows(LEVELS[0], of_one).await, expected);
    let left = "SELECT t.id FROM t LEFT JOIN u ON u.id = t.v WHERE COALESCE(u.done, 0) < 9 \
                ORDER BY t.id LIMIT 4 FOR UPDATE";
    assert_locks_alike(both, left).await;
}

/// Checks joins without LIMIT. Requires the data from [`reverse_matches`].
pub async fn without_limit(both: &mut [Probe; 2]) {
    for form in [
        "SELECT t.id FROM {u} {,} {t} ON t.id = u.v WHERE u.id IN (700, 900) ORDER BY 1 FOR UPDATE",
        "UPDATE {u} {,} {t} ON t.id = u.v SET t.done = 1 WHERE u.id IN (700, 900)",
        "DELETE t FROM {u} {,} {t} ON t.id = u.v WHERE u.id IN (700, 900)",
    ] {
        assert_same_rows(both, &LEVELS, form).await;
    }
    for sql in [
        "SELECT t.id FROM t JOIN u ON t.id = u.v WHERE u.done = 2 ORDER BY 1 FOR UPDATE",
        "SELECT t.id FROM t JOIN u ON t.id = u.v WHERE u.done * 2 = 4 ORDER BY 1 FOR UPDATE",
        "UPDATE t JOIN u ON t.id = u.v SET t.done = 1 WHERE u.done + 1 = 3",
    ] {
        let (_, locked) = both[0].rows(LEVELS[0], sql).await;
        assert_eq!(locked, [[700, 900]; 2], "{sql}");
    }
    // For this many rows, a shard would prefer a table scan to lookups.
    let many = "SELECT t.id FROM t JOIN u ON u.v = t.v WHERE t.id <= 600 AND u.done < 9 FOR UPDATE";
    let (_, [_, u]) = both[0].rows(LEVELS[1], many).await;
    assert_eq!(u, Vec::from_iter((141..=200).map(|n| n * 10)));
    // A scan of `u` would lock all its rows.
    let ids = Vec::from_iter((1..=30).map(|n| format!("{n}0"))).join(", ");
    let form = "SELECT t.id FROM {t} {,} {u} ON u.id = t.v WHERE u.done = 0 AND t.id IN";
    assert_same_rows(
        both,
        &LEVELS[1..],
        &format!("{form} ({ids}) ORDER BY 1 FOR UPDATE"),
    )
    .await;
}

/// Checks views, subqueries and other locking clauses. Requires the data from [`reverse_matches`].
pub async fn by_other_clauses(both: &mut [Probe; 2]) {
    for probe in &*both {
        let view = "CREATE VIEW open_t AS SELECT id, v FROM t WHERE done = 0";
        run(&mut probe.site.session().await, &[view]).await;
    }
    let join = "SELECT t.id FROM {t} {,} {u} ON u.id = t.v";
    let mut forms = Vec::from_iter(
        [
            "SELECT x.id FROM open_t x {,} {u} ON u.id = x.v WHERE x.id = 30 AND u.id = 1980 FOR UPDATE",
            "SELECT u.id FROM open_t x {,} {u} ON u.id = x.v WHERE x.id = 30 AND u.id = 1980 \
             LOCK IN SHARE MODE",
            "SELECT u.id FROM (SELECT * FROM t WHERE id = 30 LOCK IN SHARE MODE) d JOIN u ON u.id = d.v",
            "SELECT id FROM u WHERE id IN (SELECT v FROM t WHERE id = 30 LOCK IN SHARE MODE) FOR UPDATE",
        ]
        .map(String::from),
    );
    forms.push(format!(
        "{join} WHERE t.id IN (30, 40) ORDER BY 1 FOR UPDATE SKIP LOCKED"
    ));
    if both[0].site.is_mysql {
        forms.extend([
            format!("{join} WHERE t.id IN (30, 40) ORDER BY 1 FOR UPDATE OF t"),
            format!("{join} WHERE t.id IN (30, 40) ORDER BY 1 FOR SHARE OF `u` NOWAIT"),
            format!("{join} ORDER BY t.id LIMIT 3 FOR UPDATE OF t, u"),
            format!("{join} ORDER BY t.id LIMIT 3 FOR UPDATE OF u"),
        ]);
    }
    for form in forms {
        assert_same_rows(both, &LEVELS, &form).await;
    }
    // FOR UPDATE takes exclusive locks, where INSERT ... SELECT alone takes shared ones.
    for probe in &*both {
        let (mut c, mut other) = probe.site.pair().await;
        let insert = "INSERT INTO u SELECT 1, v, 0 FROM t WHERE id = 30 FOR UPDATE";
        run(&mut c, &["BEGIN", insert]).await;
        let shared = ["LOCK IN SHARE MODE", "FOR SHARE"][usize::from(probe.site.is_mysql)];
        let free = format!("SELECT id FROM t WHERE id IN (30, 40) {shared} SKIP LOCKED");
        assert_eq!(other.query::<u32, _>(free).await.unwrap(), [40]);
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn a_join_locks_the_rows_of_a_nested_loop() {
    let sites = sites().await;
    reverse_matches(&sites).await;
    let mut both = Probe::of_both(&sites).await;
    with_limit(&mut both).await;
    without_limit(&mut both).await;
    by_other_clauses(&mut both).await;
}

#[tokio::test]
async fn result_comes_from_the_locked_rows_not_from_the_probe() {
    let sites = sites().await;
    reverse_matches(&sites).await;
    let (mut c, mut other) = sites[0].pair().await;
    let first =
        "SELECT t.id FROM t JOIN u ON u.id = t.v WHERE u.done = 0 ORDER BY t.id LIMIT 2 FOR UPDATE";
    for level in LEVELS {
        let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}");
        run(&mut c, &[&level, "BEGIN"]).await;
        // The unlocked probe finds the first two rows, but their matches turn out to be done, whenever it
        // runs.
        let open = "UPDATE u SET done = 0 WHERE id IN (2000, 1990)";
        run(&mut other, &["BEGIN", open]).await;
        let meanwhile = async {
            until_locked(&sites[0], 20).await;
            run(&mut other, &["ROLLBACK"]).await;
        };
        let (rows, ()) = tokio::join!(c.query::<u32, _>(first), meanwhile);
        assert_eq!(rows.unwrap(), [30, 60], "{level}");
        let [held, _] = locked(&mut other).await;
        assert!(held.contains(&60) && held.len() < 10, "{level}: {held:?}");
        // The transaction sees its own changes, and the probe has not established its snapshot.
        run(&mut c, &["UPDATE u SET done = 1 WHERE id = 1980"]).await;
        assert_eq!(c.query::<u32, _>(first).await.unwrap(), [60, 110]);
        run(
            &mut other,
            &["UPDATE t SET done = done + 1 WHERE id IN (1000, 1010, 1020, 1030)"],
        )
        .await;
        let sum = "SELECT SUM(done) FROM t";
        let expected: Option<u32> = other.query_first(sum).await.unwrap();
        assert_eq!(c.query_first(sum).await.unwrap(), expected);
        run(&mut c, &["ROLLBACK"]).await;
    }
}

/// Waits until another session has locked row `id` of `t`, without blocking that session.
async fn until_locked(site: &Site, id: u32) {
    let mut c = site.session().await;
    let free = format!("SELECT id FROM t WHERE id = {id} FOR UPDATE SKIP LOCKED");
    eventually("the row is locked", async || {
        c.query_first::<u32, _>(&free).await.unwrap().is_none()
    })
    .await;
}
