//! Finds and compares the columns in the rows that the shards send for a merge.

use super::abort::Abort;
use super::value::ColumnReader;
use crate::worker::Worker;
use router::analyze::comparison::Comparison;
use router::bind::merge::MergeRoute;
use router::plan::select::merge::{ColumnAt, Combine, SortKey};
use shard::commands::collation::Pad;
use std::collections::HashMap;
use wire::cells::RowShape;

/// The client's columns, followed by the hidden columns.
pub(super) struct RowLayout<'a> {
    pub shape: RowShape<'a>,
    /// The number of columns that the client sees.
    pub visible: usize,
    /// The padding of each collation that can be compared by weight strings.
    pads: HashMap<&'a str, Pad>,
    worker: &'a Worker,
}

impl<'a> RowLayout<'a> {
    pub(super) async fn of(
        worker: &'a Worker,
        route: &'a MergeRoute,
        shape: RowShape<'a>,
    ) -> Result<Self, Abort> {
        let columns = route.groups.iter().flat_map(|g| &g.columns);
        let extremes = columns.filter_map(|c| match c {
            Combine::Extreme(key) => Some(key),
            _ => None,
        });
        let mut pads = HashMap::new();
        for key in route.keys.iter().chain(&route.output_order).chain(extremes) {
            if let (Comparison::Text(collation), Some(shard)) = (&key.by, route.shards.first()) {
                let pad = worker.pad_of(*shard, collation).await?;
                pads.insert(collation.as_str(), pad.ok_or(Abort::Unsupported)?);
            }
        }
        Ok(Self {
            shape,
            visible: shape.columns.len().saturating_sub(route.hidden),
            pads,
            worker,
        })
    }

    /// Returns the index of a column in a row.
    pub(super) fn index_of(&self, at: ColumnAt) -> usize {
        match at {
            ColumnAt::Visible(n) => n,
            ColumnAt::Hidden(n) => self.visible + n,
        }
    }

    /// Returns the reader of a numeric column.
    pub(super) fn number(&self, at: ColumnAt) -> Option<ColumnReader> {
        ColumnReader::of_value(&self.shape, self.index_of(at))
    }

    /// Returns the reader of a key; `None` if its values cannot be compared exactly.
    pub(super) fn reader(&self, key: &SortKey) -> Option<ColumnReader> {
        let pad = match &key.by {
            Comparison::Text(collation) => self.pads.get(collation.as_str()).cloned(),
            _ => None,
        };
        let mut reader = ColumnReader::new(&self.shape, self.index_of(key.at), &key.by, pad)?;
        reader.is_descending = key.is_descending;
        Some(reader)
    }

    /// Returns readers that order rows as a server's sort does.
    pub(super) fn order(&self, keys: &[SortKey]) -> Result<Vec<ColumnReader>, Abort> {
        let flavor = self.worker.flavor.get();
        let sort_bytes = self.worker.default_sort_bytes.get();
        let reader = |key| Some(self.reader(key)?.of_sorted(flavor, sort_bytes));
        let readers = keys.iter().map(|key| reader(key).ok_or(Abort::Unsupported));
        readers.collect()
    }
}
