//! Refuses stored procedures that would end a distributed transaction on one shard only.
//!
//! Branches that can be prepared reject this themselves; the coordinator, which commits last, does not. The
//! procedure's definition is therefore read from its server and checked.

use crate::session::{ExecError, Session};
use catalog::{ShardId, TableName};
use errors::TransactionError;
use router::Refusal;
use router::analyze::program::Program;
use sql::{LexMode, Lexed, ObjectName, Token};
use std::collections::BTreeSet;

/// Maximum number of procedures inspected, including indirect calls.
const CALLED_MAX: usize = 100;

/// Refuses a CALL or compound statement that may end a distributed transaction on one of its shards.
pub(crate) async fn check(
    session: &mut Session,
    shard: ShardId,
    text: &[u8],
    tokens: &[Token],
) -> Result<(), ExecError> {
    if !session.branches.others_open(shard) {
        return Ok(());
    }
    let statement = Program::new(text, tokens);
    if statement.may_end_transaction() {
        return Err(may_end_error("the statement".to_string()));
    }
    let current = session.client.database.name().unwrap_or_default();
    let mut pending = called(statement, current);
    let mut seen = BTreeSet::new();
    let worker = session.worker.clone();
    let mut conn = None;
    while let Some(name) = pending.pop() {
        if !seen.insert(name.clone()) {
            continue;
        }
        let routine = name.quoted();
        if seen.len() > CALLED_MAX {
            return Err(may_end_error(routine));
        }
        let conn = match &mut conn {
            Some(conn) => conn,
            free => free.insert(worker.own_conn(&worker.catalog(), shard).await?),
        };
        let Some((body, sql_mode)) = conn.routine_definition("PROCEDURE", &routine).await? else {
            // Let the server report a missing procedure.
            continue;
        };
        let mode = LexMode::from_sql_mode(&sql_mode);
        // Oracle's grammar needs no CALL to run a procedure, and the lexer does not know bracket quotes.
        if body.is_empty() || mode.oracle_grammar || LexMode::has_bracket_quotes(&sql_mode) {
            return Err(may_end_error(routine));
        }
        let lexed = Lexed::new(body.as_bytes(), mode, worker.flavor.get());
        let lexed = lexed.map_err(Refusal::syntax)?;
        let program = Program::new(body.as_bytes(), &lexed.tokens);
        if program.may_end_transaction() {
            return Err(may_end_error(routine));
        }
        pending.extend(called(program, &name.database));
    }
    Ok(())
}

/// The procedures that a program of `database` calls.
fn called(program: Program<'_>, database: &str) -> Vec<TableName> {
    let qualify =
        |name: ObjectName| TableName::new(name.database.as_deref().unwrap_or(database), name.name);
    program.procedures().into_iter().map(qualify).collect()
}

fn may_end_error(routine: String) -> ExecError {
    TransactionError::CommitInProcedure { routine }.into()
}
