//! Lists the threads of a server, and finds what its replication applier waits for.

use admin_types::instance_status::ServerClient;
use sampling::Literals;
use shard::{ServerConn, ShardError};
use stats::evidence::LockClient;
use std::cmp::Reverse;

/// Lock holders that are named.
const HOLDERS_MAX: usize = 3;
/// The user of replication threads.
const SYSTEM_USER: &str = "system user";
/// The management account polls, so a connection that stays in one state for this long may be a person's.
const POLLING_S: u64 = 5;

/// `trx_started` is in the system's time zone.
const TRANSACTIONS: &str = "SELECT trx_mysql_thread_id, trx_state, trx_query, \
    TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(NOW(), @@time_zone, 'SYSTEM')) \
    FROM information_schema.INNODB_TRX ORDER BY trx_started LIMIT 1000";
/// The threads that hold a metadata lock of another type on an object for which an applier waits.
const METADATA_HOLDERS: &str = "SELECT t.PROCESSLIST_ID FROM performance_schema.metadata_locks w \
    JOIN performance_schema.metadata_locks h ON h.LOCK_STATUS = 'GRANTED' AND h.LOCK_TYPE <> w.LOCK_TYPE \
    AND (h.OBJECT_TYPE, h.OBJECT_SCHEMA, h.OBJECT_NAME) <=> (w.OBJECT_TYPE, w.OBJECT_SCHEMA, w.OBJECT_NAME) \
    AND (h.LOCK_TYPE, w.LOCK_TYPE) <> ('SHARED_READ', 'SHARED_WRITE') \
    JOIN performance_schema.threads t ON t.THREAD_ID = h.OWNER_THREAD_ID \
    JOIN performance_schema.threads a ON a.THREAD_ID = w.OWNER_THREAD_ID \
    WHERE w.LOCK_STATUS = 'PENDING' AND a.NAME RLIKE 'replica|slave' LIMIT 100";

/// Lists the threads: those with the oldest transactions first, then running ones.
pub(crate) async fn list(
    conn: &mut ServerConn,
    manager: &str,
) -> Result<Vec<ServerClient>, ShardError> {
    let transactions = conn.rows_of(TRANSACTIONS).await?;
    // information_schema.PROCESSLIST would hang on a full disk.
    let rows = conn.rows_of("SHOW PROCESSLIST").await?;
    let thread = |row: &Vec<String>| {
        let [id, user, host, database, command, seconds, state, statement] =
            row.first_chunk::<8>()?;
        let seconds: u64 = seconds.parse().unwrap_or(0);
        let is_polling = database.is_empty() && (command == "Sleep" || seconds < POLLING_S);
        let is_own = user == manager && (is_polling || database.starts_with("shardwright_"));
        let mut thread = ServerClient {
            client: LockClient {
                thread: id.parse().ok()?,
                user: user.clone(),
                host: host.clone(),
                statement: Literals::Hidden.display(statement),
                is_running: command != "Sleep",
                seconds,
                ..LockClient::default()
            },
            is_direct: !is_own && user != SYSTEM_USER && !user.starts_with("shardwright_"),
            state: state.clone(),
            transaction_s: None,
        };
        let transaction = transactions.iter().find(|row| row.first() == Some(id));
        if let Some([_, state, longer, age_s]) = transaction.map(Vec::as_slice) {
            thread.transaction_s = age_s.parse().ok();
            if longer.len() > statement.len() {
                thread.client.statement = Literals::Hidden.display(longer);
            }
            if state == "LOCK WAIT" {
                thread.state = "Waiting for row lock".to_string();
            }
        }
        (command != "Daemon" && !command.starts_with("Binlog Dump")).then_some(thread)
    };
    let mut threads = Vec::from_iter(rows.iter().filter_map(thread));
    threads.sort_by_key(|t| Reverse((t.transaction_s, t.client.is_running, t.client.seconds)));
    Ok(threads)
}

fn awaited_lock(thread: &ServerClient) -> Option<&str> {
    match thread.state.strip_prefix("Waiting for ")? {
        "backup lock" => Some("global read lock or backup lock"),
        lock => lock.ends_with(" lock").then_some(lock),
    }
}

/// Describes what the applier waits for or applies; `None` if it is idle.
pub(crate) async fn applier(conn: &mut ServerConn, threads: &[ServerClient]) -> Option<String> {
    let mut appliers = threads.iter().filter(|t| t.client.user == SYSTEM_USER);
    let Some((waiter, lock)) = appliers.clone().find_map(|t| Some((t, awaited_lock(t)?))) else {
        let busy = appliers.find(|t| t.transaction_s.is_some())?;
        return Some(format!("is busy: {} {}", busy.state, busy.client.statement));
    };
    // Without an answer, the candidates are still worth reporting.
    let mut named: Vec<u64> = Vec::new();
    if lock == "row lock" {
        // InnoDB refreshes its list of transactions once nobody has read it for 0.1 s.
        tokio::time::sleep(std::time::Duration::from_millis(110)).await;
        let mut waits = conn.lock_waits().await.ok().flatten().unwrap_or_default();
        waits.retain(|wait| wait.thread_id == waiter.client.thread);
        for wait in &waits {
            let only = wait.one_of.iter().filter(|_| wait.one_of.len() == 1);
            named.extend(wait.all_of.iter().chain(only).map(|b| b.thread_id));
        }
    } else if let Ok(rows) = conn.rows_of(METADATA_HOLDERS).await {
        named.extend(rows.concat().iter().flat_map(|id| id.parse::<u64>()));
    }
    let mut holders = Vec::from_iter(threads.iter().filter(|t| awaited_lock(t).is_none()));
    holders.retain(|t| match named[..] {
        [] if t.client.user == SYSTEM_USER => false,
        [] if t.client.user.starts_with("shardwright_") => t.transaction_s > Some(0),
        [] => t.is_direct || t.client.seconds >= POLLING_S,
        _ => named.contains(&t.client.thread),
    });
    let holders = Vec::from_iter(holders.into_iter().take(HOLDERS_MAX).map(|t| t.describe()));
    let holder = match holders.len() {
        0 => "whose holder is unknown".to_string(),
        _ if named.is_empty() => format!("probably held by {}", holders.join(", or by ")),
        _ => format!("held by {}", holders.join(", and by ")),
    };
    Some(format!("waits for a {lock}, {holder}"))
}
