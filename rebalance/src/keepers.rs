//! Transactions that have used the tables of a job keep it from switching: who they are, and the end of those
//! that do so for too long.

use crate::Trouble;
use catalog::JobId;
use peers::Peers;
use peers::call::{KillAsked, Killed, SessionsAsked, Whose};
use std::time::Duration;

/// A transaction that is younger than this ends by itself in a moment.
const WORTH_NAMING: Duration = Duration::from_secs(1);

/// A session in such a transaction.
struct Keeper {
    proxy: String,
    id: u32,
    user: String,
    since: Duration,
}

/// The sessions whose transactions have used tables of the job for at least so long, the longest first.
async fn keepers(peers: &Peers, job: JobId, at_least: Duration) -> Vec<Keeper> {
    let visible_to = Whose::Anybodys;
    let asked = peers.ask_all(SessionsAsked { visible_to }).await;
    let mut found = Vec::new();
    for heard in asked.heard {
        for session in heard.answer.into_iter().flatten() {
            let kept = session.keeps.filter(|k| k.job == job.0);
            let since = kept.map(|k| Duration::from_millis(k.for_ms));
            if let Some(since) = since.filter(|s| *s >= at_least) {
                found.push(Keeper {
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

/// Ends the connections of those that have kept the job for longer than `limit`: their clients have to repeat
/// the transaction. Gives how many there were.
pub(crate) async fn end_old(peers: &Peers, job: JobId, limit: Duration) -> u32 {
    let mut ended = 0;
    for k in keepers(peers, job, limit).await {
        let kill = KillAsked {
            id: k.id,
            query: false,
            by: Whose::Anybodys,
        };
        // A proxy that is alone is on no list.
        let heard = peers.ask_all(kill).await.heard;
        if !heard.iter().any(|h| h.answer == Ok(Killed::Done)) {
            continue;
        }
        let (proxy, session, user, s) = (k.proxy, k.id, k.user, k.since.as_secs());
        tracing::warn!(%proxy, session, user, s, "ended: its transaction kept tables from switching");
        ended += 1;
    }
    ended
}

/// True if a transaction has used the tables for at least so long.
pub(crate) async fn any(peers: &Peers, job: JobId, at_least: Duration) -> bool {
    !keepers(peers, job, at_least).await.is_empty()
}

/// The trouble, and who may be to blame.
pub(crate) async fn named(peers: &Peers, job: JobId, trouble: Trouble) -> Trouble {
    let all = keepers(peers, job, WORTH_NAMING).await;
    let Some(k) = all.first() else { return trouble };
    let (id, user, proxy, s) = (k.id, &k.user, &k.proxy, k.since.as_secs());
    Trouble::new(format!(
        "{trouble}; session {id} of {user} at {proxy} has used them in a transaction for {s} s"
    ))
}
