//! Column values in row events. Their lengths follow from the column type and the table map's metadata.

use super::decimal::{Decimal, DecimalForm};
use crate::read::{Malformed, Reader};

/// A column value in a row event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// NULL.
    Null,
    /// An integer. The binlog does not record whether it is signed.
    Integer {
        /// The value, zero-extended.
        raw: u64,
        /// Width in bytes.
        bytes: u8,
    },
    /// A DECIMAL.
    Decimal(Decimal<'a>),
    /// A string in the column's character set, or binary data.
    Bytes(&'a [u8]),
    /// Year, month, day.
    Date(u16, u8, u8),
    /// Year, month, day, hour, minute, second, microseconds.
    DateTime((u16, u8, u8), (u8, u8, u8), u32),
    /// Unix seconds and microseconds.
    Timestamp(u32, u32),
    /// A value of a type that is not decoded.
    Opaque,
}

/// The encoding of a column's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Integer(u8),
    Decimal(DecimalForm),
    Date,
    /// The number is the fractional seconds precision.
    DateTime(u8),
    Timestamp(u8),
    /// Length-prefixed; the number is the width of the prefix in bytes.
    LengthPrefixed(u8),
    /// Length-prefixed and skipped.
    OpaqueLengthPrefixed(u8),
    /// This many bytes, skipped.
    Opaque(usize),
}

/// Bytes used for `digits` fractional seconds digits.
fn fraction(digits: u8) -> usize {
    usize::from(digits.min(6)).div_ceil(2)
}

/// Width of the length prefix of a string of at most `max` bytes.
fn prefix_len(max: usize) -> u8 {
    if max > 255 { 2 } else { 1 }
}

impl Layout {
    /// Determines the layout of column type `kind`, consuming its metadata.
    pub(super) fn read(kind: u8, metadata: &mut Reader<'_>) -> Result<Layout, Malformed> {
        const WHAT: &str = "column metadata";
        Ok(match kind {
            1 => Layout::Integer(1),
            2 => Layout::Integer(2),
            9 => Layout::Integer(3),
            3 => Layout::Integer(4),
            8 => Layout::Integer(8),
            10 | 14 => Layout::Date,
            // The metadata of FLOAT and DOUBLE is their length.
            4 | 5 => Layout::Opaque(metadata.u8(WHAT)?.into()),
            6 => Layout::Opaque(0),
            // Legacy TIMESTAMP, TIME, DATETIME and YEAR.
            7 => Layout::Timestamp(0),
            11 => Layout::Opaque(3),
            12 => Layout::Opaque(8),
            13 => Layout::Integer(1),
            17 => Layout::Timestamp(metadata.u8(WHAT)?),
            18 => Layout::DateTime(metadata.u8(WHAT)?),
            19 => Layout::Opaque(3 + fraction(metadata.u8(WHAT)?)),
            15 | 253 => Layout::LengthPrefixed(prefix_len(metadata.u16(WHAT)?.into())),
            // MariaDB's compressed columns.
            140 => Layout::OpaqueLengthPrefixed(metadata.u8(WHAT)?),
            141 => Layout::OpaqueLengthPrefixed(prefix_len(metadata.u16(WHAT)?.into())),
            16 => {
                let bits = metadata.u8(WHAT)?;
                let bytes = metadata.u8(WHAT)?;
                Layout::Opaque(usize::from(bytes) + usize::from(bits > 0))
            }
            246 => {
                let precision = metadata.u8(WHAT)?;
                let scale = metadata.u8(WHAT)?;
                Layout::Decimal(DecimalForm::new(precision, scale)?)
            }
            // VECTOR, JSON, the BLOBs and GEOMETRY.
            242 | 245 | 249..=252 | 255 => Layout::OpaqueLengthPrefixed(metadata.u8(WHAT)?),
            247 | 248 | 254 => {
                let real = metadata.u8(WHAT)?;
                let len = metadata.u8(WHAT)?;
                match real {
                    // ENUM: the index of the value.
                    247 if len <= 2 => Layout::Integer(len),
                    247 | 248 => Layout::Opaque(len.into()),
                    // Two bits of the length of a long CHAR are stored in the type byte.
                    _ => {
                        let high = usize::from((real & 0x30) ^ 0x30) << 4;
                        Layout::LengthPrefixed(prefix_len(high | usize::from(len)))
                    }
                }
            }
            _ => return Err(Malformed("unknown column type")),
        })
    }

    pub(super) fn value<'r>(self, reader: &mut Reader<'r>) -> Result<FieldValue<'r>, Malformed> {
        Ok(match self {
            Layout::Integer(bytes) => FieldValue::Integer {
                raw: little_endian(reader.bytes(bytes.into(), "integer")?),
                bytes,
            },
            Layout::Decimal(form) => FieldValue::Decimal(Decimal {
                bytes: reader.bytes(form.len(), "decimal")?,
                form,
            }),
            Layout::Date => {
                let n = reader.u24("date")?;
                FieldValue::Date((n >> 9) as u16, (n >> 5 & 15) as u8, (n & 31) as u8)
            }
            Layout::DateTime(digits) => {
                // Bits: sign, 17 for year * 13 + month, then 5, 5, 6 and 6 for day, hour, minute and second.
                let n = big_endian(reader.bytes(5, "date and time")?) & 0x7f_ffff_ffff;
                let micros = micros(reader, digits)?;
                let months = (n >> 22) as u16;
                let day = (n >> 17 & 31) as u8;
                let time = ((n >> 12 & 31) as u8, (n >> 6 & 63) as u8, (n & 63) as u8);
                FieldValue::DateTime((months / 13, (months % 13) as u8, day), time, micros)
            }
            Layout::Timestamp(digits) => {
                let seconds = big_endian(reader.bytes(4, "timestamp")?) as u32;
                FieldValue::Timestamp(seconds, micros(reader, digits)?)
            }
            Layout::LengthPrefixed(len) => {
                let len = little_endian(reader.bytes(len.into(), "length")?);
                FieldValue::Bytes(reader.bytes(len as usize, "text")?)
            }
            Layout::OpaqueLengthPrefixed(len) => {
                let len = little_endian(reader.bytes(len.into(), "length")?);
                reader.bytes(len as usize, "value")?;
                FieldValue::Opaque
            }
            Layout::Opaque(len) => {
                reader.bytes(len, "value")?;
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
