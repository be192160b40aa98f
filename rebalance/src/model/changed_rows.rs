//! The rows that a logged change affects.

/// A condition that identifies one or more changed rows.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum ChangedRows {
    /// The rows that match the condition, in the serving or the shadow table.
    Row(Box<str>),
    /// The rows whose shadow rows match the condition: the source may have changed the columns that it tests.
    ByShadow(Box<str>),
    /// Rows of this table and its descendants that only a verification finds.
    Unknown,
}
