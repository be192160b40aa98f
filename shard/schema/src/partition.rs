//! Management of range and list partitions: plans a change, and finds and deletes the rows that it affects.

mod condition;
pub mod interval;
pub mod plan;
pub mod rows;

pub use condition::key_literal;
