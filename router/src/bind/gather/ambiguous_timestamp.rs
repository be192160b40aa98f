//! Detects ambiguous local times. In the hour that repeats when DST ends, a server compares a TIMESTAMP by
//! epoch seconds when it uses an index, and by local time otherwise. A row that a shard counted toward LIMIT
//! may then fail the same condition in the temporary table, which lacks the following rows. For all other
//! hours both comparisons agree.

use super::GatherTableRoute;
use sql::ident::quote_name;

/// Clocks are set back by less than this, and at most once within it.
const DAY_SECONDS: u32 = 86_400;

impl GatherTableRoute {
    /// A query that finds an ambiguous TIMESTAMP in the temporary table, in the session's time zone; `None`
    /// if such a row would be harmless.
    pub fn ambiguous_timestamp_query(&self) -> Option<String> {
        let fetches = self.fetches.iter().filter(|f| f.needs_session);
        let cut = fetches.filter(|f| f.first.is_some() || f.removes_duplicates);
        let any = Vec::from_iter(cut.flat_map(|f| &f.timestamps).map(|c| is_ambiguous(c)));
        if any.is_empty() {
            return None;
        }
        let name = &self.table.name;
        let table = name.quoted();
        let any = any.join(" OR ");
        Some(format!("SELECT 1 FROM {table} WHERE {any} LIMIT 1"))
    }
}

/// The condition that another instant has the same local time as `column`.
fn is_ambiguous(column: &str) -> String {
    let at = format!("UNIX_TIMESTAMP({})", quote_name(column));
    let local = |shift: &str| format!("FROM_UNIXTIME({at} {shift})");
    let before = local(&format!("- {DAY_SECONDS}"));
    let after = local(&format!("+ {DAY_SECONDS}"));
    let put_back = format!("(2 * {DAY_SECONDS} - TIMESTAMPDIFF(SECOND, {before}, {after}))");
    let earlier = local(&format!("- {put_back}"));
    let later = local(&format!("+ {put_back}"));
    format!(
        "{at} > {DAY_SECONDS} AND {put_back} > 0 AND {} IN ({earlier}, {later})",
        local("")
    )
}
