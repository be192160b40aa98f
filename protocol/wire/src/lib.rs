//! The MySQL client/server protocol as types and state machines, without sockets, clock or runtime.
//!
//! Converts between bytes and typed values. Input is never trusted: decoders return an error for
//! malformed bytes and never panic. I/O, buffering policy and SQL are out of scope.

pub mod auth;
pub mod binlog;
pub mod cached_columns;
pub mod caps;
pub mod cells;
pub mod charset;
pub mod column;
pub mod command;
pub mod compress;
pub mod double_text;
pub mod framer;
pub mod handshake;
pub mod packet;
pub mod password;
pub mod read;
pub mod reply;
pub mod result_writer;
pub mod resultset;
pub mod rows;
pub mod session_state;
pub mod value;

pub use packet::{HEADER_LEN, MAX_PAYLOAD};
pub use read::{Malformed, Reader};
