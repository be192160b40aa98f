//! The planner: (catalog snapshot, statement) -> plan, and (plan, values) -> shards.
//!
//! Pure: no I/O, no clock. A plan is built once per digest and cached; routing binds the values of
//! one execution. Guarantee: a plan either gives the same result as a single server, or is a [`Refusal`] that
//! says why and what to do.
//!
//! The phases are [`parse`], [`analyze`], [`plan`] and [`bind`]. None imports a later one.

pub mod analyze;
pub mod bind;
pub mod parse;
pub mod plan;

pub use analyze::context::PlanContext;
pub use analyze::privileges::{RequiredPrivilege, RequiredPrivileges};
pub use analyze::read_dependencies::ReadDependencies;
pub use bind::args::Args;
pub use bind::context::{RouteContext, SessionFacts};
pub use bind::insert::RowIds;
pub use bind::operator::Operator;
pub use parse::commutative_update::is_commutative_update;
pub use parse::identifier_set::IdentifierSet;
pub use parse::limit_offset::Offset;
pub use parse::ordinals::Ordinals;
pub use parse::statement_flags::StatementFlags;
pub use parse::value_source::ValueSource;
pub use plan::cache::PlanCache;
pub use plan::{
    Access, InsertPlan, ListPlan, Local, Plan, PlannedStatement, QueryPlan, Shards, Target,
};

/// The reason why a statement is not executed: an entry of the error catalog.
pub type Refusal = errors::ClientError;
