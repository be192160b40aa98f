//! Conditions that every row of a table which matters satisfies, and that a server may be asked to check in
//! advance: nothing that the statement can notice gets lost by it.
//!
//! Comparisons of columns with values of their own kind cannot fail or warn, and mean the same everywhere.
//! Other conditions on one row need the session's settings and clock, and count only if no shard warns of
//! them or fails. Leaving one out is always right.

mod kinds;
mod of_row;

use crate::analyze::Analysis;
use crate::analyze::block::{FromItem, Join, JoinKind, Meaning, Piece};
use crate::analyze::instance::TableInstanceId;
use crate::args::Source;
use kinds::Kinds;
use sql::TokenRange;

pub use kinds::ComparedKind;

/// A condition on the rows of one table instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restriction {
    /// Where it stands.
    pub tokens: TokenRange,
    /// Columns that it names: where, and which.
    pub columns: Vec<(TokenRange, String)>,
    /// It is quiet and the same in every session if its values turn out to be of these kinds; `None` if it
    /// never is.
    pub values: Option<Vec<(Source, ComparedKind)>>,
    /// Otherwise, a shard can compute it under the session's settings.
    pub is_of_row: bool,
    /// Those of its columns that are of the type TIMESTAMP.
    pub timestamps: Vec<String>,
}

/// The conditions that a row of an instance must satisfy, with rows of others, to matter.
pub(super) struct Restricting<'s, 'a> {
    /// Of ON and WHERE.
    pub pieces: Vec<&'s Piece<'a>>,
    /// The joins that these are of, for their USING.
    pub joins: Vec<&'s Join<'a>>,
}

impl<'a> Analysis<'a> {
    /// What restricts an instance, besides what may have been misread.
    pub(crate) fn restrictions(&self, i: TableInstanceId) -> Vec<Restriction> {
        if self.doubt.is_some() || !self.is_understood {
            return Vec::new();
        }
        let all = self.restricting(i).pieces.into_iter();
        all.filter_map(|p| self.restriction(i, p)).collect()
    }

    pub(super) fn restricting(&self, i: TableInstanceId) -> Restricting<'_, 'a> {
        let block = &self.blocks[self.instances[i].block];
        let mut joins = Vec::new();
        let may_be_missing = block
            .from
            .iter()
            .find_map(|item| through(item, i, &mut joins));
        let mut pieces: Vec<_> = joins.iter().flat_map(|join| &join.on).collect();
        // WHERE looks at rows of an outer join that have no partner, too.
        if may_be_missing == Some(false) {
            pieces.extend(&block.conditions);
        }
        Restricting { pieces, joins }
    }

    /// True if an outer join may put NULLs in the place of its columns, or that is not known.
    pub(crate) fn may_be_missing(&self, i: TableInstanceId) -> bool {
        let block = &self.blocks[self.instances[i].block];
        let mut from = block.from.iter();
        !from.any(|item| through(item, i, &mut Vec::new()) == Some(false))
    }

    fn restriction(&self, i: TableInstanceId, piece: &Piece<'_>) -> Option<Restriction> {
        let tokens = piece.tokens?;
        let alone = piece.queries.is_empty() && !piece.reads_variables && !piece.is_odd;
        if !alone {
            return None;
        }
        let mut columns = Vec::new();
        for column in piece.columns.iter().filter(|c| !self.is_unit(c)) {
            if column.meaning != Meaning::Instance(i) {
                return None;
            }
            columns.push((column.tokens?, column.name.last()?.value.clone()));
        }
        let table = self.instances[i].table().filter(|_| !columns.is_empty())?;
        columns.sort_by_key(|(place, _)| place.start);
        let mut kinds = Kinds::new(&table.definition, self.tokens);
        let values = kinds.predicate(piece.expr).map(|()| kinds.values);
        let is_of_row = self.is_of_row(piece, table);
        let defined = columns.iter().flat_map(|(_, c)| table.definition.column(c));
        let timestamps = defined.filter(|c| c.base_type() == "timestamp");
        let timestamps = timestamps.map(|c| c.name.clone()).collect();
        (values.is_some() || is_of_row).then_some(Restriction {
            tokens,
            columns,
            values,
            is_of_row,
            timestamps,
        })
    }
}

/// Adds the joins whose conditions restrict an instance of this part of FROM. `None` if it is not in
/// it; else whether an outer join may put NULLs in the place of its columns.
fn through<'s, 'a>(
    item: &'s FromItem<'a>,
    i: TableInstanceId,
    out: &mut Vec<&'s Join<'a>>,
) -> Option<bool> {
    match item {
        FromItem::Instance(own) => (*own == i).then_some(false),
        FromItem::Unknown => None,
        FromItem::Join(join) => {
            let left = through(&join.left, i, out);
            let is_left = left.is_some();
            let below = match left {
                Some(below) => below,
                None => through(&join.right, i, out)?,
            };
            let (restricts, nulls) = match join.kind {
                JoinKind::Inner | JoinKind::Straight => (true, false),
                JoinKind::Left => (!is_left, !is_left),
                JoinKind::Right => (is_left, is_left),
            };
            if restricts && !below {
                out.push(join);
            }
            Some(below || nulls)
        }
    }
}

#[cfg(test)]
mod tests;
