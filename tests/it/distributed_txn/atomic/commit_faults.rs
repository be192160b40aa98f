//! Loses or stalls a proxy, a shard or a message at each step of COMMIT. The shards must agree with each
//! other and with the outcomes reported to clients.

use super::fault_injector::{FaultAction, FaultRule};
use super::rounds;
use super::testbed::Testbed;
use crate::harness::cluster::{connect_as, error_of};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::collections::BTreeSet;
use std::time::Duration;

const CLIENTS: u64 = 4;

/// Number of transactions in one call of [`Testbed::run_faults`].
pub fn transactions() -> usize {
    CLIENTS as usize * crate::harness::tier::by_tier(12, 50)
}

/// The transaction outcomes reported to clients.
#[derive(Default)]
struct Outcomes {
    committed: BTreeSet<u64>,
    refused: BTreeSet<u64>,
}

/// Runs transactions in sequence, and stops early if an error closes the connection.
async fn client(mut c: Conn, mut keys: Vec<u32>, mut tx: u64) -> Outcomes {
    let mut outcomes = Outcomes::default();
    if tx.is_multiple_of(2_000) {
        // Pin the shard connections for an unrelated reason. They must not keep the transaction open as well.
        let _ = c
            .query_drop("SHOW SESSION STATUS LIKE 'Handler_read%'")
            .await;
    }
    for _ in 0..transactions() / CLIENTS as usize {
        tx += 1;
        // Rotate the coordinator shard.
        keys.rotate_left(1);
        let done = transaction(&mut c, &keys, tx).await;
        match done {
            Ok(()) => outcomes.committed.insert(tx),
            // In doubt: the client would have to query the outcome.
            Err(Error::Server(e)) if e.message.contains("in doubt") => {
                // Roll back, as drivers do after any error.
                let _ = c.query_drop("ROLLBACK").await;
                continue;
            }
            Err(Error::Server(_)) => {
                let _ = c.query_drop("ROLLBACK").await;
                outcomes.refused.insert(tx)
            }
            Err(_) => break,
        };
    }
    outcomes
}

pub async fn transaction(c: &mut Conn, keys: &[u32], tx: u64) -> Result<(), Error> {
    if tx.is_multiple_of(3) {
        // An autocommit statement is a transaction too.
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

impl Testbed {
    /// Runs clients until they finish and the faults have fired, then asserts that the shards agree with each
    /// other and with the outcomes reported to clients. Returns the number of acknowledged transactions.
    pub async fn run_faults<const N: usize>(&mut self, port: u16, faults: [FaultRule; N]) -> usize {
        let mut conns = Vec::new();
        for _ in 0..CLIENTS {
            let mut c = connect_as(port, "app", "pw").await;
            c.query_drop("USE bank").await.unwrap();
            conns.push(c);
        }
        let what = format!("{faults:?}");
        let kills_server = faults.iter().any(|t| t.action.kills_server());
        self.faults.arm(faults);
        let clients = (0..).zip(conns).map(|(n, c)| {
            let first = self.tx + n * 1_000;
            tokio::spawn(client(c, self.keys.clone(), first))
        });
        let clients: Vec<_> = clients.collect();
        self.tx += CLIENTS * 1_000;
        // A fault that never fires would test nothing.
        let fired = self.faults.fired(Duration::from_secs(20)).await;
        assert!(fired, "{what} did not fire");
        if kills_server {
            self.start_dead_servers().await;
        }
        let mut outcomes = Outcomes::default();
        for client in clients {
            let of_one = client.await.unwrap();
            outcomes.committed.extend(of_one.committed);
            outcomes.refused.extend(of_one.refused);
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
        let lost: Vec<_> = outcomes.committed.difference(one).collect();
        assert!(lost.is_empty(), "{what}: acknowledged and lost: {lost:?}");
        let phantom: Vec<_> = outcomes.refused.intersection(one).collect();
        assert!(
            phantom.is_empty(),
            "{what}: refused but applied: {phantom:?}"
        );
        outcomes.committed.len()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_proxy_or_message_loss() {
    lose_at_each_step(Testbed::new("atomic", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_proxy_or_message_loss_without_xa() {
    lose_at_each_step(Testbed::new("compensating", "compensating").await).await;
}

async fn lose_at_each_step(mut bed: Testbed) {
    let survivor = bed.proxy();
    let mut proxy = bed.proxy();
    let mut acknowledged = 0;
    for round in 0..rounds() {
        for text in bed.steps() {
            for which in 0..4 {
                let pid = proxy.pid();
                let action = match which {
                    0 => FaultAction::LoseRequest,
                    1 => FaultAction::LoseResponse,
                    2 => FaultAction::KillBefore(pid),
                    _ => FaultAction::KillAfter(pid),
                };
                let after = after(text, round);
                acknowledged += bed
                    .run_faults(
                        proxy.port,
                        [FaultRule {
                            text,
                            after,
                            action,
                        }],
                    )
                    .await;
                if which >= 2 {
                    proxy = bed.proxy();
                }
            }
        }
    }
    assert!(acknowledged > 100, "{acknowledged}");
    // No branch needs manual resolution, and any user may query the outcome of a transaction.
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
    drop((c, proxy, survivor));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_shard_crash() {
    kill_a_shard_at_each_step(Testbed::new("dying", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_shard_crash_without_xa() {
    kill_a_shard_at_each_step(Testbed::new("undying", "compensating").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_shards_agree_after_any_fault() {
    inject_on_three_shards(Testbed::with("three", "xa", 3, &[]).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_shards_agree_after_any_fault_without_xa() {
    inject_on_three_shards(Testbed::with("thrice", "compensating", 3, &[]).await).await;
}

/// With two participants, one can be a step ahead of the other.
async fn inject_on_three_shards(mut bed: Testbed) {
    let survivor = bed.proxy();
    let mut proxy = bed.proxy();
    // A default run has one round, and the two modes split the faults between them.
    let first = u32::from(bed.mode == "xa");
    for round in first..first + rounds().div_ceil(2) {
        for (step, text) in (0..).zip(bed.steps()) {
            // Two rounds cover every fault at every step.
            for which in (0..6).filter(|which| (which + step + round) % 2 == 0) {
                let action = Testbed::fault(which, &proxy);
                let after = after(text, round + which);
                bed.run_faults(
                    proxy.port,
                    [FaultRule {
                        text,
                        after,
                        action,
                    }],
                )
                .await;
                if which < 2 {
                    proxy = bed.proxy();
                }
            }
        }
    }
    drop((survivor, proxy));
    bed.cluster.stop();
}

/// Number of matching requests to let through before a fault fires.
pub fn after(text: &str, round: u32) -> u32 {
    if text.starts_with("DELETE") {
        // Undo logs are purged for many transactions at once: after fast clients, only once on each shard.
        round % 2
    } else {
        4 + round * 7 % 19
    }
}

async fn kill_a_shard_at_each_step(mut bed: Testbed) {
    let survivor = bed.proxy();
    let proxy = bed.proxy();
    for round in 0..rounds() {
        for text in bed.steps() {
            for action in [FaultAction::KillServerBefore, FaultAction::KillServerAfter] {
                let after = after(text, round);
                bed.run_faults(
                    proxy.port,
                    [FaultRule {
                        text,
                        after,
                        action,
                    }],
                )
                .await;
            }
        }
    }
    drop((survivor, proxy));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_stalls_with_xa() {
    stall_at_each_step(Testbed::new("silent", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_stalls_without_xa() {
    stall_at_each_step(Testbed::new("quiet", "compensating").await).await;
}

/// No process dies: recovery decides for a stalled node, which then resumes its own work.
async fn stall_at_each_step(mut bed: Testbed) {
    let survivor = bed.proxy();
    let proxy = bed.proxy();
    for round in 0..rounds() {
        for (step, text) in (0..).zip(bed.steps()) {
            // Longer than the recovery delay; every second time also longer than `decision_wait_ms`.
            let time = Duration::from_millis([1_000, 4_000][(round + step) as usize % 2]);
            let acts = [
                FaultAction::Cut(time),
                FaultAction::FreezeServer(time),
                FaultAction::Freeze(proxy.pid(), time),
            ];
            for action in acts {
                let after = after(text, round);
                bed.run_faults(
                    proxy.port,
                    [FaultRule {
                        text,
                        after,
                        action,
                    }],
                )
                .await;
            }
        }
    }
    drop((survivor, proxy));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_faults_in_recovery() {
    inject_during_recovery(Testbed::new("twice", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_is_atomic_after_faults_in_recovery_without_xa() {
    inject_during_recovery(Testbed::new("again", "compensating").await).await;
}

/// A proxy dies during COMMIT, and a second fault hits the recovering proxy when it queries the coordinator.
async fn inject_during_recovery(mut bed: Testbed) {
    let _survivor = bed.proxy();
    for round in 0..rounds() {
        for which in 0..3 {
            let victim = bed.proxy();
            let text = bed.steps()[which.min(1)];
            let first = match which {
                1 => FaultAction::KillBefore(victim.pid()),
                _ => FaultAction::KillAfter(victim.pid()),
            };
            let first = FaultRule {
                text,
                after: after(text, round),
                action: first,
            };
            let then = match (round as usize + which) % 4 {
                0 => FaultAction::KillServerAfter,
                1 => FaultAction::LoseResponse,
                2 => FaultAction::KillServerBefore,
                _ => FaultAction::Cut(Duration::from_secs(1)),
            };
            let text = "'aborted'";
            let after = 0;
            let action = then;
            bed.run_faults(
                victim.port,
                [
                    first,
                    FaultRule {
                        text,
                        after,
                        action,
                    },
                ],
            )
            .await;
        }
    }
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_never_misses_its_own_commit() {
    let mut bed = Testbed::new("own-commit", "xa").await;
    let proxy = bed.proxy_with("snapshot_wait_ms = 200\n");
    let mut c = super::testbed::log_in(proxy.port).await.unwrap();
    let lost = FaultRule {
        text: "XA COMMIT",
        after: 0,
        action: FaultAction::LoseRequest,
    };
    bed.faults.arm(vec![lost; 10_000]);
    transaction(&mut c, &bed.keys, 1).await.unwrap();
    // A pool resets the session before the application's next request.
    c.reset().await.unwrap();
    let read = format!("SELECT tx FROM bank.moves WHERE k = {}", bed.keys[1]);
    let (code, text) = error_of(&mut c, &read).await;
    assert!(code == 1205 && text.contains("has not finished"), "{text}");
    bed.faults.disarm();
    bed.settled().await;
    assert_eq!(c.query_first(&read).await.unwrap(), Some(1));
}
