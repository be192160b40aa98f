//! Tables as their servers define them, and what a sharding rule makes of such a definition.
//!
//! Layer 1. DDL, imports and the drift check read definitions here and nowhere else.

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
pub use redefine::{is_current, redefined};
