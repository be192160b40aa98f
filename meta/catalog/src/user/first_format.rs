//! The users of the first catalog format, who had four privilege groups per database. Older proxies propose
//! these commands during an upgrade, and Raft logs contain them, so their effect must not change.

use super::{EVERYWHERE, GrantLevel, Privilege, PrivilegeSet, User, VIRTUAL_DATABASE, check_name};
use crate::{Catalog, Command, Rejected};
use serde::{Deserialize, Serialize};

const GROUPS: [&str; 4] = ["read", "write", "ddl", "admin"];
/// The bits of `read` and `admin`.
const READ: u8 = 1;
const ADMIN: u8 = 8;

/// A set of privilege groups. Its text form is a list such as `read,write`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PrivilegeGroups(u8);

impl PrivilegeGroups {
    fn names(self) -> impl Iterator<Item = &'static str> {
        let named = GROUPS.into_iter().enumerate();
        named
            .filter(move |(n, _)| self.0 & (1 << n) != 0)
            .map(|(_, name)| name)
    }

    /// Returns the equivalent grant on `database`, which may be `*`.
    pub(super) fn grant_on(self, database: &str) -> (GrantLevel, PrivilegeSet) {
        let sets = self.names().filter_map(PrivilegeSet::of_shorthand);
        let all = sets.fold(PrivilegeSet::default(), PrivilegeSet::with);
        match database {
            EVERYWHERE if self.0 & ADMIN != 0 => {
                (GrantLevel::Global, all.with(Privilege::GrantOption.into()))
            }
            EVERYWHERE => (GrantLevel::Global, all),
            name => (
                GrantLevel::Database(name.into()),
                all.only(PrivilegeSet::OF_DATABASES),
            ),
        }
    }
}

impl TryFrom<String> for PrivilegeGroups {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.split(',').try_fold(Self(0), |all, word| {
            let n = GROUPS.iter().position(|group| *group == word.trim());
            Ok(Self(
                all.0 | (1 << n.ok_or_else(|| format!("{word:?} is not a privilege group"))?),
            ))
        })
    }
}

impl From<PrivilegeGroups> for String {
    fn from(groups: PrivilegeGroups) -> String {
        Vec::from_iter(groups.names()).join(",")
    }
}

impl Catalog {
    pub(crate) fn change_first_format_user(&mut self, command: &Command) -> Result<(), Rejected> {
        match command {
            Command::CreateUser { name, password } => {
                check_name(name)?;
                password.check()?;
                if self.users.contains_key(name) {
                    return Err(Rejected::Exists(format!("user {name}")));
                }
                let user = User::new(password.clone());
                self.users_mut().insert(name.clone(), user);
            }
            Command::SetPassword { name, password } => {
                password.check()?;
                self.user_mut(name)?.password = password.clone();
            }
            Command::DropUser { name } => {
                self.user_mut(name)?;
                self.users_mut().remove(name);
            }
            Command::Grant {
                name,
                database,
                privileges,
            } => {
                let granted = self.grantable_groups(database, *privileges)?;
                self.user_mut(name)?
                    .groups
                    .entry(database.clone())
                    .or_default()
                    .0 |= granted;
            }
            Command::Revoke {
                name,
                database,
                privileges,
            } => {
                let groups = &mut self.user_mut(name)?.groups;
                let Some(own) = groups
                    .get_mut(database)
                    .filter(|own| own.0 & privileges.0 != 0)
                else {
                    let text = String::from(*privileges);
                    return Err(Rejected::Missing(format!(
                        "a grant of {text} on {database}"
                    )));
                };
                own.0 &= !privileges.0;
                groups.retain(|_, own| own.0 != 0);
            }
            _ => {}
        }
        Ok(())
    }

    fn grantable_groups(&self, database: &str, groups: PrivilegeGroups) -> Result<u8, Rejected> {
        match database {
            _ if database == EVERYWHERE || self.databases.contains_key(database) => Ok(groups.0),
            VIRTUAL_DATABASE if groups.0 & (READ | ADMIN) != 0 => Ok(READ),
            VIRTUAL_DATABASE => Err(Rejected::Invalid(format!("{database} is read-only"))),
            _ => Err(Rejected::Missing(format!("database {database}"))),
        }
    }

    /// Removes the grants that do not outlive their database: privilege groups, and any on the virtual
    /// database, which must not carry over to a real one of that name.
    pub(crate) fn drop_grants(&mut self, database: &str) {
        let is_virtual = database == VIRTUAL_DATABASE;
        if is_virtual || self.users.values().any(|u| u.groups.contains_key(database)) {
            for user in self.users_mut().values_mut() {
                user.groups.remove(database);
                let others = user
                    .privileges
                    .iter()
                    .filter(|(l, _)| !is_virtual || l.database() != Some(database));
                user.privileges = others.collect();
            }
        }
    }

    pub(crate) fn user_mut(&mut self, name: &str) -> Result<&mut User, Rejected> {
        let missing = || Rejected::Missing(format!("user {name}"));
        self.users_mut().get_mut(name).ok_or_else(missing)
    }
}
