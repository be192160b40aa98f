//! Row and table locks across shards.

pub mod by_id;
pub mod deadlocks;
pub mod dml_subqueries;
pub mod joins;
pub mod key_order;
pub mod key_updates;
pub mod lock_tables;
pub mod locking_reads;
pub mod reference_by_key;
pub mod reference_rows;
pub mod skip_locked;
pub mod view_sources;
