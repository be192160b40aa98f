//! Tables of which the first rows alone matter: LIMIT of a block whose conditions and order are all about one
//! table, and EXISTS, for which one row does.

use crate::analyze::Analysis;
use crate::analyze::block::{Block, FromItem, JoinKind, Meaning, OrderItem, Piece, Query};
use crate::analyze::condition::source;
use crate::analyze::instance::TableInstanceId;
use crate::args::Source;

/// How many of the rows that satisfy all restrictions of an instance matter, and which.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstRows {
    /// Columns that sort them, each with true for DESC.
    pub order: Vec<(String, bool)>,
    /// They are a whole primary key: no rows tie.
    pub is_total: bool,
    /// One of them is a text or bytes, of which a session may sort by more or less (max_sort_length).
    pub sorts_texts: bool,
    /// LIMIT; `None` for one row.
    pub limit: Option<Source>,
    /// Rows before those of LIMIT.
    pub offset: Option<Source>,
}

impl<'a> Analysis<'a> {
    /// The first rows of an instance, if no others matter. SQL_CALC_FOUND_ROWS is the caller's to look for.
    pub fn first_rows(&self, i: TableInstanceId) -> Option<FirstRows> {
        let block = &self.blocks[self.instances[i].block];
        self.limit_of(block, i)
            .filter(|_| self.gives_each_row(block, i))
    }

    /// The LIMIT of a block whose rows are not put together, if its order is that of an instance.
    pub(super) fn limit_of(&self, block: &Block<'a>, i: TableInstanceId) -> Option<FirstRows> {
        let keeps_rows_apart = block.group_by.is_empty()
            && block.having.is_empty()
            && !block.is_distinct()
            && !self.combines_rows(block);
        if !self.is_read_exactly() || !keeps_rows_apart {
            return None;
        }
        let (order, limit, offset) = match block.query {
            None if block.instances.len() > 1 => return None,
            None => (&block.order_by, &block.limit, &None),
            Some(id) => {
                // That of a UNION is not the block's.
                self.block_of(id)?;
                let q = &self.queries[id];
                (&q.order_by, &q.limit, &q.offset)
            }
        };
        let is_exists = || {
            block
                .query
                .is_some_and(|q| self.is_exists(&self.queries[q]))
        };
        if limit.is_none() && !is_exists() {
            return None;
        }
        let number = |piece: &Option<Piece<'_>>| match piece {
            Some(piece) => source(self.tokens, piece.expr).map(Some),
            None => Some(None),
        };
        let order = order.iter().map(|item| self.sorted_by(block, i, item));
        let order: Vec<(String, bool)> = order.collect::<Option<_>>()?;
        let mut keys = self.instances[i]
            .table()
            .into_iter()
            .flat_map(|t| &t.definition.unique_keys);
        let primary = keys.find(|k| k.name == "PRIMARY" && k.partial.is_empty());
        let is_sorted_by = |column: &String| order.iter().any(|(c, _)| c == column);
        let table = self.instances[i].table();
        let mut sorting = order
            .iter()
            .filter_map(|(c, _)| table?.definition.column(c));
        Some(FirstRows {
            sorts_texts: sorting.any(|c| {
                ["char", "binary"]
                    .iter()
                    .any(|t| c.base_type().ends_with(t))
            }),
            is_total: primary.is_some_and(|k| k.columns.iter().all(is_sorted_by)),
            order,
            limit: number(limit)?,
            offset: number(offset)?,
        })
    }

    /// True if each row of `i` that satisfies its restrictions gives at least one row of the block.
    fn gives_each_row(&self, block: &Block<'a>, i: TableInstanceId) -> bool {
        let [item] = &block.from[..] else {
            return false;
        };
        let mut kept = item;
        while let FromItem::Join(join) = kept
            && join.kind == JoinKind::Left
        {
            kept = &join.left;
        }
        matches!(kept, FromItem::Instance(first) if *first == i)
            && self.restrictions(i).len() == block.conditions.len()
    }

    fn is_exists(&self, query: &Query<'_>) -> bool {
        let word = query.tokens.and_then(|t| t.start.checked_sub(2));
        let outline = self.outline.as_ref().zip(word);
        outline.is_some_and(|(outline, at)| outline.is_word(at, &["EXISTS"]))
    }

    /// The column of `i` that an item of ORDER BY is.
    fn sorted_by(
        &self,
        block: &Block<'a>,
        i: TableInstanceId,
        item: &OrderItem<'a>,
    ) -> Option<(String, bool)> {
        let mut named = item.value.plain_column()?;
        if let Meaning::Item(n) = named.meaning {
            named = block.value(n)?.plain_column()?;
        }
        let table = self.instances[i].table().filter(|t| !t.is_view())?;
        let column = table.definition.column(&named.name.last()?.value)?;
        // How much of a long value is compared depends on the session and on the server's plan.
        let is_long = ["text", "blob", "json"].map(|t| column.base_type().ends_with(t));
        let fits = named.meaning == Meaning::Instance(i) && !is_long.contains(&true);
        fits.then(|| (column.name.clone(), item.is_descending))
    }
}
