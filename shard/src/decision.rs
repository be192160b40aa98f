//! The commit decision of a distributed transaction.

/// The coordinator's decision on a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// The coordinator has committed.
    Committed,
    /// The coordinator has not committed and no longer can.
    Aborted,
}

impl Decision {
    /// Returns the value of the `state` column in a decision record.
    pub fn state(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        }
    }
}
