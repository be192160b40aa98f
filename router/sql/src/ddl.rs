//! DDL parser. Extracts only what the catalog needs from the tokens.

use crate::cursor::Cursor;
use crate::ident::ObjectName;
use crate::lexer::{Op, TokenKind};
use crate::shard_by::{ClauseError, Rule, parse_rule, require};
use std::ops::Range;

mod algorithm;
mod alter;
mod constraints;
mod trigger;
pub use algorithm::AlterClauses;
pub use alter::{AlterAction, ForeignKeyClause, ReferenceAction};
pub use constraints::{AddedForeignKey, ConstraintClauses, DeclaredIndex};
pub use trigger::{TriggerHead, trigger};

/// The kinds of objects of a [`Ddl::Routine`].
const ROUTINE_KINDS: [&str; 6] = [
    "PROCEDURE",
    "FUNCTION",
    "TRIGGER",
    "EVENT",
    "SEQUENCE",
    "PACKAGE",
];

/// A DDL statement.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // a statement keeps it in a box
pub enum Ddl {
    /// CREATE TABLE.
    CreateTable(CreateTable),
    /// DROP TABLE.
    DropTable {
        /// The tables.
        tables: Vec<ObjectName>,
        /// IF EXISTS.
        if_exists: bool,
        /// TEMPORARY.
        temporary: bool,
    },
    /// ALTER TABLE.
    AlterTable {
        /// The table.
        table: ObjectName,
        /// IF EXISTS.
        if_exists: bool,
        /// The actions, in as much detail as the catalog needs.
        actions: Vec<AlterAction>,
    },
    /// RENAME TABLE a TO b, ...
    RenameTable {
        /// Old and new names.
        pairs: Vec<(ObjectName, ObjectName)>,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// TRUNCATE TABLE.
    Truncate(ObjectName),
    /// CREATE INDEX.
    CreateIndex {
        /// The table.
        table: ObjectName,
        /// UNIQUE.
        unique: bool,
        /// The fully indexed columns (no prefixes or expressions).
        columns: Vec<String>,
    },
    /// DROP INDEX.
    DropIndex(ObjectName),
    /// CREATE DATABASE, with an optional default shard.
    CreateDatabase {
        /// The database name.
        name: String,
        /// IF NOT EXISTS.
        if_not_exists: bool,
        /// The DEFAULT SHARD clause: its byte range and the shard name.
        shard: Option<(Range<usize>, String)>,
    },
    /// DROP DATABASE.
    DropDatabase {
        /// The database name.
        name: String,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// ALTER DATABASE.
    AlterDatabase(Option<String>),
    /// CREATE [OR REPLACE] VIEW.
    CreateView {
        /// The view.
        view: ObjectName,
        /// OR REPLACE (or ALTER VIEW).
        replace: bool,
        /// IF NOT EXISTS.
        if_not_exists: bool,
        /// Token index of the query.
        query: usize,
    },
    /// DROP VIEW.
    DropView {
        /// The views.
        views: Vec<ObjectName>,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// CREATE, ALTER or DROP of a routine, trigger, event or sequence.
    Routine(ObjectName),
    /// ANALYZE, OPTIMIZE, CHECK, REPAIR, CHECKSUM TABLE.
    Maintain(Vec<ObjectName>),
}

/// The parts of CREATE TABLE that the catalog needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTable {
    /// The table.
    pub table: ObjectName,
    /// TEMPORARY.
    pub temporary: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// OR REPLACE.
    pub or_replace: bool,
    /// The source table of CREATE TABLE ... LIKE.
    pub like: Option<ObjectName>,
    /// Token index of the query in CREATE TABLE ... SELECT, including any opening parentheses.
    pub query: Option<usize>,
    /// The sharding rule from the SHARD BY clause or the table comment.
    pub rule: Option<Rule>,
    /// Byte range of the SHARD BY clause, which must not be sent to the shards.
    pub clause: Option<Range<usize>>,
    /// The table's foreign keys.
    pub foreign_keys: Vec<ForeignKeyClause>,
}

/// Parses a DDL statement; returns `None` for other statements, and an error for a malformed Shardwright
/// clause.
pub fn parse(cursor: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let mut at = cursor;
    if at.eat("CREATE") {
        return create(at);
    }
    if at.eat("ALTER") {
        return alter::parse(at).map(Ok);
    }
    if at.eat("DROP") {
        return drop_object(at);
    }
    if at.eat("RENAME") {
        return rename(at).map(Ok);
    }
    if at.eat("TRUNCATE") {
        at.eat("TABLE");
        let table = at.object_name()?;
        eat_wait(&mut at)?;
        return Some(expect_end(at, Ddl::Truncate(table)));
    }
    if at.eat_any(&["ANALYZE", "OPTIMIZE", "CHECK", "REPAIR", "CHECKSUM"]) {
        at.eat_one(&["NO_WRITE_TO_BINLOG", "LOCAL"]);
        at.eat_one(&["TABLE", "TABLES"])?;
        return Some(Ok(Ddl::Maintain(at.list(Cursor::object_name)?)));
    }
    None
}

/// The words between CREATE and TABLE.
#[derive(Clone, Copy)]
struct TableModifiers {
    or_replace: bool,
    temporary: bool,
}

fn create(mut cursor: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let or_replace = cursor.eat_all(&["OR", "REPLACE"]);
    let temporary = cursor.eat("TEMPORARY");
    if cursor.eat("TABLE") {
        let modifiers = TableModifiers {
            or_replace,
            temporary,
        };
        return create_table(cursor, modifiers);
    }
    if cursor.eat_any(&["DATABASE", "SCHEMA"]) {
        return create_database(cursor);
    }
    let unique = cursor.eat("UNIQUE");
    cursor.eat_one(&["FULLTEXT", "SPATIAL"]);
    if cursor.eat_any(&["INDEX", "KEY"]) {
        return create_index(cursor, unique).map(Ok);
    }
    skip_options(&mut cursor);
    while !cursor.at_end() {
        if cursor.eat("VIEW") {
            return create_view(cursor, or_replace).map(Ok);
        }
        if let Some(kind) = cursor
            .eat_one(&ROUTINE_KINDS)
            .or_else(|| cursor.eat_one(&["SERVER"]))
        {
            if kind == "PACKAGE" {
                eat_body(&mut cursor);
            }
            cursor.eat_all(&["IF", "NOT", "EXISTS"]);
            return routine_named(cursor, kind).map(Ok);
        }
        cursor.next();
    }
    None
}

/// Returns the keyword that gives the kind of object of a [`Ddl::Routine`], such as `PROCEDURE`.
pub fn routine_kind(mut cursor: Cursor<'_>) -> Option<&'static str> {
    cursor.next();
    cursor.eat_all(&["OR", "REPLACE"]);
    skip_options(&mut cursor);
    cursor.eat("TEMPORARY");
    cursor.eat_one(&ROUTINE_KINDS)
}

/// Skips the options between CREATE and the object type, since a definer can be named like an object type.
fn skip_options(cursor: &mut Cursor<'_>) {
    loop {
        if cursor.eat("ALGORITHM") {
            cursor.eat_op(Op::Eq);
            cursor.next();
        } else if cursor.eat("DEFINER") {
            cursor.eat_op(Op::Eq);
            cursor.next();
            if cursor.is_op(Op::LParen) {
                cursor.skip_group();
            } else if cursor.peek().is_some_and(|t| t.kind == TokenKind::UserVar) {
                cursor.next();
            }
        } else if cursor.eat_all(&["SQL", "SECURITY"]) {
            cursor.next();
        } else if !cursor.eat("AGGREGATE") {
            return;
        }
    }
}

/// Consumes the BODY of `PACKAGE BODY name`, unless `body` is the name of the package.
fn eat_body(cursor: &mut Cursor<'_>) {
    let mut next = *cursor;
    let begins = ["AS", "IS", "SQL", "COMMENT"];
    if next.eat("BODY") && !begins.iter().any(|w| next.is_word(w)) {
        *cursor = next;
    }
}

fn create_view(mut cursor: Cursor<'_>, replace: bool) -> Option<Ddl> {
    let if_not_exists = cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    let view = cursor.object_name()?;
    if cursor.is_op(Op::LParen) {
        cursor.skip_group()?;
    }
    cursor.expect_word("AS")?;
    Some(Ddl::CreateView {
        view,
        replace,
        if_not_exists,
        query: cursor.index,
    })
}

fn create_database(mut cursor: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let if_not_exists = cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    let name = cursor.name()?;
    let mut shard = None;
    while !cursor.at_end() {
        let start = cursor.position();
        if cursor.eat_all(&["DEFAULT", "SHARD"]) {
            cursor.eat_op(Op::Eq);
            let Some(s) = cursor.name_or_string() else {
                return Some(Err(cursor.error("the name of the database's default shard")));
            };
            shard = Some((start..cursor.end_of_last(), s));
        } else {
            cursor.next();
        }
    }
    Some(Ok(Ddl::CreateDatabase {
        name,
        if_not_exists,
        shard,
    }))
}

fn create_index(mut cursor: Cursor<'_>, unique: bool) -> Option<Ddl> {
    cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    cursor.name()?;
    if cursor.eat("USING") {
        cursor.next();
    }
    cursor.expect_word("ON")?;
    let table = cursor.object_name()?;
    Some(Ddl::CreateIndex {
        table,
        unique,
        columns: cursor.fully_indexed_columns().unwrap_or_default(),
    })
}

fn create_table(
    mut cursor: Cursor<'_>,
    modifiers: TableModifiers,
) -> Option<Result<Ddl, ClauseError>> {
    let if_not_exists = cursor.eat_all(&["IF", "NOT", "EXISTS"]);
    let table = cursor.object_name()?;
    let mut out = CreateTable {
        table,
        temporary: modifiers.temporary,
        if_not_exists,
        or_replace: modifiers.or_replace,
        like: None,
        query: None,
        rule: None,
        clause: None,
        foreign_keys: Vec::new(),
    };
    if cursor.eat("LIKE") {
        out.like = Some(cursor.object_name()?);
    } else if cursor.is_op(Op::LParen) && cursor.is_word_at(1, "LIKE") {
        cursor.index += 2;
        out.like = Some(cursor.object_name()?);
        cursor.eat_op(Op::RParen);
    } else if cursor.is_op(Op::LParen) && !begins_query(cursor) {
        let open = cursor.index;
        cursor.skip_group()?;
        out.foreign_keys = alter::foreign_keys(cursor.at(open), cursor.index);
    }
    Some(table_options(&mut cursor, &mut out).map(|()| Ddl::CreateTable(out)))
}

/// Finds the query, COMMENT and SHARD BY after the column definitions.
fn table_options(cursor: &mut Cursor<'_>, out: &mut CreateTable) -> Result<(), ClauseError> {
    while !cursor.at_end() {
        let start = cursor.position();
        if cursor.eat_all(&["SHARD", "BY"]) {
            out.rule = Some(parse_rule(cursor)?);
            out.clause = Some(start..cursor.end_of_last());
        } else if cursor.eat("COMMENT") {
            cursor.eat_op(Op::Eq);
            let fold_case = cursor.peek().is_some_and(|t| t.fold_case);
            if let (Some(text), None) = (cursor.string(), &out.rule) {
                out.rule = comment_rule(&text, start, fold_case)?;
            }
        } else if begins_query(*cursor) {
            out.query = Some(cursor.index);
            return Ok(());
        } else if cursor.is_op(Op::LParen) && cursor.is_word_at(1, "PARTITION") {
            // VALUES introduces partition bounds here. An unclosed list is left for the server to reject.
            cursor.skip_group().or_else(|| cursor.next().map(drop));
        } else {
            cursor.next();
        }
    }
    Ok(())
}

/// True if a query starts at the cursor, inside any number of parentheses.
fn begins_query(mut c: Cursor<'_>) -> bool {
    while c.eat_op(Op::LParen) {}
    let is_with =
        c.is_word("WITH") && !(c.is_word_at(1, "SYSTEM") && c.is_word_at(2, "VERSIONING"));
    is_with || c.eat_any(&["SELECT", "TABLE", "VALUES"])
}

/// True if a table comment begins with SHARD BY.
fn is_rule_text(comment: &str) -> bool {
    let mut words = comment.split_ascii_whitespace();
    let mut is_next = |word| words.next().is_some_and(|w| w.eq_ignore_ascii_case(word));
    is_next("SHARD") && is_next("BY")
}

/// Parses the sharding rule in a table comment such as 'shard by hash(user_id)'.
fn comment_rule(text: &str, at: usize, fold_case: bool) -> Result<Option<Rule>, ClauseError> {
    let mode = crate::LexMode::default();
    let flavor = crate::Flavor::default().with_lower_case_names(fold_case);
    let Ok(l) = crate::Lexed::new(text.as_bytes(), mode, flavor) else {
        let expected = "a complete SHARD BY clause in the table comment";
        return if is_rule_text(text) {
            Err(ClauseError { at, expected })
        } else {
            Ok(None)
        };
    };
    let mut c = Cursor::new(text.as_bytes(), &l.tokens, mode);
    if !c.eat_all(&["SHARD", "BY"]) {
        return Ok(None);
    }
    parse_rule(&mut c).map(Some).map_err(|e| ClauseError {
        at,
        expected: e.expected,
    })
}

fn drop_object(mut cursor: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let temporary = cursor.eat("TEMPORARY");
    if cursor.eat_any(&["TABLE", "TABLES"]) {
        let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
        let tables = cursor.list(Cursor::object_name)?;
        eat_wait(&mut cursor)?;
        cursor.eat_one(&["RESTRICT", "CASCADE"]);
        let drop = Ddl::DropTable {
            tables,
            if_exists,
            temporary,
        };
        return Some(expect_end(cursor, drop));
    }
    if temporary && !cursor.is_word("SEQUENCE") {
        return Some(Err(cursor.error("TABLE or SEQUENCE after DROP TEMPORARY")));
    }
    if cursor.eat_any(&["DATABASE", "SCHEMA"]) {
        let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
        let name = cursor.name()?;
        return Some(expect_end(cursor, Ddl::DropDatabase { name, if_exists }));
    }
    if cursor.eat_any(&["INDEX", "KEY"]) {
        cursor.eat_all(&["IF", "EXISTS"]);
        cursor.name()?;
        let table = cursor.eat("ON").then(|| cursor.object_name())??;
        return Some(Ok(Ddl::DropIndex(table)));
    }
    if cursor.eat("VIEW") {
        let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
        let views = cursor.list(Cursor::object_name)?;
        cursor.eat_one(&["RESTRICT", "CASCADE"]);
        return Some(expect_end(cursor, Ddl::DropView { views, if_exists }));
    }
    let kind = cursor.eat_one(&ROUTINE_KINDS)?;
    cursor.eat_all(&["IF", "EXISTS"]);
    if kind == "TRIGGER" {
        let name = cursor.trigger_name()?;
        return Some(expect_end(cursor, Ddl::Routine(name)));
    }
    routine_named(cursor, kind).map(Ok)
}

fn routine_named(mut cursor: Cursor<'_>, kind: &str) -> Option<Ddl> {
    let name = match kind {
        "TRIGGER" => cursor.trigger_name(),
        _ => cursor.object_name(),
    };
    name.map(Ddl::Routine)
}

/// Returns `parsed` if no tokens remain. Needed for statements whose original text is not sent to the shards,
/// because no server would reject the trailing tokens.
pub(crate) fn expect_end<T>(c: Cursor<'_>, parsed: T) -> Result<T, ClauseError> {
    require(c.at_end(), &c, "the end of the statement").map(|()| parsed)
}

fn rename(mut cursor: Cursor<'_>) -> Option<Ddl> {
    cursor.eat_one(&["TABLE", "TABLES"])?;
    let if_exists = cursor.eat_all(&["IF", "EXISTS"]);
    let pairs = cursor.list(|c| {
        let from = c.object_name()?;
        eat_wait(c)?;
        c.expect_word("TO")?;
        Some((from, c.object_name()?))
    })?;
    cursor
        .at_end()
        .then_some(Ddl::RenameTable { pairs, if_exists })
}

/// The seconds of `WAIT n` (0 for `NOWAIT`) in DROP TABLE or TRUNCATE, which shards receive without the
/// clause. `None` without it, and for other statements.
pub fn lock_wait_seconds(mut cursor: Cursor<'_>) -> Option<u32> {
    let verb = cursor.eat_one(&["DROP", "TRUNCATE"])?;
    if !cursor.eat_any(&["TABLE", "TABLES"]) && verb == "DROP" {
        return None;
    }
    cursor.eat_all(&["IF", "EXISTS"]);
    cursor.list(Cursor::object_name)?;
    match cursor.eat_one(&["WAIT", "NOWAIT"])? {
        "WAIT" => std::str::from_utf8(cursor.bytes(cursor.peek()?))
            .ok()?
            .parse()
            .ok(),
        _ => Some(0),
    }
}

/// True if RENAME TABLE or ALTER TABLE has `NOWAIT` after a table name.
pub fn has_nowait(mut cursor: Cursor<'_>) -> bool {
    let mut find = || {
        while !cursor.eat_any(&["TABLE", "TABLES"]) {
            cursor.next()?;
        }
        cursor.eat_all(&["IF", "EXISTS"]);
        loop {
            cursor.object_name()?;
            if cursor.eat("NOWAIT") {
                return Some(());
            }
            eat_wait(&mut cursor)?;
            cursor.eat_one(&["TO"])?;
            cursor.object_name()?;
            cursor.expect_op(Op::Comma)?;
        }
    };
    find().is_some()
}

/// Consumes an optional `WAIT n` or `NOWAIT`; returns `None` if WAIT has no number.
pub(crate) fn eat_wait(cursor: &mut Cursor<'_>) -> Option<()> {
    if cursor.eat("WAIT") {
        cursor.next().filter(|t| t.kind == TokenKind::Int)?;
    } else {
        cursor.eat("NOWAIT");
    }
    Some(())
}

#[cfg(test)]
mod tests;
