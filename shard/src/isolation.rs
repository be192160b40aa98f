//! Transaction isolation levels.

/// An isolation level, ordered from weakest to strongest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Isolation {
    /// Reads see uncommitted changes.
    ReadUncommitted,
    /// Each statement has its own snapshot, and there are no gap locks.
    ReadCommitted,
    /// A transaction has one snapshot, and gaps are locked.
    #[default]
    RepeatableRead,
    /// Plain reads inside a transaction also take locks.
    Serializable,
}

impl Isolation {
    /// Parses SQL keywords or a variable value (`READ-COMMITTED`), quoted or not. Returns `None` for anything
    /// else.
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
    fn parses_every_spelling_of_a_level() {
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
