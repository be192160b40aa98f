//! Undo log entries, and the current state of the rows that they refer to.

/// The kind of a row change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Insert,
    Update,
    Delete,
}

impl Change {
    /// The `undo_op` of the image that is compared with the current row.
    pub(super) fn image(self) -> &'static str {
        match self {
            Change::Insert => "insert",
            Change::Update => "after",
            Change::Delete => "delete",
        }
    }

    fn of(image: &str) -> Option<Change> {
        let mut all = [Change::Insert, Change::Update, Change::Delete].into_iter();
        all.find(|c| c.image() == image)
    }
}

/// An undo log entry: one row change to revert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    /// Sequence number of the change.
    pub(super) seq: u64,
    /// Index of the undo table that holds the entry.
    pub(super) table: usize,
    pub(super) change: Change,
}

impl Entry {
    /// Parses a row returned by [`super::statements::list`].
    pub(super) fn read(row: &[Option<String>]) -> Option<Entry> {
        let [Some(seq), Some(table), Some(image)] = row else {
            return None;
        };
        Some(Entry {
            seq: seq.parse().ok()?,
            table: table.parse().ok()?,
            change: Change::of(image)?,
        })
    }
}

/// The state of a column since the transaction wrote its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnState {
    /// The transaction did not change the column.
    Untouched,
    /// The column still has the value that the transaction wrote.
    AsWritten,
    /// Another transaction has since changed the column.
    Changed,
    /// Like `Changed`, but no delta can be computed: one of the values is NULL, or triggers assign columns.
    ChangedWithoutDelta,
    /// Only another transaction has changed the column, but what triggers computed then may depend on this
    /// transaction.
    ChangedByOthersOnly,
}

/// The current state of a changed row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RowState {
    pub(super) seq: u64,
    /// True if the statement only added deltas to numbers (`n = n + 5`).
    pub(super) relative: bool,
    /// One state per logged column.
    pub(super) columns: Vec<ColumnState>,
}

impl RowState {
    /// Parses a row returned by `UndoTable::inspect`.
    pub(super) fn read(row: &[Option<String>]) -> Option<RowState> {
        let [Some(seq), Some(relative), Some(columns)] = row else {
            return None;
        };
        let parse_state = |c| match c {
            '=' => Some(ColumnState::Untouched),
            'l' => Some(ColumnState::AsWritten),
            'c' => Some(ColumnState::Changed),
            'n' => Some(ColumnState::ChangedWithoutDelta),
            'b' => Some(ColumnState::ChangedByOthersOnly),
            _ => None,
        };
        Some(RowState {
            seq: seq.parse().ok()?,
            relative: relative == "1",
            columns: columns.chars().map(parse_state).collect::<Option<_>>()?,
        })
    }
}

/// How to revert one column of an updated row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restore {
    /// Keep the current value.
    Keep,
    /// Restore the before image.
    Before,
    /// Subtract the delta that the transaction added.
    Delta,
}
