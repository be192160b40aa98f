//! The `audit_dml_*` settings, which select the queries and DML that proxies write to their audit logs.

use crate::{Catalog, TableName};

/// Maximum length of a list of names.
const LIST_BYTES_MAX: usize = 4_096;

pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|i| !i.is_empty())
}

fn is_name(name: &str) -> bool {
    // A misspelled pattern would silently audit nothing, so quotes and other wildcards are refused.
    name == "*" || !name.is_empty() && !name.contains(['*', '%', '`', '\'', '"'])
}

/// Returns true for a valid list of user names.
pub(crate) fn is_user_list(list: &str) -> bool {
    is_list_of(list, is_name)
}

/// Returns true for a valid list of table patterns.
pub(crate) fn is_table_list(list: &str) -> bool {
    is_list_of(list, |item| {
        item.split_once('.')
            .is_some_and(|(database, table)| is_name(database) && is_name(table))
    })
}

fn is_list_of(list: &str, is_valid: fn(&str) -> bool) -> bool {
    list.len() <= LIST_BYTES_MAX && !list.contains(char::is_control) && items(list).all(is_valid)
}

/// The DML auditing that a catalog asks for.
#[derive(Debug, Clone, Copy)]
pub struct DmlAudit<'a> {
    users: &'a str,
    tables: &'a str,
    /// Queries are recorded too, not only statements that may change rows.
    pub includes_reads: bool,
    /// Statements are recorded with their literals.
    pub includes_literals: bool,
}

impl<'a> DmlAudit<'a> {
    /// Returns the catalog's settings, or `None` if they select neither a user nor a table.
    pub fn of(catalog: &'a Catalog) -> Option<Self> {
        let value = |name: &str| catalog.settings.get(name).map_or("", String::as_str);
        let users = value("audit_dml_users");
        let tables = value("audit_dml_tables");
        items(users).chain(items(tables)).next().map(|_| Self {
            users,
            tables,
            includes_reads: value("audit_dml_statements") == "all",
            includes_literals: value("audit_dml_literals") == "on",
        })
    }

    /// Returns the selected user names; `*` stands for all.
    pub fn users(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        items(self.users)
    }

    /// Returns true if any table pattern is set.
    pub fn has_tables(&self) -> bool {
        items(self.tables).next().is_some()
    }

    /// Returns true if a pattern selects the table. Case is ignored, because servers may ignore it.
    pub fn selects(&self, name: &TableName) -> bool {
        let is = |part: &str, name: &str| part == "*" || part.to_lowercase() == name.to_lowercase();
        let mut patterns = items(self.tables).filter_map(|item| item.split_once('.'));
        patterns.any(|(database, table)| is(database, &name.database) && is(table, &name.table))
    }
}
