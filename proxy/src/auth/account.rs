//! Selects the shard account that runs a session's statements: the account with exactly the user's
//! privileges.
//!
//! The account is selected when the session starts and when the catalog changes, so each statement only
//! compares an epoch.

use crate::session::ExecError;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::{Catalog, EffectivePrivileges};
use router::analyze::scope::is_system_schema;
use shard::account::Definer;
use std::time::Duration;

impl ClientState {
    /// Selects the shard account for the user's privileges in the worker's catalog. Waits for the account to
    /// be created if no user had this privilege set before; a shard that is unreachable meanwhile fails the
    /// statements that need it.
    pub(crate) async fn refresh_account(&mut self, worker: &Worker) {
        let catalog = worker.catalog();
        if self.account_epoch == Some(catalog.epoch) {
            return;
        }
        let accounts = &worker.shared.directory.accounts;
        let account = accounts.account_of(&self.privileges(&catalog));
        if self.class.account != account {
            let patience = Duration::from_millis(worker.shared.pool.wait_ms);
            accounts.wait_created(account, patience).await;
            self.class.account = account;
        }
        self.update_access(&catalog);
        let user = catalog.users.get(&self.user.name);
        let user = user.filter(|_| self.user.is_catalog_user());
        self.reads.of_user = user.map(|u| u.reads).unwrap_or_default();
        self.account_epoch = Some(catalog.epoch);
    }

    /// Checks whether shard connections may still use the current database. The session keeps a database that
    /// was dropped or that its user lost access to, but its shard account could not select it.
    fn update_access(&mut self, catalog: &Catalog) {
        let user = catalog.users.get(&self.user.name);
        let may =
            |name| !self.user.is_catalog_user() || user.is_some_and(|u| u.has_any_privilege(name));
        let name = self.database.name().unwrap_or_default();
        let has_any_privilege =
            is_system_schema(name) || catalog.databases.contains_key(name) && may(name);
        self.database.update_access(has_any_privilege);
    }

    /// Returns the user's effective privileges.
    pub(crate) fn privileges(&self, catalog: &Catalog) -> EffectivePrivileges {
        if !self.user.is_catalog_user() {
            return EffectivePrivileges::everything();
        }
        let user = catalog.users.get(&self.user.name);
        user.map(EffectivePrivileges::of).unwrap_or_default()
    }

    /// Returns the default definer of objects that the user creates.
    pub(crate) fn definer(&self) -> Definer {
        Definer {
            user: self.user.name.clone(),
            from_config: !self.user.is_catalog_user(),
        }
    }

    /// Resolves an explicit DEFINER clause. Only administrators may name another user.
    pub(crate) fn definer_named(&self, worker: &Worker, named: &str) -> Result<Definer, ExecError> {
        if named == self.user.name {
            return Ok(self.definer());
        }
        let catalog = worker.catalog();
        if !self.catalog_user(&catalog)?.is_none_or(|u| u.is_admin()) {
            let what = format!("a DEFINER other than the current user ({named})");
            return Err(errors::PrivilegeError::NotAdmin { what }.into());
        }
        let from_config = worker.shared.users.is_config_user(named);
        let user = named.to_string();
        if from_config || catalog.users.contains_key(named) {
            Ok(Definer { user, from_config })
        } else {
            // Dumps contain definers that are unknown here; the restoring user becomes the definer.
            Ok(self.definer())
        }
    }
}
