//! Converts PostgreSQL's values to the rows of a MySQL result set, as its column definitions prescribe.

use crate::collation::Charset;
use std::borrow::Cow;
use wire::column::{ResultColumn, column_type as t};
use wire::double_text::{DECIMALS_FLOATING, text as double_text};
use wire::read::put_lenenc_bytes;
use wire::resultset::{RowFormat, put_binary_value};

const ZEROFILL: u16 = 0x40;

/// The kind of stored text in a result column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)] // MySQL's own names
pub enum Output {
    Null,
    /// An integer or DECIMAL.
    Number,
    Float,
    Double,
    /// A string of this character set.
    Text(Charset),
    Bytes,
    Date,
    DateTime,
    Time,
}

/// Encodes the rows of one result set.
#[derive(Debug, Clone)]
pub struct RowEncoder {
    /// The column definitions, from the dialect shard.
    pub columns: Vec<ResultColumn>,
    outputs: Vec<Output>,
}

fn fits(output: Output, column: &ResultColumn) -> bool {
    let is_string = matches!(column.kind, t::VARCHAR | t::JSON | t::ENUM..=t::STRING);
    match output {
        Output::Null => true,
        Output::Number => matches!(
            column.kind,
            t::TINY | t::SHORT | t::LONG | t::INT24 | t::LONGLONG | t::YEAR | t::NEWDECIMAL
        ),
        Output::Float => column.kind == t::FLOAT,
        Output::Double => column.kind == t::DOUBLE,
        Output::Text(_) | Output::Bytes => is_string,
        Output::Date => column.kind == t::DATE,
        Output::DateTime => {
            matches!(column.kind, t::DATETIME | t::TIMESTAMP) && column.decimals <= 6
        }
        Output::Time => column.kind == t::TIME && column.decimals <= 6,
    }
}

/// Pads or shortens the fraction of a number or time to `digits`; `None` if digits would be lost.
fn with_fraction(value: &str, digits: usize) -> Option<Cow<'_, str>> {
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let significant = fraction.trim_end_matches('0');
    match digits {
        _ if fraction.len() == digits => Some(value.into()),
        _ if significant.len() > digits => None,
        0 => Some(whole.into()),
        _ => Some(format!("{whole}.{significant:0<digits$}").into()),
    }
}

fn put_binary_time(out: &mut Vec<u8>, value: &str) -> Option<()> {
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let mut parts = whole
        .trim_start_matches('-')
        .split(':')
        .map(|part| part.parse::<u32>().ok());
    let hours = parts.next()??;
    let minutes = parts.next()??;
    let seconds = parts.next()??;
    out.extend([12, value.starts_with('-').into()]);
    out.extend((hours / 24).to_le_bytes());
    out.extend([hours % 24, minutes, seconds].map(|part| part as u8));
    out.extend(format!("{fraction:0<6}").parse::<u32>().ok()?.to_le_bytes());
    Some(())
}

impl RowEncoder {
    /// Returns `None` if the server gives a column another type than the translation has. `charset` is
    /// character_set_results; without one, strings keep their own character set.
    pub fn new(
        columns: Vec<ResultColumn>,
        outputs: &[Output],
        charset: Option<Charset>,
    ) -> Option<Self> {
        let is_alike = columns.len() == outputs.len()
            && outputs.iter().zip(&columns).all(|(o, c)| fits(*o, c));
        let converted = |output: &Output| match output {
            Output::Text(own) => Output::Text(charset.unwrap_or(*own)),
            other => *other,
        };
        is_alike.then(|| Self {
            columns,
            outputs: outputs.iter().map(converted).collect(),
        })
    }

    /// Appends the payload of a row; `None` if a value does not fit its column definition.
    pub fn put<'v>(
        &self,
        out: &mut Vec<u8>,
        format: RowFormat,
        values: impl Iterator<Item = Option<&'v str>>,
    ) -> Option<()> {
        let nulls = out.len() + 1;
        if format == RowFormat::Binary {
            out.resize(nulls + (self.columns.len() + 2).div_ceil(8), 0);
        }
        for (n, (value, (column, output))) in values
            .zip(self.columns.iter().zip(&self.outputs))
            .enumerate()
        {
            let Some(value) = value else {
                match format {
                    RowFormat::Text => out.push(0xfb),
                    RowFormat::Binary => out[nulls + (n + 2) / 8] |= 1 << ((n + 2) % 8),
                }
                continue;
            };
            match (output, format) {
                (Output::Text(charset), _) if charset.has_same_bytes(value) => {
                    put_lenenc_bytes(out, value.as_bytes())
                }
                (Output::Text(charset), _) => put_lenenc_bytes(out, &charset.encode(value)),
                (Output::Bytes, _) => put_lenenc_bytes(out, &hex::decode(value.as_bytes()).ok()?),
                (Output::Time, RowFormat::Binary) => put_binary_time(out, value)?,
                (Output::Float | Output::Double, RowFormat::Binary) => {
                    put_binary_value(out, column.kind, value)
                }
                (_, RowFormat::Binary) => {
                    put_binary_value(out, column.kind, &shown(*output, column, value)?)
                }
                (_, RowFormat::Text) => {
                    put_lenenc_bytes(out, shown(*output, column, value)?.as_bytes())
                }
            }
        }
        Some(())
    }
}

/// Returns a number or temporal value as the text protocol shows it.
fn shown<'v>(output: Output, column: &ResultColumn, value: &'v str) -> Option<Cow<'v, str>> {
    let text = match output {
        Output::Float if column.decimals >= DECIMALS_FLOATING => {
            let six_digits = format!("{:.5e}", value.parse::<f64>().ok()?);
            double_text(six_digits.parse().ok()?, column.decimals).into()
        }
        Output::Float | Output::Double => double_text(value.parse().ok()?, column.decimals).into(),
        Output::Date => value.into(),
        _ => with_fraction(value, column.decimals.into())?,
    };
    let is_number = matches!(output, Output::Number | Output::Float | Output::Double);
    if is_number && column.flags & ZEROFILL != 0 {
        return Some(format!("{text:0>width$}", width = column.length as usize).into());
    }
    Some(text)
}
