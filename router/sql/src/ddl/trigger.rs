//! What CREATE TRIGGER says in front of the body.

use crate::cursor::Cursor;
use crate::ident::ObjectName;

/// `CREATE TRIGGER name BEFORE INSERT ON table FOR EACH ROW body`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggerHead {
    /// Its name.
    pub name: ObjectName,
    /// Upper case, `BEFORE INSERT`.
    pub event: String,
    /// The table whose rows it runs for.
    pub table: ObjectName,
    /// First byte of the body.
    pub body: usize,
    /// OR REPLACE or IF NOT EXISTS was said: one of its name may be there.
    pub may_be_there: bool,
}

/// Reads it; `None` for other statements.
pub fn trigger(mut c: Cursor<'_>) -> Option<TriggerHead> {
    if !c.eat("CREATE") {
        return None;
    }
    let replaces = c.is_word("OR");
    // OR REPLACE and DEFINER = user@host come first.
    while !c.eat("TRIGGER") {
        if c.is_word("PROCEDURE") || c.is_word("FUNCTION") || c.is_word("EVENT") {
            return None;
        }
        c.next()?;
    }
    let may_be_there = c.eat_all(&["IF", "NOT", "EXISTS"]) || replaces;
    let name = c.trigger_name()?;
    let mut event = Vec::new();
    while !c.eat("ON") {
        let word = c.next()?;
        event.push(String::from_utf8_lossy(c.bytes(word)).to_ascii_uppercase());
    }
    let table = c.object_name()?;
    c.eat_all(&["FOR", "EACH", "ROW"]);
    if c.eat_one(&["FOLLOWS", "PRECEDES"]).is_some() {
        c.object_name()?;
    }
    Some(TriggerHead {
        name,
        event: event.join(" "),
        table,
        body: c.position(),
        may_be_there,
    })
}
