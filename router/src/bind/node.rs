//! The interface of the nodes of an operator tree.

use crate::bind::explain::Explanation;
use crate::bind::filter::FilterText;
use crate::bind::gather::GatherRoute;
use crate::plan::Shards;
use crate::plan::select::strategy::Strategy;
use catalog::ShardId;

/// An operator with the values of one execution.
pub trait Node {
    /// The facts that dispatch needs. A [`Child::Part`] has none.
    fn properties(&self) -> Properties<'_> {
        Properties::default()
    }

    /// The sources of the operator's rows, by default the fetches of its gather.
    fn children(&self) -> Vec<Child<'_>> {
        self.properties()
            .gather
            .map_or(Vec::new(), GatherRoute::fetch_nodes)
    }

    /// Adds the operator's own lines to EXPLAIN SHARD.
    fn describe(&self, _out: &mut Explanation<'_>) {}

    /// What the shards run for `statement`, besides the fetches of a gather.
    fn shard_sql(&self, statement: FilterText) -> Vec<ShardSql> {
        let shards = self.properties().shards;
        let sql = ShardSql::new(shards, &statement.text, &statement.params);
        Vec::from_iter((!shards.is_empty()).then_some(sql))
    }
}

/// The facts about an operator that decide how it is admitted, protected and replaced.
#[derive(Debug, Default)]
pub struct Properties<'a> {
    /// The `kind` in EXPLAIN SHARD.
    pub name: &'static str,
    /// The shards that may run the statement or its parts, besides those of `gather`.
    pub shards: &'a [ShardId],
    /// The strategy to rule out if the operator declines.
    pub strategy: Option<Strategy>,
    /// The rows that are copied to temporary tables.
    pub gather: Option<&'a GatherRoute>,
    /// The shard on which temporary tables are filled first.
    pub gather_shard: Option<ShardId>,
    /// The operator needs nothing but one stream of rows from each shard.
    pub only_streams: bool,
    /// The operator runs several queries on a shard, which must share one read view.
    pub needs_read_views: bool,
    /// The inputs may be valid although the statement is not, so a server must check it first.
    pub needs_validation: bool,
    /// Every shard has the same rows.
    pub is_replicated: bool,
    /// What is sent to the shards.
    pub steps: Steps,
}

impl Properties<'_> {
    /// The shards that are searched for rows of sharded tables.
    pub fn read_shards(&self) -> Shards {
        let fetched = self
            .gather
            .iter()
            .flat_map(|g| &g.tables)
            .flat_map(|t| &t.shards);
        let own = self.shards.iter().filter(|_| !self.is_replicated);
        let mut all: Shards = own.chain(fetched).copied().collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// What an operator sends to the shards, which decides the privileges that it needs there.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Steps {
    /// The statement, or parts of it.
    #[default]
    Statement,
    /// Also reads of the tables behind the statement's views.
    ViewTables,
    /// Also reads and writes of the proxy's own.
    Internal,
}

/// A child in an operator tree.
pub enum Child<'a> {
    /// An operator that was bound with its parent.
    Operator(&'a dyn Node),
    /// An operator that runs within its parent's attempt, on the same connections, and declines with it.
    Part(Box<dyn Node + 'a>),
    /// The role and SQL of a statement that is bound when it runs. A `?` stands for keys from earlier inputs.
    Input(&'static str, FilterText),
}

/// A statement and the shards that receive it.
#[derive(Debug)]
pub struct ShardSql {
    /// The receivers.
    pub shards: Shards,
    /// The SQL, in the client's character set.
    pub text: Vec<u8>,
    /// The indexes of the client's parameters that `text` uses.
    pub params: Vec<u16>,
}

impl ShardSql {
    /// Copies its arguments.
    pub fn new(shards: &[ShardId], text: &[u8], params: &[u16]) -> Self {
        Self {
            shards: shards.into(),
            text: text.into(),
            params: params.into(),
        }
    }
}
