//! Transactions that were rolled back, or of which a part may have committed.

use crate::NameList;

area! {
    "Transactions": TransactionError

    /// A connection with a branch of the transaction was lost, and its server rolled that branch back.
    LostBranch = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard, because the connection of one of its branches \
         was lost; repeat it";

    /// Rows of the table have moved to other shards since the transaction began, and its snapshot is of
    /// before they were complete there.
    TableArrived { table: String } = ER_TABLE_DEF_CHANGED, Aborted, Transaction:
        "Table definition has changed, please retry transaction (rows of {table} have moved to other shards \
         since it began)";

    /// A shard could not go on with its branch. What was done on the others was taken back; all of the
    /// transaction may be repeated.
    RolledBack { cause: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: {cause}";

    /// Transactions with branches on several shards waited for each other, which no server sees. This one had
    /// changed the fewest rows, and was rolled back on every shard, so that the others can go on.
    Deadlock = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "Deadlock found when trying to get lock; try restarting transaction (it was one over several \
         shards, on all of which it is rolled back)";

    /// A row whose sharding key changes goes to another shard. A write or locking read of several shards that
    /// keeps no locks on gaps (READ COMMITTED, or a read under autocommit) could miss it or meet it twice.
    /// Statements that name one sharding key do not get this error.
    RowsMoved { tables: String, why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: its statement may have missed rows of {tables} that \
         move between shards ({why}); repeat it";

    /// Statements of any proxy could miss the rows that this transaction moves to other shards, unless that
    /// proxy has heard of its COMMIT.
    MoveUnheard { why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: it changes sharding keys, which every proxy must \
         know, and {why}; repeat it once all proxies answer or are fenced";

    /// Every branch refused COMMIT, so that nothing of the transaction stays.
    CommitRefused { cause: String } = ER_ERROR_DURING_COMMIT, Aborted, Transaction:
        "COMMIT was refused, and the transaction is rolled back on every shard: {cause}";

    /// A shard failed in the moment between the first and the last COMMIT of a `best_effort` transaction.
    /// The log of the proxy has it as an error.
    PartiallyCommitted { committed: NameList, refused: NameList, unknown: NameList }
        = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT in mode best_effort: committed on {committed}; not committed on {refused}; unknown on \
         {unknown}. Check the data before repeating the transaction";

    /// The connection to the home shard of the transaction broke before it answered COMMIT, and it could not
    /// be asked in time. It is there or not, on all shards alike; until that is known, the rows it changed
    /// stay locked. Ask with SHOW TRANSACTION STATUS before repeating it.
    InDoubt { gid: String, cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT of transaction {gid} is in doubt: {cause}. It will be completed or undone on all shards; ask \
         with SHOW TRANSACTION STATUS '{gid}' before repeating it";

    /// In mode `compensating`: home did not commit, and what another shard had committed before could not
    /// be undone at once. The proxies go on trying; the log says what is in the way.
    NotUndoneYet { gid: String, cause: String, why: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT of transaction {gid} was refused: {cause}. A part of it is not undone yet ({why}); the \
         proxies go on trying";

    /// The connection broke before the only shard that was changed answered COMMIT: as with one server,
    /// nobody can say whether it did. Rarely it is the home of several, asked too late to know still.
    OutcomeUnknown { shard: String, cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "COMMIT on shard {shard} may or may not have been done: {cause}. Check the data before repeating the \
         transaction";

    /// A change that ran on copies sends the rows of RETURNING when the shards have it, committed under
    /// autocommit. The shard with the copies was lost just then.
    ReturnedRowsLost { cause: String } = ER_ERROR_DURING_COMMIT, Aborted, AfterCheck:
        "The rows were changed, but those of RETURNING could not all be sent: {cause}. Do not repeat the \
         statement";

    /// SHOW TRANSACTION STATUS takes what an error or `SELECT @@shardwright_gid` gave.
    NotAName { gid: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "'{gid}' is not the name of a transaction over several shards: SELECT @@shardwright_gid gives that \
         of the last one";

    /// RESOLVE TRANSACTION is for what SHOW GLOBAL TRANSACTIONS lists. A shard that does not answer may still
    /// have a branch.
    NothingWaits { gid: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "no shard that answers has a branch of transaction {gid} that waits for a decision; \
         SHOW TRANSACTION STATUS '{gid}' says how it has ended";

    /// A person decides only where the home shard cannot: else some shards would have the transaction and
    /// others not.
    HomeDecides { gid: String, home: String, said: &'static str } = ER_WRONG_ARGUMENTS, Mistake, No:
        "home shard {home} answers, and {said} transaction {gid}: the proxies end it the same way on all \
         shards, without RESOLVE TRANSACTION";

    /// A procedure runs on one shard, and would commit or roll back what that one has of the transaction.
    EndsOnOneShard { routine: String } = ER_XAER_RMFAIL, Mistake, No:
        "XAER_RMFAIL: The command cannot be executed when global transaction is in the ACTIVE state \
         ({routine} may end the transaction, in which other shards have a part: end it first)";

    /// RESOLVE TRANSACTION ends all branches alike, and this shard may have one.
    SilentShard { shard: String, why: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "shard {shard} may have a part of the transaction, and cannot be asked: {why}; try again when it is \
         back, or take it out of the cluster first";

    /// START TRANSACTION WITH CONSISTENT SNAPSHOT holds up commits over several shards for a moment, at every
    /// proxy. Nothing was begun.
    NoCommonMoment { why: String } = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "no snapshot of all shards as of one moment could be taken: {why}; try again";

    /// The system gave the proxy no random numbers for the transaction's name.
    NoName = ER_ERROR_DURING_COMMIT, Internal, Later:
        "the system has no random numbers for the name of a transaction over several shards; try again";

    /// The session has chosen transaction mode `single`.
    SecondShard { home: String, shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the transaction is on shard {home}, and this statement needs shard {shard}: \
         shardwright_transaction_mode is single; set it to auto, or end the transaction first";

    /// On MariaDB, a crash can leave XA transactions in the binary log that the server does not
    /// have, and the reverse, which stops replicas (MDEV-32020).
    XaUnsafe { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "transaction mode xa is not safe on shard {shard}, a MariaDB server with replicas: they may stop \
         after a crash of it; use auto, or set transactions.xa_with_replicas in the configuration";

    /// In mode `compensating`, only the first shard of a transaction may change a table that could not be
    /// undone afterwards.
    NotUndoable { table: String, shard: String, why: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "table {table} cannot be changed on shard {shard} in a transaction that began on another shard: \
         {why}. Change it first, in a transaction of its own, or under another shardwright_transaction_mode";

    /// In mode `compensating`, the shard's triggers do not see rows that a foreign key deletes or changes.
    Cascades { key: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "foreign key {key} changes other rows with this one, which could not be undone on a shard that is \
         not the transaction's first: use a transaction of its own";

    /// In mode `compensating`, a table that has the proxies' triggers cannot be filled in bulk: rows could be
    /// lost. The proxies see to that, unless stored code or the statement itself turns the checks off.
    InsertUnchecked = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this table takes no inserts without both unique_checks and foreign_key_checks now: set \
         unique_checks = 1";

    /// In mode `compensating`, nobody knows which tables stored code changes, or the text behind an EXECUTE.
    StoredCodeApart { shard: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the statement runs stored code, or EXECUTE, on shard {shard}, whose changes could not be undone, \
         and the transaction began on another shard: run it first, or in a transaction of its own";

    /// The first transaction that changes a table as its second shard has the shard keep images of the
    /// table's rows, for which the table must not be in use for a moment.
    UndoBusy { table: String, shard: String, why: String } = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: shard {shard} could not begin to keep images of \
         table {table} ({why}); repeat it";

    /// In mode `compensating`, a row whose last change may be undone yet cannot be changed. The shard
    /// returns this, and has taken back the statement alone.
    RowInDoubt = ER_LOCK_WAIT_TIMEOUT, Aborted, Transaction:
        "The last change of a row belongs to a transaction over several shards that is in doubt; roll back, \
         and repeat";

    /// The same inside of a transaction, which must not keep the row locked: the undo needs it.
    GaveWayToUndo = ER_LOCK_DEADLOCK, Aborted, Transaction:
        "The transaction was rolled back on every shard: the last change of one of its rows belongs to a \
         transaction that is in doubt, or being undone (SHOW GLOBAL TRANSACTIONS); repeat it";

    /// In mode `compensating`, what a transaction has changed beside its home must be undone within
    /// reasonable time if home does not commit. The settings are in the configuration, under
    /// `[transactions]`.
    TooMuchToUndo { limit: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the transaction has come to transactions.{limit} and takes no further changes beside its first \
         shard: end it, and do the rest in transactions of their own";

    /// Each is kept on every branch.
    TooManySavepoints { max: usize } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a transaction may have {max} savepoints; release some";

    /// As on one server.
    NoSavepoint { name: String } = ER_SP_DOES_NOT_EXIST, Mistake, No: "SAVEPOINT {name} does not exist";
}
