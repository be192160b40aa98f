//! Catch-up: finds the changed rows in the binlogs of the source shards.

pub(crate) mod binlog_reader;
pub(crate) mod statement_events;
