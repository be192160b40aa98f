//! Reads and writes, compared with a single server.

pub mod auto_increment;
pub mod compare;
pub mod computed_values;
pub mod corpus;
pub mod everyday_keys;
pub mod explain;
pub mod gather;
pub mod global_keys;
pub mod implicit_effects;
pub mod key_charsets;
pub mod key_values;
pub mod lexer_differences;
pub mod merge;
pub mod name_case;
pub mod ordered_ids;
pub mod pitfalls;
pub mod pushdown;
pub mod random;
pub mod reference_tables;
pub mod reference_write_order;
mod repartition;
pub mod schemas;
pub mod staged_subqueries;
pub mod staged_writes;
pub mod syntax;
pub mod syntax_differences;
