//! Response types of `GET /v1/users`, and the commands for users and privileges.

use catalog::user::{AccountAction, AccountChange, EVERYWHERE};
use catalog::{
    Catalog, Command, GrantLevel, Privilege, PrivilegeSet, ReadPreference, TableName, Verifiers,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A cluster user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserView {
    /// User name, with `@host` unless the host is `%`.
    pub name: String,
    /// The privileges that are granted directly.
    pub grants: Vec<GrantView>,
    /// The granted roles.
    #[serde(default)]
    pub roles: Vec<String>,
    /// What applies of `role`, `locked`, `blocked`, `password expired` and `requires TLS`.
    #[serde(default)]
    pub status: Vec<String>,
    /// Where the user's reads run.
    #[serde(default)]
    pub reads: ReadPreference,
    /// The user's own limit for the temporary space of a repartition, in bytes per shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repartition_bytes_max: Option<u64>,
}

/// A user's privileges at one level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GrantView {
    /// Database name, or `*` for all databases.
    pub database: String,
    /// The table, or a routine as in `procedure pay`; `None` for the whole database.
    #[serde(default)]
    pub object: Option<String>,
    /// Comma-separated MySQL privileges.
    pub privileges: PrivilegeSet,
}

/// An admin command that changes a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum UserCommand {
    /// Creates a user without privileges.
    CreateUser {
        /// User name.
        name: String,
        /// Password hashes, as printed by `shardwright hash-password`.
        password: Verifiers,
    },
    /// Changes a user's password.
    SetPassword {
        /// User name.
        name: String,
        /// Password hashes, as printed by `shardwright hash-password`.
        password: Verifiers,
    },
    /// Chooses where a user's reads run.
    SetReadPreference {
        /// User name.
        name: String,
        /// The instances that may serve the reads.
        reads: ReadPreference,
    },
    /// Gives a user its own limit for the temporary space of a repartition.
    SetRepartitionLimit {
        /// User name.
        name: String,
        /// Bytes per shard and statement; 0 for the proxies' `pool.repartition_bytes_max`.
        bytes_max: u64,
    },
    /// Drops a user.
    DropUser {
        /// User name.
        name: String,
    },
    /// Grants privileges on a database.
    Grant {
        /// User name.
        name: String,
        /// Database name, or `*` for all databases.
        database: String,
        /// The table; `None` for the whole database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        table: Option<String>,
        /// Comma-separated MySQL privileges, or the shorthands read, write, ddl and admin.
        privileges: PrivilegeSet,
    },
    /// Revokes privileges on a database.
    Revoke {
        /// User name.
        name: String,
        /// Database name, or `*` for privileges that were granted on all databases.
        database: String,
        /// The table; `None` for the whole database.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        table: Option<String>,
        /// Comma-separated MySQL privileges, or the shorthands read, write, ddl and admin.
        privileges: PrivilegeSet,
    },
}

impl UserCommand {
    /// Returns the catalog command at the time `now_ms`. A name may be `name@host`.
    pub fn into_command(self, catalog: &Catalog, now_ms: u64) -> Command {
        use AccountAction::*;
        let (name, actions) = match self {
            Self::SetRepartitionLimit { name, bytes_max } => {
                return Command::SetRepartitionLimit { name, bytes_max };
            }
            Self::SetReadPreference { name, reads } => {
                return Command::SetReadPreference { name, reads };
            }
            Self::CreateUser { name, password } => {
                (name, vec![CreateUser, SetPassword(password, now_ms)])
            }
            Self::SetPassword { name, password } => (name, vec![SetPassword(password, now_ms)]),
            Self::DropUser { name } => (name, vec![Drop]),
            Self::Grant {
                name,
                database,
                table,
                privileges,
            } => {
                let (level, privileges) = at_level(database, table, privileges);
                (name, vec![Grant(level, privileges)])
            }
            Self::Revoke {
                name,
                database,
                table,
                privileges,
            } => {
                let (level, privileges) = at_level(database, table, privileges);
                (name, vec![Revoke(level, privileges)])
            }
        };
        let account = catalog.user_name(&name);
        Command::Accounts(
            actions
                .into_iter()
                .map(|action| AccountChange {
                    account: account.clone(),
                    action,
                })
                .collect(),
        )
    }
}

/// Fits the shorthands to a level: they stand for those of their privileges that exist there.
fn at_level(
    database: String,
    table: Option<String>,
    privileges: PrivilegeSet,
) -> (GrantLevel, PrivilegeSet) {
    let level = match table {
        Some(table) => GrantLevel::Table(TableName::new(&database, table)),
        None if database == EVERYWHERE => GrantLevel::Global,
        None => GrantLevel::of_databases(&database),
    };
    let possible = level.all_privileges().with(Privilege::GrantOption.into());
    let is_all = privileges.has_all(PrivilegeSet::ALL);
    let fitted = match level {
        GrantLevel::Global if is_all => possible,
        _ if is_all
            || privileges.has_any(possible) && PrivilegeSet::OF_DATABASES.has_all(privileges) =>
        {
            privileges.only(possible)
        }
        _ => privileges,
    };
    (level, fitted)
}
