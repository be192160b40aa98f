//! Integration tests of the metadata service: its storage engines, and whole clusters in one process.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]
// A test crate exports nothing. Here `pub` marks items that its other files use.
#![allow(unreachable_pub)]

mod cluster;
mod corruption;
mod formats;
mod full_disk;
mod power_loss;
mod sim;
mod storage;
mod wait;
