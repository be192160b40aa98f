//! Finds the system tables that describe the activity of one server. A shard's rows would be misleading, so a
//! query reads the cluster's sessions instead, or no rows.

use super::{SystemTableName, find_names};
use crate::analyze::system_tables::table_sizes::has_star;
use sql::ident::spelling_of;
use sql::{Flavor, Token};

/// A kind of system table that describes one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerTable {
    /// `information_schema.PROCESSLIST`
    ProcessList,
    /// `information_schema.INNODB_*`
    InnoDb,
    /// The instrumentation in `performance_schema`.
    Performance,
    /// `mysql.proc`
    Routines,
}

impl ServerTable {
    const ALL: [Self; 4] = [
        Self::ProcessList,
        Self::InnoDb,
        Self::Performance,
        Self::Routines,
    ];

    /// The schema that contains the tables of this kind.
    pub fn schema(self) -> &'static str {
        match self {
            Self::ProcessList | Self::InnoDb => "information_schema",
            Self::Performance => "performance_schema",
            Self::Routines => "mysql",
        }
    }

    fn includes(self, table: &str) -> bool {
        let table = table.to_ascii_lowercase();
        match self {
            Self::ProcessList => table == "processlist",
            // The full-text tables list stopwords and the like.
            Self::InnoDb => table.starts_with("innodb_") && !table.starts_with("innodb_ft_"),
            // Drivers read variables here, and every account may.
            Self::Performance => {
                let scopes = ["global_", "session_", "variables_"];
                !scopes.iter().any(|scope| table.starts_with(scope))
            }
            Self::Routines => table == "proc",
        }
    }
}

/// A reference to such a table in a query.
pub type ServerTableName = SystemTableName<ServerTable>;

/// All references to such tables in a query, with `database` as the current database.
pub(crate) fn find(database: Option<&str>, text: &[u8], tokens: &[Token]) -> Vec<ServerTableName> {
    let of_kind = |kind: ServerTable| {
        // Any unqualified name would count as a table of performance_schema, even DUAL.
        let database = database.filter(|_| kind != ServerTable::Performance);
        let which = |table: &str| kind.includes(table).then_some(kind);
        find_names(database, kind.schema(), text, tokens, which)
    };
    ServerTable::ALL.into_iter().flat_map(of_kind).collect()
}

/// The name for a column of the derived table that replaces a system table. MariaDB names a result column as
/// the query spells it, except for columns of a derived table.
pub fn column_name(column: &str, text: &[u8], tokens: &[Token], flavor: Flavor) -> String {
    let mut names = tokens.iter().filter_map(|t| spelling_of(text, *t));
    let written = names.find(|name| name.eq_ignore_ascii_case(column));
    let written = written.filter(|_| flavor.mariadb && !has_star(text, tokens));
    written.unwrap_or_else(|| column.to_string())
}
