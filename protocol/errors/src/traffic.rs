//! Errors for statements that a traffic rule blocks or throttles.

area! {
    "Traffic rules": TrafficError

    /// An administrator has blocked matching statements, temporarily or permanently. Look up the rule number
    /// in `shardctl traffic list` or on the dashboard. The statement was not executed.
    BlockedByRule { rule: u64, reason: String } = ER_SPECIFIC_ACCESS_DENIED_ERROR, Denied, No:
        "Traffic rule {rule} blocks this statement: {reason}";

    /// An administrator has set a concurrency limit per proxy for matching statements, and the limit has been
    /// reached. The statement was not executed.
    ConcurrencyLimit { rule: u64, max: u32, reason: String } = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "Traffic rule {rule} limits this statement to {max} concurrent executions: {reason}";

    /// An administrator has set a rate limit (QPS) per proxy for matching statements, and the limit has been
    /// reached. The statement was not executed.
    RateLimit { rule: u64, max: u32, reason: String } = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "Traffic rule {rule} limits this statement to {max} executions per second: {reason}";
}
