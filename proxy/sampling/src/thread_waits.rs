//! What each running thread of a server waits for.

use crate::literals::Literals;
use crate::locks::{ServerLocks, lock_of};
use crate::probe::WAITERS_MAX;
use peers::Peers;
use shard::account::AccountName;
use shard::commands::activity::ThreadActivity;
use shard::{ServerConn, ShardError};
use stats::activity::SessionWait;
use stats::evidence::ObservedWait;
use stats::formatting::shorten;
use stats::{Digest, DigestId};

/// Characters of a blocker's statement.
const STATEMENT_CHARS_MAX: usize = 200;
const LOCKING_WORDS: [&str; 6] = ["UPDATE", "INSERT", "DELETE", "REPLACE", "SHARE", "CALL"];

/// A running thread at one moment.
#[derive(Debug, Clone)]
pub struct ThreadWait {
    /// The server's thread id.
    pub thread: u64,
    /// The digest of the text that the server runs, which the proxy may have rewritten.
    pub digest: DigestId,
    /// What it waits for.
    pub wait: SessionWait,
    /// The server's thread state.
    pub state: String,
    /// The holder of the awaited lock; empty if unknown.
    pub blocker: String,
}

/// Describes the first blocker, without literals.
pub fn blocker_of(wait: ObservedWait) -> Option<String> {
    let client = wait.blockers.first()?;
    let doubt = if wait.is_certain { "" } else { "possibly " };
    // The many brief holders of a hot row are one finding.
    let is_brief = client.seconds == 0 && !client.user.is_empty();
    let who = if client.session.is_none() && AccountName::read(&client.user).is_some() {
        "a proxy's connection".to_string()
    } else if is_brief {
        client.user.clone()
    } else {
        client.to_string()
    };
    let text = shorten(
        &Literals::Hidden.display(&client.statement),
        STATEMENT_CHARS_MAX,
    );
    Some(match client.is_running {
        _ if text.is_empty() => format!("{doubt}{who}"),
        true => format!("{doubt}{who}, running {text}"),
        false => format!("{doubt}{who}, idle after {text}"),
    })
}

/// Classifies a thread. `locks` is `None` if the row lock waits could not be read.
fn wait_of(thread: &ThreadActivity, locks: Option<&ServerLocks>) -> SessionWait {
    let state = thread.state.to_ascii_lowercase();
    let text = thread.statement.to_ascii_uppercase();
    // The locks are read a moment later, when the thread may be in another statement.
    let may_lock = thread.seconds > 0 || LOCKING_WORDS.iter().any(|word| text.contains(word));
    match (lock_of(thread), locks) {
        (Some("global row lock"), _) => SessionWait::RowLock,
        (Some(_), _) => SessionWait::MetadataLock,
        _ if state.contains("commit") || state.contains("semi-sync") => SessionWait::Commit,
        (_, Some(locks)) if may_lock && locks.wait_of(thread.id).is_some() => SessionWait::RowLock,
        (_, Some(locks)) if may_lock && thread.seconds == 0 && locks.waits().next().is_some() => {
            SessionWait::NotSampled
        }
        (_, None) if may_lock => SessionWait::NotSampled,
        _ => SessionWait::Executing,
    }
}

/// Reads the waits of those `threads` that are running on the server at `address`.
pub async fn thread_waits(
    conn: &mut ServerConn,
    address: &str,
    threads: &[u64],
    peers: &Peers,
) -> Result<Vec<ThreadWait>, ShardError> {
    let mut running = conn.activity(threads).await?;
    running.retain(|thread| thread.is_running);
    let has_waits = running.iter().any(|thread| lock_of(thread).is_some());
    let mut locks = Some(ServerLocks::default());
    if has_waits || !running.is_empty() && conn.has_row_lock_waits().await? {
        locks = ServerLocks::read(conn, address, peers, Literals::Hidden, WAITERS_MAX).await?;
    }
    let describe = |thread: ThreadActivity| {
        let wait = wait_of(&thread, locks.as_ref());
        let is_blocked = matches!(wait, SessionWait::RowLock | SessionWait::MetadataLock);
        let locks = locks.as_ref().filter(|_| is_blocked);
        let blocker = locks.and_then(|locks| blocker_of(locks.wait_of(thread.id)?));
        ThreadWait {
            thread: thread.id,
            digest: Digest::new(
                &thread.database,
                Literals::Hidden.display(&thread.statement),
            )
            .id,
            wait,
            state: thread.state,
            blocker: blocker.unwrap_or_default(),
        }
    };
    Ok(running.into_iter().map(describe).collect())
}
