//! The commit decision of a distributed transaction.

/// The coordinator's decision on a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// The coordinator has committed.
    Committed,
    /// The coordinator has not committed and no longer can.
    Aborted,
}
