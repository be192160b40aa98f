//! The outcome of a statement. Every execution path produces one.

use super::diagnostics::Diagnostics;
use catalog::ShardId;
use smallvec::SmallVec;
use wire::reply::{ErrPacket, OkPacket};

/// The path on which a statement was executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Path {
    /// In the proxy itself.
    #[default]
    Local,
    /// On a pipelined connection.
    Pipelined,
    /// On a leased connection.
    Exclusive,
    /// On several shards.
    MultiShard,
}

/// A statement's effect on SHOW WARNINGS. Most statements raise nothing, so the large variant is boxed.
#[derive(Debug, Default)]
pub(crate) enum Conditions {
    /// The previous conditions remain.
    #[default]
    Unchanged,
    /// There are no conditions.
    Cleared,
    /// Only the number of warnings is known.
    Unfetched(u16),
    /// The complete list of conditions.
    Known(Box<Diagnostics>),
}

impl From<Diagnostics> for Conditions {
    fn from(d: Diagnostics) -> Self {
        match d.count() {
            0 => Conditions::Cleared,
            _ => Conditions::Known(Box::new(d)),
        }
    }
}

/// The outcome of a statement, for the session state and the statistics. A field that is `None` leaves the
/// session's value unchanged.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The execution path.
    pub path: Path,
    /// ROW_COUNT().
    pub row_count: Option<i64>,
    /// FOUND_ROWS().
    pub found_rows: Option<u64>,
    /// Rows sent to the client, if that differs from `found_rows`.
    pub rows_sent: Option<u64>,
    /// LAST_INSERT_ID().
    pub insert_id: Option<u64>,
    /// Conditions for SHOW WARNINGS.
    pub conditions: Conditions,
    /// The OK packet that the client gets when the statement ends.
    pub ok: Option<Box<OkPacket>>,
    /// A shard's ERR packet, which the client gets when the statement ends.
    pub error: Option<Box<ErrPacket>>,
    /// Size of the shards' responses, in bytes.
    pub bytes: usize,
    /// The shard's service time in microseconds, if the statement was queued after others on its connection.
    pub service_us: Option<u64>,
    /// The shards involved.
    pub shards: SmallVec<[ShardId; 2]>,
}

impl Outcome {
    /// Adds the rows skipped by OFFSET to FOUND_ROWS(), unless they are already included. Their number is
    /// known only if at least one row followed them.
    pub(crate) fn count_skipped(&mut self, offset: u64) {
        if let (None, Some(sent @ 1..)) = (self.rows_sent, self.found_rows) {
            self.rows_sent = Some(sent);
            self.found_rows = Some(sent.saturating_add(offset));
        }
    }

    /// Returns the outcome of a statement that leaves ROW_COUNT() and the warnings unchanged.
    pub(crate) fn quiet() -> Self {
        Self::default()
    }
}

/// The values that a session retains from its previous statements.
#[derive(Debug, Default)]
pub(crate) struct LastStatement {
    /// LAST_INSERT_ID().
    pub insert_id: u64,
    /// ROW_COUNT().
    pub row_count: i64,
    /// FOUND_ROWS().
    pub found_rows: u64,
    /// The conditions for SHOW WARNINGS.
    pub diagnostics: Diagnostics,
}

impl LastStatement {
    /// Applies a statement's outcome.
    pub(super) fn note(&mut self, outcome: &mut Outcome) {
        self.row_count = outcome.row_count.unwrap_or(self.row_count);
        self.found_rows = outcome.found_rows.unwrap_or(self.found_rows);
        self.insert_id = outcome.insert_id.unwrap_or(self.insert_id);
        let conditions = std::mem::take(&mut outcome.conditions);
        let has_errors = matches!(&conditions, Conditions::Known(d) if d.errors() > 0);
        match conditions {
            Conditions::Unchanged => {}
            Conditions::Cleared => self.diagnostics.clear(),
            Conditions::Unfetched(n) => self.diagnostics = Diagnostics::of_unfetched(n),
            Conditions::Known(diagnostics) => self.diagnostics = *diagnostics,
        }
        match &outcome.error {
            // The conditions fetched from the shard already include the error.
            Some(_) if has_errors => self.row_count = -1,
            Some(err) => self.failed(err),
            None => {}
        }
    }

    pub(super) fn failed(&mut self, err: &ErrPacket) {
        self.diagnostics.set_error(err);
        self.row_count = -1;
    }
}
