//! Parser for LOCK TABLES: the tables, each with the byte range of its lock specification.

use crate::cursor::Cursor;
use crate::ident::ObjectName;
use std::ops::Range;

/// LOCK TABLES.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockTables {
    /// The tables.
    pub tables: Vec<LockedTable>,
    /// Byte range of the trailing WAIT n or NOWAIT; empty if there is none.
    pub tail: Range<usize>,
}

/// A table in LOCK TABLES.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockedTable {
    /// The table name.
    pub table: ObjectName,
    /// The name that statements must use for the table: its alias, or else its own name.
    pub alias: String,
    /// Byte range of the name, alias and lock type.
    pub range: Range<usize>,
}

/// Parses LOCK TABLES; returns `None` for other statements and for invalid syntax.
pub fn parse(mut cursor: Cursor<'_>) -> Option<LockTables> {
    cursor.expect_word("LOCK")?;
    cursor.eat_one(&["TABLES", "TABLE"])?;
    let tables = cursor.list(|c| {
        let start = c.position();
        let table = c.object_name()?;
        let mut alias = table.name.clone();
        if !c.is_any(&["READ", "WRITE", "LOW_PRIORITY"]) {
            c.eat("AS");
            alias = c.name()?;
        }
        kind(c)?;
        // Extend the range to the comma, because dumps put LOCAL in a version comment.
        let range = start..c.position();
        Some(LockedTable {
            table,
            alias,
            range,
        })
    })?;
    let start = cursor.position();
    let tail = match () {
        () if cursor.at_end() => start..start,
        () if cursor.eat("NOWAIT") => start..cursor.end_of_last(),
        () if cursor.eat("WAIT") => {
            cursor.next()?;
            start..cursor.end_of_last()
        }
        () => return None,
    };
    cursor.at_end().then_some(LockTables { tables, tail })
}

fn kind(cursor: &mut Cursor<'_>) -> Option<()> {
    if cursor.eat("READ") {
        cursor.eat("LOCAL");
        return Some(());
    }
    cursor.eat("LOW_PRIORITY");
    cursor.expect_word("WRITE")?;
    cursor.eat("CONCURRENT");
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn read(text: &str) -> Option<Vec<String>> {
        let mode = LexMode::default();
        let lexed = Lexed::new(text.as_bytes(), mode, Flavor::default()).unwrap();
        let lock = parse(Cursor::new(text.as_bytes(), &lexed.tokens, mode))?;
        let ranges = lock.tables.iter().map(|t| t.range.clone());
        let texts = ranges.chain([lock.tail]).map(|r| text[r].to_string());
        Some(texts.collect())
    }

    #[test]
    fn each_table_has_its_part_of_the_text() {
        let all = "LOCK TABLES `a` WRITE, d.b AS x READ LOCAL, c y low_priority write WAIT 5;";
        let parts = [
            "`a` WRITE",
            "d.b AS x READ LOCAL",
            "c y low_priority write ",
            "WAIT 5",
        ];
        let dumped =
            read("LOCK TABLES `a` READ /*!32311 LOCAL */,b READ /*!32311 LOCAL */").unwrap();
        assert_eq!(
            dumped[..2],
            ["`a` READ /*!32311 LOCAL */", "b READ /*!32311 LOCAL */"]
        );
        assert_eq!(read(all).unwrap(), parts);
        assert_eq!(read("lock table t read").unwrap(), ["t read", ""]);
        assert_eq!(
            read("LOCK TABLES `write` WRITE NOWAIT").unwrap()[1],
            "NOWAIT"
        );
        for wrong in [
            "LOCK TABLES t",
            "LOCK TABLES t READ x",
            "LOCK INSTANCE FOR BACKUP",
        ] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
