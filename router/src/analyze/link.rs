//! Links between tables: a row of one matters only if a column of it equals a column of some row of another.
//! Joins, IN and EXISTS say so. Once the other's rows are known, their values find the rows of the first
//! (semi-join reduction: Bernstein and Chiu, 1981).
//!
//! Each link holds whatever rows the tables have, so links may be used in any order and any number.

mod through_queries;

use crate::analyze::Analysis;
use crate::analyze::block::{Block, Join, Meaning, NamedColumn, Piece, QueryId};
use crate::analyze::expression::is_name;
use crate::analyze::instance::{Has, TableInstanceId};
use catalog::SameName;
use catalog::definition::Column;
use sqlparser::ast::{BinaryOperator, Expr};

/// A column of a table instance.
type End<'a> = (TableInstanceId, &'a str);

/// Rows of `to` matter only if their value is one that `from` has. Both are tables of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The instance and its column that give values.
    pub from: (TableInstanceId, String),
    /// The instance and its column that are looked up by them.
    pub to: (TableInstanceId, String),
    /// What both columns hold.
    pub kind: LinkKind,
    /// It holds only if `from` has one row at most: more are an error, which takes a row of `to` to show.
    pub is_scalar: bool,
}

/// Types whose values a column compares with as literals just as it does with another column of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkKind {
    /// Whole numbers of any width.
    Integer,
    /// DECIMAL.
    Decimal,
    /// CHAR and VARCHAR of one collation.
    Text,
    /// The same of a character set that UTF-8 may change: only ASCII without `?` is surely what is stored.
    Ascii,
    /// BINARY and VARBINARY.
    Bytes,
    /// DATE, or DATETIME of one precision.
    Moment,
    /// MariaDB's UUID.
    Uuid,
}

impl LinkKind {
    fn of(column: &Column) -> Option<Self> {
        Some(match column.base_type() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => Self::Integer,
            "decimal" => Self::Decimal,
            "char" | "varchar" if column.may_change_in_utf8() => Self::Ascii,
            "char" | "varchar" => Self::Text,
            "binary" | "varbinary" => Self::Bytes,
            "date" | "datetime" => Self::Moment,
            "uuid" => Self::Uuid,
            _ => return None,
        })
    }

    fn of_both(a: &Column, b: &Column) -> Option<Self> {
        let kind = Self::of(a).filter(|kind| Self::of(b) == Some(*kind))?;
        let is_alike = match kind {
            Self::Text | Self::Ascii => a.collation == b.collation,
            Self::Moment | Self::Decimal => a.data_type == b.data_type,
            Self::Integer | Self::Bytes | Self::Uuid => true,
        };
        is_alike.then_some(kind)
    }
}

impl<'a> Analysis<'a> {
    /// All links of the statement; none if it may have been misread.
    pub fn links(&self) -> Vec<Link> {
        if !self.is_read_exactly() {
            return Vec::new();
        }
        let (mut pairs, mut links) = (Vec::new(), Vec::new());
        for i in 0..self.instances.len() {
            let restricting = self.restricting(i);
            for piece in restricting.pieces {
                let all = self.said_by(piece).into_iter();
                pairs.extend(all.filter(|(_, to)| to.0 == i));
                pairs.extend(self.looked_up_by(piece, i));
                links.extend(self.scalar(piece, i));
            }
            for join in restricting.joins {
                pairs.extend(self.using(join).filter(|(_, to)| to.0 == i));
            }
        }
        for link in pairs.into_iter().filter_map(|pair| self.link(pair)) {
            if !links.contains(&link) {
                links.push(link);
            }
        }
        links
    }

    fn link(&self, (from, to): (End<'a>, End<'a>)) -> Option<Link> {
        let (from, to) = (self.values_come_from(from)?, self.rows_come_from(to)?);
        let (source, target) = (self.stored(from)?, self.stored(to)?);
        let kind = LinkKind::of_both(source, target)?;
        (from.0 != to.0).then(|| Link {
            from: (from.0, source.name.clone()),
            to: (to.0, target.name.clone()),
            kind,
            is_scalar: false,
        })
    }

    /// The column of a table, if the statement sees the values that are stored: later parts of an UPDATE see
    /// what earlier ones have assigned.
    fn stored(&self, (i, name): End<'_>) -> Option<&Column> {
        let table = self.instances[i].table().filter(|t| !t.is_view())?;
        let column = table.definition.column(name)?;
        let follows = column.generated.is_some() || column.on_update.is_some();
        let is_it = |assigned: &str| assigned.is_name(name) || assigned.is_name("_rowid");
        let mut assigned = self.blocks.iter().flat_map(|b| &b.assignments);
        let changes = assigned.any(|a| follows || a.column.iter().any(|n| is_it(&n.value)));
        (!changes).then_some(column)
    }

    /// Pairs (from, to): where a condition is true, `to` has a value of `from`.
    fn said_by(&self, piece: &Piece<'a>) -> Vec<(End<'a>, End<'a>)> {
        if let Some((a, b)) = self.equal_columns(piece) {
            return vec![(a, b), (b, a)];
        }
        let [query] = piece.queries[..] else {
            return Vec::new();
        };
        match piece.expr {
            Expr::Exists { negated: false, .. } => self.correlations(query),
            Expr::InSubquery {
                expr,
                negated: false,
                ..
            } if is_name(expr) => {
                let outer = piece.columns.first().and_then(|c| self.end(c));
                self.only_item(query).zip(outer).into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Of `i.column = (SELECT column FROM table ...)`.
    fn scalar(&self, piece: &Piece<'a>, i: TableInstanceId) -> Option<Link> {
        let ((Expr::Subquery(_), column) | (column, Expr::Subquery(_))) = operands(piece.expr)?
        else {
            return None;
        };
        let outer = self.end(piece.columns.first().filter(|_| is_name(column))?)?;
        let query = *piece.queries.first()?;
        let (block, inner) = (self.block_of(query)?, self.only_item(query)?);
        let is_of_one_table =
            block.instances.len() == 1 && self.instances[inner.0].table().is_some();
        let link = self
            .link((inner, outer))
            .filter(|_| outer.0 == i && is_of_one_table && !block.has_rollup)?;
        Some(Link {
            is_scalar: true,
            ..link
        })
    }

    /// Of `i.column IN (SELECT ...)`: rows of the subquery with values that `i` lacks decide nothing.
    fn looked_up_by(&self, piece: &Piece<'a>, i: TableInstanceId) -> Option<(End<'a>, End<'a>)> {
        let (Expr::InSubquery { expr, negated, .. }, [query]) = (piece.expr, &piece.queries[..])
        else {
            return None;
        };
        let outer = self.end(piece.columns.first().filter(|_| is_name(expr))?)?;
        let inner = self.only_item(*query)?;
        // To NOT IN it matters whether there is a NULL, and to a NULL whether there is anything.
        let is_never_null = |end| self.stored(end).is_some_and(|c| !c.nullable);
        let holds = !negated || is_never_null(outer) && is_never_null(inner);
        (holds && outer.0 == i && self.is_apart_by(*query, inner)).then_some((outer, inner))
    }

    /// Pairs (inner, outer) of the equalities that each row of a subquery satisfies.
    fn correlations(&self, query: QueryId) -> Vec<(End<'a>, End<'a>)> {
        // An aggregate gives a row where there is none.
        let has_rows = |b: &&Block<'_>| !b.has_rollup && !self.combines_rows(b);
        let Some(block) = self.block_of(query).filter(has_rows) else {
            return Vec::new();
        };
        let equal = block
            .conditions
            .iter()
            .filter_map(|p| self.equal_columns(p));
        let pairs = equal.flat_map(|(a, b)| [(a, b), (b, a)]);
        pairs
            .filter(|(from, _)| block.instances.contains(&from.0))
            .collect()
    }

    /// The columns that USING compares, in both directions, where one table of each side has them.
    fn using<'s>(&'s self, join: &'s Join<'a>) -> impl Iterator<Item = (End<'a>, End<'a>)> + 's {
        let equal = join.using.iter().filter_map(|column| {
            let name = &*column.value;
            let left = self.owner(&join.left.instances(), name)?;
            Some((left, self.owner(&join.right.instances(), name)?))
        });
        equal.flat_map(|(a, b)| [(a, b), (b, a)])
    }

    /// The only one of some instances that may have a column.
    fn owner(&self, among: &[TableInstanceId], name: &'a str) -> Option<End<'a>> {
        let may_have = |i: &&usize| self.instances[**i].has_column(name) != Has::No;
        let mut owners = among.iter().filter(may_have);
        let first = *owners.next()?;
        owners.next().is_none().then_some((first, name))
    }

    /// The columns of `a = b`.
    fn equal_columns(&self, piece: &Piece<'a>) -> Option<(End<'a>, End<'a>)> {
        let (left, right) = operands(piece.expr)?;
        match &piece.columns[..] {
            [a, b] if is_name(left) && is_name(right) => self.end(a).zip(self.end(b)),
            _ => None,
        }
    }

    fn end(&self, column: &NamedColumn<'a>) -> Option<End<'a>> {
        let Meaning::Instance(i) = column.meaning else {
            return None;
        };
        let name = &*column.name.last()?.value;
        // To a subquery, a bare name may mean an item of a select list around it.
        let around = self.blocks.iter().filter_map(|b| b.around);
        let mut aliases = around
            .flat_map(|b| &self.blocks[b].items)
            .filter_map(|i| i.alias);
        let may_be_item = column.name.len() == 1 && aliases.any(|a| a.value.is_name(name));
        (!may_be_item).then_some((i, name))
    }
}

/// Both sides of `=`.
fn operands(e: &Expr) -> Option<(&Expr, &Expr)> {
    match e {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } => Some((left, right)),
        _ => None,
    }
}
