//! Column types as servers report them, split into their parts.

use crate::definition::Column;

/// A parsed column type: `decimal(10,2) unsigned` has base `decimal`, arguments 10 and 2, and is unsigned.
#[derive(Debug, Clone, Copy)]
pub struct TypeParts<'a> {
    /// The type name.
    pub base: &'a str,
    /// The length or precision.
    pub first: Option<u32>,
    /// The scale.
    pub second: Option<u32>,
    /// True for UNSIGNED.
    pub unsigned: bool,
}

impl<'a> TypeParts<'a> {
    /// Parses the type of a column.
    pub fn of(column: &'a Column) -> TypeParts<'a> {
        let text = column.data_type.as_str();
        let (base, rest) = text.split_at(text.find(['(', ' ']).unwrap_or(text.len()));
        let (inside, suffix) = match rest.strip_prefix('(').and_then(|r| r.split_once(')')) {
            Some((inside, suffix)) => (inside, suffix),
            None => ("", rest),
        };
        let mut numbers = inside.split(',').map(|n| n.trim().parse().ok());
        TypeParts {
            base,
            first: numbers.next().flatten(),
            second: numbers.next().flatten(),
            unsigned: suffix.split(' ').any(|w| w == "unsigned"),
        }
    }

    /// Returns the smallest and largest value of an integer type.
    pub fn integer_bounds(&self) -> Option<(i128, i128)> {
        let bits = match self.base {
            "tinyint" => 8,
            "smallint" => 16,
            "mediumint" => 24,
            "int" => 32,
            "bigint" => 64,
            _ => return None,
        };
        Some(if self.unsigned {
            (0, (1i128 << bits) - 1)
        } else {
            (-(1i128 << (bits - 1)), (1i128 << (bits - 1)) - 1)
        })
    }
}
