//! Clarifies "does not exist" errors. Sequences, and stored routines that use tables, exist only on their
//! database's default shard, so the error of another shard would mislead the client.

use crate::exec::Run;
use crate::session::{ExecError, ExecResult, Session, shard_error};
use catalog::TableName;
use errors::ReadError;
use sql::ident::quote_qualified;
use wire::reply::ErrPacket;

/// ER_SP_DOES_NOT_EXIST.
const NO_ROUTINE: u16 = 1305;
/// `ER_NO_SUCH_TABLE`, which is also returned for a missing sequence.
const NO_TABLE: u16 = 1146;

/// Replaces a "does not exist" error with the real reason if the object exists on the default shard.
pub(crate) async fn clarify_error(
    session: &mut Session,
    done: ExecResult,
    run: Run<'_>,
) -> ExecResult {
    let Some((name, kind)) = shard_error(&done).and_then(missing_object) else {
        return done;
    };
    let Some(owner) = run.catalog.default_shard(Some(&name.database)) else {
        return done;
    };
    // If the default shard does not respond, keep the original error.
    let exists = async {
        let mut lease = session.worker.own_lease(owner).await?;
        let quoted = quote_qualified(&name.database, &name.table);
        Ok::<_, ExecError>(match kind {
            "function" | "procedure" => lease
                .conn()?
                .routine_definition(kind, &quoted)
                .await?
                .is_some(),
            _ => lease.conn()?.has_sequence(&name).await?,
        })
    };
    if !exists.await.unwrap_or(false) {
        return done;
    }
    let object = format!("the {kind} {name}");
    let shard = run.catalog.shard_name(owner).to_string();
    Err(ReadError::OnDefaultShard { object, shard }.into())
}

/// Returns the table that an error reports as missing.
pub(super) fn missing_table(err: &ErrPacket) -> Option<TableName> {
    let (name, _) = missing_object(err).filter(|_| err.code == NO_TABLE)?;
    Some(name)
}

/// Extracts the name and kind of the missing object from a server error.
fn missing_object(err: &ErrPacket) -> Option<(TableName, &'static str)> {
    let (kind, prefix, suffix) = match err.code {
        NO_ROUTINE if err.message.starts_with("PROCEDURE") => {
            ("procedure", "PROCEDURE ", " does not exist")
        }
        NO_ROUTINE => ("function", "FUNCTION ", " does not exist"),
        NO_TABLE => ("sequence", "Table '", "' doesn't exist"),
        _ => return None,
    };
    let name = err.message.strip_prefix(prefix)?.strip_suffix(suffix)?;
    let (database, name) = name.split_once('.')?;
    Some((TableName::new(database, name), kind))
}
