//! How a statement ended. Every statement, whatever its path, ends in one of these.

use super::diagnostics::Diagnostics;
use catalog::ShardId;
use smallvec::SmallVec;
use wire::reply::ErrPacket;

/// How a statement was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Path {
    /// By the proxy itself.
    #[default]
    Local,
    /// On a pipelined connection.
    Pipelined,
    /// On a connection leased for it.
    Exclusive,
    /// By several shards.
    Several,
}

/// What a statement left for SHOW WARNINGS. Most leave nothing, so what is large is boxed.
#[derive(Debug, Default)]
pub(crate) enum Conditions {
    /// What was there before.
    #[default]
    Kept,
    /// Nothing.
    Cleared,
    /// That many, which are not known in detail.
    Unfetched(u16),
    /// These.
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

/// How a statement ended: what the session learns from it, and what is counted.
/// `None` leaves what the session had.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// How it was answered.
    pub path: Path,
    /// ROW_COUNT().
    pub row_count: Option<i64>,
    /// FOUND_ROWS().
    pub found_rows: Option<u64>,
    /// Rows that the client got, where that is another number.
    pub rows_sent: Option<u64>,
    /// LAST_INSERT_ID().
    pub insert_id: Option<u64>,
    /// Conditions for SHOW WARNINGS.
    pub conditions: Conditions,
    /// The ERR packet that a shard sent, if the client has it already.
    pub error: Option<Box<ErrPacket>>,
    /// Bytes of the shards' answers.
    pub bytes: usize,
    /// Microseconds that the shard took, where the statement waited behind others on its connection.
    pub service_us: Option<u64>,
    /// Shards that took part.
    pub shards: SmallVec<[ShardId; 2]>,
    /// The session ends when the client has its answer.
    pub release: bool,
}

impl Outcome {
    /// A statement of the proxy's own that changed no rows, opened no table and gave no warnings.
    pub(crate) fn nothing() -> Self {
        Self {
            row_count: Some(0),
            ..Default::default()
        }
    }

    /// Adds the rows that an offset skipped to FOUND_ROWS(), unless they are counted. How many they were is
    /// known only if a row came behind them.
    pub(crate) fn count_skipped(&mut self, offset: u64) {
        if let (None, Some(sent @ 1..)) = (self.rows_sent, self.found_rows) {
            self.rows_sent = Some(sent);
            self.found_rows = Some(sent.saturating_add(offset));
        }
    }

    /// A statement that leaves ROW_COUNT() and the warnings as they are.
    pub(crate) fn quiet() -> Self {
        Self::default()
    }
}

/// What the session remembers of its last statements.
#[derive(Debug, Default)]
pub(crate) struct Last {
    /// LAST_INSERT_ID().
    pub insert_id: u64,
    /// ROW_COUNT().
    pub row_count: i64,
    /// FOUND_ROWS().
    pub found_rows: u64,
    /// What SHOW WARNINGS shows.
    pub diagnostics: Diagnostics,
}

impl Last {
    /// Takes over what a statement left.
    pub(super) fn note(&mut self, outcome: &mut Outcome) {
        self.row_count = outcome.row_count.unwrap_or(self.row_count);
        self.found_rows = outcome.found_rows.unwrap_or(self.found_rows);
        self.insert_id = outcome.insert_id.unwrap_or(self.insert_id);
        let conditions = std::mem::take(&mut outcome.conditions);
        let has_errors = matches!(&conditions, Conditions::Known(d) if d.errors() > 0);
        match conditions {
            Conditions::Kept => {}
            Conditions::Cleared => self.diagnostics.clear(),
            Conditions::Unfetched(n) => self.diagnostics = Diagnostics::of_unfetched(n),
            Conditions::Known(diagnostics) => self.diagnostics = *diagnostics,
        }
        match &outcome.error {
            // The shard has said all that there was to say.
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
