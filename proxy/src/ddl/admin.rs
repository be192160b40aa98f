//! Statements that change cluster metadata rather than a schema: accounts, global variables and sharding
//! rules.

pub(crate) mod account;
pub(crate) mod set_global;
pub(crate) mod sharding_rule;
