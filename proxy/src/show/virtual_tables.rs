//! SHOW TABLES, SHOW COLUMNS and DESCRIBE in the `shardwright` database. A shard evaluates the filter.

use super::filter_clause;
use crate::exec::Run;
use crate::exec::dispatch::statement::run_substitute;
use crate::exec::system::virtual_tables::columns;
use crate::session::{ExecResult, Session};
use catalog::user::VIRTUAL_DATABASE;
use router::analyze::system_tables::virtual_tables::{VirtualListing, VirtualTable};
use router::plan::utility::listing::{filtered, row};
use sql::cursor::Cursor;
use sql::literal::{quote_string, quote_string_in};

/// Lists the virtual tables, or the columns of one of them.
pub(crate) async fn run(
    session: &mut Session,
    listing: &VirtualListing,
    run: Run<'_>,
) -> ExecResult {
    let (rows, first) = match listing.columns_of {
        None => {
            let column = format!("Tables_in_{VIRTUAL_DATABASE}");
            (tables(&column, listing.full), column)
        }
        Some(table) => (columns_of(table, listing.full), "Field".to_string()),
    };
    let mode = session.client.settings.mode;
    let mut c = Cursor::new(run.text, &run.lexed.tokens, mode);
    c.index = listing.condition;
    let mut column = c;
    // DESCRIBE table column
    let named = column.name_or_string().filter(|_| column.at_end());
    let condition = match named {
        Some(name) => format!(" AND `{first}` LIKE {}", quote_string_in(&name, mode)),
        None => filter_clause::of(c, &first)?,
    };
    run_substitute(session, filtered(&rows, &condition).as_bytes(), run).await
}

fn tables(column: &str, full: bool) -> Vec<String> {
    let mut names = VirtualTable::ALL.map(VirtualTable::name);
    names.sort_unstable();
    let kind = full.then_some(("Table_type", "'SYSTEM VIEW'"));
    let of = |name| row([(column, &*quote_string(name))].into_iter().chain(kind));
    names.map(of).into()
}

fn columns_of(table: VirtualTable, full: bool) -> Vec<String> {
    let of = |(name, kind): &(&str, columns::ColumnKind)| {
        let [name, kind] = [*name, kind.sql_type()].map(quote_string);
        let all = [
            ("Field", &*name),
            ("Type", &*kind),
            ("Collation", "NULL"),
            ("Null", "'YES'"),
            ("Key", "''"),
            ("Default", "NULL"),
            ("Extra", "''"),
            ("Privileges", "'select'"),
            ("Comment", "''"),
        ];
        let is_shown = |column| full || !["Collation", "Privileges", "Comment"].contains(&column);
        row(all.into_iter().filter(|(column, _)| is_shown(*column)))
    };
    columns::of(table).iter().map(of).collect()
}
