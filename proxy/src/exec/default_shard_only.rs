//! Sequences, and stored functions that use tables, are on the default shard of their database. Another
//! shard says that they do not exist, which is not so for the client.

use super::Run;
use super::stored_functions::own_lease;
use crate::session::{Done, Session, Stop};
use catalog::TableName;
use errors::ReadError;
use sql::ident::quote_qualified;
use wire::reply::ErrPacket;

/// ER_SP_DOES_NOT_EXIST.
const NO_FUNCTION: u16 = 1305;
/// ER_NO_SUCH_TABLE, which a sequence is.
const NO_TABLE: u16 = 1146;

/// Replaces such an error by the reason. `mark` is where the client's queue ended before the statement.
pub(super) async fn explain(s: &mut Session, done: Done, mark: (usize, u8), run: Run<'_>) -> Done {
    let err = match &done {
        Err(Stop::Server(err)) => Some(err),
        Ok(outcome) => outcome
            .error
            .as_deref()
            .filter(|err| is_queued_alone(s, mark, err)),
        Err(_) => None,
    };
    let Some((name, is_function)) = err.and_then(missing) else {
        return done;
    };
    let Some(home) = run.catalog.default_shard(Some(&name.database)) else {
        return done;
    };
    // If that shard does not answer, the error stays what it is.
    let is_there = async {
        let mut lease = own_lease(s, home).await?;
        let quoted = quote_qualified(&name.database, &name.table);
        Ok::<_, Stop>(match is_function {
            true => lease.conn()?.function_definition(&quoted).await?.is_some(),
            false => lease.conn()?.has_sequence(&name).await?,
        })
    };
    if !is_there.await.unwrap_or(false) {
        return done;
    }
    if done.is_ok() {
        s.io.rewind(mark);
    }
    let kind = if is_function { "function" } else { "sequence" };
    let (object, shard) = (
        format!("the {kind} {name}"),
        run.catalog.shard_name(home).to_string(),
    );
    Err(ReadError::OnDefaultShard { object, shard }.into())
}

/// True if the error is all of the answer, and has not been sent.
fn is_queued_alone(s: &Session, mark: (usize, u8), err: &ErrPacket) -> bool {
    let queued = ErrPacket::decode(s.io.payload_behind(mark));
    s.io.mark().1 == mark.1.wrapping_add(1) && queued.is_ok_and(|queued| queued == *err)
}

/// What a server did not find, and true if that is a function.
fn missing(err: &ErrPacket) -> Option<(TableName, bool)> {
    let (before, behind) = match err.code {
        NO_FUNCTION => ("FUNCTION ", " does not exist"),
        NO_TABLE => ("Table '", "' doesn't exist"),
        _ => return None,
    };
    let name = err.message.strip_prefix(before)?.strip_suffix(behind)?;
    let (database, name) = name.split_once('.')?;
    Some((TableName::new(database, name), err.code == NO_FUNCTION))
}
