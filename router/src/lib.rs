//! The planner: (catalog snapshot, statement) -> plan, and (plan, values) -> shards.
//!
//! Layer 1, pure: no I/O, no clock. A plan is built once per digest and cached; routing binds the values of
//! one execution. Guarantee: a plan either gives the same result as a single server, or is a [`Refusal`] that
//! says why and what to do.

pub mod account_tables;
mod amounts;
pub mod analyze;
pub mod args;
pub mod cache;
pub mod functions;
pub mod listing;
pub mod lock_holder;
pub mod mentions;
pub mod names;
mod offset;
pub mod own_triggers;
pub mod parameter_types;
pub mod place;
pub mod plan;
pub mod privileges;
pub mod reads;
pub mod routine;
pub mod sizes;
pub mod stored_code;
pub mod stored_function;
pub mod stored_locks;
pub mod traits;
pub mod views;
pub mod virtual_tables;

pub use amounts::is_commutative_update;
pub use analyze::scope;
pub use args::{Args, ValueSource};
pub use cache::PlanCache;
pub use mentions::IdentifierSet;
pub use offset::Offset;
pub use plan::{
    Access, QueryPlan, InsertPlan, ListPlan, Local, Operator, Plan, PlanContext, PlannedStatement, RouteContext,
    RowIds, SessionFacts, Shards, Target,
};
pub use privileges::{RequiredPrivilege, RequiredPrivileges};
pub use reads::ReadDependencies;
pub use traits::StatementFlags;

/// The reason why a statement is not executed: an entry of the error catalog.
pub type Refusal = errors::ClientError;
