//! The planner: (catalog snapshot, statement) -> plan, and (plan, values) -> shards.
//!
//! Layer 1, pure: no I/O, no clock. A plan is built once per digest and cached; routing binds the values of
//! one execution. Guarantee: a plan either gives the same result as a single server, or is a [`Refusal`] that
//! says why and what to do.

pub mod account_tables;
mod commutative_update;
pub mod analyze;
pub mod args;
pub mod cache;
pub mod functions;
pub mod listing;
pub mod is_used_lock;
pub mod identifier_set;
pub mod table_references;
mod limit_offset;
pub mod undo_trigger_filter;
pub mod parameter_types;
pub mod row_key;
pub mod plan;
pub mod privileges;
pub mod read_dependencies;
pub mod routine;
pub mod table_sizes;
pub mod stored_code;
pub mod stored_function;
pub mod stored_locks;
pub mod statement_flags;
pub mod views;
pub mod virtual_tables;

pub use commutative_update::is_commutative_update;
pub use analyze::scope;
pub use args::{Args, ValueSource};
pub use cache::PlanCache;
pub use identifier_set::IdentifierSet;
pub use limit_offset::Offset;
pub use plan::{
    Access, QueryPlan, InsertPlan, ListPlan, Local, Operator, Plan, PlanContext, PlannedStatement, RouteContext,
    RowIds, SessionFacts, Shards, Target,
};
pub use privileges::{RequiredPrivilege, RequiredPrivileges};
pub use read_dependencies::ReadDependencies;
pub use statement_flags::StatementFlags;

/// The reason why a statement is not executed: an entry of the error catalog.
pub type Refusal = errors::ClientError;
