//! In the hour that clocks repeat, a server compares a TIMESTAMP by its seconds through an index, and by the
//! local time without. A row that a shard has counted for LIMIT may then fail the same condition on the copy,
//! where the rows behind it are missing. Rows of other hours compare alike both ways.

use super::Copied;
use sql::ident::{quote_name, quote_qualified};

/// Clocks are put back by less than this, and not twice within it.
const DAY_SECONDS: u32 = 86_400;

impl Copied {
    /// A query that finds such a row in the copy, under the session's time zone; `None` if it would do no
    /// harm.
    pub fn repeated_hour_query(&self) -> Option<String> {
        let fetches = self.fetches.iter().filter(|f| f.needs_session);
        let cut = fetches.filter(|f| f.first.is_some() || f.leaves_repeats);
        let any = Vec::from_iter(cut.flat_map(|f| &f.timestamps).map(|c| is_repeated(c)));
        if any.is_empty() {
            return None;
        }
        let name = &self.table.name;
        let (table, any) = (
            quote_qualified(&name.database, &name.table),
            any.join(" OR "),
        );
        Some(format!("SELECT 1 FROM {table} WHERE {any} LIMIT 1"))
    }
}

/// The condition that another moment has the same local time as a column.
fn is_repeated(column: &str) -> String {
    let at = format!("UNIX_TIMESTAMP({})", quote_name(column));
    let local = |shift: &str| format!("FROM_UNIXTIME({at} {shift})");
    let (before, after) = (
        local(&format!("- {DAY_SECONDS}")),
        local(&format!("+ {DAY_SECONDS}")),
    );
    let put_back = format!("(2 * {DAY_SECONDS} - TIMESTAMPDIFF(SECOND, {before}, {after}))");
    let (earlier, later) = (
        local(&format!("- {put_back}")),
        local(&format!("+ {put_back}")),
    );
    format!(
        "{at} > {DAY_SECONDS} AND {put_back} > 0 AND {} IN ({earlier}, {later})",
        local("")
    )
}
