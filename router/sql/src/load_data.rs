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
pub fn parse(mut c: Cursor<'_>) -> Option<Load> {
    c.expect_word("LOAD")?;
    c.eat_one(&["DATA", "XML"])?;
    c.eat_one(&["LOW_PRIORITY", "CONCURRENT"]);
    let local = c.eat("LOCAL");
    c.expect_word("INFILE")?;
    c.string()?;
    let replace = c.eat("REPLACE");
    c.eat("IGNORE");
    if !c.eat_all(&["INTO", "TABLE"]) {
        return None;
    }
    Some(Load {
        local,
        replace,
        table: c.object_name()?,
    })
}
