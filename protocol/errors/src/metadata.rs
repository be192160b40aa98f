//! Errors for catalog changes that the metadata service rejects or cannot store.

area! {
    "Metadata service": MetadataError

    /// The catalog already contains a sharding rule, job or other object with this name.
    ObjectExists { what: String } = ER_TABLE_EXISTS_ERROR, Mistake, No: "{what} already exists";

    /// The object is not in the catalog. It may have been dropped.
    ObjectMissing { what: String } = ER_UNKNOWN_ERROR, Mistake, No: "{what} does not exist";

    /// An earlier schema change of the same object has not been applied to every shard. `SHOW DDL JOBS` lists
    /// such jobs.
    ObjectBusy { job: u64, object: String, statement: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "DDL job {job} on {object} has not finished ({statement}); run that statement again to complete it, \
         or CANCEL DDL JOB {job}";

    /// Another session held the DDL lock on the object for longer than `lock_wait_timeout`.
    DdlLockTimeout { object: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "Lock wait timeout exceeded: another session is running DDL on {object}; retry the statement";

    /// A table's schema cannot change while the table is being resharded. After the cutover, an administrator
    /// can run `ALTER TABLE ..., FORCE`, which closes the rollback window and applies the change.
    TableMoving { job: u64, table: String } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "The rows of {table} are being moved by resharding job {job}; retry the statement when the job has \
         ended, or end it with shardctl reshard finish {job} (or cancel)";

    /// The proxy buffers statements on a table during its cutover, and this statement reached the time limit.
    /// The statement had no effect.
    CutoverTimeout { table: String, waited_ms: u64 } = ER_LOCK_WAIT_TIMEOUT, Unavailable, Later:
        "The resharding cutover of {table} took longer than {waited_ms} ms (proxy.cutover_wait_ms); retry \
         the statement";

    /// Another session or administrator changed the catalog first. The change was not applied.
    CatalogChanged { expected: u64, now: u64 } = ER_UNKNOWN_ERROR, Aborted, Statement:
        "The catalog was modified concurrently (current epoch {now}, expected {expected}); retry the change";

    /// A DDL job can finish only after its statement has been applied to all of its shards.
    JobUnfinished { job: u64 } = ER_UNKNOWN_ERROR, Unavailable, Later:
        "DDL job {job} has not completed on every shard";

    /// The metadata service rejected the change because it would leave the catalog in an invalid state.
    InvalidChange { why: String } = ER_UNKNOWN_ERROR, Mistake, No: "{why}";

    /// The metadata service has no leader, or its disk is full. The change was not applied.
    NotStored { why: String } = ER_UNKNOWN_ERROR, Unavailable, Later:
        "The metadata service cannot store the change: {why}";

    /// The response of the metadata service was lost, so the change may or may not have been applied.
    MetadataNoResponse { why: String } = ER_UNKNOWN_ERROR, Unavailable, AfterCheck:
        "The metadata service did not respond ({why}); check whether the change was applied before retrying \
         it";

    /// The token file of this proxy does not match the token of the metadata service.
    TokenRefused = ER_UNKNOWN_ERROR, Internal, No:
        "The metadata service rejected this node's token; configure the node with the service's token";
}
