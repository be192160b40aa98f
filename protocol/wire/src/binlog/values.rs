//! Values of rows: each as long as its type and the table's metadata say.

use super::decimal::{Decimal, DecimalForm};
use crate::read::{Malformed, Reader};

/// A value of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// NULL.
    Null,
    /// A whole number of so many bytes; whether it has a sign, the log does not say.
    Integer {
        /// The bytes, as an unsigned number.
        raw: u64,
        /// How many there are.
        bytes: u8,
    },
    /// A number with digits behind the point.
    Decimal(Decimal<'a>),
    /// Text in the column's character set, or bytes.
    Bytes(&'a [u8]),
    /// Year, month, day.
    Date(u16, u8, u8),
    /// Year, month, day, hour, minute, second, microseconds.
    DateTime((u16, u8, u8), (u8, u8, u8), u32),
    /// Seconds since 1970 and microseconds.
    Timestamp(u32, u32),
    /// Of a type that is not read.
    Opaque,
}

/// How the values of a column are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Integer(u8),
    Decimal(DecimalForm),
    Date,
    /// With so many digits behind the second.
    DateTime(u8),
    Timestamp(u8),
    /// Behind a length of so many bytes.
    Counted(u8),
    /// The same, but nobody reads it.
    OpaqueCounted(u8),
    /// So many bytes that nobody reads.
    Opaque(usize),
}

/// Bytes of so many digits behind the second.
fn fraction(digits: u8) -> usize {
    usize::from(digits.min(6)).div_ceil(2)
}

/// Bytes of the length in front of a text of at most so many.
fn length_of(max: usize) -> u8 {
    if max > 255 { 2 } else { 1 }
}

impl Layout {
    /// Of a type, with the metadata that it has.
    pub(super) fn read(kind: u8, about: &mut Reader<'_>) -> Result<Layout, Malformed> {
        const WHAT: &str = "column metadata";
        Ok(match kind {
            1 => Layout::Integer(1),
            2 => Layout::Integer(2),
            9 => Layout::Integer(3),
            3 => Layout::Integer(4),
            8 => Layout::Integer(8),
            10 | 14 => Layout::Date,
            // FLOAT and DOUBLE say how long they are.
            4 | 5 => Layout::Opaque(about.u8(WHAT)?.into()),
            6 => Layout::Opaque(0),
            // TIMESTAMP, TIME, DATETIME and YEAR of old.
            7 => Layout::Timestamp(0),
            11 => Layout::Opaque(3),
            12 => Layout::Opaque(8),
            13 => Layout::Integer(1),
            17 => Layout::Timestamp(about.u8(WHAT)?),
            18 => Layout::DateTime(about.u8(WHAT)?),
            19 => Layout::Opaque(3 + fraction(about.u8(WHAT)?)),
            15 | 253 => Layout::Counted(length_of(about.u16(WHAT)?.into())),
            // MariaDB's compressed columns.
            140 => Layout::OpaqueCounted(about.u8(WHAT)?),
            141 => Layout::OpaqueCounted(length_of(about.u16(WHAT)?.into())),
            16 => {
                let (bits, bytes) = (about.u8(WHAT)?, about.u8(WHAT)?);
                Layout::Opaque(usize::from(bytes) + usize::from(bits > 0))
            }
            246 => {
                let (precision, scale) = (about.u8(WHAT)?, about.u8(WHAT)?);
                Layout::Decimal(DecimalForm::new(precision, scale)?)
            }
            // VECTOR, JSON, the BLOBs and GEOMETRY.
            242 | 245 | 249..=252 | 255 => Layout::OpaqueCounted(about.u8(WHAT)?),
            247 | 248 | 254 => {
                let (real, len) = (about.u8(WHAT)?, about.u8(WHAT)?);
                match real {
                    // ENUM: the number of the value.
                    247 if len <= 2 => Layout::Integer(len),
                    247 | 248 => Layout::Opaque(len.into()),
                    // Two bits of the length of a long CHAR are hidden in the type.
                    _ => {
                        let high = usize::from((real & 0x30) ^ 0x30) << 4;
                        Layout::Counted(length_of(high | usize::from(len)))
                    }
                }
            }
            _ => return Err(Malformed("a column of an unknown type")),
        })
    }

    pub(super) fn value<'r>(self, r: &mut Reader<'r>) -> Result<FieldValue<'r>, Malformed> {
        Ok(match self {
            Layout::Integer(bytes) => FieldValue::Integer {
                raw: little_endian(r.bytes(bytes.into(), "integer")?),
                bytes,
            },
            Layout::Decimal(form) => FieldValue::Decimal(Decimal {
                bytes: r.bytes(form.len(), "decimal")?,
                form,
            }),
            Layout::Date => {
                let n = r.u24("date")?;
                FieldValue::Date((n >> 9) as u16, (n >> 5 & 15) as u8, (n & 31) as u8)
            }
            Layout::DateTime(digits) => {
                // The sign, 17 bits of year * 13 + month, and 5, 5, 6 and 6 of the rest.
                let n = big_endian(r.bytes(5, "date and time")?) & 0x7f_ffff_ffff;
                let micros = micros(r, digits)?;
                let (months, day) = ((n >> 22) as u16, (n >> 17 & 31) as u8);
                let time = ((n >> 12 & 31) as u8, (n >> 6 & 63) as u8, (n & 63) as u8);
                FieldValue::DateTime((months / 13, (months % 13) as u8, day), time, micros)
            }
            Layout::Timestamp(digits) => {
                let seconds = big_endian(r.bytes(4, "timestamp")?) as u32;
                FieldValue::Timestamp(seconds, micros(r, digits)?)
            }
            Layout::Counted(len) => {
                let len = little_endian(r.bytes(len.into(), "length")?);
                FieldValue::Bytes(r.bytes(len as usize, "text")?)
            }
            Layout::OpaqueCounted(len) => {
                let len = little_endian(r.bytes(len.into(), "length")?);
                r.bytes(len as usize, "value")?;
                FieldValue::Opaque
            }
            Layout::Opaque(len) => {
                r.bytes(len, "value")?;
                FieldValue::Opaque
            }
        })
    }
}

fn micros(r: &mut Reader<'_>, digits: u8) -> Result<u32, Malformed> {
    let bytes = fraction(digits);
    let n = big_endian(r.bytes(bytes, "fraction")?) as u32;
    Ok(n * [0, 10_000, 100, 1][bytes])
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |n, b| n << 8 | u64::from(*b))
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |n, b| n << 8 | u64::from(*b))
}
