//! Binds the values of one execution to a merge plan, and builds the statement for the shards.

pub mod locking_read;

use self::locking_read::LockProbe;
use crate::analyze::comparison::Comparison;
use crate::bind::args::{Args, ParamRef};
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::node::{Node, Properties, ShardSql};
use crate::parse::value_source::ValueSource;
use crate::plan::Shards;
use crate::plan::select::merge::fold::Fold;
use crate::plan::select::merge::{
    ColumnAt, Combine, Comparator, FoldedDouble, GroupMerge, Hidden, Key, Merge, Statistic,
};
use crate::plan::select::strategy::Strategy;
use catalog::ShardId;
use sql::splice::{Splices, excerpt};
use sql::{TokenKind, TokenRange};
use std::hash::{DefaultHasher, Hash, Hasher};

/// DATE_FORMAT specifiers that produce the same number of digits for every date.
const FIXED_DIGITS: &[u8] = b"YymdHhIisSfTjUuVv";
/// A longer format could produce more bytes than servers sort by.
const FORMAT_BYTES_MAX: usize = 40;

/// A sort key of the merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortKey {
    /// The column to compare.
    pub at: ColumnAt,
    /// How the column's values compare.
    pub by: Comparison,
    /// True for DESC.
    pub is_descending: bool,
}

/// A HAVING condition with its value bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HavingCondition {
    /// The column with the aggregate.
    pub at: ColumnAt,
    /// The comparison operator.
    pub operator: Comparator,
    /// The right operand, in decimal digits.
    pub number: Vec<u8>,
}

/// A merge with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeRoute {
    /// The shards that hold the rows.
    pub shards: Shards,
    /// The statement that each shard runs.
    pub text: Vec<u8>,
    /// The indexes of the client's parameters that appear in `text`.
    pub params: Vec<u16>,
    /// The number of hidden columns after the client's columns.
    pub hidden: usize,
    /// The order in which the rows arrive.
    pub keys: Vec<SortKey>,
    /// How the rows of one group are combined.
    pub groups: Option<GroupMerge>,
    /// Set if the shards send the rows of each group individually.
    pub fold: Option<FoldRoute>,
    /// The conditions that a group must satisfy.
    pub having: Vec<HavingCondition>,
    /// The output order of the groups; empty if it is the input order.
    pub output_order: Vec<SortKey>,
    /// The number of rows to skip.
    pub offset: u64,
    /// The number of rows to return; `None` for all.
    pub limit: Option<u64>,
    /// No other strategy can run the statement, so the shards' warnings are accumulated.
    pub has_no_fallback: bool,
    /// A probe that lets each shard lock fewer rows than LIMIT.
    pub first_locked: Option<LockProbe>,
    /// A column with literals that identify each row, which are saved for a follow-up statement.
    pub literals: Option<ColumnAt>,
    /// Set if the shards group or sort by different expressions than the client, so they may accept an
    /// invalid statement. The hash is equal for texts of this plan that are equally valid.
    pub regrouped: Option<u64>,
}

impl MergeRoute {
    /// True if the proxy concatenates the strings of a GROUP_CONCAT.
    pub fn has_concat(&self) -> bool {
        let mut columns = self.groups.iter().flat_map(|g| &g.columns);
        columns.any(|c| matches!(c, Combine::Concat(_)))
    }
}

impl Merge {
    /// Routes the merge with the values of one execution; `None` if they rule it out.
    pub(super) fn route(&self, cx: &RouteContext<'_>, shards: &[ShardId]) -> Option<MergeRoute> {
        let args = &cx.args;
        let session = cx.session;
        let text_of = |at: u32| {
            args.tokens
                .get(at as usize)
                .and_then(|t| args.text.get(t.range()))
        };
        if session.cursor || self.equal.iter().any(|(a, b)| text_of(*a) != text_of(*b)) {
            return None;
        }
        let groups_finer = self.tail.group_also.is_some() || self.fold.is_some();
        if session.select_limit.is_some() && groups_finer {
            // `sql_select_limit` would truncate the rows that make up a group.
            return None;
        }
        let (mut limit, mut offset) = (None, 0);
        if let Some(l) = &self.limit {
            limit = Some(args.count(l.rows)?);
            offset = l.offset.map_or(Some(0), |source| args.count(source))?;
        }
        if let (None, Some(rows)) = (&self.limit, session.select_limit) {
            // Each shard returns at most this many rows, the first by these keys.
            let groups = self.groups.as_ref();
            let in_order = groups.is_none_or(|g| !g.needs_resort && g.having.is_empty());
            limit = Some(rows).filter(|_| in_order);
            limit?;
        }
        let keys = self.sort_keys(&self.keys, args)?;
        let (mut output_order, mut having) = (Vec::new(), Vec::new());
        if let Some(groups) = &self.groups {
            output_order = self.sort_keys(&groups.output_order, args)?;
            for h in &groups.having {
                having.push(HavingCondition {
                    at: h.at,
                    operator: h.operator,
                    number: digits(h.value, args)?,
                });
            }
        }
        let pushed = self.limit.filter(|l| l.is_pushed).and(limit);
        let pushed = pushed.map(|l| l.saturating_add(offset));
        // `sql_select_limit` applies only to statements without LIMIT.
        let all = session.select_limit.and(self.limit).map(|_| u64::MAX);
        let mut route = MergeRoute {
            shards: shards.into(),
            text: self.text(args, pushed.or(all)),
            params: self.params(args),
            hidden: self.hidden.len(),
            keys,
            groups: self.groups.clone(),
            fold: self.fold.as_ref().map(|f| f.route(cx)),
            having,
            output_order,
            offset,
            limit,
            has_no_fallback: false,
            first_locked: None,
            literals: None,
            regrouped: self.regrouped(args),
        };
        route.first_locked = pushed.and_then(|rows| self.first_locked(&route, rows, args));
        Some(route)
    }

    /// A route that concatenates the shards' rows, up to `limit`.
    pub(super) fn first_rows(cx: &RouteContext<'_>, shards: Shards, limit: u64) -> MergeRoute {
        MergeRoute {
            shards,
            text: cx.args.text.to_vec(),
            params: (0..cx.args.params.len() as u16).collect(),
            hidden: 0,
            keys: Vec::new(),
            groups: None,
            fold: None,
            having: Vec::new(),
            output_order: Vec::new(),
            offset: 0,
            limit: Some(limit),
            has_no_fallback: true,
            first_locked: None,
            literals: None,
            regrouped: None,
        }
    }

    fn regrouped(&self, args: &Args<'_>) -> Option<u64> {
        let tail = &self.tail;
        if tail.order_by.is_none() && tail.group_also.is_none() && self.fold.is_none() {
            return None;
        }
        // The literals decide whether an ORDER BY expression matches a select item.
        let items = TokenRange::new(0, self.last_item + 1);
        let mut hasher = DefaultHasher::new();
        for range in tail.order_by.into_iter().chain([items]) {
            excerpt(args.text, args.tokens, range).hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    fn sort_keys(&self, keys: &[(Key, bool)], args: &Args<'_>) -> Option<Vec<SortKey>> {
        let mut out = Vec::new();
        for (key, is_descending) in keys {
            let (at, by) = match key {
                Key::Hidden(n, by) => (ColumnAt::Hidden(*n), by),
                Key::Item(n, by) => (ColumnAt::Visible(*n), by),
            };
            let by = match by {
                Comparison::Formatted(format) if has_fixed_digits(*format, args) => {
                    Comparison::Bytes
                }
                Comparison::Formatted(_) => return None,
                by => by.clone(),
            };
            out.push(SortKey {
                at,
                by,
                is_descending: *is_descending,
            });
        }
        Some(out)
    }

    /// The statement for the shards: the client's text with hidden columns and rewritten ORDER BY and LIMIT.
    fn text(&self, args: &Args<'_>, limit: Option<u64>) -> Vec<u8> {
        let mut splices = Splices::default();
        let after_token = |token: u32| {
            let end = args
                .tokens
                .get(token as usize)
                .map_or(0, |t| t.end as usize);
            end..end
        };
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range);
        let others = self.other_parts.iter().map(|(at, hidden)| (*at, hidden));
        for (last_item, hidden) in others.chain([(self.last_item, &self.hidden)]) {
            splices.replace(after_token(last_item), Self::added(hidden, args));
        }
        let is_more = self.groups.as_ref().is_some_and(|g| g.keys > 0);
        if let Some(fold) = &self.fold {
            fold.splice(args, is_more, &mut splices);
        }
        if let Some((token, range)) = self.tail.group_also {
            let mut group = if is_more {
                b", ".to_vec()
            } else {
                b" GROUP BY ".to_vec()
            };
            group.extend_from_slice(&text_of(range));
            splices.replace(after_token(token), group);
        }
        if let Some((whole, content)) = self.tail.having {
            // Keeps every group, but makes the column metadata match that of a statement with HAVING.
            let mut having = b"HAVING COALESCE((".to_vec();
            having.extend_from_slice(&text_of(content));
            having.extend_from_slice(b"), 1) >= 0");
            splices.replace(whole.bytes(args.tokens), having);
        }
        let sort = self.order_by(args);
        match self.tail.order_by {
            Some(range) => splices.replace(range.bytes(args.tokens), sort),
            None if sort.is_empty() => {}
            None => splices.replace(after_token(self.tail.after_token), sort),
        }
        if let Some(range) = self.tail.limit {
            let limit = limit.map_or_else(String::new, |l| format!("LIMIT {l}"));
            splices.replace(range.bytes(args.tokens), limit);
        }
        splices.apply_with_version_comments(args.text, args.tokens)
    }

    /// The shards' ORDER BY clause; empty if the client's is kept.
    fn order_by(&self, args: &Args<'_>) -> Vec<u8> {
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range).into_owned();
        let mut items = Vec::new();
        for (range, is_descending) in &self.tail.sort {
            let direction: &[u8] = if *is_descending { b" DESC" } else { b"" };
            items.push([&text_of(*range), direction].concat());
        }
        items.extend(self.fold.iter().map(|f| f.order_by.clone().into_bytes()));
        items.extend(self.tail.sort_also.map(text_of));
        if items.is_empty() {
            Vec::new()
        } else {
            [&b" ORDER BY "[..], &items.join(&b", "[..])].concat()
        }
    }

    /// The select items for the hidden columns, each preceded by a comma.
    pub(super) fn added(columns: &[Hidden], args: &Args<'_>) -> Vec<u8> {
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range);
        let mut added = Vec::new();
        for (n, hidden) in columns.iter().enumerate() {
            added.extend_from_slice(b", ");
            match hidden {
                Hidden::Column(name) => added.extend_from_slice(name.as_bytes()),
                Hidden::Call(function, arguments) => {
                    added.extend_from_slice(function.as_bytes());
                    added.push(b'(');
                    added.extend_from_slice(&text_of(*arguments));
                    added.push(b')');
                }
                Hidden::Around(before, range, after) => {
                    added.extend_from_slice(before.as_bytes());
                    added.extend_from_slice(&text_of(*range));
                    added.extend_from_slice(after.as_bytes());
                }
                Hidden::Of(by, range) => {
                    // The client's text may use a different character set.
                    let (before, after) = around(by);
                    added.extend_from_slice(before.as_bytes());
                    added.extend_from_slice(&text_of(*range));
                    added.extend_from_slice(after.as_bytes());
                }
            }
            // Use a unique alias, so that ORDER BY cannot resolve to this column.
            added.extend_from_slice(format!(" AS `__shardwright_{n}`").as_bytes());
        }
        added
    }

    /// The parameters of the rewritten text: those of LIMIT are inlined, and hidden columns repeat theirs.
    fn params(&self, args: &Args<'_>) -> Vec<u16> {
        let is_removed = |at: usize| {
            let clauses = [self.tail.limit, self.tail.order_by];
            let inside = |r: &TokenRange| (r.start as usize..r.end as usize).contains(&at);
            clauses.iter().flatten().any(inside)
        };
        let tokens = args.tokens.iter().enumerate();
        let params = tokens.filter(|(_, t)| t.kind == TokenKind::Param);
        let params: Vec<(usize, u16)> = params.map(|(at, _)| at).zip(0u16..).collect();
        let (items, rest) =
            params.split_at(params.partition_point(|p| p.0 <= self.last_item as usize));
        let added = self.hidden.iter().flat_map(|hidden| {
            let places = match hidden {
                Hidden::Of(_, range) | Hidden::Call(_, range) | Hidden::Around(_, range, _) => {
                    range.start as usize..range.end as usize
                }
                Hidden::Column(_) => 0..0,
            };
            params.iter().filter(move |p| places.contains(&p.0))
        });
        let rest = rest.iter().filter(|p| !is_removed(p.0));
        items.iter().chain(added).chain(rest).map(|p| p.1).collect()
    }
}

/// The prefix and suffix that turn an expression into its sort value.
fn around(by: &Comparison) -> (String, String) {
    const MARK: &str = "\u{0}";
    let text = by.selected(MARK).unwrap_or_else(|| format!("({MARK})"));
    let (before, after) = text.split_once(MARK).unwrap_or_default();
    (before.to_string(), after.to_string())
}

/// A HAVING operand in decimal digits.
fn digits(source: ValueSource, args: &Args<'_>) -> Option<Vec<u8>> {
    match source {
        ValueSource::Literal { token, negated } => {
            let token = args.tokens.get(token as usize)?;
            let exact = matches!(token.kind, TokenKind::Int | TokenKind::Decimal);
            let raw = args.text.get(token.range()).filter(|_| exact)?;
            let mut out = if negated { b"-".to_vec() } else { Vec::new() };
            out.extend_from_slice(raw);
            Some(out)
        }
        ValueSource::Param(n) => match args.params.get(usize::from(n))? {
            ParamRef::Int(n) => Some(n.to_string().into_bytes()),
            _ => None,
        },
        _ => None,
    }
}

/// A fold with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoldRoute {
    /// The client's statement with all its parameters, which one shard runs to obtain the column metadata.
    pub metadata_sql: Option<Vec<u8>>,
    /// A group's rows arrive in primary key order, so the first is the one that a single server would show.
    pub is_in_key_order: bool,
    /// Groups arrive in the order in which a server builds them, which determines the row numbers in its
    /// warnings.
    pub keeps_group_order: bool,
    rounds_as_cursor: bool,
    /// A single server would keep the groups in an internal temporary table while it reads the rows.
    uses_group_table: bool,
}

impl FoldRoute {
    /// True if a single server would round the value to its column's scale when storing it in a cursor's
    /// table. A sum keeps its digits, as does a variance that is stored there without an intermediate table.
    pub fn rounds(&self, folded: &FoldedDouble) -> bool {
        let keeps_digits = match folded.statistic {
            Statistic::Sum => folded.is_bare,
            Statistic::Average => false,
            Statistic::Variance { .. } => folded.is_bare && !self.uses_group_table,
        };
        self.rounds_as_cursor && !keeps_digits
    }
}

impl Fold {
    /// Adds the extra grouping to the text for the shards.
    fn splice(&self, args: &Args<'_>, has_groups: bool, splices: &mut Splices) {
        let place = |token| TokenRange::new(token, token + 1).bytes(args.tokens);
        let (start, end) = (place(self.first_item).start, place(self.groups_end).end);
        // Sorting is several times faster than a temporary table with one group per row.
        splices.replace(start..start, " SQL_BIG_RESULT ");
        let before = if has_groups { ", " } else { " GROUP BY " };
        splices.replace(end..end, format!("{before}{}", self.group_by));
    }

    fn route(&self, cx: &RouteContext<'_>) -> FoldRoute {
        let args = &cx.args;
        let metadata_sql = self.needs_metadata.then(|| {
            let mut splices = Splices::default();
            if let Some(token) = self.unlimited_end {
                let end = TokenRange::new(token, token + 1).bytes(args.tokens).end;
                splices.replace(end..end, " LIMIT 1");
            }
            splices.apply(args.text)
        });
        FoldRoute {
            metadata_sql,
            is_in_key_order: self.is_in_key_order,
            keeps_group_order: self.keeps_group_order,
            rounds_as_cursor: cx.session.rounds_as_cursor,
            uses_group_table: self.uses_group_table,
        }
    }
}

/// True if strings in this format differ only in their digits, so that every collation sorts them as bytes.
fn has_fixed_digits(token: u32, args: &Args<'_>) -> bool {
    let raw = args
        .tokens
        .get(token as usize)
        .and_then(|t| args.text.get(t.range()));
    let Some([b'\'' | b'"', format @ .., _]) = raw else {
        return false;
    };
    let mut rest = format.iter();
    while let Some(byte) = rest.next() {
        let is_fixed = match byte {
            b'%' => rest.next().is_some_and(|b| FIXED_DIGITS.contains(b)),
            other => other.is_ascii_alphanumeric() || b" -/:._".contains(other),
        };
        if !is_fixed {
            return false;
        }
    }
    format.len() <= FORMAT_BYTES_MAX
}

impl Node for MergeRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: if self.fold.is_some() { "fold" } else { "merge" },
            shards: &self.shards,
            strategy: Some(Strategy::Merge),
            only_streams: true,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        out.put("sql", String::from_utf8_lossy(&self.text));
        let columns = |n: usize| match n {
            1 => "1 column".to_string(),
            n => format!("{n} columns"),
        };
        let mut how = Vec::new();
        if let Some(text) = self.fold.as_ref().and_then(|f| f.metadata_sql.as_ref()) {
            out.put("metadata sql", String::from_utf8_lossy(text));
        }
        match &self.groups {
            Some(groups) if self.fold.is_some() => {
                how.push(match groups.keys {
                    0 => "aggregate into one row".to_string(),
                    n => format!("group by {}", columns(n)),
                });
                let order = columns(self.keys.len().saturating_sub(groups.keys));
                how.push(format!("fold in the order of {order}"));
            }
            Some(groups) if groups.keys == 0 => how.push("aggregate one row per shard".to_string()),
            Some(groups) => how.push(format!("group by {}", columns(groups.keys))),
            None if self.keys.is_empty() => how.push("concatenate the shards' rows".to_string()),
            None => how.push(format!("merge sort on {}", columns(self.keys.len()))),
        }
        if !self.output_order.is_empty() {
            how.push(format!("then sort by {}", columns(self.output_order.len())));
        }
        if self.offset > 0 {
            how.push(format!("offset {}", self.offset));
        }
        if let Some(limit) = self.limit {
            how.push(format!("limit {limit}"));
        }
        out.put("merge", how.join(", "));
        if self.first_locked.is_some() {
            out.put(
                "locks",
                "a non-locking read determines how many rows each shard locks",
            );
        }
    }

    fn shard_sql(&self, _statement: FilterText) -> Vec<ShardSql> {
        vec![ShardSql::new(&self.shards, &self.text, &self.params)]
    }
}
