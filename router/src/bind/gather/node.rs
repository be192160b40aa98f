//! A gather and its fetches as nodes of the operator tree.

use super::fetch::TableFetch;
use super::{GatherRoute, GatherTableRoute};
use crate::bind::explain::Explanation;
use crate::bind::node::{Child, Node, Properties, Steps};
use crate::plan::select::repartition::RowDistribution;
use crate::plan::select::strategy::Strategy;

impl Node for GatherRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "gather",
            strategy: Some(Strategy::Gather),
            gather: Some(self),
            gather_shard: Some(self.gather_shard),
            steps: Steps::ViewTables,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let item = if self.partitioning.is_some() {
            "shards"
        } else {
            "gather shard"
        };
        out.put(item, out.names(&self.destinations()));
        let plan = out.query.and_then(|f| f.cross_shard.as_ref());
        if let Some(Ok(gather)) = plan.map(|plan| &plan.gather) {
            out.put("reason", gather.why.as_str());
        }
    }
}

impl GatherRoute {
    /// The children that fill the temporary tables.
    pub(in crate::bind) fn fetch_nodes(&self) -> Vec<Child<'_>> {
        let route = self;
        let node = |copied| Child::Part(Box::new(FetchNode { route, copied }));
        self.tables.iter().map(node).collect()
    }
}

/// The reads that fill one temporary table.
struct FetchNode<'a> {
    route: &'a GatherRoute,
    copied: &'a GatherTableRoute,
}

impl Node for FetchNode<'_> {
    fn describe(&self, out: &mut Explanation<'_>) {
        let Self { route, copied } = *self;
        if copied.table.computed().is_some() {
            let view = format!("view {}, from the temporary tables", copied.table.name);
            return out.put("materialize", view);
        }
        let from = out.names(&copied.shards);
        for fetch in &copied.fetches {
            let what = fetched(route, copied, fetch);
            out.put(
                "fetch",
                format!("{} from {from}: {what}", copied.table.name),
            );
        }
        if let Some(partitioning) = route
            .partitioning
            .as_ref()
            .filter(|_| !copied.fetches.is_empty())
        {
            out.put(
                "distribution",
                distribution_text(partitioning.of(&copied.table.name)),
            );
        }
        if !copied.also_locked_on.is_empty() && !copied.fetches.is_empty() {
            let others = out.names(&copied.also_locked_on);
            out.put("locks", format!("the same rows on {others}"));
        }
    }
}

fn fetched(route: &GatherRoute, copied: &GatherTableRoute, fetch: &TableFetch) -> String {
    let mut what = copied.table.columns_text().to_string();
    if copied.relevance.is_some() {
        what += " and relevance";
    }
    if let Some(filter) = &fetch.filter {
        what += &format!(" where {}", String::from_utf8_lossy(&filter.text).trim());
    }
    if let Some(first) = &fetch.first {
        what += &format!(" {first}");
    }
    if !copied.lock.is_empty() {
        what += &format!(" {}", String::from_utf8_lossy(&copied.lock));
    }
    let leading = route.leading.as_ref();
    if let Some(leading) = leading.filter(|l| *l.table() == copied.table.name) {
        let wanted = leading.wanted;
        what += &format!("; only the first rows, until the join yields {wanted}");
    }
    for link in &fetch.links {
        let has_values =
            |t: &&GatherTableRoute| t.fetches.iter().any(|f| f.serves.contains(&link.from.0));
        if let Some(source) = route.tables.iter().find(has_values) {
            let to = &link.to.1;
            let table = &source.table.name.table;
            let from = &link.from.1;
            what += &format!("; semi-join possible on {to} = {table}.{from}");
        }
    }
    what
}

fn distribution_text(distribution: &RowDistribution) -> String {
    match distribution {
        RowDistribution::Local => "each row stays on its shard".to_string(),
        RowDistribution::Replicated => "all rows to every shard".to_string(),
        RowDistribution::Moved(sharding) => {
            let columns = Vec::from_iter(sharding.key.iter().map(|column| &*column.name));
            format!(
                "by {} of {}",
                sharding.group.kind().name(),
                columns.join(", ")
            )
        }
    }
}
