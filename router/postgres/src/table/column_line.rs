//! Parses the line of a column in SHOW CREATE TABLE.

use crate::Obstacle;
use crate::collation::PgCollation;
use crate::column::{DefaultValue, Kind, PgColumn};
use sql::cursor::Cursor;
use sql::ident::quote_name;
use sql::{Op, TokenKind};

/// Returns the collation that a definition means if it shows only the character set. Servers whose defaults
/// differ from these always show the collation.
pub(super) fn default_collation(charset: &str) -> String {
    match charset {
        "latin1" => "latin1_swedish_ci".to_string(),
        other => format!("{other}_general_ci"),
    }
}

fn number(c: &mut Cursor<'_>) -> Option<u64> {
    let token = c.peek().filter(|t| t.kind == TokenKind::Int)?;
    c.next();
    std::str::from_utf8(c.bytes(token)).ok()?.parse().ok()
}

/// A type's name, and what follows it in parentheses.
#[derive(Default)]
struct TypeName {
    name: String,
    numbers: Vec<u64>,
    members: Vec<String>,
    is_unsigned: bool,
    collation: String,
}

fn type_name(cursor: &mut Cursor<'_>, collation: &str) -> Option<TypeName> {
    let mut out = TypeName {
        name: cursor.spelling()?,
        ..TypeName::default()
    };
    let mut more = cursor.eat_op(Op::LParen);
    while more {
        match cursor.peek()?.kind {
            TokenKind::Int => out.numbers.push(number(cursor)?),
            // An exact definition has these for members outside utf8mb3.
            TokenKind::Hex => {
                let token = cursor.next()?;
                let digits = cursor
                    .bytes(token)
                    .strip_prefix(b"x'")?
                    .strip_suffix(b"'")?;
                out.members
                    .push(String::from_utf8(hex::decode(digits).ok()?).ok()?);
            }
            _ => out.members.push(cursor.string()?),
        }
        more = cursor.next()?.kind == TokenKind::Op(Op::Comma);
    }
    out.is_unsigned = cursor.eat("unsigned");
    out.collation = collation.to_string();
    if cursor.eat_all(&["CHARACTER", "SET"]) {
        out.collation = default_collation(&cursor.spelling()?);
    }
    if cursor.eat("COLLATE") {
        out.collation = cursor.spelling()?;
    }
    Some(out)
}

fn kind_of(type_name: TypeName) -> Result<Kind, String> {
    let number = |n: usize| type_name.numbers.get(n).copied().unwrap_or(0);
    let collation = || {
        PgCollation::of(&type_name.collation)
            .ok_or(format!("the collation {}", type_name.collation))
    };
    let integer = |bits: u32| Kind::Integer {
        min: if type_name.is_unsigned {
            0
        } else {
            -(1 << (bits - 1))
        },
        max: (1 << (bits - u32::from(!type_name.is_unsigned))) - 1,
    };
    let large = |suffix: &str| match type_name.name.strip_suffix(suffix)? {
        "tiny" => Some(0xff),
        "" => Some(0xffff),
        "medium" => Some(0xff_ffff),
        _ => Some(0xffff_ffff),
    };
    let max = number(0);
    let fraction = number(0) as u32;
    Ok(
        match (type_name.name.as_str(), large("text"), large("blob")) {
            ("tinyint", ..) => integer(8),
            ("smallint", ..) => integer(16),
            ("mediumint", ..) => integer(24),
            ("int", ..) => integer(32),
            ("bigint", ..) => integer(64),
            ("decimal", ..) => Kind::Decimal {
                digits: max as u32,
                scale: number(1) as u32,
                is_unsigned: type_name.is_unsigned,
            },
            ("float", ..) => Kind::Float,
            ("double", ..) => Kind::Double,
            (name @ ("char" | "varchar"), ..) => Kind::Text {
                max,
                counts_bytes: false,
                is_fixed: name == "char",
                collation: collation()?,
            },
            (_, Some(max), _) => Kind::Text {
                max,
                counts_bytes: true,
                is_fixed: false,
                collation: collation()?,
            },
            (name @ ("binary" | "varbinary"), ..) => Kind::Bytes {
                max,
                is_fixed: name == "binary",
            },
            (_, _, Some(max)) => Kind::Bytes {
                max,
                is_fixed: false,
            },
            ("date", ..) => Kind::Date,
            ("datetime", ..) => Kind::DateTime { fraction },
            ("timestamp", ..) => Kind::Timestamp { fraction },
            ("time", ..) => Kind::Time { fraction },
            ("year", ..) if max != 2 => Kind::Year,
            ("bit", ..) => Kind::Bit,
            ("enum" | "set", ..) if type_name.members.iter().any(String::is_empty) => {
                return Err("an empty ENUM or SET member".to_string());
            }
            ("enum", ..) => Kind::Enum {
                collation: collation()?,
                members: type_name.members.clone(),
            },
            ("set", ..) => Kind::Set {
                collation: collation()?,
            },
            ("json", ..) => Kind::Json,
            ("uuid", ..) => Kind::Uuid,
            (other, ..) => return Err(format!("the type {other}")),
        },
    )
}

fn default_value(cursor: &mut Cursor<'_>, kind: &Kind) -> DefaultValue {
    let ends = |c: &Cursor<'_>| c.peek().is_none_or(|t| t.kind == TokenKind::Word);
    if cursor.eat("NULL") {
        return DefaultValue::Null;
    }
    if cursor.eat("CURRENT_TIMESTAMP") {
        let mut precision = *cursor;
        let fraction = precision
            .eat_op(Op::LParen)
            .then(|| number(&mut precision))
            .flatten();
        if cursor.is_op(Op::LParen) {
            cursor.skip_group();
        }
        let is_exact = matches!(kind, Kind::DateTime { fraction: own } | Kind::Timestamp { fraction: own }
            if u64::from(*own) == fraction.unwrap_or(0));
        return if is_exact && ends(cursor) {
            DefaultValue::Now
        } else {
            DefaultValue::Unknown
        };
    }
    let sign = if cursor.eat_op(Op::Minus) { "-" } else { "" };
    let text = match cursor.peek() {
        Some(t) if t.kind == TokenKind::Str => cursor.string(),
        Some(t) if matches!(t.kind, TokenKind::Int | TokenKind::Decimal) => {
            cursor.next();
            Some(format!(
                "{sign}{}",
                String::from_utf8_lossy(cursor.bytes(t))
            ))
        }
        _ => None,
    };
    text.filter(|_| ends(cursor))
        .map_or(DefaultValue::Unknown, DefaultValue::Literal)
}

/// Parses a column. Also returns true if it has a CHECK constraint that can fail for other columns' values.
/// `text` is the table's definition up to the end of the column.
pub(super) fn parse(
    mut cursor: Cursor<'_>,
    text: &str,
    collation: &str,
) -> Result<(PgColumn, bool), Obstacle> {
    let name = cursor
        .spelling()
        .ok_or("a definition that cannot be parsed")?;
    let refuse = |what: &str| Obstacle(format!("{what} of column {name}"));
    let start = cursor.position();
    let shown = type_name(&mut cursor, collation).ok_or_else(|| refuse("the type"))?;
    let is_rounded = shown.numbers.len() == 2 || shown.is_unsigned;
    let kind = kind_of(shown).map_err(|what| refuse(&what))?;
    let mut column = PgColumn {
        name: name.clone(),
        needs_server: kind == Kind::Float || kind == Kind::Double && is_rounded,
        kind,
        is_nullable: true,
        default: DefaultValue::Null,
        is_auto_increment: false,
        is_touched_on_update: false,
        is_invisible: false,
        definition: text[start..].to_string(),
    };
    let mut has_check = false;
    while let Some(token) = cursor.peek() {
        if cursor.eat_all(&["NOT", "NULL"]) {
            column.is_nullable = false;
            column.default = DefaultValue::Unknown;
        } else if cursor.eat("DEFAULT") {
            column.default = default_value(&mut cursor, &column.kind);
        } else if cursor.is_word("GENERATED") || cursor.is_word("AS") {
            return Err(Obstacle(format!("the generated column {name}")));
        } else if cursor.is_word("CHECK") {
            let check = &text[token.range().start..];
            let quoted = quote_name(&name);
            column.definition = text[start..token.range().start].to_string();
            let is_unsigned = matches!(column.kind, Kind::Integer { min: 0, .. });
            if check == format!("CHECK (json_valid({quoted}))") {
                column.needs_server = true;
            } else {
                // Django adds this check to unsigned columns.
                has_check = !(is_unsigned && check == format!("CHECK ({quoted} >= 0)"));
            }
            break;
        } else {
            column.is_auto_increment |= cursor.is_word("AUTO_INCREMENT");
            column.is_touched_on_update |= cursor.is_word("UPDATE");
            column.is_invisible |= cursor.is_word("INVISIBLE");
            cursor.next();
        }
    }
    if text[start..].contains("nextval(") && column.default == DefaultValue::Unknown {
        return Err(refuse("the default from a sequence"));
    }
    if column.is_auto_increment && !matches!(column.kind, Kind::Integer { .. }) {
        return Err(refuse("AUTO_INCREMENT with the type"));
    }
    Ok((column, has_check))
}
