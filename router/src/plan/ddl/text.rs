//! Builds the DDL statements that the proxy generates. Names must already be quoted.

/// A kind of object that can be dropped.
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
    /// The SQL keyword for this kind of object.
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

    /// A DROP statement that fails if the object does not exist.
    pub fn drop_existing(self, name: &str) -> String {
        format!("DROP {} {name}", self.word())
    }

    /// An idempotent DROP statement, which also succeeds on a shard that never had the object.
    pub fn drop_if_exists(self, name: &str) -> String {
        format!("DROP {} IF EXISTS {name}", self.word())
    }
}

/// The options of CREATE TABLE that precede the table name.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs)]
pub struct NewTable {
    pub or_replace: bool,
    pub temporary: bool,
    pub if_not_exists: bool,
}

impl NewTable {
    /// Builds the statement; `definition` is everything after the name.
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

/// Builds an ALTER TABLE from comma-separated `clauses`.
pub fn alter_table(name: &str, clauses: &str) -> String {
    format!("ALTER TABLE {name} {clauses}")
}
