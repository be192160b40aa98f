//! Global row locks: no session may change a row whose last change can still be undone
//! (docs/decisions/global-row-locks.md).
//!
//! Each undo table has a *lock table* (`shardwright_sys.guard_*`). A participant inserts a *lock record*
//! (column `lock_key`) there for each row and unique value that it changes. Every other writer checks for
//! these in its triggers, while holding the InnoDB row lock, and waits for the signal that the owner has
//! committed. The signal is a named lock, because anything else that a trigger can read either comes from a
//! snapshot or blocks somebody.

use super::name::{self, GID, UNDOING};
use super::table::{UndoTable, literal};
use super::{column, lock_records};
use catalog::definition::{Column, TableDefinition, UniqueKey};
use errors::{ClientError, TransactionError};
use sql::ident::quote_string;
use std::fmt::Display;

/// How long a writer waits for a transaction's signal, polling every millisecond. It holds the InnoDB row
/// lock meanwhile, so this is much shorter than an ordinary lock wait.
const WAIT_MS: u32 = 1_000;
/// Number of evenly spaced sentinel rows, which belong to no transaction. A failed statement can leave an
/// InnoDB gap lock where its lock record was; sentinels keep the gaps narrow.
const SENTINELS: u16 = 1_024;
/// Number of leading characters of a value that are hashed. Longer values with the same prefix share a lock
/// record.
const CHARS_MAX: u32 = 3_072;

/// Prefix for statements on lock records under `innodb_snapshot_isolation`. Lock records can change after a
/// writer's snapshot although its row has not, and that must not raise error 1020.
pub(super) const NOT_ISOLATED: &str = "SET STATEMENT innodb_snapshot_isolation = OFF FOR ";
/// A length that is too long for a lock name.
const NO_NAME_CHARS: u32 = 1_000;
/// ER_TOO_LONG_IDENT, the error for such a name.
const NAME_TOO_LONG: u16 = 1059;
/// The statement with which a trigger aborts the writing statement.
const KILL: &str = "KILL QUERY";

/// A key whose values get lock records: its columns, each with its prefix length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LockedKey(Vec<(Column, u32)>);

impl LockedKey {
    /// Returns the primary key, then the unique keys whose values can move from one row to another.
    /// Functional keys are left to the undo's own check.
    pub(super) fn all(definition: &TableDefinition, primary: &UniqueKey) -> Vec<LockedKey> {
        let of_key = |key: &UniqueKey| {
            let whole = key.columns.iter().map(|c| Some((c.as_str(), CHARS_MAX)));
            let prefixes = key.partial.iter().map(|part| {
                let (name, chars) = part.strip_suffix(')')?.rsplit_once('(')?;
                Some((name, chars.parse().ok()?))
            });
            let parts = whole.chain(prefixes).map(|part| {
                let (name, chars) = part?;
                Some((definition.column(name)?.clone(), chars))
            });
            parts.collect::<Option<_>>().map(LockedKey)
        };
        let passes = |key: &&UniqueKey| !primary.columns.iter().all(|c| key.has(c));
        let others = definition.unique_keys.iter().filter(passes);
        let keys = [primary].into_iter().chain(others);
        keys.filter_map(of_key).collect()
    }

    /// Builds the key for one side of a foreign key.
    pub(super) fn of(definition: &TableDefinition, columns: &[String]) -> Option<LockedKey> {
        let whole = |name: &String| Some((definition.column(name)?.clone(), CHARS_MAX));
        let parts: Option<_> = columns.iter().map(whole).collect();
        parts.map(LockedKey)
    }

    /// SQL expression for the lock key of the value in `row` (`OLD` or `NEW`); NULL if any part is NULL. `n`
    /// distinguishes the table's keys.
    pub(super) fn lock_key(&self, n: impl Display, row: &str) -> String {
        let parts = self.0.iter();
        let parts =
            parts.map(|(c, chars)| format!(", ',', HEX({})", column::in_key(c, row, *chars)));
        let parts: String = parts.collect();
        format!("LEFT(UNHEX(SHA2(CONCAT('{n}'{parts}), 256)), 16)")
    }

    /// SQL condition: an update leaves the key unchanged.
    pub(super) fn is_unchanged(&self) -> String {
        let same = self.0.iter().map(|(c, _)| column::same(c, "OLD", "NEW"));
        same.collect::<Vec<_>>().join(" AND ")
    }
}

impl UndoTable {
    /// Returns the qualified name of the lock table.
    pub fn lock_table_name(&self) -> String {
        name::lock_table_of(&self.name())
    }

    /// Statements that create the lock table and its sentinel rows, unless they exist.
    pub(super) fn create_lock_table(&self) -> [String; 2] {
        let (lock_table, step) = (self.lock_table_name(), u16::MAX / SENTINELS + 1);
        let sentinels = (0..SENTINELS).map(|n| format!("(x'{:04x}')", n * step));
        let sentinels = sentinels.collect::<Vec<_>>().join(", ");
        let comment = self.bypass.as_ref().map(|bypass| bypass.comment());
        [
            format!(
                "CREATE TABLE IF NOT EXISTS {lock_table} (mark BINARY(16) NOT NULL PRIMARY KEY, \
                 gid BINARY(16) NULL, KEY gid (gid)) ENGINE=InnoDB COMMENT='{}'",
                comment.unwrap_or_default()
            ),
            format!("INSERT IGNORE INTO {lock_table} (mark) VALUES {sentinels}"),
        ]
    }

    /// A statement that deletes a transaction's lock records as part of its undo.
    pub(super) fn delete_lock_records(&self, gid: &[u8; 16]) -> String {
        let (lock_table, gid) = (self.lock_table_name(), literal(gid));
        format!("DELETE g FROM {lock_table} AS g FORCE INDEX (gid) WHERE g.gid = {gid}")
    }

    /// The global row lock check in the trigger for `event`. `has_snapshot_isolation` tells whether the
    /// server has the variable `innodb_snapshot_isolation`.
    pub(super) fn lock_check(&self, event: &str, has_snapshot_isolation: bool) -> String {
        let with = |prefix: &str| -> String {
            let of_key = |(n, key): (usize, &LockedKey)| {
                let [old, new] =
                    ["OLD", "NEW"].map(|row| self.acquire_lock(&key.lock_key(n, row), prefix));
                let is_unchanged = key.is_unchanged();
                match event {
                    "insert" => new,
                    "delete" => old,
                    _ if n == 0 => format!("{old}IF NOT ({is_unchanged}) THEN {new}END IF; "),
                    _ => format!("IF NOT ({is_unchanged}) THEN {old}{new}END IF; "),
                }
            };
            self.locked_keys.iter().enumerate().map(of_key).collect()
        };
        unless_undoing(with, has_snapshot_isolation)
    }

    /// Wraps the lock check of an AFTER trigger, so that writers with the lock-check bypass skip it.
    pub(super) fn unless_bypassed(&self, lock_check: String) -> String {
        match &self.bypass {
            Some(bypass) => bypass.unless_granted(&lock_check),
            None => lock_check,
        }
    }

    /// SQL that waits for the owner of a lock record, then takes the lock if the writer is a participant. It
    /// probes with an INSERT, because a plain read would see an old snapshot and a locking read would lock a
    /// gap. `prefix` precedes each statement. Without LIMIT, the session's `sql_select_limit` would apply.
    ///
    /// Under LOCK TABLES, MariaDB may refuse to write a table that several triggers name (1442). The read
    /// then suffices: no other session is using the table, and no such transaction can be undone.
    pub(super) fn acquire_lock(&self, lock_key: &str, prefix: &str) -> String {
        let lock_table = self.lock_table_name();
        let wait = wait_for_signal();
        format!(
            "BEGIN DECLARE this BINARY(16) DEFAULT {lock_key}; \
             DECLARE EXIT HANDLER FOR 1062, 1442 BEGIN \
             DECLARE holder BINARY(16); DECLARE waited_ms INT DEFAULT 0; \
             DECLARE EXIT HANDLER FOR NOT FOUND, 1442 BEGIN END; \
             {prefix}SELECT gid INTO holder FROM {lock_table} WHERE mark = this LIMIT 1 LOCK IN SHARE MODE; \
             IF NOT (holder <=> {GID}) THEN {wait}\
             IF {GID} IS NULL THEN {prefix}DELETE FROM {lock_table} WHERE mark = this; \
             ELSE {prefix}UPDATE {lock_table} SET gid = {GID} WHERE mark = this; END IF; END IF; END; \
             IF this IS NOT NULL THEN {prefix}INSERT INTO {lock_table} VALUES (this, {GID}); \
             IF {GID} IS NULL THEN {prefix}DELETE FROM {lock_table} WHERE mark = this; END IF; END IF; END; "
        )
    }
}

/// Wraps the SQL that `with` builds from a statement prefix, so that it runs on all connections except undo
/// connections.
pub(super) fn unless_undoing(
    with: impl Fn(&str) -> String,
    has_snapshot_isolation: bool,
) -> String {
    let isolated = has_snapshot_isolation.then(|| {
        let all = with(NOT_ISOLATED);
        format!("{UNDOING} IS NULL AND @@innodb_snapshot_isolation THEN {all}ELSEIF ")
    });
    let (isolated, all) = (isolated.unwrap_or_default(), with(""));
    format!("IF {isolated}{UNDOING} IS NULL THEN {all}END IF; ")
}

/// SQL that waits until the transaction in the variable `holder` has committed, or fails. It counts the time
/// in `waited_ms`.
pub(super) fn wait_for_signal() -> String {
    let [committed, is_undone] = [lock_records::COMMITTED, lock_records::UNDONE]
        .map(|w| lock_records::signal_name(w, "holder"));
    let [no_signal, is_undone] = [
        format!("IS_FREE_LOCK({committed})"),
        format!("NOT IS_FREE_LOCK({is_undone})"),
    ];
    wait_while(&no_signal, &is_undone, "SLEEP(0.001)")
}

/// SQL that waits while `condition` holds, and fails on timeout or when `abort_if` is true. `pause` is an
/// expression that takes a millisecond and evaluates to 0.
///
/// A handler in a function or trigger could swallow a SIGNAL, and the write would remain. So on proxy
/// connections, recognized by session state tracking, and in events, the statement kills itself with an error
/// that the proxy recognizes (docs/decisions/global-row-locks.md).
pub(super) fn wait_while(condition: &str, abort_if: &str, pause: &str) -> String {
    let error = ClientError::from(TransactionError::RowInDoubt);
    let (code, text) = (error.code(), quote_string(&error.to_string(), false));
    format!(
        "WHILE {condition} DO \
         IF waited_ms >= {WAIT_MS} OR {abort_if} THEN \
         IF @@session_track_state_change OR USER() LIKE 'event_scheduler@%' THEN \
         {KILL} CONNECTION_ID() + 0 * COALESCE(IS_FREE_LOCK(RPAD({text}, {NO_NAME_CHARS}, ' ')), 0); END IF; \
         SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {text}; END IF; \
         SET waited_ms = waited_ms + 1 + {pause}; END WHILE; ",
        code.sqlstate, code.number
    )
}

/// Returns true for the error of a statement that the global row lock check has killed. The message arrives
/// truncated inside an ER_TOO_LONG_IDENT error, in whatever language the server uses.
pub fn is_killed_by_lock_check(code: u16, message: &str) -> bool {
    code == NAME_TOO_LONG && {
        let expected = ClientError::from(TransactionError::RowInDoubt).to_string();
        let start = expected.split(';').next();
        start.is_some_and(|start| message.contains(start))
    }
}
