//! A statement with a table that the catalog does not know, beside rows of several shards. Plans are shared
//! by sessions, and only a session's connection knows whether it has a temporary table of that name.

use super::{Plan, Read};
use crate::Refusal;
use crate::traits::is_word;
use catalog::TableName;
use errors::{Cause, NameError};
use sql::Statement;
use sql::insert::InsertSource;

/// How such a statement runs if the table is a temporary one.
#[derive(Debug, Clone)]
pub struct TemporaryPlan {
    /// The table.
    pub table: TableName,
    /// What a session without it gets.
    pub refusal: Refusal,
    /// Values may take the place of an `IN (SELECT ...)` on it: the rest means the same in another text.
    pub takes_values: bool,
    /// An UPDATE or DELETE without RETURNING.
    pub gives_no_rows: bool,
    /// The token from which it reads rows that can be copied to the session's connection; `None` if it locks
    /// or changes other tables.
    pub query: Option<usize>,
}

impl Read<'_> {
    /// The plan of a statement that has none by the catalog.
    pub(super) fn refused(self, refusal: Refusal, statement: &Statement) -> Plan {
        let Cause::Names(NameError::NoSuchTable { database, table }) = refusal.cause() else {
            return Plan::Refuse(refusal);
        };
        if matches!(statement, Statement::Show(_)) {
            return Plan::Refuse(refusal);
        }
        let has = |w: &[u8]| self.tokens.iter().any(|t| is_word(self.text, *t, w));
        let of_session = self.traits.of_session() || self.traits.last_insert_id;
        Plan::Temporary(Box::new(TemporaryPlan {
            table: TableName::new(database, table),
            // Behind WITH a name may be that of another query of the statement.
            takes_values: !of_session && !has(b"WITH"),
            gives_no_rows: matches!(statement, Statement::Update | Statement::Delete)
                && !has(b"RETURNING"),
            query: self.only_reads_from(statement),
            refusal,
        }))
    }

    fn only_reads_from(self, statement: &Statement) -> Option<usize> {
        match statement {
            Statement::Query => (!self.traits.locking).then_some(0),
            Statement::Insert(Some(insert)) => {
                let database = insert.table.database.as_deref().or(self.ctx.database);
                let known = self
                    .ctx
                    .catalog
                    .table(database.unwrap_or_default(), &insert.table.name);
                known.is_none().then_some(match insert.source {
                    InsertSource::Select(at) => at as usize,
                    _ => 0,
                })
            }
            _ => None,
        }
    }
}
