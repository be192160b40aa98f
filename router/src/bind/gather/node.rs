//! A gather as a node of the operator tree, and the description of its fetches.

use super::fetch::TableFetch;
use super::{GatherRoute, GatherTableRoute};
use crate::bind::explain::Explanation;
use crate::bind::node::{Node, Properties, Steps};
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
        fetches(self, out);
        out.put("gather shard", out.names(&[self.gather_shard]));
        let plan = out.query.and_then(|f| f.cross_shard.as_ref());
        if let Some(Ok(gather)) = plan.map(|plan| &plan.gather) {
            out.put("reason", gather.why.as_str());
        }
    }
}

pub(in crate::bind) fn fetches(route: &GatherRoute, out: &mut Explanation<'_>) {
    for copied in &route.tables {
        if copied.table.computed().is_some() {
            let view = format!("view {}, from the temporary tables", copied.table.name);
            out.put("materialize", view);
            continue;
        }
        let from = out.names(&copied.shards);
        for fetch in &copied.fetches {
            let what = fetched(route, copied, fetch);
            out.put(
                "fetch",
                format!("{} from {from}: {what}", copied.table.name),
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
            let (to, table, from) = (&link.to.1, &source.table.name.table, &link.from.1);
            what += &format!("; semi-join possible on {to} = {table}.{from}");
        }
    }
    what
}
