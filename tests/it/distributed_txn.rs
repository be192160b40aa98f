//! Distributed transactions: atomicity, isolation and compensation.

pub mod anomalies;
pub mod atomic;
pub mod basics;
pub mod compensating;
pub mod consistent_reads;
pub mod coordinator_abort;
pub mod isolation;
pub mod locked_commit;
pub mod lost_commit;
pub mod lost_locks;
pub mod manual_resolution;
pub mod ordinary_schemas;
pub mod reads_after_locks;
pub mod transaction_mode;
pub mod undo;
pub mod undo_triggers;
