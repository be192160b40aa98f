//! Faults at every step of `table.rs`, many in the life of a server: a message is lost, the proxy dies, or
//! the server. One proxy alone is at work, so that the one that dies is the one that has come to the step;
//! the next one finds what it has left. `--show-output` prints what became of them, and the time from the
//! fault until the shards agree: with short settings of recovery, and with the start of what has died.

mod table;

use super::bed::{Bed, waiting};
use super::ledger::{Ledger, PATIENCE, tidied_up};
use super::{Act, Trap, comes_to};
use crate::configured::Configured;
use crate::objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};
use table::{Lead, Moment, Outcome, Step};

/// Injections at a step within which its expected outcome must occur; recovery may come first in some.
const INJECTIONS: usize = 20;
const SETTINGS: &str = "recovery_interval_ms = 50\nrecovery_patience_ms = 150\ndecisions_kept_s = 2\n\
    [pool]\nhealth_interval_ms = 500\nhealth_retry_ms = 50\n";
/// Recovery has so little patience that it can abort a slow COMMIT short of the step. Then, after this time,
/// another transaction is tried.
const TO_SPRING: Duration = Duration::from_secs(4);
const ATTEMPTS: u32 = 8;
const SHARDS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Message,
    Proxy,
    Server,
}

impl Fault {
    /// A start takes much longer than a transaction, so the first twenty have few deaths.
    fn number(n: usize) -> Fault {
        match (n < INJECTIONS, n % 20) {
            (_, 1 | 13) | (false, 0 | 6 | 16) => Fault::Proxy,
            (false, 10) => Fault::Server,
            _ => Fault::Message,
        }
    }

    fn act(self, moment: Moment, proxy: i32) -> Act {
        match (self, moment) {
            (Fault::Message, Moment::Before) => Act::LoseRequest,
            (Fault::Message, Moment::After) => Act::LoseAnswer,
            (Fault::Proxy, Moment::Before) => Act::KillBefore(proxy),
            (Fault::Proxy, Moment::After) => Act::KillAfter(proxy),
            (Fault::Server, Moment::Before) => Act::KillServerBefore,
            (Fault::Server, Moment::After) => Act::KillServerAfter,
        }
    }
}

/// One fault: what became of its transaction, and after how long that was so on every shard.
#[derive(Clone, Copy)]
struct Injection {
    fault: Fault,
    outcome: Outcome,
    resolved: Duration,
}

struct Rig {
    bed: Bed,
    ledger: Ledger,
    proxy: Configured,
    /// Away while it runs a transfer.
    client: Option<Conn>,
}

/// The quickstart's proxy would recover too, but not without its own account.
async fn lock_out_first_proxy(bed: &mut Bed) {
    for c in &mut bed.behind {
        let own = "SELECT User FROM mysql.user WHERE User REGEXP '^shardwright_[0-9]+$'";
        let own: String = c.query_first(own).await.unwrap().unwrap();
        let lock = format!("ALTER USER {own}@'%' ACCOUNT LOCK");
        run(c, &[&lock, &format!("KILL USER {own}")]).await;
    }
}

impl Rig {
    async fn new(name: &str, mode: &'static str) -> Rig {
        // Processes die here, not machines: what the system has is not lost.
        let no_sync = ["innodb-flush-log-at-trx-commit=2", "sync-binlog=0"];
        let no_sync = no_sync.map(|option| ["--shard-option", option]).concat();
        let mut bed = Bed::with(name, mode, SHARDS as u16, &no_sync).await;
        bed.traps.await_whole_answers();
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
        let door = ("127.0.0.1", self.proxy.port, "app", "pw");
        self.ledger.log_in(door).await
    }

    /// A new client, which gets so many transfers through.
    async fn warm_up(&mut self, transfers: usize) {
        let mut c = self.log_in().await;
        for n in 0..transfers {
            self.ledger.insist(&mut c, n).await;
        }
        self.ledger.audit(&mut self.bed, "without a fault").await;
        self.client = Some(c);
    }

    /// Starts again what a fault has killed.
    async fn replace(&mut self, fault: Fault) {
        match fault {
            Fault::Message => {}
            Fault::Server => self.bed.start_dead_servers().await,
            Fault::Proxy => {
                let until = Instant::now() + PATIENCE;
                while !self.proxy.has_ended() {
                    assert!(Instant::now() < until, "the proxy has not died");
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                self.proxy = tokio::task::block_in_place(|| self.bed.proxy_with(SETTINGS));
            }
        }
    }

    /// Leaves a branch on the second shard whose row somebody has deleted past the guard; its name.
    async fn block(&mut self, tx: u64) -> String {
        let (gid, key) = (format!("{tx:012x}00000001{:012x}", 0), self.bed.keys[1]);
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
        run(&mut self.bed.behind[1], &all).await;
        gid
    }

    /// The branch waits for a person, whose decision ends it.
    async fn decide(&mut self, gid: &str) {
        let blocked = "SELECT COUNT(obstacle) FROM shardwright_sys.provisional";
        comes_to(&mut self.bed.behind[1], blocked, 1).await;
        let (mut c, until) = (self.log_in().await, Instant::now() + PATIENCE);
        let undo = format!("RESOLVE TRANSACTION '{gid}' UNDO");
        loop {
            // Until the proxy has found a restarted server again, it says that the branch still waits.
            let said = c.query_drop(&undo).await;
            if waiting(&mut self.bed.behind[1], "TRUE").await.is_empty() {
                return;
            }
            assert!(Instant::now() < until, "{said:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Arms the traps of a step; how many faults they are.
    fn arm(&self, step: &Step, fault: Fault) -> usize {
        let trap = |fault: Fault, moment, text, after| Trap {
            text,
            after,
            act: fault.act(moment, self.proxy.pid()),
        };
        let at_step = trap(fault, step.moment, step.text, step.after);
        let (lead, count) = match (step.lead, fault) {
            (Lead::Lost(moment, text), _) => (Some(trap(Fault::Message, moment, text, 0)), 1),
            // They are forgotten only every two seconds, on one shard after the other.
            (Lead::Age, Fault::Message) => (None, SHARDS),
            _ => (None, 1),
        };
        let traps = lead.into_iter().chain(vec![at_step; count]);
        self.bed.traps.arm(traps);
        count
    }

    /// One transaction, and the faults that have met it: none if it has not come to the step.
    async fn attempt(&mut self, step: &Step, fault: Fault) -> Vec<Injection> {
        let (tx, count) = (self.ledger.number(), self.arm(step, fault));
        let (ledger, mut c) = (self.ledger.clone(), self.client.take().unwrap());
        let blocked = match step.lead {
            Lead::Blocked => Some(self.block(tx).await),
            _ => None,
        };
        let transfers = blocked.is_none();
        let client = tokio::spawn(async move {
            if transfers {
                let _ = ledger.transfer(&mut c, tx, tx as usize % SHARDS).await;
            }
            c
        });
        self.bed.traps.sprung(TO_SPRING).await;
        let (count, sprang) = (
            count.saturating_sub(self.bed.traps.disarm()),
            Instant::now(),
        );
        if count > 0 {
            self.replace(fault).await;
        }
        self.client = Some(client.await.unwrap());
        if let Some(gid) = blocked {
            self.decide(&gid).await;
        }
        let what = format!("{}, {fault:?}, transfer {tx}", step.name);
        let outcome = match self.ledger.audit(&mut self.bed, &what).await.contains(&tx) {
            true => Outcome::Committed,
            false => Outcome::Absent,
        };
        let resolved = sprang.elapsed();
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
        let (mut done, mut missed, mut n) = (Vec::new(), 0, 0);
        let lacks_outcome = |done: &[Injection]| {
            done.len() < INJECTIONS && done.iter().all(|i| i.outcome != step.outcome)
        };
        // The first two are a lost message and a killed proxy.
        while n < 2 || done.len() < wanted || lacks_outcome(&done) {
            let met = self.attempt(step, Fault::number(n)).await;
            (missed, n) = if met.is_empty() {
                (missed + 1, n)
            } else {
                (0, n + 1)
            };
            assert!(missed < ATTEMPTS, "{step:?} does not spring");
            done.extend(met);
        }
        tidied_up(&mut self.bed).await;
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
    let wanted = crate::tier::count("SHARDWRIGHT_INJECTIONS", 2, 100);
    let mut rig = Rig::new(name, mode).await;
    println!(
        "| {:<28} | injections | messages | proxies | servers | committed | absent | p50 ms | p99 ms |",
        "step"
    );
    for step in steps {
        let done = rig.inject(step, wanted).await;
        print_row(step, &done);
        // Not all: recovery may have come first. None would mean that the trap is at another step.
        let is_as_due = done.iter().any(|i| i.outcome == step.outcome);
        assert!(is_as_due, "{step:?} never ends so");
    }
    println!("None is there in part, acknowledged and lost, refused and there, or done twice.");
    rig
}

impl Rig {
    fn stop(self) {
        drop((self.client, self.proxy));
        self.bed.cluster.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_a_commit_without_xa() {
    let rig = inject_at("steps-commit", "compensating", &table::COMMIT).await;
    rig.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_an_undo() {
    let rig = inject_at("steps-undo", "compensating", &table::UNDO).await;
    rig.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_a_commit_with_xa() {
    inject_at("steps-xa", "xa", &table::XA).await.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_forgetting_decisions() {
    let mut rig = inject_at("steps-forgetting", "xa", &table::FORGETTING).await;
    let kept = "SELECT COUNT(*) FROM shardwright_sys.branch WHERE state = 'committed'";
    for shard in &mut rig.bed.behind {
        comes_to(shard, kept, 0).await;
    }
    rig.stop();
}
