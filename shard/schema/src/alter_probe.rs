//! Asks a server what an ALTER TABLE would do, by running it on an empty copy of the table. The copy is
//! permanent, because servers never alter temporary tables in place.

use crate::trial_copy::{AlteredCopy, create_copy, describe_copy, drop_copy};
use catalog::global_index::INDEX_TABLE_PREFIX;
use catalog::{Table, TableName};
use errors::number::{
    ER_ALTER_OPERATION_NOT_SUPPORTED, ER_ALTER_OPERATION_NOT_SUPPORTED_REASON, ER_BAD_FIELD_ERROR,
    ER_DUP_FIELDNAME, ER_DUP_KEYNAME, ER_KEY_COLUMN_DOES_NOT_EXITS,
};
use router::plan::ddl::alter_method::ServerAlgorithm;
use shard::{ServerConn, ShardError};
use sql::ddl::AlterClauses;
use wire::reply::ErrPacket;

/// Codes with which a server refuses an ALGORITHM or LOCK.
const UNSUPPORTED_CODES: [u16; 2] = [
    ER_ALTER_OPERATION_NOT_SUPPORTED,
    ER_ALTER_OPERATION_NOT_SUPPORTED_REASON,
];
/// Codes for an unknown or duplicate column or index, which the real table would give too.
const MISTAKE_CODES: [u16; 4] = [
    ER_BAD_FIELD_ERROR,
    ER_DUP_FIELDNAME,
    ER_DUP_KEYNAME,
    ER_KEY_COLUMN_DOES_NOT_EXITS,
];

/// The effect of an ALTER TABLE.
#[derive(Debug, Clone)]
pub struct ProbedAlter {
    /// The least intrusive algorithm that the server accepts.
    pub algorithm: ServerAlgorithm,
    /// The new definition.
    pub altered: AlteredCopy,
}

/// The result of a probe.
#[derive(Debug, Clone)]
pub enum ProbeOutcome {
    /// The copy was altered.
    Altered(ProbedAlter),
    /// The statement would fail on the real table with this error.
    Invalid(ErrPacket),
}

/// Runs the statement `text` on an empty copy of `table`. `user` has the client's privileges and session
/// settings, and `manager` the management account's. The caller holds the table's DDL lock. An error may be
/// due to the copy, and says nothing about the statement.
pub async fn probe(
    user: &mut ServerConn,
    manager: &mut ServerConn,
    table: &Table,
    text: &[u8],
    clauses: &AlterClauses,
) -> Result<ProbeOutcome, ShardError> {
    let copy = copy_of(table);
    create_copy(manager, &table.name, &copy).await?;
    let outcome = match alter(user, &copy, text, clauses).await {
        Ok(algorithm) => describe_copy(manager, table, &copy)
            .await
            .map(|altered| ProbeOutcome::Altered(ProbedAlter { algorithm, altered })),
        Err(ShardError::Server { mut err, .. })
            if MISTAKE_CODES.contains(&err.code) || UNSUPPORTED_CODES.contains(&err.code) =>
        {
            err.message = err.message.replace(&copy.table, &table.name.table);
            Ok(ProbeOutcome::Invalid(err))
        }
        Err(error) => Err(error),
    };
    drop_copy(manager, &copy).await?;
    outcome
}

/// Returns the name of the copy. Clients cannot use names with this prefix.
pub fn copy_of(table: &Table) -> TableName {
    let name = format!("{INDEX_TABLE_PREFIX}probe_{}", table.id.0);
    TableName::new(&table.name.database, name)
}

/// Tries the algorithms in turn, up to the one that the statement demands.
async fn alter(
    conn: &mut ServerConn,
    copy: &TableName,
    text: &[u8],
    clauses: &AlterClauses,
) -> Result<ServerAlgorithm, ShardError> {
    let mut attempts = vec![(ServerAlgorithm::Instant, ("INSTANT", "DEFAULT"))];
    match clauses.algorithm {
        Some("INSTANT") => {}
        Some("COPY") => attempts = vec![(ServerAlgorithm::Blocking, ("COPY", "DEFAULT"))],
        demanded => {
            let lock = clauses.lock.filter(|_| demanded.is_some());
            let last = (demanded.unwrap_or("DEFAULT"), lock.unwrap_or("DEFAULT"));
            let online = (demanded.unwrap_or("INPLACE"), "NONE");
            attempts.extend([
                (ServerAlgorithm::InPlace, online),
                (ServerAlgorithm::Blocking, last),
            ]);
        }
    }
    let mut done = Ok(ServerAlgorithm::Blocking);
    for (algorithm, (keyword, lock)) in attempts {
        let sql = clauses.rewrite(text, &copy.quoted(), keyword, lock);
        done = conn
            .run(&String::from_utf8_lossy(&sql))
            .await
            .map(|_| algorithm);
        if !matches!(&done, Err(ShardError::Server { err, .. }) if UNSUPPORTED_CODES.contains(&err.code))
        {
            break;
        }
    }
    done
}
