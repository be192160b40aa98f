//! Changes to users, roles and their privileges.

use super::{
    GrantLevel, Grants, LoginOption, Privilege, PrivilegeSet, User, UserName, VIRTUAL_DATABASE,
    Verifiers, check_name,
};
use crate::{Catalog, Rejected};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum length of a host part, in bytes.
const HOST_BYTES_MAX: usize = 255;

/// A change to one user or role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountChange {
    /// The user or role.
    pub account: UserName,
    /// What changes.
    pub action: AccountAction,
}

/// What an [`AccountChange`] does. Roles are named by their keys, and times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountAction {
    /// Creates a user without a password, who cannot log in yet.
    CreateUser,
    /// Creates a role.
    CreateRole,
    /// Drops the user or role.
    Drop,
    /// Renames the user.
    Rename(UserName),
    /// Sets the password at a time.
    SetPassword(Verifiers, u64),
    /// Sets the password at a time, and keeps the current one valid as the old password.
    RotatePassword(Verifiers, u64),
    /// Discards the old password.
    DiscardOldPassword,
    /// Sets a login option at a time.
    SetOption(LoginOption, u64),
    /// Grants privileges.
    Grant(GrantLevel, PrivilegeSet),
    /// Revokes privileges; fails if the level has no grant.
    Revoke(GrantLevel, PrivilegeSet),
    /// Revokes all privileges.
    RevokeAll,
    /// Grants a role, WITH ADMIN OPTION if true.
    GrantRole(String, bool),
    /// Revokes a role.
    RevokeRole(String),
    /// Sets the roles that are active after login.
    SetDefaultRoles(BTreeSet<String>),
}

impl AccountAction {
    /// Returns true if a version with catalog format 6 would not understand or accept the action.
    pub(crate) fn needs_format_7(&self) -> bool {
        match self {
            Self::RotatePassword(..) | Self::DiscardOldPassword => true,
            Self::SetPassword(password, _) => password.mysql_sha2().is_some(),
            Self::Grant(level, _) | Self::Revoke(level, _) => {
                matches!(level, GrantLevel::Pattern(_) | GrantLevel::Column(..))
            }
            _ => false,
        }
    }
}

/// Why an [`AccountChange`] is not possible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccountRefusal {
    /// The account, or its new name, exists.
    Exists,
    /// The account does not exist.
    Missing,
    /// The account has no grant at the level.
    NoGrant,
    /// A privilege does not exist at the level.
    WrongLevel,
    /// The role with this key does not exist.
    NoRole(String),
    /// The account does not have the role with this key.
    RoleNotGranted(String),
    /// A name or a password is malformed, or roles would form a cycle.
    Invalid(String),
}

impl From<Rejected> for AccountRefusal {
    fn from(rejected: Rejected) -> Self {
        AccountRefusal::Invalid(rejected.to_string())
    }
}

impl AccountChange {
    /// Describes the change for the audit log, without secrets.
    pub fn audit_text(&self) -> String {
        let name = self.account.key();
        match &self.action {
            AccountAction::CreateUser => format!("created user {name}"),
            AccountAction::CreateRole => format!("created role {name}"),
            AccountAction::Drop => format!("dropped user {name}"),
            AccountAction::Rename(to) => format!("renamed user {name} to {}", to.key()),
            AccountAction::SetPassword(..) => format!("changed the password of user {name}"),
            AccountAction::RotatePassword(..) => {
                format!("changed the password of user {name}, retaining the old one")
            }
            AccountAction::DiscardOldPassword => {
                format!("discarded the old password of user {name}")
            }
            AccountAction::SetOption(LoginOption::Blocked, _) => {
                format!("blocked user {name} after failed logins")
            }
            AccountAction::SetOption(option, _) => format!("set {option} for user {name}"),
            AccountAction::Grant(level, set) => format!("granted {set} on {level} to {name}"),
            AccountAction::Revoke(level, set) => format!("revoked {set} on {level} from {name}"),
            AccountAction::RevokeAll => format!("revoked all privileges from {name}"),
            AccountAction::GrantRole(role, _) => format!("granted role {role} to {name}"),
            AccountAction::RevokeRole(role) => format!("revoked role {role} from {name}"),
            AccountAction::SetDefaultRoles(roles) if roles.is_empty() => {
                format!("set the default roles of {name} to NONE")
            }
            AccountAction::SetDefaultRoles(roles) => {
                let roles = Vec::from_iter(roles.iter().map(String::as_str)).join(", ");
                format!("set the default roles of {name} to {roles}")
            }
        }
    }

    /// Describes a refusal of this change.
    pub fn rejected(&self, refusal: AccountRefusal) -> Rejected {
        let name = self.account.key();
        match refusal {
            AccountRefusal::Exists => Rejected::Exists(format!("user {name}")),
            AccountRefusal::Missing => Rejected::Missing(format!("user {name}")),
            AccountRefusal::NoGrant => Rejected::Missing(format!("such a grant of user {name}")),
            AccountRefusal::WrongLevel => {
                Rejected::Invalid("a privilege does not exist at this level".into())
            }
            AccountRefusal::NoRole(role) => Rejected::Missing(format!("role {role}")),
            AccountRefusal::RoleNotGranted(role) => {
                Rejected::Missing(format!("role {role} of user {name}"))
            }
            AccountRefusal::Invalid(why) => Rejected::Invalid(why),
        }
    }
}

impl Catalog {
    /// Applies a change in place. After an error, the catalog must be discarded.
    pub fn change_account(&mut self, change: &AccountChange) -> Result<(), AccountRefusal> {
        let account = &change.account;
        let key = change.account.key();
        match &change.action {
            AccountAction::CreateUser | AccountAction::CreateRole => {
                let mut user = User::new(Verifiers(Vec::new()));
                user.is_role = change.action == AccountAction::CreateRole;
                return self.insert_account(account, user);
            }
            AccountAction::GrantRole(role, _) => self.check_role(role, &key)?,
            _ => {}
        }
        self.user(account).ok_or(AccountRefusal::Missing)?;
        let mut user = self
            .users_mut()
            .remove(&key)
            .ok_or(AccountRefusal::Missing)?;
        match &change.action {
            AccountAction::Drop => {
                for other in self.users_mut().values_mut() {
                    other.roles.remove(&key);
                    other.default_roles.remove(&key);
                }
                Ok(())
            }
            AccountAction::Rename(_) if user.is_role => Err(AccountRefusal::Missing),
            AccountAction::Rename(to) => self.insert_account(to, user),
            action => {
                let changed = user.change(action);
                self.users_mut().insert(key, user);
                changed
            }
        }
    }

    pub(crate) fn change_accounts(&mut self, changes: &[AccountChange]) -> Result<(), Rejected> {
        for change in changes {
            self.change_account(change)
                .map_err(|why| change.rejected(why))?;
        }
        Ok(())
    }

    /// Grants outlive their database, but must not carry over between the virtual database and a real one of
    /// that name.
    pub(crate) fn drop_virtual_grants(&mut self, database: &str) {
        if database != VIRTUAL_DATABASE {
            return;
        }
        for user in self.users_mut().values_mut() {
            let others = user
                .privileges
                .iter()
                .filter(|(level, _)| level.database() != Some(database));
            user.privileges = others.collect();
        }
    }

    pub(crate) fn user_mut(&mut self, name: &str) -> Result<&mut User, Rejected> {
        let missing = || Rejected::Missing(format!("user {name}"));
        self.users_mut().get_mut(name).ok_or_else(missing)
    }

    fn insert_account(&mut self, account: &UserName, mut user: User) -> Result<(), AccountRefusal> {
        check_name(&account.name)?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".:/%_-".contains(c);
        if account.host.len() > HOST_BYTES_MAX || !account.host.chars().all(is_plain) {
            return Err(AccountRefusal::Invalid(format!(
                "{account} has a malformed host part"
            )));
        }
        if self.users.contains_key(&account.key()) {
            return Err(AccountRefusal::Exists);
        }
        user.host = Some(account.host.clone()).filter(|host| host != super::ANY_HOST);
        self.users_mut().insert(account.key(), user);
        Ok(())
    }

    fn check_role(&self, role: &String, grantee: &String) -> Result<(), AccountRefusal> {
        if !self.users.get(role).is_some_and(|role| role.is_role) {
            return Err(AccountRefusal::NoRole(role.clone()));
        }
        if self.with_nested_roles([role]).contains(grantee) {
            return Err(AccountRefusal::Invalid(format!(
                "role {role} would be granted to itself"
            )));
        }
        Ok(())
    }
}

impl User {
    fn revoke(&mut self, level: &GrantLevel, set: PrivilegeSet) -> Result<(), AccountRefusal> {
        // As on a server, a REVOKE on a table applies to its columns too.
        let mut levels = vec![level.clone()];
        if let GrantLevel::Table(table) = level {
            let columns = self.privileges.columns_of(table);
            levels.extend(
                columns.map(|(name, _)| GrantLevel::Column(table.clone(), name.to_string())),
            );
        }
        let has_grant = match level {
            GrantLevel::Global => true,
            GrantLevel::Column(..) => self.privileges.at(level).has_any(set),
            _ => levels
                .iter()
                .any(|level| !self.privileges.at(level).is_empty()),
        };
        for level in &levels {
            self.privileges
                .set(level, self.privileges.at(level).without(set));
        }
        has_grant.then_some(()).ok_or(AccountRefusal::NoGrant)
    }

    fn change(&mut self, action: &AccountAction) -> Result<(), AccountRefusal> {
        match action {
            AccountAction::SetPassword(..) | AccountAction::SetOption(..) if self.is_role => {
                return Err(AccountRefusal::Missing);
            }
            AccountAction::SetPassword(password, now_ms) => {
                password.check()?;
                self.password = password.clone();
                self.old_password
                    .take_if(|old| !old.shares_plugin_with(password));
                self.policy.is_expired = false;
                self.policy.password_set_ms = *now_ms;
            }
            AccountAction::RotatePassword(password, now_ms) => {
                if !self.password.shares_plugin_with(password) {
                    let why =
                        "it has no current password for the same authentication plugin to retain";
                    return Err(AccountRefusal::Invalid(why.into()));
                }
                self.old_password = Some(self.password.clone());
                self.change(&AccountAction::SetPassword(password.clone(), *now_ms))?;
            }
            AccountAction::DiscardOldPassword => self.old_password = None,
            AccountAction::SetOption(option, now_ms) => self.policy.set(*option, *now_ms),
            AccountAction::Grant(level, set) | AccountAction::Revoke(level, set) => {
                if !level
                    .all_privileges()
                    .with(Privilege::GrantOption.into())
                    .has_all(*set)
                {
                    return Err(AccountRefusal::WrongLevel);
                }
                match action {
                    AccountAction::Grant(..) => self.privileges.extend([(level.clone(), *set)]),
                    _ => self.revoke(level, *set)?,
                }
            }
            AccountAction::RevokeAll => self.privileges = Grants::default(),
            AccountAction::GrantRole(role, admin) => {
                *self.roles.entry(role.clone()).or_default() |= admin
            }
            AccountAction::RevokeRole(role) => {
                self.default_roles.remove(role);
                self.roles
                    .remove(role)
                    .ok_or_else(|| AccountRefusal::RoleNotGranted(role.clone()))?;
            }
            AccountAction::SetDefaultRoles(roles) => {
                if let Some(role) = roles.iter().find(|role| !self.roles.contains_key(*role)) {
                    return Err(AccountRefusal::RoleNotGranted(role.clone()));
                }
                self.default_roles = roles.clone();
            }
            AccountAction::CreateUser
            | AccountAction::CreateRole
            | AccountAction::Drop
            | AccountAction::Rename(_) => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_text_uses_the_words_of_sql() {
        let text = |action| {
            let account = UserName::new("ann", None);
            AccountChange { account, action }.audit_text()
        };
        for (option, clause) in [
            (LoginOption::Locked(false), "ACCOUNT UNLOCK"),
            (LoginOption::RequiresTls(true), "REQUIRE SSL"),
            (LoginOption::Lifetime(90), "PASSWORD EXPIRE INTERVAL 90 DAY"),
            (
                LoginOption::LockTime(u32::MAX),
                "PASSWORD_LOCK_TIME UNBOUNDED",
            ),
        ] {
            let expected = format!("set {clause} for user ann");
            assert_eq!(text(AccountAction::SetOption(option, 0)), expected);
        }
        for (roles, listed) in [(vec!["a", "b"], "a, b"), (vec![], "NONE")] {
            let roles = roles.into_iter().map(String::from).collect();
            let expected = format!("set the default roles of ann to {listed}");
            assert_eq!(text(AccountAction::SetDefaultRoles(roles)), expected);
        }
    }
}
