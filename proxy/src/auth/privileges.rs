//! Privilege checks for a session's user.

use crate::session::ExecError;
use crate::session::client_state::ClientState;
use crate::users::LoginUser;
use catalog::user::VIRTUAL_DATABASE;
use catalog::{Capability, Catalog, GrantLevel, Grants, Privilege, PrivilegeSet, TableName};
use errors::{ClientError, LoginError, PrivilegeError};
use peers::SessionScope;
use router::RequiredPrivileges;
use std::rc::Rc;

impl ClientState {
    /// Returns the privileges of the user and the active roles. A user from the configuration file has all.
    /// Fails if the user was dropped.
    pub(crate) fn privileges(&self, catalog: &Catalog) -> Result<Rc<Grants>, ExecError> {
        let dropped = || {
            LoginError::UserDropped {
                user: self.user.name.clone(),
            }
            .into()
        };
        self.access
            .privileges(&self.user, catalog)
            .ok_or_else(dropped)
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
        let grants = self.privileges(catalog)?;
        if self.access.must_change_password.get() && !needed.allows_expired_password {
            return Err(PrivilegeError::MustChangePassword.into());
        }
        if grants.has_column_grants() {
            self.require_column_checks(catalog, &needed.column_tables(&grants))?;
        }
        let missing = if self.access.is_checked_by_shards {
            needed.missing(&grants)
        } else {
            needed.possibly_missing(&grants)
        };
        missing.map_or(Ok(()), |need| Err(need.error(&self.user.account()).into()))
    }

    /// Fails unless the shards enforce the user's column privileges on `tables`.
    fn require_column_checks(
        &self,
        catalog: &Catalog,
        tables: &[&TableName],
    ) -> Result<(), ExecError> {
        let lacks_grants = || !catalog.all_have(&catalog.shard_ids(), Capability::Grants);
        for name in tables {
            let shard = catalog
                .tables
                .get(*name)
                .and_then(|table| table.defining_shard(catalog));
            let why = match self.access.unchecked_columns {
                Some(why) => why,
                None if shard.is_none() => "it is not a table of the cluster",
                None if shard
                    .is_some_and(|shard| catalog.external_servers.contains_key(&shard)) =>
                {
                    "it is on an external server; connect to that server until the cutover"
                }
                None if lacks_grants() => "the cluster has PostgreSQL shards; grant a view instead",
                None => continue,
            };
            let table = name.to_string();
            return Err(PrivilegeError::ColumnsUnchecked { table, why }.into());
        }
        Ok(())
    }

    /// Returns a table for which a statement may rely on the user's column privileges.
    pub(crate) fn column_table<'a>(
        &self,
        catalog: &Catalog,
        needed: &'a RequiredPrivileges,
    ) -> Option<&'a TableName> {
        let grants = self
            .privileges(catalog)
            .ok()
            .filter(|grants| grants.has_column_grants())?;
        needed.column_tables(&grants).first().copied()
    }

    /// Fails if the user lacks a privilege that the statement may require, though not certainly.
    pub(crate) fn authorize_possible(
        &self,
        catalog: &Catalog,
        needed: &RequiredPrivileges,
    ) -> Result<(), ExecError> {
        let grants = self.privileges(catalog)?;
        // A certain one is missing here only for temporary tables, which have been authorized.
        let missing = needed
            .possibly_missing(&grants)
            .filter(|_| needed.missing(&grants).is_none());
        missing.map_or(Ok(()), |need| Err(need.error(&self.user.account()).into()))
    }

    /// Returns true if the user has a global privilege.
    pub(crate) fn has_global(&self, catalog: &Catalog, privilege: Privilege) -> bool {
        self.privileges(catalog)
            .is_ok_and(|grants| grants.global().has(privilege))
    }

    /// Fails if the user has no privilege in the database.
    pub(crate) fn authorize_database(
        &self,
        catalog: &Catalog,
        database: &str,
    ) -> Result<(), ExecError> {
        if self.can_see_database(catalog, database)? {
            return Ok(());
        }
        Err(database_access_denied(&self.user, database).into())
    }

    /// Returns whose sessions the user may kill, on any proxy.
    pub(crate) fn kill_scope(&self, catalog: &Catalog) -> Result<SessionScope, ExecError> {
        Ok(self.scope(self.privileges(catalog)?.global().has(Privilege::Super)))
    }

    /// Returns whose sessions and statements the user may view, on any proxy. PROCESS, or SELECT on the
    /// virtual database, extends this to all users.
    pub(crate) fn view_scope(&self, catalog: &Catalog) -> Result<SessionScope, ExecError> {
        let grants = self.privileges(catalog)?;
        let database = GrantLevel::Database(VIRTUAL_DATABASE.into());
        Ok(self.scope(
            grants.global().has(Privilege::Process) || grants.at(&database).has(Privilege::Select),
        ))
    }

    fn scope(&self, is_all: bool) -> SessionScope {
        if is_all {
            SessionScope::All
        } else {
            SessionScope::User(self.user.name.clone())
        }
    }

    /// Returns true if the database is visible to the user.
    pub(crate) fn can_see_database(
        &self,
        catalog: &Catalog,
        database: &str,
    ) -> Result<bool, ExecError> {
        Ok(may_use(catalog, &*self.privileges(catalog)?, database))
    }

    /// Returns true if the table is visible to the user.
    pub(crate) fn can_see_table(
        &self,
        catalog: &Catalog,
        table: &TableName,
    ) -> Result<bool, ExecError> {
        Ok(self
            .privileges(catalog)?
            .within_table(table)
            .has_any(PrivilegeSet::OF_TABLES))
    }
}

/// Returns true if `grants` allow selecting the database with USE.
pub(crate) fn may_use(catalog: &Catalog, grants: &Grants, database: &str) -> bool {
    // Every user may use the virtual database, and sees their own rows there.
    grants.may_use(database)
        || database.eq_ignore_ascii_case("information_schema")
        || router::analyze::system_tables::virtual_tables::is_own(catalog, database)
}

/// Builds the error for a database in which the user has no privilege.
pub(crate) fn database_access_denied(user: &LoginUser, database: &str) -> ClientError {
    let account = user.account().to_string();
    let database = database.to_string();
    PrivilegeError::DatabaseAccessDenied { account, database }.into()
}
