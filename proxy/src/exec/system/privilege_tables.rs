//! The rows of `information_schema.USER_PRIVILEGES` and the tables like it, which list one privilege per row.

use super::text_row::{Row, row};
use catalog::{GrantLevel, Grants, Privilege, PrivilegeSet, UserName};
use router::analyze::system_tables::account_tables::Accounts;

/// Returns an account's rows in one of these tables.
pub(super) fn rows(table: Accounts, account: &UserName, grants: &Grants) -> Vec<Row> {
    let below = grants
        .iter()
        .filter(|(level, _)| *level != GrantLevel::Global);
    let mut out = Vec::new();
    for (level, granted) in [(GrantLevel::Global, grants.global())]
        .into_iter()
        .chain(below)
    {
        let listed_in = match level {
            GrantLevel::Global => Accounts::UserPrivileges,
            GrantLevel::Column(..) => Accounts::ColumnPrivileges,
            GrantLevel::Database(_) | GrantLevel::Pattern(_) => Accounts::SchemaPrivileges,
            GrantLevel::Table(_) => Accounts::TablePrivileges,
            GrantLevel::Routine(_) => continue,
        };
        if listed_in != table {
            continue;
        }
        let privileges = granted.without(Privilege::GrantOption.into());
        let names = privileges.iter().map(Privilege::name);
        let names = names.chain(privileges.is_empty().then_some("USAGE"));
        // The table has the GRANT OPTION for its columns.
        let granted = match &level {
            GrantLevel::Column(name, _) => grants.at(&GrantLevel::Table(name.clone())),
            _ => granted,
        };
        out.extend(names.map(|name| privilege_row(table, account, &level, name, granted)));
    }
    out
}

/// Builds the row of `table` for one of the `granted` privileges.
pub(super) fn privilege_row(
    table: Accounts,
    account: &UserName,
    level: &GrantLevel,
    privilege: &str,
    granted: PrivilegeSet,
) -> Row {
    let grantee = format!("'{}'@'{}'", account.name, account.host);
    let (name, column) = match level {
        GrantLevel::Table(name) => (name.table.as_str(), ""),
        GrantLevel::Column(name, column) => (name.table.as_str(), column.as_str()),
        _ => ("", ""),
    };
    let object = [
        (
            "TABLE_SCHEMA",
            level.database_or_pattern().unwrap_or_default(),
        ),
        ("TABLE_NAME", name),
        ("COLUMN_NAME", column),
    ];
    let depth = match table {
        Accounts::SchemaPrivileges => 1,
        Accounts::TablePrivileges => 2,
        Accounts::ColumnPrivileges => 3,
        _ => 0,
    };
    let mut out = row(&[("GRANTEE", &grantee), ("TABLE_CATALOG", "def")]);
    out.extend(row(&object[..depth]));
    let is_grantable = if granted.has(Privilege::GrantOption) {
        "YES"
    } else {
        "NO"
    };
    out.extend(row(&[
        ("PRIVILEGE_TYPE", privilege),
        ("IS_GRANTABLE", is_grantable),
    ]));
    out
}
