//! Plans row locks: locking clauses, locks on reference tables, and locking rows by key.

pub mod key_literals;
pub mod key_locks;
pub(crate) mod lock_clause;
pub(crate) mod lock_order;
pub(crate) mod reference_locks;
pub mod subquery_locks;
