//! Administrators: the people who log in to the dashboard and the admin API. They are not SQL users.

use crate::{Catalog, Rejected};
use hex::FromHex;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::sync::Arc;
use utoipa::ToSchema;

/// Maximum number of administrators.
const ADMINISTRATORS_MAX: usize = 1_000;
/// Maximum length of an administrator's name.
const NAME_BYTES_MAX: usize = 64;
/// The first field of a verifier.
const SCHEME: &str = "pbkdf2-sha256";
/// Valid iteration counts. The upper limit bounds the work of one login.
const ITERATIONS: RangeInclusive<u32> = 100_000..=5_000_000;

/// A role on the admin port. Each role includes the permissions of the roles before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AccessRole {
    /// Read-only access.
    Viewer,
    /// On-call actions: kill statements, manage traffic rules and silences, reshard, control jobs, start
    /// backups, drain proxies, evacuate zones, replace primaries without data loss, and ask for advice.
    Operator,
    /// Full access.
    Admin,
}

impl AccessRole {
    /// Returns the role's name, as used in messages and as a CSS class.
    pub fn name(self) -> &'static str {
        match self {
            AccessRole::Viewer => "viewer",
            AccessRole::Operator => "operator",
            AccessRole::Admin => "admin",
        }
    }
}

impl std::str::FromStr for AccessRole {
    type Err = Rejected;

    fn from_str(name: &str) -> Result<Self, Rejected> {
        let all = [AccessRole::Viewer, AccessRole::Operator, AccessRole::Admin];
        let role = all.into_iter().find(|role| role.name() == name);
        role.ok_or_else(|| Rejected::Invalid("the roles are viewer, operator and admin".into()))
    }
}

/// An administrator's password hash: `pbkdf2-sha256$ITERATIONS$SALT$HASH`, with a salt of 16 bytes and a hash
/// of 32 bytes in hexadecimal.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct AdminVerifier(String);

/// The fields of an [`AdminVerifier`].
pub struct Pbkdf2Hash {
    /// Number of iterations of HMAC-SHA256.
    pub iterations: u32,
    /// Random salt.
    pub salt: [u8; 16],
    /// The derived key.
    pub hash: [u8; 32],
}

impl Pbkdf2Hash {
    /// The iteration count for new passwords, as OWASP recommends.
    pub const ITERATIONS: u32 = 600_000;
}

impl std::fmt::Debug for AdminVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(verifier)")
    }
}

impl From<Pbkdf2Hash> for AdminVerifier {
    fn from(parts: Pbkdf2Hash) -> Self {
        let salt = hex::encode(parts.salt);
        let hash = hex::encode(parts.hash);
        Self(format!("{SCHEME}${}${salt}${hash}", parts.iterations))
    }
}

impl AdminVerifier {
    /// Returns the verifier's fields, or `None` if it is malformed.
    pub fn parse(&self) -> Option<Pbkdf2Hash> {
        let [SCHEME, iterations, salt, hash] = Vec::from_iter(self.0.split('$'))[..] else {
            return None;
        };
        Some(Pbkdf2Hash {
            iterations: iterations.parse().ok().filter(|n| ITERATIONS.contains(n))?,
            salt: FromHex::from_hex(salt).ok()?,
            hash: FromHex::from_hex(hash).ok()?,
        })
    }

    fn checked(&self) -> Result<Self, Rejected> {
        let (min, max) = ITERATIONS.into_inner();
        let why = || {
            format!("a verifier is {SCHEME}$ITERATIONS$SALT$HASH, with {min} to {max} iterations")
        };
        let checked = self.parse().map(|_| self.clone());
        checked.ok_or_else(|| Rejected::Invalid(why()))
    }
}

/// A person with a login for the admin port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Administrator {
    /// What the person may do.
    pub role: AccessRole,
    /// Hash of the password.
    pub verifier: AdminVerifier,
}

/// A change to the list of administrators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AdministratorCommand {
    /// Adds an administrator.
    AddAdministrator {
        /// Login name.
        name: String,
        /// What the person may do.
        role: AccessRole,
        /// Hash of the password.
        verifier: AdminVerifier,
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
        /// Hash of the new password.
        verifier: AdminVerifier,
    },
    /// Drops an administrator.
    DropAdministrator {
        /// Login name.
        name: String,
    },
}

impl AdministratorCommand {
    pub(crate) fn audit_text(&self) -> String {
        match self {
            Self::AddAdministrator { name, role, .. } => {
                format!("added administrator {name} with the role {}", role.name())
            }
            Self::SetAdministratorRole { name, role } => {
                format!("set the role of administrator {name} to {}", role.name())
            }
            Self::SetAdministratorPassword { name, .. } => {
                format!("changed the password of administrator {name}")
            }
            Self::DropAdministrator { name } => format!("dropped administrator {name}"),
        }
    }
}

/// Returns true if an administrator can have this name. The colon is excluded because it ends the name in
/// HTTP basic authentication.
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-@".contains(&b);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Catalog {
    pub(crate) fn change_administrators(
        &mut self,
        command: &AdministratorCommand,
    ) -> Result<(), Rejected> {
        let all = Arc::make_mut(&mut self.administrators);
        let missing = |name: &str| Rejected::Missing(format!("administrator {name}"));
        match command {
            AdministratorCommand::AddAdministrator {
                name,
                role,
                verifier,
            } => {
                if !is_valid_name(name) {
                    return Err(Rejected::Invalid(format!(
                        "an administrator's name has 1 to {NAME_BYTES_MAX} letters, digits or any of . _ - @"
                    )));
                }
                if all.contains_key(name) {
                    return Err(Rejected::Exists(format!("administrator {name}")));
                }
                if all.len() >= ADMINISTRATORS_MAX {
                    return Err(Rejected::Invalid(format!(
                        "the limit of {ADMINISTRATORS_MAX} administrators is reached: drop one first"
                    )));
                }
                let role = *role;
                let verifier = verifier.checked()?;
                all.insert(name.clone(), Administrator { role, verifier });
            }
            AdministratorCommand::SetAdministratorRole { name, role } => {
                all.get_mut(name).ok_or_else(|| missing(name))?.role = *role;
            }
            AdministratorCommand::SetAdministratorPassword { name, verifier } => {
                all.get_mut(name).ok_or_else(|| missing(name))?.verifier = verifier.checked()?;
            }
            AdministratorCommand::DropAdministrator { name } => {
                all.remove(name).ok_or_else(|| missing(name))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn only_well_formed_administrators_are_stored() {
        let verifier = |iterations| {
            let salt = [1; 16];
            let hash = [0xfe; 32];
            AdminVerifier::from(Pbkdf2Hash {
                iterations,
                salt,
                hash,
            })
        };
        let add = |name: &str, verifier| {
            let command = AdministratorCommand::AddAdministrator {
                name: name.to_string(),
                role: AccessRole::Viewer,
                verifier,
            };
            Catalog::default().apply(&Command::Administrator(command))
        };
        let good = verifier(Pbkdf2Hash::ITERATIONS);
        assert_eq!(good.parse().unwrap().hash, [0xfe; 32]);
        let catalog = add("ann@example.com", good.clone()).unwrap();
        let text = serde_json::to_string(&catalog).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&text).unwrap(), catalog);
        for name in ["", "a:b", "admin token", "a\nb"] {
            assert!(add(name, good.clone()).is_err(), "{name}");
        }
        let truncated = AdminVerifier(good.0[..good.0.len() - 1].to_string());
        for bad in [verifier(1), verifier(u32::MAX), truncated] {
            assert!(add("ann", bad).is_err());
        }
    }
}
