//! Helpers for moving one partition or one key of a table group to another shard.

use catalog::{BoundLiteral, Function, KeyType, ShardId, Sharding};

/// Parses user input as the values of a sharding key (comma-separated for a composite key).
pub(super) fn key_values(sharding: &Sharding, key: &str) -> Vec<BoundLiteral> {
    let values: Vec<&str> = match sharding.key.len() {
        1 => vec![key],
        _ => key.split(',').map(str::trim).collect(),
    };
    // A wrong number of values is reported later, by the sharding function.
    let is_number = |n: usize| {
        let kind = sharding.key.get(n).map(|column| &column.kind);
        matches!(
            kind,
            Some(KeyType::Integer { .. } | KeyType::Decimal { .. })
        )
    };
    let values = values.into_iter().enumerate();
    values
        .map(|(n, value)| {
            if is_number(n) {
                BoundLiteral::Number(value.to_string())
            } else {
                BoundLiteral::Text(value.to_string())
            }
        })
        .collect()
}

pub(super) fn with_partition_on(
    function: &Function,
    partition: &str,
    to: ShardId,
) -> Result<Function, String> {
    let mut f = function.clone();
    let mut names = Vec::new();
    let mut found = false;
    let mut visit = |name: String, shard: &mut ShardId| {
        if name.eq_ignore_ascii_case(partition) {
            *shard = to;
            found = true;
        }
        names.push(name);
    };
    match &mut f {
        Function::Hash(parts) => {
            let numbered = parts.iter_mut().enumerate();
            numbered.for_each(|(n, p)| visit(format!("p{n}"), &mut p.shard));
        }
        Function::Range(parts) => {
            parts
                .iter_mut()
                .for_each(|p| visit(p.name.clone(), &mut p.shard));
        }
        Function::List(parts) => {
            parts
                .iter_mut()
                .for_each(|p| visit(p.name.clone(), &mut p.shard));
        }
    }
    if found {
        Ok(f)
    } else {
        Err(format!(
            "partition {partition} does not exist; the partitions are {}",
            names.join(", ")
        ))
    }
}
