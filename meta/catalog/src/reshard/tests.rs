//! Tests of the state transitions of resharding jobs.

use super::*;
use crate::command::Command;
use crate::function::Function;
use crate::key::KeyType;
use crate::model::{GroupId, KeyColumn, Placement, ShardId, Table, TableId};
use crate::{Sharding, TableDefinition};

fn catalog() -> Catalog {
    let mut c = Catalog::default();
    for n in 1..=3 {
        let name = format!("s{n}");
        let host = "h".to_string();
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
                options: Default::default(),
            })
                .into(),
        )
        .unwrap();
    }
    c
}

fn spread_spec(c: &Catalog) -> NewReshard {
    let tables = c.tables.values().map(|t| {
        let before = TableRecord::from(&**t).placement;
        let mut after = before.clone();
        if let PlacementRecord::Sharded(s) = &mut after {
            s.group = GroupId(0);
            s.function = Some(Function::even_hash(&[ShardId(1), ShardId(2), ShardId(3)]));
        }
        TableMove {
            after,
            ..TableMove::in_place(t)
        }
    });
    NewReshard {
        method: Default::default(),
        objects: None,
        text: "spread".into(),
        tables: tables.collect(),
        joins: Vec::new(),
        leaves: Vec::new(),
        goal: Goal::CutOver,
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
fn a_reverted_row_move_invalidates_older_snapshots() {
    let c = catalog();
    let driver = 0;
    let spec = NewReshard {
        method: ReshardMethod::RowMove,
        ..spread_spec(&c)
    };
    let c = c.apply(&Command::StartReshard(spec)).unwrap();
    let c = step(&c, driver, ReshardStep::StartBuffering).unwrap();
    assert!(
        step(&c, driver, ReshardStep::StopBuffering)
            .unwrap()
            .moved
            .is_empty()
    );
    let c = step(&c, driver, ReshardStep::StopBufferingAfterRevert).unwrap();
    assert_eq!(Vec::from_iter(c.moved.values().copied()), [c.epoch; 2]);
}

#[test]
fn tables_of_a_group_stay_together_through_cutover_and_rollback() {
    let c = catalog();
    let c = c.apply(&Command::StartReshard(spread_spec(&c))).unwrap();
    let drive = ReshardStep::TakeOver {
        by: 7,
        instead_of: 0,
    };
    let c = step(&c, 7, drive.clone()).unwrap();
    assert!(
        step(&c, 8, drive).is_err(),
        "another proxy took the job first"
    );
    assert!(step(&c, 8, ReshardStep::StartBuffering).is_err());
    assert!(step(&c, 7, ReshardStep::Cutover { at_ms: 1 }).is_err());
    let buffering = step(&c, 7, ReshardStep::StartBuffering).unwrap();
    assert_eq!(
        step(&buffering, 7, ReshardStep::StopBuffering)
            .unwrap()
            .reshards,
        c.reshards
    );
    let c = step(&buffering, 7, ReshardStep::Cutover { at_ms: 1 }).unwrap();
    assert_eq!((shards(&c), c.groups.len()), (vec![3, 3], 1));
    assert_eq!(c.moved.len(), 2);
    let read: Catalog = serde_json::from_value(serde_json::to_value(&c).unwrap()).unwrap();
    assert_eq!(read, c);
    let buffering = step(&c, 7, ReshardStep::StartBuffering).unwrap();
    let back = ReshardStep::Cutover { at_ms: 2 };
    assert!(
        step(&buffering, 7, back.clone()).is_err(),
        "no rollback was requested"
    );
    let c = step(&buffering, 0, ReshardStep::SetGoal(Goal::RolledBack)).unwrap();
    let c = step(&c, 7, back).unwrap();
    assert_eq!((shards(&c), c.groups.len()), (vec![2, 2], 1));
    let c = step(&c, 7, ReshardStep::StartCleanup).unwrap();
    let c = step(&c, 7, ReshardStep::Remove).unwrap();
    assert!(c.reshards.is_empty());
}

#[test]
fn a_resharding_job_locks_its_tables() {
    let c = catalog();
    let spec = spread_spec(&c);
    let c = c.apply(&Command::StartReshard(spec.clone())).unwrap();
    let again = c.apply(&Command::StartReshard(spec.clone()));
    assert!(matches!(again, Err(Rejected::Resharding(..))));
    for (table, shown) in [("a", "d.a"), ("", "d")] {
        let objects = [TableName::new("d", table)];
        assert!(matches!(
            c.check_unlocked(&objects),
            Err(Rejected::Resharding(_, object, _)) if object == shown
        ));
    }
    assert!(c.check_unlocked(&[TableName::new("d", "other")]).is_ok());
    let mut changed = catalog();
    let other = Function::even_hash(&[ShardId(3)]);
    let mut spec = spec;
    if let PlacementRecord::Sharded(s) = &mut spec.tables[0].before {
        s.function = Some(other);
    }
    let late = changed.start_reshard(&spec).unwrap_err();
    assert!(
        late.to_string().contains("has changed in the meantime"),
        "{late}"
    );
}

#[test]
fn a_move_that_involves_every_shard_blocks_new_shards() {
    let c = catalog();
    let add = Command::PutShard {
        name: "s4".into(),
        host: "h".into(),
        port: 4,
    };
    let mut spec = spread_spec(&c);
    let spread = c.apply(&Command::StartReshard(spec.clone())).unwrap();
    assert!(
        spread.apply(&add).is_ok(),
        "other moves do not block a new shard"
    );
    for moved in &mut spec.tables {
        moved.after = PlacementRecord::Reference;
    }
    let copied = c.apply(&Command::StartReshard(spec)).unwrap();
    assert!(matches!(copied.apply(&add), Err(Rejected::Resharding(..))));
}

#[test]
fn rollback_restores_the_auto_increment_column() {
    let c = catalog();
    let mut spec = spread_spec(&c);
    let ids = AutoIncrement {
        column: "id".into(),
        max: 9,
    };
    spec.tables.truncate(1);
    spec.tables[0].after = PlacementRecord::Single(ShardId(1));
    spec.tables[0].auto_increment_before = Some(ids.clone());
    let name = spec.tables[0].name.clone();
    let after_moves = c.after_moves(&spec.tables).unwrap();
    assert_eq!(after_moves.tables[&name].auto_increment, None);
    let mut back = after_moves;
    back.place(&spec.tables[0], CutoverSide::Before).unwrap();
    assert_eq!(back.tables[&name].auto_increment, Some(ids));
}

#[test]
fn only_an_empty_shard_can_be_removed() {
    let c = catalog();
    let why = |c: &Catalog, name: &str| c.shard_removal_job(name).unwrap_err().to_string();
    assert!(why(&c, "s1").contains("still has rows of d.a"));
    let last = c.shards.keys().next_back().copied().unwrap();
    let name = c.shard_name(last).to_string();
    let leaving = c.shard_removal_job(&name).unwrap();
    let started = c.apply(&Command::StartReshard(leaving)).unwrap();
    assert!(started.is_leaving(last) && !started.open_shards().any(|s| s == last));
    let put = Command::PutShard {
        name: "new".into(),
        host: "h".into(),
        port: 1,
    };
    assert!(matches!(started.apply(&put), Err(Rejected::Resharding(..))));
    let job = JobId(started.last_id);
    let step = |c: &Catalog, step| {
        let driver = 0;
        c.apply(&Command::Reshard { job, driver, step }).unwrap()
    };
    let left = step(
        &step(&started, ReshardStep::StartBuffering),
        ReshardStep::Cutover { at_ms: 1 },
    );
    assert!(left.shard_named(&name).is_none() && left.removed_shards.contains_key(&last));
    let over = step(&left, ReshardStep::Remove);
    let with_new = over.apply(&put).unwrap();
    assert!(
        with_new.shard_named("new").unwrap().id > last,
        "shard ids are never reused"
    );
}
