//! The planner: (catalog snapshot, statement) -> plan, and (plan, values) -> shards.
//!
//! Layer 1, pure: no I/O, no clock. A plan is built once per digest and cached; routing binds the values of
//! one execution. Guarantee: a plan either gives the same result as a single server, or is a [`Refusal`] that
//! says why and what to do.

pub mod account_tables;
pub mod accounts;
pub mod analyze;
pub mod args;
pub mod cache;
mod commutative_update;
pub mod functions;
pub mod global_keys;
pub mod identifier_set;
pub mod is_used_lock;
mod limit_offset;
pub mod limits;
pub mod listing;
mod ordinals;
pub mod parameter_types;
pub mod plan;
pub mod privileges;
pub mod read_dependencies;
pub mod routine;
pub mod row_key;
pub mod schema_tables;
pub mod server_tables;
pub mod statement_flags;
pub mod stored_code;
pub mod stored_function;
pub mod stored_locks;
pub mod table_references;
pub mod table_sizes;
pub mod trigger_guard;
pub mod undo_trigger_filter;
pub mod views;
pub mod virtual_tables;

pub use analyze::scope;
pub use args::{Args, ValueSource};
pub use cache::PlanCache;
pub use commutative_update::is_commutative_update;
pub use identifier_set::IdentifierSet;
pub use limit_offset::Offset;
pub use ordinals::Ordinals;
pub use plan::{
    Access, InsertPlan, ListPlan, Local, Operator, Plan, PlanContext, PlannedStatement, QueryPlan,
    RouteContext, RowIds, SessionFacts, Shards, Target,
};
pub use privileges::{RequiredPrivilege, RequiredPrivileges};
pub use read_dependencies::ReadDependencies;
pub use statement_flags::StatementFlags;

/// The reason why a statement is not executed: an entry of the error catalog.
pub type Refusal = errors::ClientError;
