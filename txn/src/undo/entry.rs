//! One change of a row, as it is found in an undo table.

/// What happened to the row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Insert,
    Update,
    Delete,
}

impl Change {
    /// The image that is compared with what the row is now.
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

/// A change that is to be undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    /// Its place in the order of changes.
    pub(super) seq: u64,
    /// Which of the undo tables has it.
    pub(super) table: usize,
    pub(super) change: Change,
}

impl Entry {
    /// From a row of [`super::statements::list`].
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

/// What became of a column since the transaction wrote its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// The transaction did not change it.
    Untouched,
    /// It is as the transaction left it.
    AsLeft,
    /// Somebody else has changed it after the transaction.
    Changed,
    /// The same, and there is no amount between the values: one of them is NULL, or triggers compute columns.
    ChangedFromNull,
    /// Somebody else alone has changed it, and what triggers computed then may depend on the transaction.
    ChangedBeside,
}

/// How a row stands now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) seq: u64,
    /// Its statement changed numbers by an amount only.
    pub(super) relative: bool,
    /// One for each kept column; `None` if the row is gone.
    pub(super) columns: Option<Vec<Fate>>,
}

impl Standing {
    /// From a row of [`super::statements::inspect`].
    pub(super) fn read(row: &[Option<String>]) -> Option<Standing> {
        let [Some(seq), Some(relative), columns] = row else {
            return None;
        };
        let fate = |c| match c {
            '=' => Some(Fate::Untouched),
            'l' => Some(Fate::AsLeft),
            'c' => Some(Fate::Changed),
            'n' => Some(Fate::ChangedFromNull),
            'b' => Some(Fate::ChangedBeside),
            _ => None,
        };
        let columns = match columns {
            Some(text) => Some(text.chars().map(fate).collect::<Option<Vec<Fate>>>()?),
            None => None,
        };
        Some(Standing {
            seq: seq.parse().ok()?,
            relative: relative == "1",
            columns,
        })
    }
}

/// How an updated column gets rid of the transaction's change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restore {
    /// It stays as it is.
    Keep,
    /// It gets the value from before.
    Before,
    /// It loses the amount that the transaction added.
    Amount,
}
