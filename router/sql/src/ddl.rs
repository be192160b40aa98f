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
pub fn parse(c: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let mut at = c;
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

fn create(mut c: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let or_replace = c.eat_all(&["OR", "REPLACE"]);
    let temporary = c.eat("TEMPORARY");
    if c.eat("TABLE") {
        return create_table(c, or_replace, temporary);
    }
    if c.eat_any(&["DATABASE", "SCHEMA"]) {
        return create_database(c);
    }
    let unique = c.eat("UNIQUE");
    c.eat_one(&["FULLTEXT", "SPATIAL"]);
    if c.eat_any(&["INDEX", "KEY"]) {
        return create_index(c, unique).map(Ok);
    }
    skip_options(&mut c);
    while !c.at_end() {
        if c.eat("VIEW") {
            return create_view(c, or_replace).map(Ok);
        }
        if let Some(kind) = c.eat_one(&ROUTINE_KINDS).or_else(|| c.eat_one(&["SERVER"])) {
            if kind == "PACKAGE" {
                eat_body(&mut c);
            }
            c.eat_all(&["IF", "NOT", "EXISTS"]);
            return routine_named(c, kind).map(Ok);
        }
        c.next();
    }
    None
}

/// Returns the keyword that gives the kind of object of a [`Ddl::Routine`], such as `PROCEDURE`.
pub fn routine_kind(mut c: Cursor<'_>) -> Option<&'static str> {
    c.next();
    c.eat_all(&["OR", "REPLACE"]);
    skip_options(&mut c);
    c.eat("TEMPORARY");
    c.eat_one(&ROUTINE_KINDS)
}

/// Skips the options between CREATE and the object type, since a definer can be named like an object type.
fn skip_options(c: &mut Cursor<'_>) {
    loop {
        if c.eat("ALGORITHM") {
            c.eat_op(Op::Eq);
            c.next();
        } else if c.eat("DEFINER") {
            c.eat_op(Op::Eq);
            c.next();
            if c.is_op(Op::LParen) {
                c.skip_group();
            } else if c.peek().is_some_and(|t| t.kind == TokenKind::UserVar) {
                c.next();
            }
        } else if c.eat_all(&["SQL", "SECURITY"]) {
            c.next();
        } else if !c.eat("AGGREGATE") {
            return;
        }
    }
}

/// Consumes the BODY of `PACKAGE BODY name`, unless `body` is the name of the package.
fn eat_body(c: &mut Cursor<'_>) {
    let mut next = *c;
    let begins = ["AS", "IS", "SQL", "COMMENT"];
    if next.eat("BODY") && !begins.iter().any(|w| next.is_word(w)) {
        *c = next;
    }
}

fn create_view(mut c: Cursor<'_>, replace: bool) -> Option<Ddl> {
    let if_not_exists = c.eat_all(&["IF", "NOT", "EXISTS"]);
    let view = c.object_name()?;
    if c.is_op(Op::LParen) {
        c.skip_group()?;
    }
    c.expect_word("AS")?;
    Some(Ddl::CreateView {
        view,
        replace,
        if_not_exists,
        query: c.index,
    })
}

fn create_database(mut c: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let if_not_exists = c.eat_all(&["IF", "NOT", "EXISTS"]);
    let name = c.name()?;
    let mut shard = None;
    while !c.at_end() {
        let start = c.position();
        if c.eat_all(&["DEFAULT", "SHARD"]) {
            c.eat_op(Op::Eq);
            let Some(s) = c.name_or_string() else {
                return Some(Err(c.error("the name of the database's default shard")));
            };
            shard = Some((start..c.end_of_last(), s));
        } else {
            c.next();
        }
    }
    Some(Ok(Ddl::CreateDatabase {
        name,
        if_not_exists,
        shard,
    }))
}

fn create_index(mut c: Cursor<'_>, unique: bool) -> Option<Ddl> {
    c.eat_all(&["IF", "NOT", "EXISTS"]);
    c.name()?;
    if c.eat("USING") {
        c.next();
    }
    c.expect_word("ON")?;
    let table = c.object_name()?;
    Some(Ddl::CreateIndex {
        table,
        unique,
        columns: c.fully_indexed_columns().unwrap_or_default(),
    })
}

fn create_table(
    mut c: Cursor<'_>,
    or_replace: bool,
    temporary: bool,
) -> Option<Result<Ddl, ClauseError>> {
    let if_not_exists = c.eat_all(&["IF", "NOT", "EXISTS"]);
    let table = c.object_name()?;
    let mut out = CreateTable {
        table,
        temporary,
        if_not_exists,
        or_replace,
        like: None,
        query: None,
        rule: None,
        clause: None,
        foreign_keys: Vec::new(),
    };
    if c.eat("LIKE") {
        out.like = Some(c.object_name()?);
    } else if c.is_op(Op::LParen) && c.is_word_at(1, "LIKE") {
        c.index += 2;
        out.like = Some(c.object_name()?);
        c.eat_op(Op::RParen);
    } else if c.is_op(Op::LParen) && !begins_query(c) {
        let open = c.index;
        c.skip_group()?;
        out.foreign_keys = alter::foreign_keys(c.at(open), c.index);
    }
    Some(table_options(&mut c, &mut out).map(|()| Ddl::CreateTable(out)))
}

/// Finds the query, COMMENT and SHARD BY after the column definitions.
fn table_options(c: &mut Cursor<'_>, out: &mut CreateTable) -> Result<(), ClauseError> {
    while !c.at_end() {
        let start = c.position();
        if c.eat_all(&["SHARD", "BY"]) {
            out.rule = Some(parse_rule(c)?);
            out.clause = Some(start..c.end_of_last());
        } else if c.eat("COMMENT") {
            c.eat_op(Op::Eq);
            let fold_case = c.peek().is_some_and(|t| t.fold_case);
            if let (Some(text), None) = (c.string(), &out.rule) {
                out.rule = comment_rule(&text, start, fold_case)?;
            }
        } else if begins_query(*c) {
            out.query = Some(c.index);
            return Ok(());
        } else if c.is_op(Op::LParen) && c.is_word_at(1, "PARTITION") {
            // VALUES introduces partition bounds here. An unclosed list is left for the server to reject.
            c.skip_group().or_else(|| c.next().map(drop));
        } else {
            c.next();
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

fn drop_object(mut c: Cursor<'_>) -> Option<Result<Ddl, ClauseError>> {
    let temporary = c.eat("TEMPORARY");
    if c.eat_any(&["TABLE", "TABLES"]) {
        let if_exists = c.eat_all(&["IF", "EXISTS"]);
        let tables = c.list(Cursor::object_name)?;
        eat_wait(&mut c)?;
        c.eat_one(&["RESTRICT", "CASCADE"]);
        let drop = Ddl::DropTable {
            tables,
            if_exists,
            temporary,
        };
        return Some(expect_end(c, drop));
    }
    if temporary && !c.is_word("SEQUENCE") {
        return Some(Err(c.error("TABLE or SEQUENCE after DROP TEMPORARY")));
    }
    if c.eat_any(&["DATABASE", "SCHEMA"]) {
        let if_exists = c.eat_all(&["IF", "EXISTS"]);
        let name = c.name()?;
        return Some(expect_end(c, Ddl::DropDatabase { name, if_exists }));
    }
    if c.eat_any(&["INDEX", "KEY"]) {
        c.eat_all(&["IF", "EXISTS"]);
        c.name()?;
        let table = c.eat("ON").then(|| c.object_name())??;
        return Some(Ok(Ddl::DropIndex(table)));
    }
    if c.eat("VIEW") {
        let if_exists = c.eat_all(&["IF", "EXISTS"]);
        let views = c.list(Cursor::object_name)?;
        c.eat_one(&["RESTRICT", "CASCADE"]);
        return Some(expect_end(c, Ddl::DropView { views, if_exists }));
    }
    let kind = c.eat_one(&ROUTINE_KINDS)?;
    c.eat_all(&["IF", "EXISTS"]);
    if kind == "TRIGGER" {
        let name = c.trigger_name()?;
        return Some(expect_end(c, Ddl::Routine(name)));
    }
    routine_named(c, kind).map(Ok)
}

fn routine_named(mut c: Cursor<'_>, kind: &str) -> Option<Ddl> {
    let name = match kind {
        "TRIGGER" => c.trigger_name(),
        _ => c.object_name(),
    };
    name.map(Ddl::Routine)
}

/// Returns `parsed` if no tokens remain. Needed for statements whose original text is not sent to the shards,
/// because no server would reject the trailing tokens.
pub(crate) fn expect_end<T>(c: Cursor<'_>, parsed: T) -> Result<T, ClauseError> {
    require(c.at_end(), &c, "the end of the statement").map(|()| parsed)
}

fn rename(mut c: Cursor<'_>) -> Option<Ddl> {
    c.eat_one(&["TABLE", "TABLES"])?;
    let if_exists = c.eat_all(&["IF", "EXISTS"]);
    let pairs = c.list(|c| {
        let from = c.object_name()?;
        eat_wait(c)?;
        c.expect_word("TO")?;
        Some((from, c.object_name()?))
    })?;
    c.at_end().then_some(Ddl::RenameTable { pairs, if_exists })
}

/// The seconds of `WAIT n` (0 for `NOWAIT`) in DROP TABLE or TRUNCATE, which shards receive without the
/// clause. `None` without it, and for other statements.
pub fn lock_wait_seconds(mut c: Cursor<'_>) -> Option<u32> {
    let verb = c.eat_one(&["DROP", "TRUNCATE"])?;
    if !c.eat_any(&["TABLE", "TABLES"]) && verb == "DROP" {
        return None;
    }
    c.eat_all(&["IF", "EXISTS"]);
    c.list(Cursor::object_name)?;
    match c.eat_one(&["WAIT", "NOWAIT"])? {
        "WAIT" => std::str::from_utf8(c.bytes(c.peek()?)).ok()?.parse().ok(),
        _ => Some(0),
    }
}

/// True if RENAME TABLE or ALTER TABLE has `NOWAIT` after a table name.
pub fn has_nowait(mut c: Cursor<'_>) -> bool {
    let mut find = || {
        while !c.eat_any(&["TABLE", "TABLES"]) {
            c.next()?;
        }
        c.eat_all(&["IF", "EXISTS"]);
        loop {
            c.object_name()?;
            if c.eat("NOWAIT") {
                return Some(());
            }
            eat_wait(&mut c)?;
            c.eat_one(&["TO"])?;
            c.object_name()?;
            c.expect_op(Op::Comma)?;
        }
    };
    find().is_some()
}

/// Consumes an optional `WAIT n` or `NOWAIT`; returns `None` if WAIT has no number.
pub(crate) fn eat_wait(c: &mut Cursor<'_>) -> Option<()> {
    if c.eat("WAIT") {
        c.next().filter(|t| t.kind == TokenKind::Int)?;
    } else {
        c.eat("NOWAIT");
    }
    Some(())
}

#[cfg(test)]
mod tests;
