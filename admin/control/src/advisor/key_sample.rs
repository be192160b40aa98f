//! Rules out sharding keys that the schema offers but the application does not fill.

use super::evidence::primary_key;
use super::schema_graph::{Entity, KeyCandidate, TENANTS_MIN, TableNode};
use sql::ident::{quote_name, quote_names};

/// Number of rows that a sample reads.
pub(super) const SAMPLE_ROWS: u32 = 10_000;
/// A smaller sample proves nothing.
const SAMPLE_ROWS_MIN: u64 = 500;

/// Builds a query for the number of sampled rows, and for each candidate its values and distinct values.
/// It reads the highest primary keys, because old rows may predate a column.
pub(super) fn query(node: &TableNode) -> Option<String> {
    let order = quote_name(primary_key(&node.table).first()?);
    let columns = Vec::from_iter(node.candidates.iter().map(|c| c.column.clone()));
    let counts = columns
        .iter()
        .map(|c| format!("COUNT({0}), COUNT(DISTINCT {0})", quote_name(c)));
    node.candidates.iter().any(is_doubtful).then(|| {
        format!(
            "SELECT COUNT(*), {} FROM (SELECT {} FROM {} ORDER BY {order} DESC LIMIT {SAMPLE_ROWS}) s",
            Vec::from_iter(counts).join(", "),
            quote_names(&columns),
            node.table.name.quoted()
        )
    })
}

/// Removes the candidates that are mostly NULL or nearly constant, given the result of [`query`].
pub(super) fn remove_unused_keys(node: &mut TableNode, counts: &[u64]) {
    let Some((rows, counts)) = counts
        .split_first()
        .filter(|(rows, _)| **rows >= SAMPLE_ROWS_MIN)
    else {
        return;
    };
    // The sample is ordered by this column, and so has few of its values.
    let order = primary_key(&node.table).first();
    let mut counts = counts.chunks(2);
    node.candidates.retain(|candidate| match counts.next() {
        Some([values, distinct]) if is_doubtful(candidate) && order != Some(&candidate.column) => {
            2 * *values >= *rows && *distinct >= TENANTS_MIN
        }
        _ => true,
    });
}

/// True unless the size of another table tells how many values the column has.
fn is_doubtful(candidate: &KeyCandidate) -> bool {
    candidate.is_optional || matches!(candidate.entity, Entity::Name(_))
}
