//! The global privileges that the management account needs for each feature. The checks, the test servers
//! and `docs/reference/management-account.md` follow this table.

use crate::held_privileges::{GRANT_OPTION, HeldPrivileges};
use sql::Flavor;

/// The MySQL version that split SET_USER_ID into SET_ANY_DEFINER and ALLOW_NONEXISTENT_DEFINER.
const DEFINER_PRIVILEGES_SINCE: u32 = 80_200;

/// A documented list of privileges. The second includes the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrivilegeList {
    /// Nothing that changes the server's configuration or replication.
    Serving,
    /// Serving and failover.
    Failover,
}

/// Something that the cluster does with the management account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManagedFeature {
    /// The feature's name in messages.
    pub name: &'static str,
    /// The first list that provides it.
    pub list: PrivilegeList,
    /// True if a shard is unusable or unsafe without it.
    pub is_required: bool,
    common: &'static [&'static str],
    mysql: &'static [&'static str],
    mariadb: &'static [&'static str],
}

const OPTIONAL: ManagedFeature = ManagedFeature {
    name: "",
    list: PrivilegeList::Serving,
    is_required: false,
    common: &[],
    mysql: &[],
    mariadb: &[],
};

/// The proxies' accounts get these privileges from the management account.
const STATEMENTS: ManagedFeature = ManagedFeature {
    name: "queries and schema changes",
    is_required: true,
    common: &[
        "SELECT",
        "INSERT",
        "UPDATE",
        "DELETE",
        "CREATE",
        "DROP",
        "ALTER",
        "INDEX",
        "REFERENCES",
        "LOCK TABLES",
        "CREATE TEMPORARY TABLES",
        "CREATE VIEW",
        "SHOW VIEW",
        "CREATE ROUTINE",
        "ALTER ROUTINE",
        "EXECUTE",
        "TRIGGER",
        "EVENT",
    ],
    mariadb: &["DELETE HISTORY"],
    ..OPTIONAL
};

/// Includes dropping the definer account of a dropped user, whose objects must stop working.
const ACCOUNTS: ManagedFeature = ManagedFeature {
    name: "managing accounts on the shard",
    is_required: true,
    common: &["CREATE USER", GRANT_OPTION],
    mysql: &["ROLE_ADMIN", "ALLOW_NONEXISTENT_DEFINER"],
    ..OPTIONAL
};

const TRANSACTIONS: ManagedFeature = ManagedFeature {
    name: "distributed transactions and fencing",
    is_required: true,
    common: &["PROCESS"],
    mysql: &["CONNECTION_ADMIN", "XA_RECOVER_ADMIN"],
    // Undo triggers have a definer of their own.
    mariadb: &["CONNECTION ADMIN", "SET USER"],
    ..OPTIONAL
};

const STORED_OBJECTS: ManagedFeature = ManagedFeature {
    name: "views, routines, triggers and events",
    mysql: &["SET_ANY_DEFINER", "SHOW_ROUTINE"],
    mariadb: &["SET USER"],
    ..OPTIONAL
};

const OBJECTS_OF_ROOT: ManagedFeature = ManagedFeature {
    name: "changing or moving objects that root has defined",
    mysql: &["SYSTEM_USER"],
    ..OPTIONAL
};

const RESHARDING: ManagedFeature = ManagedFeature {
    name: "resharding, online schema changes and the change stream",
    common: &["REPLICATION SLAVE", "REPLICATION CLIENT"],
    ..OPTIONAL
};

const BACKUPS: ManagedFeature = ManagedFeature {
    name: "backups",
    common: &["RELOAD", "REPLICATION SLAVE", "REPLICATION CLIENT"],
    mysql: &["BACKUP_ADMIN"],
    mariadb: &["SLAVE MONITOR"],
    ..OPTIONAL
};

/// A demotion kills all sessions, also root's, which on MySQL takes SYSTEM_USER.
pub const FAILOVER: ManagedFeature = ManagedFeature {
    name: "replicas, failover and switchover",
    list: PrivilegeList::Failover,
    common: &["RELOAD", "REPLICATION SLAVE", "REPLICATION CLIENT"],
    mysql: &[
        "SYSTEM_USER",
        "SYSTEM_VARIABLES_ADMIN",
        "REPLICATION_SLAVE_ADMIN",
    ],
    mariadb: &[
        "SLAVE MONITOR",
        "READ_ONLY ADMIN",
        "REPLICATION SLAVE ADMIN",
        "REPLICATION MASTER ADMIN",
        "BINLOG ADMIN",
    ],
    ..OPTIONAL
};

/// A clone restarts with a persisted `super_read_only`. MariaDB's logical copy needs no more privileges.
pub const CLONING: ManagedFeature = ManagedFeature {
    name: "provisioning and rebuilding replicas",
    list: PrivilegeList::Failover,
    mysql: &["BACKUP_ADMIN", "CLONE_ADMIN", "PERSIST_RO_VARIABLES_ADMIN"],
    ..OPTIONAL
};

const SET_GLOBAL: ManagedFeature = ManagedFeature {
    name: "SET GLOBAL",
    list: PrivilegeList::Failover,
    mysql: &["SYSTEM_VARIABLES_ADMIN"],
    mariadb: &["SUPER"],
    ..OPTIONAL
};

/// A restore sets global variables, creates objects of any definer, and replays the binlog.
pub const RESTORE: ManagedFeature = ManagedFeature {
    name: "restores",
    list: PrivilegeList::Failover,
    common: &["RELOAD", "REPLICATION CLIENT"],
    mysql: &[
        "SET_ANY_DEFINER",
        "SYSTEM_USER",
        "SYSTEM_VARIABLES_ADMIN",
        "BINLOG_ADMIN",
    ],
    mariadb: &["SLAVE MONITOR", "BINLOG ADMIN", "BINLOG REPLAY", "SUPER"],
    ..OPTIONAL
};

/// All features, the required ones first.
pub const FEATURES: [ManagedFeature; 11] = [
    STATEMENTS,
    ACCOUNTS,
    TRANSACTIONS,
    STORED_OBJECTS,
    OBJECTS_OF_ROOT,
    RESHARDING,
    BACKUPS,
    FAILOVER,
    CLONING,
    SET_GLOBAL,
    RESTORE,
];

impl ManagedFeature {
    /// Returns the privileges that the feature needs besides those of the required features.
    pub fn privileges(&self, flavor: Flavor) -> Vec<&'static str> {
        let own = if flavor.mariadb {
            self.mariadb
        } else {
            self.mysql
        };
        let is_split = flavor.version >= DEFINER_PRIVILEGES_SINCE;
        let names = self.common.iter().chain(own).map(|name| match *name {
            "SET_ANY_DEFINER" | "ALLOW_NONEXISTENT_DEFINER" if !is_split => "SET_USER_ID",
            other => other,
        });
        names.collect()
    }
}

impl PrivilegeList {
    /// Returns the statement that grants the list to `account`, given as SQL. The list leaves out the
    /// features for which MariaDB has only SUPER.
    pub fn grant(self, flavor: Flavor, account: &str) -> String {
        let features = FEATURES.iter().filter(|feature| feature.list <= self);
        let needed = features.map(|feature| feature.privileges(flavor));
        grant_statement(
            needed.filter(|names| !names.contains(&"SUPER")).flatten(),
            account,
        )
    }
}

/// The privileges that an account lacks.
#[derive(Debug, Clone)]
pub struct PrivilegeShortfall {
    /// True if a required feature is affected.
    pub prevents_serving: bool,
    /// The privileges by feature, such as `RELOAD, BACKUP_ADMIN (for backups)`.
    pub costs: Vec<String>,
    /// The statement that grants them all.
    pub grant: String,
}

impl PrivilegeShortfall {
    /// Compares an account with the needs of the required and the wanted features; `None` if it meets them.
    pub fn of(
        held: &HeldPrivileges,
        flavor: Flavor,
        is_wanted: impl Fn(&ManagedFeature) -> bool,
    ) -> Option<Self> {
        let mut prevents_serving = false;
        let mut costs = Vec::new();
        let mut all = Vec::new();
        for feature in FEATURES.iter().filter(|f| f.is_required || is_wanted(f)) {
            let mut missing = feature.privileges(flavor);
            missing.retain(|name| !held.has(name));
            if !missing.is_empty() {
                prevents_serving |= feature.is_required;
                costs.push(format!("{} (for {})", missing.join(", "), feature.name));
                all.extend(missing);
            }
        }
        (!all.is_empty()).then(|| Self {
            prevents_serving,
            costs,
            grant: grant_statement(all, &held.account),
        })
    }
}

/// Continues a sentence whose subject is the account.
impl std::fmt::Display for PrivilegeShortfall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "lacks {}; run {}", self.costs.join(", "), self.grant)
    }
}

fn grant_statement(privileges: impl IntoIterator<Item = &'static str>, account: &str) -> String {
    let mut names = Vec::new();
    for name in privileges {
        if name != GRANT_OPTION && !names.contains(&name) {
            names.push(name);
        }
    }
    if names.is_empty() {
        names.push("USAGE");
    }
    format!(
        "GRANT {} ON *.* TO {account} WITH GRANT OPTION",
        names.join(", ")
    )
}
