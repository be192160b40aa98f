//! Injects faults at every step listed in `tests/it/distributed_txn/atomic/steps/fault_points.rs`, many per
//! server lifetime: a lost message, a killed proxy or a killed server. Only one proxy runs at a time, so the
//! proxy that dies is the one that reached the step, and its successor recovers. `--show-output` prints the
//! outcomes and the time from each fault until the shards agree, measured with short recovery settings and
//! including the restart of the killed process.

mod fault_points;

use super::ledger::{Ledger, LoginInfo, TIMEOUT, wait_for_purge};
use super::testbed::{Testbed, in_doubt_branches};
use super::{FaultAction, FaultRule, wait_for};
use crate::harness::configured::ProxyProcess;
use crate::schema_change::stored_objects::run;
use fault_points::{Moment, Outcome, Setup, Step};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// Number of injections at a step within which its expected outcome must occur. In some, recovery may act
/// first.
const INJECTIONS: usize = 20;
const SETTINGS: &str = "recovery_interval_ms = 50\nrecovery_delay_ms = 150\ndecision_retention_s = 2\n\
    [pool]\nhealth_interval_ms = 500\n";
/// How long to wait for a fault to fire before trying another transaction. The recovery delay is so short
/// that recovery can abort a slow COMMIT before it reaches the step.
const FIRE_TIMEOUT: Duration = Duration::from_secs(4);
const ATTEMPTS: u32 = 8;
const SHARDS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Message,
    Proxy,
    Server,
}

impl Fault {
    /// The fault of the `n`th injection. A restart takes much longer than a transaction, so the first twenty
    /// kill few processes.
    fn number(n: usize) -> Fault {
        match (n < INJECTIONS, n % 20) {
            (_, 1 | 13) | (false, 0 | 6 | 16) => Fault::Proxy,
            (false, 10) => Fault::Server,
            _ => Fault::Message,
        }
    }

    fn action(self, moment: Moment, proxy: i32) -> FaultAction {
        match (self, moment) {
            (Fault::Message, Moment::Before) => FaultAction::LoseRequest,
            (Fault::Message, Moment::After) => FaultAction::LoseResponse,
            (Fault::Proxy, Moment::Before) => FaultAction::KillBefore(proxy),
            (Fault::Proxy, Moment::After) => FaultAction::KillAfter(proxy),
            (Fault::Server, Moment::Before) => FaultAction::KillServerBefore,
            (Fault::Server, Moment::After) => FaultAction::KillServerAfter,
        }
    }
}

/// One injected fault, its transaction's outcome, and the time until all shards reflected that outcome.
#[derive(Clone, Copy)]
struct Injection {
    fault: Fault,
    outcome: Outcome,
    resolved: Duration,
}

struct Rig {
    bed: Testbed,
    ledger: Ledger,
    proxy: ProxyProcess,
    /// `None` while the client runs a transfer.
    client: Option<Conn>,
}

/// Locks the account of the quickstart's proxy, which would otherwise take part in recovery.
async fn lock_out_first_proxy(bed: &mut Testbed) {
    for c in &mut bed.direct {
        let own = "SELECT User FROM mysql.user WHERE User REGEXP '^shardwright_[0-9]+$'";
        let own: String = c.query_first(own).await.unwrap().unwrap();
        let lock = format!("ALTER USER {own}@'%' ACCOUNT LOCK");
        run(c, &[&lock, &format!("KILL USER {own}")]).await;
    }
}

impl Rig {
    async fn new(name: &str, mode: &'static str) -> Rig {
        // Only processes are killed here, not machines, so data in the OS cache is not lost.
        let no_sync = ["innodb-flush-log-at-trx-commit=2", "sync-binlog=0"];
        let no_sync = no_sync.map(|option| ["--shard-option", option]).concat();
        let mut bed = Testbed::with(name, mode, SHARDS as u16, &no_sync).await;
        bed.faults.await_full_responses();
        let ledger = Ledger::new(&bed, mode).await;
        lock_out_first_proxy(&mut bed).await;
        let mut rig = Rig {
            proxy: bed.proxy_with(SETTINGS),
            client: None,
            bed,
            ledger,
        };
        rig.warm_up(SHARDS).await;
        rig
    }

    async fn log_in(&self) -> Conn {
        let login = LoginInfo {
            host: "127.0.0.1",
            port: self.proxy.port,
            user: "app",
            password: "pw",
        };
        self.ledger.log_in(login).await
    }

    /// Connects a new client and commits `transfers` transfers with it.
    async fn warm_up(&mut self, transfers: usize) {
        let mut c = self.log_in().await;
        for n in 0..transfers {
            self.ledger.retry_transfer(&mut c, n).await;
        }
        self.ledger.audit(&mut self.bed, "without a fault").await;
        self.client = Some(c);
    }

    /// Restarts the process that a fault has killed.
    async fn restart(&mut self, fault: Fault) {
        match fault {
            Fault::Message => {}
            Fault::Server => self.bed.start_dead_servers().await,
            Fault::Proxy => {
                let until = Instant::now() + TIMEOUT;
                while !self.proxy.has_exited() {
                    assert!(Instant::now() < until, "the proxy has not died");
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                self.proxy = tokio::task::block_in_place(|| self.bed.proxy_with(SETTINGS));
            }
        }
    }

    /// Leaves a branch on the second shard whose row was deleted without a lock check, which blocks its undo.
    /// Returns the transaction id.
    async fn block(&mut self, tx: u64) -> String {
        let gid = format!("{tx:012x}00000001{:012x}", 0);
        let key = self.bed.keys[1];
        let entries = format!("bank.entries_{}", self.ledger.mode);
        let all = [
            &format!("SET @shardwright_gid = X'{gid}'"),
            "BEGIN",
            &format!("INSERT INTO {entries} VALUES ({key}, 0, {tx})"),
            &format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{gid}')"),
            "SET @shardwright_gid = NULL, @shardwright_undoing = 1",
            &format!("DELETE FROM {entries} WHERE k = {key} AND tx = {tx}"),
            "SET @shardwright_undoing = NULL",
            "COMMIT",
        ];
        run(&mut self.bed.direct[1], &all).await;
        gid
    }

    /// Waits until the branch is blocked, then resolves it manually.
    async fn decide(&mut self, gid: &str) {
        let blocked = "SELECT COUNT(obstacle) FROM shardwright_sys.provisional";
        wait_for(&mut self.bed.direct[1], blocked, 1).await;
        let mut c = self.log_in().await;
        let until = Instant::now() + TIMEOUT;
        let undo = format!("RESOLVE TRANSACTION '{gid}' UNDO");
        loop {
            // Until the proxy has reconnected to a restarted server, it reports that the branch is still in
            // doubt.
            let result = c.query_drop(&undo).await;
            if in_doubt_branches(&mut self.bed.direct[1], "TRUE")
                .await
                .is_empty()
            {
                return;
            }
            assert!(Instant::now() < until, "{result:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Arms the fault rules of a step and returns the number of faults.
    fn arm(&self, step: &Step, fault: Fault) -> usize {
        let rule = |fault: Fault, moment, text, after| FaultRule {
            text,
            after,
            action: fault.action(moment, self.proxy.pid()),
        };
        let at_step = rule(fault, step.moment, step.text, step.after);
        let (setup, count) = match (step.setup, fault) {
            (Setup::Lost(moment, text), _) => (Some(rule(Fault::Message, moment, text, 0)), 1),
            // Decisions are purged only every two seconds, on all shards at once.
            (Setup::Age, Fault::Message) => (None, SHARDS),
            _ => (None, 1),
        };
        let faults = setup.into_iter().chain(vec![at_step; count]);
        self.bed.faults.arm(faults);
        count
    }

    /// Runs one transaction and returns the faults that hit it; none if it did not reach the step.
    async fn attempt(&mut self, step: &Step, fault: Fault) -> Vec<Injection> {
        let tx = self.ledger.number();
        let count = self.arm(step, fault);
        let ledger = self.ledger.clone();
        let mut c = self.client.take().unwrap();
        let blocked = match step.setup {
            Setup::Blocked => Some(self.block(tx).await),
            _ => None,
        };
        let transfers = blocked.is_none();
        let client = tokio::spawn(async move {
            if transfers {
                let _ = ledger.transfer(&mut c, tx, tx as usize % SHARDS).await;
            }
            c
        });
        self.bed.faults.fired(FIRE_TIMEOUT).await;
        let count = count.saturating_sub(self.bed.faults.disarm());
        let fired_at = Instant::now();
        if count > 0 {
            self.restart(fault).await;
        }
        self.client = Some(client.await.unwrap());
        if let Some(gid) = blocked {
            self.decide(&gid).await;
        }
        let what = format!("{}, {fault:?}, transfer {tx}", step.name);
        let outcome = if self.ledger.audit(&mut self.bed, &what).await.contains(&tx) {
            Outcome::Committed
        } else {
            Outcome::Absent
        };
        let resolved = fired_at.elapsed();
        if count == 0 || fault != Fault::Message {
            self.warm_up(1).await;
        }
        let injection = Injection {
            fault,
            outcome,
            resolved,
        };
        vec![injection; count]
    }

    async fn inject(&mut self, step: &Step, wanted: usize) -> Vec<Injection> {
        let mut done = Vec::new();
        let mut missed = 0;
        let mut n = 0;
        let lacks_outcome = |done: &[Injection]| {
            done.len() < INJECTIONS && done.iter().all(|i| i.outcome != step.outcome)
        };
        // The first two faults are a lost message and a killed proxy.
        while n < 2 || done.len() < wanted || lacks_outcome(&done) {
            let met = self.attempt(step, Fault::number(n)).await;
            (missed, n) = if met.is_empty() {
                (missed + 1, n)
            } else {
                (0, n + 1)
            };
            assert!(missed < ATTEMPTS, "{step:?} never fires");
            done.extend(met);
        }
        wait_for_purge(&mut self.bed).await;
        done
    }
}

fn print_row(step: &Step, done: &[Injection]) {
    let by = |fault| done.iter().filter(|i| i.fault == fault).count();
    let ended = |outcome| done.iter().filter(|i| i.outcome == outcome).count();
    let mut times: Vec<Duration> = done.iter().map(|i| i.resolved).collect();
    times.sort();
    let percentile = |p: usize| times[(times.len() * p).div_ceil(100) - 1].as_millis();
    println!(
        "| {:<28} | {:>10} | {:>8} | {:>7} | {:>7} | {:>9} | {:>6} | {:>6} | {:>6} |",
        step.name,
        done.len(),
        by(Fault::Message),
        by(Fault::Proxy),
        by(Fault::Server),
        ended(Outcome::Committed),
        ended(Outcome::Absent),
        percentile(50),
        percentile(99),
    );
}

async fn inject_at(name: &str, mode: &'static str, steps: &[Step]) -> Rig {
    let wanted = crate::harness::tier::count("SHARDWRIGHT_INJECTIONS", 2, 100);
    let mut rig = Rig::new(name, mode).await;
    println!(
        "| {:<28} | injections | messages | proxies | servers | committed | absent | p50 ms | p99 ms |",
        "step"
    );
    for step in steps {
        let done = rig.inject(step, wanted).await;
        print_row(step, &done);
        // Not all outcomes must match, since recovery may act first. If none does, the rule matches another
        // step.
        let is_expected = done.iter().any(|i| i.outcome == step.outcome);
        assert!(is_expected, "{step:?} never has the expected outcome");
    }
    println!(
        "No transaction is partial, acknowledged but lost, refused but applied, or applied twice."
    );
    rig
}

impl Rig {
    fn stop(self) {
        drop((self.client, self.proxy));
        self.bed.cluster.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_in_commit_without_xa() {
    let rig = inject_at("steps-commit", "compensating", &fault_points::COMMIT).await;
    rig.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_in_undo() {
    let rig = inject_at("steps-undo", "compensating", &fault_points::UNDO).await;
    rig.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_in_xa_commit() {
    inject_at("steps-xa", "xa", &fault_points::XA).await.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_in_decision_purge() {
    let mut rig = inject_at("steps-forgetting", "xa", &fault_points::PURGE).await;
    let decisions = "SELECT COUNT(*) FROM shardwright_sys.branch WHERE state = 'committed'";
    for shard in &mut rig.bed.direct {
        wait_for(shard, decisions, 0).await;
    }
    rig.stop();
}
