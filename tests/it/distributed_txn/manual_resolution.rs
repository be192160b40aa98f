//! RESOLVE TRANSACTION and `shardctl txn`: manual resolution of XA branches whose coordinator shard is
//! permanently lost.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::harness::module_cluster::ModuleCluster;
use crate::operation::shardctl::{ctl_ok, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;

/// The XA formatID of branches that proxies create.
pub const FORMAT_ID: u32 = 0x5368_7277;

fn cluster() -> Arc<Cluster> {
    static CLUSTER: ModuleCluster =
        ModuleCluster::new(|| Cluster::start("resolve", 2, &["--meta", "1"]));
    CLUSTER.get()
}

/// Builds a transaction id whose coordinator is the shard with id `coordinator`.
pub fn gid(coordinator: u32, suffix: &str) -> String {
    format!("0000000000ff{coordinator:08x}{suffix:0>12}")
}

/// Creates table `t` directly on both shards, outside the catalog.
async fn table(name: &str) {
    for server in servers_of(&cluster(), 2) {
        let mut c = connect(server.port).await;
        for sql in [
            format!("CREATE DATABASE {name}"),
            format!("CREATE TABLE {name}.t (gid CHAR(32) PRIMARY KEY)"),
        ] {
            c.query_drop(&sql).await.unwrap();
        }
    }
}

/// Prepares an XA branch that inserts a row into `t` on each given shard. Returns the open connections.
async fn prepare(name: &str, gid: &str, shards: &[usize]) -> Vec<Conn> {
    let mut conns = Vec::new();
    for n in shards {
        let mut c = connect(servers_of(&cluster(), 2)[*n].port).await;
        let xid = format!("'{gid}','{}',{FORMAT_ID}", n + 1);
        for sql in [
            format!("XA START {xid}"),
            format!("INSERT INTO {name}.t VALUES ('{gid}')"),
            format!("XA END {xid}"),
            format!("XA PREPARE {xid}"),
        ] {
            c.query_drop(&sql)
                .await
                .unwrap_or_else(|e| panic!("{sql}: {e}"));
        }
        conns.push(c);
    }
    conns
}

async fn rows(name: &str, gid: &str) -> Vec<u64> {
    let mut counts = Vec::new();
    for server in servers_of(&cluster(), 2) {
        let mut c = connect(server.port).await;
        let sql = format!("SELECT COUNT(*) FROM {name}.t WHERE gid = '{gid}'");
        counts.push(c.query_first(sql).await.unwrap().unwrap());
    }
    counts
}

#[tokio::test]
async fn branches_of_a_lost_coordinator_are_resolved_manually() {
    let committed = gid(99, "a");
    let aborted = gid(99, "b");
    table("lost").await;
    for gid in [&committed, &aborted] {
        for conn in prepare("lost", gid, &[0, 1]).await {
            conn.disconnect().await.unwrap();
        }
    }
    let mut c = connect(cluster().port).await;
    let open: Vec<(String, String, String, String, String)> =
        c.query("SHOW GLOBAL TRANSACTIONS").await.unwrap();
    let of = |gid: &String| open.iter().filter(|row| row.0 == *gid).count();
    assert_eq!((of(&committed), of(&aborted)), (2, 2), "{open:?}");
    c.query_drop(format!("RESOLVE TRANSACTION '{committed}' KEEP"))
        .await
        .unwrap();
    assert_eq!(c.affected_rows(), 2);
    let notes: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert!(notes[0].2.contains("its decision is unknown"), "{notes:?}");
    assert_eq!(rows("lost", &committed).await, [1, 1]);

    let ctl = &cluster();
    let listed = json(ctl, &["txn", "list"]);
    assert_eq!(listed["branches"][0]["transaction"], aborted.as_str());
    assert_eq!(listed["branches"][1]["shard"], "s2");
    refused(ctl, &["txn", "resolve", &aborted, "undo"], "--yes");
    ctl_ok(ctl, &["txn", "resolve", &aborted, "undo", "--dry-run"]);
    ctl_ok(ctl, &["txn", "resolve", &aborted, "undo", "--yes"]);
    assert_eq!(rows("lost", &aborted).await, [0, 0]);
    refused(
        ctl,
        &["txn", "resolve", &aborted, "undo", "--yes"],
        "No reachable shard",
    );
    let audit = ctl_ok(ctl, &["audit"]);
    for (gid, how) in [
        (&committed, "manually: kept"),
        (&aborted, "manually: undone"),
    ] {
        assert!(audit.contains(&format!("{gid} {how}")), "{audit}");
    }
}

#[tokio::test]
async fn reachable_coordinator_decides_the_outcome() {
    let gid = gid(1, "c");
    table("there").await;
    // The proxies cannot resolve the branch while its connection is open.
    let conns = prepare("there", &gid, &[1]).await;
    let mut c = connect(cluster().port).await;
    let (code, text) = error_of(&mut c, &format!("RESOLVE TRANSACTION '{gid}' KEEP")).await;
    assert!(
        code == 1210 && text.contains("Coordinator shard s1 is reachable"),
        "{text}"
    );
    c.query_drop(format!("RESOLVE TRANSACTION '{gid}' UNDO"))
        .await
        .unwrap();
    assert_eq!(c.affected_rows(), 0);
    let notes: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert!(notes[0].2.contains("still open"), "{notes:?}");
    let status = format!("SHOW TRANSACTION STATUS '{gid}'");
    let status: (String, String, String, String) = c.query_first(status).await.unwrap().unwrap();
    assert_eq!(status.2, "ABORTED");
    assert_eq!(
        json(&cluster(), &["txn", "show", &gid])["status"],
        "ABORTED"
    );
    drop(conns);
    for (sql, code) in [
        ("RESOLVE TRANSACTION 'x' KEEP", 1210),
        ("RESOLVE TRANSACTION 'x'", 1064),
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, code, "{sql}");
    }
}
