//! Cluster users, their password verifiers, and their privileges by database.

use crate::command::Rejected;
use crate::read_preference::ReadPreference;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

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
/// Maximum number of verifiers per password: one for each authentication plugin.
const VERIFIERS_MAX: usize = 2;
/// Maximum length of a verifier, in bytes.
const VERIFIER_BYTES_MAX: usize = 256;

/// The hashes that a password is verified against: `*HEX` for mysql_native_password and
/// `$5$rounds=...$salt$hash` for caching_sha2_password. The password itself is never stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Verifiers(pub Vec<String>);

impl std::fmt::Debug for Verifiers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(verifiers)")
    }
}

impl Verifiers {
    /// Validates the number and format of the verifiers.
    pub fn check(&self) -> Result<(), Rejected> {
        let native = |v: &str| {
            let hex = v.strip_prefix('*').unwrap_or_default();
            hex.len() == 40 && hex.bytes().all(|b| b.is_ascii_hexdigit())
        };
        let crypt = |v: &str| v.starts_with("$5$") && v.len() <= VERIFIER_BYTES_MAX && v.is_ascii();
        let fine = self.0.iter().all(|v| native(v) || crypt(v));
        if fine && (1..=VERIFIERS_MAX).contains(&self.0.len()) {
            return Ok(());
        }
        let why = "the password must be given as the hash that `shardwright hash-password` prints";
        Err(Rejected::Invalid(why.into()))
    }
}

/// Validates a user name.
pub fn check_name(name: &str) -> Result<(), Rejected> {
    let count = name.chars().count();
    if (1..=NAME_CHARS_MAX).contains(&count) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(Rejected::Invalid(format!(
        "a user name must have 1 to {NAME_CHARS_MAX} characters and no control characters"
    )))
}

/// A privilege on a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Privilege {
    /// SELECT, and viewing the schema.
    Read,
    /// INSERT, UPDATE, DELETE, CALL, locks.
    Write,
    /// CREATE, ALTER, DROP and similar statements on tables, indexes, views and routines.
    Ddl,
    /// All other privileges, and managing the database itself. When granted on all databases, also server
    /// administration.
    Admin,
}

impl Privilege {
    /// All privileges.
    pub const ALL: [Privilege; 4] = [
        Privilege::Read,
        Privilege::Write,
        Privilege::Ddl,
        Privilege::Admin,
    ];

    /// Returns the name of the privilege in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Privilege::Read => "read",
            Privilege::Write => "write",
            Privilege::Ddl => "ddl",
            Privilege::Admin => "admin",
        }
    }

    fn bit(self) -> u8 {
        1 << (self as u8)
    }
}

/// A set of privileges. Its text form is a list such as `read,write`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(value_type = String)]
pub struct PrivilegeSet(u8);

impl PrivilegeSet {
    /// Builds a set from a list.
    pub fn of(list: &[Privilege]) -> Self {
        Self(list.iter().fold(0, |bits, r| bits | r.bit()))
    }

    /// Returns true if the set contains the privilege, or `admin`, which implies it.
    pub fn allow(self, privilege: Privilege) -> bool {
        self.0 & (privilege.bit() | Privilege::Admin.bit()) != 0
    }

    /// Returns the union of both sets.
    pub fn with(self, other: PrivilegeSet) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the privileges that are not in `other`.
    pub fn without(self, other: PrivilegeSet) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns the intersection with a single privilege.
    pub fn only(self, privilege: Privilege) -> Self {
        Self(self.0 & privilege.bit())
    }

    /// Returns the set with implied privileges made explicit: `admin` implies all others.
    pub fn expanded(self) -> Self {
        if self.allow(Privilege::Admin) {
            Self::of(&Privilege::ALL)
        } else {
            self
        }
    }

    /// Returns true if the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl std::fmt::Display for PrivilegeSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = Privilege::ALL.iter().filter(|r| self.0 & r.bit() != 0);
        let names: Vec<_> = names.map(|r| r.name()).collect();
        f.write_str(&names.join(","))
    }
}

/// A word in a privilege list that names no [`Privilege`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a privilege; use read, write, ddl or admin")]
pub struct UnknownPrivilege(String);

impl std::str::FromStr for PrivilegeSet {
    type Err = UnknownPrivilege;
    fn from_str(text: &str) -> Result<Self, UnknownPrivilege> {
        let mut out = PrivilegeSet::default();
        for word in text.split(',').map(str::trim) {
            let privilege = Privilege::ALL.iter().find(|r| r.name() == word);
            let privilege = privilege.ok_or_else(|| UnknownPrivilege(word.to_string()))?;
            out.0 |= privilege.bit();
        }
        Ok(out)
    }
}

impl TryFrom<String> for PrivilegeSet {
    type Error = UnknownPrivilege;
    fn try_from(text: String) -> Result<Self, UnknownPrivilege> {
        text.parse()
    }
}

impl From<PrivilegeSet> for String {
    fn from(privileges: PrivilegeSet) -> String {
        privileges.to_string()
    }
}

/// A cluster user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Password verifiers.
    pub password: Verifiers,
    /// Privileges by database. Those under `*` apply to all databases.
    #[serde(default)]
    pub grants: BTreeMap<String, PrivilegeSet>,
    /// Where the user's reads run, unless a session or statement chooses otherwise.
    #[serde(default, skip_serializing_if = "ReadPreference::is_primary")]
    pub reads: ReadPreference,
}

impl User {
    /// Builds a user without privileges.
    pub fn new(password: Verifiers) -> Self {
        Self {
            password,
            grants: BTreeMap::new(),
            reads: ReadPreference::default(),
        }
    }

    /// Grants privileges on a database.
    pub fn grant(&mut self, database: &str, privileges: PrivilegeSet) {
        let own = self.grants.entry(database.to_string()).or_default();
        own.0 |= privileges.0;
    }

    /// Revokes privileges on a database. Fails if none of them is granted on it; privileges granted on `*`
    /// cannot be revoked for a single database.
    pub fn revoke(&mut self, database: &str, privileges: PrivilegeSet) -> Result<(), Rejected> {
        let own = self
            .grants
            .get_mut(database)
            .filter(|own| own.0 & privileges.0 != 0);
        let Some(own) = own else {
            return Err(Rejected::Missing(format!(
                "a grant of {privileges} on {database}"
            )));
        };
        own.0 &= !privileges.0;
        if own.is_empty() {
            self.grants.remove(database);
        }
        Ok(())
    }

    /// Returns true if the user has the privilege on a database.
    pub fn has_privilege(&self, privilege: Privilege, database: &str) -> bool {
        let on = |name: &str| self.grants.get(name).is_some_and(|r| r.allow(privilege));
        on(database) || on(EVERYWHERE)
    }

    /// Returns true if the user has any privilege on a database.
    pub fn has_any_privilege(&self, database: &str) -> bool {
        Privilege::ALL
            .iter()
            .any(|r| self.has_privilege(*r, database))
    }

    /// Returns true for a superuser, who has `admin` on all databases.
    pub fn is_admin(&self) -> bool {
        let all = self.grants.get(EVERYWHERE);
        all.is_some_and(|r| r.allow(Privilege::Admin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> User {
        User::new(Verifiers(vec![format!("*{}", "0".repeat(40))]))
    }

    #[test]
    fn privileges_accumulate_and_are_revoked() {
        let mut u = user();
        assert!(!u.has_any_privilege("shop"));
        u.grant("shop", PrivilegeSet::of(&[Privilege::Read]));
        u.grant("shop", "write,ddl".parse().unwrap());
        assert!(
            u.has_privilege(Privilege::Ddl, "shop") && !u.has_privilege(Privilege::Admin, "shop")
        );
        assert!(!u.has_any_privilege("other"));
        u.revoke("shop", "read,ddl".parse().unwrap()).unwrap();
        assert_eq!(u.grants["shop"].to_string(), "write");
        assert!(
            u.revoke("shop", PrivilegeSet::of(&[Privilege::Read]))
                .is_err()
        );
        u.revoke("shop", PrivilegeSet::of(&[Privilege::Write]))
            .unwrap();
        assert!(u.grants.is_empty());
    }

    #[test]
    fn admin_implies_all_privileges_where_it_is_granted() {
        let mut u = user();
        u.grant("shop", PrivilegeSet::of(&[Privilege::Admin]));
        assert!(u.has_privilege(Privilege::Write, "shop") && !u.is_admin());
        u.grant(EVERYWHERE, PrivilegeSet::of(&[Privilege::Admin]));
        assert!(u.is_admin() && u.has_privilege(Privilege::Ddl, "other"));
    }

    #[test]
    fn malformed_verifiers_and_privileges_are_refused() {
        assert!(user().password.check().is_ok());
        for bad in [vec![], vec!["secret"], vec!["*12"], vec!["$6$x"]] {
            let list = bad.into_iter().map(String::from).collect();
            assert!(Verifiers(list).check().is_err());
        }
        assert!("read, write".parse::<PrivilegeSet>().is_ok());
        assert!("drop".parse::<PrivilegeSet>().is_err() && "".parse::<PrivilegeSet>().is_err());
        let shown = format!("{:?}", user());
        assert!(!shown.contains("000"), "{shown}");
    }
}
