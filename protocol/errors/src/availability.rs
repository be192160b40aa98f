//! Shards that cannot be used at the moment.

area! {
    "Shards that cannot be used": AvailabilityError

    /// No connection to the shard's server can be made. The statement did nothing.
    Unreachable { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} cannot be reached: {why}";

    /// The account of the proxy in the configuration, or the one that it was given, is not let in.
    AccountRefused { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} refuses the proxy's account: {why}";

    /// The server ended, or the network between. What the statement did outside of a transaction may have
    /// been done.
    ConnectionLost { shard: String } = CR_SERVER_LOST, Unavailable, AfterCheck:
        "lost the connection to shard {shard} during the statement";

    /// The same, where the shard's part of the statement was sent before.
    Disconnected = CR_SERVER_LOST, Unavailable, AfterCheck:
        "the connection to a shard was lost in the middle of the statement; check whether it was done \
         before repeating it";

    /// A change of structure is done there and not on the others yet, or the other way round. `SHOW DDL JOBS`
    /// says how far it is.
    OtherStructure { shard: String } = ER_TABLE_DEF_CHANGED, Aborted, Later:
        "the structure of a table is being changed, and shard {shard} has other columns than the shards \
         before it; repeat the statement when the change is done (SHOW DDL JOBS)";

    /// Its checks have failed for longer than `pool.down_after_ms`. They go on, and with the first that
    /// gets an answer the shard is used again. The statement did nothing.
    Down { shard: String, why: String } = ER_CONNECT_TO_FOREIGN_DATA_SOURCE, Unavailable, Later:
        "shard {shard} is down: {why}";

    /// It happened while the statement waited for the shard. What the statement did outside of a
    /// transaction may have been done, or be done when the shard goes on.
    WentDown { shard: String, why: String } = CR_SERVER_LOST, Unavailable, AfterCheck:
        "shard {shard} went down during the statement: {why}";

    /// The proxy asked for something that takes no time where a server is well. The connection is closed.
    AnswerOverdue { shard: String, waited_ms: u64, setting: &'static str }
        = CR_SERVER_LOST, Unavailable, AfterCheck:
        "shard {shard} did not answer within {waited_ms} ms ({setting})";

    /// A KILL did not reach the shard: the client is let go, and the connection is closed. What the
    /// statement did outside of a transaction may have been done, or be done when the shard goes on.
    KillUnanswered { shard: String } = ER_QUERY_INTERRUPTED, Unavailable, AfterCheck:
        "Query execution was interrupted, but shard {shard} does not answer or has no free connection: the \
         statement may go on there";

    /// More sessions hold connections (by transactions, or by long statements) than there are. Only the
    /// statement fails: an open transaction stays open.
    PoolExhausted { shard: String, max: usize, waited_ms: u64, waiting: usize }
        = ER_CON_COUNT_ERROR, Unavailable, Later:
        "all {max} connections of this worker to shard {shard} are in use, and none became free within \
         {waited_ms} ms (pool.wait_ms); {waiting} statements are waiting. Shorten transactions, or raise \
         max_connections on the shard (and pool.connections_per_shard, if it is set)";

    /// Other clients of the server, or proxies with a fixed `pool.connections_per_shard`, use all its
    /// connections. Only the statement fails: an open transaction stays open.
    ServerFull { shard: String } = ER_CON_COUNT_ERROR, Unavailable, Later:
        "Too many connections on shard {shard}. Raise max_connections there, or lower \
         pool.connections_per_shard";

    /// Other sessions of the same user hold them, by transactions or by long statements.
    UserShareExhausted { user: String, shard: String, max: usize }
        = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "User {user} holds {max} connections of this worker to shard {shard}, as many as one user may \
         (pool.connections_per_user_percent), and none became free within pool.wait_ms";

    /// A guest is a server of the other kind than the shards (MySQL beside MariaDB, or the reverse). A
    /// statement would not mean the same there, so none is sent. The statement did nothing.
    OnGuest { guest: String } = ER_NOT_SUPPORTED_YET, Unsupported, No:
        "the statement names a table that is on the guest {guest}; it is served once it has moved to the \
         shards (shardctl reshard start)";

    /// Its server sent what no MySQL server sends. The connection is closed.
    ProtocolBroken { shard: String, what: String } = ER_UNKNOWN_ERROR, Internal, AfterCheck:
        "shard {shard} broke the protocol: {what}";
}
