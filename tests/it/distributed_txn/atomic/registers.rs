//! Register workload: clients overwrite one register per shard in a transaction and read single registers in
//! autocommit mode, while proxies are killed and messages are lost. Each register must be linearizable. Every
//! write records the value that it replaced, so the write order is known, and no operation may see an older
//! value than one that finished before it started.

use super::commit_faults::after;
use super::history_checker::End;
use super::testbed::log_in;
use super::{FaultRule, Testbed, rounds};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

const CLIENTS: u64 = 3;
const WRITES: u64 = 25;

/// A logical clock that orders the start and end of all clients' operations.
fn tick() -> u64 {
    static CLOCK: AtomicU64 = AtomicU64::new(0);
    CLOCK.fetch_add(1, Ordering::SeqCst)
}

/// An operation on one register.
#[derive(Debug, Clone, Copy)]
struct Access {
    key: u32,
    /// The value read or written.
    value: u64,
    /// For a write: the value that it replaced, and the outcome of its transaction.
    write: Option<(u64, End)>,
    began: u64,
    ended: u64,
}

async fn read(c: &mut Conn, key: u32, how: &str) -> Result<u64, Error> {
    let sql = format!("SELECT v FROM registers WHERE k = {key} {how}");
    Ok(c.query_first(sql).await?.unwrap())
}

/// Writes `value` to all keys and records the values replaced. An error comes with a flag that says whether
/// COMMIT returned it.
async fn write(
    c: &mut Conn,
    keys: &[u32],
    value: u64,
    replaced: &mut Vec<u64>,
) -> Result<(), (Error, bool)> {
    let mut statements = async || {
        c.query_drop("BEGIN").await?;
        for key in keys {
            replaced.push(read(c, *key, "FOR UPDATE").await?);
            c.query_drop(format!("UPDATE registers SET v = {value} WHERE k = {key}"))
                .await?;
        }
        Ok(())
    };
    statements().await.map_err(|e| (e, false))?;
    c.query_drop("COMMIT").await.map_err(|e| (e, true))
}

async fn client(port: u16, keys: Vec<u32>, number: u64) -> Vec<Access> {
    let mut history = Vec::new();
    let Some(mut c) = log_in(port).await else {
        return history;
    };
    for value in (1..=WRITES).map(|n| number * 1_000 + n) {
        let began = tick();
        let mut replaced = Vec::new();
        let end = End::of(write(&mut c, &keys, value, &mut replaced).await);
        let ended = tick();
        for (key, replaced) in keys.iter().copied().zip(replaced) {
            let write = Some((replaced, end));
            history.push(Access {
                key,
                value,
                write,
                began,
                ended,
            });
        }
        if end != End::Committed && c.query_drop("ROLLBACK").await.is_err() {
            break;
        }
        // Read the coordinator last: only the participants can lag.
        for key in keys.iter().rev().copied() {
            let began = tick();
            if let Ok(value) = read(&mut c, key, "").await {
                let write = None;
                let ended = tick();
                history.push(Access {
                    key,
                    value,
                    write,
                    began,
                    ended,
                });
            }
        }
    }
    history
}

/// Describes the violations in the history of one register that started at 0. Without XA, reads of aborted
/// values are allowed.
fn violations(history: &[Access], last: u64, is_xa: bool) -> Vec<String> {
    let writes = history.iter().filter_map(|a| Some((a.value, a.write?)));
    let writes: BTreeMap<u64, (u64, End)> = writes.collect();
    let mut order = vec![last];
    while let Some((replaced, _)) = writes
        .get(&order[0])
        .filter(|_| order.len() <= writes.len())
    {
        order.insert(0, *replaced);
    }
    if order[0] != 0 {
        return vec![format!("values do not follow from the first: {order:?}")];
    }
    let mut found = Vec::new();
    let mut placed = Vec::new();
    for access in history {
        let position = order.iter().position(|v| *v == access.value);
        let what = match (access.write.map(|(_, end)| end), position) {
            (Some(End::Committed) | None, Some(position)) => {
                placed.push((position, access));
                continue;
            }
            (Some(End::Committed), None) => "acknowledged and lost",
            (Some(End::Aborted), Some(_)) => "refused but applied",
            (None, None) if is_xa || !writes.contains_key(&access.value) => "aborted read",
            _ => continue,
        };
        found.push(format!("{what}: {access:?}"));
    }
    for (position, later) in &placed {
        let is_ahead = |(p, earlier): &&(usize, &Access)| {
            earlier.ended < later.began && (p > position || p == position && later.write.is_some())
        };
        if let Some((_, earlier)) = placed.iter().find(is_ahead) {
            found.push(format!("stale: {later:?} after {earlier:?}"));
        }
    }
    found
}

async fn replace_and_read(mut bed: Testbed) {
    let keys = bed.keys.clone();
    let rows: Vec<String> = keys.iter().map(|k| format!("({k}, 0)")).collect();
    let table = "CREATE TABLE registers (k INT PRIMARY KEY, v BIGINT NOT NULL) SHARD BY HASH (k)";
    let fill = format!("INSERT INTO registers VALUES {}", rows.join(", "));
    bed.set_up(&[table.to_string(), fill]).await;
    let survivor = bed.proxy();
    let mut victim = bed.proxy();
    let mut history = Vec::new();
    let mut number = 0;
    for round in 0..rounds() {
        for (step, text) in (0..).zip(bed.steps()) {
            // Two rounds cover every fault at every step.
            for which in (0..4).filter(|which| (which + step + round) % 2 == 0) {
                let action = Testbed::fault(which, &victim);
                let after = after(text, round).min(10);
                let ports = [victim.port, survivor.port];
                let clients = (number..number + CLIENTS)
                    .map(|n| client(ports[n as usize % 2], keys.clone(), n));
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
                number += CLIENTS;
                if which < 2 {
                    victim = bed.proxy();
                }
            }
        }
    }
    for (key, last) in bed.rows("registers").await {
        let of_key: Vec<Access> = history.iter().copied().filter(|a| a.key == key).collect();
        assert!(of_key.len() > 100, "{}", of_key.len());
        let found = violations(&of_key, last.parse().unwrap(), bed.mode == "xa");
        assert!(found.is_empty(), "{}", found.join("\n"));
    }
    drop((survivor, victim));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registers_are_linearizable() {
    replace_and_read(Testbed::new("registers", "xa").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registers_are_linearizable_but_for_aborted_values_without_xa() {
    replace_and_read(Testbed::new("registers-undone", "compensating").await).await;
}

#[test]
fn injected_violations_are_detected() {
    // A write of 1 over 0, followed by a read.
    let found = |end, read, last, is_xa| {
        let access = |value, write, began| Access {
            key: 1,
            value,
            write,
            began,
            ended: began + 1,
        };
        violations(
            &[access(1, Some((0, end)), 0), access(read, None, 2)],
            last,
            is_xa,
        )
        .join("\n")
    };
    assert_eq!(found(End::Committed, 1, 1, true), "");
    assert_eq!(found(End::Unknown, 0, 1, true), "");
    assert_eq!(found(End::Aborted, 1, 0, false), "");
    assert!(found(End::Committed, 0, 1, true).contains("stale"));
    assert!(found(End::Committed, 0, 0, true).contains("acknowledged and lost"));
    assert!(found(End::Aborted, 1, 0, true).contains("aborted read"));
    assert!(found(End::Aborted, 1, 1, false).contains("refused but applied"));
    assert!(found(End::Committed, 1, 9, true).contains("do not follow"));
}
