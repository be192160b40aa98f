//! Classification of errors by cause (`ErrorClass`) and by whether they can be retried (`Retry`).

/// The broad cause of an error. Used as a metric label, so the set is kept small.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ErrorClass {
    /// The statement or its values are invalid.
    Mistake,
    /// The user is not allowed to run the statement.
    Denied,
    /// A single server would run the statement, but Shardwright does not support it.
    Unsupported,
    /// A shard, the metadata service or a limited resource is temporarily unavailable.
    Unavailable,
    /// Execution started and was aborted, for example by a deadlock, a lost connection or KILL.
    Aborted,
    /// A fault in Shardwright, a shard or their installation.
    Internal,
}

impl ErrorClass {
    /// All error classes.
    pub const ALL: [ErrorClass; 6] = [
        ErrorClass::Mistake,
        ErrorClass::Denied,
        ErrorClass::Unsupported,
        ErrorClass::Unavailable,
        ErrorClass::Aborted,
        ErrorClass::Internal,
    ];

    /// Returns the name used in metrics and in the error reference.
    pub fn name(self) -> &'static str {
        match self {
            ErrorClass::Mistake => "mistake",
            ErrorClass::Denied => "denied",
            ErrorClass::Unsupported => "unsupported",
            ErrorClass::Unavailable => "unavailable",
            ErrorClass::Aborted => "aborted",
            ErrorClass::Internal => "internal",
        }
    }

    /// Returns the description shown in the error reference.
    pub(crate) fn meaning(self) -> &'static str {
        match self {
            ErrorClass::Mistake => "The statement or its values are invalid.",
            ErrorClass::Denied => "The user is not allowed to connect or to run the statement.",
            ErrorClass::Unsupported => {
                "A single server would run the statement, but Shardwright does not. The message suggests an \
                 alternative."
            }
            ErrorClass::Unavailable => {
                "A shard, the metadata service or a limited resource is temporarily unavailable."
            }
            ErrorClass::Aborted => {
                "Execution was aborted by a deadlock, a lost connection, KILL or a \
                similar event."
            }
            ErrorClass::Internal => {
                "There is a fault in Shardwright, a shard or their installation."
            }
        }
    }
}

/// Whether and how a client can retry after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Retry {
    /// A retry fails again until the statement, the user's privileges or the cluster changes.
    No,
    /// The statement had no effect and can be retried immediately.
    Statement,
    /// The transaction was rolled back on every shard and can be retried from the start.
    Transaction,
    /// The statement had no effect and can be retried after a delay.
    Later,
    /// The statement may have taken effect; check the data before retrying.
    AfterCheck,
}

impl Retry {
    pub(crate) const ALL: [Retry; 5] = [
        Retry::No,
        Retry::Statement,
        Retry::Transaction,
        Retry::Later,
        Retry::AfterCheck,
    ];

    /// Returns the name used in the error reference.
    pub fn name(self) -> &'static str {
        match self {
            Retry::No => "no",
            Retry::Statement => "statement",
            Retry::Transaction => "transaction",
            Retry::Later => "later",
            Retry::AfterCheck => "check first",
        }
    }

    /// Returns the description shown in the error reference.
    pub(crate) fn meaning(self) -> &'static str {
        match self {
            Retry::No => {
                "A retry fails again until the statement, the user's privileges or the cluster changes."
            }
            Retry::Statement => "The statement had no effect. Retry it immediately.",
            Retry::Transaction => {
                "The transaction was rolled back on every shard. Retry it from the start."
            }
            Retry::Later => "The statement had no effect. Retry it after a delay.",
            Retry::AfterCheck => {
                "The statement may have taken effect. Check the data before you retry it."
            }
        }
    }
}
