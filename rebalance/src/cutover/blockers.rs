//! Finds the open transactions that block a cutover because they have used the job's tables, and kills those
//! that exceed the time limit.

use crate::ReshardError;
use catalog::JobId;
use peers::Peers;
use peers::call::{KillOutcome, KillRequest, SessionScope, SessionsRequest};
use std::time::Duration;

/// Younger transactions are not reported: they are likely to end soon.
const REPORT_AGE_MIN: Duration = Duration::from_secs(1);

/// A session whose transaction blocks the cutover.
struct Blocker {
    proxy: String,
    id: u32,
    user: String,
    since: Duration,
}

/// Lists the sessions whose transactions have used the job's tables for `at_least`, oldest first.
async fn find_blockers(peers: &Peers, job: JobId, at_least: Duration) -> Vec<Blocker> {
    let visible_to = SessionScope::All;
    let asked = peers.call_all(SessionsRequest { visible_to }).await;
    let mut found = Vec::new();
    for heard in asked.per_proxy {
        for session in heard.result.into_iter().flatten() {
            let kept = session.blocks.filter(|k| k.job == job.0);
            let since = kept.map(|k| Duration::from_millis(k.for_ms));
            if let Some(since) = since.filter(|s| *s >= at_least) {
                found.push(Blocker {
                    proxy: heard.proxy.name.clone(),
                    id: session.id,
                    user: session.user,
                    since,
                });
            }
        }
    }
    found.sort_by_key(|k| std::cmp::Reverse(k.since));
    found
}

/// Kills the connections that have blocked the job for longer than `limit`, and returns their number. Their
/// clients must retry the transaction.
pub(crate) async fn kill_old(peers: &Peers, job: JobId, limit: Duration) -> u32 {
    let mut killed = 0;
    for k in find_blockers(peers, job, limit).await {
        let kill = KillRequest {
            id: k.id,
            query: false,
            by: SessionScope::All,
        };
        // Ask all proxies: a sole proxy is not on any list.
        let heard = peers.call_all(kill).await.per_proxy;
        if !heard.iter().any(|h| h.result == Ok(KillOutcome::Done)) {
            continue;
        }
        let proxy = k.proxy;
        let session = k.id;
        let user = k.user;
        let s = k.since.as_secs();
        tracing::warn!(%proxy, session, user, s, "killed a session that blocked a cutover");
        killed += 1;
    }
    killed
}

/// True if a transaction has used the tables for `at_least`.
pub(crate) async fn any(peers: &Peers, job: JobId, at_least: Duration) -> bool {
    !find_blockers(peers, job, at_least).await.is_empty()
}

/// Appends the oldest blocking session, if any, to the error.
pub(crate) async fn with_blocker(peers: &Peers, job: JobId, error: ReshardError) -> ReshardError {
    let all = find_blockers(peers, job, REPORT_AGE_MIN).await;
    let Some(k) = all.first() else { return error };
    let id = k.id;
    let user = &k.user;
    let proxy = &k.proxy;
    let s = k.since.as_secs();
    ReshardError::new(format!(
        "{error}; session {id} of {user} at {proxy} has used the tables in a transaction for {s} s"
    ))
}
