//! Names the cause of a slow statement from its measured times and its samples.
//!
//! A cause must account for at least half of the time. Causes that timing alone cannot tell from a lock wait
//! or a scan need a sample. If no rule applies, the cause is unknown.

use crate::cause::{Diagnosis, SlowCause};
use crate::evidence::{Evidence, ObservedExecution};
use crate::formatting::{bytes, count, duration, row_count};
use crate::slow_statement::SlowStatement;
use errors::number::ER_LOCK_WAIT_TIMEOUT;

#[cfg(test)]
mod tests;

/// A shard is slow if it takes this many times as long as the next slowest.
const SLOW_SHARD_FACTOR: u64 = 3;
/// Size from which a transfer is large.
const TRANSFER_BYTES_MIN: u64 = 1 << 20;
/// A statement that moves less per second spends its time on something else.
const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 2 << 20;
/// An index helps if the statement returns or changes at most one in this many of the scanned rows.
const SELECTIVE_ONE_IN: u64 = 5;
/// The kinds of plan in which all shards do the same work.
const UNIFORM_PLANS: [&str; 7] = [
    "scatter",
    "merge",
    "fold",
    "partial aggregation",
    "write",
    "replicate",
    "insert",
];

/// Returns the cause of a slow statement, or `None` if the evidence does not show one.
pub fn diagnose(statement: &SlowStatement) -> Option<Diagnosis> {
    let rules = [
        pool_exhaustion,
        lock_wait,
        unresponsive_shard,
        missing_index,
        large_transfer,
        slow_shard,
        missing_sharding_key,
    ];
    rules.iter().find_map(|rule| rule(statement))
}

fn found(cause: SlowCause, finding: String, advice: impl Into<String>) -> Diagnosis {
    Diagnosis {
        cause,
        finding,
        advice: advice.into(),
        statements: Vec::new(),
    }
}

fn dominates(s: &SlowStatement, us: u64) -> bool {
    us > 0 && us >= s.total_us / 2
}

fn has_uniform_plan(s: &SlowStatement) -> bool {
    let kind = s.plan.iter().find(|(item, _)| item == "kind");
    kind.is_some_and(|(_, kind)| UNIFORM_PLANS.contains(&kind.as_str()))
}

/// The sampled execution, if the statement spent most of its time executing on servers.
fn execution(s: &SlowStatement) -> Option<&ObservedExecution> {
    let executes = |e: &&Evidence| dominates(s, e.executing_us.min(s.shards_us()));
    s.evidence.as_ref().filter(executes)?.execution.as_ref()
}

fn pool_exhaustion(statement: &SlowStatement) -> Option<Diagnosis> {
    dominates(statement, statement.pool_wait_us).then(|| {
        let waited = duration(statement.pool_wait_us);
        let total = duration(statement.total_us);
        found(
            SlowCause::PoolExhaustion,
            format!("All pooled connections were in use: it waited {waited} of {total} for one."),
            "Look for long transactions among the running sessions. If there are none, raise \
             max_connections on the shards, or pool.connections_per_shard if it is set.",
        )
    })
}

fn lock_wait(statement: &SlowStatement) -> Option<Diagnosis> {
    let mut advice = "Shorten the transaction that holds the lock, or kill its session.";
    let timed_out = statement.error == Some(ER_LOCK_WAIT_TIMEOUT);
    let wait = statement.evidence.as_ref().and_then(|e| e.wait.as_ref());
    let Some((wait, us)) = wait.zip(
        statement
            .lock_us()
            .filter(|us| timed_out || dominates(statement, *us)),
    ) else {
        let finding = "It failed with a lock wait timeout.".to_string();
        return timed_out.then(|| found(SlowCause::LockWait, finding, advice));
    };
    let waited = duration(us);
    let lock = &wait.lock;
    let shard = &wait.shard;
    let mut finding = format!("It waited about {waited} for a {lock} on {shard}");
    let mut statements = Vec::new();
    match &wait.blockers[..] {
        [] => {
            finding += ". The server does not name the holder.";
            advice = "Look at Locks during the wait. The holder may be a client that bypasses the proxies, \
                      such as a backup: see Instances.";
        }
        [one, ..] if wait.is_certain => {
            let state = if one.is_running { "running" } else { "idle" };
            finding += &format!(", blocked by {one}, which was {state}.");
            if !one.statement.is_empty() {
                finding += " The blocker's last statement:";
                statements.push(one.statement.clone());
            }
        }
        all => {
            let names = Vec::from_iter(all.iter().map(|client| client.to_string()));
            finding += &format!(". Possible holders: {}.", names.join(", "));
        }
    }
    Some(Diagnosis {
        statements,
        ..found(SlowCause::LockWait, finding, advice)
    })
}

fn shard_advice(shard: &str) -> String {
    format!("Check the load, disk and network of {shard}, and whether it holds more of the rows.")
}

fn unresponsive_shard(statement: &SlowStatement) -> Option<Diagnosis> {
    let e = statement.evidence.as_ref()?;
    // A statement that failed may not list its shards.
    let is_used = |shard: &&String| {
        statement.shards.is_empty() && statement.error.is_some() || statement.shards.contains(shard)
    };
    let shard = e.unresponsive.as_ref().filter(is_used)?;
    dominates(statement, e.unresponsive_us).then(|| {
        let finding = format!("Shard {shard} did not respond even to a trivial query.");
        found(SlowCause::SlowShard, finding, shard_advice(shard))
    })
}

fn missing_index(statement: &SlowStatement) -> Option<Diagnosis> {
    let execution = execution(statement)?;
    let used =
        (statement.rows_sent + statement.rows_changed) / statement.shards.len().max(1) as u64;
    let indexes = execution.missing_indexes.iter();
    let indexes = Vec::from_iter(indexes.filter(|i| used <= i.rows / SELECTIVE_ONE_IN));
    let first = indexes.first()?;
    let shard = &execution.shard;
    let finding = format!(
        "Shard {shard} scanned about {} rows of {}, because no index matches the conditions.",
        count(first.rows),
        first.table
    );
    Some(Diagnosis {
        statements: indexes.iter().map(|index| index.create.clone()).collect(),
        ..found(
            SlowCause::MissingIndex,
            finding,
            "Create the index through a proxy.",
        )
    })
}

fn large_transfer(statement: &SlowStatement) -> Option<Diagnosis> {
    let per_second = statement.bytes.saturating_mul(1_000_000) / statement.total_us.max(1);
    let is_merging = dominates(statement, statement.merge_us);
    let explains_time = is_merging || per_second >= TRANSFER_BYTES_PER_SECOND_MIN;
    let is_large = statement.bytes >= TRANSFER_BYTES_MIN && explains_time;
    (is_large && statement.shards.len() > 1 && !dominates(statement, statement.client_us)).then(|| {
        let size = bytes(statement.bytes);
        let shards = statement.shards.len();
        let rows = row_count(statement.rows_sent);
        found(
            SlowCause::LargeTransfer,
            format!("It read {size} from {shards} shards to return {rows}."),
            "Select fewer columns and rows, page by key instead of OFFSET, or let the shards do the work: \
             join on the sharding key, or make small tables reference tables.",
        )
    })
}

fn slow_shard(statement: &SlowStatement) -> Option<Diagnosis> {
    let slowest = statement.waits.first()?;
    let next = statement.waits.iter().find(|t| t.shard != slowest.shard)?;
    let is_comparable = !slowest.step.is_empty() || has_uniform_plan(statement);
    let stands_out = slowest.waited_us >= next.waited_us.saturating_mul(SLOW_SHARD_FACTOR);
    // A lock wait looks the same, but a plain read has none.
    let is_plain_read = statement
        .plan
        .iter()
        .any(|(item, value)| item == "access" && value == "read");
    if !is_plain_read || statement.evidence.is_some() {
        // The time of a scan says more about the plan than about the shard.
        execution(statement).filter(|e| !e.plan.iter().any(|row| row.is_large_scan()))?;
    }
    (is_comparable && stands_out && dominates(statement, slowest.waited_us)).then(|| {
        let slow = duration(slowest.waited_us);
        let others = duration(next.waited_us);
        let finding = format!("Shard {slowest} took {slow}, and no other more than {others}.");
        found(SlowCause::SlowShard, finding, shard_advice(&slowest.shard))
    })
}

fn missing_sharding_key(statement: &SlowStatement) -> Option<Diagnosis> {
    let (table, key) = execution(statement)?.unused_key.as_ref()?;
    let shards = statement.shards.len();
    (shards > 1 && has_uniform_plan(statement)).then(|| {
        found(
            SlowCause::MissingShardingKey,
            format!("It ran on {shards} shards, because it does not filter {table} by {key}."),
            format!("Add a condition on {key}, or shard the table by the column that is searched."),
        )
    })
}
