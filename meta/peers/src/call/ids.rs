//! AUTO_INCREMENT values: borrowing them from the holder of a sequence, and excluding explicit ones.

use super::{PeerCall, PeerReply, Rpc};
use catalog::TableId;
use catalog::sequence::LeasedIds;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// Requests the next ids from the holder of a table's sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BorrowIds {
    /// Table id.
    pub table: TableId,
    /// Number of consecutive ids; 0 only raises the sequence.
    pub count: u64,
    /// The smallest id that the sequence may generate from now on.
    pub at_least: u64,
    /// The caller's [`LeasedIds::joins`], which counts the caller.
    pub joins: u64,
}

impl BorrowIds {
    /// How long the holder waits for a block or a lease before it replies [`IdRefusal::Busy`].
    pub const WAIT: Duration = Duration::from_millis(500);
}

/// The ids that a holder has generated for another proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BorrowedIds {
    /// The ids. All later ones are at least the end of the range.
    pub ids: Range<u64>,
    /// The holder's snapshot of the sequence.
    pub leased: LeasedIds,
}

/// Why a proxy generated no ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdRefusal {
    /// The column's type has no further values.
    Exhausted,
    /// The proxy does not hold the sequence.
    NotHolder,
    /// The proxy is not ready yet.
    Busy,
    /// The proxy cannot get ids, for this reason.
    Unavailable(String),
}

impl From<BorrowIds> for PeerCall {
    fn from(request: BorrowIds) -> PeerCall {
        PeerCall::BorrowIds(request)
    }
}

impl Rpc for BorrowIds {
    type Reply = Result<BorrowedIds, IdRefusal>;
    // A repeated call only leaves a gap.
    const IDEMPOTENT: bool = true;

    fn wait(&self) -> Duration {
        Self::WAIT
    }

    fn extract_reply(reply: PeerReply) -> Option<Self::Reply> {
        match reply {
            PeerReply::BorrowIds(reply) => Some(reply),
            _ => None,
        }
    }
}

/// Tells a proxy never to generate these ids, and only greater ones unless it uses its reserved block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExcludeIds {
    /// Table id.
    pub table: TableId,
    /// Ascending, disjoint ranges.
    pub ids: Vec<Range<u64>>,
}

/// A proxy's confirmation of [`ExcludeIds`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdExclusion {
    /// True if a running statement was given one of the ids.
    pub in_use: bool,
    /// The greatest [`BorrowIds::joins`] that the proxy has served.
    pub joins: u64,
}
