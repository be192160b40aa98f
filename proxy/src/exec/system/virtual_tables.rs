//! Queries on the virtual tables of the `shardwright` database. The proxies' data is embedded as derived
//! tables, and a shard runs the query.

pub(super) mod cell;
pub(crate) mod columns;
mod rows;

use self::cell::{Cell, Rows};
use self::columns::ColumnKind;
use super::table_substitution::{Substitution, substitute_tables};
use crate::exec::Run;
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Session};
use errors::PrivilegeError;
use peers::SessionScope;
use router::analyze::system_tables::virtual_tables::{VirtualName, VirtualTable};
use router::plan::utility::listing;
use sql::literal::quote_string_in;

/// Returns the query with each virtual table replaced by its rows, and adds the warnings for the client.
pub(crate) async fn rewrite_query(
    session: &mut Session,
    names: &[VirtualName],
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<Vec<u8>, ExecError> {
    let visibility = session.client.view_scope(run.catalog)?;
    let mode = session.client.settings.mode;
    let mariadb = session.worker.flavor.get().mariadb;
    let mut known: Vec<(VirtualTable, String)> = Vec::new();
    let mut substitutions = Vec::new();
    for name in names {
        let query = match known.iter().find(|(table, _)| *table == name.table) {
            Some((_, query)) => query.clone(),
            None => {
                check_access(&visibility, name.table)?;
                let rows =
                    rows::of(session, name.table, &visibility, run.catalog, warnings).await?;
                let query = rows_query(columns::of(name.table), &rows, mode, mariadb);
                known.push((name.table, query.clone()));
                query
            }
        };
        substitutions.push(Substitution {
            tokens: name.tokens.clone(),
            name: name.table.name(),
            role: name.role,
            rows: query,
        });
    }
    Ok(substitute_tables(substitutions, run))
}

/// Limits a user who may not see everything to the tables whose rows belong to a user.
fn check_access(visibility: &SessionScope, table: VirtualTable) -> Result<(), PrivilegeError> {
    match (visibility, table) {
        (SessionScope::All, _) | (_, VirtualTable::Sessions | VirtualTable::SlowLog) => Ok(()),
        (SessionScope::User(user), _) => Err(PrivilegeError::VirtualTableDenied {
            table: table.name(),
            user: user.clone(),
        }),
    }
}

/// Builds a query that returns the rows.
pub(super) fn rows_query(
    columns: &[(&str, ColumnKind)],
    rows: &Rows,
    mode: sql::LexMode,
    mariadb: bool,
) -> String {
    let cell = |cell: &Cell| match cell {
        Cell::Text(text) => quote_string_in(text, mode),
        Cell::Number(n) => n.to_string(),
        // Use the server's temporal type, so that comparisons and date arithmetic work.
        Cell::Timestamp(ms) => {
            let text = stats::UtcTimestamp(*ms).to_string();
            format!(
                "TIMESTAMP({})",
                quote_string_in(&text[..23].replace('T', " "), mode)
            )
        }
        Cell::Null => "NULL".to_string(),
    };
    // The first row gives the columns their names and types.
    let named = |cells: &[Cell]| {
        listing::row(columns.iter().zip(cells).map(|((name, kind), c)| match c {
            Cell::Null => (name, kind.null().to_string()),
            other => (name, cell(other)),
        }))
    };
    let Some((first, others)) = rows.split_first() else {
        let nothing = vec![Cell::Null; columns.len()];
        return format!("{} LIMIT 0", named(&nothing));
    };
    // Use a single UNION for any number of rows: parsers and servers nest each one.
    let row = |cells: &Vec<Cell>| {
        let cells: Vec<_> = cells.iter().map(cell).collect();
        let keyword = if mariadb { "" } else { "ROW" };
        format!("{keyword}({})", cells.join(", "))
    };
    let others: Vec<_> = others.iter().map(row).collect();
    if others.is_empty() {
        named(first)
    } else {
        format!("{} UNION ALL VALUES {}", named(first), others.join(", "))
    }
}
