//! Finds the grant tables, such as `mysql.user`, in a query. They are served from the catalog's users,
//! because the accounts on a shard belong to the proxies.

use super::{SystemTableName, find_names};
use sql::lexer::Token;

/// An account table of the `mysql` schema or of `information_schema`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accounts {
    /// `mysql.user`
    Users,
    /// `mysql.db`
    Databases,
    /// `mysql.tables_priv`
    Tables,
    /// `mysql.columns_priv`, which is always empty.
    Columns,
    /// `mysql.procs_priv`
    Routines,
    /// MariaDB's `mysql.roles_mapping`
    RolesMapping,
    /// MySQL's `mysql.role_edges`
    RoleEdges,
    /// `information_schema.USER_PRIVILEGES`
    UserPrivileges,
    /// `information_schema.SCHEMA_PRIVILEGES`
    SchemaPrivileges,
    /// `information_schema.TABLE_PRIVILEGES`
    TablePrivileges,
    /// `information_schema.COLUMN_PRIVILEGES`, which is always empty.
    ColumnPrivileges,
}

impl Accounts {
    /// The tables of `information_schema`.
    pub const OF_INFORMATION_SCHEMA: [Self; 4] = [
        Self::UserPrivileges,
        Self::SchemaPrivileges,
        Self::TablePrivileges,
        Self::ColumnPrivileges,
    ];

    /// The unqualified table name.
    pub fn name(self) -> &'static str {
        match self {
            Accounts::Users => "user",
            Accounts::Databases => "db",
            Accounts::Tables => "tables_priv",
            Accounts::Columns => "columns_priv",
            Accounts::Routines => "procs_priv",
            Accounts::RolesMapping => "roles_mapping",
            Accounts::RoleEdges => "role_edges",
            Accounts::UserPrivileges => "USER_PRIVILEGES",
            Accounts::SchemaPrivileges => "SCHEMA_PRIVILEGES",
            Accounts::TablePrivileges => "TABLE_PRIVILEGES",
            Accounts::ColumnPrivileges => "COLUMN_PRIVILEGES",
        }
    }
}

/// A reference to an account table in a query.
pub type AccountTable = SystemTableName<Accounts>;

/// All references to account tables in a query; empty unless at least one is a row source.
pub(crate) fn find(database: Option<&str>, text: &[u8], tokens: &[Token]) -> Vec<AccountTable> {
    use Accounts::*;
    let all = [
        Users,
        Databases,
        Tables,
        Columns,
        Routines,
        RolesMapping,
        RoleEdges,
    ];
    let table = |name: &str| all.into_iter().find(|t| name == t.name());
    let mut found = find_names(database, "mysql", text, tokens, table);
    let listing = |name: &str| {
        let mut all = Accounts::OF_INFORMATION_SCHEMA.into_iter();
        all.find(|t| name.eq_ignore_ascii_case(t.name()))
    };
    found.extend(find_names(
        database,
        "information_schema",
        text,
        tokens,
        listing,
    ));
    found.sort_by_key(|name| name.tokens.start);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analyze::system_tables::NameRole;
    use sql::{Flavor, LexMode, Lexed};

    fn of(database: Option<&str>, sql: &str) -> Vec<(String, NameRole)> {
        let text = sql.as_bytes();
        let l = Lexed::new(text, LexMode::default(), Flavor::default()).unwrap();
        let found = find(database, text, &l.tokens).into_iter();
        let shown = found.map(|n| {
            let first = l.tokens[n.tokens.start];
            let last = l.tokens[n.tokens.end - 1];
            let name = &sql[first.start as usize..last.end as usize];
            (name.to_string(), n.role)
        });
        shown.collect()
    }

    #[test]
    fn tables_aliases_and_columns() {
        use NameRole::*;
        let name = |n: &str, role| (n.to_string(), role);
        assert_eq!(
            of(None, "SELECT mysql.user.Host FROM mysql.user WHERE 1"),
            [
                name("mysql.user", ColumnQualifier),
                name("mysql.user", Plain)
            ]
        );
        assert_eq!(
            of(None, "SELECT u.Host FROM `mysql`.`user` u, mysql.db AS d"),
            [name("`mysql`.`user`", Aliased), name("mysql.db", Aliased)]
        );
        assert_eq!(
            of(Some("mysql"), "SELECT user FROM user"),
            [name("user", Plain)]
        );
        for other in [
            "SELECT user FROM shop.user",
            "SELECT user()",
            "SELECT mysql.user",
        ] {
            assert_eq!(of(None, other), [], "{other}");
        }
    }
}
