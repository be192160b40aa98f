//! Aggregates that no merge can finish: those in expressions such as COALESCE(SUM(x), 0), and those of
//! subqueries, derived tables and parts of a UNION. Each shard sends the aggregates of its rows, and the
//! client's statement adds them up on one server, beside copies of whatever else it reads.

mod find;
pub(super) mod part;

use super::find::Finder;
use crate::analyze::Analysis;
use crate::analyze::link::Link;
use crate::plan::Read;
use crate::plan::forward::{Keyed, RouteContext, Shards};
use crate::plan::gather::{Gather, GatherRoute};
use catalog::ShardId;
use part::{Part, PartRoute, params_where};
use sql::splice::Splices;

/// SELECTs of one statement that are finished on aggregates; further ones read copies.
const PARTS_MAX: usize = 32;

/// How to finish a statement on aggregates of groups.
#[derive(Debug, Clone)]
pub struct Partial {
    /// Each with where its rows are; `None` for the statement itself, which has no other part.
    parts: Vec<(Part, Option<Keyed>)>,
    /// What its other SELECTs read.
    rest: Option<Gather>,
    is_linked: bool,
}

/// The same for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartialRoute {
    /// All shards that are asked.
    pub shards: Shards,
    /// Where the statement is finished.
    pub scratch: ShardId,
    /// What shards send of their groups.
    pub parts: Vec<PartRoute>,
    /// Rows that are copied besides.
    pub copies: Option<GatherRoute>,
    /// There is more to the statement than one part.
    pub is_nested: bool,
    /// Copies of the rows that have partners may be fewer than the groups.
    pub is_linked: bool,
    /// The client's statement on these tables.
    pub finish: Vec<u8>,
    /// Numbers of the client's parameters in it.
    pub finish_params: Vec<u16>,
}

impl Read<'_> {
    /// How to finish this query on aggregates, if that gives what one server would give. `gather` is what
    /// would be copied otherwise; `is_apart` if every shard has all tables.
    pub(in crate::plan) fn partial(
        self,
        a: &Analysis<'_>,
        gather: Option<&Gather>,
        is_apart: bool,
    ) -> Option<Partial> {
        if self.needs_session() {
            return None;
        }
        let finder = Finder::new(a).filter(|_| is_apart && !a.needs_rows_together);
        match finder.and_then(|f| f.whole_statement()) {
            Some(part) => self.adds_up(&part).then(|| Partial {
                parts: vec![(part, None)],
                rest: None,
                is_linked: false,
            }),
            None => self.inner_parts(a, gather?),
        }
    }

    /// True if it does more than give rows, or needs what only the session knows.
    pub(super) fn needs_session(self) -> bool {
        let traits = self.traits;
        traits.of_session()
            || traits.calc_found_rows
            || traits.writes_user_variables
            || traits.reads_user_variables
            || traits.sets_last_insert_id
            || traits.last_insert_id
            || traits.into_file
            || traits.locking
    }

    pub(super) fn adds_up(self, part: &Part) -> bool {
        self.ctx.flavor.mariadb || !part.has_average()
    }

    fn inner_parts(self, a: &Analysis<'_>, gather: &Gather) -> Option<Partial> {
        let has_views = self.names.tables.iter().any(|t| t.is_view());
        if has_views || self.traits.named_locks || !Finder::knows_all_blocks(a) {
            return None;
        }
        let links = a.links();
        let is_linked = |p: &Part| {
            let has_it = |l: &Link| l.from.0 == p.instance || l.to.0 == p.instance;
            links.iter().any(has_it)
        };
        // The partners of a few rows are fewer than all groups.
        let compares = |i| a.restrictions(i).iter().any(|r| r.values.is_some());
        let is_few = |i| compares(i) || a.first_rows(i).is_some();
        let has_few = (0..a.instances.len()).any(is_few);
        let parts = (0..a.blocks.len()).filter_map(|b| Finder::of_block(a, b)?.inner_part());
        let parts = parts.filter(|p| self.adds_up(p) && !(has_few && is_linked(p)));
        let parts: Vec<Part> = parts.take(PARTS_MAX).collect();
        if parts.is_empty() {
            return None;
        }
        let instances: Vec<_> = parts.iter().map(|p| p.instance).collect();
        let rest = gather.without(a, &instances)?;
        let with_place = |p: Part| {
            let keyed = Keyed::of(a, p.instance);
            (p, keyed)
        };
        Some(Partial {
            is_linked: parts.iter().any(is_linked),
            parts: parts.into_iter().map(with_place).collect(),
            rest: Some(rest).filter(|g| !g.tables.is_empty()),
        })
    }
}

impl Partial {
    /// For an execution.
    pub(in crate::plan) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<PartialRoute> {
        if cx.session.cursor || cx.session.locked_tables || cx.session.select_limit.is_some() {
            return None;
        }
        let args = &cx.args;
        let mut positions = self.parts.iter().flat_map(|(part, _)| &part.positions);
        if positions.any(|(at, n)| args.count(*at) != Some(*n)) {
            return None;
        }
        let (mut splices, mut parts) = (Splices::default(), Vec::new());
        for (n, (part, keyed)) in self.parts.iter().enumerate() {
            let own = keyed
                .as_ref()
                .map_or_else(|| shards.into(), |k| k.at_least_one(args));
            parts.push(part.route(args, (n, own), &mut splices));
        }
        let is_nested = self.parts.iter().any(|(_, keyed)| keyed.is_some());
        if is_nested {
            splices.keep_column_names(args.text, args.tokens);
        }
        let copies = self.rest.as_ref().map(|g| g.route(cx)).transpose().ok()?;
        let first = *parts.first()?.shards.first()?;
        let mut all: Shards = copies.as_ref().map(GatherRoute::shards).unwrap_or_default();
        all.extend(parts.iter().flat_map(|p| p.shards.iter().copied()));
        all.sort_unstable();
        all.dedup();
        let is_sent = |at| self.parts.iter().any(|(p, _)| p.source.holds(at));
        Some(PartialRoute {
            shards: all,
            scratch: copies.as_ref().map_or(first, |c| c.scratch),
            parts,
            copies,
            is_nested,
            is_linked: self.is_linked,
            finish: splices.apply(args.text),
            finish_params: params_where(args, |at| !is_sent(at)),
        })
    }
}
