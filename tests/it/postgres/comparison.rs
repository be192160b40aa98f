//! The corpora and the random statements, with their tables on PostgreSQL, beside one MariaDB server.

use super::{NOT_ON_POSTGRES, ON_PG1, assert_default_is_postgres, placed, shared};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::tier::by_tier;
use crate::query::compare::{Seen, see};
use crate::query::random;
use crate::query::schemas::script::has_order;
use crate::schema_change::stored_objects::run;
use mysql_async::consts::ColumnFlags;
use mysql_async::{Conn, Params};
use std::sync::OnceLock;

/// The corpora that `make test` runs.
const QUICK: [&str; 2] = ["postgres", "writes"];
/// The first two need other servers. In the others, statements depend on earlier ones that PostgreSQL
/// refuses.
const OTHERS: [&str; 4] = ["mysql", "name_case", "session_state", "updatable_views"];
/// Parts of the statements whose results differ, as `docs/guides/postgresql.md` describes, or because the
/// previous statement is refused.
const KNOWN: [&str; 11] = [
    "ANALYZE ",
    "CHECK TABLE",
    "OPTIMIZE ",
    "REPAIR ",
    "FROM wide ORDER BY b",
    "flag + 0 FROM v",
    "SELECT @old",
    "CREATE TABLE notes (k INT",
    "/* any plan */",
    "global_keys: INSERT INTO o (uid) VALUES (4)",
    "global_keys: SELECT * FROM o ORDER BY id",
];

/// The server to compare with. Other tests run the same corpora, which create databases by name, on theirs.
fn plain() -> &'static Cluster {
    static PLAIN: OnceLock<Cluster> = OnceLock::new();
    PLAIN.get_or_init(|| Cluster::start("pg-plain", 1, &[]))
}

/// Normalizes a result, and removes the AUTO_INCREMENT flag, which a column loses in a temporary table.
fn without_auto_increment(seen: &Seen) -> Seen {
    let mut out = seen.normalized();
    if let Seen::Success { columns, .. } = &mut out {
        columns
            .iter_mut()
            .for_each(|c| c.3 &= !ColumnFlags::AUTO_INCREMENT_FLAG.bits());
    }
    out
}

/// Runs a corpus on both sides. Returns the differences, and the numbers of compared and refused statements.
pub async fn compare(
    name: &str,
    (mut ours, mut theirs): (Conn, Conn),
    place: fn(&str) -> String,
) -> (Vec<String>, usize, usize) {
    let text = std::fs::read_to_string(format!(
        "{}/tests/compare/{name}.sql",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
    .replace(&format!(" {name}."), &format!(" on_pg_{name}."));
    for (c, clause) in [(&mut ours, ON_PG1), (&mut theirs, "")] {
        let start = [
            &*format!("CREATE DATABASE on_pg_{name}{clause}"),
            &format!("USE on_pg_{name}"),
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        ];
        run(c, &start).await;
    }
    assert_default_is_postgres(&mut ours).await;
    let (mut different, mut compared, mut refused) = (Vec::new(), 0, 0);
    let (is_mysql, mut was_refused) = (theirs.server_version().0 < 10, false);
    for line in text
        .lines()
        .map(str::trim)
        .filter(|l| !l.is_empty() && !l.starts_with("--"))
        // MySQL rejects these, but only after the proxy has used up their ids.
        .filter(|l| !(is_mysql && l.contains(" RETURNING ")))
    {
        let sql = place(line.trim_start_matches("sorted: "));
        if std::mem::take(&mut was_refused) && sql == "SHOW WARNINGS" {
            continue;
        }
        let is_read = sql.to_ascii_lowercase().starts_with("select");
        let sorted = line.starts_with("sorted: ") || !has_order(&sql);
        for prepared in [false, true].into_iter().take(1 + usize::from(is_read)) {
            let seen = see(&mut ours, &sql, prepared, Params::Empty, sorted).await;
            if let Seen::Error(NOT_ON_POSTGRES | 1235, _, why) = &seen {
                println!("refused: {sql}\n  {why}");
                (refused, was_refused) = (refused + 1, true);
                continue;
            }
            let expected = see(
                &mut theirs,
                sql.trim_end_matches(ON_PG1),
                prepared,
                Params::Empty,
                sorted,
            )
            .await;
            compared += 1;
            let agree = match (&seen, &expected) {
                (Seen::Error(a, ..), Seen::Error(b, ..)) => a == b,
                // These describe how a server has worked.
                (Seen::Success { .. }, Seen::Success { .. })
                    if ["EXPLAIN ", "ALTER "].iter().any(|w| sql.starts_with(w)) =>
                {
                    true
                }
                _ if is_mysql => seen.normalized_for_mysql() == expected.normalized_for_mysql(),
                // Only one side has a temporary table: the server for the groups, the proxy for the view.
                _ if sql.contains(" GROUP BY a.id ") || sql.contains(" FROM sv ") => {
                    without_auto_increment(&seen) == without_auto_increment(&expected)
                }
                _ => seen.normalized() == expected.normalized(),
            };
            let is_known = KNOWN
                .iter()
                .any(|part| format!("{name}: {sql}").contains(part));
            different.extend((!agree && !is_known).then(|| {
                format!(
                    "{name}: {sql}\n  ours:   {}\n  theirs: {}",
                    seen.shown(),
                    expected.shown()
                )
            }));
        }
    }
    (different, compared, refused)
}

#[tokio::test]
async fn corpora_agree() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compare")).unwrap();
    let names = files.filter_map(|file| {
        Some(
            file.ok()?
                .file_name()
                .to_str()?
                .strip_suffix(".sql")?
                .to_string(),
        )
    });
    let names = names.filter(|name| by_tier(QUICK.contains(&&**name), !OTHERS.contains(&&**name)));
    let (mut different, mut compared, mut refused) = (Vec::new(), 0, 0);
    for name in names {
        let found = compare(
            &name,
            (
                connect(shared().port).await,
                connect(plain().shard_port).await,
            ),
            placed,
        )
        .await;
        different.extend(found.0);
        (compared, refused) = (compared + found.1, refused + found.2);
    }
    println!("{compared} statements compared, {refused} refused");
    assert!(
        different.is_empty(),
        "{} differ:\n{}",
        different.len(),
        different.join("\n")
    );
    assert!(
        refused * 10 < compared,
        "{compared} compared, {refused} refused"
    );
}

#[tokio::test]
async fn random_statements_agree() {
    let (mut compared, mut refused) = (0, 0);
    for seed in random::seeds_or(by_tier(6..7, 6..12)) {
        let (ours, theirs) = (
            connect(shared().port).await,
            connect(plain().shard_port).await,
        );
        let one = random::compare_placed(("on_pg_random", seed), (ours, theirs), placed).await;
        (compared, refused) = (compared + one.0, refused + one.1);
    }
    println!("{compared} statements compared, {refused} refused");
    assert!(
        compared > 3 * refused,
        "{compared} compared, {refused} refused"
    );
}
