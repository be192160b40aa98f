//! The *all-clear* of a table: a named lock that says that its guard table has no marks, and that none will
//! be committed while the lock is held. Writers then leave the guard out (decision 44).
//!
//! One statement on the shard checks for marks, takes the lock and lets go of it, so a proxy that is frozen
//! holds nothing. A transaction beside its home leaves its mark first and asks for the lock's end afterwards;
//! who gives the all-clear says first that it is checking, and reads the marks afterwards. So one of the two
//! always meets the other.

pub(super) mod driver;

use super::guard::wait_while;
use super::name::GID;
use std::time::Duration;

/// What the comment of a guard table begins with.
const COMMENT: &str = "all-clear ";
/// Hexadecimal digits of the secret.
const DIGITS: usize = 32;
/// Whoever holds this lock asks for the end of all all-clears of the server.
const MARKS_COMING: &str = "'shardwright_marks_coming'";
/// How often the statement that gives the all-clear checks for that.
const CHECK_EVERY_MS: u32 = 4;
/// A replica gets marks by no trigger, and may be promoted. The variable is a number or a word, by version.
const IS_WRITTEN_TO: &str = "CONCAT(@@read_only) IN ('0', 'OFF')";

/// The names of a table's locks. Clients can take named locks too, so these have a secret in them, which is
/// noted at the guard table and written into the triggers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AllClear {
    secret: String,
}

impl AllClear {
    /// `None` if the system has no random numbers.
    pub(super) fn new() -> Option<AllClear> {
        let (a, b) = (crate::driver::random()?, crate::driver::random()?);
        let secret = format!("{a:016x}{b:016x}");
        Some(AllClear { secret })
    }

    /// From the comment of a guard table; those of earlier versions have none.
    pub(super) fn noted(comment: &str) -> Option<AllClear> {
        let secret = comment.strip_prefix(COMMENT)?.to_string();
        let is_one = secret.len() == DIGITS && secret.bytes().all(|b| b.is_ascii_hexdigit());
        is_one.then_some(AllClear { secret })
    }

    pub(super) fn comment(&self) -> String {
        format!("{COMMENT}{}", self.secret)
    }

    fn given(&self) -> String {
        format!("'shardwright_clear_{}'", self.secret)
    }

    /// In the text of all triggers that end the all-clear before their marks can be committed.
    fn checking(&self) -> String {
        format!("'shardwright_check_{}'", self.secret)
    }

    /// `guard` for those who need it. It must follow the change of a row: who has waited for that row's lock
    /// then finds the all-clear ended by whoever had it.
    pub(super) fn unless_given(&self, guard: &str) -> String {
        let given = self.given();
        format!("IF {GID} IS NOT NULL OR IS_FREE_LOCK({given}) THEN {guard}END IF; ")
    }

    /// What follows the marks of a transaction beside its home. The locks are asked for in the order in which
    /// they are taken, and one expression takes and frees its own, so that a KILL cannot leave it held.
    pub(super) fn end(&self) -> String {
        let (checking, given) = (self.checking(), self.given());
        let is_held = format!("NOT (IS_FREE_LOCK({checking}) AND IS_FREE_LOCK({given}))");
        let pause = format!(
            "0 * COALESCE(GET_LOCK({MARKS_COMING}, 0) + SLEEP(0.001) + RELEASE_LOCK({MARKS_COMING}), 0)"
        );
        let wait = wait_while(&is_held, "FALSE", &pause);
        format!("BEGIN DECLARE waited_ms INT DEFAULT 0; {wait}END; ")
    }

    /// Takes the lock if `guard` has no marks. The read locks and does not wait, so it fails at a mark that
    /// is not committed yet, and at one that an undo has deleted and may bring back.
    fn give(&self, guard: &str) -> String {
        let (checking, given) = (self.checking(), self.given());
        format!(
            "IF {IS_WRITTEN_TO} AND GET_LOCK({checking}, 0) THEN BEGIN \
             DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END; \
             DECLARE EXIT HANDLER FOR NOT FOUND DO GET_LOCK({given}, 0); \
             SELECT 1 INTO marked {} LOCK IN SHARE MODE; END; \
             DO RELEASE_LOCK({checking}); END IF; ",
            first_mark(guard)
        )
    }
}

/// What follows the columns in a read of one mark.
fn first_mark(guard: &str) -> String {
    format!("FROM {guard} FORCE INDEX (gid) WHERE gid IS NOT NULL LIMIT 1")
}

/// Gives the all-clear for those of these guard tables that have no marks, for `held` or until marks are
/// coming.
fn give_all(guards: &[(String, AllClear)], held: Duration) -> String {
    let held_ms = held.as_millis();
    let give: String = guards.iter().map(|(g, clear)| clear.give(g)).collect();
    let end = |(_, clear): &(_, AllClear)| format!("RELEASE_LOCK({})", clear.given());
    let end: Vec<String> = guards.iter().map(end).collect();
    format!(
        "BEGIN NOT ATOMIC DECLARE marked, held_ms INT DEFAULT 0; {give}\
         WHILE held_ms < {held_ms} AND IS_FREE_LOCK({MARKS_COMING}) AND {IS_WRITTEN_TO} DO \
         SET held_ms = held_ms + {CHECK_EVERY_MS} + SLEEP({CHECK_EVERY_MS}e-3); END WHILE; \
         DO {}; END",
        end.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_comment_but_its_own_gets_into_a_statement() {
        let new = AllClear::new().unwrap();
        assert_ne!(AllClear::new().unwrap(), new);
        assert_eq!(AllClear::noted(&new.comment()), Some(new));
        let quotes = format!("{COMMENT}{}", "'".repeat(DIGITS));
        for other in ["", COMMENT, "all-clear 12", &quotes] {
            assert_eq!(AllClear::noted(other), None, "{other}");
        }
    }
}
