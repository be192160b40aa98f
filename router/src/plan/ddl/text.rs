//! Changes of structure that are sent as text of our own. Names are given quoted.

/// What can be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SchemaObject {
    Database,
    Table,
    View,
    Sequence,
    Trigger,
    Function,
    Procedure,
}

impl SchemaObject {
    /// How statements call it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Database => "DATABASE",
            Self::Table => "TABLE",
            Self::View => "VIEW",
            Self::Sequence => "SEQUENCE",
            Self::Trigger => "TRIGGER",
            Self::Function => "FUNCTION",
            Self::Procedure => "PROCEDURE",
        }
    }

    /// Fails where there is none.
    pub fn drop_existing(self, name: &str) -> String {
        format!("DROP {} {name}", self.word())
    }

    /// Can be sent again, and to a shard that never had it.
    pub fn drop_if_exists(self, name: &str) -> String {
        format!("DROP {} IF EXISTS {name}", self.word())
    }
}

/// The words of CREATE TABLE in front of the name.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs)]
pub struct NewTable {
    pub or_replace: bool,
    pub temporary: bool,
    pub if_not_exists: bool,
}

impl NewTable {
    /// The statement; `definition` is all that follows the name.
    pub fn text(self, name: &str, definition: &str) -> String {
        let word = |has: bool, word| if has { word } else { "" };
        format!(
            "CREATE {}{}TABLE {}{name} {definition}",
            word(self.or_replace, "OR REPLACE "),
            word(self.temporary, "TEMPORARY "),
            word(self.if_not_exists, "IF NOT EXISTS "),
        )
    }
}

/// `clauses` have commas between them.
pub fn alter_table(name: &str, clauses: &str) -> String {
    format!("ALTER TABLE {name} {clauses}")
}

/// Unlike ALTER TABLE ... RENAME, it needs no right to drop tables for a temporary one.
pub fn rename_table(from: &str, to: &str) -> String {
    format!("RENAME TABLE {from} TO {to}")
}
