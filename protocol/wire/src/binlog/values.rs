//! Column values in row events. Their lengths follow from the column type and the table map's metadata.

use super::decimal::{Decimal, DecimalForm};
use crate::column::column_type;
use crate::read::{Malformed, Reader};
use std::fmt;

// Column types that only the binlog decoder needs.
const NEWDATE: u8 = 14;
const TIMESTAMP2: u8 = 17;
const DATETIME2: u8 = 18;
const TIME2: u8 = 19;
const BLOB_COMPRESSED: u8 = 140;
const VARCHAR_COMPRESSED: u8 = 141;
const VECTOR: u8 = 242;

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
    /// A DATE.
    Date(BinlogDate),
    /// A DATETIME.
    DateTime(BinlogDate, BinlogTime),
    /// A TIMESTAMP.
    Timestamp {
        /// Seconds since the Unix epoch.
        seconds: u32,
        /// Microseconds within the second.
        micros: u32,
    },
    /// A value of a type that is not decoded.
    Opaque,
}

/// A date in a row event. Displays as `YYYY-MM-DD`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BinlogDate {
    year: u16,
    month: u8,
    day: u8,
}

impl fmt::Display for BinlogDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

/// A time of day in a row event. Displays as `hh:mm:ss.ffffff`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BinlogTime {
    hour: u8,
    minute: u8,
    second: u8,
    micros: u32,
}

impl fmt::Display for BinlogTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:02}:{:02}:{:02}.{:06}",
            self.hour, self.minute, self.second, self.micros
        )
    }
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
fn fraction_len(digits: u8) -> usize {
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
            column_type::TINY => Layout::Integer(1),
            column_type::SHORT => Layout::Integer(2),
            column_type::INT24 => Layout::Integer(3),
            column_type::LONG => Layout::Integer(4),
            column_type::LONGLONG => Layout::Integer(8),
            column_type::DATE | NEWDATE => Layout::Date,
            // The metadata of FLOAT and DOUBLE is their length.
            column_type::FLOAT | column_type::DOUBLE => Layout::Opaque(metadata.u8(WHAT)?.into()),
            column_type::NULL => Layout::Opaque(0),
            // Legacy TIMESTAMP, TIME, DATETIME and YEAR.
            column_type::TIMESTAMP => Layout::Timestamp(0),
            column_type::TIME => Layout::Opaque(3),
            column_type::DATETIME => Layout::Opaque(8),
            column_type::YEAR => Layout::Integer(1),
            TIMESTAMP2 => Layout::Timestamp(metadata.u8(WHAT)?),
            DATETIME2 => Layout::DateTime(metadata.u8(WHAT)?),
            TIME2 => Layout::Opaque(3 + fraction_len(metadata.u8(WHAT)?)),
            column_type::VARCHAR | column_type::VAR_STRING => {
                Layout::LengthPrefixed(prefix_len(metadata.u16(WHAT)?.into()))
            }
            // MariaDB's compressed columns.
            BLOB_COMPRESSED => Layout::OpaqueLengthPrefixed(metadata.u8(WHAT)?),
            VARCHAR_COMPRESSED => {
                Layout::OpaqueLengthPrefixed(prefix_len(metadata.u16(WHAT)?.into()))
            }
            column_type::BIT => {
                let bits = metadata.u8(WHAT)?;
                let bytes = metadata.u8(WHAT)?;
                Layout::Opaque(usize::from(bytes) + usize::from(bits > 0))
            }
            column_type::NEWDECIMAL => {
                let precision = metadata.u8(WHAT)?;
                let scale = metadata.u8(WHAT)?;
                Layout::Decimal(DecimalForm::new(precision, scale)?)
            }
            VECTOR
            | column_type::JSON
            | column_type::TINY_BLOB..=column_type::BLOB
            | column_type::GEOMETRY => Layout::OpaqueLengthPrefixed(metadata.u8(WHAT)?),
            column_type::ENUM | column_type::SET | column_type::STRING => {
                let real_type = metadata.u8(WHAT)?;
                let len = metadata.u8(WHAT)?;
                match real_type {
                    // ENUM: the index of the value.
                    column_type::ENUM if len <= 2 => Layout::Integer(len),
                    column_type::ENUM | column_type::SET => Layout::Opaque(len.into()),
                    // Two bits of the length of a long CHAR are stored in the type byte.
                    _ => {
                        let high = usize::from((real_type & 0x30) ^ 0x30) << 4;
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
                let packed = reader.u24("date")?;
                FieldValue::Date(BinlogDate {
                    year: (packed >> 9) as u16,
                    month: (packed >> 5 & 15) as u8,
                    day: (packed & 31) as u8,
                })
            }
            Layout::DateTime(digits) => {
                // Bits: sign, 17 for year * 13 + month, then 5, 5, 6 and 6 for day, hour, minute and second.
                let packed = big_endian(reader.bytes(5, "date and time")?) & 0x7f_ffff_ffff;
                let micros = micros(reader, digits)?;
                let months = (packed >> 22) as u16;
                let date = BinlogDate {
                    year: months / 13,
                    month: (months % 13) as u8,
                    day: (packed >> 17 & 31) as u8,
                };
                let time = BinlogTime {
                    hour: (packed >> 12 & 31) as u8,
                    minute: (packed >> 6 & 63) as u8,
                    second: (packed & 63) as u8,
                    micros,
                };
                FieldValue::DateTime(date, time)
            }
            Layout::Timestamp(digits) => {
                let seconds = big_endian(reader.bytes(4, "timestamp")?) as u32;
                FieldValue::Timestamp {
                    seconds,
                    micros: micros(reader, digits)?,
                }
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

/// Reads fractional seconds as microseconds. Each stored byte adds two decimal digits of precision.
fn micros(reader: &mut Reader<'_>, digits: u8) -> Result<u32, Malformed> {
    let bytes = fraction_len(digits);
    let packed = big_endian(reader.bytes(bytes, "fraction")?) as u32;
    Ok(packed * [0, 10_000, 100, 1][bytes])
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .rev()
        .fold(0, |value, byte| value << 8 | u64::from(*byte))
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |value, byte| value << 8 | u64::from(*byte))
}
