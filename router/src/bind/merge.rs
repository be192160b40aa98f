//! Binds the values of one execution to a merge plan, and builds the statement for the shards.

pub mod locking_read;

use self::locking_read::LockProbe;
use crate::analyze::comparison::Comparison;
use crate::bind::args::{Args, ParamRef};
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::limit::RowLimit;
use crate::bind::node::{Child, Node, Properties, ShardSql};
use crate::bind::row_node::RowNode;
use crate::parse::value_source::ValueSource;
use crate::plan::Shards;
use crate::plan::select::merge::fold::Fold;
use crate::plan::select::merge::{
    ColumnAt, Combine, FoldedDouble, GroupMerge, Having, Hidden, Merge, SortKey, Statistic,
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

/// A merge with the values of one execution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    pub having: Vec<Having<Vec<u8>>>,
    /// The output order of the groups; empty if it is the input order.
    pub output_order: Vec<SortKey>,
    /// OFFSET and LIMIT.
    pub limit: RowLimit,
    /// SQL_CALC_FOUND_ROWS: rows beyond the limit are counted.
    pub counts_all: bool,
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
    /// The operators that turn the shards' rows into the result.
    pub fn tree(&self) -> RowNode {
        let keys = self.keys.len();
        let mut node = RowNode::Merge { keys };
        if let Some(GroupMerge { keys, .. }) = self.groups {
            let child = Box::new(node);
            node = match self.fold {
                Some(_) => RowNode::Fold { keys, child },
                None => RowNode::Aggregate { keys, child },
            };
        }
        node.sorted_and_limited(self.output_order.len(), self.limit)
    }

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
        let limit = RowLimit::of(self.limit, cx)?;
        let keeps_first_groups = self.output_order.is_empty() && self.having.is_empty();
        if self.limit.is_none() && session.select_limit.is_some() && !keeps_first_groups {
            // Each shard returns only its first groups.
            return None;
        }
        let having = self.having.iter().map(|h| {
            Some(Having {
                at: h.at,
                operator: h.operator,
                value: digits(h.value, args)?,
            })
        });
        let pushed = self.limit.filter(|l| l.is_pushed).and(limit.end());
        // `sql_select_limit` applies only to statements without LIMIT.
        let all = session.select_limit.and(self.limit).map(|_| u64::MAX);
        let mut route = MergeRoute {
            shards: shards.into(),
            text: self.text(args, pushed.or(all)),
            params: self.params(args),
            hidden: self.hidden.len(),
            keys: sort_keys(&self.keys, args)?,
            groups: self.groups.clone(),
            fold: self.fold.as_ref().map(|f| f.route(cx)),
            having: having.collect::<Option<_>>()?,
            output_order: sort_keys(&self.output_order, args)?,
            limit,
            counts_all: self.counts_all,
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
            limit: RowLimit {
                offset: 0,
                rows: Some(limit),
            },
            has_no_fallback: true,
            ..MergeRoute::default()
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

    /// The statement for the shards: the client's text with hidden columns and rewritten ORDER BY and LIMIT.
    fn text(&self, args: &Args<'_>, limit: Option<u64>) -> Vec<u8> {
        let mut splices = Splices::default();
        let place = |token| TokenRange::new(token, token + 1).bytes(args.tokens);
        let after_token = |token| place(token).end..place(token).end;
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range);
        let others = self.other_parts.iter().map(|(at, hidden)| (*at, hidden));
        for (last_item, hidden) in others.chain([(self.last_item, &self.hidden)]) {
            splices.replace(after_token(last_item), Self::added(hidden, args));
        }
        let has_groups = self.groups.as_ref().is_some_and(|g| g.keys > 0);
        let group_by = if has_groups { ", " } else { " GROUP BY " };
        if let Some(fold) = &self.fold {
            // Sorting is several times faster than a temporary table with one group per row.
            let start = place(fold.first_item).start;
            splices.replace(start..start, " SQL_BIG_RESULT ");
            let finer = format!("{group_by}{}", fold.group_by);
            splices.replace(after_token(fold.groups_end), finer);
        }
        if let Some((token, range)) = self.tail.group_also {
            let finer = [group_by.as_bytes(), &text_of(range)].concat();
            splices.replace(after_token(token), finer);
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
            added.extend_from_slice(hidden.before.as_bytes());
            added.extend_from_slice(&hidden.tokens.map(text_of).unwrap_or_default());
            added.extend_from_slice(hidden.after.as_bytes());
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
        let repeated = self.hidden.iter().filter_map(|hidden| hidden.tokens);
        let added = repeated.flat_map(|range| {
            let places = range.start as usize..range.end as usize;
            params.iter().filter(move |p| places.contains(&p.0))
        });
        let rest = rest.iter().filter(|p| !is_removed(p.0));
        items.iter().chain(added).chain(rest).map(|p| p.1).collect()
    }
}

/// Binds sort keys; `None` if the values of a DATE_FORMAT cannot be compared as bytes.
fn sort_keys(keys: &[SortKey], args: &Args<'_>) -> Option<Vec<SortKey>> {
    let mut keys = keys.to_vec();
    for key in &mut keys {
        if let Comparison::Formatted(format) = key.by {
            key.by = has_fixed_digits(format, args).then_some(Comparison::Bytes)?;
        }
    }
    Some(keys)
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
        if let Some(text) = self.fold.as_ref().and_then(|f| f.metadata_sql.as_ref()) {
            out.put("metadata sql", String::from_utf8_lossy(text));
        }
        if self.first_locked.is_some() {
            out.put(
                "locks",
                "a non-locking read determines how many rows each shard locks",
            );
        }
    }

    fn children(&self) -> Vec<Child<'_>> {
        vec![Child::Part(Box::new(self.tree()))]
    }

    fn shard_sql(&self, _statement: FilterText) -> Vec<ShardSql> {
        vec![ShardSql::new(&self.shards, &self.text, &self.params)]
    }
}
