//! SHOW TABLES, SHOW COLUMNS and DESCRIBE in the database `shardwright`; a shard's server does the filtering.

use super::condition;
use crate::exec::Run;
use crate::exec::rows::instead;
use crate::exec::virtual_tables::columns;
use crate::session::{Done, Session};
use catalog::user::VIRTUAL_DATABASE;
use router::virtual_tables::{VirtualListing, VirtualTable};
use sql::cursor::Cursor;
use sql::ident::quote_string;

/// Lists the tables, or the columns of one.
pub(crate) async fn run(s: &mut Session, listing: &VirtualListing, run: Run<'_>) -> Done {
    let (rows, filtered) = match listing.columns_of {
        None => (
            tables(listing.full),
            format!("Tables_in_{VIRTUAL_DATABASE}"),
        ),
        Some(table) => (columns_of(table, listing.full), "Field".to_string()),
    };
    let mode = s.client.settings.mode;
    let raw = mode.no_backslash_escapes;
    let mut c = Cursor::new(run.text, &run.lexed.tokens, mode);
    c.index = listing.condition;
    let mut column = c;
    // DESCRIBE table column
    let named = column.name_or_string().filter(|_| column.at_end());
    let condition = match named {
        Some(name) => format!(" AND `{filtered}` LIKE {}", quote_string(&name, raw)),
        None => condition::of(c, &filtered)?,
    };
    let rows = rows.join(" UNION ALL ");
    let text = format!("SELECT * FROM ({rows}) AS listed WHERE TRUE{condition}");
    instead(s, text.as_bytes(), run).await
}

fn tables(full: bool) -> Vec<String> {
    let mut names = VirtualTable::ALL.map(VirtualTable::name);
    names.sort_unstable();
    let kind = if full {
        ", 'SYSTEM VIEW' AS Table_type"
    } else {
        ""
    };
    let row = |name| format!("SELECT '{name}' AS Tables_in_{VIRTUAL_DATABASE}{kind}");
    names.map(row).into()
}

fn columns_of(table: VirtualTable, full: bool) -> Vec<String> {
    let all = columns::of(table).iter();
    let row = |(name, kind): &(&str, columns::Kind)| {
        let (collation, more) = match full {
            true => (
                ", NULL AS `Collation`",
                ", 'select' AS `Privileges`, '' AS `Comment`",
            ),
            false => ("", ""),
        };
        let described = kind.described();
        format!(
            "SELECT '{name}' AS `Field`, '{described}' AS `Type`{collation}, 'YES' AS `Null`, '' AS `Key`, \
             NULL AS `Default`, '' AS `Extra`{more}"
        )
    };
    all.map(row).collect()
}
