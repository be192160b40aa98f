//! The clauses of ALTER TABLE and CREATE INDEX that determine how a server may run the change.

use super::alter::split_at_commas;
use crate::cursor::Cursor;
use crate::lexer::Op;
use crate::splice::Splices;
use std::ops::Range;

const ALGORITHMS: [&str; 5] = ["DEFAULT", "INSTANT", "NOCOPY", "INPLACE", "COPY"];
const LOCKS: [&str; 4] = ["DEFAULT", "NONE", "SHARED", "EXCLUSIVE"];
/// Words of changes that involve rows, files or other tables, so that an empty copy says nothing about them.
const NEEDS_REAL_TABLE: [&str; 11] = [
    "PARTITION",
    "PARTITIONING",
    "TABLESPACE",
    "DIRECTORY",
    "KEYS",
    "ORDER",
    "IGNORE",
    "FOREIGN",
    "REFERENCES",
    "VERSIONING",
    "UNION",
];
/// Words after DROP that do not start a column name.
pub(super) const NOT_COLUMNS: [&str; 6] =
    ["INDEX", "KEY", "PRIMARY", "FOREIGN", "CONSTRAINT", "CHECK"];

/// What an ALTER TABLE or CREATE INDEX says about its execution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlterClauses {
    /// The ALGORITHM in upper case, unless it is DEFAULT.
    pub algorithm: Option<&'static str>,
    /// The LOCK in upper case, unless it is DEFAULT. ALTER ONLINE TABLE counts as NONE.
    pub lock: Option<&'static str>,
    /// The seconds of WAIT; 0 for NOWAIT.
    pub wait_s: Option<u64>,
    /// The columns that the statement drops.
    pub dropped_columns: Vec<String>,
    /// True if the statement drops an index or a constraint.
    pub drops_index: bool,
    /// True if the statement mentions a CHECK constraint.
    pub has_check: bool,
    /// True if the statement has the same effect on an empty copy of the table without foreign keys.
    pub fits_empty_copy: bool,
    /// True if the statement at most adds indexes on columns, as opposed to expressions.
    pub only_adds_indexes: bool,
    /// True if the statement at most drops or renames indexes.
    pub only_drops_indexes: bool,
    is_create_index: bool,
    /// Byte ranges: the word ONLINE, the table name, and the values of ALGORITHM and LOCK.
    online: Option<Range<usize>>,
    table: Range<usize>,
    algorithms: Vec<Range<usize>>,
    locks: Vec<Range<usize>>,
    /// The byte offset at which clauses can be added.
    insert_at: usize,
}

impl AlterClauses {
    /// Parses a statement from its start; `None` if it is neither ALTER TABLE nor CREATE INDEX.
    pub fn of(start: Cursor<'_>) -> Option<AlterClauses> {
        let mut c = start;
        let mut out = AlterClauses {
            is_create_index: c.eat_one(&["ALTER", "CREATE"])? == "CREATE",
            ..Default::default()
        };
        let online = c.position();
        if c.eat("ONLINE") {
            out.online = Some(online..c.end_of_last());
            out.lock = Some("NONE");
        }
        while !c.eat(if out.is_create_index { "ON" } else { "TABLE" }) {
            c.next()?;
        }
        c.eat_all(&["IF", "EXISTS"]);
        let table = c.position();
        c.object_name()?;
        out.table = table..c.end_of_last();
        out.read_wait(&mut c);
        out.insert_at = c.end_of_last();
        let has = |word: &str| (0..start.rest().len()).any(|n| start.is_word_at(n, word));
        let has_expression = (0..c.rest().len()).any(|n| {
            (c.is_op_at(n, Op::LParen) || c.is_op_at(n, Op::Comma)) && c.is_op_at(n + 1, Op::LParen)
        });
        out.only_adds_indexes = !has_expression
            && !["REPLACE", "PARTITION", "PARTITIONING"]
                .into_iter()
                .any(has);
        out.only_drops_indexes = true;
        for (mut action, _) in split_at_commas(c, usize::MAX) {
            out.read_drop(action);
            if !action.is_any(&["ALGORITHM", "LOCK", "DISABLE", "ENABLE"]) {
                let verb = action.eat_one(&["ADD", "DROP", "RENAME"]);
                if action.is_word("CONSTRAINT") && action.is_word_at(2, "UNIQUE") {
                    action.index += 2;
                }
                let verb = verb
                    .filter(|_| action.is_any(&["INDEX", "KEY", "UNIQUE", "FULLTEXT", "SPATIAL"]));
                out.only_adds_indexes &= out.is_create_index || verb == Some("ADD");
                out.only_drops_indexes &= matches!(verb, Some("DROP" | "RENAME"));
            }
        }
        while !c.at_end() && !c.is_op(Op::Semicolon) {
            if !(out.read_option(&mut c) || out.is_create_index && out.read_wait(&mut c)) {
                c.next();
            }
        }
        if out.is_create_index {
            out.insert_at = c.end_of_last();
        }
        out.fits_empty_copy = !NEEDS_REAL_TABLE.into_iter().any(has);
        out.has_check = has("CHECK");
        Some(out)
    }

    fn read_wait(&mut self, cursor: &mut Cursor<'_>) -> bool {
        let value = cursor.peek_at(1).filter(|_| cursor.is_word("WAIT"));
        let seconds = value.and_then(|t| std::str::from_utf8(cursor.bytes(t)).ok()?.parse().ok());
        if seconds.is_some() {
            *cursor = cursor.at(cursor.index + 2);
        }
        let seconds = seconds.or_else(|| cursor.eat("NOWAIT").then_some(0));
        self.wait_s = seconds.or(self.wait_s);
        seconds.is_some()
    }

    fn read_drop(&mut self, mut cursor: Cursor<'_>) {
        if !cursor.eat("DROP") {
            return;
        }
        if cursor.eat_any(&NOT_COLUMNS) {
            self.drops_index = true;
            return;
        }
        cursor.eat("COLUMN");
        cursor.eat_all(&["IF", "EXISTS"]);
        self.dropped_columns
            .extend(super::alter::column_name(&mut cursor));
    }

    /// Consumes an ALGORITHM or LOCK clause, if the cursor is at one.
    fn read_option(&mut self, at: &mut Cursor<'_>) -> bool {
        let mut c = *at;
        let (chosen, ranges, values) = match c.eat_one(&["ALGORITHM", "LOCK"]) {
            Some("ALGORITHM") => (&mut self.algorithm, &mut self.algorithms, &ALGORITHMS[..]),
            Some(_) => (&mut self.lock, &mut self.locks, &LOCKS[..]),
            None => return false,
        };
        c.eat_op(Op::Eq);
        let start = c.position();
        let Some(value) = c.eat_one(values) else {
            return false;
        };
        ranges.push(start..c.end_of_last());
        *chosen = Some(value).filter(|value| *value != "DEFAULT");
        *at = c;
        true
    }

    /// Returns the statement `text` with the algorithm and the lock left to the server. A plain server cannot
    /// do online all that a cluster can.
    pub fn with_default_options(&self, text: &[u8]) -> String {
        let mut splices = Splices::default();
        if let Some(online) = &self.online {
            splices.replace(online.clone(), "");
        }
        for value in self.algorithms.iter().chain(&self.locks) {
            splices.replace(value.clone(), "DEFAULT");
        }
        String::from_utf8_lossy(&splices.apply(text)).into_owned()
    }

    /// Returns the byte range of the table's name.
    pub fn table_range(&self) -> Range<usize> {
        self.table.clone()
    }

    /// Returns the statement `text` for another table, given by its quoted name, and with these options.
    pub fn rewrite(&self, text: &[u8], table: &str, algorithm: &str, lock: &str) -> Vec<u8> {
        let mut splices = Splices::default();
        if let Some(online) = &self.online {
            splices.replace(online.clone(), "");
        }
        let mut added = String::new();
        for (name, value, ranges) in [
            ("ALGORITHM", algorithm, &self.algorithms),
            ("LOCK", lock, &self.locks),
        ] {
            ranges
                .iter()
                .for_each(|at| splices.replace(at.clone(), value));
            if ranges.is_empty() {
                let separator = if self.is_create_index { "" } else { "," };
                added += &format!(" {name} = {value}{separator}");
            }
        }
        if self.insert_at == self.table.end {
            splices.replace(self.table.clone(), format!(" {table}{added} "));
        } else {
            splices.replace(self.table.clone(), format!(" {table}"));
            splices.replace(self.insert_at..self.insert_at, added);
        }
        splices.apply(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn rewritten(text: &str) -> (AlterClauses, String) {
        let text = text.as_bytes();
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        let clauses = AlterClauses::of(Cursor::new(text, &lexed.tokens, mode)).unwrap();
        let sql = String::from_utf8(clauses.rewrite(text, "p", "COPY", "SHARED")).unwrap();
        (clauses, Vec::from_iter(sql.split_whitespace()).join(" "))
    }

    #[test]
    fn statements_that_only_add_indexes_are_recognized() {
        let keeps = |text: &str| rewritten(text).0.only_adds_indexes;
        assert!(keeps("CREATE INDEX i ON t (a, b(3))"));
        assert!(keeps(
            "ALTER TABLE t ADD KEY (a), ADD INDEX j (b), LOCK = NONE"
        ));
        assert!(!keeps("ALTER TABLE t ADD PRIMARY KEY (a)"));
        assert!(!keeps("CREATE INDEX i ON t (a, (b + 1))"));
        assert!(!keeps("ALTER TABLE t ADD KEY (a), ADD c INT"));
    }

    #[test]
    fn options_are_read_and_replaced() {
        let (clauses, sql) =
            rewritten("ALTER ONLINE TABLE d.t WAIT 3 ADD algorithm INT, DROP b, algorithm inplace");
        assert_eq!(
            sql,
            "ALTER TABLE p WAIT 3 LOCK = SHARED, ADD algorithm INT, DROP b, algorithm COPY"
        );
        assert_eq!(
            (clauses.algorithm, clauses.lock, clauses.wait_s),
            (Some("INPLACE"), Some("NONE"), Some(3))
        );
        assert_eq!(clauses.dropped_columns, ["b"]);
        let (clauses, sql) = rewritten("CREATE INDEX i ON t (a, b) NOWAIT LOCK=NONE");
        assert_eq!(
            sql,
            "CREATE INDEX i ON p (a, b) NOWAIT LOCK=SHARED ALGORITHM = COPY"
        );
        assert_eq!(clauses.wait_s, Some(0));
    }
}
