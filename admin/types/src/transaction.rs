//! Response types of `GET /v1/transactions` and `GET /v1/transactions/{name}`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The in-doubt branches of distributed transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransactionList {
    /// The branches found on the reachable shards.
    pub branches: Vec<InDoubtBranchView>,
    /// The shards that did not respond and may have further branches.
    pub unreachable: Vec<UnreachableShard>,
}

/// A transaction's branch on one shard, waiting for the coordinator's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InDoubtBranchView {
    /// Global transaction id.
    pub transaction: String,
    /// Name of the coordinator shard.
    pub coordinator: String,
    /// Name of the shard that holds the branch.
    pub shard: String,
    /// Time since the transaction id was assigned, in milliseconds.
    pub age_ms: u64,
    /// Description of the coordinator's decision.
    pub decision: String,
}

/// A shard that could not be queried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnreachableShard {
    /// Shard name.
    pub shard: String,
    /// The error from the query.
    pub error: String,
}

/// The outcome of a distributed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransactionView {
    /// Global transaction id.
    pub transaction: String,
    /// Name of the coordinator shard.
    pub coordinator: String,
    /// `COMMITTED`, `ABORTED`, `IN DOUBT`, `EXPIRED` or `UNDECIDED`.
    pub status: String,
    /// Explanation of the status.
    pub description: String,
}
