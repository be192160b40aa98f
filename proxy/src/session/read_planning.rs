//! A session's influence on the plans of cross-shard reads, and the profile of EXPLAIN ANALYZE SHARD.

use super::outcome::Outcome;
use catalog::ShardId;
use std::cell::RefCell;
use std::time::{Duration, Instant};

/// The maximum number of operators in a profile.
const NODES_MAX: usize = 1_000;

/// The values of `shardwright_query_plan`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlanMode {
    /// The cheapest plan, by the form of the statement and the shards' estimates.
    #[default]
    Auto,
    /// Always a gather, where rows of several shards must be combined.
    Gather,
    /// Joins are planned as if their tables were large.
    Broadcast,
    /// A repartition wherever one applies, whatever the sizes of the tables.
    Repartition,
}

impl PlanMode {
    /// Parses a value of the variable, ignoring case.
    pub(crate) fn named(value: &str) -> Option<Self> {
        let mut all = [Self::Auto, Self::Gather, Self::Broadcast, Self::Repartition].into_iter();
        all.find(|mode| mode.name().eq_ignore_ascii_case(value))
    }

    /// Returns the value that the variable shows.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Gather => "gather",
            Self::Broadcast => "broadcast",
            Self::Repartition => "repartition",
        }
    }
}

/// One execution of an operator.
#[derive(Debug)]
pub(crate) struct ProfileNode {
    /// The number of enclosing operators.
    pub depth: usize,
    pub operator: &'static str,
    /// The operator's SQL, or why it declined.
    pub detail: String,
    pub shards: Vec<ShardId>,
    /// The rows produced, and the bytes received for them; `None` if the operator declined.
    pub output: Option<(u64, usize)>,
    began: Instant,
    /// Includes the enclosed operators.
    pub time: Duration,
}

/// An operator that is being profiled: its index, or `None` if nothing is recorded.
#[must_use = "an operator that is not ended encloses all later ones"]
pub(crate) struct Profiled(Option<usize>);

/// The operators so far and the current depth, while EXPLAIN ANALYZE SHARD runs.
#[derive(Debug, Default)]
pub(crate) struct Profile(RefCell<Option<(Vec<ProfileNode>, usize)>>);

impl Profile {
    /// Starts recording operators.
    pub(crate) fn start(&self) {
        self.0.replace(Some(Default::default()));
    }

    /// Stops recording, and returns the operators in the order in which they began.
    pub(crate) fn finish(&self) -> Vec<ProfileNode> {
        self.0.take().unwrap_or_default().0
    }

    /// Records that an operator begins, with the SQL that it sends.
    pub(crate) fn enter(&self, operator: &'static str, sql: &[u8]) -> Profiled {
        let mut profile = self.0.borrow_mut();
        let Some((nodes, depth)) = profile
            .as_mut()
            .filter(|(nodes, _)| nodes.len() < NODES_MAX)
        else {
            return Profiled(None);
        };
        nodes.push(ProfileNode {
            depth: *depth,
            operator,
            detail: stats::truncate_for_display(String::from_utf8_lossy(sql).into_owned()),
            shards: Vec::new(),
            output: None,
            began: Instant::now(),
            time: Duration::ZERO,
        });
        *depth += 1;
        Profiled(Some(nodes.len() - 1))
    }

    /// Records that an operator has produced `rows` from `bytes` of these shards.
    pub(crate) fn leave(&self, operator: Profiled, shards: &[ShardId], rows: u64, bytes: usize) {
        self.end(operator, |node| {
            node.shards = shards.to_vec();
            node.output = Some((rows, bytes));
        });
    }

    /// Records that an operator has produced the result of a query.
    pub(crate) fn leave_with_outcome(&self, operator: Profiled, outcome: &Outcome) {
        let rows = outcome.rows_sent.or(outcome.found_rows).unwrap_or(0);
        self.leave(operator, &outcome.shards, rows, outcome.bytes);
    }

    /// Records that an operator has given up.
    pub(crate) fn leave_declined(&self, operator: Profiled, why: &str) {
        self.end(operator, |node| node.detail = format!("declined: {why}"));
    }

    fn end(&self, operator: Profiled, fill: impl FnOnce(&mut ProfileNode)) {
        if let (Some(at), Some((nodes, depth))) = (operator.0, &mut *self.0.borrow_mut())
            && let Some(node) = nodes.get_mut(at)
        {
            *depth = node.depth;
            node.time = node.began.elapsed();
            fill(node);
        }
    }
}
