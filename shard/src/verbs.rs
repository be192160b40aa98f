//! Server commands: the proxy's internal statements, as typed methods. A command that affects the next
//! request is planned as a prefix and sent with it ([`crate::ServerConn::confirm`] sends it alone). All
//! others run immediately.

pub mod branch;
mod changes;
pub mod clock;
pub mod collation;
mod definitions;
pub(crate) mod disk;
pub mod globals;
pub mod insert_id;
pub mod kept;
pub mod kill;
pub mod locks;
mod named_locks;
pub mod ping;
mod queries;
pub mod read_back;
pub mod rehearsal;
mod replication;
pub mod rows_found;
pub mod savepoint;
mod sequence;
pub mod session;
mod sizes;
pub mod status;
mod table_locks;
pub(crate) mod temporary_tables;
pub mod transaction;
pub(crate) mod variables;
pub mod warnings;
