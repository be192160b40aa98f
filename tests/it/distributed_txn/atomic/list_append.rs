//! List-append workload: clients append to and read lists on several shards while proxies are killed, and the
//! history must be serializable. Without XA this holds only after removing values that were never committed,
//! since other transactions may have read them and appended after them.

use super::commit_faults::after;
use super::history_checker::{End, Lists, Op, Txn, anomalies};
use super::testbed::log_in;
use super::{FaultRule, Testbed, edn, rounds};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::collections::BTreeSet;

const CLIENTS: u64 = 5;
const LISTS: u32 = 8;
const TXNS: u64 = 40;

/// A seeded pseudo-random number generator (xorshift).
pub struct Xorshift(u64);

impl Xorshift {
    pub fn new(seed: u64) -> Xorshift {
        Xorshift(seed * 7_919 + 1)
    }

    pub fn below(&mut self, n: u64) -> u64 {
        for shift in [13, 7, 17] {
            match shift {
                7 => self.0 ^= self.0 >> shift,
                _ => self.0 ^= self.0 << shift,
            }
        }
        self.0 % n
    }
}

fn list(text: &str) -> Vec<u64> {
    let values = text.split(',').filter(|v| !v.is_empty());
    values.map(|v| v.parse().unwrap()).collect()
}

/// Runs the operations of a transaction, without the COMMIT.
async fn run_ops(
    c: &mut Conn,
    wanted: &[(u32, Option<u64>)],
    ops: &mut Vec<Op>,
) -> Result<(), Error> {
    c.query_drop("BEGIN").await?;
    for (k, append) in wanted {
        match append {
            Some(v) => {
                let sql = format!("UPDATE lists SET v = CONCAT(v, '{v},') WHERE k = {k}");
                ops.push(Op::Append(*k, *v));
                c.query_drop(sql).await?;
            }
            None => {
                let sql = format!("SELECT v FROM lists WHERE k = {k}");
                let text: Option<String> = c.query_first(sql).await?;
                ops.push(Op::Read(*k, list(&text.unwrap())));
            }
        }
    }
    Ok(())
}

/// Runs `TXNS` transactions, or fewer if the proxy dies, and returns their history.
async fn client(port: u16, number: u64) -> Vec<Txn> {
    let mut rng = Xorshift::new(number);
    let mut history = Vec::new();
    let Some(mut c) = log_in(port).await else {
        return history;
    };
    let level = "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE";
    for sql in [level, "SET innodb_lock_wait_timeout = 2"] {
        if c.query_drop(sql).await.is_err() {
            return history;
        }
    }
    for n in 0..TXNS {
        let mut wanted = Vec::new();
        for i in 0..=rng.below(4) {
            let k = rng.below(u64::from(LISTS)) as u32;
            let value = number * 10_000 + n * 10 + i;
            wanted.push((k, (rng.below(2) == 0).then_some(value)));
        }
        let mut ops = Vec::new();
        let done = match run_ops(&mut c, &wanted, &mut ops).await {
            Ok(()) => c.query_drop("COMMIT").await.map_err(|e| (e, true)),
            Err(e) => Err((e, false)),
        };
        let is_lost = matches!(&done, Err((e, _)) if !matches!(e, Error::Server(_)));
        let end = End::of(done);
        history.push(Txn { ops, end });
        if is_lost || end != End::Committed && c.query_drop("ROLLBACK").await.is_err() {
            break;
        }
    }
    history
}

/// Removes the values of uncommitted transactions from all reads. Returns the number of reads affected.
fn without_aborted(history: &mut [Txn], lists: &Lists) -> usize {
    let unacknowledged = history.iter().filter(|t| t.end != End::Committed);
    let aborted = unacknowledged
        .flat_map(|t| &t.ops)
        .filter_map(|op| match op {
            Op::Append(k, v) if !lists[k].contains(v) => Some(*v),
            _ => None,
        });
    let aborted: BTreeSet<u64> = aborted.collect();
    let mut reads = 0;
    for op in history.iter_mut().flat_map(|t| &mut t.ops) {
        if let Op::Read(_, seen) = op {
            reads += usize::from(seen.iter().any(|v| aborted.contains(v)));
            seen.retain(|v| !aborted.contains(v));
        }
    }
    reads
}

async fn append(mut bed: Testbed) {
    let rows: Vec<String> = (0..LISTS).map(|k| format!("({k}, '')")).collect();
    let table = "CREATE TABLE lists (k INT PRIMARY KEY, v LONGTEXT NOT NULL) SHARD BY HASH (k)";
    let fill = format!("INSERT INTO lists VALUES {}", rows.join(", "));
    bed.set_up(&[table.to_string(), fill]).await;
    let survivor = bed.proxy();
    let mut history = Vec::new();
    for round in 0..rounds().max(2) {
        let victim = bed.proxy();
        let action = Testbed::fault([1, 0, 3, 2][round as usize % 4], &victim);
        let text = bed.steps()[round as usize % 3];
        let after = after(text, round % 2);
        let clients = (0..CLIENTS).map(|n| {
            let port = if n % 2 == 0 {
                victim.port
            } else {
                survivor.port
            };
            client(port, u64::from(round) * CLIENTS + n + 1)
        });
        history.extend(
            bed.run(
                FaultRule {
                    text,
                    after,
                    action,
                },
                clients,
            )
            .await
            .concat(),
        );
    }
    let rows = bed.rows("lists").await;
    let lists: Lists = rows.into_iter().map(|(k, v)| (k, list(&v))).collect();
    let committed = history.iter().filter(|t| t.end == End::Committed).count();
    assert!(committed > 20, "{committed} of {}", history.len());
    let raw_history = edn::text(&history, &lists);
    if bed.mode == "compensating" {
        let reads = without_aborted(&mut history, &lists);
        println!("aborted reads (G1a): {reads}");
    }
    let found = anomalies(&history, &lists);
    let file = edn::export(
        &format!("appends-{}", bed.mode),
        &raw_history,
        !found.is_empty(),
    );
    assert!(found.is_empty(), "{}\nhistory: {file:?}", found.join("\n"));
    drop(survivor);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_is_serializable_while_proxies_die() {
    append(Testbed::new("appends", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_history_is_serializable_without_xa() {
    append(Testbed::new("appends-undone", "compensating").await).await;
}

#[test]
fn aborted_value_may_be_read_but_must_not_persist() {
    let found = |left: Vec<u64>| {
        let txn = |op, end| Txn { ops: vec![op], end };
        let mut history = [
            txn(Op::Append(1, 7), End::Aborted),
            txn(Op::Read(1, vec![7]), End::Committed),
            txn(Op::Append(1, 8), End::Committed),
        ];
        let lists = Lists::from([(1, left)]);
        without_aborted(&mut history, &lists);
        anomalies(&history, &lists).join("\n")
    };
    assert_eq!(found(vec![8]), "");
    assert_ne!(found(vec![7, 8]), "");
}
