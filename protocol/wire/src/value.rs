//! Parameter values of the binary protocol, decoded as far as routing needs.
//!
//! Source: MySQL "Binary Protocol Value".

use crate::column::column_type as t;
use crate::read::{Malformed, Reader};

/// A parameter, borrowed from the packet.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ParamValue<'a> {
    /// NULL.
    Null,
    /// A signed integer.
    Int(i64),
    /// An unsigned integer.
    UInt(u64),
    /// A floating-point number.
    Double(f64),
    /// The digits of a decimal number.
    Decimal(&'a [u8]),
    /// A character string.
    Bytes(&'a [u8]),
    /// Binary data, such as a BLOB.
    Binary(&'a [u8]),
    /// A DATE, DATETIME or TIMESTAMP.
    DateTime {
        /// Year, month, day, hour, minute, second.
        parts: (u16, u8, u8, u8, u8, u8),
        /// Microseconds.
        micros: u32,
        /// True if the type was DATE or only a date was sent.
        date_only: bool,
    },
    /// A TIME; never a sharding key.
    Time,
}

/// Reads one value of `wire_type`: a column type and a byte of flags, whose top bit means unsigned.
pub fn read_param<'a>(
    reader: &mut Reader<'a>,
    wire_type: [u8; 2],
) -> Result<ParamValue<'a>, Malformed> {
    let [kind, flags] = wire_type;
    let is_unsigned = flags & 0x80 != 0;
    Ok(match kind {
        t::NULL => ParamValue::Null,
        t::TINY if is_unsigned => ParamValue::UInt(reader.u8("tiny")?.into()),
        t::TINY => ParamValue::Int(reader.u8("tiny")?.cast_signed().into()),
        t::SHORT if is_unsigned => ParamValue::UInt(reader.u16("short")?.into()),
        t::SHORT => ParamValue::Int(reader.u16("short")?.cast_signed().into()),
        t::LONG if is_unsigned => ParamValue::UInt(reader.u32("long")?.into()),
        t::LONG => ParamValue::Int(reader.u32("long")?.cast_signed().into()),
        t::LONGLONG if is_unsigned => ParamValue::UInt(reader.u64("longlong")?),
        t::LONGLONG => ParamValue::Int(reader.u64("longlong")?.cast_signed()),
        t::FLOAT => ParamValue::Double(f64::from(f32::from_bits(reader.u32("float")?))),
        t::DOUBLE => ParamValue::Double(f64::from_bits(reader.u64("double")?)),
        t::DATE | t::DATETIME | t::TIMESTAMP => date_time(reader, kind)?,
        t::TIME => {
            let n = reader.u8("time length")?;
            if !matches!(n, 0 | 8 | 12) {
                return Err(Malformed("time length"));
            }
            reader.bytes(n.into(), "time")?;
            ParamValue::Time
        }
        t::DECIMAL | t::NEWDECIMAL => {
            ParamValue::Decimal(reader.lenenc_bytes("decimal parameter")?)
        }
        t::TINY_BLOB..=t::BLOB => ParamValue::Binary(reader.lenenc_bytes("binary parameter")?),
        t::VARCHAR | t::JSON..=t::STRING => {
            ParamValue::Bytes(reader.lenenc_bytes("string parameter")?)
        }
        // Servers read YEAR, INT24, BIT and GEOMETRY with different lengths than they write them.
        _ => return Err(Malformed("parameter type")),
    })
}

fn date_time(reader: &mut Reader<'_>, kind: u8) -> Result<ParamValue<'static>, Malformed> {
    let length = reader.u8("date length")?;
    let mut fields = Reader::new(reader.bytes(length.into(), "date")?);
    let mut parts = (0, 0, 0, 0, 0, 0);
    let mut micros = 0;
    if length >= 4 {
        parts.0 = fields.u16("year")?;
        parts.1 = fields.u8("month")?;
        parts.2 = fields.u8("day")?;
    }
    if length >= 7 {
        parts.3 = fields.u8("hour")?;
        parts.4 = fields.u8("minute")?;
        parts.5 = fields.u8("second")?;
    }
    if length >= 11 {
        micros = fields.u32("micros")?;
    }
    if !matches!(length, 0 | 4 | 7 | 11) {
        return Err(Malformed("date length"));
    }
    // Servers ignore a time that is sent with a DATE.
    if kind == t::DATE {
        parts = (parts.0, parts.1, parts.2, 0, 0, 0);
        micros = 0;
    }
    Ok(ParamValue::DateTime {
        parts,
        micros,
        date_only: kind == t::DATE,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNED: u8 = 0;
    const UNSIGNED: u8 = 0x80;

    fn read(kind: u8, flags: u8, bytes: &[u8]) -> Result<ParamValue<'_>, Malformed> {
        read_param(&mut Reader::new(bytes), [kind, flags])
    }

    #[test]
    fn numbers_keep_their_sign() {
        assert_eq!(read(t::TINY, SIGNED, &[0xff]), Ok(ParamValue::Int(-1)));
        assert_eq!(read(t::TINY, UNSIGNED, &[0xff]), Ok(ParamValue::UInt(255)));
        assert_eq!(
            read(t::LONGLONG, UNSIGNED, &[0xff; 8]),
            Ok(ParamValue::UInt(u64::MAX))
        );
        assert!(read(t::LONG, SIGNED, &[1, 2]).is_err());
    }

    #[test]
    fn dates_and_strings() {
        let d = read(t::DATETIME, SIGNED, &[7, 0xea, 7, 1, 2, 3, 4, 5]).unwrap();
        let want = ParamValue::DateTime {
            parts: (2026, 1, 2, 3, 4, 5),
            micros: 0,
            date_only: false,
        };
        assert_eq!(d, want);
        assert!(read(t::DATETIME, SIGNED, &[5, 1, 1, 1, 1, 1]).is_err());
        assert_eq!(
            read(t::VAR_STRING, SIGNED, b"\x02ab"),
            Ok(ParamValue::Bytes(b"ab"))
        );
        assert!(read(t::VAR_STRING, SIGNED, b"\x05ab").is_err());
        // Servers read these types differently than they write them.
        for kind in [0x20, t::INT24, t::YEAR, t::BIT, t::GEOMETRY] {
            assert!(read(kind, SIGNED, b"\x02ab12345").is_err());
        }
    }
}
