//! Plans cross-shard statements that reference a table which is not in the catalog. Sessions share plans, and
//! only a session's connection knows whether it has a temporary table of that name.

use crate::Refusal;
use crate::analyze::context::PlanContext;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::has_word;
use crate::plan::{Plan, Planner};
use catalog::TableName;
use errors::{Cause, NameError};
use sql::insert::InsertSource;
use sql::{Statement, Token};

/// How to run the statement if the unknown table is a temporary table.
#[derive(Debug, Clone)]
pub struct TemporaryPlan {
    /// The unknown table.
    pub table: TableName,
    /// The error for a session that has no such temporary table.
    pub refusal: Refusal,
    /// An `IN (SELECT ...)` on the table may be replaced by a value list without changing the meaning of the
    /// rest.
    pub takes_values: bool,
    /// True for an UPDATE or DELETE without RETURNING.
    pub returns_no_rows: bool,
    /// The token index from which the statement only reads, so that rows can be gathered on the session's
    /// connection. `None` if it locks or modifies other tables.
    pub query: Option<usize>,
}

impl TemporaryPlan {
    /// Plans a statement in which `table` is not in the catalog.
    pub fn of(
        ctx: PlanContext<'_>,
        (text, tokens): (&[u8], &[Token]),
        (statement, flags): (&Statement, StatementFlags),
        table: TableName,
    ) -> Self {
        let has = |w: &[u8]| has_word(text, tokens, w);
        let uses_session = flags.uses_session_values() || flags.last_insert_id;
        let query = match statement {
            Statement::Query => (!flags.locking).then_some(0),
            Statement::Insert(Some(insert)) => {
                let database = insert.table.database.as_deref().or(ctx.database);
                let known = ctx
                    .catalog
                    .table(database.unwrap_or_default(), &insert.table.name);
                known.is_none().then_some(match insert.source {
                    InsertSource::Select(at) => at as usize,
                    _ => 0,
                })
            }
            _ => None,
        };
        Self {
            refusal: Refusal::no_such_table(&table.database, &table.table),
            table,
            // With a WITH clause, the name may refer to a CTE.
            takes_values: !uses_session && !has(b"WITH"),
            returns_no_rows: matches!(statement, Statement::Update | Statement::Delete)
                && !has(b"RETURNING"),
            query,
        }
    }
}

impl Planner<'_> {
    /// The plan for a refused statement: `Plan::Temporary` if the cause is an unknown table, else the
    /// refusal.
    pub(crate) fn refused(self, refusal: Refusal, statement: &Statement) -> Plan {
        let Cause::Names(NameError::NoSuchTable { database, table }) = refusal.cause() else {
            return Plan::Refuse(refusal);
        };
        if matches!(statement, Statement::Show(_)) {
            return Plan::Refuse(refusal);
        }
        let (sql, table) = ((self.text, self.tokens), TableName::new(database, table));
        Plan::Temporary(Box::new(TemporaryPlan::of(
            self.ctx,
            sql,
            (statement, self.flags),
            table,
        )))
    }
}
