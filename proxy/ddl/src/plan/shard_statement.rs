//! The step that sends SQL to shards: where and how, and what to do if a response is lost.

use catalog::{ShardId, TableName};
use serde::{Deserialize, Serialize};

/// A statement for some shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardStatement {
    pub sql: String,
    /// The shards that get other SQL instead.
    pub overrides: Vec<(ShardId, String)>,
    /// The shards of a batch run the statement at once, after those of the previous batch have applied it.
    pub batches: Vec<Vec<ShardId>>,
    pub account: DdlAccount,
    pub locks: TableLocking,
    pub evidence: AppliedEvidence,
    pub resend: Resend,
    /// An error code that counts as success.
    pub ignored_error: Option<u16>,
    pub inverse: Option<Inverse>,
    pub reply: ClientReply,
    /// The statement generates AUTO_INCREMENT values, which must differ between the shards.
    pub interleaves_ids: bool,
}

/// The account that runs a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DdlAccount {
    /// One that has no privileges beyond the user's.
    User,
    /// One that may also set a definer, for objects that the server evaluates at creation.
    Definitions,
    /// The management account, for generated SQL and for objects that the server only stores.
    Management,
}

/// How a statement gets the metadata locks of the job's tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TableLocking {
    /// It waits for them on each shard.
    Wait,
    /// It waits for a second at a time, so that later statements do not queue behind it for long.
    Briefly,
    /// Like [`Self::Briefly`], after no shard has had a transaction on the tables.
    WhenUnused,
    /// The tables are locked on all shards first, and the connections that hold the locks run it.
    Held,
    /// Like [`Self::Held`], for a statement that is not allowed under LOCK TABLES: each table is unlocked
    /// once the statement is queued for it.
    HandedOver,
}

/// How to find out whether a shard has applied a statement whose response was lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppliedEvidence {
    /// There is no way.
    None,
    /// A second execution fails with an error such as "already exists".
    Error,
    /// The definition of this table has changed.
    Definition(TableName),
    /// This table, which was empty and gets no writes, has rows.
    Rows(TableName),
}

/// Whether a statement may be sent again to a shard that may have applied it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Resend {
    Safe,
    /// That could discard later writes, so a person must ask for it.
    OnRequest,
    /// A second execution would reverse the first.
    Never,
}

/// What takes a statement back on a shard that has or may have applied it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Inverse {
    /// A statement that is safe to repeat.
    Sql(String),
    /// The job's table gets the indexes of its former definition back. Shards with equal ones share an entry.
    RestoreIndexes(Vec<(Vec<ShardId>, String)>),
}

/// What the client gets of the shards' OK packets and warnings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientReply {
    Nothing,
    /// The first shard's counts, because all have the same objects or rows.
    First,
    /// The sum of all counts.
    Sum,
    /// The sum, without warnings: the proxy has reported missing names itself.
    Counts,
}

impl ShardStatement {
    /// Returns a statement of the user that is safe to repeat, and cannot be taken back.
    pub(crate) fn new(sql: &str, batches: Vec<Vec<ShardId>>) -> Self {
        Self {
            sql: sql.to_string(),
            overrides: Vec::new(),
            batches,
            account: DdlAccount::User,
            locks: TableLocking::Wait,
            evidence: AppliedEvidence::None,
            resend: Resend::Safe,
            ignored_error: None,
            inverse: None,
            reply: ClientReply::First,
            interleaves_ids: false,
        }
    }

    /// Returns a statement that creates an object, which `drop` removes again.
    pub(crate) fn creation(sql: &str, batches: Vec<Vec<ShardId>>, drop: Option<String>) -> Self {
        Self {
            evidence: AppliedEvidence::Error,
            inverse: drop.map(Inverse::Sql),
            ..Self::new(sql, batches)
        }
    }

    pub(crate) fn shards(&self) -> Vec<ShardId> {
        self.batches.concat()
    }

    /// Returns the session variable assignments that the statement needs on a shard.
    pub(crate) fn settings_for(&self, shard: ShardId) -> Option<String> {
        let shards = self.interleaves_ids.then(|| self.shards())?;
        let offset = 1 + shards.iter().position(|other| *other == shard)?;
        let increment = shards.len();
        Some(format!(
            "auto_increment_increment = {increment}, auto_increment_offset = {offset}"
        ))
    }

    pub(crate) fn sql_for(&self, shard: ShardId) -> &str {
        let own = self.overrides.iter().find(|(other, _)| *other == shard);
        own.map_or(&self.sql, |(_, sql)| sql)
    }
}
