//! SHOW GRANTS, built from the users in the catalog.

use crate::session::{ExecError, Session};
use catalog::{Catalog, Privilege, PrivilegeSet};
use errors::PrivilegeError;
use sql::ident::quote_name;
use wire::resultset::ResultSet;

/// Lists the grants of the current user, or of the user `of`, which requires a superuser.
pub(crate) fn rows(
    s: &Session,
    catalog: &Catalog,
    of: Option<&str>,
) -> Result<ResultSet, ExecError> {
    let own = s.client.user.name.as_str();
    let name = of.unwrap_or(own);
    let current_user = s.client.catalog_user(catalog)?;
    if name != own && current_user.is_some_and(|u| !u.is_admin()) {
        let (user, other) = (own.to_string(), name.to_string());
        return Err(PrivilegeError::ShowGrantsDenied { user, other }.into());
    }
    let title = format!("Grants for {name}@%");
    let mut set = ResultSet::with_text_columns(&[title.as_str()]);
    let account = format!("{}@`%`", quote_name(name));
    let is_config_user = name == own && !s.client.user.is_catalog_user();
    if is_config_user || s.worker.shared.users.is_config_user(name) {
        set.row([format!("GRANT ALL PRIVILEGES ON *.* TO {account}")]);
        return Ok(set);
    }
    let Some(user) = catalog.users.get(name) else {
        let user = name.to_string();
        return Err(PrivilegeError::NoSuchGrant { user }.into());
    };
    set.row([format!("GRANT USAGE ON *.* TO {account}")]);
    for (database, granted) in &user.grants {
        let on = match database.as_str() {
            catalog::user::EVERYWHERE => "*".to_string(),
            name => quote_name(name),
        };
        set.row([format!(
            "GRANT {} ON {on}.* TO {account}",
            privileges(*granted)
        )]);
    }
    Ok(set)
}

/// Translates a privilege set to the server's privilege names, which tools parse.
fn privileges(granted: PrivilegeSet) -> String {
    if granted.allow(Privilege::Admin) {
        return "ALL PRIVILEGES".to_string();
    }
    let names = [
        (Privilege::Read, "SELECT, SHOW VIEW"),
        (
            Privilege::Write,
            "INSERT, UPDATE, DELETE, EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES",
        ),
        (
            Privilege::Ddl,
            "CREATE, ALTER, DROP, INDEX, REFERENCES, CREATE VIEW, TRIGGER, EVENT, CREATE ROUTINE, \
             ALTER ROUTINE",
        ),
    ];
    let allowed = names.iter().filter(|(r, _)| granted.allow(*r));
    allowed.map(|(_, n)| *n).collect::<Vec<_>>().join(", ")
}
