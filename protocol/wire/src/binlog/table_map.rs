//! Which table a number means, and how its columns are written.

use super::values::{FieldValue, Layout};
use crate::read::{Malformed, Reader};

/// A table as the rows behind it are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMap {
    /// Its number, until another event gives it another meaning.
    pub table_id: u64,
    /// The database.
    pub database: Box<str>,
    /// The table.
    pub table: Box<str>,
    columns: Box<[Layout]>,
}

pub(super) fn table_id(r: &mut Reader<'_>) -> Result<u64, Malformed> {
    let low = u64::from(r.u32("table id")?);
    Ok(low | u64::from(r.u16("table id")?) << 32)
}

impl TableMap {
    pub(super) fn read(mut r: Reader<'_>) -> Result<TableMap, Malformed> {
        let table_id = table_id(&mut r)?;
        r.u16("flags")?;
        let mut name = || -> Result<Box<str>, Malformed> {
            let len = r.u8("length of a name")?;
            let name = r.bytes(len.into(), "name")?;
            r.u8("end of a name")?;
            Ok(String::from_utf8_lossy(name).into())
        };
        let (database, table) = (name()?, name()?);
        let count = r.lenenc("column count")? as usize;
        let kinds = r.bytes(count, "column types")?;
        let mut about = Reader::new(r.lenenc_bytes("column metadata")?);
        let columns = kinds.iter().map(|kind| Layout::read(*kind, &mut about));
        Ok(TableMap {
            table_id,
            database,
            table,
            columns: columns.collect::<Result<_, _>>()?,
        })
    }

    /// How many columns it has.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// True for a table without columns, which no server has.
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
