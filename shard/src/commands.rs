//! Server commands: the proxy's internal statements, as typed methods. A command that affects the next
//! request is planned as a prefix and sent with it ([`crate::ServerConn::confirm`] sends it alone). All
//! others run immediately.

pub mod xa;
mod session_tracking;
pub mod clock;
pub mod collation;
mod definitions;
pub(crate) mod disk;
pub mod globals;
pub mod insert_id;
pub mod undo_log;
pub mod kill;
pub mod lock_waits;
mod named_locks;
pub mod ping;
mod queries;
pub mod variable_literals;
pub mod ddl_validation;
mod replication;
pub mod found_rows;
pub mod savepoint;
mod sequence;
pub mod session;
mod table_sizes;
pub mod status;
mod table_locks;
pub(crate) mod temporary_tables;
pub mod transaction;
pub(crate) mod variables;
pub mod warnings;
