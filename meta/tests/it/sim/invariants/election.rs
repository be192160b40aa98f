//! Two leaders never commit at the same log index.
//!
//! openraft orders leaders by term and node id, and lets a node with a higher id take over within a term.
//! This therefore checks the purpose of Raft's election safety directly, not that each term has one leader.

use crate::sim::history::History;

pub fn check(history: &History) -> Result<(), String> {
    match history.committed.iter().find(|(_, by)| by.len() > 1) {
        Some((index, by)) => Err(format!("leaders {by:?} committed at index {index}")),
        None => Ok(()),
    }
}
