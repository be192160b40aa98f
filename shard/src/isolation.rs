//! Isolation levels of transactions.

/// A level, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    /// Reads see changes that are not committed.
    ReadUncommitted,
    /// Each statement has a snapshot of its own, and no gaps are locked.
    ReadCommitted,
    /// A transaction has one snapshot, and gaps are locked.
    #[default]
    RepeatableRead,
    /// In a transaction, plain reads lock too.
    Serializable,
}

impl Isolation {
    /// From its words, a variable's value (`READ-COMMITTED`) or that as a literal; `None` for anything else.
    pub fn of(text: &str) -> Option<Self> {
        let text = text.trim_matches(['\'', '"']);
        let is = |word: &str| {
            let last = text.rsplit([' ', '-']).next();
            last.is_some_and(|last| last.eq_ignore_ascii_case(word))
        };
        let levels = [
            ("UNCOMMITTED", "0", Self::ReadUncommitted),
            ("COMMITTED", "1", Self::ReadCommitted),
            ("READ", "2", Self::RepeatableRead),
            ("SERIALIZABLE", "3", Self::Serializable),
        ];
        let mut levels = levels.into_iter();
        levels.find_map(|(word, number, level)| (is(word) || text == number).then_some(level))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_read_however_they_are_written() {
        for (text, level) in [
            ("READ UNCOMMITTED", Some(Isolation::ReadUncommitted)),
            ("'read-committed'", Some(Isolation::ReadCommitted)),
            ("1", Some(Isolation::ReadCommitted)),
            ("REPEATABLE-READ", Some(Isolation::RepeatableRead)),
            ("SERIALIZABLE", Some(Isolation::Serializable)),
            ("DEFAULT", None),
        ] {
            assert_eq!(Isolation::of(text), level, "{text}");
        }
    }
}
