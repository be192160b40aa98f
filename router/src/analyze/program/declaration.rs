//! The head of a CREATE PROCEDURE or CREATE FUNCTION statement: its parameters and their types.

use super::Program;
use catalog::KeyType;
use catalog::column_type::TypeParts;
use catalog::definition::Column;
use catalog::routine::RoutineKind;
use sql::cursor::Cursor;
use sql::{Op, Token, TokenKind};
use std::ops::Range;

/// Keywords that name the other kinds of objects with a definer or a body.
const OTHER_OBJECTS: [&str; 6] = ["TRIGGER", "EVENT", "SEQUENCE", "PACKAGE", "VIEW", "TABLE"];
/// The number of characters that a TEXT value holds in any character set.
const TEXT_CHARS: u32 = 16_383;

impl Program<'_> {
    /// The kind of routine that a CREATE, ALTER or DROP statement is about, with the index of its keyword.
    /// `None` for other objects.
    pub fn routine_kind(self) -> Option<(RoutineKind, usize)> {
        let c = self.at(0);
        let kinds = [RoutineKind::Procedure, RoutineKind::Function];
        // The word after `=` is the definer's name.
        for at in (1..self.tokens.len()).filter(|at| !c.at(at - 1).is_op(Op::Eq)) {
            if let Some(kind) = kinds.into_iter().find(|k| c.is_word_at(at, k.keyword())) {
                return Some((kind, at));
            }
            if OTHER_OBJECTS.iter().any(|word| c.is_word_at(at, word)) {
                break;
            }
        }
        None
    }

    /// The definition of a routine from its PROCEDURE or FUNCTION keyword on.
    pub(crate) fn without_definer(self) -> Self {
        self.tail(self.routine_kind().map_or(0, |(_, at)| at))
    }

    /// Parses the parameters, and returns them with the index of the token that follows their list.
    pub(crate) fn parameters(self) -> Option<(Vec<Parameter>, usize)> {
        let (_, keyword) = self.routine_kind()?;
        let mut c = self.at(keyword + 1);
        c.eat_all(&["IF", "NOT", "EXISTS"]);
        c.object_name()?;
        let (items, end) = list_items(c)?;
        let parameter = |item: Range<usize>| {
            let mut c = c.at(item.start);
            let mode = c.eat_one(&["IN", "OUT", "INOUT"]);
            let name = c.name()?;
            let words = self.tokens.get(c.index..item.end)?.iter();
            let words = words.filter(|t| !matches!(t.kind, TokenKind::Op(_)));
            let word = |t: &Token| String::from_utf8_lossy(c.bytes(*t)).to_lowercase();
            Some(Parameter {
                name,
                is_output: mode.is_some_and(|mode| mode != "IN"),
                data_type: words.map(word).collect(),
            })
        };
        let all: Option<Vec<_>> = items.into_iter().map(parameter).collect();
        Some((all?, end))
    }
}

/// A parameter of a routine.
#[derive(Debug, Clone)]
pub(crate) struct Parameter {
    pub name: String,
    /// OUT or INOUT.
    pub is_output: bool,
    /// The words and numbers of the type, in lower case.
    data_type: Vec<String>,
}

/// Returns the token ranges of the items in the parentheses at `cursor`, and the index after them.
pub(super) fn list_items(mut cursor: Cursor<'_>) -> Option<(Vec<Range<usize>>, usize)> {
    cursor.expect_op(Op::LParen)?;
    let mut items = cursor.list(|c| {
        let start = c.index;
        c.skip_item()?;
        Some(start..c.index)
    })?;
    cursor.expect_op(Op::RParen)?;
    items.retain(|item| !item.is_empty());
    Some((items, cursor.index))
}

impl Parameter {
    /// The type to which a server converts the argument, if it then compares with a sharding key column of
    /// type `key` as that column's own values do.
    pub(crate) fn key_type(&self, key: &KeyType, database_collation: &str) -> Option<KeyType> {
        let (base, rest) = self.data_type.split_first()?;
        let numbers: Vec<u32> = rest.iter().map_while(|n| n.parse().ok()).collect();
        let options: Vec<&str> = rest
            .iter()
            .skip(numbers.len())
            .map(String::as_str)
            .collect();
        let number = |at: usize| numbers.get(at).copied();
        let own = match (key, base.as_str()) {
            (KeyType::Integer { .. }, _) => integer_type(base, &options)?,
            (
                KeyType::Text {
                    rule, collation, ..
                },
                "char" | "varchar" | "text",
            ) => {
                let own = declared_collation(&options, database_collation)?;
                // With another collation of the character set, a comparison fails or is binary. It can
                // then differ from the column's only in trailing spaces, as CHAR does.
                let ignores_spaces = rule.pad_space && charset(own) == charset(collation);
                (ignores_spaces || own == collation.as_str() && base != "char").then_some(())?;
                let unstated = if base == "text" { TEXT_CHARS } else { 1 };
                KeyType::Text {
                    rule: *rule,
                    collation: collation.clone(),
                    chars: number(0).unwrap_or(unstated),
                }
            }
            _ if !options.is_empty() => return None,
            (_, "decimal" | "numeric") => KeyType::Decimal {
                precision: u8::try_from(number(0)?).ok()?,
                scale: u8::try_from(number(1).unwrap_or(0)).ok()?,
            },
            (_, "date") => KeyType::Date,
            (_, "datetime") => KeyType::DateTime {
                fsp: u8::try_from(number(0).unwrap_or(0)).ok()?,
            },
            (_, "varbinary") => KeyType::Bytes { len: number(0)? },
            (_, "binary") => KeyType::Binary { len: number(0)? },
            (_, "uuid") => KeyType::Uuid,
            _ => return None,
        };
        own.is_compatible(key).then_some(own)
    }
}

fn integer_type(base: &str, options: &[&str]) -> Option<KeyType> {
    let base = if base == "integer" { "int" } else { base };
    let data_type = match options {
        [] | ["signed"] => base.to_string(),
        ["unsigned"] => format!("{base} unsigned"),
        _ => return None,
    };
    let column = Column {
        data_type,
        ..Column::default()
    };
    let (min, max) = TypeParts::of(&column).integer_bounds()?;
    Some(KeyType::Integer { min, max })
}

/// The collation of a string type with these options, or only its character set if that is all they name.
fn declared_collation<'a>(options: &[&'a str], of_database: &'a str) -> Option<&'a str> {
    match *options {
        [] => Some(of_database),
        [.., "collate", name] | ["charset", name] | ["character", "set", name] => Some(name),
        _ => None,
    }
}

fn charset(collation: &str) -> &str {
    collation.split('_').next().unwrap_or_default()
}
