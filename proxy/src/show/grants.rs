//! SHOW GRANTS and SHOW CREATE USER, built from the users in the catalog.

use super::send_result;
use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, ExecResult, Session};
use catalog::user::LoginPolicy;
use catalog::{Catalog, Privilege, UserName};
use errors::PrivilegeError;
use router::plan::accounts::{account_name, chosen_roles, show_grants};
use sql::account::{NamedUser, RoleChoice};
use wire::resultset::ResultSet;

/// Returns the account that a statement names, if the session may see it.
fn visible_account(
    client: &ClientState,
    catalog: &Catalog,
    of: &NamedUser,
) -> Result<UserName, ExecError> {
    let own = client.user.account();
    let account = account_name(of, &own);
    let grants = client.privileges(catalog)?;
    let key = account.key();
    let own_roles = catalog
        .user(&own)
        .filter(|_| client.user.is_catalog_user())
        .map(|user| user.roles.keys());
    let is_own = account == own
        || catalog
            .with_nested_roles(own_roles.into_iter().flatten())
            .contains(&key);
    if !is_own
        && !grants.on_database("mysql").has(Privilege::Select)
        && !grants.global().has(Privilege::CreateUser)
    {
        let other = account.to_string();
        let account = own.to_string();
        return Err(PrivilegeError::ShowGrantsDenied { account, other }.into());
    }
    Ok(account)
}

/// Sends the statement that creates the account `of`. Only a superuser sees the hash of its password.
pub(crate) fn create_user(session: &mut Session, of: &NamedUser, run: Run<'_>) -> ExecResult {
    let account = visible_account(&session.client, run.catalog, of)?;
    let sees_hash = session.client.privileges(run.catalog)?.is_superuser();
    let mariadb = session.worker.flavor.get().mariadb;
    let statement = match run.catalog.user(&account).filter(|user| !user.is_role) {
        _ if session.worker.shared.users.is_config_user(&account.key()) => {
            show_grants::create_user(&account, &LoginPolicy::default())
        }
        Some(user) if sees_hash => show_grants::create_user_with_password(&account, user, mariadb),
        Some(user) => show_grants::create_user(&account, &user.policy),
        None => {
            return Err(PrivilegeError::UserOperationFailed {
                operation: "SHOW CREATE USER",
                account: account.to_string(),
                why: "the user does not exist".into(),
            }
            .into());
        }
    };
    let title = format!("CREATE USER for {}@{}", account.name, account.host);
    let mut set = ResultSet::with_text_columns(&[title.as_str()]);
    set.row([statement]);
    Ok(send_result(session, &set, run))
}

/// Sends the grants of the account `of`, with the privileges of the roles `using`.
pub(crate) fn run(
    session: &mut Session,
    of: &NamedUser,
    using: &[NamedUser],
    run: Run<'_>,
) -> ExecResult {
    let catalog = run.catalog;
    let mariadb = session.worker.flavor.get().mariadb;
    let account = visible_account(&session.client, catalog, of)?;
    let key = account.key();
    let user = catalog.user(&account);
    let rows = match user {
        _ if session.worker.shared.users.is_config_user(&key) => {
            show_grants::of_superuser(&account, mariadb)
        }
        Some(user) => {
            let mut active = chosen_roles(
                &account,
                Some(user),
                &RoleChoice::Listed(using.to_vec()),
                mariadb,
            )?;
            if of.name.is_none() && using.is_empty() {
                active.clone_from(session.client.access.roles());
            }
            show_grants::of_user(catalog, &key, user, &active, mariadb)
        }
        None => {
            return Err(PrivilegeError::NoSuchGrant {
                account: account.to_string(),
            }
            .into());
        }
    };
    let title = match user {
        Some(user) if user.is_role && mariadb => format!("Grants for {key}"),
        _ => format!("Grants for {}@{}", account.name, account.host),
    };
    let mut set = ResultSet::with_text_columns(&[title.as_str()]);
    rows.into_iter().for_each(|row| set.row([row]));
    Ok(send_result(session, &set, run))
}
