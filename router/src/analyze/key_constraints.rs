//! The constraints that a statement's conditions place on its sharding keys.

use crate::analyze::instance::TableInstanceId;
use crate::parse::value_source::ValueSource;
use smallvec::SmallVec;
use sql::budget;
use std::collections::{BTreeMap, BTreeSet};

/// A column that can be constrained: its instance and its index in the sharding key, among the key columns
/// that a derived table returns, or among the object name columns of an information_schema table.
pub type KeyColumnRef = (TableInstanceId, usize);
/// The maximum number of keys that are derived from a condition.
pub const POINTS_MAX: usize = 10_000;

/// The possible values of one key column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Domain {
    /// One of the listed values.
    Points(Vec<ValueSource>),
    /// A range with inclusive bounds. An exclusive bound is widened to an inclusive one, which is safe.
    Between(Option<ValueSource>, Option<ValueSource>),
}

/// All key constraints of a statement. Each holds for every row that can affect the result.
#[derive(Debug, Clone, Default)]
pub struct KeyConstraints {
    /// The possible values of individual key columns.
    pub columns: BTreeMap<KeyColumnRef, Domain>,
    /// The possible whole keys of each instance.
    pub tuples: BTreeMap<TableInstanceId, Vec<SmallVec<[ValueSource; 2]>>>,
    /// Directed equalities: a constraint on the first column also holds for the second.
    pub edges: Vec<(KeyColumnRef, KeyColumnRef)>,
    /// Some values come from a list of rows, `(a, b) IN (...)`, in which MariaDB compares an integer with a
    /// string as doubles.
    pub has_row_list: bool,
}

impl KeyConstraints {
    /// Adds a constraint on one column (conjunction).
    pub fn and(&mut self, column: KeyColumnRef, domain: Domain) {
        self.columns
            .entry(column)
            .and_modify(|known| *known = narrower(known, &domain))
            .or_insert(domain);
    }

    /// The disjunction of two constraint sets: the union of the whole keys that each specifies.
    pub fn or(
        &self,
        other: &KeyConstraints,
        widths: impl Fn(TableInstanceId) -> usize,
    ) -> KeyConstraints {
        let mut out = KeyConstraints {
            has_row_list: self.has_row_list || other.has_row_list,
            ..Default::default()
        };
        let of_columns = self.columns.keys().map(|(i, _)| i);
        for &i in BTreeSet::from_iter(of_columns.chain(self.tuples.keys())) {
            let n = widths(i);
            if let (Some(mut a), Some(b)) = (self.points(i, n), other.points(i, n))
                && a.len() + b.len() <= POINTS_MAX
            {
                a.extend(b);
                out.tuples.insert(i, a);
            }
        }
        out
    }

    /// Propagates constraints along the edges until a fixed point is reached.
    pub(crate) fn propagate(&mut self) {
        for _ in 0..=self.edges.len() {
            let mut changed = false;
            for (from, to) in self.edges.clone() {
                budget::spend(8);
                if self.columns.contains_key(&to) {
                    continue;
                }
                let implied = self.columns.get(&from).cloned().or_else(|| {
                    // Tuples of a single-column key are a set of values.
                    let tuples = self.tuples.get(&from.0)?;
                    let applies =
                        !self.tuples.contains_key(&to.0) && tuples.iter().all(|k| k.len() == 1);
                    let points = tuples.iter().filter_map(|k| k.first().copied());
                    applies.then(|| Domain::Points(points.collect()))
                });
                let Some(domain) = implied else { continue };
                if let Domain::Points(points) = &domain {
                    // The plan has further copies.
                    budget::allocate(4 * size_of_val(points.as_slice()));
                }
                self.columns.insert(to, domain);
                changed = true;
            }
            if !changed {
                return;
            }
        }
    }

    /// The possible whole keys of instance `id`, whose key has `width` columns; `None` if unknown.
    pub fn points(
        &self,
        id: TableInstanceId,
        width: usize,
    ) -> Option<Vec<SmallVec<[ValueSource; 2]>>> {
        if let Some(t) = self.tuples.get(&id) {
            budget::spend(t.len());
            return Some(t.clone());
        }
        let mut out: Vec<SmallVec<[ValueSource; 2]>> = vec![SmallVec::new()];
        for k in 0..width {
            let Some(Domain::Points(values)) = self.columns.get(&(id, k)) else {
                return None;
            };
            if out.len() * values.len() > POINTS_MAX {
                return None;
            }
            budget::allocate(out.len() * values.len() * size_of::<ValueSource>());
            out = out
                .iter()
                .flat_map(|head| {
                    values.iter().map(move |v| {
                        let mut key = head.clone();
                        key.push(*v);
                        key
                    })
                })
                .collect();
        }
        Some(out)
    }

    /// The lower and upper bound of the first key column of instance `i`.
    pub fn bounds(&self, i: TableInstanceId) -> Option<(Option<ValueSource>, Option<ValueSource>)> {
        match self.columns.get(&(i, 0)) {
            Some(Domain::Between(l, h)) => Some((*l, *h)),
            _ => None,
        }
    }
}

/// Combines two constraints on one column into one that they imply: the shorter value list, or both bounds.
fn narrower(left: &Domain, right: &Domain) -> Domain {
    match (left, right) {
        (Domain::Points(x), Domain::Points(y)) if y.len() < x.len() => right.clone(),
        (Domain::Points(_), _) => left.clone(),
        (_, Domain::Points(_)) => right.clone(),
        (Domain::Between(l1, h1), Domain::Between(l2, h2)) => {
            Domain::Between(l1.or(*l2), h1.or(*h2))
        }
    }
}
