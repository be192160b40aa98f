//! Parser for ALTER. Extracts the actions that affect keys, names or other tables.

use super::Ddl;
use super::algorithm::NOT_COLUMNS;
use crate::TokenRange;
use crate::cursor::Cursor;
use crate::ident::ObjectName;
use crate::lexer::Op;

/// A foreign key of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignKeyClause {
    /// The referencing columns; empty for a REFERENCES clause inside a column definition.
    pub columns: Vec<String>,
    /// The referenced table.
    pub table: ObjectName,
    /// The referenced columns.
    pub referred: Vec<String>,
    /// ON UPDATE.
    pub on_update: ReferenceAction,
    /// ON DELETE.
    pub on_delete: ReferenceAction,
}

/// The referential action applied to child rows when their parent row is updated or deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReferenceAction {
    /// RESTRICT, NO ACTION, or unspecified.
    #[default]
    Restrict,
    /// CASCADE.
    Cascade,
    /// SET NULL.
    SetNull,
    /// SET DEFAULT.
    SetDefault,
}

/// An action of ALTER TABLE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterAction {
    /// DROP, MODIFY, CHANGE, ALTER or RENAME of a column.
    Column(String),
    /// MODIFY, or a CHANGE that keeps the name. Reported in addition to [`Self::Column`].
    Redefined {
        /// The column name.
        column: String,
        /// Token range of the whole action.
        tokens: TokenRange,
    },
    /// RENAME COLUMN, or a CHANGE to another name. Reported in addition to [`Self::Column`].
    Renamed {
        /// The current column name.
        column: String,
        /// The new column name.
        name: String,
    },
    /// CONVERT TO CHARACTER SET.
    Converted,
    /// Changes the table's default character set or collation, used by columns defined without one.
    DefaultCollation,
    /// Adds a UNIQUE or PRIMARY key with these fully indexed columns (empty if they could not be parsed).
    UniqueKey(Vec<String>),
    /// Adds an AUTO_INCREMENT column, which generates ids for the existing rows.
    AddAutoIncrement,
    /// MODIFY or CHANGE of a column to AUTO_INCREMENT, which generates ids for rows that have no value.
    MakeAutoIncrement {
        /// The current column name.
        column: String,
        /// The new column name.
        name: String,
    },
    /// RENAME TO.
    RenameTo(ObjectName),
    /// ADD FOREIGN KEY.
    ForeignKey(ForeignKeyClause),
    /// COMMENT = 'shard by ...'. A sharding rule cannot be changed this way.
    RuleComment,
    /// EXCHANGE PARTITION with the given table; `None` for CONVERT PARTITION and CONVERT TABLE, which create
    /// or remove a table.
    ExchangePartition(Option<ObjectName>),
    /// Anything else.
    Other,
}

/// Parses the rest of an ALTER statement.
pub(super) fn parse(mut cursor: Cursor<'_>) -> Option<Ddl> {
    if cursor.eat_any(&["DATABASE", "SCHEMA"]) {
        return Some(Ddl::AlterDatabase(database_name(cursor)));
    }
    cursor.eat_one(&["ONLINE", "IGNORE"]);
    cursor.eat("IGNORE");
    if cursor.eat("TABLE") {
        let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
        let table = cursor.object_name()?;
        super::eat_wait(&mut cursor)?;
        let maintains = ["ANALYZE", "CHECK", "OPTIMIZE", "REPAIR"];
        if cursor.is_word_at(1, "PARTITION") && maintains.iter().any(|w| cursor.is_word(w)) {
            // Partition maintenance returns a result set.
            return Some(Ddl::Maintain(vec![table]));
        }
        return Some(Ddl::AlterTable {
            table,
            if_exists,
            actions: actions(cursor),
        });
    }
    while !cursor.at_end() {
        if cursor.eat("VIEW") {
            let replace = true;
            return super::create_view(cursor, replace);
        }
        if cursor.eat_any(&["PROCEDURE", "FUNCTION", "EVENT", "SEQUENCE", "SERVER"]) {
            cursor.eat_all(&["IF", "EXISTS"]);
            return Some(Ddl::Routine(cursor.object_name()?));
        }
        cursor.next();
    }
    None
}

/// Returns the name after ALTER DATABASE, or `None` if the options follow directly.
fn database_name(mut cursor: Cursor<'_>) -> Option<String> {
    const RESERVED: [&str; 5] = ["DEFAULT", "CHARACTER", "CHAR", "COLLATE", "READ"];
    // These words can also be a database name, in which case an option follows.
    const UNRESERVED: [&str; 3] = ["CHARSET", "COMMENT", "ENCRYPTION"];
    let is_any = |n, words: &[&str]| words.iter().any(|w| cursor.is_word_at(n, w));
    let option_follows = is_any(1, &RESERVED) || is_any(1, &UNRESERVED);
    let is_option = is_any(0, &RESERVED) || is_any(0, &UNRESERVED) && !option_follows;
    cursor.name().filter(|_| !is_option)
}

fn actions(c: Cursor<'_>) -> Vec<AlterAction> {
    let each = split_at_commas(c, usize::MAX).into_iter();
    each.flat_map(|(c, end)| action(c, end)).collect()
}

/// Splits a comma-separated list, up to token `end`, into each item's start cursor and end index.
pub(super) fn split_at_commas(mut cursor: Cursor<'_>, end: usize) -> Vec<(Cursor<'_>, usize)> {
    let mut out = Vec::new();
    while !cursor.at_end() && cursor.index < end {
        let start = cursor;
        cursor.skip_until(|c| c.index >= end || c.is_op(Op::Comma));
        out.push((start, cursor.index));
        cursor.eat_op(Op::Comma);
    }
    out
}

fn action(mut cursor: Cursor<'_>, end: usize) -> Vec<AlterAction> {
    let mut out: Vec<_> = foreign_keys(cursor, end)
        .into_iter()
        .map(AlterAction::ForeignKey)
        .collect();
    out.extend(
        unique_keys(cursor, end)
            .into_iter()
            .map(AlterAction::UniqueKey),
    );
    out.extend(added_auto_increment(cursor, end).or_else(|| modified_auto_increment(cursor, end)));
    out.extend(redefined(cursor, end).or_else(|| collation(cursor, end)));
    out.extend(renamed(cursor));
    if cursor.eat_any(&["DROP", "MODIFY", "CHANGE", "ALTER"]) {
        if !cursor.is_any(&NOT_COLUMNS) && !cursor.is_word("PARTITION") {
            cursor.eat("COLUMN");
            cursor.eat_all(&["IF", "EXISTS"]);
            out.extend(column_name(&mut cursor).map(AlterAction::Column));
        }
    } else if cursor.eat("RENAME") {
        if cursor.eat("COLUMN") {
            cursor.eat_all(&["IF", "EXISTS"]);
            out.extend(column_name(&mut cursor).map(AlterAction::Column));
        } else if !cursor.eat_any(&["INDEX", "KEY"]) {
            cursor.eat_one(&["TO", "AS"]);
            cursor.eat_op(Op::Eq);
            out.extend(cursor.object_name().map(AlterAction::RenameTo));
        }
    } else if cursor.eat("EXCHANGE") {
        let word = (cursor.index..end).find(|i| cursor.at(*i).is_word("TABLE"));
        let other = word.and_then(|i| cursor.at(i + 1).object_name());
        out.push(AlterAction::ExchangePartition(other));
    } else if cursor.eat("CONVERT") && cursor.eat_any(&["PARTITION", "TABLE"]) {
        out.push(AlterAction::ExchangePartition(None));
    } else if !cursor.is_word("ADD") && (cursor.index..end).any(|i| is_rule_comment(cursor.at(i))) {
        // Table options need not be separated by commas.
        out.push(AlterAction::RuleComment);
    }
    if out.is_empty() {
        out.push(AlterAction::Other);
    }
    out
}

fn redefined(mut cursor: Cursor<'_>, end: usize) -> Option<AlterAction> {
    let tokens = TokenRange::new(cursor.index as u32, end as u32);
    let verb = cursor.eat_one(&["MODIFY", "CHANGE"])?;
    cursor.eat("COLUMN");
    cursor.eat_all(&["IF", "EXISTS"]);
    // A table-qualified column name would prevent validating the action on another table.
    let mut plain_name = || cursor.spelling().filter(|_| !cursor.is_op(Op::Dot));
    let column = plain_name()?;
    let keeps_name = verb == "MODIFY" || plain_name()?.eq_ignore_ascii_case(&column);
    keeps_name.then_some(AlterAction::Redefined { column, tokens })
}

fn renamed(mut cursor: Cursor<'_>) -> Option<AlterAction> {
    let is_rename = cursor.eat_all(&["RENAME", "COLUMN"]);
    if !is_rename {
        cursor.eat_one(&["CHANGE"])?;
        cursor.eat("COLUMN");
    }
    cursor.eat_all(&["IF", "EXISTS"]);
    let column = column_name(&mut cursor)?;
    if is_rename {
        cursor.eat("TO");
    }
    let name = column_name(&mut cursor).filter(|name| !name.eq_ignore_ascii_case(&column))?;
    Some(AlterAction::Renamed { column, name })
}

fn collation(cursor: Cursor<'_>, end: usize) -> Option<AlterAction> {
    if cursor.is_word("CONVERT") && cursor.is_word_at(1, "TO") {
        return Some(AlterAction::Converted);
    }
    let has = |word: &&str| (cursor.index..end).any(|i| cursor.at(i).is_word(word));
    let of_column = cursor.is_any(&["ADD", "MODIFY", "CHANGE", "ALTER"]);
    let is_option = !of_column && ["CHARSET", "CHARACTER", "CHAR", "COLLATE"].iter().any(has);
    is_option.then_some(AlterAction::DefaultCollation)
}

fn is_rule_comment(mut cursor: Cursor<'_>) -> bool {
    if !cursor.eat("COMMENT") {
        return false;
    }
    cursor.eat_op(Op::Eq);
    cursor
        .string()
        .is_some_and(|text| super::is_rule_text(&text))
}

/// Consumes a column name, which may start with a dot here.
pub(super) fn column_name(c: &mut Cursor<'_>) -> Option<String> {
    c.eat_op(Op::Dot);
    c.column_name()
}

/// True if an index, constraint or partition definition starts at the cursor.
fn is_non_column_definition(c: &Cursor<'_>) -> bool {
    c.is_any(&NOT_COLUMNS) || c.is_any(&["UNIQUE", "FULLTEXT", "SPATIAL", "PARTITION"])
}

/// Returns the column that an action defines, and leaves the cursor after its name.
fn defined_column(cursor: &mut Cursor<'_>) -> Option<String> {
    let verb = cursor.eat_one(&["ADD", "MODIFY", "CHANGE"])?;
    if is_non_column_definition(cursor) {
        return None;
    }
    cursor.eat("COLUMN");
    cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    cursor.eat_all(&["IF", "EXISTS"]);
    let name = column_name(cursor)?;
    if verb == "CHANGE" {
        column_name(cursor)?;
    }
    Some(name)
}

/// True if an action defines a column as SERIAL, which implies AUTO_INCREMENT and UNIQUE.
fn is_serial(mut cursor: Cursor<'_>, end: usize) -> bool {
    let mut after_name = cursor;
    let mut found = defined_column(&mut after_name).is_some() && after_name.is_word("SERIAL");
    while !found && cursor.index < end {
        // ADD (a INT, b SERIAL)
        let is_listed =
            (cursor.is_op(Op::LParen) || cursor.is_op(Op::Comma)) && cursor.is_word_at(2, "SERIAL");
        found = is_listed
            || cursor.is_word("SERIAL")
                && cursor.is_word_at(1, "DEFAULT")
                && cursor.is_word_at(2, "VALUE");
        cursor.next();
    }
    found
}

/// True if an action has SERIAL, or AUTO_INCREMENT from token `from` on.
fn is_auto_increment(action: Cursor<'_>, from: usize, end: usize) -> bool {
    is_serial(action, end) || (from..end).any(|i| action.at(i).is_word("AUTO_INCREMENT"))
}

fn added_auto_increment(c: Cursor<'_>, end: usize) -> Option<AlterAction> {
    let adds = c.is_word("ADD") && is_auto_increment(c, c.index, end);
    adds.then_some(AlterAction::AddAutoIncrement)
}

fn modified_auto_increment(start: Cursor<'_>, end: usize) -> Option<AlterAction> {
    let mut c = start;
    let column = defined_column(&mut c).filter(|_| !start.is_word("ADD"))?;
    let name = c.at(c.index - 1).name()?;
    is_auto_increment(start, c.index, end)
        .then_some(AlterAction::MakeAutoIncrement { column, name })
}

/// Returns the fully indexed columns of each UNIQUE or PRIMARY KEY in an ADD, MODIFY or CHANGE action.
fn unique_keys(mut cursor: Cursor<'_>, end: usize) -> Vec<Vec<String>> {
    let mut after_name = cursor;
    if let Some(column) = defined_column(&mut after_name) {
        return Vec::from_iter(is_unique(after_name, end).then(|| vec![column]));
    }
    if !cursor.eat("ADD") {
        return Vec::new();
    }
    cursor.eat("COLUMN");
    cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    if !cursor.eat_op(Op::LParen) {
        return Vec::from_iter(unique_index(cursor, end));
    }
    // ADD (a INT KEY, UNIQUE (b))
    let item = |(mut c, end): (Cursor<'_>, usize)| {
        if is_non_column_definition(&c) {
            unique_index(c, end)
        } else {
            column_name(&mut c)
                .filter(|_| is_unique(c, end))
                .map(|name| vec![name])
        }
    };
    split_at_commas(cursor, end)
        .into_iter()
        .filter_map(item)
        .collect()
}

/// True if the column definition at the cursor declares a unique key. There, KEY alone means PRIMARY KEY.
fn is_unique(c: Cursor<'_>, end: usize) -> bool {
    let mut words = (c.index..end).map(|i| c.at(i));
    let is_serial = |w: &Cursor<'_>| w.is_word("SERIAL") && w.is_word_at(1, "DEFAULT");
    c.is_word("SERIAL") || words.any(|w| w.is_word("UNIQUE") || w.is_word("KEY") || is_serial(&w))
}

/// Returns the fully indexed columns of a unique index (empty if they cannot be parsed).
fn unique_index(mut cursor: Cursor<'_>, end: usize) -> Option<Vec<String>> {
    while !(cursor.eat("UNIQUE") || cursor.eat_all(&["PRIMARY", "KEY"])) {
        cursor.next().filter(|_| cursor.index < end)?;
    }
    while cursor.index < end && !cursor.is_op(Op::LParen) {
        cursor.next();
    }
    Some(cursor.fully_indexed_columns().unwrap_or_default())
}

/// Parses every REFERENCES clause between the cursor and token `end`.
pub(super) fn foreign_keys(mut cursor: Cursor<'_>, end: usize) -> Vec<ForeignKeyClause> {
    let mut out = Vec::new();
    let mut columns = Vec::new();
    while cursor.index < end {
        if cursor.eat_all(&["FOREIGN", "KEY"]) {
            cursor.eat_all(&["IF", "NOT", "EXISTS"]);
            if !cursor.is_op(Op::LParen) {
                cursor.name();
            }
            columns = cursor.key_columns().unwrap_or_default();
        } else if cursor.is_word("REFERENCES") {
            out.extend(references(&mut cursor, std::mem::take(&mut columns)));
        } else {
            cursor.next();
        }
    }
    out
}

/// Consumes the REFERENCES clause of a foreign key on `columns`.
pub(super) fn references(
    cursor: &mut Cursor<'_>,
    columns: Vec<String>,
) -> Option<ForeignKeyClause> {
    let table = cursor.eat("REFERENCES").then(|| cursor.object_name())??;
    let referred = cursor.key_columns().unwrap_or_default();
    if cursor.eat("MATCH") {
        cursor.next();
    }
    let (on_update, on_delete) = reference_actions(cursor);
    Some(ForeignKeyClause {
        columns,
        table,
        referred,
        on_update,
        on_delete,
    })
}

/// Parses the ON UPDATE and ON DELETE clauses of a foreign key, in either order.
fn reference_actions(cursor: &mut Cursor<'_>) -> (ReferenceAction, ReferenceAction) {
    let (mut on_update, mut on_delete) = Default::default();
    loop {
        let slot = match () {
            () if cursor.eat_all(&["ON", "UPDATE"]) => &mut on_update,
            () if cursor.eat_all(&["ON", "DELETE"]) => &mut on_delete,
            () => return (on_update, on_delete),
        };
        *slot = match () {
            () if cursor.eat("CASCADE") => ReferenceAction::Cascade,
            () if cursor.eat_all(&["SET", "NULL"]) => ReferenceAction::SetNull,
            () if cursor.eat_all(&["SET", "DEFAULT"]) => ReferenceAction::SetDefault,
            () => {
                cursor.eat("RESTRICT");
                cursor.eat_all(&["NO", "ACTION"]);
                ReferenceAction::Restrict
            }
        };
    }
}
