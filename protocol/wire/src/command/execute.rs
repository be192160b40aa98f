//! COM_STMT_EXECUTE and its parameters.
//!
//! Source: MySQL "COM_STMT_EXECUTE". A client may omit the types after the first execution
//! (`new-params-bound` = 0), but a shared server statement must always receive them.

use super::ClientCommand;
use crate::column::{ResultColumn, column_type as t};
use crate::read::{Malformed, Reader};
use crate::value::{ParamValue, read_param};
use smallvec::SmallVec;
use std::ops::Range;

/// The body of COM_STMT_EXECUTE, after the command byte.
#[derive(Debug, Clone, Copy)]
pub struct Execute<'a> {
    /// Client's statement id.
    pub id: u32,
    /// CURSOR_TYPE_* flags.
    pub flags: u8,
    /// One bit per parameter.
    pub null_bitmap: &'a [u8],
    /// Two bytes per parameter, if the types were sent.
    pub types: Option<&'a [u8]>,
    /// The concatenated parameter values.
    pub values: &'a [u8],
}

/// Decodes only the statement id of a body.
pub fn statement_id(body: &[u8]) -> Result<u32, Malformed> {
    Reader::new(body).u32("statement id")
}

impl<'a> Execute<'a> {
    /// Reads the body for a statement with `params` parameters.
    pub fn decode(body: &'a [u8], params: usize) -> Result<Self, Malformed> {
        let mut r = Reader::new(body);
        let id = r.u32("statement id")?;
        let flags = r.u8("flags")?;
        r.u32("iteration count")?;
        let mut null_bitmap: &[u8] = &[];
        let mut types = None;
        if params > 0 {
            null_bitmap = r.bytes(params.div_ceil(8), "null bitmap")?;
            if r.u8("new-params-bound")? == 1 {
                types = Some(r.bytes(params * 2, "parameter types")?);
            }
        }
        Ok(Self {
            id,
            flags,
            null_bitmap,
            types,
            values: r.rest(),
        })
    }
}

/// The type of a parameter and the location of its value.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundParam {
    /// The two type bytes.
    pub kind: [u8; 2],
    /// Range in the values; `None` is NULL or sent as long data.
    pub at: Option<Range<usize>>,
    /// True if the value was sent with COM_STMT_SEND_LONG_DATA.
    pub long: bool,
}

/// Locates every parameter in `values`. `long(i)` is true for parameters sent as long data, which have no
/// bytes here. Trailing bytes are ignored, as servers do.
pub fn locate_params(
    null_bitmap: &[u8],
    types: &[u8],
    values: &[u8],
    long: impl Fn(usize) -> bool,
) -> Result<SmallVec<[BoundParam; 8]>, Malformed> {
    let mut r = Reader::new(values);
    let mut out = SmallVec::new();
    for (i, kind) in types.chunks_exact(2).enumerate() {
        let kind = [kind[0], kind[1]];
        let null = null_bitmap
            .get(i / 8)
            .is_some_and(|b| b >> (i % 8) & 1 == 1);
        if long(i) || null {
            out.push(BoundParam {
                kind,
                at: None,
                long: long(i),
            });
            continue;
        }
        let start = r.position();
        read_param(&mut r, kind)?;
        out.push(BoundParam {
            kind,
            at: Some(start..r.position()),
            long: false,
        });
    }
    Ok(out)
}

impl BoundParam {
    /// Decodes the value from `values`; `None` if it was sent as long data.
    pub fn value<'a>(&self, values: &'a [u8]) -> Result<Option<ParamValue<'a>>, Malformed> {
        match &self.at {
            None if self.long => Ok(None),
            None => Ok(Some(ParamValue::Null)),
            Some(at) => {
                let bytes = values.get(at.clone()).ok_or(Malformed("parameter range"))?;
                read_param(&mut Reader::new(bytes), self.kind).map(Some)
            }
        }
    }
}

/// Builds the parameter list for a server statement.
#[derive(Debug, Default)]
pub struct ParamList {
    count: usize,
    nulls: Vec<u8>,
    types: Vec<u8>,
    values: Vec<u8>,
}

impl ParamList {
    /// Adds one parameter; `None` bytes is NULL.
    pub fn push(&mut self, kind: [u8; 2], bytes: Option<&[u8]>) {
        if self.count.is_multiple_of(8) {
            self.nulls.push(0);
        }
        if bytes.is_none() {
            self.nulls[self.count / 8] |= 1 << (self.count % 8);
        }
        self.types.extend_from_slice(&kind);
        self.values.extend_from_slice(bytes.unwrap_or_default());
        self.count += 1;
    }

    /// Adds a parameter whose value is sent as long data.
    pub fn push_long_data(&mut self, kind: [u8; 2]) {
        self.push(kind, Some(&[]));
    }

    /// Adds an unsigned BIGINT.
    pub fn push_u64(&mut self, value: u64) {
        let kind = [crate::column::column_type::LONGLONG, 0x80];
        self.push(kind, Some(&value.to_le_bytes()));
    }

    /// Number of parameters.
    pub fn len(&self) -> usize {
        self.count
    }

    /// True if there are no parameters.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Null bitmap, types and values.
    pub fn into_parts(self) -> (Vec<u8>, Vec<u8>, Vec<u8>) {
        (self.nulls, self.types, self.values)
    }

    /// The execution of server statement `id` with these parameters.
    pub fn execution(&self, id: u32, flags: u8) -> Execution<'_> {
        Execution {
            id,
            flags,
            nulls: &self.nulls,
            types: &self.types,
            values: &self.values,
        }
    }
}

/// A COM_STMT_EXECUTE to send to a server. Types are always included, because another session may have
/// executed the statement with different types.
#[derive(Debug, Clone, Copy)]
pub struct Execution<'a> {
    /// The server's statement id.
    pub id: u32,
    /// CURSOR_TYPE_* flags.
    pub flags: u8,
    /// One bit per parameter.
    pub nulls: &'a [u8],
    /// Two bytes per parameter.
    pub types: &'a [u8],
    /// The concatenated parameter values.
    pub values: &'a [u8],
}

impl Execution<'_> {
    /// Appends the command.
    pub fn put(&self, out: &mut Vec<u8>) {
        let id = self.id.to_le_bytes();
        let iterations = 1u32.to_le_bytes();
        let head: [&[u8]; 3] = [&id, &[self.flags], &iterations];
        let [id, flags, iterations] = head;
        if self.types.is_empty() {
            return ClientCommand::StmtExecute.put(out, &[id, flags, iterations]);
        }
        let parameters = [self.nulls, &[1], self.types, self.values];
        let [nulls, bound, types, values] = parameters;
        ClientCommand::StmtExecute.put(out, &[id, flags, iterations, nulls, bound, types, values]);
    }
}

/// The parameter type with which a value of this result column is sent back to a server.
pub fn param_kind(column: &ResultColumn) -> [u8; 2] {
    const UNSIGNED: u16 = 0x20;
    let kind = match column.kind {
        t::INT24 => t::LONG,
        t::YEAR => t::SHORT,
        t::TINY | t::SHORT | t::LONG | t::LONGLONG | t::FLOAT | t::DOUBLE => column.kind,
        t::DATE | t::DATETIME | t::TIMESTAMP | t::TIME | t::NEWDECIMAL => column.kind,
        // MySQL reports JSON as binary but accepts it only as a string.
        t::JSON => t::VAR_STRING,
        // Binary data, or a string in the connection's character set.
        _ if column.collation == 63 => t::BLOB,
        _ => t::VAR_STRING,
    };
    let unsigned = column.flags & UNSIGNED != 0;
    [kind, if unsigned { 0x80 } else { 0 }]
}

/// True for parameter types whose values are length-prefixed.
pub fn has_length(kind: u8) -> bool {
    matches!(kind, t::NEWDECIMAL | t::BLOB | t::VAR_STRING)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::column::column_type as t;

    #[test]
    fn param_list_round_trips() {
        let mut list = ParamList::default();
        list.push([t::LONG, 0], Some(&7u32.to_le_bytes()));
        list.push([t::VAR_STRING, 0], None);
        list.push([t::VAR_STRING, 0], Some(b"\x02hi"));
        let mut out = Vec::new();
        list.execution(9, 0).put(&mut out);
        let e = Execute::decode(&out[5..], 3).unwrap();
        assert_eq!(e.id, 9);
        let p = locate_params(e.null_bitmap, e.types.unwrap(), e.values, |_| false).unwrap();
        assert_eq!(p[0].value(e.values), Ok(Some(ParamValue::Int(7))));
        assert_eq!(p[1].value(e.values), Ok(Some(ParamValue::Null)));
        assert_eq!(p[2].value(e.values), Ok(Some(ParamValue::Bytes(b"hi"))));
    }

    #[test]
    fn truncated_bodies_are_errors_and_trailing_bytes_are_ignored() {
        assert!(Execute::decode(&[1, 0, 0], 0).is_err());
        assert!(Execute::decode(&[1, 0, 0, 0, 0, 1, 0, 0, 0], 1).is_err());
        assert!(locate_params(&[0], &[t::LONG, 0], &[1, 2], |_| false).is_err());
        let found = locate_params(&[0], &[t::TINY, 0], &[1, 2], |_| false).unwrap();
        assert_eq!(found[0].at, Some(0..1));
    }
}
