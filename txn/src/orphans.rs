//! Transactions of a proxy whose death is certain: nobody needs to be patient with their branches.
//!
//! A branch does not say whose it is. So once a registered proxy's port is closed, the others are asked which
//! of the waiting transactions they are committing. A mistake here rolls back a COMMIT that was on its way,
//! and does no other harm: home decides.

use crate::Gid;
use peers::call::CommitsAsked;
use peers::{Peers, Silent};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A branch that has waited so long is asked about: no COMMIT on its way takes that, as a rule.
pub(crate) const SUSPECT_AFTER: Duration = Duration::from_millis(200);
/// How long the proxies' answers are waited for. One that is frozen is not known to be dead.
const ANSWERS_WAIT: Duration = Duration::from_millis(250);
/// Transactions of one call.
const ASKED_MAX: usize = 1_000;

/// Transactions over several shards that this proxy is committing, one for each session at most.
#[derive(Debug, Default)]
pub struct OwnCommits(Mutex<BTreeSet<Gid>>);

/// One of them, until this is dropped.
#[derive(Debug)]
pub struct OwnCommit(Arc<OwnCommits>, Gid);

impl OwnCommits {
    fn all(&self) -> MutexGuard<'_, BTreeSet<Gid>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Before anything of it is prepared.
    pub fn begin(self: &Arc<Self>, gid: Gid) -> OwnCommit {
        self.all().insert(gid);
        OwnCommit(self.clone(), gid)
    }

    /// Those of the transactions that another proxy asks about.
    pub fn answer(&self, mut asked: CommitsAsked) -> Vec<String> {
        let all = self.all();
        let is_own = |gid: &String| gid.parse().is_ok_and(|gid| all.contains(&gid));
        asked.gids.retain(is_own);
        asked.gids
    }
}

impl Drop for OwnCommit {
    fn drop(&mut self) {
        self.0.all().remove(&self.1);
    }
}

/// Those of the transactions that no proxy will end.
pub(crate) async fn among(peers: &Peers, mut waiting: Vec<Gid>) -> Vec<Gid> {
    waiting.truncate(ASKED_MAX);
    if waiting.is_empty() {
        return waiting;
    }
    let gids = waiting.iter().map(Gid::to_string).collect();
    let asked = tokio::time::timeout(ANSWERS_WAIT, peers.ask_all(CommitsAsked { gids })).await;
    // An old list of proxies may lack some.
    let Some(asked) = asked.ok().filter(|a| a.stale.is_none()) else {
        return Vec::new();
    };
    let answers = asked.heard.into_iter().map(|h| h.answer);
    let Some(claimed) = claimed_beside_the_dead(answers) else {
        return Vec::new();
    };
    waiting.retain(|gid| !claimed.contains(&gid.to_string()));
    waiting
}

/// What the living say is theirs; `None` unless one is dead and all the others have answered.
fn claimed_beside_the_dead(
    answers: impl IntoIterator<Item = Result<Vec<String>, Silent>>,
) -> Option<BTreeSet<String>> {
    let (mut claimed, mut has_dead) = (BTreeSet::new(), false);
    for answer in answers {
        match answer {
            Ok(gids) => claimed.extend(gids),
            Err(silent) if silent.is_dead() => has_dead = true,
            Err(_) => return None,
        }
    }
    has_dead.then_some(claimed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_proxy_that_may_live_could_be_committing_is_left_to_it() {
        let gid = |n| Gid::new(Duration::from_secs(n), catalog::ShardId(1), [0; 6]);
        let own = Arc::<OwnCommits>::default();
        let _on_its_way = own.begin(gid(1));
        drop(own.begin(gid(2)));
        let gids = vec![gid(1).to_string(), gid(2).to_string()];
        let living = || Ok(own.answer(CommitsAsked { gids: gids.clone() }));
        let dead = || Err(Silent::Closed("there".into()));
        let claimed = claimed_beside_the_dead([living(), dead()]);
        assert_eq!(claimed, Some(BTreeSet::from([gid(1).to_string()])));
        assert_eq!(claimed_beside_the_dead([living()]), None);
        let frozen = Err(Silent::Late(1));
        assert_eq!(claimed_beside_the_dead([living(), dead(), frozen]), None);
    }
}
