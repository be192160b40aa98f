//! The corpora and the random statements, with their tables on PostgreSQL, beside one MariaDB server.

use super::{ON_PG1, assert_default_is_postgres, placed, shared};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::module_cluster::ModuleCluster;
use crate::harness::tier::by_tier;
use crate::query::compare::Seen;
use crate::query::corpus::checker::{Checker, Execution, assert_none};
use crate::query::corpus::{Condition, Corpus};
use crate::query::random;
use crate::query::schemas::script::has_order;
use crate::schema_change::stored_objects::run;
use mysql_async::consts::ColumnFlags;
use mysql_async::{Conn, Params};
use std::sync::Arc;

/// The corpora that `make test` runs.
const QUICK: [&str; 2] = ["postgres", "writes"];

/// The server to compare with. Other tests run the same corpora, which create databases by name, on theirs.
fn plain() -> Arc<Cluster> {
    static PLAIN: ModuleCluster = ModuleCluster::new(|| Cluster::start("pg-plain", 1, &[]));
    PLAIN.get()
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

/// Runs a corpus on both sides, with its tables where `place` puts them. Returns the violations.
pub async fn compare(
    name: &str,
    mut ours: Conn,
    mut theirs: Conn,
    place: fn(&str) -> String,
) -> Vec<String> {
    let corpus = Corpus::file(name)
        .map(|sql| place(&sql.replace(&format!(" {name}."), &format!(" on_pg_{name}."))));
    for (c, clause) in [(&mut ours, ON_PG1), (&mut theirs, "")] {
        let start = [
            &*format!("CREATE DATABASE on_pg_{name}{clause}"),
            &format!("USE on_pg_{name}"),
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        ];
        run(c, &start).await;
    }
    assert_default_is_postgres(&mut ours).await;
    let mut checker = Checker::new(&ours, &theirs).await;
    checker.add(Condition::Postgres);
    let is_mysql = checker.has(Condition::MySql);
    for line in &corpus.lines {
        let sql = &line.sql;
        let agree = |ours: &Seen, theirs: &Seen| match (ours, theirs) {
            (Seen::Error(a, ..), Seen::Error(b, ..)) => a == b,
            // These describe how a server has worked.
            (Seen::Success { .. }, Seen::Success { .. })
                if ["EXPLAIN ", "ALTER "].iter().any(|w| sql.starts_with(w)) =>
            {
                true
            }
            _ if is_mysql => ours.normalized_for_mysql() == theirs.normalized_for_mysql(),
            // Only one side has a temporary table: the server for the groups, the proxy for the view.
            _ if [" GROUP BY a.id ", " FROM sv ", "any plan"]
                .iter()
                .any(|part| sql.contains(part)) =>
            {
                without_auto_increment(ours) == without_auto_increment(theirs)
            }
            _ => ours.normalized() == theirs.normalized(),
        };
        for prepared in [false, true]
            .into_iter()
            .take(1 + usize::from(line.is_read()))
        {
            let execution = Execution {
                ours: &mut ours,
                theirs: &mut theirs,
                params: prepared.then_some(Params::Empty),
                in_any_order: !has_order(sql),
            };
            checker.compare(line, execution, agree).await;
        }
    }
    println!("{name}: {} executions compared", checker.compared);
    checker.violations
}

#[tokio::test]
async fn corpora_agree() {
    let mut violations = Vec::new();
    for name in by_tier(QUICK.map(String::from).to_vec(), Corpus::names()) {
        let ours = connect(shared().port).await;
        let theirs = connect(plain().shard_port).await;
        violations.extend(compare(&name, ours, theirs, placed).await);
    }
    assert_none(&violations);
}

#[tokio::test]
async fn random_statements_agree() {
    let mut tally = random::Tally::default();
    for seed in random::seeds_or(by_tier(6..7, 6..12)) {
        let ours = connect(shared().port).await;
        let theirs = connect(plain().shard_port).await;
        tally += random::compare_placed("on_pg_random", seed, ours, theirs, placed).await;
    }
    tally.check_refusals(5);
}
