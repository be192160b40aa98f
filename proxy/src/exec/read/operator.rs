//! The interface of read operators: each either produces its whole result, or gives up before it has sent a
//! row, so that the next strategy can run.

use crate::exec::Run;
use crate::session::read_planning::Profiled;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use errors::{Cause, ReadError};
use router::QueryPlan;
use std::pin::Pin;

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

/// Adds the end of an operator to the session's profile.
pub(crate) fn record(s: &Session, operator: Profiled, attempt: &Attempt) {
    let profile = &s.client.statement.profile;
    match attempt {
        Ok(outcome) => profile.leave(operator, &outcome.shards, outcome.output()),
        Err(NoResult::Declined(why) | NoResult::Unsupported(why)) => {
            profile.leave_declined(operator, why)
        }
        Err(NoResult::Failed(_)) => profile.leave_declined(operator, "it failed"),
    }
}

/// Routes and runs any query plan. Operators are given this function to run the statements that they are
/// composed of.
pub(crate) type RunQuery = for<'a> fn(
    &'a mut Session,
    &'a QueryPlan,
    Run<'a>,
) -> Pin<Box<dyn Future<Output = ExecResult> + 'a>>;
