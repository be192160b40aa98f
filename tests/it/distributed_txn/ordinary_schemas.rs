//! Compensation of keyless tables, triggers, stored functions and referential actions, on two proxies and
//! shards with replicas. One transaction of each kind is aborted after its participant has committed. The
//! rows must then be those of a plain server on which only the concurrent writers have run.

mod kind;

use super::atomic::testbed::{Testbed, in_doubt_branches, log_in};
use crate::harness::cluster::{connect, plain, try_connect};
use crate::harness::wait::{DEADLINE, eventually, within_deadline};
use crate::schema_change::stored_objects::run;
use kind::Kind;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Result};
use std::fmt::Display;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const COORDINATOR: usize = 0;
const PARTICIPANT: usize = 1;
/// The error of a write that may have been applied, and so cannot be retried.
const OUTCOME_UNKNOWN: u16 = 1180;

/// What happens while the transactions are in doubt.
#[derive(Clone, Copy)]
enum Fault {
    None,
    KilledProxy,
    Failover(usize),
}

/// A statement of one kind that is running in the background.
struct Pending {
    kind: Kind,
    result: JoinHandle<Result<()>>,
}

struct Comparison {
    bed: Testbed,
    plain: Conn,
    kinds: Vec<Kind>,
    failures: Vec<String>,
}

impl Comparison {
    async fn new(name: &str) -> Comparison {
        let bed = Testbed::without_relays(name, "auto", 2, &["--replicas", "1"]).await;
        let kinds = Kind::all(name, bed.keys[PARTICIPANT]);
        let mut proxy = connect(bed.cluster.port).await;
        let mut plain = connect(plain().shard_port).await;
        for kind in &kinds {
            kind.create(&mut proxy, "DEFAULT SHARD s2").await;
            kind.create(&mut plain, "").await;
        }
        Comparison {
            bed,
            plain,
            kinds,
            failures: Vec::new(),
        }
    }

    /// Records a failure, and leaves its kind out of the later steps.
    fn fail(&mut self, kind: &Kind, what: impl Display) {
        self.failures.push(format!("{}: {what}", kind.database));
        self.kinds.retain(|other| other.database != kind.database);
    }

    /// Begins a transaction on the coordinator and makes the kind's changes. Returns their affected rows.
    async fn begin(&mut self, c: &mut Conn, kind: &Kind) -> Option<Vec<u64>> {
        self.bed.tx += 1;
        let key = self.bed.keys[COORDINATOR];
        let first = format!("INSERT INTO bank.moves VALUES ({key}, {})", self.bed.tx);
        run(c, &["BEGIN", &first]).await;
        let changed = kind.change(c).await;
        if let Err(error) = &changed {
            self.fail(kind, format!("the change failed: {error}"));
            run(c, &["ROLLBACK"]).await;
        }
        changed.ok()
    }

    /// Commits each kind on the participant. The decisions wait for uncommitted abort records of `blocker`.
    async fn leave_in_doubt(&mut self, port: u16, blocker: &mut Conn) -> Vec<Pending> {
        let mut open = Vec::new();
        run(blocker, &["BEGIN"]).await;
        for kind in self.kinds.clone() {
            let mut c = log_in(port).await.unwrap();
            run(&mut c, &["SET shardwright_consistent_read = ON"]).await;
            if self.begin(&mut c, &kind).await.is_none() {
                continue;
            }
            // An atomic read validates all earlier ones, which at COMMIT would wait for the other kinds.
            run(&mut c, &["SELECT COUNT(*) FROM bank.moves"]).await;
            let gid: String = c
                .query_first("SELECT @@shardwright_gid")
                .await
                .unwrap()
                .unwrap();
            let abort = format!(
                "INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{gid}', 'aborted')"
            );
            run(blocker, &[&abort]).await;
            open.push((kind, c));
        }
        let commits = Vec::from_iter(open.into_iter().map(|(kind, mut c)| Pending {
            kind,
            result: tokio::spawn(async move { c.query_drop("COMMIT").await }),
        }));
        for Pending { kind, result } in &commits {
            let before = kind.rows(&mut self.plain).await;
            let participant = &mut self.bed.direct[PARTICIPANT];
            let is_visible =
                async || result.is_finished() || kind.rows(participant).await != before;
            eventually(&format!("{} is in doubt", kind.database), is_visible).await;
            if result.is_finished() {
                self.fail(kind, "COMMIT ended before the decision");
            }
        }
        commits
    }

    /// Lets each writer try once, and returns the kinds whose writer was blocked.
    async fn try_writers(&mut self) -> Vec<Kind> {
        let writers = Vec::from_iter(self.kinds.iter().map(|kind| Pending {
            kind: kind.clone(),
            result: tokio::spawn(kind.clone().write(self.bed.cluster.port)),
        }));
        let mut blocked = Vec::new();
        for Pending { kind, result } in writers {
            kind.clone().write(plain().shard_port).await.unwrap();
            match within_deadline("a writer", result).await.unwrap() {
                Ok(()) => {}
                Err(Error::Server(e)) if [1205, 1213].contains(&e.code) => blocked.push(kind),
                Err(error) => self.fail(&kind, format!("the writer failed: {error}")),
            }
        }
        blocked
    }

    /// Retries the blocked writers while the undo is running.
    async fn retry_writers(&mut self, blocked: Vec<Kind>) {
        let until = Instant::now() + DEADLINE;
        for kind in blocked {
            while let Err(error) = kind.clone().write(self.bed.cluster.port).await {
                let can_retry = matches!(&error, Error::Server(e) if e.code != OUTCOME_UNKNOWN);
                if !can_retry || Instant::now() > until || self.is_undo_blocked().await {
                    self.fail(&kind, format!("the writer cannot continue: {error}"));
                    break;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// Returns true if branches are left, and all of them need manual resolution.
    async fn is_undo_blocked(&mut self) -> bool {
        let participant = &mut self.bed.direct[PARTICIPANT];
        in_doubt_branches(participant, "obstacle IS NULL")
            .await
            .is_empty()
            && !in_doubt_branches(participant, "obstacle IS NOT NULL")
                .await
                .is_empty()
    }

    async fn fail_over(&mut self, shard: usize) {
        let cluster = &self.bed.cluster;
        let name = format!("s{}", shard + 1);
        cluster.kill_shard(&name);
        let write = format!(
            "REPLACE INTO bank.moves VALUES ({}, 0)",
            self.bed.keys[shard]
        );
        eventually("the replica is promoted", async || {
            let Ok(mut c) = try_connect(cluster.port, "root", "").await else {
                return false;
            };
            c.query_drop(&write).await.is_ok()
        })
        .await;
        let port = std::fs::read_to_string(cluster.dir.join(format!("replicas/{name}-2/port")));
        self.bed.direct[shard] = connect(port.unwrap().trim().parse().unwrap()).await;
    }

    async fn abort(&mut self, fault: Fault) {
        let proxy = self.bed.proxy_with("");
        let mut blocker = connect(self.bed.ports[COORDINATOR]).await;
        let commits = self.leave_in_doubt(proxy.port, &mut blocker).await;
        let blocked = self.try_writers().await;
        match fault {
            Fault::None => {}
            Fault::KilledProxy => drop(proxy),
            Fault::Failover(shard) => self.fail_over(shard).await,
        }
        // A killed coordinator has lost the transactions anyway.
        if !matches!(fault, Fault::Failover(COORDINATOR)) {
            run(&mut blocker, &["COMMIT"]).await;
        }
        self.retry_writers(blocked).await;
        for Pending { kind, result } in commits {
            if within_deadline("COMMIT", result).await.unwrap().is_ok() {
                self.fail(&kind, "the aborted COMMIT succeeded");
            }
        }
        self.compare("after the abort").await;
        let first_writes = "SELECT COUNT(*) FROM bank.moves WHERE tx > 0";
        let left = self.bed.direct[COORDINATOR].query_first(first_writes).await;
        assert_eq!(left.unwrap(), Some(0), "{:#?}", self.failures);
    }

    async fn commit(&mut self) {
        let mut c = connect(self.bed.cluster.port).await;
        for kind in self.kinds.clone() {
            let expected = kind.change(&mut self.plain).await.unwrap();
            let Some(affected) = self.begin(&mut c, &kind).await else {
                continue;
            };
            if let Err(error) = c.query_drop("COMMIT").await {
                self.fail(&kind, format!("COMMIT failed: {error}"));
            } else if affected != expected {
                self.fail(
                    &kind,
                    format!("{affected:?} rows affected, not {expected:?}"),
                );
            }
        }
        self.compare("after the commit").await;
    }

    /// Reads the participant itself, because a proxy may read a reference table on another shard.
    async fn compare(&mut self, when: &str) {
        self.bed.settled_or_blocked().await;
        for kind in self.kinds.clone() {
            let found = kind.rows(&mut self.bed.direct[PARTICIPANT]).await;
            let expected = kind.rows(&mut self.plain).await;
            if found != expected {
                self.fail(
                    &kind,
                    format!("{when}\n  found    {found:?}\n  expected {expected:?}"),
                );
            }
        }
    }
}

async fn abort_and_then_commit(name: &str, fault: Fault) {
    let mut comparison = Comparison::new(name).await;
    comparison.abort(fault).await;
    comparison.commit().await;
    let Comparison {
        mut bed,
        mut failures,
        ..
    } = comparison;
    let obstacles = "SELECT obstacle FROM shardwright_sys.provisional WHERE obstacle IS NOT NULL";
    let obstacles: Vec<String> = bed.direct[PARTICIPANT].query(obstacles).await.unwrap();
    failures.extend(obstacles);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    bed.cluster.stop();
}

#[tokio::test]
async fn abort_leaves_only_the_concurrent_writes() {
    abort_and_then_commit("abort", Fault::None).await;
}

#[tokio::test]
async fn abort_survives_a_killed_proxy() {
    abort_and_then_commit("killed", Fault::KilledProxy).await;
}

#[tokio::test]
async fn abort_survives_a_failover_of_the_participant() {
    abort_and_then_commit("participant", Fault::Failover(PARTICIPANT)).await;
}

#[tokio::test]
async fn abort_survives_a_failover_of_the_coordinator() {
    abort_and_then_commit("coordinator", Fault::Failover(COORDINATOR)).await;
}
