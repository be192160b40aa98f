//! GRANT and REVOKE of privileges and roles.

use super::AccountPlanner;
use crate::analyze::privileges::{denied, is_internal};
use crate::analyze::scope::is_system_schema;
use catalog::routine::{RoutineId, RoutineKind};
use catalog::user::AccountAction;
use catalog::{GrantLevel, Privilege, PrivilegeSet, TableName};
use errors::{AdminError, ClientError, PrivilegeError};
use sql::ObjectName;
use sql::account::{AccountOption, GrantTarget, NamedUser, PrivilegeChange};

impl AccountPlanner<'_> {
    pub(super) fn privileges(&mut self, change: &PrivilegeChange) -> Result<(), ClientError> {
        let level = self.level(&change.target)?;
        if let Some(database) = level.database().filter(|database| is_internal(database)) {
            return Err(ClientError::unknown_database(database));
        }
        let set = privilege_set(change, &level)?;
        let needed = set.with(Privilege::GrantOption.into());
        if let Some(missing) = needed
            .without(self.session.privileges.on(&level))
            .iter()
            .last()
        {
            let account = self.session.user.to_string();
            return Err(match level {
                GrantLevel::Global => PrivilegeError::GlobalGrantDenied { account }.into(),
                _ => denied(self.session.user, missing, &level),
            });
        }
        if !change.revoke && !set.has(Privilege::Create) {
            self.check_table(&level)?;
        }
        let list = &change.grantees;
        let has_options = list
            .options
            .iter()
            .any(|option| *option != AccountOption::GrantOption);
        for (user, secret) in &list.users {
            let account = self.name(user);
            if secret.is_some() || has_options {
                self.begin("GRANT", &[])?;
            }
            if secret.is_some() && self.plan.catalog.user(&account).is_none() {
                self.create_user(&account, secret.is_some())?;
            }
            let action = if change.revoke {
                AccountAction::Revoke
            } else {
                AccountAction::Grant
            };
            self.apply(&account, action(level.clone(), set))?;
            self.configure(&account, secret.as_ref(), list)?;
        }
        Ok(())
    }

    fn level(&self, target: &GrantTarget) -> Result<GrantLevel, ClientError> {
        let database = |named: &Option<String>| {
            let name = named.as_deref().or(self.session.database);
            name.map(str::to_string)
                .ok_or_else(ClientError::no_database)
        };
        let routine = |kind, name: &ObjectName| {
            database(&name.database)
                .map(|d| GrantLevel::Routine(RoutineId::new(kind, &d, &name.name)))
        };
        match target {
            GrantTarget::Global => Ok(GrantLevel::Global),
            GrantTarget::Database(name) => database(name).map(GrantLevel::Database),
            GrantTarget::Table(t) => {
                database(&t.database).map(|d| GrantLevel::Table(TableName::new(&d, &t.name)))
            }
            GrantTarget::Procedure(name) => routine(RoutineKind::Procedure, name),
            GrantTarget::Function(name) => routine(RoutineKind::Function, name),
        }
    }

    fn check_table(&self, level: &GrantLevel) -> Result<(), ClientError> {
        match level {
            GrantLevel::Table(t)
                if !self.plan.catalog.tables.contains_key(t) && !is_system_schema(&t.database) =>
            {
                Err(ClientError::no_such_table(&t.database, &t.table))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn roles(
        &mut self,
        roles: &[NamedUser],
        users: &[NamedUser],
        action_for: impl Fn(String) -> AccountAction,
    ) -> Result<(), ClientError> {
        for role in roles {
            let role = self.name(role).key();
            let own = self
                .plan
                .catalog
                .user(self.session.user)
                .and_then(|user| user.roles.get(&role));
            if own != Some(&true) && !self.session.privileges.global().has(Privilege::Super) {
                let what = format!("granting or revoking the role {role} without its ADMIN OPTION");
                let privilege = Privilege::Super.name();
                return Err(PrivilegeError::GlobalPrivilegeDenied { privilege, what }.into());
            }
            let action = action_for(role);
            for user in users {
                self.apply(&self.name(user), action.clone())?;
            }
        }
        Ok(())
    }
}

fn privilege_set(
    change: &PrivilegeChange,
    level: &GrantLevel,
) -> Result<PrivilegeSet, ClientError> {
    let mut set = PrivilegeSet::default();
    for name in &change.privileges {
        let named = if name == "ALL" {
            Some(level.all_privileges())
        } else {
            PrivilegeSet::named(name)
        };
        let what = format!("the privilege {name}");
        set = set.with(named.ok_or(AdminError::AccountOption { what })?);
    }
    if change
        .grantees
        .options
        .contains(&AccountOption::GrantOption)
    {
        set = set.with(Privilege::GrantOption.into());
    }
    match level {
        _ if level
            .all_privileges()
            .with(Privilege::GrantOption.into())
            .has_all(set) =>
        {
            Ok(set)
        }
        GrantLevel::Database(_) => Err(PrivilegeError::GlobalPrivilegeOnDatabase.into()),
        _ => Err(PrivilegeError::IllegalGrant.into()),
    }
}
