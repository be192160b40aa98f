//! GRANT and REVOKE of privileges and roles.

use super::AccountPlanner;
use crate::analyze::privileges::{denied, is_internal};
use crate::analyze::scope::is_system_schema;
use catalog::routine::{RoutineId, RoutineKind};
use catalog::user::AccountAction;
use catalog::{GrantLevel, Grants, Privilege, PrivilegeSet, TableName};
use errors::{AdminError, ClientError, PrivilegeError};
use sql::ObjectName;
use sql::account::{AccountOption, GrantTarget, NamedUser, PrivilegeChange};

/// Maximum length of a database pattern, in characters, as on a server.
const PATTERN_CHARS_MAX: usize = 64;

impl AccountPlanner<'_> {
    pub(super) fn privileges(&mut self, change: &PrivilegeChange) -> Result<(), ClientError> {
        let level = self.level(&change.target)?;
        if let Some(database) = level.database().filter(|database| is_internal(database)) {
            return Err(ClientError::unknown_database(database));
        }
        // Columns come first, because a REVOKE on their table would remove their grants.
        let mut sets = Vec::from_iter(column_grants(change, &level)?.iter());
        let set = privilege_set(change, &level)?;
        if sets.is_empty() || !set.is_empty() {
            sets.push((level, set));
        }
        for (level, set) in &sets {
            self.check_grantor(level, *set)?;
            if !change.revoke && !set.has(Privilege::Create) && !self.session.allows_missing_objects
            {
                self.check_object(level)?;
            }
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
            for (level, set) in &sets {
                self.apply(&account, action(level.clone(), *set))?;
            }
            self.configure(&account, secret.as_ref(), list)?;
        }
        Ok(())
    }

    fn check_grantor(&self, level: &GrantLevel, set: PrivilegeSet) -> Result<(), ClientError> {
        let needed = set.with(Privilege::GrantOption.into());
        let Some(missing) = needed
            .without(self.session.privileges.on(level))
            .iter()
            .last()
        else {
            return Ok(());
        };
        let account = self.session.user.to_string();
        Err(match level {
            GrantLevel::Global => PrivilegeError::GlobalGrantDenied { account }.into(),
            _ => denied(self.session.user, missing, level),
        })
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
            GrantTarget::Database(None) => database(&None).map(GrantLevel::Database),
            GrantTarget::Database(Some(name)) => match GrantLevel::of_databases(name) {
                GrantLevel::Pattern(_) if name.chars().count() > PATTERN_CHARS_MAX => {
                    let what = format!("patterns of more than {PATTERN_CHARS_MAX} characters");
                    Err(AdminError::AccountOption { what }.into())
                }
                level => Ok(level),
            },
            GrantTarget::Table(t) => {
                database(&t.database).map(|d| GrantLevel::Table(TableName::new(&d, &t.name)))
            }
            GrantTarget::Procedure(name) => routine(RoutineKind::Procedure, name),
            GrantTarget::Function(name) => routine(RoutineKind::Function, name),
        }
    }

    fn check_object(&self, level: &GrantLevel) -> Result<(), ClientError> {
        let (GrantLevel::Table(name) | GrantLevel::Column(name, _)) = level else {
            return Ok(());
        };
        match (self.plan.catalog.tables.get(name), level) {
            (None, GrantLevel::Table(_)) if is_system_schema(&name.database) => Ok(()),
            (None, _) if is_system_schema(&name.database) => {
                let what = "column privileges in system schemas".to_string();
                Err(AdminError::AccountOption { what }.into())
            }
            (None, _) => Err(ClientError::no_such_table(&name.database, &name.table)),
            // The catalog does not have the columns of every view.
            (Some(table), GrantLevel::Column(_, column))
                if !table.definition.columns.is_empty()
                    && table.definition.column(column).is_none() =>
            {
                let column = column.clone();
                let table = name.table.clone();
                Err(PrivilegeError::GrantOnMissingColumn { column, table }.into())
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

/// Returns the privileges that a statement on `level` lists with columns.
fn column_grants(change: &PrivilegeChange, level: &GrantLevel) -> Result<Grants, ClientError> {
    let mut grants = Grants::default();
    for privilege in &change.privileges {
        let set = PrivilegeSet::named(&privilege.name)
            .filter(|set| set.has_any(PrivilegeSet::OF_COLUMNS));
        for column in &privilege.columns {
            match (level, set) {
                (GrantLevel::Table(table), Some(set)) => {
                    grants.extend([(GrantLevel::Column(table.clone(), column.clone()), set)])
                }
                _ => return Err(PrivilegeError::IllegalGrant.into()),
            }
        }
    }
    Ok(grants)
}

/// Returns the privileges that a statement lists without columns.
fn privilege_set(
    change: &PrivilegeChange,
    level: &GrantLevel,
) -> Result<PrivilegeSet, ClientError> {
    let mut set = PrivilegeSet::default();
    for privilege in change.privileges.iter().filter(|p| p.columns.is_empty()) {
        let name = &privilege.name;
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
        GrantLevel::Database(_) | GrantLevel::Pattern(_) => {
            Err(PrivilegeError::GlobalPrivilegeOnDatabase.into())
        }
        _ => Err(PrivilegeError::IllegalGrant.into()),
    }
}
