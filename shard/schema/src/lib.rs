//! Reads table definitions from servers and checks them against sharding rules.
//!
//! DDL, imports and the drift check read definitions only through this crate.

pub mod accounts;
pub mod alter_probe;
mod catalog_update;
pub mod child_keys;
pub mod client_name;
pub mod collation_weights;
mod column;
pub mod definition_change;
pub mod dependents;
pub mod difference;
pub mod event_runs;
pub mod events;
pub mod exact_definition;
pub mod float_defaults;
pub mod foreign_key;
pub mod foreign_key_ddl;
pub mod foreign_key_text;
pub mod generated_columns;
pub mod global_index;
pub mod hypothetical;
pub mod index_changes;
pub mod indexes;
pub mod insert_fence;
pub mod key;
pub mod listing;
pub mod partition;
mod postgres;
mod quoting;
pub mod read;
pub mod repair;
pub mod routine;
pub mod rule;
pub mod rule_clause;
pub mod show_create;
pub mod side_effects;
pub mod size;
pub mod staging;
pub mod temp_table;
pub mod translate;
pub mod trial_copy;
pub mod trigger;
pub mod trigger_guard;

pub use catalog_update::{DefinitionConflict, definition_update, is_current};
pub use difference::difference;
pub use postgres::adapted_definition;
pub use quoting::{for_mode, with_backticks};
pub use read::{TableInfo, TableInfos};
