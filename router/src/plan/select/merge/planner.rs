//! Decides whether a query can be merged, and derives its sort keys and hidden columns.

use super::fold::RowOrder;
use super::{ColumnAt, Combine, Hidden, Limit, Merge, SortKey, Tail};
use crate::analyze::Analysis;
use crate::analyze::block::{
    AnalyzedExpr, Binding, Block, BlockId, BlockKind, Body, ColumnRef, ItemKind, OrderItem, Query,
};
use crate::analyze::calls::Call;
use crate::analyze::column_origin::Origin;
use crate::analyze::comparison::{Comparison, comparison, is_quiet, of_column};
use crate::analyze::condition::source;
use crate::parse::functions::BuiltIn;
use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;
use sql::{Op, TokenKind, TokenRange};
use sqlparser::ast::Expr;

/// The number of leading characters of a string that every server sorts by.
pub(super) const CHARS_MAX: u32 = 255;

/// Builds the merge plan for one SELECT.
pub(in crate::plan::select) struct MergePlanner<'s, 'a> {
    pub a: &'s Analysis<'a>,
    pub query: &'s Query<'a>,
    pub block: &'s Block<'a>,
    pub(crate) hidden: Vec<Hidden>,
    /// How hidden columns are combined across the rows of a group.
    pub(super) added: Vec<(ColumnAt, Combine)>,
    /// The sort key of each select item.
    pub(super) items: Vec<Option<SortKey>>,
    /// Each group lies on a single shard, so groups need no combining.
    pub has_whole_groups: bool,
    /// Pairs of tokens that were assumed to be equal.
    pub equal: Vec<(u32, u32)>,
    /// The row orders that order-dependent aggregates require within a group.
    pub(super) row_orders: Vec<RowOrder>,
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// `None` if the query has a feature that no merge supports.
    pub(super) fn new(analysis: &'s Analysis<'a>) -> Option<Self> {
        let query = analysis.queries.first()?;
        let Body::Block(id) = query.body else {
            return None;
        };
        let has_windows = analysis
            .calls
            .iter()
            .any(|c| c.combines_rows() && !c.is_aggregate());
        let is_of_shards = analysis.shard_local.is_some() || query.ctes.is_empty() && !has_windows;
        Self::of_block(analysis, id)
            .filter(|p| is_of_shards && !p.block.has_rollup && Self::is_supported(analysis))
    }

    /// True if the statement is fully analyzed, and each of its functions returns the same result on every
    /// server.
    fn is_supported(analysis: &Analysis<'_>) -> bool {
        let is_steady = |f: BuiltIn| !f.effects.counter && !f.effects.random;
        analysis.doubt.is_none()
            && analysis.is_understood
            && !analysis.has_unknown_syntax
            && !analysis.blocks.iter().any(|b| b.has_outer_aggregate)
            && analysis
                .calls
                .iter()
                .all(|c| c.function.is_some_and(is_steady))
    }

    /// Like `is_supported`, and each SELECT can be planned separately: a server may apply an ORDER BY that
    /// follows parentheses to the SELECT inside them.
    pub(in crate::plan::select) fn are_blocks_supported(analysis: &Analysis<'_>) -> bool {
        let is_plain = |p: &AnalyzedExpr<'_>| p.calls.is_empty() && p.queries.is_empty();
        let mut others = analysis
            .queries
            .iter()
            .filter(|q| !matches!(q.body, Body::Block(_)));
        Self::is_supported(analysis) && others.all(|q| q.expressions().into_iter().all(is_plain))
    }

    /// Starts planning one SELECT of a statement.
    pub(in crate::plan::select) fn of_block(
        analysis: &'s Analysis<'a>,
        id: BlockId,
    ) -> Option<Self> {
        let block = &analysis.blocks[id];
        let (BlockKind::Select(select), query) = (block.kind, &analysis.queries[block.query?])
        else {
            return None;
        };
        let plain = query.ast.fetch.is_none() && select.into.is_none();
        plain.then_some(Self {
            a: analysis,
            query,
            block,
            hidden: Vec::new(),
            added: Vec::new(),
            items: Vec::new(),
            has_whole_groups: false,
            equal: Vec::new(),
            row_orders: Vec::new(),
        })
    }

    /// Records the sort key of each select item, and returns the last token of the select list.
    pub(super) fn read_items(&mut self) -> Option<u32> {
        let whole = self.block.clauses?.items?.content;
        let has_star = |k: &ItemKind<'_>| !matches!(k, ItemKind::Value(_));
        if !self.block.items.iter().any(|i| has_star(&i.kind)) {
            let block = self.block;
            for n in 0..block.items.len() {
                let key = self.item_key(n);
                self.items.push(key);
            }
        }
        whole.end.checked_sub(1)
    }

    /// The function calls of the query itself, excluding its subqueries.
    pub(super) fn calls(&self) -> impl Iterator<Item = &'s Call> {
        let expressions = self
            .block
            .expressions()
            .into_iter()
            .chain(self.query.expressions());
        let a = self.a;
        expressions.flat_map(move |p| p.calls.iter().map(move |c| &a.calls[*c]))
    }

    /// True if the query has window functions.
    pub(in crate::plan::select) fn has_windows(&self) -> bool {
        self.calls().any(|c| c.combines_rows() && !c.is_aggregate())
    }

    /// Builds the merge plan.
    pub(super) fn merge(mut self) -> Option<Merge> {
        let last_item = self.read_items()?;
        let aggregates = self.calls().any(Call::is_aggregate);
        if aggregates || !self.block.group_by.is_empty() || self.block.is_distinct() {
            return self.grouped(last_item);
        }
        if !self.block.having.is_empty() {
            return None;
        }
        let mut keys = self.order_keys()?;
        if keys.is_empty() && self.query.limit.is_some() {
            keys = self.default_scan_order()?;
        }
        self.rows(last_item, keys, Vec::new())
    }

    /// The sort keys of ORDER BY.
    pub(super) fn order_keys(&mut self) -> Option<Vec<SortKey>> {
        let items = self.query.order_by.iter();
        let keys = items.map(|item| {
            let key = self.order_key(item);
            let key = key.or_else(|| self.computed_key(self.resolve_alias(&item.value)?))?;
            Some(key.descending(item.is_descending))
        });
        keys.collect()
    }

    /// Plans a merge without grouping, ordered by `keys`. The shards sort by `sort` if the client gave no
    /// order.
    pub(super) fn rows(
        self,
        last_item: u32,
        keys: Vec<SortKey>,
        sort: Vec<(TokenRange, bool)>,
    ) -> Option<Merge> {
        let tail = Tail {
            after_token: self.block.clauses?.end.checked_sub(1)?,
            sort,
            limit: self.query.clauses.limit.map(|c| c.whole),
            ..Tail::default()
        };
        Some(Merge {
            last_item,
            limit: self.limit(true)?,
            hidden: self.hidden,
            keys,
            tail,
            equal: self.equal,
            ..Merge::default()
        })
    }

    /// The order in which a single server usually scans a table: by primary key, if that is easy to compare.
    /// Applications rely on the oldest rows coming first. The shards get no ORDER BY for it, because they
    /// would read and lock more than the first rows. `None` if a server would start with different rows.
    fn default_scan_order(&mut self) -> Option<Vec<SortKey>> {
        if self.has_windows() {
            return None;
        }
        Some(self.by_primary_key().unwrap_or_default())
    }

    fn by_primary_key(&mut self) -> Option<Vec<SortKey>> {
        let [instance] = self.block.instances[..] else {
            return None;
        };
        let instance = &self.a.instances[instance];
        let definition = &instance.table()?.definition;
        let primary = definition.whole_primary_key()?;
        let all = primary.columns.iter().map(|c| of_column(definition, c));
        if !all.into_iter().all(|by| by == Some(Comparison::Value)) {
            return None;
        }
        let alias = quote_name(&instance.alias);
        let columns = primary.columns.iter();
        let names: Vec<_> = columns
            .map(|c| format!("{alias}.{}", quote_name(c)))
            .collect();
        let key = |name| self.add(Hidden::column(name), Comparison::Value);
        Some(names.into_iter().map(key).collect())
    }

    /// The LIMIT clause, if any. The outer `None` means that its operands cannot be read.
    pub(in crate::plan::select) fn limit(&self, is_pushed: bool) -> Option<Option<Limit>> {
        let clause = self.query.clauses.limit.map(|c| c.whole);
        let Some(rows) = &self.query.limit else {
            return (self.query.offset.is_none() && clause.is_none()).then_some(None);
        };
        // The parser accepts more than servers do (`LIMIT ALL`, `LIMIT (1)`), and shards would not see it.
        let tokens = if self.query.offset.is_some() { 4 } else { 2 };
        clause.filter(|c| c.end - c.start == tokens)?;
        let number = |p: &AnalyzedExpr<'_>| source(self.a.tokens, p.expr);
        let offset = match &self.query.offset {
            Some(offset) => Some(number(offset)?),
            None => None,
        };
        Some(Some(Limit {
            rows: number(rows)?,
            offset,
            is_pushed,
        }))
    }

    /// The sort key of select item `n`.
    fn item_key(&self, n: usize) -> Option<SortKey> {
        let by = self.comparison(self.block.value(n)?)?;
        by.selected("")
            .is_none()
            .then_some(SortKey::new(ColumnAt::Visible(n), by))
    }

    /// The sort key of an ORDER BY item.
    pub(super) fn order_key(&mut self, item: &'s OrderItem<'a>) -> Option<SortKey> {
        self.key(self.resolve_alias(&item.value)?)
    }

    /// Resolves an alias or ordinal to its select item; any other expression resolves to itself.
    pub(in crate::plan::select) fn resolve_alias(
        &self,
        expression: &'s AnalyzedExpr<'a>,
    ) -> Option<&'s AnalyzedExpr<'a>> {
        if expression.item.is_some() {
            return self.block.resolved(expression);
        }
        // A server treats `-(-1)` as a position.
        let is_signed = matches!(
            expression.expr,
            Expr::UnaryOp { .. } | Expr::Nested(_) | Expr::Value(_)
        );
        if is_signed && expression.columns.is_empty() && expression.calls.is_empty() {
            return None;
        }
        let own = |c: &ColumnRef<'_>| matches!(c.binding, Binding::Instance(_));
        expression.columns.iter().all(own).then_some(expression)
    }

    /// The sort key of an expression: a select item that is the same column, or a new hidden column.
    pub(super) fn key(&mut self, expression: &AnalyzedExpr<'a>) -> Option<SortKey> {
        let by = self.comparison(expression)?;
        if let Some(n) = self.item_of(expression)
            && let Some(Some(key)) = self.items.get(n)
        {
            return Some(key.clone());
        }
        let tokens = self
            .copied(expression)
            .filter(|_| self.is_quiet(expression, expression.expr))?;
        Some(self.add_sort_value(by, tokens))
    }

    /// True if subexpression `e` can be evaluated again without observable effects.
    pub(super) fn is_quiet(&self, expression: &AnalyzedExpr<'a>, e: &Expr) -> bool {
        self.inner(expression, e).is_some()
            || self.date_format(expression, e).is_some()
            || is_quiet(e, &|name| self.definition(expression, name))
    }

    /// The tokens of an expression that can be repeated in the text, that is, one without parameters.
    pub(super) fn copied(&self, expression: &AnalyzedExpr<'_>) -> Option<TokenRange> {
        let tokens = expression.tokens.filter(|t| !t.is_empty())?;
        (!self.has_params(tokens)).then_some(tokens)
    }

    /// True if `range` contains a parameter.
    pub(in crate::plan::select) fn has_params(&self, range: TokenRange) -> bool {
        let places = range.start as usize..range.end as usize;
        let mut inside = self.a.tokens.get(places).unwrap_or_default().iter();
        inside.any(|t| t.kind == TokenKind::Param)
    }

    /// Adds a hidden column and returns it as a sort key.
    pub(super) fn add(&mut self, hidden: Hidden, by: Comparison) -> SortKey {
        SortKey::new(self.add_column(hidden), by)
    }

    /// Adds a hidden column with the sort value of the expression at `tokens`.
    pub(super) fn add_sort_value(&mut self, by: Comparison, tokens: TokenRange) -> SortKey {
        self.add(Hidden::sort_value(&by, tokens), by)
    }

    /// Adds a hidden column unless it exists.
    pub(super) fn add_column(&mut self, hidden: Hidden) -> ColumnAt {
        let known = self.hidden.iter().position(|h| *h == hidden);
        ColumnAt::Hidden(known.unwrap_or_else(|| {
            self.hidden.push(hidden);
            self.hidden.len() - 1
        }))
    }

    /// The index of the select item that is the same expression.
    pub(super) fn item_of(&self, expression: &AnalyzedExpr<'_>) -> Option<usize> {
        let is_same = |own: &AnalyzedExpr<'_>| {
            std::ptr::eq(own, expression) || is_same_column(own, expression)
        };
        (0..self.block.items.len()).find(|n| self.block.value(*n).is_some_and(is_same))
    }

    /// How the values of an expression compare, if every shard computes them identically.
    pub(super) fn comparison(&self, expression: &AnalyzedExpr<'a>) -> Option<Comparison> {
        if let Some(by) = self.computed(expression, expression.expr) {
            return Some(by);
        }
        let properties = self.a.properties(expression);
        let certain = expression.queries.is_empty() && !expression.has_unresolved;
        if !certain || !properties.is_row_local() || properties.effects.clock {
            return None;
        }
        self.compares(expression, expression.expr)
    }

    /// How the values of subexpression `expr` compare.
    pub(super) fn compares(
        &self,
        expression: &AnalyzedExpr<'a>,
        expr: &Expr,
    ) -> Option<Comparison> {
        if self.inner(expression, expr).is_some() {
            return self.computed(expression, expr);
        }
        let formatted = self
            .date_format(expression, expr)
            .map(Comparison::Formatted);
        formatted.or_else(|| comparison(expr, &|name| self.definition(expression, name)))
    }

    /// True if `expression` uses strings that may exceed `max_sort_length`; equal values may then not be
    /// adjacent after sorting.
    pub(super) fn is_long(&self, expression: &AnalyzedExpr<'_>) -> bool {
        let chars = expression.columns.iter().map(|c| {
            let column = match self.origin(c) {
                Some(Origin::Column(i)) => self.a.instances[i].table().zip(c.name.last()),
                Some(Origin::Value(inner)) if !self.is_number(inner) => return CHARS_MAX + 1,
                _ => return 0,
            };
            let column = column.and_then(|(t, n)| t.definition.column(&n.value));
            column.map_or(0, chars_of)
        });
        chars.fold(0, u32::saturating_add) > CHARS_MAX
    }

    /// True if the summed value has more digits than it displays: a quotient, including one computed by a
    /// view.
    pub(in crate::plan::select) fn hides_digits(
        &self,
        expression: &AnalyzedExpr<'_>,
        arguments: TokenRange,
    ) -> bool {
        let divides = (arguments.start..arguments.end).any(|at| {
            let token = self.a.tokens.get(at as usize);
            token.is_some_and(|t| t.kind == TokenKind::Op(Op::Slash))
        });
        let by_view = expression.columns.iter().any(|c| {
            if self.is_divided(c) {
                return true;
            }
            let Binding::Instance(i) = c.binding else {
                return false;
            };
            self.a.instances[i].is_view_with_division()
        });
        divides || by_view
    }

    /// True if `expression` uses a table column that satisfies `holds`.
    pub(super) fn uses_column(
        &self,
        expression: &AnalyzedExpr<'_>,
        holds: impl Fn(&Column) -> bool,
    ) -> bool {
        let column = |c: &ColumnRef<'_>| match self.origin(c)? {
            Origin::Column(i) => {
                let table = self.a.instances[i].table()?;
                table.definition.column(&c.name.last()?.value)
            }
            Origin::Value(_) => None,
        };
        expression.columns.iter().filter_map(column).any(holds)
    }

    /// True if subexpression `e` may be computed from a floating-point column.
    pub(super) fn computes_floats(&self, expression: &AnalyzedExpr<'_>, e: &Expr) -> bool {
        !matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            && self.uses_column(expression, |c| ["float", "double"].contains(&c.base_type()))
    }

    /// True if subexpression `e` is a BIT column.
    pub(super) fn is_bit_column(&self, expression: &AnalyzedExpr<'_>, e: &Expr) -> bool {
        let column = self.column(expression, e);
        column.is_some_and(|c| c.data_type.starts_with("bit"))
    }

    /// The table column that `name` in `expression` refers to.
    pub(super) fn column(&self, expression: &AnalyzedExpr<'a>, name: &Expr) -> Option<&'s Column> {
        let last = self.named(expression, name)?.name.last()?;
        self.definition(expression, name)?.column(&last.value)
    }

    /// The definition of the table that has the column `name` in `expression`.
    pub(super) fn definition(
        &self,
        expression: &AnalyzedExpr<'a>,
        name: &Expr,
    ) -> Option<&'s TableDefinition> {
        let column = self.named(expression, name)?;
        match self.origin(column)? {
            Origin::Column(i) => Some(&*self.a.instances[i].table()?.definition),
            Origin::Value(_) => None,
        }
    }

    /// The column reference in `expression` that corresponds to `name`.
    pub(super) fn named<'p>(
        &self,
        expression: &'p AnalyzedExpr<'a>,
        name: &Expr,
    ) -> Option<&'p ColumnRef<'a>> {
        let first = match name {
            Expr::Identifier(name) => name,
            Expr::CompoundIdentifier(parts) => parts.first()?,
            _ => return None,
        };
        let mut columns = expression.columns.iter();
        columns.find(|c| c.name.first().is_some_and(|n| n.span == first.span))
    }
}

/// True if `a` and `b` refer to the same column.
pub(super) fn is_same_column(a: &AnalyzedExpr<'_>, b: &AnalyzedExpr<'_>) -> bool {
    let (Some(a), Some(b)) = (a.plain_column(), b.plain_column()) else {
        return false;
    };
    let last = |c: &ColumnRef<'_>| c.name.last().map(|n| n.value.to_lowercase());
    matches!(a.binding, Binding::Instance(_)) && a.binding == b.binding && last(a) == last(b)
}

/// The maximum length of a string column, or more than `CHARS_MAX` if it is long or unknown; 0 for other
/// types.
pub(super) fn chars_of(column: &Column) -> u32 {
    let long = [
        "text",
        "mediumtext",
        "longtext",
        "blob",
        "mediumblob",
        "longblob",
        "json",
    ];
    let data_type = &column.data_type;
    let length = data_type.split(['(', ')']).nth(1);
    let is = |kinds: &[&str]| kinds.iter().any(|k| data_type.starts_with(k));
    if is(&["char", "varchar", "binary", "varbinary"]) {
        length.and_then(|n| n.parse().ok()).unwrap_or(CHARS_MAX + 1)
    } else if is(&long) {
        CHARS_MAX + 1
    } else {
        0
    }
}
