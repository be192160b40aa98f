//! Response types of `GET /v1/users`, and the commands for users and privileges.

use catalog::{Command, PrivilegeSet, ReadPreference, Verifiers};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A cluster user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserView {
    /// User name.
    pub name: String,
    /// The user's privileges by database.
    pub grants: Vec<GrantView>,
    /// Where the user's reads run.
    #[serde(default)]
    pub reads: ReadPreference,
}

/// A user's privileges on one database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GrantView {
    /// Database name, or `*` for all databases.
    pub database: String,
    /// Comma-separated privileges: read, write, ddl, admin.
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
        /// Comma-separated privileges: read, write, ddl, admin.
        privileges: PrivilegeSet,
    },
    /// Revokes privileges on a database.
    Revoke {
        /// User name.
        name: String,
        /// Database name, or `*` for privileges that were granted on all databases.
        database: String,
        /// Comma-separated privileges: read, write, ddl, admin.
        privileges: PrivilegeSet,
    },
}

impl From<UserCommand> for Command {
    fn from(command: UserCommand) -> Command {
        match command {
            UserCommand::CreateUser { name, password } => Command::CreateUser { name, password },
            UserCommand::SetPassword { name, password } => Command::SetPassword { name, password },
            UserCommand::SetReadPreference { name, reads } => {
                Command::SetReadPreference { name, reads }
            }
            UserCommand::DropUser { name } => Command::DropUser { name },
            UserCommand::Grant {
                name,
                database,
                privileges,
            } => Command::Grant {
                name,
                database,
                privileges,
            },
            UserCommand::Revoke {
                name,
                database,
                privileges,
            } => Command::Revoke {
                name,
                database,
                privileges,
            },
        }
    }
}
