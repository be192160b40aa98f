//! A procedure that ends the transaction on its shard would leave alone what other shards have of it.
//!
//! Branches that can be prepared refuse that by themselves; home, which commits last, does not. Its server
//! says what the procedure does.

use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::TransactionError;
use router::Refusal;
use router::routine::{called, may_end_transaction};
use shard::ShardError;
use sql::ident::quote_qualified;
use sql::{LexMode, Lexed, Token};
use std::collections::BTreeSet;

/// Procedures that one may call, through others.
const CALLED_MAX: usize = 100;

/// Refuses a CALL or a compound statement that may end a transaction over several shards on one of them.
pub(crate) async fn check(
    s: &mut Session,
    shard: ShardId,
    (text, tokens): (&[u8], &[Token]),
) -> Result<(), Stop> {
    if !s.branches.others_open(shard) {
        return Ok(());
    }
    if may_end_transaction(text, tokens) {
        return Err(ends("the statement".to_string()));
    }
    let current = s.client.database.name().unwrap_or_default().to_string();
    let in_database = |database: &str, calls: Vec<(Option<String>, String)>| {
        let whole = |(d, name): (Option<String>, String)| (d.unwrap_or(database.to_string()), name);
        calls.into_iter().map(whole).collect::<Vec<_>>()
    };
    let mut left = in_database(&current, called(text, tokens));
    let (mut seen, worker) = (BTreeSet::new(), s.worker.clone());
    let mut conn = None;
    while let Some((database, name)) = left.pop() {
        if !seen.insert((database.clone(), name.clone())) {
            continue;
        }
        let routine = quote_qualified(&database, &name);
        if seen.len() > CALLED_MAX {
            return Err(ends(routine));
        }
        let conn = match &mut conn {
            Some(conn) => conn,
            free => free.insert(worker.own_conn(&worker.catalog(), shard).await?),
        };
        let body = match conn.procedure_definition(&routine).await {
            Ok(body) if body.is_empty() => return Err(ends(routine)),
            Ok(body) => body,
            // One that is not there is its server's error to give.
            Err(ShardError::Server { .. }) => continue,
            Err(e) => return Err(e.into()),
        };
        let lexed = Lexed::new(body.as_bytes(), LexMode::default(), worker.flavor.get());
        let lexed = lexed.map_err(Refusal::syntax)?;
        if may_end_transaction(body.as_bytes(), &lexed.tokens) {
            return Err(ends(routine));
        }
        left.extend(in_database(
            &database,
            called(body.as_bytes(), &lexed.tokens),
        ));
    }
    Ok(())
}

fn ends(routine: String) -> Stop {
    TransactionError::EndsOnOneShard { routine }.into()
}
