//! The *lock-check bypass*: named locks, each of which promises that there are no lock records of one class,
//! and that none will be committed while it is held. Writers then skip the check for those
//! (docs/decisions/global-row-locks.md).
//!
//! One connection holds them all. It first announces that it is checking, and then reads the lock records. A
//! participant first inserts its lock record, then waits for the end of a check, and kills the connection if
//! that holds the record's class. So one of the two always sees the other.

pub(super) mod driver;

use super::name::{LOCK_TABLE, table_hash};
use super::queries::system_table_comment;
use crate::recovery_service::random;
use catalog::TableName;
use errors::number::ER_NO_SUCH_THREAD;
use shard::{ServerConn, ShardError};
use std::fmt::{Display, Formatter};

/// Tables are hashed into this many buckets, so that granting costs the same for any number of tables.
const BUCKETS: u8 = 101;
/// Length of the secret in hexadecimal digits.
const SECRET_DIGITS: usize = 32;
/// Follows the secret in the comment of a lock table that has a range of keys for each bucket.
const TABLE_RANGES: &str = " by table";
/// How long a participant waits for a check before it takes the checking proxy for frozen.
const CHECK_MS_MAX: u32 = 50;

/// What a lock record protects. The lock table stores a set of these bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LockKind {
    /// A row that an undo would change or delete.
    Written = 1,
    /// A unique value that an undo would take back.
    Released = 2,
    /// A referenced value that an undo would remove.
    NewParent = 4,
    /// Such a value to which ON UPDATE CASCADE has moved children.
    MovedParent = 8,
    /// The parent of a row that an undo would change or restore.
    Child = 16,
}

impl LockKind {
    const ALL: [LockKind; 5] = [
        LockKind::Written,
        LockKind::Released,
        LockKind::NewParent,
        LockKind::MovedParent,
        LockKind::Child,
    ];
}

impl Display for LockKind {
    /// Writes the SQL literal of one byte.
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        write!(f, "x'{:02x}'", *self as u8)
    }
}

/// The lock records of one kind in the tables of one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LockClass {
    bucket: u8,
    kind: LockKind,
}

pub(super) fn bucket(table: &TableName) -> u8 {
    (table_hash(table) % u64::from(BUCKETS)) as u8
}

/// The names of a server's bypass locks. Clients can take named locks too, so the names contain a secret,
/// which is in the lock table's comment.
#[derive(Debug)]
pub(super) struct LockBypass {
    secret: String,
    /// The lock keys of rows begin with their table's bucket. An older lock table keeps its layout, because
    /// transactions in doubt may have records in it.
    pub(super) has_table_ranges: bool,
}

impl LockBypass {
    /// Returns the comment of a new lock table, or `None` if the system's random generator fails.
    pub(super) fn new_comment() -> Option<String> {
        Some(format!(
            "{:016x}{:016x}{TABLE_RANGES}",
            random()?,
            random()?
        ))
    }

    /// Returns `None` if the server has no lock table.
    pub(super) async fn read(conn: &mut ServerConn) -> Result<Option<LockBypass>, ShardError> {
        let Some(comment) = system_table_comment(conn, LOCK_TABLE).await? else {
            return Ok(None);
        };
        let secret = comment.trim_end_matches(TABLE_RANGES);
        let is_valid =
            secret.len() == SECRET_DIGITS && secret.bytes().all(|b| b.is_ascii_hexdigit());
        Ok(is_valid.then(|| LockBypass {
            secret: secret.to_string(),
            has_table_ranges: comment.ends_with(TABLE_RANGES),
        }))
    }

    fn granted_lock(&self, class: LockClass) -> String {
        format!("'{}_{}_{}'", self.secret, class.bucket, class.kind as u8)
    }

    /// The same name, from SQL expressions.
    fn computed_lock(&self, bucket: &str, kind: &str) -> String {
        format!("CONCAT_WS('_', '{}', {bucket}, {kind})", self.secret)
    }

    fn checking_lock(&self) -> String {
        format!("'{}_check'", self.secret)
    }

    /// SQL condition: the table may have lock records of this kind. It must be tested after the row change: a
    /// writer that waited for the row's InnoDB lock then finds the bypass ended by the previous holder.
    pub(super) fn may_have(&self, table: &TableName, kind: LockKind) -> String {
        let bucket = bucket(table);
        format!(
            "IS_FREE_LOCK({})",
            self.granted_lock(LockClass { bucket, kind })
        )
    }

    /// SQL condition: the bypass of a class is granted, or may be about to be. The named locks are tested in
    /// the order in which they are taken.
    pub(super) fn is_held(&self, bucket: &str, kind: &str) -> String {
        format!(
            "NOT (IS_FREE_LOCK({}) AND IS_FREE_LOCK({}))",
            self.checking_lock(),
            self.computed_lock(bucket, kind)
        )
    }

    /// SQL that kills the connection which holds the bypass of a class. Error 1094 means that there is none.
    pub(super) fn revoke(&self, bucket: &str, kind: &str, waited_ms: &str) -> String {
        format!(
            "BEGIN DECLARE granter BIGINT UNSIGNED DEFAULT COALESCE(IS_USED_LOCK({}), \
             IF({waited_ms} >= {CHECK_MS_MAX}, IS_USED_LOCK({}), NULL)); \
             DECLARE EXIT HANDLER FOR {ER_NO_SUCH_THREAD} BEGIN END; \
             IF granter THEN KILL CONNECTION granter; END IF; END; ",
            self.computed_lock(bucket, kind),
            self.checking_lock()
        )
    }
}
