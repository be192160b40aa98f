//! Parser for the SHARD BY clause and for statements that manage sharding rules.

mod display;
mod interval;
mod options;
mod partition_action;

pub use display::name as plain_name;
pub use interval::{IntervalOption, RulePeriod};
pub use options::{ForeignKeyMode, ForeignKeyOption, RuleOptions};
pub use partition_action::{PartitionAction, PartitionDefinition, PartitionValues};

use crate::cursor::Cursor;
use crate::ddl::expect_end;
use crate::ident::ObjectName;
use crate::lexer::{Op, TokenKind};

/// A range bound or list value as written in a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleValue {
    /// A number with its sign.
    Number(String),
    /// An unquoted string value.
    Text(String),
    /// NULL.
    Null,
    /// MAXVALUE.
    MaxValue,
}

/// A partition of a RANGE rule, holding the values below `upper`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangePart {
    /// Name of the partition.
    pub name: String,
    /// Exclusive upper bound, one value per key column.
    pub upper: Vec<RuleValue>,
    /// The shard that stores the partition.
    pub shard: String,
}

/// A partition of a LIST rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListPart {
    /// Name of the partition.
    pub name: String,
    /// The key tuples of the partition; `None` for DEFAULT.
    pub values: Option<Vec<Vec<RuleValue>>>,
    /// The shard that stores the partition.
    pub shard: String,
}

/// The sharding method of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardBy {
    /// HASH (columns) [ON (shards)]
    Hash {
        /// The sharding key columns.
        columns: Vec<String>,
        /// The shards to distribute over; empty means all.
        shards: Vec<String>,
    },
    /// RANGE (columns) (PARTITION ...)
    Range {
        /// The sharding key columns.
        columns: Vec<String>,
        /// Partitions in ascending order.
        parts: Vec<RangePart>,
    },
    /// LIST (columns) (PARTITION ...)
    List {
        /// The sharding key columns.
        columns: Vec<String>,
        /// The partitions.
        parts: Vec<ListPart>,
    },
    /// REFERENCE: the same rows on every shard.
    Reference,
    /// SINGLE [ON shard]
    Single {
        /// The shard; `None` for the database's default shard.
        shard: Option<String>,
    },
}

impl ShardBy {
    /// Returns the names of the shards in the rule, with repetitions.
    pub fn shard_names(&self) -> impl Iterator<Item = &String> {
        let names: Vec<&String> = match self {
            ShardBy::Hash { shards, .. } => shards.iter().collect(),
            ShardBy::Range { parts, .. } => parts.iter().map(|p| &p.shard).collect(),
            ShardBy::List { parts, .. } => parts.iter().map(|p| &p.shard).collect(),
            ShardBy::Single { shard } => shard.iter().collect(),
            ShardBy::Reference => Vec::new(),
        };
        names.into_iter()
    }
}

/// A sharding rule: the method, and optionally a table whose table group to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The sharding method and placement.
    pub by: ShardBy,
    /// WITH table: joins that table's group. Both tables must have the same method and placement.
    pub with: Option<ObjectName>,
    /// The clauses after the method.
    pub options: RuleOptions,
}

/// A statement that manages sharding rules or DDL jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleStatement {
    /// CREATE SHARDING RULE FOR table ...
    Create {
        /// The table, which does not exist yet.
        table: ObjectName,
        /// The sharding rule.
        rule: Rule,
    },
    /// DROP SHARDING RULE FOR table
    Drop {
        /// The table.
        table: ObjectName,
    },
    /// CREATE SHARDING RULE FOR table FOREIGN KEY ..., which leaves the table's placement as it is.
    DeclareForeignKeys {
        /// The child table, which may exist.
        table: ObjectName,
        /// The declarations.
        keys: Vec<ForeignKeyOption>,
    },
    /// CREATE SHARDING RULE FOR DATABASE database FOREIGN KEYS ...
    CreateForDatabase {
        /// The database, which need not exist.
        database: String,
        /// The default for its foreign keys.
        mode: ForeignKeyMode,
    },
    /// DROP SHARDING RULE FOR DATABASE database
    DropForDatabase {
        /// The database.
        database: String,
    },
    /// ALTER TABLE table RESHARD BY rule, which moves the table's rows.
    Reshard {
        /// The table.
        table: ObjectName,
        /// The new sharding rule.
        rule: Rule,
    },
    /// CANCEL DDL JOB id
    CancelJob {
        /// The job id.
        id: u64,
    },
}

/// A syntax error in a clause: its byte offset and what was expected there.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("at byte {at} of the statement: {expected}")]
pub struct ClauseError {
    /// Byte offset in the statement.
    pub at: usize,
    /// A description of the expected syntax.
    pub expected: &'static str,
}

impl Cursor<'_> {
    /// A syntax error at the next token.
    pub(crate) fn error(&self, expected: &'static str) -> ClauseError {
        let at = self.position();
        ClauseError { at, expected }
    }
}

pub(crate) fn expect_some<T>(
    v: Option<T>,
    c: &Cursor<'_>,
    expected: &'static str,
) -> Result<T, ClauseError> {
    v.ok_or(c.error(expected))
}

pub(crate) fn require(
    matched: bool,
    c: &Cursor<'_>,
    expected: &'static str,
) -> Result<(), ClauseError> {
    expect_some(matched.then_some(()), c, expected)
}

/// Parses the rule after SHARD BY, up to the end of the statement.
pub fn parse_rule(cursor: &mut Cursor<'_>) -> Result<Rule, ClauseError> {
    let by = if cursor.eat("HASH") {
        let columns = columns(cursor)?;
        let mut shards = Vec::new();
        if cursor.eat("ON") {
            shards = expect_some(cursor.name_list(), cursor, "a list of shards: ON (s1, s2)")?;
        }
        ShardBy::Hash { columns, shards }
    } else if cursor.eat("RANGE") {
        ShardBy::Range {
            columns: columns(cursor)?,
            parts: parts(cursor, range_part)?,
        }
    } else if cursor.eat("LIST") {
        ShardBy::List {
            columns: columns(cursor)?,
            parts: parts(cursor, list_part)?,
        }
    } else if cursor.eat("REFERENCE") {
        ShardBy::Reference
    } else if cursor.eat("SINGLE") {
        let shard = cursor.eat("ON").then(|| shard_name(cursor)).transpose()?;
        ShardBy::Single { shard }
    } else {
        let expected = "SHARD BY must be followed by HASH, RANGE, LIST, REFERENCE or SINGLE";
        return Err(cursor.error(expected));
    };
    let mut with = None;
    let has_key = !matches!(by, ShardBy::Reference | ShardBy::Single { .. });
    if has_key && cursor.eat("WITH") {
        let name = cursor.object_name();
        with = Some(expect_some(
            name,
            cursor,
            "WITH must be followed by the table whose table group to join",
        )?);
    }
    let options = RuleOptions::parse(cursor)?;
    require(
        cursor.at_end(),
        cursor,
        "nothing may follow the SHARD BY clause",
    )?;
    Ok(Rule { by, with, options })
}

fn columns(cursor: &mut Cursor<'_>) -> Result<Vec<String>, ClauseError> {
    expect_some(
        cursor.name_list(),
        cursor,
        "the sharding key: column names in parentheses, for example (user_id); expressions are not supported",
    )
}

fn shard_name(c: &mut Cursor<'_>) -> Result<String, ClauseError> {
    expect_some(c.name_or_string(), c, "the name of a shard")
}

fn parts<T>(
    cursor: &mut Cursor<'_>,
    one: fn(&mut Cursor<'_>, String) -> Result<T, ClauseError>,
) -> Result<Vec<T>, ClauseError> {
    let expected = "partitions in parentheses: (PARTITION name VALUES ... ON shard, ...)";
    require(cursor.eat_op(Op::LParen), cursor, expected)?;
    let mut out = Vec::new();
    loop {
        require(cursor.eat("PARTITION"), cursor, "PARTITION")?;
        let name = expect_some(cursor.spelling(), cursor, "the partition's name")?;
        out.push(one(cursor, name)?);
        if cursor.eat_op(Op::RParen) {
            return Ok(out);
        }
        require(
            cursor.eat_op(Op::Comma),
            cursor,
            "a comma or the closing parenthesis of the partitions",
        )?;
    }
}

fn on_shard(c: &mut Cursor<'_>) -> Result<String, ClauseError> {
    require(c.eat("ON"), c, "ON and the shard that holds the partition")?;
    shard_name(c)
}

fn range_part(c: &mut Cursor<'_>, name: String) -> Result<RangePart, ClauseError> {
    let upper = range_bound(c)?;
    let shard = on_shard(c)?;
    Ok(RangePart { name, upper, shard })
}

fn range_bound(cursor: &mut Cursor<'_>) -> Result<Vec<RuleValue>, ClauseError> {
    require(
        cursor.eat_all(&["VALUES", "LESS", "THAN"]),
        cursor,
        "VALUES LESS THAN (bound)",
    )?;
    if cursor.eat("MAXVALUE") {
        Ok(vec![RuleValue::MaxValue])
    } else {
        tuple(cursor)
    }
}

fn list_part(cursor: &mut Cursor<'_>, name: String) -> Result<ListPart, ClauseError> {
    Ok(ListPart {
        name,
        values: list_values(cursor)?,
        shard: on_shard(cursor)?,
    })
}

/// Parses VALUES IN (values), or DEFAULT, for which it returns `None`.
fn list_values(cursor: &mut Cursor<'_>) -> Result<Option<Vec<Vec<RuleValue>>>, ClauseError> {
    if cursor.eat("DEFAULT") {
        return Ok(None);
    }
    require(
        cursor.eat_all(&["VALUES", "IN"]),
        cursor,
        "VALUES IN (values), or DEFAULT",
    )?;
    let mut values = Vec::new();
    require(cursor.is_op(Op::LParen), cursor, "values in parentheses")?;
    let tuples = cursor.is_op_at(1, Op::LParen);
    if tuples {
        cursor.next();
        loop {
            values.push(tuple(cursor)?);
            if cursor.eat_op(Op::RParen) {
                break;
            }
            require(cursor.eat_op(Op::Comma), cursor, "a comma between tuples")?;
        }
    } else {
        values = tuple(cursor)?.into_iter().map(|v| vec![v]).collect();
    }
    Ok(Some(values))
}

fn tuple(cursor: &mut Cursor<'_>) -> Result<Vec<RuleValue>, ClauseError> {
    require(cursor.eat_op(Op::LParen), cursor, "values in parentheses")?;
    let mut out = Vec::new();
    loop {
        out.push(expect_some(
            value(cursor),
            cursor,
            "a number, a string, NULL or MAXVALUE",
        )?);
        if cursor.eat_op(Op::RParen) {
            return Ok(out);
        }
        require(
            cursor.eat_op(Op::Comma),
            cursor,
            "a comma or the closing parenthesis of the values",
        )?;
    }
}

fn value(cursor: &mut Cursor<'_>) -> Option<RuleValue> {
    if cursor.eat("NULL") {
        return Some(RuleValue::Null);
    }
    if cursor.eat("MAXVALUE") {
        return Some(RuleValue::MaxValue);
    }
    if let Some(s) = cursor.string() {
        return Some(RuleValue::Text(s));
    }
    let minus = cursor.eat_op(Op::Minus);
    let t = cursor
        .peek()
        .filter(|t| matches!(t.kind, TokenKind::Int | TokenKind::Decimal))?;
    cursor.next();
    let digits = std::str::from_utf8(cursor.bytes(t)).ok()?;
    Some(RuleValue::Number(format!(
        "{}{digits}",
        if minus { "-" } else { "" }
    )))
}

/// Parses ALTER TABLE table RESHARD BY rule.
fn reshard(mut cursor: Cursor<'_>) -> Option<Result<RuleStatement, ClauseError>> {
    let table = cursor
        .eat_all(&["ALTER", "TABLE"])
        .then(|| cursor.object_name())??;
    cursor.expect_word("RESHARD")?;
    Some((|| {
        require(
            cursor.eat("BY"),
            &cursor,
            "RESHARD must be followed by BY and a sharding rule, as in RESHARD BY HASH (id)",
        )?;
        Ok(RuleStatement::Reshard {
            table,
            rule: parse_rule(&mut cursor)?,
        })
    })())
}

/// Parses the rest of CREATE or DROP SHARDING RULE FOR DATABASE.
fn database_rule(mut cursor: Cursor<'_>, create: bool) -> Result<RuleStatement, ClauseError> {
    let database = expect_some(cursor.name(), &cursor, "the database")?;
    if !create {
        return expect_end(cursor, RuleStatement::DropForDatabase { database });
    }
    require(
        cursor.eat_all(&["FOREIGN", "KEYS"]),
        &cursor,
        "FOREIGN KEYS",
    )?;
    let mode = ForeignKeyMode::parse(&mut cursor, ForeignKeyMode::ColocatedOrNotEnforced);
    let expected = "COLOCATED, NOT ENFORCED, or COLOCATED OR NOT ENFORCED";
    let mode = expect_some(mode, &cursor, expected)?;
    expect_end(cursor, RuleStatement::CreateForDatabase { database, mode })
}

/// Parses CREATE or DROP SHARDING RULE, ALTER TABLE ... RESHARD and CANCEL DDL JOB; returns `None` for other
/// statements.
pub(crate) fn parse_statement(
    mut cursor: Cursor<'_>,
) -> Option<Result<RuleStatement, ClauseError>> {
    if cursor.eat_all(&["CANCEL", "DDL", "JOB"]) {
        let token = cursor.peek().filter(|t| t.kind == TokenKind::Int);
        let id = token.and_then(|t| std::str::from_utf8(cursor.bytes(t)).ok()?.parse().ok());
        let id = expect_some(
            id,
            &cursor,
            "the id of a DDL job (SHOW DDL JOBS lists them)",
        );
        cursor.next();
        return Some(id.and_then(|id| expect_end(cursor, RuleStatement::CancelJob { id })));
    }
    if cursor.is_word("ALTER") {
        return reshard(cursor);
    }
    let create = cursor.eat_all(&["CREATE", "SHARDING", "RULE"]);
    if !create && !cursor.eat_all(&["DROP", "SHARDING", "RULE"]) {
        return None;
    }
    Some((|| {
        require(cursor.eat("FOR"), &cursor, "FOR and the table")?;
        if cursor.eat("DATABASE") {
            return database_rule(cursor, create);
        }
        let table = expect_some(cursor.object_name(), &cursor, "the table")?;
        if !create {
            require(cursor.at_end(), &cursor, "nothing may follow the table")?;
            return Ok(RuleStatement::Drop { table });
        }
        let mut keys = Vec::new();
        while let Some(key) = ForeignKeyOption::parse(&mut cursor)? {
            keys.push(key);
        }
        if !keys.is_empty() {
            return expect_end(cursor, RuleStatement::DeclareForeignKeys { table, keys });
        }
        Ok(RuleStatement::Create {
            table,
            rule: parse_rule(&mut cursor)?,
        })
    })())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn rule(sql: &str) -> Result<Rule, ClauseError> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse_rule(&mut Cursor::new(
            sql.as_bytes(),
            &l.tokens,
            LexMode::default(),
        ))
    }

    #[test]
    fn every_function() {
        let h = rule("HASH (user_id) WITH shop.users").unwrap();
        assert_eq!(
            h.by,
            ShardBy::Hash {
                columns: vec!["user_id".into()],
                shards: vec![]
            }
        );
        assert_eq!(h.with.unwrap().to_string(), "shop.users");
        let r = rule(
            "RANGE (day) (PARTITION a VALUES LESS THAN ('2026-01-01') ON s1, \
             PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)",
        );
        let ShardBy::Range { parts, .. } = r.unwrap().by else {
            panic!()
        };
        assert_eq!(parts[1].upper, [RuleValue::MaxValue]);
        let l = rule(
            "LIST (r, n) (PARTITION a VALUES IN (('n', -1), (NULL, 2)) ON s1, PARTITION o DEFAULT ON s2)",
        );
        let ShardBy::List { parts, .. } = l.unwrap().by else {
            panic!()
        };
        assert_eq!(parts[0].values.as_ref().unwrap()[1][0], RuleValue::Null);
        assert_eq!(parts[1].values, None);
        assert_eq!(rule("REFERENCE").unwrap().by, ShardBy::Reference);
    }

    #[test]
    fn formatted_rules_round_trip() {
        for text in [
            "HASH (user_id) WITH shop.users",
            "RANGE (d) (PARTITION a VALUES LESS THAN ('2026-01-01') ON s1) \
             INTERVAL (1 MONTH) STORE IN (s1, s2) PRECREATE 2 EXPIRE AFTER 90 DAY",
            "HASH (`a b`, `c``d`) ON (s1, `s-2`) WITH `my.db`.t",
            "RANGE (day) (PARTITION a VALUES LESS THAN ('it''s \\\\') ON s1, \
             PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)",
            "LIST (r, n) (PARTITION a VALUES IN (('é', -1), (NULL, 2.50)) ON s1, PARTITION o DEFAULT ON s2)",
            "REFERENCE",
            "SINGLE ON s1",
            "REFERENCE FOREIGN KEY (a, b) NOT ENFORCED WITHOUT CASCADE FOREIGN KEY (c) COLOCATED",
        ] {
            assert_eq!(rule(text).unwrap().to_string(), text);
        }
        let one = rule("list(a)(partition `p` values in (1, 'x')on s1)").unwrap();
        assert_eq!(rule(&one.to_string()), Ok(one));
    }

    #[test]
    fn errors_report_their_position() {
        let e = rule("RANGE (a) (PARTITION x VALUES LESS (1) ON s1)").unwrap_err();
        assert_eq!((e.at, e.expected), (23, "VALUES LESS THAN (bound)"));
        assert!(rule("HASH a").is_err() && rule("MAGIC (a)").is_err());
        assert!(rule("HASH (a) ENGINE=InnoDB").is_err());
    }
}
