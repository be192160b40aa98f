//! Project conventions that the compiler does not check: layers, import cycles, sizes, names, and where SQL
//! is built.
#![allow(clippy::unwrap_used, clippy::panic)]
// A test crate exports nothing; `pub` here marks items that its other files use.
#![allow(unreachable_pub)]

mod cycles;
mod engines;
mod error_numbers;
mod error_packets;
mod layers;
mod names;
mod sizes;
mod source;
mod statements;
mod terminology;
mod tuples;
mod watch_borrows;
