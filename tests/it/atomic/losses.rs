//! A proxy, a shard or a message is lost or silent at each step of COMMIT: the shards agree with each other
//! and with what clients were told.

use super::bed::Bed;
use super::line::{Act, Trap};
use super::rounds;
use crate::cluster::{connect_as, error_of};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::collections::BTreeSet;
use std::time::Duration;

const CLIENTS: u64 = 4;

/// Transactions of one call of [`Bed::lose`].
pub fn transactions() -> usize {
    CLIENTS as usize * crate::tier::by_tier(12, 50)
}

/// What clients were told of their transactions.
#[derive(Default)]
struct Told {
    committed: BTreeSet<u64>,
    refused: BTreeSet<u64>,
}

/// Transactions one after the other until one fails in a way that ends the connection.
async fn client(mut c: Conn, mut keys: Vec<u32>, mut tx: u64) -> Told {
    let mut told = Told::default();
    if tx.is_multiple_of(2_000) {
        // Something else keeps the connections to the shards: they must not keep the transaction too.
        let _ = c
            .query_drop("SHOW SESSION STATUS LIKE 'Handler_read%'")
            .await;
    }
    for _ in 0..transactions() / CLIENTS as usize {
        tx += 1;
        // Each shard is home in turn.
        keys.rotate_left(1);
        let done = transaction(&mut c, &keys, tx).await;
        match done {
            Ok(()) => told.committed.insert(tx),
            // In doubt: the client has to ask.
            Err(Error::Server(e)) if e.message.contains("in doubt") => {
                // As drivers do after any error.
                let _ = c.query_drop("ROLLBACK").await;
                continue;
            }
            Err(Error::Server(_)) => {
                let _ = c.query_drop("ROLLBACK").await;
                told.refused.insert(tx)
            }
            Err(_) => break,
        };
    }
    told
}

pub async fn transaction(c: &mut Conn, keys: &[u32], tx: u64) -> Result<(), Error> {
    if tx.is_multiple_of(3) {
        // One statement is a transaction too.
        let rows: Vec<String> = keys.iter().map(|k| format!("({k}, {tx})")).collect();
        let sql = format!("INSERT INTO moves VALUES {}", rows.join(", "));
        return c.query_drop(sql).await;
    }
    c.query_drop("BEGIN").await?;
    for k in keys {
        c.query_drop(format!("INSERT INTO moves VALUES ({k}, {tx})"))
            .await?;
    }
    c.query_drop("COMMIT").await
}

impl Bed {
    /// Clients transfer until the trap has sprung and they are done; then the shards must agree with each
    /// other and with what clients were told. How many were acknowledged.
    pub async fn lose<const N: usize>(&mut self, port: u16, traps: [Trap; N]) -> usize {
        let mut conns = Vec::new();
        for _ in 0..CLIENTS {
            let mut c = connect_as(port, "app", "pw").await;
            c.query_drop("USE bank").await.unwrap();
            conns.push(c);
        }
        let what = format!("{traps:?}");
        let kills_server = traps.iter().any(|t| t.act.kills_server());
        self.traps.arm(traps);
        let clients = (0..).zip(conns).map(|(n, c)| {
            let first = self.tx + n * 1_000;
            tokio::spawn(client(c, self.keys.clone(), first))
        });
        let clients: Vec<_> = clients.collect();
        self.tx += CLIENTS * 1_000;
        // One that never springs tests nothing.
        let sprung = self.traps.sprung(Duration::from_secs(20)).await;
        assert!(sprung, "{what} did not spring");
        if kills_server {
            self.start_dead_servers().await;
        }
        let mut told = Told::default();
        for client in clients {
            let of_one = client.await.unwrap();
            told.committed.extend(of_one.committed);
            told.refused.extend(of_one.refused);
        }
        let all = self.settled().await;
        let one = &all[0];
        for other in &all[1..] {
            let partial: Vec<_> = one.symmetric_difference(other).collect();
            assert!(
                partial.is_empty(),
                "{what}: not on every shard: {partial:?}"
            );
        }
        let lost: Vec<_> = told.committed.difference(one).collect();
        assert!(lost.is_empty(), "{what}: acknowledged and lost: {lost:?}");
        let undead: Vec<_> = told.refused.intersection(one).collect();
        assert!(undead.is_empty(), "{what}: refused and there: {undead:?}");
        told.committed.len()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_is_lost_at_any_step_of_commit() {
    lose_at_each_step(Bed::new("atomic", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_is_lost_at_any_step_without_xa() {
    lose_at_each_step(Bed::new("compensating", "compensating").await).await;
}

async fn lose_at_each_step(mut bed: Bed) {
    let recovers = bed.proxy();
    let (mut proxy, mut acknowledged) = (bed.proxy(), 0);
    for round in 0..rounds() {
        for text in bed.steps() {
            for which in 0..4 {
                let pid = proxy.pid();
                let act = match which {
                    0 => Act::LoseRequest,
                    1 => Act::LoseAnswer,
                    2 => Act::KillBefore(pid),
                    _ => Act::KillAfter(pid),
                };
                let after = after(text, round);
                acknowledged += bed.lose(proxy.port, [Trap { text, after, act }]).await;
                if which >= 2 {
                    proxy = bed.proxy();
                }
            }
        }
    }
    assert!(acknowledged > 100, "{acknowledged}");
    // Nothing waits for an operator, and everybody may ask what became of a transaction.
    let mut c = connect_as(proxy.port, "app", "pw").await;
    c.query_drop("USE bank").await.unwrap();
    let open: Vec<mysql_async::Row> = c.query("SHOW GLOBAL TRANSACTIONS").await.unwrap();
    assert!(open.is_empty());
    let gone = "01a285190000000000000001000000000000";
    assert_eq!(
        error_of(&mut c, &format!("SHOW TRANSACTION STATUS '{gone}'"))
            .await
            .0,
        1210
    );
    transaction(&mut c, &bed.keys, bed.tx + 1).await.unwrap();
    let gid = "SELECT @@shardwright_gid";
    let gid: String = c.query_first(gid).await.unwrap().unwrap();
    let status = format!("SHOW TRANSACTION STATUS '{gid}'");
    let row: (String, String, String, String) = c.query_first(status).await.unwrap().unwrap();
    assert_eq!((row.0, row.2.as_str()), (gid, "COMMITTED"));
    let of_another = "SHOW TRANSACTION STATUS '000000000001000000017171717171ff'";
    let row: (String, String, String, String) = c.query_first(of_another).await.unwrap().unwrap();
    assert_eq!(row.2, "EXPIRED");
    drop((c, proxy, recovers));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_dies_at_any_step_of_commit() {
    kill_a_shard_at_each_step(Bed::new("dying", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_dies_at_any_step_without_xa() {
    kill_a_shard_at_each_step(Bed::new("undying", "compensating").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_shards_agree_whatever_is_lost() {
    lose_one_of_three(Bed::with("three", "xa", 3, &[]).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_shards_agree_whatever_is_lost_without_xa() {
    lose_one_of_three(Bed::with("thrice", "compensating", 3, &[]).await).await;
}

/// With two branches beside home, one can be a step ahead of the other.
async fn lose_one_of_three(mut bed: Bed) {
    let (recovers, mut proxy) = (bed.proxy(), bed.proxy());
    // An ordinary run has one round, and the modes share the faults between them.
    let first = u32::from(bed.mode == "xa");
    for round in first..first + rounds().div_ceil(2) {
        for (step, text) in (0..).zip(bed.steps()) {
            // Two rounds have each fault at each step.
            for which in (0..6).filter(|which| (which + step + round) % 2 == 0) {
                let (act, after) = (Bed::fault(which, &proxy), after(text, round + which));
                bed.lose(proxy.port, [Trap { text, after, act }]).await;
                if which < 2 {
                    proxy = bed.proxy();
                }
            }
        }
    }
    drop((recovers, proxy));
    bed.cluster.stop();
}

/// How many requests pass before a trap springs.
pub fn after(text: &str, round: u32) -> u32 {
    match text.starts_with("DELETE") {
        // Images are forgotten for many transactions at once.
        true => round % 3,
        false => 4 + round * 7 % 19,
    }
}

async fn kill_a_shard_at_each_step(mut bed: Bed) {
    let (recovers, proxy) = (bed.proxy(), bed.proxy());
    for round in 0..rounds() {
        for text in bed.steps() {
            for act in [Act::KillServerBefore, Act::KillServerAfter] {
                let after = after(text, round);
                bed.lose(proxy.port, [Trap { text, after, act }]).await;
            }
        }
    }
    drop((recovers, proxy));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_is_silent_for_a_while() {
    fall_silent(Bed::new("silent", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_is_silent_for_a_while_without_xa() {
    fall_silent(Bed::new("quiet", "compensating").await).await;
}

/// Nobody dies: what was decided for somebody who was silent meets what it does when it goes on.
async fn fall_silent(mut bed: Bed) {
    let (recovers, proxy) = (bed.proxy(), bed.proxy());
    for round in 0..rounds() {
        for (step, text) in (0..).zip(bed.steps()) {
            // Longer than recovery's patience; every other time also longer than the wait for a decision.
            let time = Duration::from_millis([1_000, 4_000][(round + step) as usize % 2]);
            let acts = [
                Act::Cut(time),
                Act::FreezeServer(time),
                Act::Freeze(proxy.pid(), time),
            ];
            for act in acts {
                let after = after(text, round);
                bed.lose(proxy.port, [Trap { text, after, act }]).await;
            }
        }
    }
    drop((recovers, proxy));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_recovers_may_be_lost_too() {
    lose_twice(Bed::new("twice", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_recovers_may_be_lost_too_without_xa() {
    lose_twice(Bed::new("again", "compensating").await).await;
}

/// A proxy dies in the middle of COMMIT, and the one that asks home for it does not get far.
async fn lose_twice(mut bed: Bed) {
    let _recovers = bed.proxy();
    for round in 0..rounds() {
        for which in 0..3 {
            let dies = bed.proxy();
            let text = bed.steps()[which.min(1)];
            let first = match which {
                1 => Act::KillBefore(dies.pid()),
                _ => Act::KillAfter(dies.pid()),
            };
            let first = Trap {
                text,
                after: after(text, round),
                act: first,
            };
            let then = match (round as usize + which) % 4 {
                0 => Act::KillServerAfter,
                1 => Act::LoseAnswer,
                2 => Act::KillServerBefore,
                _ => Act::Cut(Duration::from_secs(1)),
            };
            let (text, after, act) = ("'aborted'", 0, then);
            bed.lose(dies.port, [first, Trap { text, after, act }])
                .await;
        }
    }
    bed.cluster.stop();
}
