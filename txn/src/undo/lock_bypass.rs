//! The *lock-check bypass* of a table: a named lock which promises that the table has no lock records and
//! that none will be committed while it is held. Writers then skip the global row lock check
//! (docs/decisions/global-row-locks.md).
//!
//! A single statement on the shard checks for lock records, takes the named lock and releases it, so a frozen
//! proxy holds nothing. A participant inserts its lock record first and then asks for the bypass to end. The
//! granting statement first announces that it is checking and then reads the lock records. So one of the two
//! always sees the other.

pub(super) mod driver;

use super::global_row_lock::wait_while;
use super::name::GID;
use std::time::Duration;

/// Prefix of a lock table's comment.
const COMMENT: &str = "lock-bypass ";
/// Length of the secret in hexadecimal digits.
const DIGITS: usize = 32;
/// Holding this named lock requests the end of all bypasses on the server.
const END_REQUEST_LOCK: &str = "'shardwright_marks_coming'";
/// Interval at which the granting statement polls for that request.
const CHECK_EVERY_MS: u32 = 4;
/// SQL condition: the server is writable. A replica receives lock records without running triggers, and may
/// be promoted. The variable is a number or a word, depending on the version.
const IS_WRITABLE: &str = "CONCAT(@@read_only) IN ('0', 'OFF')";

/// The names of a table's bypass locks. Clients can take named locks too, so the names contain a secret,
/// which is stored in the lock table's comment and in the triggers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockBypass {
    secret: String,
}

impl LockBypass {
    /// Generates a new secret. Returns `None` if the system's random generator fails.
    pub(super) fn new() -> Option<LockBypass> {
        let (a, b) = (
            crate::recovery_service::random()?,
            crate::recovery_service::random()?,
        );
        let secret = format!("{a:016x}{b:016x}");
        Some(LockBypass { secret })
    }

    /// Parses the secret from a lock table's comment.
    pub(super) fn from_comment(comment: &str) -> Option<LockBypass> {
        let secret = comment.strip_prefix(COMMENT)?.to_string();
        let is_one = secret.len() == DIGITS && secret.bytes().all(|b| b.is_ascii_hexdigit());
        is_one.then_some(LockBypass { secret })
    }

    pub(super) fn comment(&self) -> String {
        format!("{COMMENT}{}", self.secret)
    }

    fn granted_lock(&self) -> String {
        format!("'shardwright_clear_{}'", self.secret)
    }

    /// The named lock held while checking for lock records. It appears in every trigger that ends the bypass
    /// before its lock records can commit.
    fn checking_lock(&self) -> String {
        format!("'shardwright_check_{}'", self.secret)
    }

    /// Wraps the lock check so that it runs only for participants or without the bypass. The SQL must run
    /// after the row change: a writer that waited for the row's InnoDB lock then finds the bypass ended by
    /// the previous holder.
    pub(super) fn unless_granted(&self, lock_check: &str) -> String {
        let granted_lock = self.granted_lock();
        format!("IF {GID} IS NOT NULL OR IS_FREE_LOCK({granted_lock}) THEN {lock_check}END IF; ")
    }

    /// SQL that ends the bypass after a participant has inserted its lock records. The named locks are tested
    /// in the order in which they are taken. A single expression takes and releases the request lock, so that
    /// KILL cannot leave it held.
    pub(super) fn end(&self) -> String {
        let (checking_lock, granted_lock) = (self.checking_lock(), self.granted_lock());
        let is_held =
            format!("NOT (IS_FREE_LOCK({checking_lock}) AND IS_FREE_LOCK({granted_lock}))");
        let pause = format!(
            "0 * COALESCE(GET_LOCK({END_REQUEST_LOCK}, 0) + SLEEP(0.001) + \
             RELEASE_LOCK({END_REQUEST_LOCK}), 0)"
        );
        let wait = wait_while(&is_held, "FALSE", &pause);
        format!("BEGIN DECLARE waited_ms INT DEFAULT 0; {wait}END; ")
    }

    /// SQL that grants the bypass if the lock table is free of lock records. The read locks without waiting,
    /// so it fails on an uncommitted record, and on one that an undo has deleted and may restore.
    fn grant(&self, lock_table: &str) -> String {
        let (checking_lock, granted_lock) = (self.checking_lock(), self.granted_lock());
        format!(
            "IF {IS_WRITABLE} AND GET_LOCK({checking_lock}, 0) THEN BEGIN \
             DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END; \
             DECLARE EXIT HANDLER FOR NOT FOUND DO GET_LOCK({granted_lock}, 0); \
             SELECT 1 INTO marked {} LOCK IN SHARE MODE; END; \
             DO RELEASE_LOCK({checking_lock}); END IF; ",
            first_lock_record(lock_table)
        )
    }
}

/// The FROM clause and the rest of a query that reads one lock record.
fn first_lock_record(lock_table: &str) -> String {
    format!("FROM {lock_table} FORCE INDEX (gid) WHERE gid IS NOT NULL LIMIT 1")
}

/// A statement that grants the bypass for each of these lock tables that has no lock records, for `held` or
/// until a participant requests its end.
fn grant_all(lock_tables: &[(String, LockBypass)], held: Duration) -> String {
    let held_ms = held.as_millis();
    let grant: String = lock_tables
        .iter()
        .map(|(g, bypass)| bypass.grant(g))
        .collect();
    let end = |(_, bypass): &(_, LockBypass)| format!("RELEASE_LOCK({})", bypass.granted_lock());
    let end: Vec<String> = lock_tables.iter().map(end).collect();
    format!(
        "BEGIN NOT ATOMIC DECLARE marked, held_ms INT DEFAULT 0; {grant}\
         WHILE held_ms < {held_ms} AND IS_FREE_LOCK({END_REQUEST_LOCK}) AND {IS_WRITABLE} DO \
         SET held_ms = held_ms + {CHECK_EVERY_MS} + SLEEP({CHECK_EVERY_MS}e-3); END WHILE; \
         DO {}; END",
        end.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_secrets_are_parsed() {
        let new = LockBypass::new().unwrap();
        assert_ne!(LockBypass::new().unwrap(), new);
        assert_eq!(LockBypass::from_comment(&new.comment()), Some(new));
        let quotes = format!("{COMMENT}{}", "'".repeat(DIGITS));
        for other in ["", COMMENT, "lock-bypass 12", &quotes] {
            assert_eq!(LockBypass::from_comment(other), None, "{other}");
        }
    }
}
