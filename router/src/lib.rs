//! The planner: (catalog snapshot, statement) -> plan, and (plan, values) -> shards.
//!
//! Layer 1, pure: no I/O, no clock. A plan is made once per digest and kept; routing takes the values
//! of one execution. The promise it keeps: a plan either gives what one server would give, or it is
//! a [`Refusal`] that says why and what to do.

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

pub use amounts::adds_amounts_only;
pub use analyze::scope;
pub use args::{Args, Source};
pub use cache::PlanCache;
pub use mentions::Mentions;
pub use offset::Offset;
pub use plan::{
    Access, Forward, InsertPlan, List, Local, Operator, Plan, PlanContext, Planned, RouteContext,
    RowIds, SessionFacts, Shards, Target,
};
pub use privileges::{Privilege, RequiredPrivileges};
pub use reads::ReadNeeds;
pub use traits::Traits;

/// Why a statement is not run: an error of the catalogue.
pub type Refusal = errors::ClientError;
