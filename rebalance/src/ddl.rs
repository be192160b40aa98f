//! The schema of shadow tables: definitions, constraints, triggers, views and translation between engines.

pub(crate) mod check_constraints;
pub mod cross_engine;
pub(crate) mod foreign_keys;
pub(crate) mod restored_keys;
pub(crate) mod routines;
pub(crate) mod table_definition;
pub(crate) mod triggers;
pub mod views;
