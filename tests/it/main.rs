//! End-to-end tests: the real binary in front of real MariaDB servers, accessed through third-party clients.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
// A test binary exports nothing: here `pub` marks the items that other test modules use.
#![allow(unreachable_pub)]

mod applications;
mod backups;
mod client_protocol;
mod distributed_txn;
mod fault;
mod ha;
mod harness;
mod locking;
#[cfg(feature = "mysql-server")]
mod mysql;
mod operation;
mod postgres;
mod query;
mod reshard;
mod schema_change;
mod security;
mod session;
mod stored_formats;
