//! Statements that a traffic rule stops.

area! {
    "Traffic rules": TrafficError

    /// An operator has refused such statements, for a while or for good: `shardctl traffic list`, or the
    /// dashboard, has the rule with its number. The statement did nothing.
    Refused { rule: u64, reason: String } = ER_SPECIFIC_ACCESS_DENIED_ERROR, Denied, No:
        "traffic rule {rule} refuses this statement: {reason}";

    /// An operator has limited how many such statements run at once at a proxy. The statement did nothing.
    TooManyRunning { rule: u64, max: u32, reason: String } = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "traffic rule {rule} lets {max} such statements run at once, and so many do: {reason}";

    /// An operator has limited how many such statements begin in a second at a proxy. The statement did
    /// nothing.
    TooManyPerSecond { rule: u64, max: u32, reason: String } = ER_USER_LIMIT_REACHED, Unavailable, Later:
        "traffic rule {rule} lets {max} such statements begin in a second: {reason}";
}
