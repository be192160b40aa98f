//! Limit pushdown: finds tables of which only the first rows are needed. This applies to the LIMIT of a block
//! whose conditions and order refer to one table, and to EXISTS, which needs one row.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, FromItem, JoinKind, OrderItem};
use crate::analyze::condition::source;
use crate::analyze::instance::TableInstanceId;
use crate::parse::value_source::ValueSource;
use catalog::definition::{Column, TableDefinition};

/// The order and number of the rows needed from an instance, among those that satisfy its pushed predicates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitPushdown {
    /// The sort columns, each with true for DESC.
    pub order: Vec<(String, bool)>,
    /// The sort columns include the whole primary key, so there are no ties.
    pub is_total: bool,
    /// A sort column is a character or binary string, whose compared length depends on the session's
    /// max_sort_length.
    pub sorts_strings: bool,
    /// The LIMIT row count; `None` means one row.
    pub limit: Option<ValueSource>,
    /// The number of rows to skip.
    pub offset: Option<ValueSource>,
}

impl LimitPushdown {
    /// Appends the primary key to the order, so that no rows tie.
    pub(crate) fn break_ties(&mut self, table: &TableDefinition) {
        let is_descending = self.order.last().is_some_and(|(_, d)| *d);
        for column in tie_breakers(table) {
            if self.order.iter().all(|(c, _)| c != column) {
                self.order.push((column.clone(), is_descending));
            }
            self.is_total = true;
            self.sorts_strings |= table.column(column).is_some_and(is_string);
        }
    }
}

/// The primary key columns that break ties in a sort order; empty if the table has no usable key. They take
/// the direction of the last sort column, as in a scan of an index on that column.
pub(crate) fn tie_breakers(table: &TableDefinition) -> &[String] {
    // The names are added to statements in the client's character set.
    let primary = table
        .whole_primary_key()
        .filter(|k| k.columns.iter().all(|c| c.is_ascii()));
    primary.map_or(&[], |k| &k.columns)
}

fn is_string(column: &Column) -> bool {
    let kind = column.base_type();
    kind.ends_with("char") || kind.ends_with("binary")
}

impl<'a> Analysis<'a> {
    /// The limit pushdown for an instance, if only its first rows are needed. The caller must check for
    /// SQL_CALC_FOUND_ROWS.
    pub fn limit_pushdown(&self, i: TableInstanceId) -> Option<LimitPushdown> {
        let block = &self.blocks[self.instances[i].block];
        self.limit_of(block, i)
            .filter(|_| self.preserves_rows(block, i))
    }

    /// The LIMIT of a block that does not combine rows, if it is ordered by columns of `instance` only.
    pub(crate) fn limit_of(
        &self,
        block: &Block<'a>,
        instance: TableInstanceId,
    ) -> Option<LimitPushdown> {
        let is_ungrouped = block.group_by.is_empty()
            && block.having.is_empty()
            && !block.is_distinct()
            && !self.combines_rows(block);
        if !self.is_exactly_analyzed() || !is_ungrouped {
            return None;
        }
        let (order, limit, offset) = match block.query {
            None if block.instances.len() > 1 => return None,
            None => (&block.order_by, &block.limit, &None),
            Some(id) => {
                // The LIMIT of a UNION does not belong to the block.
                self.block_of(id)?;
                let q = &self.queries[id];
                (&q.order_by, &q.limit, &q.offset)
            }
        };
        if limit.is_none() && !self.is_under_exists(block) {
            return None;
        }
        let number = |expression: &Option<AnalyzedExpr<'_>>| match expression {
            Some(expression) => source(self.tokens, expression.expr).map(Some),
            None => Some(None),
        };
        let order = order
            .iter()
            .map(|item| self.sorted_by(block, instance, item));
        let order: Vec<(String, bool)> = order.collect::<Option<_>>()?;
        let is_sorted_by = |column: &String| order.iter().any(|(c, _)| c == column);
        let table = self.instances[instance].table();
        let primary = table.and_then(|t| t.definition.whole_primary_key());
        let mut sorting = order
            .iter()
            .filter_map(|(c, _)| table?.definition.column(c));
        Some(LimitPushdown {
            sorts_strings: sorting.any(is_string),
            is_total: primary.is_some_and(|k| k.columns.iter().all(is_sorted_by)),
            order,
            limit: number(limit)?,
            offset: number(offset)?,
        })
    }

    /// True if each row of `id` that satisfies its pushed predicates yields at least one row of the block.
    fn preserves_rows(&self, block: &Block<'a>, id: TableInstanceId) -> bool {
        let [item] = &block.from[..] else {
            return false;
        };
        let mut preserved = item;
        while let FromItem::Join(join) = preserved
            && join.kind == JoinKind::Left
        {
            preserved = &join.left;
        }
        matches!(preserved, FromItem::Instance(first) if *first == id)
            && self.pushdown_predicates(id).len() == block.conditions.len()
    }

    /// True if a block's query is the operand of EXISTS.
    pub(crate) fn is_under_exists(&self, block: &Block<'_>) -> bool {
        let tokens = block.query.and_then(|q| self.queries[q].tokens);
        let word = tokens.and_then(|t| t.start.checked_sub(2));
        let outline = self.outline.as_ref().zip(word);
        outline.is_some_and(|(outline, at)| outline.is_word(at, &["EXISTS"]))
    }

    /// The column of `id` that an ORDER BY item refers to, with true for DESC.
    fn sorted_by(
        &self,
        block: &Block<'a>,
        id: TableInstanceId,
        item: &OrderItem<'a>,
    ) -> Option<(String, bool)> {
        let named = block.resolved(&item.value)?.plain_column()?;
        let table = self.instances[id].table().filter(|t| !t.is_view())?;
        let column = table.definition.column(&named.name.last()?.value)?;
        // The compared prefix of a long value depends on the session and on the server's plan.
        let is_long = ["text", "blob", "json"].map(|t| column.base_type().ends_with(t));
        let fits = named.binding == Binding::Instance(id) && !is_long.contains(&true);
        fits.then(|| (column.name.clone(), item.is_descending))
    }
}
