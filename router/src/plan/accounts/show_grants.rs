//! The rows of SHOW GRANTS and SHOW CREATE USER, as MariaDB or MySQL prints them.

use catalog::user::LoginPolicy;
use catalog::{Catalog, GrantLevel, Grants, Privilege, PrivilegeSet, TableName, User, UserName};
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Returns the grants of a user from the configuration file.
pub fn of_superuser(account: &UserName, mariadb: bool) -> Vec<String> {
    privileges(
        &Grants::everything(),
        &quoted(account),
        &LoginPolicy::default(),
        mariadb,
    )
}

/// Returns the grants of the account with a key, and those of its `active` roles.
pub fn of_user(
    catalog: &Catalog,
    key: &String,
    user: &User,
    active: &BTreeSet<String>,
    mariadb: bool,
) -> Vec<String> {
    let name = |key: &String| match catalog.users.get(key) {
        Some(role) if mariadb && role.is_role => quote_name(key),
        _ => quoted(&catalog.user_name(key)),
    };
    let role_grant = |roles: String, to: &String, admin: bool| {
        let option = if admin { " WITH ADMIN OPTION" } else { "" };
        format!("GRANT {roles} TO {}{option}", name(to))
    };
    if !mariadb {
        let mut rows = privileges(
            &catalog.privileges_of(user, active),
            &name(key),
            &user.policy,
            mariadb,
        );
        for admin in [false, true] {
            let roles = Vec::from_iter(
                user.roles
                    .iter()
                    .filter(|r| *r.1 == admin)
                    .map(|r| name(r.0)),
            );
            rows.extend((!roles.is_empty()).then(|| role_grant(roles.join(","), key, admin)));
        }
        return rows;
    }
    let is_shown = |role: &&String| user.is_role || active.contains(*role);
    let roles = catalog.with_nested_roles(user.roles.keys().filter(is_shown));
    let mut rows = Vec::new();
    for (key, grantee) in [key]
        .into_iter()
        .chain(roles)
        .filter_map(|key| catalog.users.get_key_value(key))
    {
        rows.extend(
            grantee
                .roles
                .iter()
                .map(|(role, admin)| role_grant(name(role), key, *admin)),
        );
        rows.extend(privileges(
            &grantee.grants(),
            &name(key),
            &grantee.policy,
            mariadb,
        ));
    }
    let default = |role| format!("SET DEFAULT ROLE {} FOR {}", name(role), name(key));
    rows.extend(user.default_roles.iter().map(default));
    rows
}

/// Returns a CREATE USER statement with the login options that differ from the defaults.
pub fn create_user(account: &UserName, policy: &LoginPolicy) -> String {
    create_statement(account, None, policy)
}

/// Like [`create_user`], with the hash of the current password if such a server can use one.
pub fn create_user_with_password(account: &UserName, user: &User, mariadb: bool) -> String {
    create_statement(
        account,
        user.password.identified_clause(mariadb),
        &user.policy,
    )
}

fn create_statement(
    account: &UserName,
    identified: Option<String>,
    policy: &LoginPolicy,
) -> String {
    let number = |name: &str, n: u32| (n > 0).then(|| format!("{name} {n}"));
    let options = [
        identified,
        policy.requires_tls.then(|| "REQUIRE SSL".to_string()),
        number("WITH MAX_USER_CONNECTIONS", policy.connections_max),
        number("PASSWORD EXPIRE INTERVAL", policy.lifetime_days).map(|option| option + " DAY"),
        policy.is_expired.then(|| "PASSWORD EXPIRE".to_string()),
        policy.is_locked.then(|| "ACCOUNT LOCK".to_string()),
        number("FAILED_LOGIN_ATTEMPTS", policy.failed_logins_max),
        match policy.lock_days {
            u32::MAX => Some("PASSWORD_LOCK_TIME UNBOUNDED".to_string()),
            days => number("PASSWORD_LOCK_TIME", days),
        },
    ];
    let start = format!("CREATE USER {}", quoted(account));
    options
        .into_iter()
        .flatten()
        .fold(start, |sql, option| sql + " " + &option)
}

fn quoted(account: &UserName) -> String {
    format!(
        "{}@{}",
        quote_name(&account.name),
        quote_name(&account.host)
    )
}

fn privileges(grants: &Grants, grantee: &str, policy: &LoginPolicy, mariadb: bool) -> Vec<String> {
    let below = grants
        .by_object()
        .into_iter()
        .filter(|(level, _)| *level != GrantLevel::Global);
    let row = |(level, set): (GrantLevel, PrivilegeSet)| {
        let list = match &level {
            GrantLevel::Table(table) if !grants.on_columns(table).is_empty() => {
                names_with_columns(grants, table, set.known_to(mariadb))
            }
            _ => names(&level, set, mariadb),
        };
        let mut row = format!("GRANT {list} ON {} TO {grantee}", target(&level));
        let has_policy = mariadb && level == GrantLevel::Global;
        if has_policy && policy.requires_tls {
            row += " REQUIRE SSL";
        }
        let mut options = Vec::from_iter(
            set.has(Privilege::GrantOption)
                .then(|| "GRANT OPTION".to_string()),
        );
        if has_policy && policy.connections_max > 0 {
            options.push(format!("MAX_USER_CONNECTIONS {}", policy.connections_max));
        }
        if !options.is_empty() {
            row += &format!(" WITH {}", options.join(" "));
        }
        row
    };
    [(GrantLevel::Global, grants.global())]
        .into_iter()
        .chain(below)
        .map(row)
        .collect()
}

fn names(level: &GrantLevel, set: PrivilegeSet, mariadb: bool) -> String {
    let set = set.without(Privilege::GrantOption.into()).known_to(mariadb);
    // MySQL lists the global privileges, because it also has dynamic ones.
    let is_listed =
        matches!(level, GrantLevel::Routine(_)) || !mariadb && *level == GrantLevel::Global;
    match set.to_string() {
        _ if !is_listed && set == level.all_privileges().known_to(mariadb) => {
            "ALL PRIVILEGES".to_string()
        }
        list if mariadb => list.replace(Privilege::ReplicationClient.name(), "BINLOG MONITOR"),
        list => list,
    }
}

/// Lists the privileges `on_table`, and those on the table's columns.
fn names_with_columns(grants: &Grants, table: &TableName, on_table: PrivilegeSet) -> String {
    let mut names = Vec::new();
    for privilege in PrivilegeSet::OF_TABLES.iter() {
        if on_table.has(privilege) {
            names.push(privilege.name().to_string());
        }
        let columns = grants
            .columns_of(table)
            .filter(|(_, set)| set.has(privilege));
        let columns = Vec::from_iter(columns.map(|(name, _)| quote_name(name)));
        if !columns.is_empty() {
            names.push(format!("{} ({})", privilege.name(), columns.join(", ")));
        }
    }
    names.join(", ")
}

fn target(level: &GrantLevel) -> String {
    match level {
        GrantLevel::Global => "*.*".to_string(),
        GrantLevel::Database(database) => {
            format!("{}.*", quote_name(&database.replace('%', "\\%")))
        }
        GrantLevel::Pattern(pattern) => format!("{}.*", quote_name(pattern.as_str())),
        GrantLevel::Table(name) | GrantLevel::Column(name, _) => name.quoted(),
        GrantLevel::Routine(id) => format!("{} {}", id.kind.keyword(), id.name.quoted()),
    }
}
