//! Refuses stored procedures that would end a distributed transaction on one shard only.
//!
//! Branches that can be prepared reject this themselves; the coordinator, which commits last, does not. The
//! procedure's definition is therefore read from its server and checked.

use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::TransactionError;
use router::Refusal;
use router::analyze::routine::{called, may_end_transaction};
use shard::ShardError;
use sql::ident::quote_qualified;
use sql::{LexMode, Lexed, Token};
use std::collections::BTreeSet;

/// Maximum number of procedures inspected, including indirect calls.
const CALLED_MAX: usize = 100;

/// Refuses a CALL or compound statement that may end a distributed transaction on one of its shards.
pub(crate) async fn check(
    session: &mut Session,
    shard: ShardId,
    (text, tokens): (&[u8], &[Token]),
) -> Result<(), ExecError> {
    if !session.branches.others_open(shard) {
        return Ok(());
    }
    if may_end_transaction(text, tokens) {
        return Err(may_end_error("the statement".to_string()));
    }
    let current = session
        .client
        .database
        .name()
        .unwrap_or_default()
        .to_string();
    let in_database = |database: &str, calls: Vec<(Option<String>, String)>| {
        let qualify =
            |(d, name): (Option<String>, String)| (d.unwrap_or(database.to_string()), name);
        calls.into_iter().map(qualify).collect::<Vec<_>>()
    };
    let mut pending = in_database(&current, called(text, tokens));
    let mut seen = BTreeSet::new();
    let worker = session.worker.clone();
    let mut conn = None;
    while let Some((database, name)) = pending.pop() {
        if !seen.insert((database.clone(), name.clone())) {
            continue;
        }
        let routine = quote_qualified(&database, &name);
        if seen.len() > CALLED_MAX {
            return Err(may_end_error(routine));
        }
        let conn = match &mut conn {
            Some(conn) => conn,
            free => free.insert(worker.own_conn(&worker.catalog(), shard).await?),
        };
        let body = match conn.procedure_definition(&routine).await {
            Ok(body) if body.is_empty() => return Err(may_end_error(routine)),
            Ok(body) => body,
            // Let the server report a missing procedure.
            Err(ShardError::Server { .. }) => continue,
            Err(e) => return Err(e.into()),
        };
        let lexed = Lexed::new(body.as_bytes(), LexMode::default(), worker.flavor.get());
        let lexed = lexed.map_err(Refusal::syntax)?;
        if may_end_transaction(body.as_bytes(), &lexed.tokens) {
            return Err(may_end_error(routine));
        }
        pending.extend(in_database(
            &database,
            called(body.as_bytes(), &lexed.tokens),
        ));
    }
    Ok(())
}

fn may_end_error(routine: String) -> ExecError {
    TransactionError::CommitInProcedure { routine }.into()
}
