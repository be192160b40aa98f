//! Queries on `mysql.user` and the other grant tables, served from the catalog and the configuration file.

use super::privilege_tables;
use super::table_substitution::{Substitution, substitute_tables};
use super::text_row::{Row, row};
use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::user::LoginPolicy;
use catalog::{Catalog, GrantLevel, Grants, Privilege, PrivilegeSet, TableName, User, UserName};
use router::analyze::system_tables::account_tables::{AccountTable, Accounts};
use router::plan::utility::listing;
use sql::literal::quote_string_in;

/// Returns the query with the account tables replaced by derived tables that list the users.
pub(crate) fn rewrite_query(
    worker: &Worker,
    client: &ClientState,
    names: &[AccountTable],
    run: Run<'_>,
) -> Vec<u8> {
    let substitution = |name: &AccountTable| Substitution {
        tokens: name.tokens.clone(),
        name: name.table.name(),
        role: name.role,
        rows: rows_query(worker, client, run.catalog, name.table),
    };
    substitute_tables(names.iter().map(substitution).collect(), run)
}

/// Returns the rows of a table of `information_schema`, which shows other accounts only to a user who may
/// read the grant tables.
fn privilege_rows(
    worker: &Worker,
    client: &ClientState,
    catalog: &Catalog,
    table: Accounts,
) -> Vec<Row> {
    let own = client.user.account();
    let from_config = &worker.shared.users;
    let grants = client.privileges(catalog).unwrap_or_default();
    let sees_all = grants.on_database("mysql").has(Privilege::Select);
    let superusers = from_config.config_user_names();
    let superusers = superusers.map(|name| (UserName::new(name, None), Grants::everything()));
    let users = catalog
        .users
        .iter()
        .filter(|(key, _)| !from_config.is_config_user(key));
    let all = superusers.chain(users.map(|(key, user)| (user.name(key), user.grants())));
    all.filter(|(account, _)| sees_all || *account == own)
        .flat_map(|(account, grants)| privilege_tables::rows(table, &account, &grants))
        .collect()
}

/// Returns the rows of a table of the `mysql` schema.
fn grant_table_rows(worker: &Worker, catalog: &Catalog, table: Accounts) -> Vec<Row> {
    let mut rows = Vec::new();
    let from_config = &worker.shared.users;
    if table == Accounts::Users {
        let all = PrivilegeSet::ALL.with(Privilege::GrantOption.into());
        rows.extend(
            from_config
                .config_user_names()
                .map(|name| user_row(&UserName::new(name, None), all, None)),
        );
    }
    for (key, user) in catalog
        .users
        .iter()
        .filter(|(key, _)| !from_config.is_config_user(key))
    {
        let account = user.name(key);
        let grants = user.grants();
        match table {
            Accounts::Users => rows.push(user_row(&account, grants.global(), Some(user))),
            Accounts::RolesMapping | Accounts::RoleEdges => {
                let row = |(role, admin): (&String, &bool)| {
                    role_row(table, &account, &catalog.user_name(role), *admin)
                };
                rows.extend(user.roles.iter().map(row));
            }
            _ => {
                let is_listed = |level: &GrantLevel| match level {
                    GrantLevel::Global => false,
                    GrantLevel::Database(_) | GrantLevel::Pattern(_) => {
                        table == Accounts::Databases
                    }
                    GrantLevel::Table(_) => table == Accounts::Tables,
                    GrantLevel::Column(..) => table == Accounts::Columns,
                    GrantLevel::Routine(_) => table == Accounts::Routines,
                };
                let mut levels = grants.by_object();
                levels.extend(grants.iter());
                let listed = levels.into_keys().filter(is_listed);
                rows.extend(listed.map(|level| grant_row(table, &account, level, &grants)));
            }
        }
    }
    rows
}

/// Builds a query that returns the rows of an account table.
fn rows_query(worker: &Worker, client: &ClientState, catalog: &Catalog, table: Accounts) -> String {
    let lists_privileges = Accounts::OF_INFORMATION_SCHEMA.contains(&table);
    let rows = if lists_privileges {
        privilege_rows(worker, client, catalog, table)
    } else {
        grant_table_rows(worker, catalog, table)
    };
    let cell = |(name, value): (String, String)| {
        if name.starts_with("max_") {
            (name, value)
        } else {
            (name, quote_string_in(&value, client.settings.mode))
        }
    };
    let query = |row: Row| listing::row(row.into_iter().map(cell));
    if !rows.is_empty() {
        return Vec::from_iter(rows.into_iter().map(query)).join(" UNION ALL ");
    }
    let nobody = UserName::new("", None);
    let nothing = PrivilegeSet::default();
    let columns = match table {
        _ if lists_privileges => {
            privilege_tables::privilege_row(table, &nobody, &GrantLevel::Global, "", nothing)
        }
        Accounts::Users => user_row(&nobody, nothing, None),
        Accounts::RolesMapping | Accounts::RoleEdges => {
            let has_admin_option = false;
            role_row(table, &nobody, &nobody, has_admin_option)
        }
        _ => grant_row(table, &nobody, GrantLevel::Global, &Grants::default()),
    };
    format!("{} LIMIT 0", query(columns))
}

fn flag(is_set: bool) -> &'static str {
    if is_set { "Y" } else { "N" }
}

/// Returns a `_priv` column for each of the `possible` privileges.
fn flags(possible: PrivilegeSet, granted: PrivilegeSet) -> impl Iterator<Item = (String, String)> {
    let all = possible.with(Privilege::GrantOption.into()).iter();
    all.map(move |p| {
        (
            format!("{}_priv", p.column()),
            flag(granted.has(p)).to_string(),
        )
    })
}

fn grant_row(table: Accounts, account: &UserName, level: GrantLevel, grants: &Grants) -> Row {
    let granted = grants.at(&level);
    let database = level.database_or_pattern().unwrap_or_default();
    let mut out = row(&[
        ("Host", &account.host),
        ("Db", database),
        ("User", &account.name),
    ]);
    let (name, detail) = match &level {
        GrantLevel::Column(name, column) => (&*name.table, column.as_str()),
        GrantLevel::Table(name) => (&*name.table, ""),
        GrantLevel::Routine(id) => (&*id.name.table, id.kind.keyword()),
        _ => ("", ""),
    };
    let member = |p: Privilege| match p {
        Privilege::CreateView | Privilege::AlterRoutine | Privilege::ShowView => {
            p.name()[..1].to_string() + &p.name()[1..].to_lowercase()
        }
        Privilege::DeleteHistory => "Delete versioning rows".to_string(),
        _ => p.column().to_string(),
    };
    let list = Vec::from_iter(granted.iter().map(member)).join(",");
    let on_columns = grants.on_columns(&TableName::new(database, name));
    let column_list = Vec::from_iter(on_columns.iter().map(member)).join(",");
    let grantor = ("Grantor", "");
    let time = ("Timestamp", "0000-00-00 00:00:00");
    out.extend(match table {
        Accounts::Tables => row(&[
            ("Table_name", name),
            grantor,
            time,
            ("Table_priv", &list),
            ("Column_priv", &column_list),
        ]),
        Accounts::Columns => row(&[
            ("Table_name", name),
            ("Column_name", detail),
            time,
            ("Column_priv", &list),
        ]),
        Accounts::Routines => row(&[
            ("Routine_name", name),
            ("Routine_type", detail),
            grantor,
            ("Proc_priv", &list),
            time,
        ]),
        _ => flags(PrivilegeSet::OF_DATABASES, granted).collect(),
    });
    out
}

fn role_row(table: Accounts, to: &UserName, role: &UserName, admin: bool) -> Row {
    if table == Accounts::RolesMapping {
        return row(&[
            ("Host", &to.host),
            ("User", &to.name),
            ("Role", &role.name),
            ("Admin_option", flag(admin)),
        ]);
    }
    row(&[
        ("FROM_HOST", &role.host),
        ("FROM_USER", &role.name),
        ("TO_HOST", &to.host),
        ("TO_USER", &to.name),
        ("WITH_ADMIN_OPTION", flag(admin)),
    ])
}

/// Builds a row of `mysql.user`. Password verifiers are never exposed.
fn user_row(account: &UserName, granted: PrivilegeSet, user: Option<&User>) -> Row {
    let policy: LoginPolicy = user.map(|user| user.policy.clone()).unwrap_or_default();
    let mut out = row(&[
        ("Host", &account.host),
        ("User", &account.name),
        ("Password", ""),
    ]);
    out.extend(flags(PrivilegeSet::ALL, granted));
    out.extend(row(&[
        ("ssl_type", if policy.requires_tls { "ANY" } else { "" }),
        ("max_questions", "0"),
        ("max_updates", "0"),
        ("max_connections", "0"),
        ("max_user_connections", &policy.connections_max.to_string()),
        ("plugin", "mysql_native_password"),
        ("authentication_string", ""),
        (
            "password_expired",
            flag(policy.has_expired_password(meta_client::clock::now_ms())),
        ),
        ("account_locked", flag(policy.is_locked)),
        ("is_role", flag(user.is_some_and(|user| user.is_role))),
        (
            "default_role",
            user.and_then(|user| user.default_roles.first())
                .map_or("", String::as_str),
        ),
    ]));
    out
}
