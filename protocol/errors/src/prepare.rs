//! Errors for prepared statements (binary protocol and SQL), EXECUTE IMMEDIATE, SET STATEMENT and cursors.

area! {
    "Prepared statements and cursors": PrepareError

    /// The prepared statement has been closed, or belongs to another session.
    UnknownHandler { handler: String, command: &'static str } = ER_UNKNOWN_STMT_HANDLER, Mistake, No:
        "Unknown prepared statement handler ({handler}) given to {command}";

    /// A statement was prepared on one shard with PREPARE and its tables have since moved, or it was prepared
    /// before `lower_case_table_names` changed on the servers. Prepare it again.
    NeedsPrepare = ER_NEED_REPREPARE, Aborted, Statement: "Prepared statement needs to be re-prepared";

    /// Each prepared statement uses memory in the proxy until it is closed.
    TooManyPrepared { max: usize } = ER_MAX_PREPARED_STMT_COUNT_REACHED, Mistake, No:
        "Can't create more than {max} prepared statements in one session; close unused statements";

    /// The limit applies to the estimated memory of the texts and plans of all prepared statements of a
    /// session.
    PreparedMemoryFull { mib: usize } = ER_MAX_PREPARED_STMT_COUNT_REACHED, Mistake, No:
        "The prepared statements of this session would use more than {mib} MiB; close unused statements, or \
         reduce the driver's statement cache";

    /// The client sent COM_STMT_FETCH for a statement that has no cursor, or after the last row.
    NoCursor { id: u32 } = ER_STMT_HAS_NO_OPEN_CURSOR, Mistake, No: "The statement ({id}) has no open cursor";

    /// The parameters of COM_STMT_EXECUTE do not match the prepared statement.
    WrongArguments { detail: String } = ER_WRONG_ARGUMENTS, Mistake, No:
        "Incorrect arguments to mysqld_stmt_execute: {detail}";

    /// The limit applies to the total size of all COM_STMT_SEND_LONG_DATA packets for one parameter. The
    /// statement was not executed.
    LongDataTooLarge { parameter: u16, max: usize } = ER_UNKNOWN_ERROR, Mistake, No:
        "Parameter {parameter} of the prepared statement, which was sent as long data, is longer than \
         'max_allowed_packet' ({max} bytes; proxy.max_allowed_packet_bytes)";

    /// The limit applies to all parameters of all statements of a session. The statement was not executed.
    SessionLongDataFull { max: usize } = ER_OUT_OF_RESOURCES, Mistake, No:
        "This session has sent more than {max} bytes of long data that wait for execution; send fewer long \
         parameters at a time";

    /// Long data uses proxy memory until its statement is executed, reset or closed. The statement was not
    /// executed.
    LongDataBuffersFull { bytes: usize, used: usize, max: usize } = ER_OUT_OF_RESOURCES, Unavailable, Later:
        "Out of buffer memory for {bytes} bytes of long data: clients are using {used} of {max} bytes \
         (proxy.client_buffers_bytes); retry later";

    /// Dynamic SQL cannot be nested or contain multiple statements. EXECUTE IMMEDIATE is not available with
    /// MySQL shards.
    NestedDynamic = ER_UNSUPPORTED_PS, Unsupported, No:
        "This command is not supported in the prepared statement protocol yet";

    /// The number of values in USING does not match the number of parameter markers.
    WrongValues = ER_WRONG_ARGUMENTS, Mistake, No: "Incorrect arguments to EXECUTE";

    /// Unless PREPARE can be forwarded to a single shard, the proxy substitutes the parameter values into the
    /// statement text. That would not preserve the meaning of this parameter.
    ParameterPosition { place: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "EXECUTE does not support a parameter {place} unless the statement is prepared on a single shard; \
         use a user variable there, or use your driver's prepared statements";

    /// For a SET or CREATE TABLE that a driver prepares, the proxy substitutes the parameter values into the
    /// statement text. That would not preserve the meaning of this parameter.
    ParameterInQuery { place: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "A query in a prepared SET or CREATE TABLE does not support a parameter {place}; bind a value of \
         the type it is compared with, or use SELECT ... INTO or INSERT ... SELECT";

    /// The client sent COM_STMT_BULK_EXECUTE for a statement that does not modify rows.
    NotInBulk = ER_UNSUPPORTED_PS, Mistake, No:
        "This command is not supported in bulk execution, which accepts only INSERT, REPLACE, UPDATE and \
         DELETE";

    /// On sharded and reference tables, COM_STMT_BULK_EXECUTE does not support RETURNING or parameter
    /// indicators other than NULL.
    CrossShardBulk = ER_UNSUPPORTED_PS, Unsupported, No:
        "Bulk execution on sharded or reference tables supports only INSERT, UPDATE and DELETE without \
         RETURNING, with a value or NULL for each parameter; execute the statement row by row";

    /// PREPARE, EXECUTE IMMEDIATE and USING do not accept arbitrary expressions.
    DynamicSqlExpression = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The statement text must be a string literal or a user variable, and USING values must be literals \
         or user variables; assign the expression to a user variable first";

    /// The variables apply to one statement, and must not change how the proxy interprets that statement.
    SetStatement { only: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "SET STATEMENT ... FOR is supported only for {only}; set the variable, run the statement, then \
         restore the variable";

    /// MySQL's `/*+ SET_VAR(...) */` hint must apply to every step of a cross-shard statement, which is not
    /// possible in this case.
    SetVarHint { only: &'static str } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "Unless a statement is sent unchanged to a single shard, SET_VAR is supported only for {only}; set \
         the variable, run the statement, then restore the variable";
}
