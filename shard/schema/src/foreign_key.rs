//! Checks that a foreign key can be enforced within one shard, and strips foreign keys from definitions.

use crate::temp_table::Definition;
use catalog::SameName;
use catalog::definition::ForeignKey;
use catalog::{Catalog, Placement, Sharding, TableName};
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// Returns true if every parent row is on the same shard as its child row, so that the shard can enforce the
/// foreign key. Returns false if the parent table is not in the catalog.
pub fn stays_on_one_shard(
    catalog: &Catalog,
    name: &TableName,
    placement: &Placement,
    key: &ForeignKey,
) -> bool {
    if key.table == *name {
        return match placement {
            Placement::Sharded(s) => is_aligned(s, s, key),
            _ => true,
        };
    }
    let Some(target) = catalog.tables.get(&key.table) else {
        return false;
    };
    match (placement, &target.placement) {
        (_, Placement::Reference) => true,
        (Placement::Single(a), Placement::Single(b)) => a == b,
        (Placement::Sharded(a), Placement::Sharded(b)) => {
            a.is_placed_like(b) && is_aligned(a, b, key)
        }
        _ => false,
    }
}

/// The error message for a foreign key that would cross shards.
pub fn cross_shard_message(name: &TableName, target: &impl std::fmt::Display) -> String {
    format!(
        "the foreign key of {name} to {target} would cross shards: both tables must have the same sharding \
         rule and the foreign key must contain the sharding key, or {target} must be a reference table"
    )
}

/// Removes the foreign keys from SHOW CREATE TABLE output; `None` if it cannot be parsed.
pub fn without_foreign_keys(create: &str) -> Option<String> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), Flavor::default());
    let lexed = lexed.ok()?;
    let d = Definition {
        text: create,
        tokens: &lexed.tokens,
    };
    let is_foreign_key = |item: &Range<usize>| {
        let at = if d.is_word(item.start, "CONSTRAINT") {
            item.start + 2
        } else {
            item.start
        };
        d.is_word(at, "FOREIGN")
    };
    let (mut out, mut from) = (String::new(), 0);
    let (items, _) = d.items()?;
    for item in items.into_iter().filter(is_foreign_key) {
        // Also remove the preceding comma. There always is one, because a column comes first.
        let comma = lexed.tokens.get(item.start.checked_sub(1)?)?;
        out.push_str(create.get(from..comma.start as usize)?);
        from = lexed.tokens.get(item.end.checked_sub(1)?)?.end as usize;
    }
    out.push_str(create.get(from..)?);
    Some(out)
}

/// Returns true if each sharding key column references the corresponding key column of the parent table.
fn is_aligned(own: &Sharding, other: &Sharding, key: &ForeignKey) -> bool {
    own.key.iter().zip(&other.key).all(|(a, b)| {
        let mut pairs = key.columns.iter().zip(&key.referred);
        pairs.any(|(c, r)| c.is_name(&a.name) && r.is_name(&b.name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Function, GroupId, KeyColumn, KeyType, ShardId, Table, TableId};

    fn sharded(key: &str, shards: &[u32]) -> Placement {
        let key = vec![KeyColumn {
            name: key.into(),
            kind: KeyType::Integer { min: 0, max: 9 },
        }];
        let shards: Vec<_> = shards.iter().map(|s| ShardId(*s)).collect();
        let function = Function::even_hash(&shards);
        let sharding = Sharding::new(key, function, GroupId(shards.len() as u64));
        Placement::Sharded(Box::new(sharding.unwrap()))
    }

    fn catalog() -> Catalog {
        let mut c = Catalog::default();
        for (name, placement) in [
            ("users", sharded("id", &[1, 2])),
            ("other", sharded("id", &[1, 2, 3])),
            ("city", Placement::Reference),
            ("one", Placement::Single(ShardId(1))),
        ] {
            c.insert_table(Table {
                id: TableId(1),
                name: TableName::new("d", name),
                placement,
                definition: Default::default(),
                auto_increment: None,
                options: Default::default(),
            });
        }
        c
    }

    fn stays(placement: &Placement, columns: &[&str], to: &str, referred: &[&str]) -> bool {
        let names = |list: &[&str]| list.iter().map(|c| c.to_string()).collect();
        let key = ForeignKey {
            name: "f".into(),
            columns: names(columns),
            table: TableName::new("d", to),
            referred: names(referred),
            on_update: Default::default(),
            on_delete: Default::default(),
        };
        stays_on_one_shard(&catalog(), &TableName::new("d", "t"), placement, &key)
    }

    #[test]
    fn only_foreign_keys_are_removed() {
        let (with, lost) = (
            "CREATE TABLE `c` (\n  `id` int(11) COMMENT 'a, FOREIGN KEY',\n  PRIMARY KEY (`id`)",
            ",\n  CONSTRAINT `f,)` FOREIGN KEY (`a`, `b`) REFERENCES `o` (`x`, `y`) ON DELETE CASCADE",
        );
        let end = ",\n  CONSTRAINT `g` CHECK (`id` > 0)\n) ENGINE=InnoDB";
        for keys in [lost.to_string(), format!("{lost}{lost}"), String::new()] {
            let text = format!("{with}{keys}{end}");
            assert_eq!(without_foreign_keys(&text), Some(format!("{with}{end}")));
            let text = format!("{with}{keys}\n)");
            assert_eq!(without_foreign_keys(&text), Some(format!("{with}\n)")));
        }
    }

    #[test]
    fn parent_and_child_rows_must_be_colocated() {
        let own = sharded("user_id", &[1, 2]);
        assert!(stays(&own, &["n", "USER_ID"], "users", &["n", "id"]));
        assert!(
            !stays(&own, &["n"], "users", &["n"]),
            "without the sharding key"
        );
        assert!(
            !stays(&own, &["user_id", "n"], "users", &["n", "id"]),
            "crosswise"
        );
        assert!(
            !stays(&own, &["user_id"], "other", &["id"]),
            "different placement"
        );
        assert!(stays(&own, &["n"], "city", &["id"]));
        assert!(!stays(&own, &["n"], "one", &["id"]));
        assert!(!stays(&own, &["n"], "nothing", &["id"]));
        let single = |n| Placement::Single(ShardId(n));
        assert!(stays(&single(1), &["n"], "one", &["id"]));
        assert!(!stays(&single(2), &["n"], "one", &["id"]));
        assert!(!stays(&Placement::Reference, &["n"], "one", &["id"]));
        assert!(stays(&Placement::Reference, &["n"], "city", &["id"]));
        assert!(
            stays(&own, &["user_id"], "t", &["user_id"]),
            "self-reference"
        );
        assert!(!stays(&own, &["parent"], "t", &["user_id"]));
    }
}
