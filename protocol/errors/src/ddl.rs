//! Changes of structure.

use crate::{NameList, RuleObstacle};

area! {
    "Changes of structure": DdlError

    /// A transaction over several shards has changed the table, and may have to be undone still; or others
    /// use the table without an end, or one that a foreign key connects with it.
    ImagesNeeded { table: String, shard: String, why: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "{table} cannot change now: shard {shard} keeps images of its rows, and {why}; try again";

    /// The table's keys, columns or types do not allow the rule, or the rule is not one.
    RuleRefused { table: String, why: RuleObstacle } = ER_NOT_SUPPORTED_YET, Mistake, No:
        "the sharding rule of {table} is refused: {why}";

    /// Definitions travel as UTF-8: letters of another character set would be stored as others.
    TextNotUtf8 = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a statement that changes structure must be UTF-8, and this one has other bytes; SET NAMES utf8mb4 \
         first, or write them in hexadecimal";

    /// The new table's rows would not be where the old one's were.
    ReplaceSharded { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE OR REPLACE of {table}, which is on several shards, is not supported; DROP it first";

    /// The old table would stay behind on its shard.
    ReplaceElsewhere { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE OR REPLACE of {table} on another shard than it is on is not supported; DROP it first";

    /// Rows of the SELECT would have to be split by the sharding key.
    SelectIntoSharded { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE TABLE ... SELECT cannot fill {table} on several shards with foreign keys or with parameters; \
         create it, then INSERT the rows";

    /// The statement would run with an account that has rows wherever its user has `ddl`.
    SelectBeyondRights = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE TABLE ... SELECT cannot use views or stored functions for a user who has `ddl` without \
         `read` and `write` in some database; create the table, then INSERT the rows";

    /// The columns of such a table are found by way of a temporary one, which cannot have partitions.
    SelectIntoPartitioned { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE TABLE ... SELECT over several shards cannot give {table} a PARTITION BY; create it, then \
         INSERT the rows";

    /// The columns of such a table are found by way of a temporary one, which a server has refused for this.
    SelectWithOption { table: String, option: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE TABLE ... SELECT over several shards or from temporary tables cannot make {table} with \
         {option}; create it, then INSERT the rows, or add that by ALTER TABLE afterwards";

    /// Servers of other versions or settings would compare the texts of one table differently.
    CollationDiffers { charset: String, one: String, other: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the character set {charset} means {one} on one shard and {other} on another; write COLLATE and \
         a collation right behind it";

    /// The table's shard would have to read the rows of others.
    SelectFromOthers = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "CREATE TABLE ... SELECT from tables on other shards is not supported with foreign keys or with \
         parameters; create the table, then INSERT the rows";

    /// InnoDB looks for the referred row on its own server.
    ForeignKey { table: String, other: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the foreign key of {table} to {other} would cross shards: both tables must be sharded alike \
         and the foreign key must contain the sharding key, or {other} must be a reference table";

    /// What a foreign key cascades into the sharding key happens inside one server: the row would stay where
    /// its old key placed it, and a read by the new one would miss it.
    ServerChangesKey { table: String, why: RuleObstacle } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the foreign key of {table} is refused: {why}; use RESTRICT";

    /// Rows are where the key says, in its old type.
    KeyColumn { table: String, column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: {column} belongs to the sharding key, and where rows are depends on it. \
         MODIFY may keep its type or, without triggers, make an integer, VARBINARY or padded text \
         wider, with the same collation, default and AUTO_INCREMENT; else make another table and copy \
         the rows";

    /// What equals what decides where rows are.
    KeyCollation { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: the collation of the sharding key would change, and with it where rows \
         belong; make another table and copy the rows";

    /// The table has a unique key of it that does not contain the sharding key.
    IdColumn { table: String, column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{column} of {table} is unique over the shards because the proxies give its AUTO_INCREMENT values; \
         it can be changed to another AUTO_INCREMENT column of its name only";

    /// Ids that do not fit would be cut, on different shards to the same value.
    IdsMayBeCut { table: String, column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{column} of {table} is unique over the shards, and no shard sees the values of the others; change \
         it to a type with less room only without IGNORE, and with STRICT_TRANS_TABLES in sql_mode";

    /// Grants have a meaning for it.
    DatabaseName { why: String } = ER_WRONG_DB_NAME, Mistake, No:
        "Incorrect database name: {why}";

    /// Each shard would number its rows by itself: two rows would have the same number, or the copies of one
    /// row different ones.
    NewIds { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: every shard would number its rows from 1; make another table with the column, \
         INSERT the rows INTO it with SELECT, and RENAME both";

    /// A shard knows its own rows only.
    UniqueWithoutKey { table: String, column: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: the unique key would not contain the sharding key column {column}, so no \
         shard could know whether a value is unique; add the column to it";

    /// A comment makes a rule when the table is made.
    RuleComment { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: a sharding rule is not changed by a comment; make another table and copy \
         the rows";

    /// Rows would change their table on one shard only.
    ExchangePartition { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ALTER TABLE {table}: EXCHANGE and CONVERT PARTITION move rows between tables, which works \
         only for EXCHANGE with two single tables of one shard; copy the rows";

    /// A transaction has the table on one of its shards.
    StillLocked = ER_LOCK_WAIT_TIMEOUT, Aborted, Statement:
        "Lock wait timeout exceeded; try restarting transaction";

    /// Both are one step in the catalog.
    RenameWithChanges = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "RENAME together with other changes is not supported; use two ALTER TABLE";

    /// Each shard renames by itself.
    RenameApart = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "RENAME of tables that are on different shards would not be atomic; use one statement each";

    /// The name changes hands while statements on it are on their way to where the rows were.
    RenameOtherwisePlaced { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "RENAME cannot give the name {table} to a table with another sharding rule in one statement; RENAME \
         the old table away first, then the new one";

    /// Each shard evaluates the definition with the proxy's account.
    SessionDefault { function: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{function} in the definition of a table would be the proxy's own account on the shard, not the \
         client's; give the value in the INSERT";

    /// Its value is the session's, and the connection that runs an INSERT has another's.
    VariableDefault { variable: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{variable} in the definition of a table is not supported; give the value in the INSERT";

    /// Rows of a reference table are the same on every shard.
    ReferenceDefault { function: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{function} in the definition of a reference table would give every shard another value; give \
         the value in the INSERT";

    /// A sequence lives on the default shard of its database.
    SequenceDefault = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a sequence in the definition of a table with rows on several shards is not supported; use \
         AUTO_INCREMENT, or read the next value first and give it in the INSERT";

    /// Views, routines, triggers and events run inside one server, and were made when the name meant
    /// something else there, or nothing. A column of that name in them counts too.
    UsedInside { table: String, objects: NameList } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{table} cannot have rows on several shards while these use it inside one server, where they would \
         see or change a part: {objects}; drop them first";

    /// A change of structure inside a routine would pass the catalog by, and change one shard only.
    DdlInRoutine { word: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{word} in a routine, trigger, event or compound statement is not supported: it would change the \
         structure of one shard, unknown to the catalog; send it from the client (temporary tables may \
         be made there)";

    /// It lives on one connection to one shard.
    TemporaryApart = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a temporary table lives on its database's default shard and can neither take the name nor the \
         rows of a table that has rows elsewhere; give it another name, and INSERT the rows with VALUES";

    /// A permanent object is made on a connection that does not know the session's temporary tables.
    FromTemporary { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{table} is a temporary table, from which only a new single table on its shard can be made; \
         CREATE TABLE ... LIKE it, and INSERT ... SELECT the rows";

    /// It runs inside of its shard's server.
    RoutineApart { routine: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{routine} uses a table that has rows on other shards; a routine, trigger or event runs inside \
         one server and would see or change only a part; send its statements from the client";

    /// A trigger runs inside one server. On tables with rows on several shards it may compute columns of its
    /// row, refuse it with SIGNAL, read reference tables, and use rows with its key in its table group.
    TriggerApart { table: String, why: crate::RuleObstacle } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{table} has rows on several shards, and cannot have this trigger: {why}";

    /// The trigger was allowed because the rows that it uses are on the shard of its own.
    UsedByTrigger { table: String, trigger: String, of: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{table} cannot be dropped, renamed or get AUTO_INCREMENT while the trigger {trigger} of {of} uses \
         it on several shards; drop the trigger first";

    /// Names of triggers are unique in a database, also where tables are on different shards.
    TriggerExists { trigger: String } = ER_TRG_ALREADY_EXISTS, Mistake, No:
        "Trigger '{trigger}' already exists";

    /// A view runs on whatever connection reads it.
    ViewOfConnection = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a view that calls USER(), CONNECTION_ID(), GET_LOCK(), LAST_INSERT_ID() or the like is not \
         supported: it would be about a connection between proxy and shard, and its account";

    /// The statement's text is not known before it runs.
    DynamicRoutine = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "PREPARE and EXECUTE in a routine, trigger or event are not supported: which tables \
         they use is not known, and of a sharded table they would see a part; send the statements from \
         the client";

    /// Its connection and its account are the proxy's, and other sessions'.
    ConnectionInRoutine { what: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{what} in a routine, trigger, event or compound statement is not supported: it would concern the \
         connection and the account on a shard, which sessions share; send it from the client";

    /// Sessions exclude each other only if all of them ask the same server.
    LockInRoutine = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "GET_LOCK and the like in a routine, trigger or event are not supported: the lock would be one \
         of that shard alone, and stay with a connection that others use; ask for it by SELECT";

    /// Every shard has the rows of a reference table, and shared locks are taken on any one of them.
    StoredReferenceLock { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "FOR UPDATE in a routine, trigger, event or view would lock reference rows of {table} on one shard \
         alone, while other sessions lock them on others; use LOCK IN SHARE MODE there, or lock the rows \
         with a SELECT ... FOR UPDATE from the client";

    /// information_schema of a shard knows that shard's objects.
    OwnSchema { what: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "{what} from information_schema would know the tables of one shard only; read from \
         information_schema directly";

    /// No server has all its tables, or it asks for something of the session that reads it.
    ViewOfSeveral { table: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "this view over {table} is not supported: its tables are single ones of different shards, or it \
         calls functions of a session over several shards; write its query in the statement";

    /// Each shard is sent the names of its own tables, and such a clause belongs to one of them.
    MaintainApart = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "ANALYZE TABLE with a clause behind its tables is not supported where they are on different shards; \
         name one at a time";

    /// The shards that are done have the new structure, the others the old one. `SHOW DDL JOBS` shows it
    /// too.
    JobHalfDone { job: u64, progress: String } = ER_UNKNOWN_ERROR, Unavailable, Statement:
        "DDL job {job} is done on some shards only ({progress}). Repeat the same statement to go on with \
         it, or CANCEL DDL JOB {job} to give it up";

    /// A RENAME TABLE that exchanges names, or an EXCHANGE PARTITION, was sent to a shard whose answer was
    /// lost. Done twice, it would be undone there. `SHOW DDL JOBS` shows which shards have done it.
    ExchangeInDoubt { job: u64, shard: String } = ER_UNKNOWN_ERROR, Unavailable, AfterCheck:
        "it is not known whether shard {shard} has exchanged these tables. Change them back on each server \
         that has, CANCEL DDL JOB {job}, and repeat the statement";

    /// Whoever does not know of a change may plan against the old structure while it is made.
    /// `why` names the proxy.
    ProxyBehind { why: String } = ER_UNKNOWN_ERROR, Unavailable, Later:
        "{why}; nothing was changed. Repeat the statement once it follows the catalog, or once it is \
         fenced (fence_after_ms; shardctl proxy fence)";

    /// A statement or an open cursor was planned by the structure that is to be changed, and did not end
    /// within lock_wait_timeout. KILL ends it, at whichever proxy.
    StillUsed { objects: NameList, proxy: String, session: u32, seconds: u64 }
        = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Lock wait timeout exceeded: session {session} of proxy {proxy} has used {objects} for {seconds} \
         s; nothing was changed. Repeat the statement once it ends, or KILL {session}";

    /// CANCEL DDL JOB came in between.
    JobCancelled = ER_UNKNOWN_ERROR, Aborted, Statement:
        "the DDL job was cancelled by somebody else; repeat the statement if it is still wanted";

    /// Under LOCK TABLES ... WRITE, locked tables can be altered, emptied and dropped. Not on several
    /// shards where rows may forbid the change, nor over a connection that the session had before the locks
    /// (for a temporary table, GET_LOCK).
    UnderLocks = ER_LOCK_OR_ACTIVE_TRANSACTION, Unsupported, No:
        "Can't execute the given command because you have active locked tables; UNLOCK TABLES first";
}
