//! Errors for shards that are unreachable, down or out of connections.
//!
//! These messages are also embedded in other errors as their cause, so most start in lowercase.

area! {
    "Shard availability": AvailabilityError

    /// The proxy cannot open a connection to the shard's server. The statement had no effect.
    Unreachable { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} cannot be reached: {why}";

    /// The shard does not accept the account that the proxy logs in with. Check the account in the
    /// configuration, or the one supplied for the shard. The proxy's log has the server's error.
    AccountRefused { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} rejected the proxy's login: {why}";

    /// The server stopped or the network failed. A statement outside a transaction may have taken effect.
    ConnectionLost { shard: String } = CR_SERVER_LOST, Unavailable, AfterCheck:
        "lost the connection to shard {shard} during the statement";

    /// A shard connection was lost after part of the statement had been sent over it. A statement outside a
    /// transaction may have taken effect.
    Disconnected = CR_SERVER_LOST, Unavailable, AfterCheck:
        "lost the connection to a shard during the statement; check whether the statement took effect \
         before retrying it";

    /// A schema change has been applied to some shards but not yet to others. `SHOW DDL JOBS` shows its
    /// progress.
    SchemaMismatch { shard: String } = ER_TABLE_DEF_CHANGED, Aborted, Later:
        "a schema change is in progress, and shard {shard} returned different columns than the other \
         shards; retry the statement when the change has finished (SHOW DDL JOBS)";

    /// The shard's health checks have been failing for longer than `pool.down_after_ms`. The proxy keeps
    /// checking and uses the shard again after the first successful check. The statement had no effect.
    Down { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} is down: {why}";

    /// The shard's primary failed or is being replaced, and no new one was ready within the cluster setting
    /// `failover_buffer_ms`. The statement had no effect.
    NoPrimary { shard: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} has no primary that this proxy can use; see shardctl instance list, and retry";

    /// The shard was marked down while the statement was waiting for it. A statement outside a transaction
    /// may have taken effect, or may take effect when the shard recovers.
    WentDown { shard: String, why: String } = CR_SERVER_LOST, Unavailable, AfterCheck:
        "shard {shard} went down during the statement: {why}";

    /// The primary reported a commit as done, and the proxy could not confirm that a replica has it. A server
    /// that shuts down stops waiting for its replicas. A failover may keep the commit or discard it.
    CommitUnconfirmed { shard: String, why: String } = ER_ERROR_DURING_COMMIT, Unavailable, AfterCheck:
        "a failover of shard {shard} may discard the commit, because no replica is known to have it: {why}";

    /// An internal request that a healthy server completes immediately timed out. The proxy closed the
    /// connection. The message names the timeout setting.
    ResponseTimeout { shard: String, waited_ms: u64, setting: &'static str }
        = CR_SERVER_LOST, Unavailable, AfterCheck:
        "shard {shard} did not respond within {waited_ms} ms ({setting})";

    /// The proxy could not deliver a KILL to the shard, so it stopped waiting and closed the shard
    /// connection. A statement outside a transaction may have taken effect, or may take effect when the shard
    /// recovers.
    KillNotDelivered { shard: String } = ER_QUERY_INTERRUPTED, Unavailable, AfterCheck:
        "Query execution was interrupted, but shard {shard} is not responding or has no free connection; \
         the statement may still be running there";

    /// The connection pool is exhausted: open transactions or long-running statements hold all its
    /// connections. Only the statement fails; an open transaction stays open.
    PoolExhausted { shard: String, max: usize, waited_ms: u64, waiting: usize }
        = ER_CON_COUNT_ERROR, Unavailable, Later:
        "all {max} connections of this worker to shard {shard} are in use, and none became free within \
         {waited_ms} ms (pool.wait_ms); {waiting} statements are waiting. Shorten transactions, or raise \
         max_connections on the shard (and pool.connections_per_shard, if it is set)";

    /// The shard's server has reached `max_connections`, because of other clients or of proxies with a fixed
    /// `pool.connections_per_shard`. Only the statement fails; an open transaction stays open.
    ServerFull { shard: String } = ER_CON_COUNT_ERROR, Unavailable, Later:
        "Too many connections on shard {shard}. Raise max_connections there, or lower \
         pool.connections_per_shard";

    /// A statement that copies rows into temporary tables needs two connections to a shard, so at most half a
    /// pool's worth of them run at once.
    TooManyGathers { max: usize, waited_ms: u64 } = ER_CON_COUNT_ERROR, Unavailable, Later:
        "{max} statements of this worker are copying rows between shards, and none ended within \
         {waited_ms} ms (pool.wait_ms). Run fewer of them at once, or raise max_connections on the shards \
         (and pool.connections_per_shard, if it is set)";

    /// Open transactions or long-running statements in other sessions of the same user hold that user's
    /// entire share of the connection pool.
    UserShareExhausted { user: String, shard: String, max: usize }
        = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "User {user} has reached the per-user limit of {max} connections from this worker to shard {shard} \
         (pool.connections_per_user_percent), and none became free within pool.wait_ms";

    /// An external server is attached only to migrate tables, so the proxy routes no statement to it. The
    /// statement had no effect.
    OnExternalServer { server: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "The statement uses a table on external server {server}; move the table to the shards first \
         (shardctl reshard start)";

    /// The shard sent data that is not valid in the MySQL protocol. The proxy closed the connection.
    ProtocolViolation { shard: String, what: String } = ER_UNKNOWN_ERROR, Internal, AfterCheck:
        "protocol error from shard {shard}: {what}";

    /// The proxy reached a state that should be impossible, which is a bug in Shardwright. No connection was
    /// lost. A statement outside a transaction may have taken effect.
    UnexpectedState { what: &'static str } = ER_UNKNOWN_ERROR, Internal, AfterCheck:
        "internal error in the proxy: {what}; check whether the statement took effect, and report this bug";
}
