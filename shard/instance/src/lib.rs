//! The management account's connection to one instance of a shard, in the dialects of MariaDB and MySQL.
//! Failover, backup and restore use it; clients' statements never do.

mod binlog;
mod conn;
mod error;
mod login;

pub use binlog::parse_gtids;
pub use conn::{InstanceConn, NamedValues};
pub use error::InstanceError;
pub use login::{InstanceLogin, LoginSource, NoInstanceLogin};
