//! Decisions and images are forgotten, but none that somebody may still ask for: a branch whose decision is
//! gone would be undone, although home has committed.

use super::bed::{QUICK, log_in};
use super::losses::transaction;
use super::{Act, Bed, SETTLED, Trap, comes_to};
use crate::cluster::connect;
use crate::objects::run;
use crate::undo::twins::Account;
use crate::wait::eventually;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// The shortest time for which decisions are kept.
const KEPT: Duration = Duration::from_secs(2);

fn forgetful() -> String {
    format!("{QUICK}decisions_kept_s = {}\n", KEPT.as_secs())
}

/// The name of a transaction of 1970 whose home is the first shard; they ascend with the number.
fn gid(n: u32) -> String {
    format!("{n:012x}00000001{:012x}", 0)
}

async fn decided(home: &mut Conn, n: u32, state: &str, days_ago: u32) {
    let row = format!("X'{}', '{state}', NOW() - INTERVAL {days_ago} DAY", gid(n));
    run(
        home,
        &[&format!(
            "INSERT INTO shardwright_sys.branch VALUES ({row})"
        )],
    )
    .await;
}

fn decisions(n: u32) -> String {
    format!(
        "SELECT COUNT(*) FROM shardwright_sys.branch WHERE gid = X'{}'",
        gid(n)
    )
}

async fn is_kept(home: &mut Conn, n: u32) -> bool {
    home.query_first(decisions(n)).await.unwrap() == Some(1)
}

/// A prepared branch on the second shard, which cannot be ended while the returned connection lives.
async fn prepared(bed: &Bed, n: u32) -> Conn {
    let mut c = connect(bed.ports[1]).await;
    let xid = txn::Xid {
        gid: gid(n).parse().unwrap(),
        shard: catalog::ShardId(2),
    };
    let insert = format!("INSERT INTO bank.moves VALUES ({}, {n})", bed.keys[1]);
    let [start, end, prepare] = ["START", "END", "PREPARE"].map(|verb| format!("XA {verb} {xid}"));
    run(&mut c, &[&start, &insert, &end, &prepare]).await;
    c
}

async fn has_committed(bed: &mut Bed, n: u32) -> bool {
    bed.settled().await[1].contains(&u64::from(n))
}

/// A server that has lost the name of a branch shows this much of it: a transaction without a connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_stay_while_a_shard_may_hide_a_branch() {
    let mut bed = Bed::new("retention-hidden", "xa").await;
    let (mut home, mut c) = (connect(bed.ports[0]).await, connect(bed.ports[1]).await);
    let insert = format!("INSERT INTO bank.moves VALUES ({}, 1)", bed.keys[1]);
    let steps = ["XA START 'x'", &insert, "XA END 'x'", "XA PREPARE 'x'"];
    run(&mut c, &steps).await;
    c.disconnect().await.unwrap();
    decided(&mut home, 1, "committed", 1).await;
    tokio::time::sleep(KEPT).await;
    let _proxy = bed.proxy_with(&forgetful());
    tokio::time::sleep(3 * KEPT).await;
    assert!(is_kept(&mut home, 1).await);
    run(&mut bed.behind[1], &["XA ROLLBACK 'x'"]).await;
    comes_to(&mut home, &decisions(1), 0).await;
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_go_when_no_branch_needs_them() {
    let mut bed = Bed::new("retention", "xa").await;
    let (proxy, mut home) = (bed.proxy_with(&forgetful()), connect(bed.ports[0]).await);
    decided(&mut home, 5, "committed", 0).await;
    let branch = prepared(&bed, 5).await;
    // These go, which shows that the proxy has looked at all. Those that abort are kept for a week.
    tokio::time::sleep(2 * KEPT).await;
    decided(&mut home, 3, "aborted", 6).await;
    decided(&mut home, 2, "aborted", 8).await;
    decided(&mut home, 1, "committed", 1).await;
    for n in [1, 2] {
        comes_to(&mut home, &decisions(n), 0).await;
    }
    assert!(is_kept(&mut home, 3).await && is_kept(&mut home, 5).await);

    // A shard that is away may have any branch.
    bed.lose_second_shard(branch, 2 * KEPT).await;
    assert!(has_committed(&mut bed, 5).await);
    comes_to(&mut home, &decisions(5), 0).await;

    a_proxy_that_was_frozen_forgets_nothing_new(&mut bed, &mut home, proxy.pid()).await;
    drop(proxy);
    bed.cluster.stop();
}

impl Bed {
    /// The second shard dies with a prepared branch, and is away for a while.
    async fn lose_second_shard(&mut self, branch: Conn, time: Duration) {
        self.cluster.kill_shard("s2");
        drop(branch);
        tokio::time::sleep(time).await;
        self.start_dead_servers().await;
    }
}

/// What a proxy has listed before it was frozen says nothing of branches that were prepared meanwhile.
async fn a_proxy_that_was_frozen_forgets_nothing_new(bed: &mut Bed, home: &mut Conn, proxy: i32) {
    let (text, after, act) = (
        "DELETE FROM shardwright_sys.branch",
        0,
        Act::Freeze(proxy, 3 * KEPT),
    );
    bed.traps.arm([Trap { text, after, act }]);
    assert!(bed.traps.sprung(SETTLED).await);
    decided(home, 7, "committed", 0).await;
    let branch = prepared(bed, 7).await;
    decided(home, 6, "committed", 1).await;
    comes_to(home, &decisions(6), 0).await;
    assert!(is_kept(home, 7).await);
    drop(branch);
    assert!(has_committed(bed, 7).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_forgotten_without_xa() {
    let mut bed = Bed::new("forgetting", "compensating").await;
    let (other, proxy) = (bed.proxy_with(&forgetful()), bed.proxy_with(&forgetful()));
    let mut c = log_in(proxy.port).await.unwrap();
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    abandoned_images_go(&mut bed).await;
    a_blocked_branch_keeps_no_other_decision(&mut bed).await;

    // Home commits, and its answer is lost. The question that follows arrives when the other proxy has
    // completed the transaction and forgotten it: that home has no decision does not mean "rolled back".
    let trap = |text, act| Trap {
        text,
        after: 0,
        act,
    };
    bed.traps.arm([
        trap("'committed', SYSDATE", Act::LoseAnswer),
        trap("'aborted', SYSDATE", Act::Freeze(proxy.pid(), 4 * KEPT)),
    ]);
    match transaction(&mut c, &bed.keys, 2).await {
        Ok(()) => {}
        Err(mysql_async::Error::Server(e)) => assert!(e.message.contains("Check the data"), "{e}"),
        Err(e) => panic!("{e}"),
    }
    assert!(bed.settled().await.iter().all(|there| there.contains(&2)));
    drop((c, proxy, other));
    bed.cluster.stop();
}

/// It may wait for days, and its own decision is there.
async fn a_blocked_branch_keeps_no_other_decision(bed: &mut Bed) {
    let blocked = gid(21);
    let all = [
        &format!("SET @shardwright_gid = X'{blocked}'"),
        "BEGIN",
        &format!("INSERT INTO bank.moves VALUES ({}, 21)", bed.keys[1]),
        &format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{blocked}')"),
        "SET @shardwright_gid = NULL, @shardwright_undoing = 1",
        // Without an image, and past the guard: to the undo it is a change by another.
        "DELETE FROM bank.moves WHERE tx = 21",
        "SET @shardwright_undoing = NULL",
        "COMMIT",
    ];
    run(&mut bed.behind[1], &all).await;
    bed.settled_or_blocked().await;
    decided(&mut bed.behind[0], 22, "committed", 1).await;
    comes_to(&mut bed.behind[0], &decisions(22), 0).await;
    let mut dba = connect(bed.cluster.port).await;
    run(
        &mut dba,
        &[&format!("RESOLVE TRANSACTION '{blocked}' UNDO")],
    )
    .await;
}

/// Images of a transaction that committed on one shard alone stay behind if its proxy dies.
async fn abandoned_images_go(bed: &mut Bed) {
    let (key, port) = (bed.keys[1], bed.ports[1]);
    let (mut open, second) = (connect(port).await, &mut bed.behind[1]);
    let change = async |c: &mut Conn, gid: &str, tx: u32| {
        let set = format!("SET @shardwright_gid = X'{gid}'");
        let insert = format!("INSERT INTO bank.moves VALUES ({key}, {tx})");
        run(c, &[&set, "BEGIN", &insert, "SET @shardwright_gid = NULL"]).await;
    };
    // Its home is no shard: it stays in doubt.
    let in_doubt = format!("{:012x}{:08x}{:012x}", 11, 99, 0);
    let provisional =
        format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{in_doubt}')");
    change(second, &in_doubt, 11).await;
    run(second, &[&provisional, "COMMIT"]).await;
    for n in [12, 15] {
        change(second, &gid(n), n).await;
        run(second, &["COMMIT"]).await;
    }
    change(&mut open, &gid(13), 13).await;
    let mut manager = Account {
        port,
        user: "root",
        password: "",
    }
    .manager()
    .await;
    let before: txn::Gid = gid(14).parse().unwrap();
    txn::undo::driver::forget_abandoned(&mut manager, before.bytes())
        .await
        .unwrap();
    run(&mut open, &["COMMIT"]).await;
    let images =
        "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_COMMENT LIKE '% bank.moves'";
    let images: String = second.query_first(images).await.unwrap().unwrap();
    let left = format!("SELECT tx FROM shardwright_sys.{images} WHERE tx > 10 ORDER BY tx");
    // In doubt, not committed at the time, too young.
    assert_eq!(second.query::<u32, _>(left).await.unwrap(), [11, 13, 15]);
    let mut dba = connect(bed.cluster.port).await;
    run(
        &mut dba,
        &[&format!("RESOLVE TRANSACTION '{in_doubt}' UNDO")],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn triggers_go_when_no_transaction_has_needed_them_and_come_again() {
    let mut bed = Bed::without_lines("unneeded", "compensating", 2, &[]).await;
    // The least there is.
    let proxy = bed.proxy_with("images_kept_s = 20\n");
    let mut c = log_in(proxy.port).await.unwrap();
    let made = "SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'bank') + \
                (SELECT COUNT(*) FROM information_schema.TABLES \
                WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME REGEXP '^(undo|guard)_')";
    let has_any = async |shard: &mut Conn| shard.query_first(made).await.unwrap() != Some(0);
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    assert!(has_any(&mut bed.behind[1]).await);
    eventually("the triggers are dropped", async || {
        !has_any(&mut bed.behind[1]).await
    })
    .await;
    let needed = "SELECT COUNT(*) FROM shardwright_sys.imaged WHERE needed_until > NOW()";
    assert_eq!(bed.behind[1].query_first(needed).await.unwrap(), Some(0));
    // The same worker, which must not rely on what it has found before.
    let until = Instant::now() + SETTLED;
    while let Err(e) = transaction(&mut c, &bed.keys, 2).await {
        assert!(Instant::now() < until, "{e}");
        run(&mut c, &["ROLLBACK"]).await;
    }
    assert!(has_any(&mut bed.behind[1]).await);
    assert!(has_committed(&mut bed, 2).await);
    drop((c, proxy));
    bed.cluster.stop();
}
