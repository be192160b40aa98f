//! Table map events: the table that a table id refers to, and the encoding of its columns.

use super::values::{FieldValue, Layout};
use crate::read::{Malformed, Reader};

/// Describes the table of the row events that follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMap {
    /// Table id, valid until another table map event reassigns it.
    pub table_id: u64,
    /// Database name.
    pub database: Box<str>,
    /// Table name.
    pub table: Box<str>,
    columns: Box<[Layout]>,
}

pub(super) fn table_id(r: &mut Reader<'_>) -> Result<u64, Malformed> {
    let low = u64::from(r.u32("table id")?);
    Ok(low | u64::from(r.u16("table id")?) << 32)
}

impl TableMap {
    pub(super) fn read(mut reader: Reader<'_>) -> Result<TableMap, Malformed> {
        let table_id = table_id(&mut reader)?;
        reader.u16("flags")?;
        let mut name = || -> Result<Box<str>, Malformed> {
            let len = reader.u8("name length")?;
            let name = reader.bytes(len.into(), "name")?;
            reader.u8("name terminator")?;
            Ok(String::from_utf8_lossy(name).into())
        };
        let database = name()?;
        let table = name()?;
        let count = reader.lenenc("column count")? as usize;
        let kinds = reader.bytes(count, "column types")?;
        let mut metadata = Reader::new(reader.lenenc_bytes("column metadata")?);
        let columns = kinds.iter().map(|kind| Layout::read(*kind, &mut metadata));
        Ok(TableMap {
            table_id,
            database,
            table,
            columns: columns.collect::<Result<_, _>>()?,
        })
    }

    /// Number of columns.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// True if the table has no columns, which never happens on a real server.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    pub(super) fn value<'r>(
        &self,
        column: usize,
        r: &mut Reader<'r>,
    ) -> Result<FieldValue<'r>, Malformed> {
        self.columns[column].value(r)
    }
}
