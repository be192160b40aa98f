//! Errors for transactions that were rolled back, are in doubt, or exceed what their transaction mode allows.
//!
//! The messages of `InsertUnchecked` and `RowInDoubt` are embedded in triggers on the shards as the
//! MESSAGE_TEXT of a SIGNAL, and the proxy recognizes `RowInDoubt` by its exact message.

use crate::NameList;

area! {
    "Transactions": TransactionError

    /// A shard connection of the transaction was lost, and the server rolled back that branch. The proxy
    /// rolled back the others.
    LostBranch = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard, because the connection to one of its shards was \
         lost; retry the transaction";

    /// Resharding or an online rebuild replaced the table after the transaction began. The transaction's
    /// snapshot predates the cutover and could miss rows.
    SnapshotBeforeCutover { table: String } = ER_TABLE_DEF_CHANGED, Aborted, Transaction:
        "Table definition has changed, please retry transaction ({table} was rebuilt or resharded since it \
         began)";

    /// One shard could not continue its branch of the transaction, so the proxy rolled back all branches.
    /// Retry the whole transaction.
    RolledBack { cause: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: {cause}";

    /// Distributed transactions were waiting for each other's locks on different shards, which no single
    /// server can detect. This transaction had modified the fewest rows and was chosen as the deadlock
    /// victim.
    Deadlock = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "Deadlock found when trying to get lock; try restarting transaction (cross-shard deadlock; the \
         transaction was rolled back on every shard)";

    /// Updating a row's sharding key moves the row to another shard. A concurrent cross-shard write or
    /// locking read that takes no gap locks (READ COMMITTED, or a read in autocommit mode) could miss the row
    /// or see it twice. Statements that specify a single sharding key value never get this error.
    RowsMoved { tables: String, why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: the statement may have missed rows of {tables} \
         that were moving between shards ({why}); retry the transaction";

    /// A transaction that moves rows between shards announces its COMMIT to all proxies. Statements on a
    /// proxy that has not received the announcement could miss those rows.
    KeyUpdateUnacknowledged { why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: it updates sharding keys, which every proxy must \
         acknowledge, but {why}; retry the transaction when all proxies are reachable or fenced";

    /// COMMIT failed on every branch, so none of the transaction's changes were applied.
    CommitFailed { cause: String } = ER_ERROR_DURING_COMMIT, Aborted, Transaction:
        "COMMIT failed, and the transaction was rolled back on every shard: {cause}";

    /// A shard failed between the first and the last COMMIT of a `LOCK TABLES` transaction, so the
    /// transaction may be partially committed. The proxy also logs this as an error, and raises the alert
    /// `TransactionsPartiallyCommitted`.
    PartiallyCommitted { committed: NameList, refused: NameList, unknown: NameList }
        = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT could not be atomic: committed on {committed}; not committed on {refused}; unknown on \
         {unknown}. Check the data before retrying the transaction";

    /// The connection to the coordinator shard failed before it acknowledged COMMIT, and the proxy could not
    /// determine the outcome in time. The outcome will be the same on all shards. The modified rows stay
    /// locked until it is known.
    InDoubt { gid: String, cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT of transaction {gid} is in doubt: {cause}. It will be either committed or rolled back on \
         all shards; run SHOW TRANSACTION STATUS '{gid}' before retrying it";

    /// In `compensating` mode, the coordinator shard did not commit, and a participant's provisional commit
    /// could not be undone immediately. The proxies keep retrying, and their logs show what is blocking the
    /// undo.
    CompensationPending { gid: String, cause: String, why: String }
        = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT of transaction {gid} failed: {cause}. Some of its changes have not been undone yet ({why}); \
         the proxies will keep retrying";

    /// The connection to the only modified shard failed before it acknowledged COMMIT. As with a single
    /// server, the outcome is unknown. In rare cases the shard is the coordinator of a distributed
    /// transaction and was queried too late to still know the outcome.
    OutcomeUnknown { shard: String, cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT on shard {shard} may or may not have succeeded: {cause}. Check the data before retrying the \
         transaction";

    /// A staged write sends its RETURNING rows after the changes have been applied to the shards and, in
    /// autocommit mode, committed. The shard that held the temporary tables was lost at that point.
    ReturnedRowsLost { cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "The rows were changed, but the RETURNING result could not be sent in full: {cause}. Do not retry \
         the statement";

    /// SHOW TRANSACTION STATUS takes a transaction ID from an error message or from `SELECT
    /// @@shardwright_gid`.
    InvalidTransactionId { gid: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "'{gid}' is not a distributed transaction ID; SELECT @@shardwright_gid returns the ID of the last \
         one";

    /// RESOLVE TRANSACTION applies to the transactions that SHOW GLOBAL TRANSACTIONS lists. An unreachable
    /// shard may still have a branch.
    NothingToResolve { gid: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "No reachable shard has an in-doubt branch of transaction {gid}; run SHOW TRANSACTION STATUS \
         '{gid}' to see its outcome";

    /// A transaction can be resolved manually only if its coordinator shard cannot decide it. Otherwise it
    /// could be committed on some shards and rolled back on others.
    CoordinatorReachable { gid: String, coordinator: String, outcome: &'static str }
        = ER_WRONG_ARGUMENTS, Mistake, No:
        "Coordinator shard {coordinator} is reachable and {outcome} transaction {gid}; the proxies will \
         apply its decision on all shards without RESOLVE TRANSACTION";

    /// A stored procedure runs on one shard, so it would commit or roll back only that shard's branch of the
    /// transaction.
    CommitInProcedure { routine: String } = ER_XAER_RMFAIL, Mistake, No:
        "XAER_RMFAIL: The command cannot be executed when global transaction is in the ACTIVE state \
         ({routine} may commit or roll back, but the transaction includes other shards; end the transaction \
         first)";

    /// RESOLVE TRANSACTION must apply the same decision to every branch, so it must reach every shard that
    /// may have one.
    ParticipantUnreachable { shard: String, why: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "Shard {shard} may have a branch of the transaction but cannot be queried: {why}; retry when it is \
         available, or remove it from the cluster first";

    /// A consistent read, such as a cross-shard total, must briefly pause commits on every proxy.
    SnapshotUnavailable { why: String } = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "Cannot take a consistent snapshot of all shards: {why}; retry the transaction";

    /// A READ COMMITTED transaction must read the tables that it has changed on its own connections, which
    /// keep no snapshot. Commits are then paused during the query, for at most
    /// `transactions.snapshot_hold_ms`.
    ConsistentReadTooSlow = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "The query took longer than transactions.snapshot_hold_ms, so its result may not be consistent; \
         run it before the transaction's writes, outside the transaction, or under REPEATABLE READ";

    /// With `shardwright_consistent_read = ON`, the first plain read of a REPEATABLE READ transaction starts
    /// the snapshots of all shards. A read inside a statement that also locks rows starts only its own.
    EarlySnapshot { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This read cannot be consistent across shards, because a routine, a trigger or the subquery of a \
         locking read starts the snapshot of shard {shard} by itself; run a plain SELECT before that \
         statement";

    /// A read after a lock waits until the lock's previous holder is visible on every shard, and a session
    /// waits for its own last commit. The limit is `transactions.snapshot_wait_ms`.
    EarlierCommitUnfinished { gid: String, shard: String } = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "The statement must wait for transaction {gid}, which has not finished on shard {shard} \
         (SHOW GLOBAL TRANSACTIONS); retry the transaction";

    /// In `compensating` mode, a transaction cannot commit if what it read under a lock, or as the source of
    /// a write, may be undone. The check is by table and shard, not by row.
    ReadUndone { shard: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: it may have read changes on shard {shard} of a \
         transaction that is in doubt or was undone (SHOW GLOBAL TRANSACTIONS); retry the transaction";

    /// In `compensating` mode, a procedure or CREATE TABLE ... SELECT commits on its shard before the proxy
    /// can check what it has read.
    CommittedOnUnconfirmedRead = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "The statement has committed, but it may have read changes of a transaction that is in doubt or was \
         undone; check the data that it wrote, and do not simply repeat it";

    /// SHOW MASTER STATUS and FLUSH TABLES WITH READ LOCK wait until the change stream has every commit.
    StreamEndUnknown { why: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Cannot determine the change stream's position: {why}; see `shardctl stream status`";

    /// FLUSH TABLES WITH READ LOCK lasts 10 seconds at most, and holds only the writes of clients.
    ReadLockLost { why: String } = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "The snapshot under FLUSH TABLES WITH READ LOCK may not match its binlog position: {why}; \
         discard it, run UNLOCK TABLES, and start again";

    /// The session has run FLUSH TABLES WITH READ LOCK.
    WriteUnderReadLock = ER_CANT_UPDATE_WITH_READLOCK, Unsupported, No:
        "Can't execute the query because you have a conflicting read lock; run UNLOCK TABLES first";

    /// As on a server, a session with table locks cannot take the read lock.
    ReadLockUnderLockTables = ER_LOCK_OR_ACTIVE_TRANSACTION, Unsupported, No:
        "Cannot run FLUSH TABLES WITH READ LOCK under LOCK TABLES; run UNLOCK TABLES first";

    /// A transaction ID contains random bytes, and the operating system's random number generator failed.
    NoTransactionId = ER_ERROR_DURING_COMMIT, Internal, Later:
        "Cannot generate a distributed transaction ID, because the operating system returned no random \
         bytes; retry later";

    /// Transaction mode `single` restricts each transaction to one shard.
    SecondShard { coordinator: String, shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The transaction is on shard {coordinator} and this statement needs shard {shard}, but \
         shardwright_transaction_mode is single; set it to auto, or end the transaction first";

    /// A replica runs only statements that take no locks and leave no state.
    NeedsPrimary = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "This statement needs the primary, but the READ ONLY transaction reads from a replica; end the \
         transaction first, or begin it with shardwright_reads = primary";

    /// After a crash, MariaDB's binary log can contain XA transactions that the server does not have, or the
    /// reverse. This stops replication (MDEV-32020).
    XaUnsafe { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Transaction mode xa is not safe on shard {shard}, a MariaDB server with replicas, because a crash \
         can break replication; use auto, or set transactions.xa_with_replicas in the configuration";

    /// In `compensating` mode, changes on participant shards must be undoable. A table whose changes cannot
    /// be undone can be modified only on the coordinator, the first shard that the transaction writes.
    NotUndoable { table: String, shard: String, why: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Table {table} cannot be modified on shard {shard} in a transaction that wrote to another shard: \
         {why}. Modify it first, use a separate transaction, or use another shardwright_transaction_mode";

    /// In `compensating` mode, triggers write the undo log, and they do not fire for rows that a foreign key
    /// action changes. A participant supports the usual actions. It refuses ON UPDATE SET NULL, cycles of ON
    /// DELETE CASCADE, and the other cases that the guide to transactions lists. Only the first shard that a
    /// transaction writes, the coordinator, can make such changes.
    CascadeNotUndoable { key: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Changes cascaded by foreign key {key} cannot be undone on a participant shard; use a separate \
         transaction";

    /// In `compensating` mode, an undo must not run the user's triggers, so each is created again inside a
    /// condition. That could change the behavior of this trigger.
    TriggerNotSkippable { trigger: String, why: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Trigger {trigger} {why}; drop the trigger and create it again";

    /// In `compensating` mode, a participant identifies the rows of a table without a key by their values. If
    /// an UPDATE changes a unique or referenced column in one of several identical rows, the undo log cannot
    /// determine whether the change was stored or skipped.
    IdenticalRowsNotUndoable { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A change to one of several identical rows of {table} cannot be undone on a participant shard; add a \
         primary key";

    /// In `compensating` mode, an undo accepts invalid dates such as February 30. It would give a value to a
    /// stored generated column that is NULL because of such a date.
    InvalidDateNotUndoable { column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A change to a row whose generated column {column} has an invalid date cannot be undone on a \
         participant shard; use a separate transaction";

    /// In `compensating` mode, a table with undo log triggers cannot be bulk loaded with both `unique_checks`
    /// and `foreign_key_checks` disabled, because rows could be lost. The proxy prevents this automatically,
    /// unless a stored program or the statement itself disables the checks.
    InsertUnchecked = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Cannot insert into this table with both unique_checks and foreign_key_checks disabled; set \
         unique_checks = 1";

    /// In `compensating` mode, the proxy must know which tables a statement modifies on a participant shard.
    /// It cannot determine that for a stored program that has dynamic SQL, may end the transaction, names
    /// `unique_checks` or `foreign_key_checks`, or uses `sql_mode=ORACLE`. These can run only on the
    /// coordinator.
    StoredProgramNotUndoable { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The statement runs a stored program or EXECUTE on participant shard {shard}, where its changes \
         could not be undone; run it first in the transaction, or in a separate transaction";

    /// A transaction modified a table on a participant shard before the table had an undo log. Setting one up
    /// requires a moment in which the table is not in use. The cluster setting `undo_log_setup` lets the
    /// proxies do that ahead of time.
    UndoSetupFailed { table: String, shard: String, why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: shard {shard} could not set up the undo log for \
         table {table} ({why}); retry the transaction";

    /// In `compensating` mode, a row cannot be modified while its last change may still be undone. The
    /// shard's global row lock check returns this error and rolls back only the statement.
    RowInDoubt = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "The last change of a row belongs to a distributed transaction that is in doubt; roll back and retry";

    /// The transaction tried to modify a row whose last change may still be undone. It was rolled back to
    /// release its lock on the row, which the undo needs.
    RolledBackForUndo = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: one of its rows was last modified by a transaction \
         that is in doubt or being undone (SHOW GLOBAL TRANSACTIONS); retry the transaction";

    /// In `compensating` mode, changes on shards other than the transaction's first are limited, so that they
    /// can be undone quickly if the coordinator does not commit. The limits are in the `[transactions]`
    /// section of the configuration.
    UndoLimit { limit: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The transaction has reached transactions.{limit} and can make no more changes on participant \
         shards; end it, and continue in separate transactions";

    /// The proxy sets every savepoint on every branch of the transaction, so their number is limited.
    TooManySavepoints { max: usize } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A transaction can have at most {max} savepoints; release unused savepoints";

    /// The current transaction has no savepoint with this name.
    NoSavepoint { name: String } = ER_SP_DOES_NOT_EXIST, Mistake, No: "SAVEPOINT {name} does not exist";
}
