//! Binds OFFSET and LIMIT.

use crate::bind::context::RouteContext;
use crate::plan::select::merge::Limit;

/// The rows that the limit operator passes on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowLimit {
    /// The number of rows to skip.
    pub offset: u64,
    /// The number of rows to return; `None` for all.
    pub rows: Option<u64>,
}

impl RowLimit {
    /// Binds the clause, or without one `sql_select_limit`; `None` if an operand is not a count.
    pub(super) fn of(clause: Option<Limit>, cx: &RouteContext<'_>) -> Option<Self> {
        let offset = clause.and_then(|clause| clause.offset);
        Some(Self {
            offset: offset.map_or(Some(0), |n| cx.args.count(n))?,
            rows: match clause {
                Some(clause) => Some(cx.args.count(clause.rows)?),
                None => cx.session.select_limit,
            },
        })
    }

    /// A limit that reads `offset` rows and returns none.
    pub fn skipping(offset: u64) -> Self {
        Self {
            offset,
            rows: Some(0),
        }
    }

    /// The number of input rows that are needed; `None` for all.
    pub fn end(self) -> Option<u64> {
        self.rows.map(|rows| rows.saturating_add(self.offset))
    }
}
