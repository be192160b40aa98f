//! Finds the foreign keys of CREATE TABLE and ALTER TABLE with their positions, and the columns and indexes
//! that they depend on. The syntax is not validated: a server also parses the statement.

use super::alter::{ForeignKeyClause, references, split_at_commas};
use crate::cursor::Cursor;
use crate::lexer::Op;
use std::ops::Range;

/// A foreign key that a statement adds. Ranges are token indexes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddedForeignKey {
    /// The key. Its columns are also set if it is part of a column definition.
    pub clause: ForeignKeyClause,
    /// The name after CONSTRAINT.
    pub name: Option<String>,
    /// The name after FOREIGN KEY.
    pub index_name: Option<String>,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The whole clause, without ADD.
    pub tokens: Range<usize>,
    /// The index of FOREIGN; `None` if the key is part of a column definition.
    pub keyword: Option<usize>,
    /// The definition or action that contains the clause, including ADD.
    pub item: Range<usize>,
}

/// An index that a statement defines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredIndex {
    /// The fully indexed columns.
    pub columns: Vec<String>,
    /// True for a unique or primary key.
    pub is_unique: bool,
}

/// The parts of CREATE TABLE or ALTER TABLE that concern foreign keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConstraintClauses {
    /// The token ranges of the definitions of CREATE TABLE, or of the actions of ALTER TABLE.
    pub items: Vec<Range<usize>>,
    /// The new foreign keys.
    pub added: Vec<AddedForeignKey>,
    /// The name and token range of each DROP FOREIGN KEY and DROP CONSTRAINT.
    pub dropped: Vec<(String, Range<usize>)>,
    /// The new B-tree indexes.
    pub indexes: Vec<DeclaredIndex>,
    /// The columns that the statement defines.
    pub columns: Vec<String>,
    /// The columns that are declared NOT NULL, or are part of a new primary key.
    pub not_null: Vec<String>,
    /// Old and new column names.
    pub renamed_columns: Vec<(String, String)>,
    /// The dropped columns.
    pub dropped_columns: Vec<String>,
}

impl ConstraintClauses {
    /// Parses CREATE TABLE or ALTER TABLE. The result is empty for other statements.
    pub fn of(c: Cursor<'_>) -> Self {
        let mut out = Self::default();
        out.statement(c);
        out
    }

    fn statement(&mut self, mut cursor: Cursor<'_>) -> Option<()> {
        let verb = cursor.eat_one(&["CREATE", "ALTER"])?;
        let options = ["OR", "REPLACE", "TEMPORARY", "ONLINE", "IGNORE"];
        while cursor.eat_any(&options) {}
        cursor.eat_one(&["TABLE"])?;
        eat_condition(&mut cursor);
        cursor.object_name()?;
        if verb == "CREATE" {
            self.items = self.definitions(cursor)?;
            return Some(());
        }
        super::eat_wait(&mut cursor)?;
        let mut last = cursor;
        while !last.at_end() {
            last.next();
        }
        for (action, end) in split_at_commas(cursor, last.index) {
            self.items.push(action.index..end);
            self.action(action, action.index..end);
        }
        Some(())
    }

    /// Parses definitions in parentheses, and returns their token ranges.
    fn definitions(&mut self, cursor: Cursor<'_>) -> Option<Vec<Range<usize>>> {
        let mut after = cursor;
        cursor.is_op(Op::LParen).then(|| after.skip_group())??;
        let mut items = Vec::new();
        for (item, end) in split_at_commas(cursor.at(cursor.index + 1), after.index - 1) {
            items.push(item.index..end);
            self.definition(item, item.index..end);
        }
        Some(items)
    }

    fn action(&mut self, mut cursor: Cursor<'_>, item: Range<usize>) -> Option<()> {
        let verb = cursor.eat_one(&["ADD", "DROP", "MODIFY", "CHANGE", "RENAME"])?;
        if verb == "DROP" && (cursor.eat_all(&["FOREIGN", "KEY"]) || cursor.eat("CONSTRAINT")) {
            eat_condition(&mut cursor);
            let name = cursor.spelling()?;
            self.dropped.push((name, item.start..cursor.index));
            return Some(());
        }
        let is_column = cursor.eat("COLUMN");
        eat_condition(&mut cursor);
        let others = ["INDEX", "KEY", "PRIMARY", "CHECK", "PARTITION"];
        match verb {
            "ADD" if cursor.is_op(Op::LParen) => drop(self.definitions(cursor)?),
            "ADD" => self.definition(cursor, item)?,
            "MODIFY" => self.column(cursor, item)?,
            "CHANGE" => {
                let old = cursor.spelling()?;
                self.renamed_columns
                    .push((old, cursor.at(cursor.index).spelling()?));
                self.column(cursor, item)?;
            }
            "RENAME" if is_column => {
                let old = cursor.spelling()?;
                cursor.eat("TO");
                self.renamed_columns.push((old, cursor.spelling()?));
            }
            "DROP" if cursor.eat_one(&others).is_none() => {
                self.dropped_columns.push(cursor.spelling()?)
            }
            _ => {}
        }
        Some(())
    }

    fn definition(&mut self, mut cursor: Cursor<'_>, item: Range<usize>) -> Option<()> {
        let start = cursor.index;
        let mut name = None;
        let kinds = ["FOREIGN", "UNIQUE", "PRIMARY", "CHECK"];
        if cursor.eat("CONSTRAINT") && !kinds.iter().any(|kind| cursor.is_word(kind)) {
            eat_condition(&mut cursor);
            name = cursor.spelling();
        }
        let keyword = Some(cursor.index);
        if cursor.eat_all(&["FOREIGN", "KEY"]) {
            let if_not_exists = eat_condition(&mut cursor);
            let index_name = cursor.spelling();
            let columns = cursor.key_columns()?;
            let clause = references(&mut cursor, columns)?;
            self.added.push(AddedForeignKey {
                clause,
                name,
                index_name,
                if_not_exists,
                tokens: start..cursor.index,
                keyword,
                item,
            });
        } else if let Some(kind) = cursor.eat_one(&["PRIMARY", "UNIQUE", "KEY", "INDEX"]) {
            let open = (cursor.index..item.end).find(|i| cursor.at(*i).is_op(Op::LParen))?;
            let columns = cursor.at(open).fully_indexed_columns()?;
            if kind == "PRIMARY" {
                self.not_null.extend(columns.clone());
            }
            let is_unique = matches!(kind, "PRIMARY" | "UNIQUE");
            self.indexes.push(DeclaredIndex { columns, is_unique });
        } else if !cursor.eat_any(&["CHECK", "FULLTEXT", "SPATIAL"]) {
            self.column(cursor, item)?;
        }
        Some(())
    }

    fn column(&mut self, mut cursor: Cursor<'_>, item: Range<usize>) -> Option<()> {
        let column = cursor.spelling()?;
        self.columns.push(column.clone());
        while cursor.index < item.end {
            let start = cursor.index;
            let is_unique = cursor.eat_all(&["UNIQUE", "KEY"]) || cursor.eat("UNIQUE");
            let is_primary = cursor.eat_any(&["KEY", "SERIAL"]);
            if is_unique || is_primary {
                let columns = vec![column.clone()];
                let is_unique = true;
                self.indexes.push(DeclaredIndex { columns, is_unique });
            }
            if is_primary || cursor.eat_all(&["NOT", "NULL"]) || cursor.eat("AUTO_INCREMENT") {
                self.not_null.push(column.clone());
            }
            if cursor.index > start {
                continue;
            }
            let is_named = cursor.eat("CONSTRAINT") && !cursor.is_word("REFERENCES");
            let name = is_named.then(|| cursor.spelling()).flatten();
            if let Some(clause) = references(&mut cursor, vec![column.clone()]) {
                self.added.push(AddedForeignKey {
                    clause,
                    name,
                    index_name: None,
                    if_not_exists: false,
                    tokens: start..cursor.index,
                    keyword: None,
                    item: item.clone(),
                });
            } else if cursor.is_op(Op::LParen) {
                cursor.skip_group()?;
            } else {
                cursor.next()?;
            }
        }
        Some(())
    }
}

/// Consumes IF EXISTS or IF NOT EXISTS.
fn eat_condition(c: &mut Cursor<'_>) -> bool {
    c.eat_all(&["IF", "EXISTS"]) || c.eat_all(&["IF", "NOT", "EXISTS"])
}
