//! Account management: CREATE USER, GRANT and related statements. They change the users in the catalog and
//! return once every proxy has the change.

use crate::ddl::{DdlExecutor, send_ok};
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::{ExecError, ExecResult, Session};
use catalog::user::{EVERYWHERE, VIRTUAL_DATABASE};
use catalog::{Catalog, Command, Privilege, PrivilegeSet, Rejected, Verifiers};
use errors::{AdminError, ClientError, LoginError, PrivilegeError};
use meta_client::MetaError;
use sql::account::{AccountStatement, GrantedPrivileges, NamedUser, Secret};
use std::sync::Arc;
use std::time::Duration;

/// Host names that are treated as "any host": accounts are not distinguished by host.
const HOSTS: [&str; 3] = ["%", "", "localhost"];

/// Commits the open transaction, then executes an account management statement.
pub(crate) async fn run(s: &mut Session, statement: &AccountStatement, run: Run<'_>) -> ExecResult {
    if let AccountStatement::Unsupported(what) = statement {
        return Err(AdminError::AccountOption { what }.into());
    }
    control::commit_all(s).await?;
    let mut executor = DdlExecutor::of(s);
    executor.check_may_manage(statement)?;
    executor.change_users(statement).await?;
    let epoch = executor.worker.epoch();
    executor.await_propagation(epoch).await;
    let DdlExecutor { ok, notes, .. } = executor;
    Ok(send_ok(s, ok, notes, run))
}

/// The users for which an operation failed, reported in one error as a server does.
struct FailedUsers {
    operation: &'static str,
    users: Vec<String>,
}

impl FailedUsers {
    fn new(operation: &'static str) -> Self {
        Self {
            operation,
            users: Vec::new(),
        }
    }

    fn add(&mut self, user: &str) {
        self.users.push(format!("'{user}'@'%'"));
    }

    fn into_result(self) -> Result<(), ExecError> {
        if self.users.is_empty() {
            Ok(())
        } else {
            Err(PrivilegeError::UserOperationFailed {
                operation: self.operation,
                users: self.users.join(","),
            }
            .into())
        }
    }
}

impl DdlExecutor<'_> {
    /// Users may change their own password; everything else requires a superuser.
    fn check_may_manage(&self, statement: &AccountStatement) -> Result<(), ExecError> {
        let current_user = self.client.catalog_user(&self.worker.catalog())?;
        let own = |user: &&NamedUser| {
            user.name
                .as_ref()
                .is_none_or(|n| *n == self.client.user.name)
        };
        let own_password = matches!(statement, AccountStatement::Password { .. })
            && statement.users().iter().all(own);
        if own_password || current_user.is_none_or(|u| u.is_admin()) {
            return Ok(());
        }
        let what = "account management".to_string();
        Err(PrivilegeError::NotAdmin { what }.into())
    }

    async fn change_users(&mut self, statement: &AccountStatement) -> Result<(), ExecError> {
        for user in statement.users() {
            self.check_user(user)?;
        }
        match statement {
            AccountStatement::Create {
                users,
                if_not_exists,
            } => self.create_users(users, *if_not_exists).await,
            AccountStatement::Password { users, if_exists } => {
                self.change_passwords(users, *if_exists).await
            }
            AccountStatement::Drop { users, if_exists } => self.drop_users(users, *if_exists).await,
            AccountStatement::Privileges {
                revoke,
                granted,
                database,
                users,
            } => {
                let database = match database {
                    Some(database) => database.clone(),
                    None => {
                        let current = self.client.database.name();
                        current.ok_or_else(ClientError::no_database)?.to_string()
                    }
                };
                self.change_privileges(*revoke, *granted, &database, users)
                    .await
            }
            AccountStatement::RevokeAll(users) => self.revoke_all(users).await,
            AccountStatement::Unsupported(_) => Ok(()),
        }?;
        self.sync_definers().await;
        Ok(())
    }

    /// Waits for the definer accounts to be updated, so that revoked privileges also stop applying to the
    /// users' views and stored programs.
    async fn sync_definers(&mut self) {
        let (shared, epoch) = (&self.worker.shared, self.worker.catalog().epoch);
        let timeout = Duration::from_millis(shared.pool.wait_ms);
        if !shared
            .directory
            .accounts
            .wait_definers_synced(epoch, timeout)
            .await
        {
            let text = "views and routines defined by these users may briefly keep their previous privileges";
            self.notes.warn("1105", text.to_string());
        }
    }

    /// Refuses accounts with a specific host, and users that are defined in a configuration file.
    fn check_user(&mut self, user: &NamedUser) -> Result<(), ExecError> {
        let name = self.name_of(user);
        if let Some(host) = user.host.as_deref().filter(|h| !HOSTS.contains(h)) {
            let (user, host) = (name, host.to_string());
            return Err(PrivilegeError::UserHost { user, host }.into());
        }
        if self.worker.shared.users.is_config_user(&name) {
            return Err(PrivilegeError::ConfigFileUser { user: name }.into());
        }
        if user.host.as_deref() == Some("localhost") {
            self.notes
                .note(&PrivilegeError::AnyHost { user: name }.into());
        }
        Ok(())
    }

    fn name_of(&self, user: &NamedUser) -> String {
        let own = &self.client.user.name;
        user.name.as_ref().unwrap_or(own).clone()
    }

    async fn create_users(
        &mut self,
        users: &[(NamedUser, Secret)],
        if_not_exists: bool,
    ) -> Result<(), ExecError> {
        let mut failed = FailedUsers::new("CREATE USER");
        for (user, secret) in users {
            let name = self.name_of(user);
            let password = verifiers(secret).await?;
            let create = Command::CreateUser {
                name: name.clone(),
                password,
            };
            if let Err(e) = self.try_propose(create).await? {
                match (&e, if_not_exists) {
                    (Rejected::Exists(_), true) => {
                        self.notes
                            .note(&PrivilegeError::UserExists { user: name }.into());
                    }
                    (Rejected::Exists(_), false) => failed.add(&name),
                    _ => return Err(MetaError::Rejected(e).into()),
                }
            }
        }
        failed.into_result()
    }

    async fn change_passwords(
        &mut self,
        users: &[(NamedUser, Secret)],
        if_exists: bool,
    ) -> Result<(), ExecError> {
        let mut failed = FailedUsers::new("ALTER USER");
        for (user, secret) in users {
            let name = self.name_of(user);
            let password = verifiers(secret).await?;
            let set = Command::SetPassword {
                name: name.clone(),
                password,
            };
            self.propose_for_user(set, &name, if_exists, &mut failed)
                .await?;
        }
        failed.into_result()
    }

    async fn drop_users(&mut self, users: &[NamedUser], if_exists: bool) -> Result<(), ExecError> {
        let mut failed = FailedUsers::new("DROP USER");
        for user in users {
            let name = self.name_of(user);
            let dropped = Command::DropUser { name: name.clone() };
            self.propose_for_user(dropped, &name, if_exists, &mut failed)
                .await?;
        }
        failed.into_result()
    }

    async fn change_privileges(
        &mut self,
        revoke: bool,
        granted: GrantedPrivileges,
        database: &str,
        users: &[NamedUser],
    ) -> Result<(), ExecError> {
        let privilege_set = privileges_of(granted);
        for user in users {
            let name = self.name_of(user);
            let catalog = self.worker.catalog();
            let known = catalog.users.get(&name);
            let known = known.ok_or_else(|| PrivilegeError::NoSuchUser { user: name.clone() })?;
            let held = known.grants.get(database).copied().unwrap_or_default();
            let exists = [EVERYWHERE, VIRTUAL_DATABASE].contains(&database)
                || catalog.databases.contains_key(database);
            if !exists && !revoke {
                return Err(ClientError::unknown_database(database).into());
            }
            let (name, database) = (name, database.to_string());
            let command = match revoke {
                // USAGE means no privileges.
                _ if privilege_set.is_empty() => continue,
                false => Command::Grant {
                    name,
                    database,
                    privileges: privilege_set,
                },
                true if held.is_empty() => {
                    return Err(PrivilegeError::NoSuchGrant { user: name }.into());
                }
                true => Command::Revoke {
                    name,
                    database,
                    privileges: privilege_set,
                },
            };
            if let Err(e) = self.try_propose(command).await? {
                return Err(MetaError::Rejected(e).into());
            }
        }
        Ok(())
    }

    async fn revoke_all(&mut self, users: &[NamedUser]) -> Result<(), ExecError> {
        for user in users {
            let name = self.name_of(user);
            let catalog: Arc<Catalog> = self.worker.catalog();
            let known = catalog.users.get(&name);
            let known = known.ok_or_else(|| PrivilegeError::NoSuchUser { user: name.clone() })?;
            for (database, privilege_set) in known.grants.clone() {
                let revoke = Command::Revoke {
                    name: name.clone(),
                    database,
                    privileges: privilege_set,
                };
                if let Err(e) = self.try_propose(revoke).await? {
                    return Err(MetaError::Rejected(e).into());
                }
            }
        }
        Ok(())
    }

    /// Proposes a catalog change. A rejection by the catalog is returned as the inner error.
    async fn try_propose(&mut self, command: Command) -> Result<Result<(), Rejected>, ExecError> {
        let user = &self.client.user.name;
        let meta = &self.worker.shared.meta;
        match meta.propose_as(user, command, None).await {
            Ok(catalog) => {
                self.worker.set_catalog(catalog);
                Ok(Ok(()))
            }
            Err(MetaError::Rejected(e)) => Ok(Err(e)),
            Err(e) => Err(e.into()),
        }
    }

    /// Proposes a change to a user who may not exist: that is a note with IF EXISTS, else added to `failed`.
    async fn propose_for_user(
        &mut self,
        command: Command,
        name: &str,
        if_exists: bool,
        failed: &mut FailedUsers,
    ) -> Result<(), ExecError> {
        let user = || name.to_string();
        match self.try_propose(command).await? {
            Ok(()) => {}
            Err(Rejected::Missing(_)) if if_exists => {
                self.notes
                    .note(&PrivilegeError::UserMissing { user: user() }.into());
            }
            Err(Rejected::Missing(_)) => failed.add(name),
            Err(e) => return Err(MetaError::Rejected(e).into()),
        }
        Ok(())
    }
}

/// Computes the password verifiers that the catalog stores. Hashing takes milliseconds of CPU, so it runs off
/// the worker thread.
async fn verifiers(secret: &Secret) -> Result<Verifiers, ExecError> {
    let password = match secret {
        Secret::Hash(hash) => return Ok(Verifiers(vec![hash.clone()])),
        Secret::Password(password) => password.clone(),
    };
    let hashed = tokio::task::spawn_blocking(move || wire::password::verifiers(&password)).await;
    match hashed {
        Ok(Ok(verifiers)) => Ok(Verifiers(verifiers.to_vec())),
        _ => Err(LoginError::NoRandomNumbers.into()),
    }
}

/// Converts the privileges of a GRANT or REVOKE statement to the catalog's representation.
fn privileges_of(granted: GrantedPrivileges) -> PrivilegeSet {
    match granted {
        GrantedPrivileges::All => PrivilegeSet::of(&Privilege::ALL),
        GrantedPrivileges::Some { read, write, ddl } => {
            let all = [
                (read, Privilege::Read),
                (write, Privilege::Write),
                (ddl, Privilege::Ddl),
            ];
            let has: Vec<Privilege> = all
                .iter()
                .filter(|(has, _)| *has)
                .map(|(_, r)| *r)
                .collect();
            PrivilegeSet::of(&has)
        }
    }
}
