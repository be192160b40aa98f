//! Row locks that are taken ahead of a statement, or on every copy of a reference table.

pub(crate) mod key_order;
pub(crate) mod reference_keys;
pub(crate) mod reference_tables;
pub(crate) mod row_locks;
