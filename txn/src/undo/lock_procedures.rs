//! The lock table, and the stored procedures with which triggers take global row locks. All tables share
//! them: a server parses a trigger into every open instance of its table, but a procedure only once per
//! connection.
//!
//! A writer that meets a lock record waits for the signal that its owner has committed. The signal is a named
//! lock, because anything else that a trigger can read either comes from a snapshot or blocks somebody.

use super::bulk_insert::MAY_BULK;
use super::lock_bypass::{LockBypass, LockKind};
use super::lock_records::{COMMITTED, UNDONE, signal_name};
use super::name::{
    self, AWAIT_CHILDREN, AWAIT_PARENT, DEFINER, GID, LOCK_ROWS, LOCK_TABLE, NEW_PARENT, SCHEMA,
};
use super::queries::texts;
use errors::{ClientError, TransactionError};
use shard::{ServerConn, ShardError};
use sql::ident::quote_string;

/// How long a writer waits for a transaction's signal, polling every millisecond. It holds the InnoDB row
/// lock meanwhile, so this is much shorter than an ordinary lock wait.
const WAIT_MS: u32 = 1_000;
/// Number of evenly spaced sentinel rows, which belong to no transaction. A failed statement can leave an
/// InnoDB gap lock where its lock record was; sentinels keep the gaps narrow.
const SENTINELS: u16 = 4_096;
/// A length that is too long for a lock name.
const NO_NAME_CHARS: u32 = 1_000;
/// ER_TOO_LONG_IDENT, the error for such a name.
const NAME_TOO_LONG: u16 = 1059;

/// Generates the procedures for one server.
struct Procedures {
    bypass: LockBypass,
    /// True if the server has the variable `innodb_snapshot_isolation`.
    has_snapshot_isolation: bool,
}

impl Procedures {
    /// Returns `None` if the server has no lock table.
    async fn read(conn: &mut ServerConn) -> Result<Option<Procedures>, ShardError> {
        const UNKNOWN_VARIABLE: u16 = 1193;
        let has_snapshot_isolation = match conn.run("DO @@innodb_snapshot_isolation").await {
            Err(ShardError::Server { err, .. }) if err.code == UNKNOWN_VARIABLE => false,
            other => other.map(|_| true)?,
        };
        Ok(LockBypass::read(conn).await?.map(|bypass| Procedures {
            bypass,
            has_snapshot_isolation,
        }))
    }

    /// Returns the statements that create the missing or outdated procedures.
    async fn missing(&self, conn: &mut ServerConn) -> Result<Vec<String>, ShardError> {
        let sql = format!("SELECT comment FROM mysql.proc WHERE db = '{SCHEMA}'");
        let versions = texts(conn, &sql).await?.concat();
        let all = [
            (LOCK_ROWS, lock_rows(&self.bypass)),
            (AWAIT_PARENT, await_parent()),
            (AWAIT_CHILDREN, await_children()),
        ];
        let missing = all.into_iter().filter_map(|(name, mut body)| {
            if self.has_snapshot_isolation {
                // Lock records can change after a writer's snapshot although its row has not, and that must
                // not raise error 1020.
                body = format!(
                    "IF @@innodb_snapshot_isolation THEN SET STATEMENT innodb_snapshot_isolation = OFF, \
                     max_sp_recursion_depth = 1 FOR CALL {name}(input); ELSE BEGIN {body}END; END IF; "
                );
            }
            let version = name::version(&body);
            (!versions.contains(&version)).then(|| {
                format!(
                    "CREATE OR REPLACE DEFINER={DEFINER} PROCEDURE {name} (input BLOB) \
                     SQL SECURITY INVOKER COMMENT '{version}' BEGIN {body}END"
                )
            })
        });
        Ok(missing.collect())
    }
}

/// The input is a string of lock requests, followed by one byte for the table's bucket.
///
/// The probe is an INSERT, because a plain read would see an old snapshot and a locking read would lock a
/// gap. ON DUPLICATE KEY UPDATE would weaken the locks of a writer that uses it too. SELECT ... INTO would
/// add to the writer's affected rows.
fn lock_rows(bypass: &LockBypass) -> String {
    let this = "LEFT(input, 16)";
    let kind = "ASCII(SUBSTRING(input, 17))";
    let bucket = "ASCII(RIGHT(input, 1))";
    let wait = wait_for_signal();
    let end_bypass = wait_while(
        &bypass.is_held(bucket, kind),
        "FALSE",
        &bypass.revoke(bucket, kind, "waited_ms"),
    );
    let written = LockKind::Written as u8;
    // The server resets `unique_checks` when the trigger ends; see `bulk_insert`.
    format!(
        "DECLARE CONTINUE HANDLER FOR 1062 BEGIN \
         DECLARE holder BINARY(16) DEFAULT (SELECT gid FROM {LOCK_TABLE} WHERE mark = {this} FOR UPDATE); \
         {wait}UPDATE {LOCK_TABLE} SET gid = {GID}, kinds = kinds | {kind} WHERE mark = {this}; END; \
         IF {MAY_BULK} THEN SET unique_checks = 1; END IF; \
         WHILE LENGTH(input) > 1 DO IF {GID} IS NOT NULL OR {kind} = {written} THEN \
         INSERT INTO {LOCK_TABLE} VALUES ({this}, {GID}, {bucket}, {kind}); \
         IF {GID} IS NULL THEN DELETE FROM {LOCK_TABLE} WHERE mark = {this}; \
         ELSE {end_bypass}END IF; END IF; SET input = SUBSTRING(input, 18); END WHILE; "
    )
}

/// Waits for the transaction that gave a parent its key. UUID_SHORT() increases, so a later writer's fences
/// lie outside earlier ones and never fall into a gap that an earlier writer has locked.
fn await_parent() -> String {
    let below = "CONCAT(input, x'01', UNHEX(RIGHT(HEX(~UUID_SHORT()), 14)))";
    let above = "CONCAT(input, x'03', UNHEX(RIGHT(HEX(UUID_SHORT()), 14)))";
    let read = format!(
        "SET holder = (SELECT gid FROM {LOCK_TABLE} AS shared WHERE mark = CONCAT(input, {NEW_PARENT}) \
         LOCK IN SHARE MODE); "
    );
    between_fences(below, above, &(read + &wait_for_signal()))
}

/// Waits for all transactions with a lock record for a parent, on which the writer holds an exclusive lock.
fn await_children() -> String {
    // Read one record at a time: a range read would continue to the row after the fence and lock it.
    let read = format!(
        "{BIG_SELECTS}BEGIN DECLARE this BINARY(32) DEFAULT below; REPEAT \
         SET this = (SELECT CONCAT(mark, gid) FROM {LOCK_TABLE} AS shared FORCE INDEX (PRIMARY) \
         WHERE mark > LEFT(this, 16) AND mark <= above ORDER BY mark LIMIT 1 LOCK IN SHARE MODE), \
         holder = RIGHT(this, 16); {}UNTIL holder IS NULL END REPEAT; END; ",
        wait_for_signal()
    );
    let [below, above] = ["00", "ff"].map(|b| format!("CONCAT(input, REPEAT(x'{b}', 8))"));
    between_fences(&below, &above, &read)
}

/// The input is the prefix of a parent's lock keys. Many transactions may refer to one parent at once, so
/// `read` takes shared locks, under an alias: under a name that is also written, all locks are exclusive. It
/// also locks gaps. Two *fence* rows, which stay in the index until their transaction ends, ensure that
/// nobody else inserts into those gaps.
fn between_fences(below: &str, above: &str, read: &str) -> String {
    format!(
        "DECLARE below, above, holder BINARY(16); IF input IS NOT NULL THEN \
         SET below = {below}, above = {above}; INSERT INTO {LOCK_TABLE} (mark) VALUES (below), (above); \
         {read}DELETE FROM {LOCK_TABLE} WHERE mark = below; \
         DELETE FROM {LOCK_TABLE} WHERE mark = above; END IF; "
    )
}

/// SQL that lifts `max_join_size` until the trigger ends.
pub(super) const BIG_SELECTS: &str =
    "IF NOT @@sql_big_selects THEN SET sql_big_selects = 1; END IF; ";

/// Returns the server's lock-check bypass if its lock table and procedures are up to date.
pub(super) async fn installed(conn: &mut ServerConn) -> Result<Option<LockBypass>, ShardError> {
    let Some(procedures) = Procedures::read(conn).await? else {
        return Ok(None);
    };
    let is_complete = procedures.missing(conn).await?.is_empty();
    Ok(is_complete.then_some(procedures.bypass))
}

/// Creates the definer of the triggers, the lock table, and finally the procedures.
pub(super) async fn install(conn: &mut ServerConn) -> Result<LockBypass, ShardError> {
    let secret = LockBypass::new_secret().ok_or_else(|| conn.broken("no random numbers"))?;
    let step = u16::MAX / SENTINELS + 1;
    let sentinels = Vec::from_iter((0..SENTINELS).map(|n| format!("(x'{:04x}')", n * step)));
    let statements = [
        format!("CREATE USER IF NOT EXISTS {DEFINER} ACCOUNT LOCK"),
        format!("GRANT SELECT, TRIGGER, CONNECTION ADMIN ON *.* TO {DEFINER}"),
        format!("GRANT INSERT, UPDATE, DELETE, EXECUTE ON `shardwright\\_sys`.* TO {DEFINER}"),
        format!(
            "CREATE TABLE IF NOT EXISTS {LOCK_TABLE} (mark BINARY(16) NOT NULL PRIMARY KEY, \
             gid BINARY(16) NULL, bucket TINYINT UNSIGNED NULL, kinds TINYINT UNSIGNED NULL, KEY gid (gid)) \
             ENGINE=InnoDB STATS_AUTO_RECALC=0 COMMENT='{secret}'"
        ),
        format!(
            "INSERT IGNORE INTO {LOCK_TABLE} (mark) VALUES {}",
            sentinels.join(", ")
        ),
    ];
    for sql in statements {
        conn.run_write(&sql).await?;
    }
    let procedures = Procedures::read(conn).await?;
    let procedures =
        procedures.ok_or_else(|| conn.broken("the lock table has an invalid comment"))?;
    for sql in procedures.missing(conn).await? {
        conn.run_write(&sql).await?;
    }
    Ok(procedures.bypass)
}

/// SQL that waits until another transaction in the variable `holder` has committed, or fails.
fn wait_for_signal() -> String {
    let [committed, undone] = [COMMITTED, UNDONE].map(|signal| signal_name(signal, "holder"));
    let is_in_doubt =
        format!("holder IS NOT NULL AND NOT (holder <=> {GID}) AND IS_FREE_LOCK({committed})");
    wait_while(&is_in_doubt, &format!("NOT IS_FREE_LOCK({undone})"), "")
}

/// SQL that repeats `step` while `condition` holds, and fails on timeout or when `abort_if` is true.
///
/// A handler in a function or trigger could swallow a SIGNAL, and the write would remain. So on proxy
/// connections, recognized by session state tracking, and in events, the statement kills itself with an error
/// that the proxy recognizes.
fn wait_while(condition: &str, abort_if: &str, step: &str) -> String {
    let error = ClientError::from(TransactionError::RowInDoubt);
    let text = quote_string(&error.to_string(), false);
    format!(
        "BEGIN DECLARE waited_ms INT DEFAULT 0; WHILE {condition} DO \
         IF waited_ms >= {WAIT_MS} OR {abort_if} THEN \
         IF @@session_track_state_change OR USER() LIKE 'event_scheduler@%' THEN KILL QUERY \
         CONNECTION_ID() + 0 * COALESCE(IS_FREE_LOCK(RPAD({text}, {NO_NAME_CHARS}, ' ')), 0); END IF; \
         {}END IF; {step}SET waited_ms = waited_ms + 1 + SLEEP(0.001); END WHILE; END; ",
        name::signal(TransactionError::RowInDoubt)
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
