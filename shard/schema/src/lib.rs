//! Reads table definitions from servers and checks them against sharding rules.
//!
//! Layer 1. DDL, imports and the drift check read definitions only through this crate.

mod column;
pub mod difference;
pub mod exact;
pub mod foreign_key;
pub mod indexes;
pub mod key;
mod quoting;
pub mod read;
mod redefine;
pub mod reverse;
pub mod rule;
pub mod server_changes;
pub mod shadow;
pub mod shown;
pub mod size;
pub mod target;
pub mod translate;
pub mod trigger;
pub mod users;
pub mod weights;
pub mod written;

pub use difference::difference;
pub use quoting::{for_mode, with_backticks};
pub use read::{TableInfo, TableInfos};
pub use redefine::{is_current, definition_update};
