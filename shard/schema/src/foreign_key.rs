//! Decides whether the shards can enforce a foreign key, and what becomes of one that would cross shards.

use catalog::definition::{Action, Column, ForeignKey, UniqueKey};
use catalog::foreign_key_rule::{Enforcement, ForeignKeyRule};
use catalog::{Catalog, Placement, SameName, Sharding, Table, TableName};
use errors::DdlError;
use sql::Flavor;
use sql::shard_by::{ForeignKeyMode, ForeignKeyOption};
use sql::shown_table::{ShownTable, TableItemKind};
use sql::splice::Splices;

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

/// Where the parent rows of a foreign key are, relative to their child rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyLocality {
    /// On the same shard: the shards enforce the key as it is.
    Local,
    /// The key can be declared COLOCATED.
    Colocatable {
        /// The key with the sharding key added on both sides.
        widened: ForeignKey,
        /// True if the added columns have the same names in both tables. Otherwise they may mean different
        /// things, so the default of a database does not colocate the key.
        has_same_names: bool,
    },
    /// The key can only be declared NOT ENFORCED, for this reason.
    CrossShard(&'static str),
}

/// Returns the locality of a key of `child`. The parent is `child` itself, or a table of the catalog.
pub fn locality(catalog: &Catalog, child: &Table, key: &ForeignKey) -> KeyLocality {
    if stays_on_one_shard(catalog, &child.name, &child.placement, key) {
        return KeyLocality::Local;
    }
    let Some(parent) = parent_of(catalog, child, key) else {
        return KeyLocality::CrossShard("the parent table does not exist");
    };
    widen(child, parent, key).unwrap_or_else(KeyLocality::CrossShard)
}

fn parent_of<'t>(catalog: &'t Catalog, child: &'t Table, key: &ForeignKey) -> Option<&'t Table> {
    let other = || catalog.tables.get(&key.table).map(|t| &**t);
    (key.table == child.name).then_some(child).or_else(other)
}

fn widen(child: &Table, parent: &Table, key: &ForeignKey) -> Result<KeyLocality, &'static str> {
    let (own, other) = (child.sharding().zip(parent.sharding()))
        .filter(|(own, other)| own.is_placed_like(other))
        .ok_or("the tables are not sharded in one table group")?;
    let mut widened = key.clone();
    let mut has_same_names = true;
    for (a, b) in own.key.iter().zip(&other.key) {
        let position = |list: &[String], name: &str| list.iter().position(|c| c.is_name(name));
        let at = position(&key.columns, &a.name);
        if at != position(&key.referred, &b.name) {
            return Err("it pairs a sharding key with another column");
        }
        if at.is_some() {
            continue;
        }
        let columns = (child.definition.column(&a.name)).zip(parent.definition.column(&b.name));
        let (own, other) = (columns.filter(|(own, other)| can_reference(own, other)))
            .ok_or("the sharding keys have different types")?;
        // The server does not check a row that has a NULL in the key.
        if own.nullable || other.nullable {
            return Err("the sharding key is not NOT NULL");
        }
        has_same_names &= a.name.is_name(&b.name);
        widened.columns.push(a.name.clone());
        widened.referred.push(b.name.clone());
    }
    let sets_columns = |a: &Action| matches!(a, Action::SetNull | Action::SetDefault);
    if [key.on_update, key.on_delete].iter().any(sets_columns) {
        return Err("SET NULL or SET DEFAULT would change the sharding key");
    }
    let is_referred = |c: &String| widened.referred.iter().any(|r| r.is_name(c));
    let mut unique = parent.definition.unique_keys.iter();
    if !unique.any(|k| k.partial.is_empty() && k.columns.iter().all(is_referred)) {
        return Err("the referenced columns are not unique");
    }
    Ok(KeyLocality::Colocatable {
        widened,
        has_same_names,
    })
}

fn can_reference(own: &Column, other: &Column) -> bool {
    let is_unsigned = |c: &Column| c.data_type.contains("unsigned");
    own.base_type() == other.base_type()
        && is_unsigned(own) == is_unsigned(other)
        && own.collation == other.collation
}

/// What becomes of a foreign key on the shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyDecision {
    /// The shards get the key as it is.
    Keep,
    /// The shards get this key, which includes the sharding key.
    Colocate(ForeignKey),
    /// Only the catalog gets the key.
    NotEnforced,
}

/// Whether the caller of [`decide`] verifies that existing children have their parent's sharding key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowCheck {
    /// Resharding checks all rows, and refuses a colocated key that they contradict.
    AllRows,
    /// Only the names suggest colocation, and a comment's `user_id` is not that of its post.
    NoRows,
}

/// Applies the declarations to a key of `child`: those in its options, then those that the catalog has for
/// its name, or else the default of its database. A key whose parent does not exist yet is kept unless it is
/// declared NOT ENFORCED. The error shows the statements that would allow the key.
pub fn decide(
    catalog: &Catalog,
    child: &Table,
    key: &ForeignKey,
    check: RowCheck,
) -> Result<KeyDecision, DdlError> {
    let locality = locality(catalog, child, key);
    let can_keep = locality == KeyLocality::Local || parent_of(catalog, child, key).is_none();
    let widened = |any_names: bool| match &locality {
        _ if can_keep => Some(KeyDecision::Keep),
        KeyLocality::Colocatable {
            widened,
            has_same_names,
        } if any_names || *has_same_names => Some(KeyDecision::Colocate(widened.clone())),
        _ => None,
    };
    let unenforced = || (!key.changes_rows()).then_some(KeyDecision::NotEnforced);
    let apply = |enforcement, is_for_key| match enforcement {
        Enforcement::Colocated => widened(is_for_key),
        Enforcement::NotEnforced => unenforced(),
        Enforcement::NotEnforcedWithoutCascade => Some(KeyDecision::NotEnforced),
        Enforcement::ColocatedOrNotEnforced if check == RowCheck::NoRows => unenforced(),
        Enforcement::ColocatedOrNotEnforced => widened(is_for_key).or_else(unenforced),
    };
    let for_name = catalog.foreign_key_rules.get(&child.name);
    let rules = (child.options.foreign_key_rules.iter()).chain(for_name.into_iter().flatten());
    let mut declared = rules.filter(|rule| rule.is_for(&key.columns)).peekable();
    let default = catalog.foreign_key_default(&child.name.database);
    let default = default.filter(|_| declared.peek().is_none());
    (declared.find_map(|rule| apply(rule.enforcement, true)))
        .or_else(|| can_keep.then_some(KeyDecision::Keep))
        .or_else(|| apply(default?, false))
        .ok_or_else(|| refusal(&child.name, key, &locality))
}

/// The error for a key that would cross shards.
pub fn refusal(child: &TableName, key: &ForeignKey, locality: &KeyLocality) -> DdlError {
    let statement = |mode| {
        let rule = declared_rule(&key.columns, mode);
        format!("CREATE SHARDING RULE FOR {} {rule}", child.quoted())
    };
    let table = child.to_string();
    let other = key.table.to_string();
    let not_enforced = statement(unenforced_mode(key));
    match *locality {
        KeyLocality::CrossShard(why) => DdlError::ForeignKeyNotColocated {
            table,
            other,
            why,
            not_enforced,
        },
        _ => DdlError::CrossShardForeignKey {
            table,
            other,
            colocated: statement(ForeignKeyMode::Colocated),
            not_enforced,
        },
    }
}

/// Returns the declaration that makes `key` not enforced.
pub fn unenforced_mode(key: &ForeignKey) -> ForeignKeyMode {
    if key.changes_rows() {
        ForeignKeyMode::NotEnforcedWithoutCascade
    } else {
        ForeignKeyMode::NotEnforced
    }
}

/// Converts a parsed declaration for the catalog. The default of a database has no columns.
pub fn declared_rule(columns: &[String], mode: ForeignKeyMode) -> ForeignKeyRule {
    let enforcement = match mode {
        ForeignKeyMode::Colocated => Enforcement::Colocated,
        ForeignKeyMode::NotEnforced => Enforcement::NotEnforced,
        ForeignKeyMode::NotEnforcedWithoutCascade => Enforcement::NotEnforcedWithoutCascade,
        ForeignKeyMode::ColocatedOrNotEnforced => Enforcement::ColocatedOrNotEnforced,
    };
    ForeignKeyRule {
        columns: columns.to_vec(),
        enforcement,
    }
}

/// Returns the declarations with which a table's definition recreates the table in its present state.
pub(crate) fn rule_options(table: &Table) -> Vec<ForeignKeyOption> {
    let mut rules = table.options.foreign_key_rules.clone();
    let is_enforced = |rule: &ForeignKeyRule| {
        let mut keys = table.definition.foreign_keys.iter();
        keys.any(|key| rule.is_for(&key.columns))
    };
    rules.retain(|rule| !is_enforced(rule));
    for key in &table.options.unenforced_keys {
        declared_rule(&key.columns, unenforced_mode(key)).put_into(&mut rules);
    }
    let option = |rule: ForeignKeyRule| ForeignKeyOption {
        columns: rule.columns,
        mode: match rule.enforcement {
            Enforcement::Colocated | Enforcement::ColocatedOrNotEnforced => {
                ForeignKeyMode::Colocated
            }
            Enforcement::NotEnforced => ForeignKeyMode::NotEnforced,
            Enforcement::NotEnforcedWithoutCascade => ForeignKeyMode::NotEnforcedWithoutCascade,
        },
    };
    rules.into_iter().map(option).collect()
}

/// Returns the name of an index that is created for a colocated foreign key.
pub fn index_name(columns: &[String]) -> String {
    /// The longest name that a server accepts, in characters.
    const NAME_CHARS_MAX: usize = 64;
    let name = format!("shardwright_fk_{}", columns.join("_"));
    name.chars().take(NAME_CHARS_MAX).collect()
}

/// Returns the unique key that `parent` lacks before a colocated key can reference it.
pub fn missing_parent_key(parent: &Table, widened: &ForeignKey) -> Option<UniqueKey> {
    let serves = |k: &UniqueKey| {
        let is_whole = k.partial.is_empty() && k.columns.len() == widened.referred.len();
        is_whole && starts_with(&k.columns, &widened.referred)
    };
    (!parent.definition.unique_keys.iter().any(serves)).then(|| UniqueKey {
        name: index_name(&widened.referred),
        columns: widened.referred.clone(),
        partial: Vec::new(),
    })
}

/// Returns true if an index on `indexed` begins with `columns`.
pub(crate) fn starts_with(indexed: &[String], columns: &[String]) -> bool {
    indexed.len() >= columns.len() && indexed.iter().zip(columns).all(|(a, b)| a.is_name(b))
}

/// The error message for a foreign key that would cross shards.
pub(crate) fn cross_shard_message(name: &TableName, target: &impl std::fmt::Display) -> String {
    format!(
        "the foreign key of {name} to {target} would cross shards: both tables must have the same sharding \
         rule and the foreign key must contain the sharding key, or {target} must be a reference table"
    )
}

/// Removes the foreign keys from SHOW CREATE TABLE output; `None` if it cannot be parsed.
pub fn without_foreign_keys(create: &str) -> Option<String> {
    let shown = ShownTable::parse(create, Flavor::default())?;
    let mut splices = Splices::default();
    for key in shown.items_of(TableItemKind::ForeignKey) {
        // Also remove the preceding comma. There always is one, because a column comes first.
        splices.replace(shown.bytes(key.tokens.start - 1..key.tokens.end), "");
    }
    String::from_utf8(splices.apply(create.as_bytes())).ok()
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
        let with =
            "CREATE TABLE `c` (\n  `id` int(11) COMMENT 'a, FOREIGN KEY',\n  PRIMARY KEY (`id`)";
        let lost = ",\n  CONSTRAINT `f,)` FOREIGN KEY (`a`, `b`) REFERENCES `o` (`x`, `y`) ON DELETE CASCADE";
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
