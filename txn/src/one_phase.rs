//! Commit without a prepare phase: once every branch has run its statements without an error and holds its
//! locks, all branches commit in parallel. This is *not* atomic under crashes: a shard that fails during that
//! round leaves the others committed. The error then lists the shards that committed, did not commit, and may
//! have committed.

use catalog::ShardId;

/// The result of one branch's COMMIT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchResult {
    /// The shard returned OK.
    Committed,
    /// The shard returned this error message; the branch is rolled back.
    Refused(String),
    /// The response was lost, so the branch may have committed.
    Unknown(String),
}

/// The outcome of a one-phase commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Every branch committed.
    Committed,
    /// No branch committed. Holds the first error message.
    RolledBack(String),
    /// Only some branches committed, or the result of a branch is unknown.
    PartiallyCommitted {
        /// Branches that committed.
        committed: Vec<ShardId>,
        /// Branches that were rolled back.
        refused: Vec<ShardId>,
        /// Branches whose response was lost.
        unknown: Vec<ShardId>,
    },
}

/// Derives the transaction's outcome from the COMMIT results of its branches.
pub fn evaluate(results: &[(ShardId, BranchResult)]) -> Outcome {
    let pick = |f: fn(&BranchResult) -> bool| -> Vec<ShardId> {
        results
            .iter()
            .filter(|(_, r)| f(r))
            .map(|(s, _)| *s)
            .collect()
    };
    let committed = pick(|r| *r == BranchResult::Committed);
    let refused = pick(|r| matches!(r, BranchResult::Refused(_)));
    let unknown = pick(|r| matches!(r, BranchResult::Unknown(_)));
    if refused.is_empty() && unknown.is_empty() {
        return Outcome::Committed;
    }
    if committed.is_empty() && unknown.is_empty() {
        let message = results.iter().find_map(|(_, r)| match r {
            BranchResult::Refused(w) => Some(w.clone()),
            _ => None,
        });
        return Outcome::RolledBack(message.unwrap_or_default());
    }
    Outcome::PartiallyCommitted {
        committed,
        refused,
        unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BranchResult::*;

    #[test]
    fn committed_only_if_every_branch_commits() {
        let r = |list: &[BranchResult]| {
            let with_ids = list
                .iter()
                .enumerate()
                .map(|(i, r)| (ShardId(i as u32), r.clone()));
            evaluate(&with_ids.collect::<Vec<_>>())
        };
        assert_eq!(r(&[Committed, Committed]), Outcome::Committed);
        assert_eq!(
            r(&[Refused("a".into()), Refused("b".into())]),
            Outcome::RolledBack("a".into())
        );
        assert!(matches!(
            r(&[Committed, Refused("a".into())]),
            Outcome::PartiallyCommitted { .. }
        ));
        assert!(matches!(
            r(&[Unknown("a".into())]),
            Outcome::PartiallyCommitted { .. }
        ));
    }
}
