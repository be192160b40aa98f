//! What would let a server change a sharding key by itself: the row would stay where its old key placed it.
//! (A key column that the server computes or updates is no key at all: `key.rs`.)

use crate::trigger::check_others;
use catalog::definition::{Action, ForeignKey, TableDefinition, Trigger};
use catalog::{Catalog, Placement, Sharding, TableName};
use errors::RuleObstacle;
use router::functions::effects;
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};

/// The definition of a table with rows on several shards lets no server change what places a row, or the
/// reason why it does.
pub fn check(
    catalog: &Catalog,
    name: &TableName,
    placement: &Placement,
    definition: &TableDefinition,
) -> Result<(), RuleObstacle> {
    let mut triggers = definition.triggers.iter();
    triggers.try_for_each(|t| check_trigger((catalog, name), placement, definition, t))?;
    check_defaults(placement, definition)?;
    let Placement::Sharded(sharding) = placement else {
        return Ok(());
    };
    let mut keys = definition.foreign_keys.iter();
    keys.try_for_each(|k| check_foreign_key(catalog, name, sharding, k))
}

/// The copies of a reference table's row are written one by one, so no default may differ between them.
pub fn check_defaults(
    placement: &Placement,
    definition: &TableDefinition,
) -> Result<(), RuleObstacle> {
    if *placement != Placement::Reference {
        return Ok(());
    }
    for column in &definition.columns {
        let default = column.default.as_deref().unwrap_or_default();
        if let Some(function) = differing_call(default) {
            let column = column.name.clone();
            return Err(RuleObstacle::DefaultDiffers { column, function });
        }
    }
    Ok(())
}

/// A function in an expression that has another value on each server.
fn differing_call(expression: &str) -> Option<String> {
    let text = expression.as_bytes();
    let lexed = Lexed::new(text, LexMode::default(), Flavor::default()).ok()?;
    let is_call = |i: usize| {
        let next = lexed.tokens.get(i + 1);
        next.is_some_and(|t| t.kind == TokenKind::Op(Op::LParen))
    };
    let mut words = (lexed.tokens.iter().enumerate()).filter(|(i, _)| is_call(*i));
    words.find_map(|(_, t)| {
        let name = name_of(text, *t)?;
        let differs = effects(name.as_bytes(), false).differs_between_shards();
        differs.then(|| name.to_ascii_uppercase())
    })
}

/// The same for one trigger. On several shards it may use its own row, which is stored once, and others that
/// are on that shard for certain.
pub fn check_trigger(
    (catalog, name): (&Catalog, &TableName),
    placement: &Placement,
    definition: &TableDefinition,
    t: &Trigger,
) -> Result<(), RuleObstacle> {
    let trigger = t.name.clone();
    let sharding = match placement {
        Placement::Sharded(sharding) => sharding,
        // The copies of a row are written one by one, and a trigger is made and dropped shard by shard.
        Placement::Reference => return Err(RuleObstacle::TriggerOfCopies { trigger }),
        _ => return Ok(()),
    };
    let Some(of_row) = &t.of_row else {
        let event = t.event.clone();
        return Err(RuleObstacle::Trigger { trigger, event });
    };
    let is_key = |c: &&String| {
        sharding.key_index(c).is_some() || c.eq_ignore_ascii_case(catalog::definition::ROW_ID)
    };
    if let Some(column) = of_row.sets.iter().find(is_key).cloned() {
        return Err(RuleObstacle::TriggerSetsKey { trigger, column });
    }
    let own = (&**sharding, definition);
    if let Err((table, why)) = check_others((catalog, &name.database), own, &of_row.others) {
        let table = table.to_string();
        return Err(RuleObstacle::TriggerBeyondShard {
            trigger,
            table,
            why,
        });
    }
    let is_id = |c: &&catalog::definition::Column| c.auto_increment && t.uses_id(&c.name);
    match definition.columns.iter().find(is_id) {
        Some(id) => Err(RuleObstacle::TriggerUsesId {
            trigger,
            column: id.name.clone(),
        }),
        None => Ok(()),
    }
}

/// The same for one foreign key of a sharded table.
pub fn check_foreign_key(
    catalog: &Catalog,
    name: &TableName,
    sharding: &Sharding,
    key: &ForeignKey,
) -> Result<(), RuleObstacle> {
    let target = match key.table == *name {
        true => Some(sharding),
        false => catalog.tables.get(&key.table).and_then(|t| t.sharding()),
    };
    for (column, referred) in key.columns.iter().zip(&key.referred) {
        if sharding.key_index(column).is_none() {
            continue;
        }
        // The proxy refuses to change a column of the other table's sharding key, so nothing ever cascades.
        let is_fixed = target.is_some_and(|t| t.key_index(referred).is_some());
        let clause = match (key.on_update, key.on_delete) {
            (Action::Cascade, _) if !is_fixed => "ON UPDATE CASCADE",
            (Action::SetNull, _) => "ON UPDATE SET NULL",
            (Action::SetDefault, _) => "ON UPDATE SET DEFAULT",
            (_, Action::SetNull) => "ON DELETE SET NULL",
            (_, Action::SetDefault) => "ON DELETE SET DEFAULT",
            _ => continue,
        };
        return Err(RuleObstacle::ForeignKey {
            clause,
            refers_to: key.table.to_string(),
            column: column.clone(),
            table: name.to_string(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::definition::{Column, OfRow};
    use catalog::{Function, GroupId, KeyColumn, KeyType, ShardId, Table, TableId};

    fn sharded(key: &str) -> Placement {
        let key = vec![KeyColumn {
            name: key.into(),
            kind: KeyType::Integer { min: 0, max: 9 },
        }];
        let function = Function::even_hash(&[ShardId(1), ShardId(2)]);
        let sharding = Sharding::new(key, function, GroupId(1)).unwrap();
        Placement::Sharded(Box::new(sharding))
    }

    fn refused(to: &str, on_update: Action, on_delete: Action) -> Option<String> {
        let mut catalog = Catalog::default();
        for (name, placement) in [("users", sharded("id")), ("city", Placement::Reference)] {
            catalog.insert_table(Table {
                id: TableId(1),
                name: TableName::new("d", name),
                placement,
                definition: Default::default(),
                auto_increment: None,
            });
        }
        let mut definition = TableDefinition::default();
        definition.foreign_keys.push(ForeignKey {
            name: "f".into(),
            columns: vec!["n".into(), "USER_ID".into()],
            table: TableName::new("d", to),
            referred: vec!["n".into(), "id".into()],
            on_update,
            on_delete,
        });
        let own = TableName::new("d", "t");
        let checked = check(&catalog, &own, &sharded("user_id"), &definition);
        checked.err().map(String::from)
    }

    #[test]
    fn what_changes_the_key_is_refused() {
        use Action::{Cascade, Restrict, SetDefault, SetNull};
        assert_eq!(
            refused("users", Cascade, Cascade),
            None,
            "users.id never changes"
        );
        assert_eq!(refused("city", Restrict, Cascade), None);
        for (to, on_update, on_delete, clause) in [
            ("city", Cascade, Restrict, "ON UPDATE CASCADE"),
            ("users", SetNull, Restrict, "ON UPDATE SET NULL"),
            ("users", Restrict, SetNull, "ON DELETE SET NULL"),
            ("city", Restrict, SetDefault, "ON DELETE SET DEFAULT"),
        ] {
            let why = refused(to, on_update, on_delete).unwrap();
            assert!(
                why.starts_with(clause) && why.contains("change USER_ID"),
                "{why}"
            );
        }
    }

    #[test]
    fn defaults_of_copies_are_the_same() {
        let mut definition = TableDefinition::default();
        let mut of = |default: &str, placement: &Placement| {
            definition.columns = vec![Column {
                name: "u".into(),
                default: Some(default.into()),
                ..Column::default()
            }];
            check_defaults(placement, &definition).err()
        };
        let differs = of("concat('a',uuid())", &Placement::Reference);
        assert!(matches!(differs, Some(RuleObstacle::DefaultDiffers { .. })));
        assert_eq!(of("uuid()", &sharded("id")), None);
        for default in ["'uuid()'", "current_timestamp()", "5"] {
            assert_eq!(of(default, &Placement::Reference), None, "{default}");
        }
    }

    /// What a table that is sharded by `id`, and has the AUTO_INCREMENT column `n`, says to a BEFORE INSERT.
    fn of_trigger(placement: &Placement, of_row: Option<OfRow>) -> Option<RuleObstacle> {
        let mut definition = TableDefinition::default();
        definition.columns.push(Column {
            name: "N".into(),
            auto_increment: true,
            ..Column::default()
        });
        definition.triggers.push(Trigger {
            name: "g".into(),
            event: "BEFORE INSERT".into(),
            is_harmless: true,
            of_row,
        });
        let name = TableName::new("d", "t");
        check(&Catalog::default(), &name, placement, &definition).err()
    }

    #[test]
    fn triggers_on_several_shards_see_their_row_alone() {
        let (hash, single) = (sharded("id"), Placement::Single(ShardId(1)));
        assert_eq!(of_trigger(&single, None), None);
        let sets = |c: &str| OfRow {
            sets: vec![c.to_string()],
            ..OfRow::default()
        };
        let reads_n = OfRow {
            reads: vec!["n".to_string()],
            ..OfRow::default()
        };
        assert_eq!(of_trigger(&hash, Some(sets("v"))), None);
        for (of_row, part) in [
            (None, "more than compute columns"),
            (Some(reads_n), "uses NEW.N"),
            (Some(sets("n")), "uses NEW.N"),
            (Some(sets("id")), "sets id"),
        ] {
            let why = of_trigger(&hash, of_row).unwrap().to_string();
            assert!(why.contains(part), "{why}");
        }
        let copies = of_trigger(&Placement::Reference, Some(sets("v"))).unwrap();
        assert!(matches!(copies, RuleObstacle::TriggerOfCopies { .. }));
    }
}
