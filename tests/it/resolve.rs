//! RESOLVE TRANSACTION and `shardctl txn`: branches whose home shard is lost for good are ended by a person.

use crate::cluster::{Cluster, connect, error_of};
use crate::configured::servers_of;
use crate::shardctl::{fine, json, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::OnceLock;

/// What branches of the proxies have as formatID.
const FORMAT: u32 = 0x5368_7277;

fn cluster() -> &'static Cluster {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    CLUSTER.get_or_init(|| Cluster::start("resolve", 2, &["--meta", "1"]))
}

/// The name of a transaction whose decision is on the shard with a number.
fn gid(home: u32, end: &str) -> String {
    format!("0000000000ff{home:08x}{end:0>12}")
}

/// A table on both shards that the cluster does not know.
async fn table(name: &str) {
    for server in servers_of(cluster(), 2) {
        let mut c = connect(server.port).await;
        for sql in [
            format!("CREATE DATABASE {name}"),
            format!("CREATE TABLE {name}.t (gid CHAR(32) PRIMARY KEY)"),
        ] {
            c.query_drop(&sql).await.unwrap();
        }
    }
}

/// A prepared branch on each of these shards, with a row of table `t`.
async fn prepare(name: &str, gid: &str, shards: &[usize]) -> Vec<Conn> {
    let mut conns = Vec::new();
    for n in shards {
        let mut c = connect(servers_of(cluster(), 2)[*n].port).await;
        let xid = format!("'{gid}','{}',{FORMAT}", n + 1);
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
    let mut there = Vec::new();
    for server in servers_of(cluster(), 2) {
        let mut c = connect(server.port).await;
        let sql = format!("SELECT COUNT(*) FROM {name}.t WHERE gid = '{gid}'");
        there.push(c.query_first(sql).await.unwrap().unwrap());
    }
    there
}

#[tokio::test]
async fn a_person_ends_what_a_lost_home_cannot() {
    let (kept, undone) = (gid(99, "a"), gid(99, "b"));
    table("lost").await;
    for gid in [&kept, &undone] {
        for conn in prepare("lost", gid, &[0, 1]).await {
            conn.disconnect().await.unwrap();
        }
    }
    let mut c = connect(cluster().port).await;
    let open: Vec<(String, String, String, String, String)> =
        c.query("SHOW GLOBAL TRANSACTIONS").await.unwrap();
    let of = |gid: &String| open.iter().filter(|row| row.0 == *gid).count();
    assert_eq!((of(&kept), of(&undone)), (2, 2), "{open:?}");
    c.query_drop(format!("RESOLVE TRANSACTION '{kept}' KEEP"))
        .await
        .unwrap();
    assert_eq!(c.affected_rows(), 2);
    let notes: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert!(notes[0].2.contains("could not be asked"), "{notes:?}");
    assert_eq!(rows("lost", &kept).await, [1, 1]);

    let ctl = cluster();
    let listed = json(ctl, &["txn", "list"]);
    assert_eq!(listed["branches"][0]["transaction"], undone.as_str());
    assert_eq!(listed["branches"][1]["shard"], "s2");
    refused(ctl, &["txn", "resolve", &undone, "undo"], "--yes");
    fine(ctl, &["txn", "resolve", &undone, "undo", "--dry-run"]);
    fine(ctl, &["txn", "resolve", &undone, "undo", "--yes"]);
    assert_eq!(rows("lost", &undone).await, [0, 0]);
    refused(
        ctl,
        &["txn", "resolve", &undone, "undo", "--yes"],
        "no shard",
    );
    let audit = fine(ctl, &["audit"]);
    for (gid, how) in [(&kept, "is kept"), (&undone, "is undone")] {
        assert!(audit.contains(&format!("{gid} {how}")), "{audit}");
    }
}

#[tokio::test]
async fn home_decides_while_it_answers() {
    let gid = gid(1, "c");
    table("there").await;
    // The proxies cannot end it while its connection is there.
    let conns = prepare("there", &gid, &[1]).await;
    let mut c = connect(cluster().port).await;
    let (code, text) = error_of(&mut c, &format!("RESOLVE TRANSACTION '{gid}' KEEP")).await;
    assert!(
        code == 1210 && text.contains("home shard s1 answers"),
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
    assert_eq!(json(cluster(), &["txn", "show", &gid])["status"], "ABORTED");
    drop(conns);
    for (sql, code) in [
        ("RESOLVE TRANSACTION 'x' KEEP", 1210),
        ("RESOLVE TRANSACTION 'x'", 1064),
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, code, "{sql}");
    }
}
