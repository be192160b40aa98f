//! A user's effective privileges in canonical form. Users with equal privileges share their accounts on the
//! shards.

use crate::user::{EVERYWHERE, Privilege, PrivilegeSet, User};
use std::collections::BTreeMap;

/// Effective privileges by database. Users who are allowed the same operations have equal values, regardless
/// of how the privileges were granted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct EffectivePrivileges {
    everywhere: PrivilegeSet,
    databases: BTreeMap<String, PrivilegeSet>,
}

impl EffectivePrivileges {
    /// Returns all privileges on all databases, which users from the configuration file have.
    pub fn everything() -> Self {
        Self {
            everywhere: PrivilegeSet::of(&Privilege::ALL),
            databases: BTreeMap::new(),
        }
    }

    /// Returns the read privilege on one database.
    pub fn reading(database: &str) -> Self {
        Self {
            everywhere: PrivilegeSet::default(),
            databases: BTreeMap::from([(
                database.to_string(),
                PrivilegeSet::of(&[Privilege::Read]),
            )]),
        }
    }

    /// Returns the effective privileges of `user`.
    pub fn of(user: &User) -> Self {
        let on = |name: &str| {
            user.grants
                .get(name)
                .copied()
                .unwrap_or_default()
                .expanded()
        };
        let everywhere = on(EVERYWHERE);
        let named = user.grants.keys().filter(|name| *name != EVERYWHERE);
        let databases = named
            .map(|name| (name.clone(), on(name).without(everywhere)))
            .filter(|(_, privileges)| !privileges.is_empty())
            .collect();
        Self {
            everywhere,
            databases,
        }
    }

    /// Returns the privileges that apply to all databases.
    pub fn everywhere(&self) -> PrivilegeSet {
        self.everywhere
    }

    /// Returns the privileges on one database, including those granted on all.
    pub fn on(&self, database: &str) -> PrivilegeSet {
        let named = self.databases.get(database).copied();
        named.unwrap_or_default().with(self.everywhere)
    }

    /// Returns true if every database with the DDL privilege also has read and write. The DDL account then
    /// gives no access to rows beyond that of the DML account.
    pub fn ddl_implies_row_access(&self) -> bool {
        let named = self.databases.values().map(|r| r.with(self.everywhere));
        let mut all = named.chain([self.everywhere]);
        all.all(|r| {
            !r.allow(Privilege::Ddl) || r.allow(Privilege::Read) && r.allow(Privilege::Write)
        })
    }

    /// Returns true if any database has the DDL privilege.
    pub fn has_ddl_privilege(&self) -> bool {
        let mut all = std::iter::once(&self.everywhere).chain(self.databases.values());
        all.any(|privileges| privileges.allow(Privilege::Ddl))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::user::Verifiers;

    fn set(grants: &[(&str, &str)]) -> EffectivePrivileges {
        let mut user = User::new(Verifiers(Vec::new()));
        for (database, privileges) in grants {
            user.grant(database, privileges.parse().unwrap());
        }
        EffectivePrivileges::of(&user)
    }

    #[test]
    fn equivalent_grants_give_equal_privileges() {
        let read = set(&[("*", "read")]);
        assert_eq!(set(&[("*", "read"), ("shop", "read")]), read);
        assert_ne!(set(&[("*", "read"), ("shop", "write")]), read);
        assert_eq!(
            set(&[("*", "admin"), ("shop", "read")]),
            EffectivePrivileges::everything()
        );
        assert_eq!(
            set(&[("a", "admin")]),
            set(&[("a", "read,write,ddl,admin")])
        );
        assert_eq!(set(&[]), EffectivePrivileges::default());
    }

    #[test]
    fn global_privileges_apply_to_each_database() {
        let s = set(&[("*", "read"), ("shop", "write")]);
        assert!(s.on("shop").allow(Privilege::Read) && s.on("shop").allow(Privilege::Write));
        assert!(!s.on("bank").allow(Privilege::Write) && !s.has_ddl_privilege());
        assert!(set(&[("a", "admin")]).has_ddl_privilege());
    }
}
