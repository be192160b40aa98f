//! Parser for the part of CREATE TRIGGER that precedes the body.

use crate::cursor::Cursor;
use crate::ident::ObjectName;

/// `CREATE TRIGGER name BEFORE INSERT ON table FOR EACH ROW body`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggerHead {
    /// The trigger name.
    pub name: ObjectName,
    /// Action time and event in upper case, for example `BEFORE INSERT`.
    pub event: String,
    /// The subject table.
    pub table: ObjectName,
    /// Byte offset of the body.
    pub body: usize,
    /// OR REPLACE or IF NOT EXISTS was specified, so a trigger with this name may already exist.
    pub may_exist: bool,
}

/// Parses the head of CREATE TRIGGER; returns `None` for other statements.
pub fn trigger(mut cursor: Cursor<'_>) -> Option<TriggerHead> {
    cursor.expect_word("CREATE")?;
    let replaces = cursor.is_word("OR");
    // OR REPLACE and DEFINER = user@host come first.
    while !cursor.eat("TRIGGER") {
        if cursor.is_word("PROCEDURE") || cursor.is_word("FUNCTION") || cursor.is_word("EVENT") {
            return None;
        }
        cursor.next()?;
    }
    let may_exist = cursor.eat_all(&["IF", "NOT", "EXISTS"]) || replaces;
    let name = cursor.trigger_name()?;
    let mut event = Vec::new();
    while !cursor.eat("ON") {
        let word = cursor.next()?;
        event.push(String::from_utf8_lossy(cursor.bytes(word)).to_ascii_uppercase());
    }
    let table = cursor.object_name()?;
    cursor.eat_all(&["FOR", "EACH", "ROW"]);
    if cursor.eat_any(&["FOLLOWS", "PRECEDES"]) {
        cursor.object_name()?;
    }
    Some(TriggerHead {
        name,
        event: event.join(" "),
        table,
        body: cursor.position(),
        may_exist,
    })
}
