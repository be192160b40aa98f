//! Transaction modes: the commit protocols for distributed transactions.

use catalog::Catalog;
use serde::Deserialize;
use sql::Flavor;

/// The commit protocol of a distributed transaction. `SET shardwright_transaction_mode` selects it for a
/// session, `[transactions] mode` for a proxy, and the setting `transaction_mode` for the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionMode {
    /// The cluster's mode. For the cluster: `xa`, or `compensating` if XA could stop replicas after a crash.
    #[default]
    Auto,
    /// Two-phase commit with XA: all branches commit or none does, even across crashes.
    Xa,
    /// Atomic commit without XA: the participants commit provisionally, and are undone if the coordinator
    /// does not commit.
    Compensating,
    /// Single-shard transactions only: using a second shard is refused.
    Single,
    /// All branches commit in parallel, which is not atomic. Only for internal transactions whose partial
    /// results nobody can see.
    #[serde(skip)]
    OnePhase,
}

impl TransactionMode {
    /// The modes that users can choose, with their names.
    pub const ALL: [(&'static str, TransactionMode); 4] = [
        ("auto", TransactionMode::Auto),
        ("xa", TransactionMode::Xa),
        ("compensating", TransactionMode::Compensating),
        ("single", TransactionMode::Single),
    ];

    /// Returns the mode's name, as written in SQL and in the configuration.
    pub fn name(self) -> &'static str {
        let named = Self::ALL.iter().find(|(_, mode)| *mode == self);
        named.map_or("one_phase", |(name, _)| name)
    }

    /// Returns the cluster setting `transaction_mode`.
    pub fn setting(catalog: &Catalog) -> Self {
        let name = catalog.setting("transaction_mode");
        name.and_then(Self::named).unwrap_or_default()
    }

    /// Returns the protocol that this choice stands for, which is never `Auto`. Only the catalog's replicas
    /// count, so that all proxies agree and no binlog client changes the mode.
    pub fn effective(self, catalog: &Catalog, flavor: Flavor) -> Self {
        let chosen = match self {
            Self::Auto => Self::setting(catalog),
            chosen => chosen,
        };
        match chosen {
            Self::Auto if flavor.mariadb && catalog.has_replicas() => Self::Compensating,
            Self::Auto => Self::Xa,
            // XA is crash-safe on MySQL.
            Self::Compensating if !flavor.mariadb => Self::Xa,
            chosen => chosen,
        }
    }

    /// Looks up a mode by name, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        let named = Self::ALL.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
        named.map(|(_, mode)| *mode)
    }
}
