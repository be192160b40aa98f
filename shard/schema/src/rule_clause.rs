//! Formats a table's sharding rule as a SHARD BY clause for SHOW CREATE TABLE, so that dumps include it.

use crate::partition::interval::option_of;
use catalog::group::Bounds;
use catalog::{BoundLiteral, Catalog, Placement, ShardId, Sharding, Table};
use sql::shard_by::{ListPart, RangePart, Rule, RuleOptions, RuleValue, ShardBy};

/// A version that no server has, so that only proxies read the contents of `/*!999990 ... */`.
pub use sql::mode::CLAUSE_VERSION;

/// Returns the SHARD BY clause inside a comment that servers skip; `None` if the table would get the same
/// placement without it.
pub fn shard_by_clause(catalog: &Catalog, table: &Table) -> Option<String> {
    // The rule must not terminate the comment.
    let text = rule_of(catalog, table)?.to_string();
    let is_safe = !text.contains("*/") && !text.contains("/*");
    is_safe.then(|| format!("/*!{CLAUSE_VERSION} SHARD BY {text} */"))
}

/// Returns the rule that gives a table its placement and options; `None` if it needs no rule.
pub fn rule_of(catalog: &Catalog, table: &Table) -> Option<Rule> {
    if table.is_view() {
        return None;
    }
    let by = match &table.placement {
        Placement::Sharded(sharding) => by_key(catalog, sharding)?,
        Placement::Reference => ShardBy::Reference,
        Placement::Single(shard) | Placement::View(shard) => {
            let default_shard = catalog.unsharded_tables_shard(Some(&table.name.database));
            let is_default = default_shard == Some(*shard);
            if is_default && rule_options(table).foreign_keys.is_empty() {
                return None;
            }
            ShardBy::Single {
                shard: (!is_default).then(|| catalog.shard_name(*shard).to_string()),
            }
        }
    };
    Some(Rule {
        by,
        with: None,
        options: rule_options(table),
    })
}

fn rule_options(table: &Table) -> RuleOptions {
    RuleOptions {
        trusted_unique: table.options.trusted_unique.clone(),
        per_proxy_ids: table.options.per_proxy_ids,
        foreign_keys: crate::foreign_key::rule_options(table),
        interval: table.options.interval.as_ref().map(option_of),
    }
}

fn by_key(catalog: &Catalog, sharding: &Sharding) -> Option<ShardBy> {
    let columns: Vec<String> = sharding.key.iter().map(|k| k.name.clone()).collect();
    let partitions = sharding.group.partitions();
    let name = |shard: ShardId| catalog.shard_name(shard).to_string();
    match partitions.first().map(|p| &p.bounds)? {
        Bounds::Slots(_) => {
            let on: Vec<ShardId> = sharding.shards().to_vec();
            let everywhere = catalog.open_shards().eq(on.iter().copied());
            let shards = on.into_iter().filter(|_| !everywhere);
            Some(ShardBy::Hash {
                columns,
                shards: shards.map(name).collect(),
            })
        }
        Bounds::Below(_) => {
            let part = |p: &catalog::group::Partition| match &p.bounds {
                Bounds::Below(upper) => Some(RangePart {
                    name: p.name.clone(),
                    upper: upper.iter().map(value).collect(),
                    shard: name(p.shard),
                }),
                _ => None,
            };
            let parts = partitions.iter().map(part).collect::<Option<_>>()?;
            Some(ShardBy::Range { columns, parts })
        }
        Bounds::Values(_) | Bounds::Default => {
            let tuple = |t: &Vec<BoundLiteral>| t.iter().map(value).collect();
            let part = |p: &catalog::group::Partition| {
                let values = match &p.bounds {
                    Bounds::Values(values) => Some(values.iter().map(tuple).collect()),
                    Bounds::Default => None,
                    _ => return None,
                };
                Some(ListPart {
                    name: p.name.clone(),
                    values,
                    shard: name(p.shard),
                })
            };
            let parts = partitions.iter().map(part).collect::<Option<_>>()?;
            Some(ShardBy::List { columns, parts })
        }
    }
}

fn value(upper: &BoundLiteral) -> RuleValue {
    match upper {
        BoundLiteral::Null => RuleValue::Null,
        BoundLiteral::Number(n) => RuleValue::Number(n.clone()),
        BoundLiteral::Text(t) => RuleValue::Text(t.clone()),
        BoundLiteral::MaxValue => RuleValue::MaxValue,
    }
}
