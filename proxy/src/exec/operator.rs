//! The interface of operators: each either produces its whole result, or gives up before it has sent or
//! changed a row, so that the next strategy can run.

use crate::exec::Run;
use crate::exec::read::gather::connection::GatherConn;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use errors::{Cause, ReadError};
use futures_util::future::LocalBoxFuture;
use router::{Operator, QueryPlan};

/// An operator that the proxy can run.
pub(crate) trait Execute {
    /// Runs the operator, which writes its rows to `run.sink`.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt;
}

/// An operator's access to the rest of its tree. Dispatch depends on every operator, so operators get its
/// functions as values.
pub(crate) struct Tree<'a> {
    /// The plan that the operator was bound from.
    pub plan: &'a QueryPlan,
    /// The connection on which the parent has gathered tables.
    pub(super) gathered: Option<&'a mut GatherConn>,
    pub run_query: RunQuery,
    pub run_operator: RunOperator,
}

/// Binds and runs the plan of an input, with its fallbacks.
pub(crate) type RunQuery =
    for<'a> fn(&'a mut Session, &'a QueryPlan, Run<'a>) -> LocalBoxFuture<'a, ExecResult>;

/// Runs and profiles a child that is already bound.
type RunOperator =
    for<'a> fn(&'a mut Session, &'a Operator, Run<'a>, Tree<'a>) -> LocalBoxFuture<'a, Attempt>;

/// The result of running an operator.
pub(crate) type Attempt = Result<Outcome, NoResult>;

/// Why an operator produced no result.
#[derive(Debug)]
pub(crate) enum NoResult {
    /// The operator does not suit this execution, for the given reason.
    Declined(&'static str),
    /// The operator suits no execution of this plan.
    Unsupported(&'static str),
    /// The statement has failed.
    Failed(ExecError),
}

impl<E: Into<ExecError>> From<E> for NoResult {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl NoResult {
    /// Turns the error for a gather that is too large into a reason to try another strategy.
    pub(crate) fn unless_too_large(self) -> Self {
        match &self {
            Self::Failed(error) if exceeds_gather_limit(error) => {
                Self::Declined("it would copy too many rows")
            }
            _ => self,
        }
    }
}

/// Returns true for the error of a gather that copies too many rows or bytes.
pub(crate) fn exceeds_gather_limit(error: &ExecError) -> bool {
    matches!(error, ExecError::Error(e) if matches!(e.cause(), Cause::Read(ReadError::GatherLimit { .. })))
}
