//! Where the purge of a large transaction, or of a backlog of many, continues. Deleted rows stay in an index
//! while any snapshot needs them, so batches that each began at the first row would take quadratic time.

use crate::Gid;
use shard::{ServerConn, ShardError};
use sql::literal::hex_bytes;
use std::collections::BTreeMap;

/// The first two columns of the index by which a table is purged.
#[derive(Debug, Clone, Copy)]
pub(super) struct PurgeIndex {
    pub gid: &'static str,
    pub key: &'static str,
}

/// How far the purge of one transaction has come.
#[derive(Debug)]
enum Progress {
    /// The SQL literal of the first key that is left.
    AtKey(String),
    /// No row is left, except those that others had locked.
    Passed,
}

/// The progress of each transaction whose purge has begun.
#[derive(Debug)]
pub(super) struct ResumePoints {
    index: PurgeIndex,
    progress: BTreeMap<[u8; 16], Progress>,
}

impl ResumePoints {
    pub(super) fn new(index: PurgeIndex) -> Self {
        let progress = BTreeMap::new();
        Self { index, progress }
    }

    /// SQL condition: a row belongs to one of the transactions, and the purge has not passed it.
    pub(super) fn condition(&self, gids: &[[u8; 16]]) -> String {
        let index = self.index;
        let mut whole = Vec::new();
        let mut alternatives = Vec::new();
        for gid in gids {
            let literal = hex_bytes(gid);
            match self.progress.get(gid) {
                Some(Progress::Passed) => {}
                Some(Progress::AtKey(key)) => alternatives.push(format!(
                    "{} = {literal} AND {} >= {key}",
                    index.gid, index.key
                )),
                None => whole.push(literal),
            }
        }
        if !whole.is_empty() {
            alternatives.push(format!("{} IN ({})", index.gid, whole.join(", ")));
        }
        if alternatives.is_empty() {
            return "FALSE".to_string();
        }
        alternatives.join(" OR ")
    }

    /// Moves on to the first row of `table` that a batch has left, and that nobody has locked.
    pub(super) async fn advance(
        &mut self,
        conn: &mut ServerConn,
        table: &str,
        gids: &[[u8; 16]],
    ) -> Result<(), ShardError> {
        let PurgeIndex { gid, key } = self.index;
        let sql = format!(
            "SELECT HEX({gid}), HEX({key}) FROM {table} WHERE {} ORDER BY {gid}, {key} LIMIT 1 \
             FOR UPDATE SKIP LOCKED",
            self.condition(gids)
        );
        if let [gid, key] = &conn.rows_of(&sql).await?.concat()[..]
            && let Ok(gid) = gid.parse::<Gid>()
        {
            self.move_to(gids, gid.bytes(), key);
        }
        Ok(())
    }

    /// Records the first row that is left of `gids`, in index order.
    fn move_to(&mut self, gids: &[[u8; 16]], first_gid: [u8; 16], key_hex: &str) {
        let passed = gids.iter().filter(|gid| **gid < first_gid);
        self.progress
            .extend(passed.map(|gid| (*gid, Progress::Passed)));
        self.progress
            .insert(first_gid, Progress::AtKey(format!("0x{key_hex}")));
    }

    /// Keeps the resume points of only some transactions. The purge of the others starts over.
    pub(super) fn retain(&mut self, keep: impl Fn(&[u8; 16]) -> bool) {
        self.progress.retain(|gid, _| keep(gid));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: PurgeIndex = PurgeIndex { gid: "g", key: "k" };

    #[test]
    fn a_backlog_does_not_read_purged_transactions_again() {
        let gids = [[3; 16], [1; 16], [2; 16], [4; 16]];
        let mut points = ResumePoints::new(INDEX);
        points.move_to(&gids, [1; 16], "05");
        points.move_to(&gids, [3; 16], "07");
        let current = hex_bytes([3; 16]);
        let next = hex_bytes([4; 16]);
        assert_eq!(
            points.condition(&gids),
            format!("g = {current} AND k >= 0x07 OR g IN ({next})")
        );
        assert_eq!(points.condition(&[[1; 16], [2; 16]]), "FALSE");
    }

    #[test]
    fn an_earlier_transaction_that_commits_later_is_not_passed() {
        let mut points = ResumePoints::new(INDEX);
        points.move_to(&[[2; 16]], [2; 16], "05");
        let late = hex_bytes([1; 16]);
        assert_eq!(points.condition(&[[1; 16]]), format!("g IN ({late})"));
    }
}
