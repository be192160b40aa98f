//! Finds the grant tables, such as `mysql.user`, in a query. They are served from the catalog's users,
//! because the accounts on a shard belong to the proxies.

use crate::statement_flags::is_word;
use crate::table_references::TablePositions;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use std::ops::Range;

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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountTable {
    /// Token range of the name.
    pub tokens: Range<usize>,
    /// The table that is referenced.
    pub table: Accounts,
    /// How the name is used, which decides its replacement text.
    pub role: NameRole,
}

/// How a table name is used at one position of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameRole {
    /// A row source that is followed by an alias.
    Aliased,
    /// A row source without an alias.
    Plain,
    /// The qualifier of a column.
    ColumnQualifier,
}

/// Keywords that may follow a table that has no alias.
const KEYWORDS_AFTER_TABLE: [&[u8]; 24] = [
    b"WHERE",
    b"GROUP",
    b"ORDER",
    b"HAVING",
    b"LIMIT",
    b"UNION",
    b"EXCEPT",
    b"INTERSECT",
    b"JOIN",
    b"INNER",
    b"LEFT",
    b"RIGHT",
    b"CROSS",
    b"NATURAL",
    b"STRAIGHT_JOIN",
    b"ON",
    b"USING",
    b"FOR",
    b"LOCK",
    b"INTO",
    b"WINDOW",
    b"USE",
    b"FORCE",
    b"PROCEDURE",
];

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
    let mut found = find_names((database, "mysql"), text, tokens, table);
    let listing = |name: &str| {
        let mut all = Accounts::OF_INFORMATION_SCHEMA.into_iter();
        all.find(|t| name.eq_ignore_ascii_case(t.name()))
    };
    found.extend(find_names(
        (database, "information_schema"),
        text,
        tokens,
        listing,
    ));
    found.sort_by_key(|(tokens, ..)| tokens.start);
    let named = |(tokens, table, role)| AccountTable {
        tokens,
        table,
        role,
    };
    found.into_iter().map(named).collect()
}

/// Finds the references to those tables of `schema` that `which` recognizes, with `database` as the current
/// database. Returns the token range, table and role of each; empty unless at least one is a row source.
pub(crate) fn find_names<T: Copy>(
    (database, schema): (Option<&str>, &str),
    text: &[u8],
    tokens: &[Token],
    which: impl Fn(&str) -> Option<T>,
) -> Vec<(Range<usize>, T, NameRole)> {
    let is_here = database.is_some_and(|d| d.eq_ignore_ascii_case(schema));
    let is_dot = |i: usize| tokens.get(i).map(|t| t.kind) == Some(TokenKind::Op(Op::Dot));
    let table = |i: usize| which(&name_of(text, *tokens.get(i)?)?);
    let positions = TablePositions::new(text, tokens);
    // A CTE of the same name shadows the table, at least in some scopes.
    let is_cte = |i: usize| {
        let name = name_of(text, tokens[i]);
        let opens = |t: Option<&Token>| t.map(|t| t.kind) == Some(TokenKind::Op(Op::LParen));
        let mut all = tokens.iter().enumerate();
        all.any(|(at, t)| {
            let next = tokens.get(at + 1);
            let is_as = next.is_some_and(|n| is_word(text, *n, b"AS"));
            let defines = opens(next) || is_as && opens(tokens.get(at + 2));
            defines && name_of(text, *t) == name
        })
    };
    let mut out = Vec::new();
    for (i, t) in tokens.iter().enumerate() {
        if !matches!(t.kind, TokenKind::Word | TokenKind::QuotedName) || i > 0 && is_dot(i - 1) {
            continue;
        }
        let is_schema = is_dot(i + 1)
            && name_of(text, *t).is_some_and(|name| name.eq_ignore_ascii_case(schema));
        let is_row_source = || positions.contains(i);
        let (end, table) = match (is_schema, is_here && !is_dot(i + 1)) {
            (true, _) => (i + 3, table(i + 2)),
            (false, true) => (i + 1, table(i).filter(|_| is_row_source() && !is_cte(i))),
            _ => continue,
        };
        let Some(table) = table else { continue };
        let role = if !is_row_source() {
            NameRole::ColumnQualifier
        } else if is_aliased(text, tokens.get(end)) {
            NameRole::Aliased
        } else {
            NameRole::Plain
        };
        out.push((i..end, table, role));
    }
    if out
        .iter()
        .all(|(.., role)| *role == NameRole::ColumnQualifier)
    {
        out.clear();
    }
    out
}

fn is_aliased(text: &[u8], next: Option<&Token>) -> bool {
    next.is_some_and(|t| match t.kind {
        TokenKind::QuotedName => true,
        TokenKind::Word => !KEYWORDS_AFTER_TABLE.iter().any(|w| is_word(text, *t, w)),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    fn of(database: Option<&str>, sql: &str) -> Vec<(String, NameRole)> {
        let text = sql.as_bytes();
        let l = Lexed::new(text, LexMode::default(), Flavor::default()).unwrap();
        let found = find(database, text, &l.tokens).into_iter();
        let shown = found.map(|n| {
            let (first, last) = (l.tokens[n.tokens.start], l.tokens[n.tokens.end - 1]);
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
