//! Request and response types for administrators.

use catalog::administrator::AccessRole;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A person with a login for the dashboard and the admin API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdministratorView {
    /// Login name.
    pub name: String,
    /// What the person may do.
    pub role: AccessRole,
}

/// A new password in plain text, of at least 12 characters. The proxy hashes it: it could not tell the length
/// from a hash.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct AdminPassword(pub String);

impl std::fmt::Debug for AdminPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(password)")
    }
}

/// A change to the list of administrators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AdministratorRequest {
    /// Adds an administrator.
    AddAdministrator {
        /// Login name.
        name: String,
        /// What the person may do.
        role: AccessRole,
        /// The password.
        password: AdminPassword,
    },
    /// Changes an administrator's role.
    SetAdministratorRole {
        /// Login name.
        name: String,
        /// The new role.
        role: AccessRole,
    },
    /// Changes an administrator's password.
    SetAdministratorPassword {
        /// Login name.
        name: String,
        /// The new password.
        password: AdminPassword,
    },
    /// Drops an administrator.
    DropAdministrator {
        /// Login name.
        name: String,
    },
}
