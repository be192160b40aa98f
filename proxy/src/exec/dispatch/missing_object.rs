//! Clarifies "does not exist" errors. Sequences, and stored routines that use tables, exist only on their
//! database's default shard, so the error of another shard would mislead the client.

use crate::exec::Run;
use crate::session::{ExecError, ExecResult, shard_error};
use crate::worker::Worker;
use catalog::TableName;
use errors::ReadError;
use errors::number::{ER_NO_SUCH_TABLE, ER_SP_DOES_NOT_EXIST};
use sql::ident::quote_qualified;
use wire::reply::ErrPacket;

/// Replaces a "does not exist" error with the real reason if the object exists on the default shard.
pub(crate) async fn clarify_error(worker: &Worker, done: ExecResult, run: Run<'_>) -> ExecResult {
    let Some((name, kind)) = shard_error(&done).and_then(missing_object) else {
        return done;
    };
    let Some(owner) = run.catalog.default_shard(Some(&name.database)) else {
        return done;
    };
    // If the default shard does not respond, keep the original error.
    let exists = async {
        let mut lease = worker.own_lease(owner).await?;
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
    // `ER_NO_SUCH_TABLE` is also returned for a missing sequence.
    let (name, _) = missing_object(err).filter(|_| err.code == ER_NO_SUCH_TABLE)?;
    Some(name)
}

/// Extracts the name and kind of the missing object from a server error.
fn missing_object(err: &ErrPacket) -> Option<(TableName, &'static str)> {
    let (kind, prefix, suffix) = match err.code {
        ER_SP_DOES_NOT_EXIST if err.message.starts_with("PROCEDURE") => {
            ("procedure", "PROCEDURE ", " does not exist")
        }
        ER_SP_DOES_NOT_EXIST => ("function", "FUNCTION ", " does not exist"),
        ER_NO_SUCH_TABLE => ("sequence", "Table '", "' doesn't exist"),
        _ => return None,
    };
    let name = err.message.strip_prefix(prefix)?.strip_suffix(suffix)?;
    let (database, name) = name.split_once('.')?;
    Some((TableName::new(database, name), kind))
}
