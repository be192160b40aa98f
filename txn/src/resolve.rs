//! RESOLVE TRANSACTION: a person ends the branches of a transaction that the shards cannot end by themselves.
//!
//! Home decides for as long as it can be asked. A person does where it is lost for good: nobody else can know
//! what it had decided, so that all other shards must be ended alike.

use crate::Gid;
use crate::driver::ask;
use crate::recovery::Decision;
use crate::undo::recovery::resolve;
use crate::unfinished::{BranchState, HomeSays, Servers, Waiting, home_of, list};
use errors::TransactionError;

/// A transaction that a person may end this way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    gid: Gid,
    decision: Decision,
    branches: Vec<Waiting>,
    home: HomeSays,
}

/// What came of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolved {
    /// Branches that were ended.
    pub ended: u64,
    /// What the person should know.
    pub notes: Vec<String>,
}

/// Looks whether the decision is a person's to take. Changes nothing.
pub async fn examine(
    servers: &mut Servers<'_>,
    gid: Gid,
    decision: Decision,
) -> Result<Resolution, TransactionError> {
    let all = list(servers).await;
    // What comes back later would wait for ever, or be ended otherwise.
    if let Some((shard, why)) = all.silent.iter().find(|(s, _)| *s != gid.home()) {
        let shard = servers.catalog.shard_name(*shard).to_string();
        return Err(TransactionError::SilentShard {
            shard,
            why: why.clone(),
        });
    }
    let all = all.branches.into_iter();
    let branches: Vec<Waiting> = all.filter(|w| w.xid.gid == gid).collect();
    if branches.is_empty() {
        let gid = gid.to_string();
        return Err(TransactionError::NothingWaits { gid });
    }
    let home = home_of(servers, gid).await;
    // Home has decided, and cannot be followed.
    let blocked = branches.iter().any(|b| b.obstacle().is_some());
    match against(&home, decision).filter(|_| !blocked) {
        Some(said) => Err(decided(servers, gid, said)),
        None => Ok(Resolution {
            gid,
            decision,
            branches,
            home,
        }),
    }
}

fn decided(servers: &Servers<'_>, gid: Gid, said: &'static str) -> TransactionError {
    TransactionError::HomeDecides {
        gid: gid.to_string(),
        home: servers.catalog.shard_name(gid.home()).to_string(),
        said,
    }
}

/// What home has done that stands against a decision.
fn against(home: &HomeSays, wanted: Decision) -> Option<&'static str> {
    match (home, wanted) {
        (HomeSays::Decided(Decision::Committed), Decision::Aborted) => Some("has committed"),
        (HomeSays::Decided(Decision::Aborted), Decision::Committed) => Some("has rolled back"),
        (HomeSays::Nothing, Decision::Committed) => Some("has not committed"),
        _ => None,
    }
}

impl Resolution {
    /// What the person should know before.
    pub fn notes(&self, servers: &Servers<'_>) -> Vec<String> {
        let home = servers.catalog.shards.get(&self.gid.home());
        let home = home.map_or("its home shard", |s| s.name.as_str());
        let note = match (&self.home, self.decision) {
            (HomeSays::Silent(_), _) => format!(
                "{home} could not be asked what it has decided: if it comes back, compare what it has of the \
                 transaction"
            ),
            (HomeSays::Decided(Decision::Aborted), Decision::Committed) => {
                format!("{home} has nothing of the transaction")
            }
            _ => return Vec::new(),
        };
        vec![note]
    }

    /// Ends the branches.
    pub async fn carry_out(self, servers: &mut Servers<'_>) -> Result<Resolved, TransactionError> {
        let mut notes = self.notes(servers);
        // It may be back by now.
        let home = home_of(servers, self.gid).await;
        if home != self.home
            && let Some(said) = against(&home, self.decision)
        {
            return Err(decided(servers, self.gid, said));
        }
        if !matches!(home, HomeSays::Silent(_)) && self.decision == Decision::Aborted {
            // Its COMMIT may have come through in the meantime.
            let home = servers.conn(self.gid.home()).await;
            let said = match home {
                Ok(home) => ask(home, self.gid).await.map_err(|e| e.to_string()),
                Err(why) => Err(why),
            };
            match said {
                Ok(Decision::Aborted) => {}
                Ok(Decision::Committed) => return Err(decided(servers, self.gid, "has committed")),
                Err(why) => {
                    tracing::warn!(gid = %self.gid, why, "home could not be asked for its decision");
                    return Err(decided(servers, self.gid, "has not said what became of"));
                }
            }
        }
        let mut ended = 0;
        for branch in &self.branches {
            let done = end(servers, branch, self.decision).await;
            let shard = servers.catalog.shard_name(branch.xid.shard);
            match done {
                Ok(true) => ended += 1,
                Ok(false) => notes.push(format!(
                    "the branch on {shard} was ended by somebody else, or its connection is still open"
                )),
                Err(why) => notes.push(format!("the branch on {shard} still waits: {why}")),
            }
        }
        Ok(Resolved { ended, notes })
    }
}

/// Ends a branch; false if it cannot be, or was by somebody else.
async fn end(
    servers: &mut Servers<'_>,
    branch: &Waiting,
    decision: Decision,
) -> Result<bool, String> {
    let (xid, commit) = (branch.xid, decision == Decision::Committed);
    match &branch.state {
        BranchState::Prepared => {
            let conn = servers.conn(xid.shard).await?;
            let done = conn.end_prepared(&xid.to_string(), commit).await;
            done.map_err(|e| e.to_string())
        }
        BranchState::Provisional { .. } => {
            let login = servers.strongest(xid.shard)?;
            let done = resolve(&login, xid.gid, decision).await;
            done.map_err(|e| e.to_string())?.map(|()| true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn home_decides_while_it_can_be_asked() {
        use Decision::*;
        let silent = HomeSays::Silent("gone".to_string());
        for (home, kept, undone) in [
            (silent, true, true),
            (HomeSays::Decided(Committed), true, false),
            (HomeSays::Decided(Aborted), false, true),
            (HomeSays::Nothing, false, true),
        ] {
            assert_eq!(against(&home, Committed).is_none(), kept, "{home:?}");
            assert_eq!(against(&home, Aborted).is_none(), undone, "{home:?}");
        }
    }
}
