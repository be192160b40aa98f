//! The inputs to binding other than the plan.

use crate::Refusal;
use crate::bind::args::Args;
use crate::parse::statement_flags::StatementFlags;
use crate::plan::select::strategy::PlanChoice;
use catalog::Catalog;
use errors::WriteError;

/// The inputs to routing other than the plan.
#[derive(Debug, Clone, Copy)]
pub struct RouteContext<'a> {
    /// The catalog that the plan was built against.
    pub catalog: &'a Catalog,
    /// The literals and parameters of this execution.
    pub args: Args<'a>,
    /// The relevant session state.
    pub session: SessionFacts,
}

/// The session state that can rule out an execution strategy.
#[derive(Debug, Clone, Copy, Default)]
pub struct SessionFacts {
    /// sql_select_limit, if it is set.
    pub select_limit: Option<u64>,
    /// LOCK TABLES is in effect.
    pub locked_tables: bool,
    /// LOCK TABLES is in effect on only some shards. The others hold no locks and would not report that.
    pub partially_locked: bool,
    /// The session may have temporary tables.
    pub may_have_temporary: bool,
    /// The client requested a cursor.
    pub cursor: bool,
    /// The client's cursor request was declined. MariaDB rounds numbers in cursors, so the result must be
    /// rounded likewise.
    pub rounds_as_cursor: bool,
    /// The statement is an execution of a prepared statement.
    pub prepared: bool,
    /// The isolation level is READ COMMITTED or READ UNCOMMITTED, which take no gap locks.
    pub no_gap_locks: bool,
    /// Locks outlive the statement: a transaction is open, or the statement starts one.
    pub keeps_locks: bool,
    /// What the execution has learned about the strategies for a read.
    pub choice: PlanChoice,
}

/// The checks that apply to every cross-shard write.
pub(super) fn check_write(flags: StatementFlags, session: SessionFacts) -> Result<(), Refusal> {
    if flags.writes_user_variables {
        return Err(WriteError::UserVariables.into());
    }
    if session.partially_locked {
        // The error that a server returns for any table that LOCK TABLES did not name.
        return Err(WriteError::NotLocked.into());
    }
    Ok(())
}
