//! For a value that a column does not take, a server may store another instead of failing: under IGNORE,
//! without strict mode, and under STRICT_TRANS_TABLES in all rows but the first where the engine cannot roll
//! back. A row must not be placed by the value that was replaced.

use super::InsertPlan;
use crate::args::Args;
use catalog::{KeyColumn, KeyType, KeyValue, Unroutable, Use};

const NULL_REPLACED: Unroutable = Unroutable(
    "a NOT NULL column would get another value for it under IGNORE, or in one of several rows without \
     STRICT_TRANS_TABLES",
);
const NULL_AMONG_ROWS: Unroutable = Unroutable("its column is NOT NULL");
const NO_UUID: Unroutable = Unroutable("MariaDB takes no UUID of this version and variant");

impl InsertPlan {
    /// The key by which a row with this value is placed.
    pub(super) fn stored(
        &self,
        value: KeyValue,
        key: &KeyColumn,
        args: &Args<'_>,
    ) -> Result<KeyValue, Unroutable> {
        let (ignores, lenient, is_alone) =
            (self.insert.ignore, args.mode.lenient, self.row_count() == 1);
        let refuses_null = || {
            let column = self.table.definition.column(&key.name);
            column.is_some_and(|c| !c.nullable && !c.data_type.is_empty())
        };
        match (&value, &key.kind) {
            (KeyValue::Null, _) if ignores || lenient && !is_alone => Err(NULL_REPLACED),
            // InnoDB has its error wherever the row goes.
            (KeyValue::Null, kind) if !is_alone && refuses_null() => implicit_default(kind),
            (KeyValue::Bytes(text), KeyType::Uuid)
                if (ignores || lenient || !is_alone) && is_invalid(text) =>
            {
                Err(NO_UUID)
            }
            _ => Ok(value),
        }
    }
}

/// What a NOT NULL column gets in place of NULL.
fn implicit_default(kind: &KeyType) -> Result<KeyValue, Unroutable> {
    match kind {
        KeyType::Integer { .. } | KeyType::Decimal { .. } => kind.from_int(0, Use::Store),
        KeyType::Text { .. } | KeyType::Bytes { .. } | KeyType::Binary { .. } => {
            kind.from_text(b"", true, Use::Store)
        }
        KeyType::Uuid => kind.from_hex(vec![0; 16], Use::Store),
        KeyType::Date | KeyType::DateTime { .. } => Err(NULL_AMONG_ROWS),
    }
}

/// Of a UUID with hyphens, in lower case: a version from 8 on, and 01 to 80 in the byte of the variant (tried
/// on 10.11).
fn is_invalid(uuid: &[u8]) -> bool {
    let variant = uuid.get(19..21).unwrap_or_default();
    uuid.get(14).is_some_and(|version| *version >= b'8') && (&b"01"[..]..=b"80").contains(&variant)
}
