//! Checks from the shards' column definitions whether rows can be merged exactly, and derives their layout.

use super::decimal::Decimal;
use super::group::Aggregation;
use super::value::{ColumnReader, Value};
use crate::session::ExecError;
use crate::worker::Worker;
use router::analyze::comparison::Comparison;
use router::bind::merge::{MergeRoute, SortKey};
use router::plan::select::merge::{ColumnAt, Combine, Comparator};
use shard::commands::collation::Pad;
use std::cmp::Ordering;
use std::collections::HashMap;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::double_text::DECIMALS_FLOATING;
use wire::resultset::RowFormat;

/// MariaDB compares some floating-point columns as if they had 31 decimals.
const AMBIGUOUS_DISTANCE: f64 = 1e-31;

/// A HAVING condition that compares a column with a number.
pub(super) struct Condition {
    pub reader: ColumnReader,
    operator: Comparator,
    number: Decimal,
    /// `number` as a double, and the tolerance within which a floating-point value equals it.
    double: (f64, Option<f64>),
}

impl Condition {
    /// True if `value` satisfies the condition; NULL never does. `None` if servers disagree on the result.
    pub(super) fn holds(&self, value: &Value) -> Option<bool> {
        let number = match value {
            Value::Double(value) => return self.compare(*value).map(|o| self.operator.holds(o)),
            Value::Decimal(d) => Some(d.clone()),
            Value::Int(n) => Decimal::parse(n.to_string().as_bytes()),
            _ => None,
        };
        Some(number.is_some_and(|n| self.operator.holds(n.compare(&self.number))))
    }

    fn compare(&self, value: f64) -> Option<Ordering> {
        let (number, tolerance) = self.double;
        let distance = (value - number).abs();
        match tolerance {
            Some(tolerance) if distance < tolerance => Some(Ordering::Equal),
            None if distance > 0.0 && distance < AMBIGUOUS_DISTANCE => None,
            _ => value.partial_cmp(&number),
        }
    }
}

/// How the merge decodes, compares and combines rows.
pub(super) struct RowLayout {
    /// All columns: the client's, followed by the helper columns.
    pub columns: Vec<ResultColumn>,
    pub format: RowFormat,
    /// The number of columns that the client sees.
    pub visible: usize,
    /// The sort keys of the incoming rows.
    pub keys: Vec<ColumnReader>,
    /// The index and aggregation of each column in a group, visible columns first; `None` without grouping.
    pub groups: Option<Vec<(usize, Aggregation)>>,
    /// The HAVING conditions.
    pub having: Vec<Condition>,
    /// The sort keys of the outgoing groups; empty if groups keep the incoming order.
    pub output_order: Vec<ColumnReader>,
}

impl RowLayout {
    /// Derives the layout. Returns `None` if a column cannot be compared or summed exactly.
    pub(super) async fn of(
        worker: &Worker,
        route: &MergeRoute,
        columns: &[ResultColumn],
        format: RowFormat,
    ) -> Result<Option<Self>, ExecError> {
        let Some(pads) = pads(worker, route).await? else {
            return Ok(None);
        };
        let builder = LayoutBuilder {
            columns,
            format,
            visible: columns.len().saturating_sub(route.hidden),
            pads,
            mariadb: worker.flavor.get().mariadb,
            sort_bytes: worker.default_sort_bytes.get(),
        };
        Ok(builder.build(route))
    }

    /// Returns the index of a column in a row.
    pub(super) fn index_of(&self, at: ColumnAt) -> usize {
        match at {
            ColumnAt::Visible(n) => n,
            ColumnAt::Hidden(n) => self.visible + n,
        }
    }

    /// Returns the column types and format of the rows.
    pub(super) fn shape(&self) -> RowShape<'_> {
        RowShape {
            columns: &self.columns,
            format: self.format,
        }
    }
}

/// Returns the padding of each collation that is compared by weight strings, or `None` if one cannot be.
async fn pads(
    worker: &Worker,
    route: &MergeRoute,
) -> Result<Option<HashMap<String, Pad>>, ExecError> {
    let columns = route.groups.iter().flat_map(|g| &g.columns);
    let of_columns = columns.filter_map(|c| match c {
        Combine::Min(_, by) | Combine::Max(_, by) => Some(by),
        _ => None,
    });
    let keys = route.keys.iter().chain(&route.output_order).map(|k| &k.by);
    let mut out = HashMap::new();
    for by in keys.chain(of_columns) {
        let (Comparison::Text(collation), Some(shard)) = (by, route.shards.first()) else {
            continue;
        };
        match worker.pad_of(*shard, collation).await? {
            Some(pad) => out.insert(collation.clone(), pad),
            None => return Ok(None),
        };
    }
    Ok(Some(out))
}

/// Parses a HAVING constant, with its tolerance against a column: for fixed decimals, half a unit in the last
/// place.
fn parse_constant(digits: &[u8], decimals: u8) -> Option<(f64, Option<f64>)> {
    let digits = std::str::from_utf8(digits).ok()?;
    let own = digits.split_once('.').map_or(0, |(_, behind)| behind.len());
    let decimals = own.max(decimals.into());
    let tolerance = if decimals < DECIMALS_FLOATING.into() {
        Some(5.0 / 10u128.pow(decimals as u32 + 1) as f64)
    } else {
        None
    };
    Some((digits.parse().ok()?, tolerance))
}

struct LayoutBuilder<'s> {
    columns: &'s [ResultColumn],
    format: RowFormat,
    visible: usize,
    pads: HashMap<String, Pad>,
    mariadb: bool,
    /// The number of weight string bytes that servers sort by (`max_sort_length`).
    sort_bytes: usize,
}

impl LayoutBuilder<'_> {
    fn build(&self, route: &MergeRoute) -> Option<RowLayout> {
        let keys = |list: &[SortKey]| -> Option<Vec<ColumnReader>> {
            let reader = |k: &SortKey| self.reader(k.at, &k.by, k.is_descending);
            let readers = list.iter().map(reader);
            let readers = readers.map(|r| Some(r?.of_sorted(self.mariadb, self.sort_bytes)));
            readers.collect()
        };
        let groups = match &route.groups {
            None => None,
            Some(groups) if groups.columns.len() != self.visible => return None,
            Some(groups) => {
                let all = groups.columns.iter().enumerate();
                let added = groups.added.iter().map(|(n, c)| (self.visible + n, c));
                let all = all.chain(added).map(|(n, c)| Some((n, self.column(n, c)?)));
                Some(all.collect::<Option<Vec<_>>>()?)
            }
        };
        let having = route.having.iter().map(|h| {
            let reader = self.reader(h.at, &Comparison::Value, false)?;
            Some(Condition {
                double: parse_constant(&h.number, self.columns.get(reader.at)?.decimals)?,
                reader: Some(reader).filter(|r| r.is_exact_number() || r.is_double())?,
                operator: h.operator,
                number: Decimal::parse(&h.number)?,
            })
        });
        Some(RowLayout {
            keys: keys(&route.keys)?,
            output_order: keys(&route.output_order)?,
            having: having.collect::<Option<Vec<_>>>()?,
            groups,
            columns: self.columns.to_vec(),
            format: self.format,
            visible: self.visible,
        })
    }

    fn reader(&self, at: ColumnAt, by: &Comparison, is_descending: bool) -> Option<ColumnReader> {
        let at = match at {
            ColumnAt::Visible(n) => n,
            ColumnAt::Hidden(n) => self.visible + n,
        };
        let pad = match by {
            Comparison::Text(collation) => self.pads.get(collation).cloned(),
            _ => None,
        };
        let column = self.columns.get(at)?;
        ColumnReader::new((at, column), self.format, by, pad, is_descending)
    }

    fn column(&self, n: usize, combine: &Combine) -> Option<Aggregation> {
        let extreme = match combine {
            Combine::Min(at, by) | Combine::Max(at, by) => Some(self.reader(*at, by, false)?),
            _ => None,
        };
        let number = |at: usize| {
            let column = self.columns.get(at)?;
            ColumnReader::new((at, column), self.format, &Comparison::Value, None, false)
        };
        Aggregation::new(
            combine,
            (n, self.columns.get(n)?),
            self.visible,
            number,
            extreme,
        )
    }
}
