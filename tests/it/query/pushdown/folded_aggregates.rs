//! Aggregates that depend on row order are computed (folded) in the proxy, and match a single server's
//! results bit for bit.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of, plain, shared};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::query::compare::{Pair, see};
use crate::query::random::Rng;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// A gather limit far below the size of the tables.
pub const LIMITS: &str = "[pool]\ngather_rows_max = 10\n";
const ROWS: usize = 400;

/// Returns a full-precision double literal with an exponent between `-spread` and `spread`.
fn double(rng: &mut Rng, spread: usize) -> String {
    let exponent = rng.below(2 * spread + 1) as i64 - spread as i64;
    let sign = rng.pick(&["", "-"]);
    let digits = rng.below(100_000_000_000_000_000);
    format!("{sign}0.{digits}e{exponent}")
}

fn row(rng: &mut Rng, id: usize) -> String {
    let v = rng.below(90);
    let values = [
        rng.below(5).to_string(),
        format!("'{}'", rng.pick(&["a", "A", "b ", "b", "é", "E"])),
        v.to_string(),
        format!("{}.{}", rng.below(100), rng.below(1000)),
        // Within a group of `v`, the numbers are close to each other and to the threshold for exponent
        // notation.
        match v % 3 {
            0 => double(rng, 20),
            _ => format!("{} * 1e{}", double(rng, 1), v as i64 / 2 - 22),
        },
        double(rng, 6),
        double(rng, 4),
        format!(
            "'{}{}'",
            rng.pick(&["", "é", "Z", "ab", "🙂", "ß"]),
            rng.below(9)
        ),
        format!("'{}'", rng.pick(&["", "äöü", "x", "€y"])),
        rng.pick(&["x'00ff'", "x'c3'", "''", "'bytes'"]).to_string(),
        (1 + rng.below(3)).to_string(),
        format!("'202{}-01-0{} 10:00:00.5'", rng.below(4), 1 + rng.below(9)),
        format!("REPEAT('é', {})", rng.below(9)),
    ];
    let values = values.map(|v| if rng.chance(8) { "NULL".into() } else { v });
    format!("({id}, {}, NULL)", values.join(", "))
}

/// Returns the generated rows of a table of the corpus.
pub fn rows(table: &str) -> Vec<String> {
    let mut rng = Rng::new(39);
    let t: Vec<_> = (1..=ROWS).map(|id| row(&mut rng, id)).collect();
    let two = |n| {
        format!(
            "('{}', {n}, {})",
            rng.pick(&["b", "C", "a"]),
            double(&mut rng, 9)
        )
    };
    let two: Vec<_> = (1..=ROWS).map(two).collect();
    if table == "t" { t } else { two }
}

fn random_statement(rng: &mut Rng) -> String {
    let functions = ["SUM", "AVG", "STD", "STDDEV_SAMP", "VARIANCE", "VAR_SAMP"];
    let mut aggregate = || {
        let of = rng.pick(&["d", "f", "m", "d * p", "f + v", "m - p", "ABS(d)"]);
        let call = format!("{}({of})", rng.pick(&functions));
        match rng.below(5) {
            0 => format!("ROUND({call}, {})", rng.below(20)),
            1 => format!("COALESCE({call}, 0)"),
            _ => call,
        }
    };
    let items = [aggregate(), aggregate(), aggregate()].join(", ");
    let from = format!("FROM t WHERE id % {} = 0", 1 + rng.below(5));
    match rng.pick(&["", "g", "v", "w", "e, g", "at"]).to_string() {
        by if by.is_empty() => format!("SELECT {items} {from}"),
        by => format!("SELECT {by}, {items} {from} GROUP BY {by} ORDER BY {by}"),
    }
}

/// Compares a proxy that has [`LIMITS`] with a single server.
pub async fn agrees(mut pair: Pair) {
    pair.file("folded_aggregates").await;
    let mut rng = Rng::new(1);
    for _ in 0..40 {
        pair.read(&random_statement(&mut rng)).await;
    }
    pair.check(850);
}

/// Checks results that are too long to buffer: once rows have been sent, a query cannot fall back to a
/// gather.
async fn long_results_agree(ours: &mut Conn, theirs: &mut Conn) {
    for c in [&mut *ours, &mut *theirs] {
        let rows = (1..=3000).map(|i| format!("({i}, {i}, REPEAT('é', 800 + ({i} = 2990) * 90))"));
        let rows = rows.collect::<Vec<_>>().join(", ");
        for sql in [
            "CREATE TABLE wide (id INT PRIMARY KEY, g INT, tx TEXT) COMMENT 'shard by hash(id)'",
            &format!("INSERT INTO wide VALUES {rows}"),
            "SET group_concat_max_len = 1701",
        ] {
            c.query_drop(sql).await.unwrap();
        }
    }
    let sql = "SELECT g, GROUP_CONCAT(tx) FROM wide GROUP BY g";
    for sql in [sql, "SHOW WARNINGS"] {
        let seen = see(ours, sql, false, Params::Empty, false).await;
        assert!(
            seen == see(theirs, sql, false, Params::Empty, false).await,
            "{sql}"
        );
    }
    let sql = "SELECT g, GROUP_CONCAT(tx ORDER BY id) FROM wide GROUP BY g";
    let error = ours.query::<mysql_async::Row, _>(sql).await.unwrap_err();
    assert!(error.to_string().contains("retry the statement"), "{error}");
    assert_eq!(error_of(ours, sql).await.0, 3170, "the retry uses a gather");
    // Each of these strings is short enough for the proxy, but not all of them together.
    let texts = ["GROUP_CONCAT(tx)"; 15].join(", ");
    let set = "SET group_concat_max_len = 8000000";
    ours.query_drop(set).await.unwrap();
    let sql = format!("SELECT {texts} FROM wide");
    assert_eq!(error_of(ours, &sql).await.0, 3170);
}

#[tokio::test]
async fn folded_aggregates_agree_where_tables_cannot_be_copied() {
    let cluster = Cluster::start("folded", 3, &[]);
    let [native, _] = verifiers("pw");
    let users = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
    let proxy = ProxyProcess::start("folded-proxy", &servers_of(&cluster, 3), &(users + LIMITS));
    let ours = || connect_as(proxy.port, "app", "pw");
    let theirs = || connect(plain().shard_port);
    agrees(Pair::between(ours().await, theirs().await, "aggregates_folded").await).await;
    let mut ours = ours().await;
    let mut theirs = theirs().await;
    for c in [&mut ours, &mut theirs] {
        c.query_drop("USE aggregates_folded").await.unwrap();
    }
    for sql in [
        "SELECT g, SUM(d * ?), STD(v + ?) FROM t WHERE v > ? GROUP BY g ORDER BY g LIMIT ?",
        "SELECT ?, GROUP_CONCAT(s, ?) FROM t WHERE v IN (?, ?)",
    ] {
        let params = Params::Positional([2, 3, 4, 5].map(Value::from).to_vec());
        let seen = see(&mut ours, sql, true, params.clone(), false).await;
        assert_eq!(
            seen,
            see(&mut theirs, sql, true, params, false).await,
            "{sql}"
        );
    }
    // Where a server concatenates a group's rows in unspecified order, the proxy uses primary key order.
    let unsorted = "SELECT GROUP_CONCAT(id) FROM t GROUP BY g";
    let sorted = "SELECT GROUP_CONCAT(id ORDER BY id) FROM t GROUP BY g";
    let joined: Vec<String> = ours.query(unsorted).await.unwrap();
    assert_eq!(joined, theirs.query::<String, _>(sorted).await.unwrap());
    long_results_agree(&mut ours, &mut theirs).await;
    drop(proxy);
    cluster.stop();
}

#[tokio::test]
async fn aggregates_that_only_look_foldable_agree() {
    let ours = connect(shared().port);
    let theirs = connect(plain().shard_port);
    let mut pair = Pair::between(ours.await, theirs.await, "unfolded").await;
    pair.file("folded_lookalikes").await;
    // On MySQL, setting `max_error_count` needs a privilege.
    let few_warnings = "SET sql_select_limit = DEFAULT, max_error_count = 1\n\
        SELECT GROUP_CONCAT(id), GROUP_CONCAT(g) FROM t\n\
        SHOW WARNINGS";
    pair.corpus(few_warnings).await;
    pair.check(300);
}
