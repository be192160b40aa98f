//! The write guard: no session changes a row whose last change may be undone yet (decision 31).
//!
//! A table with images has a *guard table* too. A transaction beside its home leaves a *mark* there for each
//! row and unique value that it changes. Every other writer meets these in its triggers, with the row's lock
//! in hand, and waits for word that the transaction stays. That word is a named lock, since nothing else can
//! be read there that is neither a snapshot nor in somebody's way.

use super::name::{self, GID, UNDOING};
use super::table::{UndoTable, literal};
use super::{column, marks};
use catalog::definition::{Column, TableDefinition, UniqueKey};
use errors::{ClientError, TransactionError};
use sql::ident::quote_string;
use std::fmt::Display;

/// How long a writer waits for word of a transaction, a millisecond at a time. It has the row's lock
/// meanwhile, so this is short, as against waits for a lock.
const WAIT_MS: u32 = 1_000;
/// Rows without a transaction, spread evenly. A statement that fails can leave InnoDB with a lock on the gap
/// where its mark was: these keep gaps narrow.
const POSTS: u16 = 1_024;
/// Characters of a value that count for its mark. Longer ones that begin alike share one.
const CHARS_MAX: u32 = 3_072;

/// The head of statements on marks under innodb_snapshot_isolation: marks change after a writer's snapshot
/// although its row does not, which must be no error (1020).
pub(super) const NOT_ISOLATED: &str = "SET STATEMENT innodb_snapshot_isolation = OFF FOR ";
/// No lock can have a name of this length.
const NO_NAME_CHARS: u32 = 1_000;
/// ER_TOO_LONG_IDENT, which a server says of it.
const NAME_TOO_LONG: u16 = 1059;
/// Triggers of earlier versions do not have it.
pub(super) const KILL: &str = "KILL QUERY";

/// A key whose values get marks: its columns, and how much of each is in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GuardedKey(Vec<(Column, u32)>);

impl GuardedKey {
    /// The primary key, then the unique keys whose values can pass from one row to another. Keys of
    /// expressions are left to the undo's own check.
    pub(super) fn all(definition: &TableDefinition, primary: &UniqueKey) -> Vec<GuardedKey> {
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
            parts.collect::<Option<_>>().map(GuardedKey)
        };
        let passes = |key: &&UniqueKey| !primary.columns.iter().all(|c| key.has(c));
        let others = definition.unique_keys.iter().filter(passes);
        let keys = [primary].into_iter().chain(others);
        keys.filter_map(of_key).collect()
    }

    /// One end of a foreign key.
    pub(super) fn of(definition: &TableDefinition, columns: &[String]) -> Option<GuardedKey> {
        let whole = |name: &String| Some((definition.column(name)?.clone(), CHARS_MAX));
        let parts: Option<_> = columns.iter().map(whole).collect();
        parts.map(GuardedKey)
    }

    /// The mark of its value in `row`, `OLD` or `NEW`; NULL if a part is. `n` keeps the keys apart.
    pub(super) fn mark(&self, n: impl Display, row: &str) -> String {
        let parts = self.0.iter();
        let parts =
            parts.map(|(c, chars)| format!(", ',', HEX({})", column::in_key(c, row, *chars)));
        let parts: String = parts.collect();
        format!("LEFT(UNHEX(SHA2(CONCAT('{n}'{parts}), 256)), 16)")
    }

    /// A condition: an update leaves it as it is.
    pub(super) fn stays(&self) -> String {
        let same = self.0.iter().map(|(c, _)| column::same(c, "OLD", "NEW"));
        same.collect::<Vec<_>>().join(" AND ")
    }
}

impl UndoTable {
    /// Its guard table, as statements write it.
    pub fn guard_name(&self) -> String {
        name::guard_table(&self.name())
    }

    /// Makes its guard table, unless that is there.
    pub(super) fn create_guard(&self) -> [String; 2] {
        let (guard, step) = (self.guard_name(), u16::MAX / POSTS + 1);
        let posts = (0..POSTS).map(|n| format!("(x'{:04x}')", n * step));
        let posts = posts.collect::<Vec<_>>().join(", ");
        let comment = self.all_clear.as_ref().map(|clear| clear.comment());
        [
            format!(
                "CREATE TABLE IF NOT EXISTS {guard} (mark BINARY(16) NOT NULL PRIMARY KEY, \
                 gid BINARY(16) NULL, KEY gid (gid)) ENGINE=InnoDB COMMENT='{}'",
                comment.unwrap_or_default()
            ),
            format!("INSERT IGNORE INTO {guard} (mark) VALUES {posts}"),
        ]
    }

    /// Takes a transaction's marks away, as a part of its undo.
    pub(super) fn unmark(&self, gid: &[u8; 16]) -> String {
        let (guard, gid) = (self.guard_name(), literal(gid));
        format!("DELETE g FROM {guard} AS g FORCE INDEX (gid) WHERE g.gid = {gid}")
    }

    /// What the trigger of an event does for the guard, on a server with or without the variable
    /// innodb_snapshot_isolation.
    pub(super) fn guard(&self, event: &str, has_snapshot_isolation: bool) -> String {
        let with = |head: &str| -> String {
            let of_key = |(n, key): (usize, &GuardedKey)| {
                let [old, new] = ["OLD", "NEW"].map(|row| self.meet(&key.mark(n, row), head));
                let stays = key.stays();
                match event {
                    "insert" => new,
                    "delete" => old,
                    _ if n == 0 => format!("{old}IF NOT ({stays}) THEN {new}END IF; "),
                    _ => format!("IF NOT ({stays}) THEN {old}{new}END IF; "),
                }
            };
            self.guarded.iter().enumerate().map(of_key).collect()
        };
        unless_undoing(with, has_snapshot_isolation)
    }

    /// What a trigger behind an event does for the guard, for writers that do not have the all-clear.
    pub(super) fn unless_clear(&self, guard: String) -> String {
        match &self.all_clear {
            Some(clear) => clear.unless_given(&guard),
            None => guard,
        }
    }

    /// Waits for whoever has left a mark, then leaves one or none. It is looked for by an INSERT: a plain
    /// read would see an old snapshot, and one that locks would lock a gap. `head` precedes each statement.
    /// Without LIMIT, the session's sql_select_limit would count.
    ///
    /// Under LOCK TABLES MariaDB may refuse to write a table that several triggers name (1442). Then the read
    /// does: nobody else is in the table, and no such transaction can be undone.
    pub(super) fn meet(&self, mark: &str, head: &str) -> String {
        let guard = self.guard_name();
        let wait = wait_for_word();
        format!(
            "BEGIN DECLARE this BINARY(16) DEFAULT {mark}; \
             DECLARE EXIT HANDLER FOR 1062, 1442 BEGIN \
             DECLARE holder BINARY(16); DECLARE waited_ms INT DEFAULT 0; \
             DECLARE EXIT HANDLER FOR NOT FOUND, 1442 BEGIN END; \
             {head}SELECT gid INTO holder FROM {guard} WHERE mark = this LIMIT 1 LOCK IN SHARE MODE; \
             IF NOT (holder <=> {GID}) THEN {wait}\
             IF {GID} IS NULL THEN {head}DELETE FROM {guard} WHERE mark = this; \
             ELSE {head}UPDATE {guard} SET gid = {GID} WHERE mark = this; END IF; END IF; END; \
             IF this IS NOT NULL THEN {head}INSERT INTO {guard} VALUES (this, {GID}); \
             IF {GID} IS NULL THEN {head}DELETE FROM {guard} WHERE mark = this; END IF; END IF; END; "
        )
    }
}

/// What `with` makes of a head for each of its statements, for all connections but those that undo.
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

/// Waits until the transaction in the variable `holder` stays, or fails. It counts in `waited_ms`.
pub(super) fn wait_for_word() -> String {
    let [stays, is_undone] = [marks::STAYS, marks::UNDONE].map(|w| marks::word(w, "holder"));
    let [no_word, is_undone] = [
        format!("IS_FREE_LOCK({stays})"),
        format!("NOT IS_FREE_LOCK({is_undone})"),
    ];
    wait_while(&no_word, &is_undone, "SLEEP(0.001)")
}

/// Waits while a condition holds, and fails if that is `in_vain` or takes long. `pause` is an expression that
/// takes a millisecond and is 0.
///
/// A handler in a function or trigger could swallow a SIGNAL, and the write would stay. So for clients of the
/// proxies, whose connections track their state, and for events the statement kills itself, with an error
/// by which the proxy knows why (decision 41).
pub(super) fn wait_while(condition: &str, in_vain: &str, pause: &str) -> String {
    let error = ClientError::from(TransactionError::RowInDoubt);
    let (code, text) = (error.code(), quote_string(&error.to_string(), false));
    format!(
        "WHILE {condition} DO \
         IF waited_ms >= {WAIT_MS} OR {in_vain} THEN \
         IF @@session_track_state_change OR USER() LIKE 'event_scheduler@%' THEN \
         {KILL} CONNECTION_ID() + 0 * COALESCE(IS_FREE_LOCK(RPAD({text}, {NO_NAME_CHARS}, ' ')), 0); END IF; \
         SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {text}; END IF; \
         SET waited_ms = waited_ms + 1 + {pause}; END WHILE; ",
        code.sqlstate, code.number
    )
}

/// True for the error of a statement that the guard has killed. Its words come in the refusal of a name, cut
/// short, in whatever language the server speaks.
pub fn is_killed_by_guard(code: u16, message: &str) -> bool {
    code == NAME_TOO_LONG && {
        let words = ClientError::from(TransactionError::RowInDoubt).to_string();
        let start = words.split(';').next();
        start.is_some_and(|start| message.contains(start))
    }
}
