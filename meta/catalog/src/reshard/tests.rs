//! Redistributions, step by step, and what the catalog is afterwards.

use super::*;
use crate::command::Command;
use crate::function::Function;
use crate::key::KeyType;
use crate::model::{GroupId, KeyColumn, Placement, ShardId, Table, TableId};
use crate::{Sharding, TableDefinition};

fn catalog() -> Catalog {
    let mut c = Catalog::default();
    for n in 1..=3 {
        let (name, host) = (format!("s{n}"), "h".to_string());
        let port = n;
        c = c.apply(&Command::PutShard { name, host, port }).unwrap();
    }
    for table in ["a", "b"] {
        let key = vec![KeyColumn {
            name: "id".into(),
            kind: KeyType::Integer { min: 0, max: 9 },
        }];
        let function = Function::even_hash(&[ShardId(1), ShardId(2)]);
        let sharding = Sharding::new(key, function, GroupId(0)).unwrap();
        c.put_record(
            (&Table {
                id: TableId(0),
                name: TableName::new("d", table),
                placement: Placement::Sharded(Box::new(sharding)),
                definition: Arc::new(TableDefinition::of_names(["id"])),
                auto_increment: None,
            })
                .into(),
        )
        .unwrap();
    }
    c
}

fn wanted(c: &Catalog) -> NewReshard {
    let tables = c.tables.values().map(|t| {
        let before = TableRecord::from(&**t).placement;
        let mut after = before.clone();
        if let PlacementRecord::Sharded(s) = &mut after {
            s.group = GroupId(0);
            s.function = Some(Function::even_hash(&[ShardId(1), ShardId(2), ShardId(3)]));
        }
        Moved {
            name: t.name.clone(),
            before,
            after,
            auto_increment: None,
            auto_increment_before: None,
            translation: None,
        }
    });
    NewReshard {
        text: "spread".into(),
        tables: tables.collect(),
        joins: Vec::new(),
        leaves: Vec::new(),
        goal: Goal::Switched,
        limits: ReshardLimits::default(),
    }
}

fn step(c: &Catalog, driver: u64, step: ReshardStep) -> Result<Catalog, Rejected> {
    let job = *c.reshards.keys().next().unwrap();
    c.apply(&Command::Reshard { job, driver, step })
}

fn shards(c: &Catalog) -> Vec<usize> {
    let tables = c.tables.values();
    tables
        .map(|t| t.sharding().unwrap().shards().len())
        .collect()
}

#[test]
fn tables_of_a_group_stay_together_there_and_back() {
    let c = catalog();
    let c = c.apply(&Command::StartReshard(wanted(&c))).unwrap();
    let drive = ReshardStep::Drive {
        by: 7,
        instead_of: 0,
    };
    let c = step(&c, 7, drive.clone()).unwrap();
    assert!(step(&c, 8, drive).is_err(), "somebody else was faster");
    assert!(step(&c, 8, ReshardStep::Hold).is_err());
    assert!(step(&c, 7, ReshardStep::Switch { at_ms: 1 }).is_err());
    let held = step(&c, 7, ReshardStep::Hold).unwrap();
    assert_eq!(
        step(&held, 7, ReshardStep::Release).unwrap().reshards,
        c.reshards
    );
    let c = step(&held, 7, ReshardStep::Switch { at_ms: 1 }).unwrap();
    assert_eq!((shards(&c), c.groups.len()), (vec![3, 3], 1));
    assert_eq!(c.moved.len(), 2);
    let read: Catalog = serde_json::from_value(serde_json::to_value(&c).unwrap()).unwrap();
    assert_eq!(read, c);
    let held = step(&c, 7, ReshardStep::Hold).unwrap();
    let back = ReshardStep::Switch { at_ms: 2 };
    assert!(
        step(&held, 7, back.clone()).is_err(),
        "nobody wants it back"
    );
    let c = step(&held, 0, ReshardStep::Aim(Goal::SwitchedBack)).unwrap();
    let c = step(&c, 7, back).unwrap();
    assert_eq!((shards(&c), c.groups.len()), (vec![2, 2], 1));
    let c = step(&c, 7, ReshardStep::End).unwrap();
    let c = step(&c, 7, ReshardStep::Forget).unwrap();
    assert!(c.reshards.is_empty());
}

#[test]
fn nobody_else_changes_the_tables() {
    let c = catalog();
    let asked = wanted(&c);
    let c = c.apply(&Command::StartReshard(asked.clone())).unwrap();
    let again = c.apply(&Command::StartReshard(asked.clone()));
    assert!(matches!(again, Err(Rejected::Moving(..))));
    for table in ["a", ""] {
        let objects = [TableName::new("d", table)];
        assert!(matches!(c.check_free(&objects), Err(Rejected::Moving(..))));
    }
    assert!(c.check_free(&[TableName::new("d", "other")]).is_ok());
    let mut changed = catalog();
    let other = Function::even_hash(&[ShardId(3)]);
    let mut asked = asked;
    if let PlacementRecord::Sharded(s) = &mut asked.tables[0].before {
        s.function = Some(other);
    }
    let late = changed.start_reshard(&asked).unwrap_err();
    assert!(late.to_string().contains("placed otherwise"), "{late}");
}

#[test]
fn a_new_shard_waits_for_tables_that_every_shard_gets() {
    let c = catalog();
    let add = Command::PutShard {
        name: "s4".into(),
        host: "h".into(),
        port: 4,
    };
    let mut asked = wanted(&c);
    let spread = c.apply(&Command::StartReshard(asked.clone())).unwrap();
    assert!(spread.apply(&add).is_ok(), "the others do not matter");
    for moved in &mut asked.tables {
        moved.after = PlacementRecord::Reference;
    }
    let copied = c.apply(&Command::StartReshard(asked)).unwrap();
    assert!(matches!(copied.apply(&add), Err(Rejected::Moving(..))));
}

#[test]
fn ids_come_back_with_the_table() {
    let c = catalog();
    let mut asked = wanted(&c);
    let ids = AutoIncrement {
        column: "id".into(),
        max: 9,
    };
    asked.tables.truncate(1);
    asked.tables[0].after = PlacementRecord::Single(ShardId(1));
    asked.tables[0].auto_increment_before = Some(ids.clone());
    let name = asked.tables[0].name.clone();
    let rearranged = c.rearranged(&asked.tables).unwrap();
    assert_eq!(rearranged.tables[&name].auto_increment, None);
    let mut back = rearranged;
    back.place(&asked.tables[0], false).unwrap();
    assert_eq!(back.tables[&name].auto_increment, Some(ids));
}

#[test]
fn a_shard_leaves_when_nothing_is_left_there() {
    let c = catalog();
    let why = |c: &Catalog, name: &str| c.leaving(name).unwrap_err().to_string();
    assert!(why(&c, "s1").contains("still has rows of d.a"));
    let last = c.shards.keys().next_back().copied().unwrap();
    let name = c.shard_name(last).to_string();
    let leaving = c.leaving(&name).unwrap();
    let started = c.apply(&Command::StartReshard(leaving)).unwrap();
    assert!(started.is_leaving(last) && !started.open_shards().any(|s| s == last));
    let put = Command::PutShard {
        name: "new".into(),
        host: "h".into(),
        port: 1,
    };
    assert!(matches!(started.apply(&put), Err(Rejected::Moving(..))));
    let job = JobId(started.last_id);
    let step = |c: &Catalog, step| {
        let driver = 0;
        c.apply(&Command::Reshard { job, driver, step }).unwrap()
    };
    let left = step(
        &step(&started, ReshardStep::Hold),
        ReshardStep::Switch { at_ms: 1 },
    );
    assert!(left.shard_named(&name).is_none() && left.left.contains_key(&last));
    let over = step(&left, ReshardStep::Forget);
    let with_new = over.apply(&put).unwrap();
    assert!(
        with_new.shard_named("new").unwrap().id > last,
        "numbers are never given again"
    );
}
