//! Privilege checks for a session's user.

use crate::session::ExecError;
use crate::session::client_state::ClientState;
use catalog::user::VIRTUAL_DATABASE;
use catalog::{Catalog, Privilege};
use errors::{ClientError, LoginError, PrivilegeError};
use peers::SessionScope;
use router::{RequiredPrivilege, RequiredPrivileges};

impl ClientState {
    /// Returns the session's user from the catalog, or `None` for a user from the configuration file, who is
    /// a superuser. Fails if the user was dropped.
    pub(crate) fn catalog_user(
        &self,
        catalog: &Catalog,
    ) -> Result<Option<catalog::User>, ExecError> {
        if !self.user.is_catalog_user() {
            return Ok(None);
        }
        match catalog.users.get(&self.user.name) {
            Some(user) => Ok(Some(user.clone())),
            None => Err(self.dropped()),
        }
    }

    fn dropped(&self) -> ExecError {
        let user = self.user.name.clone();
        LoginError::UserDropped { user }.into()
    }

    /// Fails if the user lacks one of the required privileges.
    pub(crate) fn authorize(
        &self,
        catalog: &Catalog,
        needed: &RequiredPrivileges,
    ) -> Result<(), ExecError> {
        if !self.user.is_catalog_user() {
            return Ok(());
        }
        let name = &self.user.name;
        let user = catalog.users.get(name).ok_or_else(|| self.dropped())?;
        let Some(missing) = needed.missing(user) else {
            return Ok(());
        };
        Err(match missing {
            RequiredPrivilege::Enter(database)
            | RequiredPrivilege::In(Privilege::Admin, database) => {
                database_access_denied(name, database).into()
            }
            RequiredPrivilege::In(privilege, database) => {
                let (user, database) = (name.clone(), database.to_string());
                let privilege = privilege.name();
                PrivilegeError::CommandDenied {
                    privilege,
                    user,
                    database,
                }
                .into()
            }
            RequiredPrivilege::Server(what) => {
                let what = what.to_string();
                PrivilegeError::NotAdmin { what }.into()
            }
        })
    }

    /// Returns true if the user may read the database.
    pub(crate) fn may_read(&self, catalog: &Catalog, database: &str) -> bool {
        let may = |user: &catalog::User| user.has_privilege(Privilege::Read, database);
        !self.user.is_catalog_user() || catalog.users.get(&self.user.name).is_some_and(may)
    }

    /// Fails if the user has no privilege on the database.
    pub(crate) fn authorize_database(
        &self,
        catalog: &Catalog,
        database: &str,
    ) -> Result<(), ExecError> {
        match self.catalog_user(catalog)? {
            Some(user) if !may_use(catalog, &user, database) => {
                Err(database_access_denied(&self.user.name, database).into())
            }
            _ => Ok(()),
        }
    }

    /// Returns whose sessions the user may list and kill, on any proxy.
    pub(crate) fn kill_scope(&self, catalog: &Catalog) -> Result<SessionScope, ExecError> {
        let user = self.catalog_user(catalog)?;
        Ok(if user.is_none_or(|u| u.is_admin()) {
            SessionScope::All
        } else {
            SessionScope::User(self.user.name.clone())
        })
    }

    /// Returns whose sessions and statements the user may view, on any proxy. The read privilege on the
    /// virtual database extends this to all users.
    pub(crate) fn view_scope(&self, catalog: &Catalog) -> Result<SessionScope, ExecError> {
        let user = self.catalog_user(catalog)?;
        let granted = user.as_ref().and_then(|u| u.grants.get(VIRTUAL_DATABASE));
        if granted.is_some_and(|privileges| privileges.allow(Privilege::Read)) {
            Ok(SessionScope::All)
        } else {
            self.kill_scope(catalog)
        }
    }

    /// Returns true if the database is visible to the user.
    pub(crate) fn can_see_database(
        &self,
        catalog: &Catalog,
        database: &str,
    ) -> Result<bool, ExecError> {
        let user = self.catalog_user(catalog)?;
        Ok(user.is_none_or(|u| may_use(catalog, &u, database)))
    }
}

/// Returns true if the user may select the database with USE.
pub(crate) fn may_use(catalog: &Catalog, user: &catalog::User, database: &str) -> bool {
    if router::scope::is_system_schema(database) {
        return user.is_admin() || database.eq_ignore_ascii_case("information_schema");
    }
    // Every user may use the virtual database, and sees their own rows there.
    user.has_any_privilege(database) || router::virtual_tables::is_own(catalog, database)
}

/// Builds the error for a database on which the user has no privilege.
pub(crate) fn database_access_denied(user: &str, database: &str) -> ClientError {
    let (user, database) = (user.to_string(), database.to_string());
    PrivilegeError::DatabaseAccessDenied { user, database }.into()
}
