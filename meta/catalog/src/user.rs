//! Cluster users and roles, their password verifiers, and their privileges.

mod change;
mod grants;
mod host;
mod login_policy;
mod pattern;
mod privilege;
mod verifiers;

pub use change::{AccountAction, AccountChange, AccountRefusal};
pub use grants::{GrantLevel, Grants};
pub use host::{ANY_HOST, UserName};
pub use login_policy::{LoginOption, LoginPolicy};
pub use pattern::{DatabasePattern, is_reserved_name};
pub use privilege::{Privilege, PrivilegeSet, UnknownPrivilege};
pub use verifiers::Verifiers;

use crate::Catalog;
use crate::command::Rejected;
use crate::read_preference::ReadPreference;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The database name that stands for all databases in a grant.
pub const EVERYWHERE: &str = "*";

/// Validates a database name. The error explains why it is not allowed.
pub fn check_database(name: &str) -> Result<(), Rejected> {
    if name == EVERYWHERE {
        let why = "* is reserved for privileges on all databases";
        return Err(Rejected::Invalid(why.into()));
    }
    Ok(())
}

/// The virtual database whose tables expose the proxies' state. A user who may read it sees the sessions and
/// statements of all users.
pub const VIRTUAL_DATABASE: &str = "shardwright";

/// Maximum length of a user name, in characters (MariaDB's limit).
const NAME_CHARS_MAX: usize = 80;

/// Validates a user name.
pub fn check_name(name: &str) -> Result<(), Rejected> {
    // The audit log names administrators so.
    if name.starts_with("administrator ") {
        let why = "user names that begin with the word administrator and a space are reserved";
        return Err(Rejected::Invalid(why.to_string()));
    }
    let count = name.chars().count();
    if (1..=NAME_CHARS_MAX).contains(&count) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(Rejected::Invalid(format!(
        "a user name must have 1 to {NAME_CHARS_MAX} characters and no control characters"
    )))
}

/// A cluster user or role. Roles are named by their keys in [`Catalog::users`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Password verifiers. Without any, nobody can log in.
    pub password: Verifiers,
    /// The password that RETAIN CURRENT PASSWORD has kept valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_password: Option<Verifiers>,
    #[serde(default, skip_serializing_if = "Grants::is_empty")]
    privileges: Grants,
    /// The host part, unless it is `%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// True for a role.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_role: bool,
    /// The granted roles, each with true for WITH ADMIN OPTION.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub roles: BTreeMap<String, bool>,
    /// The roles that are active after login.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub default_roles: BTreeSet<String>,
    /// The conditions for logging in.
    #[serde(default, skip_serializing_if = "LoginPolicy::is_default")]
    pub policy: LoginPolicy,
    /// Where the user's reads run, unless a session or statement chooses otherwise.
    #[serde(default, skip_serializing_if = "ReadPreference::is_primary")]
    pub reads: ReadPreference,
    /// The user's own value for `pool.repartition_bytes_max`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repartition_bytes_max: Option<u64>,
}

impl User {
    fn new(password: Verifiers) -> Self {
        Self {
            password,
            old_password: None,
            privileges: Grants::default(),
            host: None,
            is_role: false,
            roles: BTreeMap::new(),
            default_roles: BTreeSet::new(),
            policy: LoginPolicy::default(),
            reads: ReadPreference::default(),
            repartition_bytes_max: None,
        }
    }

    /// Returns the privileges that are granted directly, without those of roles.
    pub fn grants(&self) -> Grants {
        self.privileges.clone()
    }

    /// Returns the name of this user, whose key in [`Catalog::users`] is `key`.
    pub fn name(&self, key: &str) -> UserName {
        let name = self
            .host
            .as_ref()
            .and_then(|host| key.strip_suffix(&**host)?.strip_suffix('@'));
        UserName::new(name.unwrap_or(key), self.host.as_deref())
    }
}

impl Catalog {
    /// Looks up a user or role.
    pub fn user(&self, account: &UserName) -> Option<&User> {
        let key = account.key();
        self.users
            .get(&key)
            .filter(|user| user.name(&key) == *account)
    }

    /// Returns the name that `name` or `name@host` stands for, whether or not the user exists.
    pub fn user_name(&self, key: &str) -> UserName {
        match (self.users.get(key), key.rsplit_once('@')) {
            (Some(user), _) => user.name(key),
            (None, Some((name, host))) => UserName::new(name, Some(host)),
            (None, None) => UserName::new(key, None),
        }
    }

    /// Returns the key of the account for a login: of those with this name, the one whose host part matches
    /// the client most specifically.
    pub fn account_for(&self, name: &str, client: IpAddr) -> Option<&str> {
        let similar = self
            .users
            .range(name.to_string()..)
            .take_while(|(key, _)| key.starts_with(name));
        let matching = similar.filter_map(|(key, user)| {
            let account =
                Some(user.name(key)).filter(|account| account.name == name && !user.is_role)?;
            Some((host::specificity(&account.host, client)?, key.as_str()))
        });
        matching.max().map(|(_, key)| key)
    }

    /// Returns `roles` and all roles that they have been granted, directly or not.
    pub fn with_nested_roles<'a>(
        &'a self,
        roles: impl IntoIterator<Item = &'a String>,
    ) -> BTreeSet<&'a String> {
        let mut all = BTreeSet::new();
        let mut pending = Vec::from_iter(roles);
        while let Some(role) = pending.pop() {
            if all.insert(role) {
                pending.extend(
                    self.users
                        .get(role)
                        .into_iter()
                        .flat_map(|role| role.roles.keys()),
                );
            }
        }
        all
    }

    /// Returns the privileges of a user with those of the `active` roles that it still has.
    pub fn privileges_of(&self, user: &User, active: &BTreeSet<String>) -> Grants {
        let mut all = user.grants();
        let granted = active.iter().filter(|role| user.roles.contains_key(*role));
        for role in self
            .with_nested_roles(granted)
            .into_iter()
            .filter_map(|key| self.users.get(key))
        {
            all.extend(role.grants().iter());
        }
        all
    }

    /// Returns the privileges with which a user's views and stored programs run: those of a new session.
    /// Empty for a dropped user.
    pub fn default_privileges(&self, key: &str) -> Grants {
        let user = self.users.get(key);
        user.map(|user| self.privileges_of(user, &user.default_roles))
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_verifiers_and_privileges_are_refused() {
        let good = Verifiers(vec![format!("*{}", "0".repeat(40))]);
        assert!(good.check().is_ok());
        for bad in [vec![], vec!["secret"], vec!["*12"], vec!["$6$x"]] {
            let list = bad.into_iter().map(String::from).collect();
            assert!(Verifiers(list).check().is_err());
        }
        let set: PrivilegeSet = "read, create view".parse().unwrap();
        assert_eq!(set.to_string(), "SELECT, CREATE VIEW, SHOW VIEW");
        assert!("fly".parse::<PrivilegeSet>().is_err() && "".parse::<PrivilegeSet>().is_err());
        let shown = format!("{:?}", User::new(good));
        assert!(!shown.contains("000"), "{shown}");
    }
}
