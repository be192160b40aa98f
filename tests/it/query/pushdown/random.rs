//! Seeded random joins, subqueries and DML on columns other than the sharding key, compared with a single
//! server: pushdown must never omit a row that affects the result.

use crate::harness::cluster::{connect, plain, shared};
use crate::harness::tier::by_tier;
use crate::query::compare::{Seen, see};
use crate::query::random::{Rng, Tally, seeds, seeds_or, statements};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params};

/// Each table's name, keys and placement.
const TABLES: [(&str, &str, &str); 6] = [
    ("ta", "PRIMARY KEY (id), KEY (n)", "hash(id)"),
    ("tb", "PRIMARY KEY (id, k), KEY (s)", "hash(k)"),
    ("tc", "PRIMARY KEY (id, s)", "hash(s)"),
    ("td", "KEY (d)", "hash(id)"),
    ("te", "PRIMARY KEY (id)", "reference"),
    ("tf", "PRIMARY KEY (id)", "single"),
];
/// The columns other than `id`: name, type and possible values.
const COLUMNS: [(&str, &str, &[&str]); 9] = [
    (
        "k",
        "BIGINT UNSIGNED NOT NULL",
        &["0", "1", "2", "5", "9", "18446744073709551615"],
    ),
    ("n", "INT", &["NULL", "-1", "1", "2", "3", "7", "11"]),
    (
        "s",
        "VARCHAR(9) COLLATE utf8mb4_general_ci NOT NULL",
        &["'a'", "'A'", "'a '", "'ä'", "'b'", "''", "'it''s'", "'c'"],
    ),
    (
        "l",
        "CHAR(3) COLLATE latin1_bin",
        &["NULL", "'a'", "'A'", "'ä'", "'b'"],
    ),
    (
        "b",
        "VARBINARY(3)",
        &["NULL", "x'00'", "x'ff27'", "''", "'a'", "'a '"],
    ),
    ("m", "DECIMAL(5,2)", &["NULL", "1", "-1.5", "2.25", "0"]),
    (
        "d",
        "DATE",
        &["NULL", "'2026-01-01'", "'2026-02-28'", "'1999-12-31'"],
    ),
    (
        "t",
        "TIMESTAMP NULL",
        &[
            "NULL",
            "'2026-01-01 00:30:00'",
            "'2026-02-28 23:30:00'",
            "'2001-01-01 12:00:00'",
        ],
    ),
    ("e", "ENUM('z','y','x')", &["NULL", "'x'", "'y'", "'z'"]),
];
const ROWS: usize = 14;
/// Conditions that depend on session settings; `@` stands for the table alias.
const COMPUTED: [&str; 8] = [
    "@.t > NOW() - INTERVAL 20 YEAR",
    "DATE(@.t) = '2026-01-01'",
    "@.t < @.d + INTERVAL 1 HOUR",
    "@.n + @.id > 8",
    "@.m / 3 > 0.3333",
    "CONCAT(@.s, @.n) LIKE 'a%1'",
    "COALESCE(@.n, @.m, 0) < 2",
    "@.n = '2'",
];

/// Query templates: `T` is a table, `V` a view, `J` a join type, `P` and `Q` are comparable columns, `N` is a
/// small number, `{x}` is a condition on `x`, and `{xy}` a condition between `x` and `y`.
const READS: [&str; 33] = [
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE {x}",
    "SELECT x.id, y.id FROM T x J T y ON {xy} AND {y} WHERE {x} AND {y}",
    "SELECT x.id, y.id FROM T x J T y ON {xy} AND {x}",
    "SELECT x.id, y.id FROM T x J T y ON {xy} OR {xy} WHERE {x}",
    "SELECT x.id, y.id FROM T x J T y USING (P) WHERE {y}",
    "SELECT x.id, y.id, z.id FROM T x J T y USING (P) J T z USING (P) WHERE {z}",
    "SELECT x.id, y.id, z.id FROM T x J T y ON {xy} J T z ON {yz} WHERE {x}",
    "SELECT x.id, y.id, z.id FROM T x J T y ON {xy} J T z ON {xz} AND {xy} WHERE {z}",
    "SELECT x.id, y.id, z.id FROM T x J (T y J T z ON {yz} AND {z}) ON {xz} WHERE {x}",
    "SELECT x.id, y.id, z.id FROM T x, T y, T z WHERE {xy} AND {yz} AND {xz} AND {y}",
    "SELECT x.id FROM T x WHERE x.P IN (SELECT y.Q FROM T y WHERE {y}) AND {x}",
    "SELECT x.id FROM T x WHERE x.P NOT IN (SELECT y.P FROM T y WHERE {y}) AND {x}",
    "SELECT x.id, x.P IN (SELECT y.Q FROM T y WHERE {y}) FROM T x WHERE {x}",
    "SELECT x.id FROM T x WHERE {x} AND x.n IN (SELECT y.k FROM T y GROUP BY y.k HAVING COUNT(*) > 2)",
    "SELECT x.id FROM T x WHERE {x} AND x.n IN (SELECT z.n FROM T y J T z ON {yz} WHERE {y})",
    "SELECT x.id FROM T x WHERE EXISTS (SELECT 1 FROM T y WHERE {xy} AND {y})",
    "SELECT x.id FROM T x WHERE NOT EXISTS (SELECT 1 FROM T y WHERE {xy} AND {y}) AND {x}",
    "SELECT x.id FROM T x WHERE EXISTS (SELECT COUNT(*) FROM T y WHERE {xy} AND {y})",
    "SELECT EXISTS (SELECT 1 FROM T x WHERE {x}), EXISTS (SELECT 1 FROM T y WHERE {y} AND {y})",
    "SELECT x.id, (SELECT COUNT(*) FROM T y WHERE {xy}) FROM T x WHERE {x} ORDER BY x.id DESC LIMIT N",
    "SELECT x.id FROM T x WHERE x.P = (SELECT y.Q FROM T y WHERE {y} ORDER BY y.e, y.id LIMIT N, 1)",
    "SELECT x.id, y.c FROM T x J (SELECT n, COUNT(*) c FROM T GROUP BY n) y ON y.n = x.id WHERE {x}",
    "SELECT x.id, y.c FROM T x J (SELECT n, COUNT(*) OVER () c FROM T) y ON y.n = x.id WHERE {x}",
    "SELECT x.id, y.id FROM (SELECT * FROM T z WHERE {z} ORDER BY Q DESC, id LIMIT N) x \
     J T y ON {xy} WHERE {y}",
    "SELECT x.id, y.id FROM T x J (SELECT n AS id, id AS n FROM T) y ON y.n = x.k WHERE {x}",
    "SELECT x.id, y.id FROM T x J (SELECT w.* FROM T z J T w ON {zw}) y ON {xy} WHERE {x}",
    "WITH y AS (SELECT * FROM T z WHERE {z}) SELECT x.id, (SELECT COUNT(*) FROM y) FROM T x JOIN y ON {xy}",
    "SELECT x.id FROM T x J T y ON {xy} WHERE {x} ORDER BY x.m, x.id LIMIT N, N",
    "(SELECT id FROM T x WHERE {x} ORDER BY id LIMIT N) \
     UNION ALL (SELECT DISTINCT n FROM T ORDER BY n LIMIT N)",
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE {x} FOR UPDATE",
    "SELECT x.id FROM T x J T y ON {xy} WHERE {y} ORDER BY x.Q DESC, x.id LIMIT N, N FOR UPDATE",
    "SELECT y.id FROM T x J T y ON {xy} J T z ON {yz} WHERE {x} AND {y} ORDER BY y.id LIMIT N FOR UPDATE",
    "SELECT x.id FROM T x WHERE NOT EXISTS (SELECT 1 FROM T y WHERE {xy}) ORDER BY x.id LIMIT N FOR UPDATE",
];
/// Templates for the operators other than a gather. `A` is an aggregate of `x`, and `G` a column to group by.
const COMPOSED: [&str; 36] = [
    "SELECT x.*, y.s, y.t, y.e, y.m FROM T x J T y ON {xy} WHERE {x}",
    "SELECT * FROM T x J T y ON {xy} AND {xy} J T z ON {yz} WHERE {x}",
    "SELECT x.id + 1, CONCAT(y.s, '-'), 7 FROM T x J T y ON {xy} WHERE {x} AND {y}",
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE {x} ORDER BY 1 DESC, 2 LIMIT N, N",
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE {y} ORDER BY x.d, y.n DESC, x.id, y.id LIMIT N",
    "SELECT x.id AS v, x.s FROM T x J T y ON {xy} J T z ON {xz} ORDER BY v LIMIT N, N",
    "SELECT x.id FROM T x J T y ON x.id = y.id AND {y} J T z ON {yz} WHERE {x} ORDER BY x.id LIMIT N",
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE {x} AND EXISTS (SELECT * FROM T z WHERE {yz} LIMIT 1)",
    "SELECT x.id FROM T x WHERE {x} AND NOT (EXISTS (SELECT 1 FROM T y, T z WHERE {xy} AND {yz}))",
    "SELECT x.id FROM T x WHERE {x} AND x.k NOT IN (SELECT y.id FROM T y WHERE {xy})",
    // Both sides have one type: MariaDB overlooks a NULL in the list if a value is beyond the list's type.
    "SELECT COUNT(*) FROM T x WHERE x.P NOT IN (SELECT y.P FROM T y WHERE {y})",
    "SELECT COUNT(*) FROM T x WHERE NOT EXISTS (SELECT 1 FROM T y WHERE {xy} AND {y})",
    "SELECT A FROM T x WHERE x.P IN (SELECT y.Q FROM T y)",
    "SELECT x.id FROM T x WHERE x.P = (SELECT y.Q FROM T y WHERE y.id = N)",
    "SELECT x.id FROM T x WHERE x.n >= (SELECT AVG(y.n) FROM T y J T z ON {yz})",
    "SELECT x.id FROM T x WHERE x.n > (SELECT COUNT(*) + COALESCE(MAX(y.n), 0) FROM T y WHERE {xy})",
    "SELECT A, A FROM T x J T y ON {xy}",
    "SELECT y.G, A FROM T x J T y ON {xy} WHERE {x} GROUP BY 1",
    "SELECT x.G, y.G, A FROM T x J T y ON {xy} AND {x} GROUP BY 1, 2 HAVING COUNT(*) > 1",
    "SELECT y.G, A FROM T x J T y ON {xy} J T z ON {yz} WHERE {z} GROUP BY 1",
    "SELECT y.id, COUNT(x.id), A FROM T y J T x ON {xy} GROUP BY y.id ORDER BY 2 DESC, 1 LIMIT N",
    "SELECT x.n, y.n, A FROM ta x J td y ON x.id = y.id WHERE {y} GROUP BY 1, 2 WITH ROLLUP",
    "SELECT y.G, A, COUNT(DISTINCT x.n) FROM ta x J tb y ON x.id = y.id J te z ON {xz} GROUP BY 1",
    "SELECT w.n, z.id FROM (SELECT y.n, A AS v FROM ta x J td y ON x.id = y.id GROUP BY y.n) w \
     J T z ON z.id = w.n WHERE w.v > 1",
    "SELECT A FROM (SELECT x.* FROM T x J T y ON {xy} WHERE {y}) x",
    "SELECT x.id, y.id FROM T x J T y ON {xy} WHERE ({x} AND {y}) OR ({x} AND {y} AND {x})",
    "SELECT x.id, y.id FROM T x J T y ON {xy} AND ({x} AND {y} OR {y}) WHERE x.id + y.id > N",
    "SELECT DISTINCT x.n, y.d FROM T x J T y ON {xy}",
    "SELECT x.id FROM T x J T y ON {xy} UNION ALL SELECT z.id FROM T z WHERE {z}",
    "SELECT x.id, (SELECT MAX(y.n) FROM T y WHERE {xy}) FROM T x",
    "SELECT y.id, COUNT(x.k), SUM(x.m), A FROM T y LEFT JOIN T x ON {xy} AND {x} GROUP BY y.id",
    "SELECT x.G, COUNT(x.id), AVG(x.n) FROM T y LEFT JOIN T x ON {xy} WHERE {x} GROUP BY 1",
    "SELECT x.id, x.n, x.m FROM V x WHERE {x}",
    "SELECT A FROM V x WHERE {x} AND {x}",
    "SELECT x.id, y.id FROM V x J T y ON {xy} WHERE {x}",
    "SELECT y.id FROM T y WHERE y.P IN (SELECT x.Q FROM V x WHERE {x})",
];
/// Views with the columns of a table, which only a cross-shard query can evaluate.
const VIEWS: [(&str, &str); 4] = [
    (
        "va",
        "SELECT x.id, x.k, x.n, x.s, y.l, y.b, y.m, y.d, x.t, y.e FROM ta x LEFT JOIN tb y ON y.id = x.n",
    ),
    (
        "vb",
        "SELECT x.id, x.k, y.n, x.s, x.l, x.b, SUM(y.m) AS m, x.d, x.t, x.e \
         FROM ta x JOIN td y ON y.n = x.id GROUP BY x.id, x.k, y.n, x.s, x.l, x.b, x.d, x.t, x.e",
    ),
    ("vc", "SELECT * FROM ta ORDER BY id LIMIT 9"),
    (
        "vd",
        "SELECT x.* FROM ta x WHERE NOT EXISTS (SELECT 1 FROM tc y WHERE y.n = x.id)",
    ),
];
const AGGREGATES: [&str; 9] = [
    "COUNT(x.n)",
    "SUM(COALESCE(x.n, 1))",
    "COUNT(*)",
    "SUM(x.m)",
    "MIN(x.d) IS NULL",
    "AVG(x.n)",
    "COALESCE(SUM(x.n), 0)",
    "SUM(x.m) / COUNT(*)",
    "MAX(x.k) DIV 2",
];
/// Session states that lead to different operators, each with the statement that ends it.
const PLANS: [(&str, &str); 6] = [
    ("SET shardwright_query_plan = 'auto'", ""),
    ("SET shardwright_query_plan = 'gather'", ""),
    ("SET shardwright_query_plan = 'repartition'", ""),
    ("BEGIN", "ROLLBACK"),
    ("SET shardwright_query_plan = 'broadcast'", ""),
    ("BEGIN", "ROLLBACK"),
];
const CHANGES: [&str; 6] = [
    "UPDATE ta x JOIN tb y ON {xy} SET x.m = 77 WHERE {y}",
    "UPDATE ta x SET x.n = x.n + 1, x.m = (SELECT COUNT(*) FROM tb y WHERE y.id = x.n) WHERE {x}",
    "UPDATE ta x SET x.m = 77 WHERE {x} ORDER BY x.Q DESC, x.id LIMIT N",
    "DELETE x FROM ta x J tc y ON {xy} WHERE {y}",
    "DELETE FROM ta WHERE P IN (SELECT y.Q FROM td y WHERE {y}) ORDER BY id LIMIT N",
    "INSERT INTO ta (id, k, s) SELECT 100 * x.id + y.id, y.k, '' FROM T x JOIN T y ON {xy} WHERE {x}",
];

/// Returns two columns that can be compared without a warning.
fn comparable(rng: &mut Rng) -> [&'static str; 2] {
    let numbers = ["id", "k", "n"];
    match rng.below(10) {
        0..5 => [rng.pick(&numbers), rng.pick(&numbers)].map(|c| *c),
        5 => ["s", "l"],
        _ => [rng.pick(&COLUMNS).0; 2],
    }
}

fn condition(rng: &mut Rng, of: &str) -> String {
    if let [a, b] = of.chars().collect::<Vec<_>>()[..] {
        let [p, q] = comparable(rng);
        return format!(
            "{a}.{p} {} {b}.{q}",
            if rng.chance(90) { "=" } else { "<=>" }
        );
    }
    let (column, _, values) = rng.pick(&COLUMNS);
    let n = rng.below(ROWS);
    match rng.below(9) {
        7 | 8 => rng.pick(&COMPUTED).replace('@', of),
        0 => format!("{of}.id = {n}"),
        1 => format!("{of}.id > {n}"),
        2 => format!("{of}.id % 3 = 1"),
        3 => format!("{of}.{column} IS NULL"),
        4 => format!("{of}.{column} <> {}", rng.pick(values)),
        _ => format!("{of}.{column} = {}", rng.pick(values)),
    }
}

fn filled(rng: &mut Rng, form: &str) -> String {
    let [p, q] = comparable(rng);
    let ends_word = |c: char| !c.is_ascii_alphabetic() && !"{}".contains(c);
    let words = form.split_inclusive(ends_word).map(|piece| {
        let word = piece.trim_end_matches(ends_word);
        let with = match word {
            "T" => rng.pick(&TABLES).0.to_string(),
            "V" => rng.pick(&VIEWS).0.to_string(),
            "J" => rng
                .pick(&["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN"])
                .to_string(),
            "P" => p.to_string(),
            "Q" => q.to_string(),
            "A" => rng.pick(&AGGREGATES).to_string(),
            "G" => rng.pick(&["n", "k", "d", "m", "b", "l"]).to_string(),
            "N" => (1 + rng.below(4)).to_string(),
            _ if word.starts_with('{') => condition(rng, word.trim_matches(['{', '}'])),
            _ => word.to_string(),
        };
        with + &piece[word.len()..]
    });
    words.collect()
}

fn schema(rng: &mut Rng, database: &str) -> Vec<String> {
    let mut out = vec![
        format!("CREATE DATABASE {database}"),
        format!("USE {database}"),
    ];
    let columns = COLUMNS
        .map(|(name, kind, _)| format!("{name} {kind}"))
        .join(", ");
    for (table, keys, rule) in TABLES {
        out.push(format!(
            "CREATE TABLE {table} (id INT NOT NULL, {columns}, {keys}) COMMENT 'shard by {rule}'"
        ));
        let row = |id| format!("({id}, {})", COLUMNS.map(|c| *rng.pick(c.2)).join(", "));
        let rows: Vec<String> = (1..=ROWS).map(row).collect();
        out.push(format!("INSERT INTO {table} VALUES {}", rows.join(", ")));
    }
    out.extend(VIEWS.map(|(name, query)| format!("CREATE VIEW {name} AS {query}")));
    out.push(format!(
        "SET time_zone = '{}'",
        rng.pick(&["+00:00", "-03:30", "+09:00"])
    ));
    out
}

/// Returns the rows of a query, or the table contents after a DML statement, or the error code.
async fn effect(c: &mut Conn, sql: &str, is_change: bool) -> Result<String, u16> {
    let shown = |seen| match seen {
        Seen::Error(code, ..) => Err(code),
        Seen::Success { rows, affected, .. } => Ok(format!("{rows:?}, {affected}")),
    };
    if !is_change {
        return shown(see(c, sql, false, Params::Empty, true).await);
    }
    c.query_drop("BEGIN").await.unwrap();
    let done = shown(see(c, sql, false, Params::Empty, true).await);
    let left = shown(see(c, "SELECT id, n, m FROM ta", false, Params::Empty, true).await);
    c.query_drop("ROLLBACK").await.unwrap();
    Ok(done? + &left?)
}

/// Compares the statements of one seed on a proxy and on a single server.
pub async fn compare(seed: u64, mut ours: Conn, mut theirs: Conn) {
    let mut rng = Rng::new(seed);
    for sql in schema(&mut rng, &format!("reduced{seed}")) {
        ours.query_drop(&sql).await.unwrap();
        theirs.query_drop(&sql).await.unwrap();
    }
    let mut succeeded = 0;
    let mut tally = Tally::default();
    for _ in 0..statements() {
        let is_change = rng.chance(15);
        let form = *rng.pick(if is_change { &CHANGES[..] } else { &READS });
        let sql = filled(&mut rng, form);
        let seen = effect(&mut ours, &sql, is_change).await;
        if seen == Err(1235) {
            tally.refused += 1;
        } else {
            tally.compared += 1;
            let expected = effect(&mut theirs, &sql, is_change).await;
            assert_eq!(seen, expected, "seed {seed}: {sql}");
            succeeded += usize::from(seen.is_ok());
        }
    }
    tally.check_refusals(10);
    assert!(succeeded > statements() * 8 / 10, "{succeeded}");
}

#[tokio::test]
async fn random_joins_agree() {
    for seed in seeds() {
        let ours = connect(shared().port);
        let theirs = connect(plain().shard_port);
        compare(seed, ours.await, theirs.await).await;
    }
}

/// Compares the reads of one seed under every plan with a single server. Returns the kinds of plans used.
pub async fn compare_plans(seed: u64, mut ours: Conn, mut theirs: Conn) -> Vec<String> {
    let mut rng = Rng::new(seed);
    let mut kinds = Vec::new();
    let mut tally = Tally::default();
    for sql in schema(&mut rng, &format!("composed{seed}")) {
        ours.query_drop(&sql).await.unwrap();
        theirs.query_drop(&sql).await.unwrap();
    }
    for _ in 0..statements() {
        let forms = if rng.chance(75) {
            &COMPOSED[..]
        } else {
            &READS
        };
        let form = *rng.pick(forms);
        let sql = filled(&mut rng, form);
        let prepared = rng.chance(40);
        let observed = async |c: &mut Conn| match see(c, &sql, prepared, Params::Empty, true).await
        {
            Seen::Error(code, ..) => Err(code),
            Seen::Success { columns, rows, .. } => {
                Ok((Vec::from_iter(columns.into_iter().map(|c| c.0)), rows))
            }
        };
        let expected = observed(&mut theirs).await;
        for (begin, end) in PLANS {
            ours.query_drop(begin).await.unwrap();
            let plan: Option<(String, String)> = ours
                .query_first(format!("EXPLAIN SHARD {sql}"))
                .await
                .unwrap();
            let kind = plan.unwrap().1;
            let seen = observed(&mut ours).await;
            if seen == Err(1235) {
                tally.refused += 1;
            } else {
                tally.compared += 1;
                assert_eq!(
                    seen, expected,
                    "seed {seed}, {begin}, {kind}, prepared {prepared}: {sql}"
                );
                kinds.push(kind);
            }
            if !end.is_empty() {
                ours.query_drop(end).await.unwrap();
            }
        }
    }
    tally.check_refusals(10);
    kinds
}

#[tokio::test]
async fn every_plan_agrees_with_one_server_and_with_a_gather() {
    let mut kinds = Vec::new();
    for seed in seeds_or(by_tier(1..3, 1..7)) {
        let ours = connect(shared().port);
        let theirs = connect(plain().shard_port);
        kinds.extend(compare_plans(seed, ours.await, theirs.await).await);
    }
    for kind in [
        "lookup join",
        "broadcast join",
        "partial aggregation",
        "subqueries first",
        "repartition",
        "gather",
    ] {
        let count = kinds.iter().filter(|k| *k == kind).count();
        println!("{kind}: {count}");
        assert!(count > 0, "{kind}");
    }
}
