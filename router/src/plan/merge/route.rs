//! A merge with the values of one execution put in.

use super::expressions::has_fixed_digits;
use super::{Combine, Comparator, FirstLocked, FoldRoute, GroupMerge, Hidden, Key, Merge};
use crate::analyze::comparison::Comparison;
use crate::args::{Args, ParamRef, Source};
use crate::plan::forward::{RouteContext, Shards};
use catalog::ShardId;
use sql::splice::{Splices, excerpt};
use sql::{TokenKind, TokenRange};
use std::hash::{DefaultHasher, Hash, Hasher};

/// A column of the rows that shards send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnAt {
    /// The item of the select list with this number.
    Visible(usize),
    /// The added column with this number.
    Hidden(usize),
}

/// What rows are compared by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortKey {
    /// The column.
    pub at: ColumnAt,
    /// How its values compare.
    pub by: Comparison,
    /// Largest first.
    pub is_descending: bool,
}

/// A condition of HAVING with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HavingValue {
    /// The column.
    pub at: ColumnAt,
    /// How it is compared.
    pub operator: Comparator,
    /// With this number, in decimal digits.
    pub number: Vec<u8>,
}

/// How to merge, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeRoute {
    /// Where the rows are.
    pub shards: Shards,
    /// What each shard is sent.
    pub text: Vec<u8>,
    /// Numbers of the client's parameters in it.
    pub params: Vec<u16>,
    /// How many columns stand behind those of the client.
    pub hidden: usize,
    /// The order in which rows come.
    pub keys: Vec<SortKey>,
    /// How rows of one group become one.
    pub groups: Option<GroupMerge>,
    /// Shards send the rows of these groups one by one.
    pub fold: Option<FoldRoute>,
    /// Groups that do not satisfy these are left out.
    pub having: Vec<HavingValue>,
    /// The order in which groups leave, if it is another one.
    pub leave: Vec<SortKey>,
    /// Rows to leave out.
    pub offset: u64,
    /// Rows to send; `None` for all.
    pub limit: Option<u64>,
    /// Nothing else can answer it: what shards warn of adds up.
    pub is_only_way: bool,
    /// How to lock fewer rows than LIMIT on each shard.
    pub first_locked: Option<FirstLocked>,
    /// A column with literals that name each row, which are kept for another statement.
    pub literals: Option<ColumnAt>,
    /// Shards group or sort by other expressions than the client does, so they may accept a statement that
    /// is not valid. The number is the same for texts of this plan that are equally valid.
    pub regrouped: Option<u64>,
}

impl MergeRoute {
    /// True if the proxy joins the texts of a GROUP_CONCAT.
    pub fn has_concat(&self) -> bool {
        let mut columns = self.groups.iter().flat_map(|g| &g.columns);
        columns.any(|c| matches!(c, Combine::Concat(_)))
    }
}

impl Merge {
    /// With the values of an execution; `None` if they do not allow it.
    pub(in crate::plan) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<MergeRoute> {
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
            // It would cut the rows that a group is made of.
            return None;
        }
        let (mut limit, mut offset) = (None, 0);
        if let Some(l) = &self.limit {
            limit = Some(args.count(l.rows)?);
            offset = l.offset.map_or(Some(0), |source| args.count(source))?;
        }
        if let (None, Some(rows)) = (&self.limit, session.select_limit) {
            // Each shard gives so many at most, the first by these keys.
            let groups = self.groups.as_ref();
            let in_order = groups.is_none_or(|g| !g.is_sorted_again && g.having.is_empty());
            limit = Some(rows).filter(|_| in_order);
            limit?;
        }
        let keys = self.sort_keys(&self.keys, args)?;
        let (mut leave, mut having) = (Vec::new(), Vec::new());
        if let Some(groups) = &self.groups {
            leave = self.sort_keys(&groups.leave, args)?;
            for h in &groups.having {
                having.push(HavingValue {
                    at: h.at,
                    operator: h.operator,
                    number: digits(h.value, args)?,
                });
            }
        }
        let pushed = self.limit.filter(|l| l.is_pushed).and(limit);
        let pushed = pushed.map(|l| l.saturating_add(offset));
        // The session's own limit is for statements without one.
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
            leave,
            offset,
            limit,
            is_only_way: false,
            first_locked: None,
            literals: None,
            regrouped: self.regrouped(args),
        };
        route.first_locked = pushed.and_then(|rows| self.first_locked(&route, rows, args));
        Some(route)
    }

    /// Rows of one shard after those of another, no more than `limit`.
    pub(in crate::plan) fn first_rows(
        cx: &RouteContext<'_>,
        shards: Shards,
        limit: u64,
    ) -> MergeRoute {
        MergeRoute {
            shards,
            text: cx.args.text.to_vec(),
            params: (0..cx.args.params.len() as u16).collect(),
            hidden: 0,
            keys: Vec::new(),
            groups: None,
            fold: None,
            having: Vec::new(),
            leave: Vec::new(),
            offset: 0,
            limit: Some(limit),
            is_only_way: true,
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
        // Their literals decide whether an expression of ORDER BY is one that is selected.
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
            let key = match key {
                Key::Position(token) => {
                    let source = Source::Literal {
                        token: *token,
                        negated: false,
                    };
                    let n = usize::try_from(args.count(source)?).ok()?.checked_sub(1)?;
                    self.items.get(n)?.as_ref()?
                }
                key => key,
            };
            let (at, by) = match key {
                Key::Hidden(n, by) => (ColumnAt::Hidden(*n), by),
                Key::Item(n, by) => (ColumnAt::Visible(*n), by),
                Key::Position(_) => return None,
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

    /// What shards are sent: the client's text with columns added, and their own order and limit.
    fn text(&self, args: &Args<'_>, limit: Option<u64>) -> Vec<u8> {
        let mut splices = Splices::default();
        let behind = |token: u32| {
            let end = args
                .tokens
                .get(token as usize)
                .map_or(0, |t| t.end as usize);
            end..end
        };
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range);
        let others = self.other_parts.iter().map(|(at, hidden)| (*at, hidden));
        for (last_item, hidden) in others.chain([(self.last_item, &self.hidden)]) {
            splices.replace(behind(last_item), Self::added(hidden, args));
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
            splices.replace(behind(token), group);
        }
        if let Some((whole, content)) = self.tail.having {
            // It keeps every group, but columns are described as those of a statement with HAVING.
            let mut having = b"HAVING COALESCE((".to_vec();
            having.extend_from_slice(&text_of(content));
            having.extend_from_slice(b"), 1) >= 0");
            splices.replace(whole.bytes(args.tokens), having);
        }
        let sort = self.order_by(args);
        match self.tail.order_by {
            Some(range) => splices.replace(range.bytes(args.tokens), sort),
            None if sort.is_empty() => {}
            None => splices.replace(behind(self.tail.behind), sort),
        }
        if let Some(range) = self.tail.limit {
            let limit = limit.map_or_else(String::new, |l| format!("LIMIT {l}"));
            splices.replace(range.bytes(args.tokens), limit);
        }
        splices.apply_beside_comments(args.text, args.tokens)
    }

    /// The ORDER BY of shards, if it is not the client's.
    fn order_by(&self, args: &Args<'_>) -> Vec<u8> {
        let text_of = |range: TokenRange| excerpt(args.text, args.tokens, range).into_owned();
        let mut items = Vec::new();
        for (range, is_descending) in &self.tail.sort {
            let direction: &[u8] = if *is_descending { b" DESC" } else { b"" };
            items.push([&text_of(*range), direction].concat());
        }
        items.extend(self.fold.iter().map(|f| f.order_by.clone().into_bytes()));
        items.extend(self.tail.sort_also.map(text_of));
        match items.is_empty() {
            true => Vec::new(),
            false => [&b" ORDER BY "[..], &items.join(&b", "[..])].concat(),
        }
    }

    /// The columns that are added, with a comma in front of each.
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
                    // The text may be in another character set than ours.
                    let (before, after) = around(by);
                    added.extend_from_slice(before.as_bytes());
                    added.extend_from_slice(&text_of(*range));
                    added.extend_from_slice(after.as_bytes());
                }
            }
            // By a name of its own: ORDER BY could mean it else.
            added.extend_from_slice(format!(" AS `__shardwright_{n}`").as_bytes());
        }
        added
    }

    /// The parameters of the text: those of LIMIT are values now, and added columns repeat theirs.
    fn params(&self, args: &Args<'_>) -> Vec<u16> {
        let gone = |at: usize| {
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
        let rest = rest.iter().filter(|p| !gone(p.0));
        items.iter().chain(added).chain(rest).map(|p| p.1).collect()
    }
}

/// What stands around an expression whose values compare so.
fn around(by: &Comparison) -> (String, String) {
    const MARK: &str = "\u{0}";
    let text = by.selected(MARK).unwrap_or_else(|| format!("({MARK})"));
    let (before, after) = text.split_once(MARK).unwrap_or_default();
    (before.to_string(), after.to_string())
}

/// A number of HAVING in decimal digits.
fn digits(source: Source, args: &Args<'_>) -> Option<Vec<u8>> {
    match source {
        Source::Literal { token, negated } => {
            let token = args.tokens.get(token as usize)?;
            let exact = matches!(token.kind, TokenKind::Int | TokenKind::Decimal);
            let raw = args.text.get(token.range()).filter(|_| exact)?;
            let mut out = if negated { b"-".to_vec() } else { Vec::new() };
            out.extend_from_slice(raw);
            Some(out)
        }
        Source::Param(n) => match args.params.get(usize::from(n))? {
            ParamRef::Int(n) => Some(n.to_string().into_bytes()),
            _ => None,
        },
        _ => None,
    }
}
