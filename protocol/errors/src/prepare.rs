//! Prepared statements of both kinds, EXECUTE IMMEDIATE, SET STATEMENT, cursors.

area! {
    "Prepared statements and cursors": PrepareError

    /// A handle that was closed, or is another session's.
    UnknownHandler { handler: String, command: &'static str } = ER_UNKNOWN_STMT_HANDLER, Mistake, No:
        "Unknown prepared statement handler ({handler}) given to {command}";

    /// PREPARE has a text for one shard, and its tables are elsewhere by now: PREPARE it again. Or a
    /// statement was prepared before the servers got another lower_case_table_names.
    NeedsPrepare = ER_NEED_REPREPARE, Aborted, Statement:
        "Prepared statement needs to be re-prepared";

    /// Each takes memory in the proxy until it is closed.
    TooManyPrepared { max: usize } = ER_MAX_PREPARED_STMT_COUNT_REACHED, Mistake, No:
        "Can't create more than {max} prepared statements (proxy.prepared_per_session_max); close some";

    /// COM_STMT_FETCH without a cursor, or after its end.
    NoCursor { id: u32 } = ER_STMT_HAS_NO_OPEN_CURSOR, Mistake, No:
        "The statement ({id}) has no open cursor";

    /// Parameters of a COM_STMT_EXECUTE that do not fit the statement.
    WrongArguments { detail: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "Incorrect arguments to mysqld_stmt_execute: {detail}";

    /// The pieces of COM_STMT_SEND_LONG_DATA for one parameter count together. The statement did not run.
    LongDataTooLarge { parameter: u16, max: usize } = ER_UNKNOWN_ERROR, Mistake, No:
        "Parameter {parameter} of the prepared statement, which was sent as long data, is longer than \
         'max_allowed_packet' ({max} bytes; proxy.max_allowed_packet_bytes)";

    /// Long data takes memory until its statement is executed, reset or closed. The statement did not run.
    LongDataNoRoom { bytes: usize, used: usize, max: usize } = ER_OUT_OF_RESOURCES, Unavailable, Later:
        "no room for {bytes} bytes of long data: statements of all clients hold {used} of {max} \
         (proxy.client_buffers_bytes); send it again later";

    /// Dynamic SQL inside of dynamic SQL, several statements in one text, or EXECUTE IMMEDIATE over
    /// MySQL.
    NestedDynamic = ER_UNSUPPORTED_PS, Unsupported, No:
        "This command is not supported in the prepared statement protocol yet";

    /// USING has more or fewer values than the text has parameters.
    WrongValues = ER_WRONG_ARGUMENTS, Mistake, No:
        "Incorrect arguments to EXECUTE";

    /// Unless one server has the text of a PREPARE, its values are written into it.
    ParameterPlace { place: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "EXECUTE of a text that is not for one server alone is not supported with a parameter {place}; \
         write a user variable there, or use the prepared statements of your driver";

    /// The values of a driver's prepared SET or CREATE TABLE are written into its text.
    ParameterOfQuery { place: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a query in a prepared SET or CREATE TABLE is not supported with a parameter {place}; send a value \
         of the type that it is compared with, or use SELECT ... INTO or INSERT ... SELECT";

    /// Bulk executions are for INSERT, REPLACE, UPDATE and DELETE.
    NotInBulk = ER_UNSUPPORTED_PS, Mistake, No:
        "This command is not supported in bulk executions, which are for INSERT, REPLACE, UPDATE and DELETE";

    /// COM_STMT_BULK_EXECUTE on tables with rows on several shards is for INSERT, UPDATE and DELETE without
    /// RETURNING, and its values must be values.
    BulkOfSeveral = ER_UNSUPPORTED_PS, Unsupported, No:
        "A bulk execution on tables with rows on several shards is supported for INSERT, UPDATE and DELETE \
         without RETURNING, with a value or NULL for each parameter; execute the statement row by row";

    /// Expressions as texts of PREPARE and EXECUTE IMMEDIATE, and behind USING.
    PreparedText = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "a prepared text is given as a string or in a user variable, and its values as user variables or \
         literals; SET a user variable first";

    /// The variables hold for one statement, which must mean the same with them.
    SetStatement { only: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET STATEMENT ... FOR is supported for {only}; SET the variable, run the statement, and SET it \
         back";

    /// MySQL's `/*+ SET_VAR(...) */`: every step of a statement over several shards must follow it.
    SetVarHint { only: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "in a statement that does not go to one shard as it is, SET_VAR is supported for {only}; SET the \
         variable, run the statement, and SET it back";
}
