//! The part of DDL that makes a table's global indexes match its unique keys.

pub(super) mod build;
mod index_tables;
