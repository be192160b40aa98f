//! SHOW GRANTS, built from the users in the catalog.

use crate::session::{ExecError, Session};
use catalog::{Catalog, Privilege};
use errors::PrivilegeError;
use router::accounts::{account_name, chosen_roles, show_grants};
use sql::account::{NamedUser, RoleChoice};
use wire::resultset::ResultSet;

/// Lists the grants of the account `of`, with the privileges of the roles `using`.
pub(crate) fn rows(
    s: &Session,
    catalog: &Catalog,
    of: &NamedUser,
    using: &[NamedUser],
) -> Result<ResultSet, ExecError> {
    let (own, mariadb) = (s.client.user.account(), s.worker.flavor.get().mariadb);
    let (account, grants) = (account_name(of, &own), s.client.privileges(catalog)?);
    let key = account.key();
    let own_roles = catalog
        .user(&own)
        .filter(|_| s.client.user.is_catalog_user())
        .map(|user| user.roles.keys());
    let is_own = account == own
        || catalog
            .with_nested_roles(own_roles.into_iter().flatten())
            .contains(&key);
    if !is_own
        && !grants.on_database("mysql").has(Privilege::Select)
        && !grants.global().has(Privilege::CreateUser)
    {
        let (account, other) = (own.to_string(), account.to_string());
        return Err(PrivilegeError::ShowGrantsDenied { account, other }.into());
    }
    let user = catalog.user(&account);
    let rows = match user {
        _ if s.worker.shared.users.is_config_user(&key) => {
            show_grants::of_superuser(&account, mariadb)
        }
        Some(user) => {
            let mut active = chosen_roles(
                (&account, Some(user)),
                &RoleChoice::Listed(using.to_vec()),
                mariadb,
            )?;
            if of.name.is_none() && using.is_empty() {
                active.clone_from(s.client.access.roles());
            }
            show_grants::of_user(catalog, (&key, user), &active, mariadb)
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
    Ok(set)
}
