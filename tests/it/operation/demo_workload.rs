//! `shardwright quickstart --load`.

use crate::harness::cluster::Cluster;
use crate::harness::wait::eventually;
use crate::operation::observability::digest;

#[tokio::test]
async fn the_demo_workload_runs_all_its_statements() {
    let cluster = Cluster::start("demo-workload", 2, &["--load"]);
    // Every statement must succeed at least once; that of the deadlock must also fail.
    for (part, has_victim) in [
        ("FROM users WHERE id", false),
        ("INSERT INTO page_views", false),
        ("DELETE FROM page_views", false),
        ("SET balance", false),
        ("SET credit_limit", false),
        ("average_stars", false),
        ("ranking", false),
        ("higher_scores", false),
        ("SET points", true),
    ] {
        let has_run = async || {
            let Some(found) = digest(cluster.admin, part) else {
                return false;
            };
            let total = |name: &str| found["totals"][name].as_u64().unwrap();
            total("count") > total("errors") && (!has_victim || total("errors") > 0)
        };
        eventually(&format!("the statement with {part} has run"), has_run).await;
    }
    cluster.stop();
}
