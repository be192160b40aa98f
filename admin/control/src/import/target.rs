//! The shards that an import reads, and the error type of its checks.

use crate::refusal::refused;
use catalog::{ShardId, TableDefinition, TableName};
use meta_client::MetaError;
use shard::{Login, ServerConn, ShardError};
use sql::ident::quote_qualified;

/// A failure while reading or verifying a table on a shard.
pub(super) struct VerifyError(pub(super) String);

impl From<ShardError> for VerifyError {
    fn from(e: ShardError) -> Self {
        VerifyError(e.to_string())
    }
}

impl From<VerifyError> for MetaError {
    fn from(e: VerifyError) -> Self {
        refused(e.0)
    }
}

/// A shard that holds the table, and its login.
pub(super) struct TargetShard {
    pub(super) id: ShardId,
    pub(super) name: String,
    pub(super) login: Login,
}

/// Each target shard with its definition of the table and an open connection.
pub(super) type OpenShards<'a> = [(&'a TargetShard, TableDefinition, ServerConn)];

pub(super) fn quoted(name: &TableName) -> String {
    quote_qualified(&name.database, &name.table)
}
