//! Session state, pooling and KILL.

pub mod basics;
pub mod gather_interruption;
pub mod global_variables;
pub mod interruption;
pub mod kill;
pub mod pinned_state;
pub mod pipelines;
pub mod session_state;
pub mod statement_prefixes;
pub mod status_counters;
pub mod system_database;
