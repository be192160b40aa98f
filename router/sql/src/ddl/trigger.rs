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
pub fn trigger(mut c: Cursor<'_>) -> Option<TriggerHead> {
    c.expect_word("CREATE")?;
    let replaces = c.is_word("OR");
    // OR REPLACE and DEFINER = user@host come first.
    while !c.eat("TRIGGER") {
        if c.is_word("PROCEDURE") || c.is_word("FUNCTION") || c.is_word("EVENT") {
            return None;
        }
        c.next()?;
    }
    let may_exist = c.eat_all(&["IF", "NOT", "EXISTS"]) || replaces;
    let name = c.trigger_name()?;
    let mut event = Vec::new();
    while !c.eat("ON") {
        let word = c.next()?;
        event.push(String::from_utf8_lossy(c.bytes(word)).to_ascii_uppercase());
    }
    let table = c.object_name()?;
    c.eat_all(&["FOR", "EACH", "ROW"]);
    if c.eat_any(&["FOLLOWS", "PRECEDES"]) {
        c.object_name()?;
    }
    Some(TriggerHead {
        name,
        event: event.join(" "),
        table,
        body: c.position(),
        may_exist,
    })
}
