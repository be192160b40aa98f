//! Whether a query can be merged, and how.

use super::fold::RowOrder;
use super::{Combine, Hidden, Key, Limit, Merge, Tail};
use crate::analyze::Analysis;
use crate::analyze::block::{
    Block, BlockId, BlockKind, Body, ItemKind, Meaning, NamedColumn, OrderItem, Piece, Query,
};
use crate::analyze::calls::Call;
use crate::analyze::comparison::{Comparison, comparison, is_quiet, of_column};
use crate::analyze::condition::source;
use crate::analyze::origin::Origin;
use crate::args::Source;
use crate::functions::BuiltIn;
use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;
use sql::{Op, TokenKind, TokenRange};
use sqlparser::ast::Expr;

/// Characters of a text that every server sorts by.
pub(super) const CHARS_MAX: u32 = 255;

/// Looks at one query.
pub(super) struct Finder<'s, 'a> {
    pub a: &'s Analysis<'a>,
    pub query: &'s Query<'a>,
    pub block: &'s Block<'a>,
    pub hidden: Vec<Hidden>,
    /// What becomes of added columns in the rows of one group.
    pub added: Vec<(usize, Combine)>,
    /// What each item may be sorted by.
    pub items: Vec<Option<Key>>,
    /// Groups are taken as they come: no other shard has rows of them.
    pub has_whole_groups: bool,
    /// Pairs of tokens that were taken to be equal.
    pub equal: Vec<(u32, u32)>,
    /// The orders in which aggregates need the rows of a group.
    pub row_orders: Vec<RowOrder>,
}

impl<'s, 'a> Finder<'s, 'a> {
    /// For a query that has nothing that no merge can do.
    pub(super) fn new(a: &'s Analysis<'a>) -> Option<Self> {
        let query = a.queries.first()?;
        let Body::Block(id) = query.body else {
            return None;
        };
        let has_windows = a
            .calls
            .iter()
            .any(|c| c.combines_rows() && !c.is_aggregate());
        let is_of_shards = a.by_key.is_some() || query.ctes.is_empty() && !has_windows;
        Self::of_block(a, id).filter(|_| is_of_shards && Self::knows_all(a))
    }

    /// True if all of a statement has a meaning here, and each of its functions gives the same wherever it
    /// runs.
    fn knows_all(a: &Analysis<'_>) -> bool {
        let is_steady = |f: BuiltIn| !f.effects.counter && !f.effects.random;
        a.doubt.is_none()
            && a.is_understood
            && !a.has_odd_syntax
            && !a.blocks.iter().any(|b| b.aggregates_around)
            && a.calls.iter().all(|c| c.function.is_some_and(is_steady))
    }

    /// The same, and its SELECTs can be looked at one by one: a server may take an ORDER BY behind
    /// parentheses for that of the SELECT in them.
    pub(super) fn knows_all_blocks(a: &Analysis<'_>) -> bool {
        let is_plain = |p: &Piece<'_>| p.calls.is_empty() && p.queries.is_empty();
        let mut others = a
            .queries
            .iter()
            .filter(|q| !matches!(q.body, Body::Block(_)));
        Self::knows_all(a) && others.all(|q| q.pieces().into_iter().all(is_plain))
    }

    /// For one SELECT of a statement.
    pub(super) fn of_block(a: &'s Analysis<'a>, id: BlockId) -> Option<Self> {
        let block = &a.blocks[id];
        let (BlockKind::Select(select), query) = (block.kind, &a.queries[block.query?]) else {
            return None;
        };
        let plain = query.ast.fetch.is_none() && select.into.is_none() && !block.has_rollup;
        plain.then_some(Self {
            a,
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

    /// Adds what its items may be sorted by; gives the last token of the select list.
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

    /// Calls of the query itself, not of those inside of it.
    pub(super) fn calls(&self) -> impl Iterator<Item = &'s Call> {
        let pieces = self.block.pieces().into_iter().chain(self.query.pieces());
        let a = self.a;
        pieces.flat_map(move |p| p.calls.iter().map(move |c| &a.calls[*c]))
    }

    /// True if it looks at several rows of its result.
    pub(super) fn has_windows(&self) -> bool {
        self.calls().any(|c| c.combines_rows() && !c.is_aggregate())
    }

    /// How to merge it.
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
            keys = self.usual_order()?;
        }
        self.rows(last_item, keys, Vec::new())
    }

    /// What ORDER BY sorts by.
    pub(super) fn order_keys(&mut self) -> Option<Vec<(Key, bool)>> {
        let items = self.query.order_by.iter();
        let keys = items.map(|item| {
            let key = self.order_key(item);
            let key = key.or_else(|| self.computed_key(self.meant(&item.value)?))?;
            Some((key, item.is_descending))
        });
        keys.collect()
    }

    /// Merges rows as they come by these keys; shards sort by `sort` if the client does not say how.
    pub(super) fn rows(
        self,
        last_item: u32,
        keys: Vec<(Key, bool)>,
        sort: Vec<(TokenRange, bool)>,
    ) -> Option<Merge> {
        let (limit, query) = (self.limit(true)?, self.query);
        let tail = Tail {
            behind: self.block.clauses?.end.checked_sub(1)?,
            order_by: None,
            sort,
            sort_also: None,
            having: None,
            limit: query.clauses.limit.map(|c| c.whole),
            group_also: None,
        };
        Some(Merge {
            last_item,
            hidden: self.hidden,
            items: self.items,
            keys,
            tail,
            limit,
            groups: None,
            fold: None,
            other_parts: Vec::new(),
            looks_first: false,
            locked: None,
            equal: self.equal,
        })
    }

    /// The order in which one server usually reads a table: that of its primary key, if that is easily
    /// compared. Applications count on the first rows being the oldest. Shards are not asked to sort by it:
    /// they would read, and lock, more than the first rows.
    /// `None` if a server would begin with other rows.
    fn usual_order(&mut self) -> Option<Vec<(Key, bool)>> {
        if self.has_windows() {
            return None;
        }
        Some(self.by_primary_key().unwrap_or_default())
    }

    fn by_primary_key(&mut self) -> Option<Vec<(Key, bool)>> {
        let [instance] = self.block.instances[..] else {
            return None;
        };
        let instance = &self.a.instances[instance];
        let definition = &instance.table()?.definition;
        let mut unique = definition.unique_keys.iter();
        let primary = unique.find(|k| k.name == "PRIMARY" && k.partial.is_empty())?;
        let all = primary.columns.iter().map(|c| of_column(definition, c));
        if !all.into_iter().all(|by| by == Some(Comparison::Value)) {
            return None;
        }
        let alias = quote_name(&instance.alias);
        let columns = primary.columns.iter();
        let names: Vec<_> = columns
            .map(|c| format!("{alias}.{}", quote_name(c)))
            .collect();
        let key = |name| (self.add(Hidden::Column(name), Comparison::Value), false);
        Some(names.into_iter().map(key).collect())
    }

    /// LIMIT, if its values can be read; the outer `None` says that they cannot.
    pub(super) fn limit(&self, is_pushed: bool) -> Option<Option<Limit>> {
        let clause = self.query.clauses.limit.map(|c| c.whole);
        let Some(rows) = &self.query.limit else {
            return (self.query.offset.is_none() && clause.is_none()).then_some(None);
        };
        // The parser takes more than servers do, and shards would not see it: LIMIT ALL, LIMIT (1).
        let tokens = if self.query.offset.is_some() { 4 } else { 2 };
        clause.filter(|c| c.end - c.start == tokens)?;
        let number = |p: &Piece<'_>| source(self.a.tokens, p.expr);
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

    /// An item of the select list that is a value.
    pub(super) fn item(&self, n: usize) -> Option<&'s Piece<'a>> {
        match &self.block.items.get(n)?.kind {
            ItemKind::Value(piece) => Some(piece),
            _ => None,
        }
    }

    /// What an item of the select list may be sorted by.
    fn item_key(&self, n: usize) -> Option<Key> {
        let by = self.comparison(self.item(n)?)?;
        by.selected("").is_none().then_some(Key::Item(n, by))
    }

    /// What an item of ORDER BY sorts by.
    pub(super) fn order_key(&mut self, item: &'s OrderItem<'a>) -> Option<Key> {
        let piece = &item.value;
        if let Some(Source::Literal {
            token,
            negated: false,
        }) = source(self.a.tokens, piece.expr)
        {
            let is_number = self.a.tokens.get(token as usize)?.kind == TokenKind::Int;
            // Columns can only be added for what is known by now.
            return (is_number && !self.items.is_empty()).then_some(Key::Position(token));
        }
        self.key(self.meant(piece)?)
    }

    /// The expression that a name stands for: an item of the select list, or itself.
    pub(super) fn meant(&self, piece: &'s Piece<'a>) -> Option<&'s Piece<'a>> {
        if let Some(column) = piece.plain_column()
            && let Meaning::Item(n) = column.meaning
        {
            return self.item(n);
        }
        // A server makes a position of `-(-1)`.
        let is_signed = matches!(piece.expr, Expr::UnaryOp { .. } | Expr::Nested(_));
        if is_signed && piece.columns.is_empty() && piece.calls.is_empty() {
            return None;
        }
        let own = |c: &NamedColumn<'_>| matches!(c.meaning, Meaning::Instance(_));
        piece.columns.iter().all(own).then_some(piece)
    }

    /// What an expression sorts by: an item that is the same column, or a column that is added.
    pub(super) fn key(&mut self, piece: &Piece<'a>) -> Option<Key> {
        let by = self.comparison(piece)?;
        if let Some(n) = self.item_of(piece)
            && let Some(Some(key)) = self.items.get(n)
        {
            return Some(key.clone());
        }
        let tokens = self
            .copied(piece)
            .filter(|_| self.is_quiet(piece, piece.expr))?;
        Some(self.add(Hidden::Of(by.clone(), tokens), by))
    }

    /// True if a part of a piece may be computed once more without being noticed.
    pub(super) fn is_quiet(&self, piece: &Piece<'a>, e: &Expr) -> bool {
        self.inner(piece, e).is_some()
            || self.date_format(piece, e).is_some()
            || is_quiet(e, &|name| self.definition(piece, name))
    }

    /// Where an expression stands that may be written once more: without parameters.
    pub(super) fn copied(&self, piece: &Piece<'_>) -> Option<TokenRange> {
        let tokens = piece.tokens.filter(|t| !t.is_empty())?;
        (!self.has_params(tokens)).then_some(tokens)
    }

    /// True if a parameter stands there.
    pub(super) fn has_params(&self, range: TokenRange) -> bool {
        let places = range.start as usize..range.end as usize;
        let mut inside = self.a.tokens.get(places).unwrap_or_default().iter();
        inside.any(|t| t.kind == TokenKind::Param)
    }

    /// Adds a column.
    pub(super) fn add(&mut self, hidden: Hidden, by: Comparison) -> Key {
        Key::Hidden(self.add_column(hidden), by)
    }

    /// The same; gives its number.
    pub(super) fn add_column(&mut self, hidden: Hidden) -> usize {
        let known = self.hidden.iter().position(|h| *h == hidden);
        known.unwrap_or_else(|| {
            self.hidden.push(hidden);
            self.hidden.len() - 1
        })
    }

    /// The item of the select list that is the same expression.
    pub(super) fn item_of(&self, piece: &Piece<'_>) -> Option<usize> {
        let items = self.block.items.iter();
        items.enumerate().find_map(|(n, item)| match &item.kind {
            ItemKind::Value(own) => (std::ptr::eq(own, piece) || same(own, piece)).then_some(n),
            _ => None,
        })
    }

    /// How the values of an expression compare, if every shard computes them alike.
    pub(super) fn comparison(&self, piece: &Piece<'a>) -> Option<Comparison> {
        if let Some(by) = self.computed(piece, piece.expr) {
            return Some(by);
        }
        let class = self.a.class(piece);
        let certain = piece.queries.is_empty() && !piece.has_unresolved;
        if !certain || !class.is_of_one_row() || class.effects.clock {
            return None;
        }
        self.compares(piece, piece.expr)
    }

    /// How values of a part of a piece compare.
    pub(super) fn compares(&self, piece: &Piece<'a>, e: &Expr) -> Option<Comparison> {
        if self.inner(piece, e).is_some() {
            return self.computed(piece, e);
        }
        let formatted = self.date_format(piece, e).map(Comparison::Formatted);
        formatted.or_else(|| comparison(e, &|name| self.definition(piece, name)))
    }

    /// True if it uses texts that may be longer than what servers sort by (max_sort_length): equal ones
    /// need not stand next to each other then.
    pub(super) fn is_long(&self, piece: &Piece<'_>) -> bool {
        let chars = piece.columns.iter().map(|c| {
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

    /// True if what is added up has more digits than it shows: a quotient, also one that a view computes.
    pub(super) fn hides_digits(&self, piece: &Piece<'_>, arguments: TokenRange) -> bool {
        let divides = (arguments.start..arguments.end).any(|at| {
            let token = self.a.tokens.get(at as usize);
            token.is_some_and(|t| t.kind == TokenKind::Op(Op::Slash))
        });
        let by_view = piece.columns.iter().any(|c| {
            if self.is_divided(c) {
                return true;
            }
            let Meaning::Instance(i) = c.meaning else {
                return false;
            };
            self.a.instances[i].shows_quotients()
        });
        divides || by_view
    }

    /// True if a piece uses a column of a table of which something `holds`.
    pub(super) fn uses_column(&self, piece: &Piece<'_>, holds: impl Fn(&Column) -> bool) -> bool {
        let column = |c: &NamedColumn<'_>| match self.origin(c)? {
            Origin::Column(i) => {
                let table = self.a.instances[i].table()?;
                table.definition.column(&c.name.last()?.value)
            }
            Origin::Value(_) => None,
        };
        piece.columns.iter().filter_map(column).any(holds)
    }

    /// True if a part of a piece may be computed from a floating-point column.
    pub(super) fn computes_floats(&self, piece: &Piece<'_>, e: &Expr) -> bool {
        !matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            && self.uses_column(piece, |c| ["float", "double"].contains(&c.base_type()))
    }

    /// True for a column of type BIT.
    pub(super) fn is_bit(&self, piece: &Piece<'_>) -> bool {
        self.is_bit_column(piece, piece.expr)
    }

    /// The same of a part of a piece.
    pub(super) fn is_bit_column(&self, piece: &Piece<'_>, e: &Expr) -> bool {
        let column = self.column(piece, e);
        column.is_some_and(|c| c.data_type.starts_with("bit"))
    }

    /// The column of a table that a name in a piece is.
    pub(super) fn column(&self, piece: &Piece<'a>, name: &Expr) -> Option<&'s Column> {
        let last = self.named(piece, name)?.name.last()?;
        self.definition(piece, name)?.column(&last.value)
    }

    /// The definition of the table whose column a name in a piece is.
    pub(super) fn definition(&self, piece: &Piece<'a>, name: &Expr) -> Option<&'s TableDefinition> {
        let column = self.named(piece, name)?;
        match self.origin(column)? {
            Origin::Column(i) => Some(&*self.a.instances[i].table()?.definition),
            Origin::Value(_) => None,
        }
    }

    /// The column of a piece that a name in it is.
    pub(super) fn named<'p>(
        &self,
        piece: &'p Piece<'a>,
        name: &Expr,
    ) -> Option<&'p NamedColumn<'a>> {
        let first = match name {
            Expr::Identifier(name) => name,
            Expr::CompoundIdentifier(parts) => parts.first()?,
            _ => return None,
        };
        let mut columns = piece.columns.iter();
        columns.find(|c| c.name.first().is_some_and(|n| n.span == first.span))
    }
}

/// True for two names of one column.
pub(super) fn same(a: &Piece<'_>, b: &Piece<'_>) -> bool {
    let (Some(a), Some(b)) = (a.plain_column(), b.plain_column()) else {
        return false;
    };
    let last = |c: &NamedColumn<'_>| c.name.last().map(|n| n.value.to_lowercase());
    matches!(a.meaning, Meaning::Instance(_)) && a.meaning == b.meaning && last(a) == last(b)
}

/// How long a text of a column can be, or more than `CHARS_MAX`; 0 for other types.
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
    match is(&["char", "varchar", "binary", "varbinary"]) {
        true => length.and_then(|n| n.parse().ok()).unwrap_or(CHARS_MAX + 1),
        false if is(&long) => CHARS_MAX + 1,
        false => 0,
    }
}
