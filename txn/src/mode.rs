//! Transaction modes: the commit protocols for distributed transactions.

use serde::Deserialize;

/// The commit protocol of a distributed transaction. `SET shardwright_transaction_mode` selects it for a
/// session; `[transactions] mode` is the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionMode {
    /// `xa`, or `compensating` if a server has replicas that XA could stop after a crash.
    #[default]
    Auto,
    /// Two-phase commit with XA: all branches commit or none does, even across crashes.
    Xa,
    /// Atomic commit without XA: the participants commit provisionally, and are undone if the coordinator
    /// does not commit.
    Compensating,
    /// Single-shard transactions only: using a second shard is refused.
    Single,
    /// All branches commit in parallel. A crash at that moment can leave only some committed.
    BestEffort,
}

impl TransactionMode {
    /// All modes with their names.
    pub const ALL: [(&'static str, TransactionMode); 5] = [
        ("auto", TransactionMode::Auto),
        ("xa", TransactionMode::Xa),
        ("compensating", TransactionMode::Compensating),
        ("single", TransactionMode::Single),
        ("best_effort", TransactionMode::BestEffort),
    ];

    /// Returns the mode's name, as written in SQL and in the configuration.
    pub fn name(self) -> &'static str {
        let named = Self::ALL.iter().find(|(_, mode)| *mode == self);
        named.map_or("auto", |(name, _)| name)
    }

    /// Looks up a mode by name, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        let named = Self::ALL.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
        named.map(|(_, mode)| *mode)
    }
}
