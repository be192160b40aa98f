//! MariaDB reports no table for a ROLLUP column if its optimizer finds that table constant or empty. That
//! depends on the plan, so a single server has no fixed answer either.

use super::grammar::Sql;
use crate::query::compare::Seen;

/// Returns both responses, without the table name of a ROLLUP's column if either lacks it.
pub fn comparable(sql: &Sql, mut ours: Seen, mut theirs: Seen) -> [Seen; 2] {
    if let Seen::Success {
        columns: our_columns,
        ..
    } = &mut ours
        && let Seen::Success {
            columns: their_columns,
            ..
        } = &mut theirs
        && sql.text().contains(" WITH ROLLUP")
    {
        for ((_, our_table, ..), (_, their_table, ..)) in our_columns.iter_mut().zip(their_columns)
        {
            if our_table.is_empty() || their_table.is_empty() {
                our_table.clear();
                their_table.clear();
            }
        }
    }
    [ours, theirs]
}
