//! The operators that process rows in the proxy, as nodes of the operator tree.

use crate::bind::explain::Explanation;
use crate::bind::limit::RowLimit;
use crate::bind::node::{Child, Node};

/// An operator that is the row sink of its `child`, or the source below those. `keys` counts columns.
#[derive(Debug, Clone)]
#[allow(missing_docs)]
pub enum RowNode {
    Limit { bounds: RowLimit, child: Box<Self> },
    Sort { keys: usize, child: Box<Self> },
    Aggregate { keys: usize, child: Box<Self> },
    Fold { keys: usize, child: Box<Self> },
    Merge { keys: usize },
    Join { inputs: usize },
}

impl RowNode {
    /// Puts a sort by `keys` columns and a limit above this node, as far as they have an effect.
    pub(super) fn sorted_and_limited(mut self, keys: usize, bounds: RowLimit) -> Self {
        if keys > 0 {
            let child = Box::new(self);
            self = Self::Sort { keys, child };
        }
        if bounds.rows.is_some() {
            let child = Box::new(self);
            self = Self::Limit { bounds, child };
        }
        self
    }
}

impl Node for RowNode {
    fn children(&self) -> Vec<Child<'_>> {
        match self {
            Self::Limit { child, .. }
            | Self::Sort { child, .. }
            | Self::Aggregate { child, .. }
            | Self::Fold { child, .. } => vec![Child::Part(child.clone())],
            Self::Merge { .. } | Self::Join { .. } => Vec::new(),
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let columns = |count| format!("{count} column{}", if count == 1 { "" } else { "s" });
        let groups = |keys| match keys {
            0 => "into one row".to_string(),
            _ => format!("group by {}", columns(keys)),
        };
        match *self {
            Self::Limit { bounds, .. } => match bounds.rows.unwrap_or(u64::MAX) {
                rows if bounds.offset == 0 => out.put("limit", rows.to_string()),
                rows => out.put("limit", format!("{rows} offset {}", bounds.offset)),
            },
            Self::Sort { keys, .. } => out.put("sort", format!("by {}", columns(keys))),
            Self::Aggregate { keys, .. } => out.put("aggregate", groups(keys)),
            Self::Fold { keys, .. } => out.put("fold", groups(keys)),
            Self::Merge { keys: 0 } => out.put("merge", "concatenate the shards' rows"),
            Self::Merge { keys } => out.put("merge", format!("merge sort on {}", columns(keys))),
            Self::Join { inputs } => out.put("join", format!("{inputs} inputs by key")),
        }
    }
}
