//! Queries on tables of the database `shardwright`: what the proxies know becomes rows in the places of the
//! tables, and a shard's server does the rest.

mod cell;
pub(crate) mod columns;
mod rows;

use self::cell::{Cell, Rows};
use self::columns::Columns;
use super::Run;
use super::stand_in::{Place, text_with};
use crate::session::{Session, Stop};
use errors::RightsError;
use peers::Whose;
use router::listing;
use router::virtual_tables::{VirtualName, VirtualTable};
use sql::ident::quote_string;

/// The query with the rows in the places of the tables.
pub(super) async fn text(
    s: &mut Session,
    names: &[VirtualName],
    run: Run<'_>,
) -> Result<Vec<u8>, Stop> {
    let whose = s.client.may_watch(run.catalog)?;
    let raw = s.client.settings.mode.no_backslash_escapes;
    let mariadb = s.worker.flavor.get().mariadb;
    let mut known: Vec<(VirtualTable, String)> = Vec::new();
    let mut places = Vec::new();
    for name in names {
        let query = match known.iter().find(|(table, _)| *table == name.table) {
            Some((_, query)) => query.clone(),
            None => {
                check(&whose, name.table)?;
                let rows = rows::of(s, name.table, &whose, run.catalog).await?;
                let query = query(columns::of(name.table), &rows, raw, mariadb);
                known.push((name.table, query.clone()));
                query
            }
        };
        places.push(Place {
            tokens: name.tokens.clone(),
            name: name.table.name(),
            role: name.role,
            rows: query,
        });
    }
    Ok(text_with(places, run))
}

/// Who may not see everything sees what is their own, where a row is somebody's.
fn check(whose: &Whose, table: VirtualTable) -> Result<(), RightsError> {
    match (whose, table) {
        (Whose::Anybodys, _) | (_, VirtualTable::Sessions | VirtualTable::SlowLog) => Ok(()),
        (Whose::User(user), _) => Err(RightsError::OwnRowsAlone {
            table: table.name(),
            user: user.clone(),
        }),
    }
}

/// A query that gives the rows.
fn query(columns: Columns, rows: &Rows, raw: bool, mariadb: bool) -> String {
    let cell = |cell: &Cell| match cell {
        Cell::Text(text) => quote_string(text, raw),
        Cell::Number(n) => n.to_string(),
        // A moment as a server keeps one, so that it can be compared and added to.
        Cell::Moment(ms) => {
            let text = stats::Moment(*ms).to_string();
            format!(
                "TIMESTAMP({})",
                quote_string(&text[..23].replace('T', " "), raw)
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
    // One UNION, however many there are: parsers and servers nest them.
    let row = |cells: &Vec<Cell>| {
        let cells: Vec<_> = cells.iter().map(cell).collect();
        let of_mysql = if mariadb { "" } else { "ROW" };
        format!("{of_mysql}({})", cells.join(", "))
    };
    let others: Vec<_> = others.iter().map(row).collect();
    match others.is_empty() {
        true => named(first),
        false => format!("{} UNION ALL VALUES {}", named(first), others.join(", ")),
    }
}
