//! Sequences, and stored routines that use tables, are on the default shard of their database. Another
//! shard says that they do not exist, which is not so for the client.

use super::Run;
use super::stored_functions::own_lease;
use crate::session::client_io::ClientIo;
use crate::session::{Done, Session, Stop};
use catalog::TableName;
use errors::ReadError;
use sql::ident::quote_qualified;
use wire::reply::ErrPacket;

/// ER_SP_DOES_NOT_EXIST.
const NO_ROUTINE: u16 = 1305;
/// ER_NO_SUCH_TABLE, which a sequence is.
const NO_TABLE: u16 = 1146;
/// Bytes of an ERR packet in front of its message: its header, code and SQLSTATE.
const BEFORE_MESSAGE: usize = 9;

/// Replaces such an error by the reason.
pub(super) async fn explain(s: &mut Session, done: Done, run: Run<'_>) -> Done {
    let (err, mark) = match &done {
        Err(Stop::Server(err)) => (Some(err), Some(s.io.mark())),
        Ok(outcome) => {
            let err = outcome.error.as_deref();
            (err, err.and_then(|err| queued_at(&s.io, err)))
        }
        Err(_) => (None, None),
    };
    let Some(((name, kind), mark)) = err.and_then(missing).zip(mark) else {
        return done;
    };
    let Some(home) = run.catalog.default_shard(Some(&name.database)) else {
        return done;
    };
    // If that shard does not answer, the error stays what it is.
    let is_there = async {
        let mut lease = own_lease(s, home).await?;
        let quoted = quote_qualified(&name.database, &name.table);
        Ok::<_, Stop>(match kind {
            "function" | "procedure" => lease
                .conn()?
                .routine_definition(kind, &quoted)
                .await?
                .is_some(),
            _ => lease.conn()?.has_sequence(&name).await?,
        })
    };
    if !is_there.await.unwrap_or(false) {
        return done;
    }
    s.io.rewind(mark);
    let (object, shard) = (
        format!("the {kind} {name}"),
        run.catalog.shard_name(home).to_string(),
    );
    Err(ReadError::OnDefaultShard { object, shard }.into())
}

/// Where an error begins that ends the client's queue; `None` if it has been sent.
fn queued_at(io: &ClientIo, err: &ErrPacket) -> Option<(usize, u8)> {
    let (len, seq) = io.mark();
    let start = len.checked_sub(wire::HEADER_LEN + BEFORE_MESSAGE + err.message.len())?;
    let mark = (start, seq.wrapping_sub(1));
    (ErrPacket::decode(io.payload_behind(mark)).ok()? == *err).then_some(mark)
}

/// What a server did not find, and its kind.
fn missing(err: &ErrPacket) -> Option<(TableName, &'static str)> {
    let (kind, before, behind) = match err.code {
        NO_ROUTINE if err.message.starts_with("PROCEDURE") => {
            ("procedure", "PROCEDURE ", " does not exist")
        }
        NO_ROUTINE => ("function", "FUNCTION ", " does not exist"),
        NO_TABLE => ("sequence", "Table '", "' doesn't exist"),
        _ => return None,
    };
    let name = err.message.strip_prefix(before)?.strip_suffix(behind)?;
    let (database, name) = name.split_once('.')?;
    Some((TableName::new(database, name), kind))
}
