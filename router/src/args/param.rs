//! Converts wire protocol values to routing parameters.

use super::ParamRef;
use catalog::temporal::DateTime;
use wire::Reader;
use wire::column::{ResultColumn, column_type};
use wire::command::execute::{has_length, param_kind};
use wire::value::{ParamValue, read_param};

impl<'a> From<Option<ParamValue<'a>>> for ParamRef<'a> {
    fn from(value: Option<ParamValue<'a>>) -> Self {
        match value {
            None | Some(ParamValue::Time) => ParamRef::Opaque,
            Some(ParamValue::Null) => ParamRef::Null,
            Some(ParamValue::Int(n)) => ParamRef::Int(n.into()),
            Some(ParamValue::UInt(n)) => ParamRef::Int(n.into()),
            Some(ParamValue::Double(d)) => ParamRef::Double(d),
            Some(ParamValue::Decimal(b)) => ParamRef::Decimal(b),
            Some(ParamValue::Bytes(b)) => ParamRef::Bytes(b),
            Some(ParamValue::Binary(b)) => ParamRef::Binary(b),
            Some(ParamValue::DateTime {
                parts: (y, m, d, h, i, s),
                micros,
                ..
            }) => ParamRef::DateTime(DateTime::new((y, m, d), (h, i, s), micros)),
        }
    }
}

impl<'a> ParamRef<'a> {
    /// Converts a column value of a binary protocol result row; `None` is NULL.
    pub fn of_cell(column: &ResultColumn, value: Option<&'a [u8]>) -> ParamRef<'a> {
        let Some(bytes) = value else {
            return ParamRef::Null;
        };
        let [kind, flags] = param_kind(column);
        if has_length(kind) {
            return match kind {
                column_type::NEWDECIMAL => ParamRef::Decimal(bytes),
                column_type::BLOB => ParamRef::Binary(bytes),
                _ => ParamRef::Bytes(bytes),
            };
        }
        let read = read_param(&mut Reader::new(bytes), kind, flags & 0x80 != 0);
        read.ok().into()
    }
}
