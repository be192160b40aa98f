//! Parser for `LOAD DATA [LOCAL] INFILE`. Extracts only what routing needs.

use crate::cursor::Cursor;
use crate::ident::ObjectName;

/// A LOAD DATA or LOAD XML statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Load {
    /// LOCAL: the client sends the file.
    pub local: bool,
    /// REPLACE: input rows replace existing rows with the same key.
    pub replace: bool,
    /// The table.
    pub table: ObjectName,
}

/// Parses LOAD DATA or LOAD XML; returns `None` for other statements.
pub fn parse(mut cursor: Cursor<'_>) -> Option<Load> {
    cursor.expect_word("LOAD")?;
    cursor.eat_one(&["DATA", "XML"])?;
    cursor.eat_one(&["LOW_PRIORITY", "CONCURRENT"]);
    let local = cursor.eat("LOCAL");
    cursor.expect_word("INFILE")?;
    cursor.string()?;
    let replace = cursor.eat("REPLACE");
    cursor.eat("IGNORE");
    if !cursor.eat_all(&["INTO", "TABLE"]) {
        return None;
    }
    Some(Load {
        local,
        replace,
        table: cursor.object_name()?,
    })
}
