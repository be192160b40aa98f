//! A plan of each kind of statement, for the golden file and the simulation.
//!
//! `UPDATE_GOLDEN=1 cargo test -p shardwright-ddl` regenerates the file.

use super::alter::{RowRisks, SequenceChange, TableAlteration};
use super::catalog_change::{AlteredTableEntry, DeclaredKeys, NewTableEntry, ViewEntry};
use super::shard_statement::{DdlAccount, Resend};
use super::stored_object::{Definition, LocalRoutine, RoutineOperation};
use super::table::{CreationKind, PlacedObject, TableCreation};
use super::{DdlPlanner, JobScope, SchemaPlan, TableSpread};
use catalog::routine::{RoutineId, RoutineKind};
use catalog::table_options::TableOptions;
use catalog::{
    Catalog, Command, Database, Function, GroupId, KeyColumn, KeyType, Placement, ShardId,
    Sharding, Table, TableDefinition, TableId, TableName,
};
use router::plan::ddl::alter_method::AlterMethod;
use router::plan::ddl::rename::Renames;
use std::fmt::Write;

const SHARDS: [ShardId; 3] = [ShardId(1), ShardId(2), ShardId(3)];
const GOLDEN_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/plan/golden.txt");

/// A statement, with its plan.
pub(crate) type Example = (&'static str, SchemaPlan);

fn name(table: &str) -> TableName {
    TableName::new("shop", table)
}

fn scope(tables: &[&str]) -> JobScope {
    JobScope {
        objects: tables.iter().map(|table| name(table)).collect(),
        shards: SHARDS.to_vec(),
    }
}

fn placed(table: &str) -> PlacedObject {
    PlacedObject {
        name: name(table),
        shards: SHARDS.to_vec(),
    }
}

/// Returns a catalog with the sharded tables `a` and `b`.
fn shop() -> Catalog {
    let mut catalog = Catalog::default();
    for shard in SHARDS {
        let put = Command::PutShard {
            name: format!("s{}", shard.0),
            host: "127.0.0.1".into(),
            port: 3306,
        };
        catalog = catalog.apply(&put).unwrap();
    }
    let default_shard = SHARDS[0];
    catalog
        .databases
        .insert("shop".into(), Database { default_shard });
    for (table, id) in [("a", 101), ("b", 102)] {
        let key = KeyColumn {
            name: "id".into(),
            kind: KeyType::Integer { min: 0, max: 1000 },
        };
        let sharding = Sharding::new(vec![key], Function::even_hash(&SHARDS), GroupId(1)).unwrap();
        let mut definition = TableDefinition::of_names(["id", "v"]);
        for column in &mut definition.columns {
            column.data_type = "int".to_string();
        }
        catalog.insert_table(Table {
            id: TableId(id),
            name: name(table),
            placement: Placement::Sharded(Box::new(sharding)),
            definition: definition.into(),
            auto_increment: None,
            options: Default::default(),
        });
    }
    catalog
}

fn creations(planner: DdlPlanner<'_>) -> Vec<Example> {
    let create = |sql: &'static str, table, kind| {
        let creation = TableCreation {
            sql: sql.to_string(),
            entry: NewTableEntry {
                placement: None,
                rule: Some("SHARD BY HASH (id)".to_string()),
                options: TableOptions::default(),
                foreign_keys: DeclaredKeys::default(),
                takes_job_id: false,
            },
            spread: Some(TableSpread::Sharded),
            kind,
            sets_next_id: false,
        };
        (sql, planner.create_table(scope(&[table]), &creation))
    };
    vec![
        create("CREATE TABLE t (id INT)", "t", CreationKind::New),
        create(
            "CREATE TABLE filled (id INT)",
            "filled",
            CreationKind::Filled,
        ),
        create(
            "CREATE OR REPLACE TABLE a (id INT)",
            "a",
            CreationKind::Replaced,
        ),
    ]
}

fn alterations(planner: DdlPlanner<'_>) -> Vec<Example> {
    let table = &planner.catalog.tables[&name("a")];
    let alter = |sql: &'static str, method, rows, only_adds_indexes: bool| {
        let definitions = SHARDS.map(|shard| (shard, "CREATE TABLE a (id INT, v INT)".to_string()));
        let alteration = TableAlteration {
            table,
            entry: AlteredTableEntry {
                sql: sql.to_string(),
                foreign_keys: None,
            },
            streamed: sql.to_string(),
            method,
            lock_wait_s: None,
            definitions: only_adds_indexes.then(|| definitions.to_vec()),
            rows,
            new_parents: Vec::new(),
            new_ids: Vec::new(),
            adds_id: sql.contains("AUTO_INCREMENT"),
            outdated_indexes: Vec::new(),
            sequence: SequenceChange::None,
            resend: Resend::Safe,
            keeps_undo_logs: only_adds_indexes && !rows.may_collide,
            keeps_rows: only_adds_indexes,
        };
        (sql, planner.alter_table(scope(&["a"]), &alteration))
    };
    let safe = RowRisks::default();
    let narrowing = RowRisks {
        may_not_fit: true,
        ..safe
    };
    let unique = RowRisks {
        may_collide: true,
        needs_index: true,
        ..safe
    };
    vec![
        alter("ALTER TABLE a ADD w INT", AlterMethod::Instant, safe, false),
        alter(
            "ALTER TABLE a ADD INDEX (v)",
            AlterMethod::InPlace,
            safe,
            true,
        ),
        alter(
            "ALTER TABLE a ADD UNIQUE (v)",
            AlterMethod::Small,
            unique,
            true,
        ),
        alter(
            "ALTER TABLE a MODIFY v TINYINT",
            AlterMethod::Small,
            narrowing,
            false,
        ),
        alter(
            "ALTER TABLE a ADD n INT AUTO_INCREMENT PRIMARY KEY",
            AlterMethod::Small,
            narrowing,
            false,
        ),
        alter(
            "ALTER TABLE a DROP w, ADD UNIQUE (v)",
            AlterMethod::Small,
            unique,
            false,
        ),
    ]
}

fn other_table_statements(planner: DdlPlanner<'_>) -> Vec<Example> {
    let rename = |sql: &'static str, pairs: &[(&str, &str)]| {
        let renames = Renames {
            pairs: pairs
                .iter()
                .map(|(from, to)| (name(from), name(to)))
                .collect(),
            placements: Vec::new(),
            shards: SHARDS.to_vec(),
            missing: Vec::new(),
        };
        (
            sql,
            planner.rename(scope(&["a", "b", "t"]), sql, &renames, false),
        )
    };
    let truncate = "TRUNCATE a";
    vec![
        (
            "DROP TABLE a, b",
            planner.drop_tables(scope(&["a", "b"]), &[placed("a"), placed("b")]),
        ),
        (truncate, planner.truncate(scope(&["a"]), truncate)),
        rename("RENAME TABLE a TO t", &[("a", "t")]),
        rename(
            "RENAME TABLE a TO t, b TO a, t TO b",
            &[("a", "t"), ("b", "a"), ("t", "b")],
        ),
    ]
}

fn database_statements(planner: DdlPlanner<'_>) -> Vec<Example> {
    let create = "CREATE DATABASE shop";
    let alter = "ALTER DATABASE shop CHARSET latin1";
    vec![
        (
            create,
            planner.create_database(scope(&[""]), create, SHARDS[0], true),
        ),
        (alter, planner.alter_database(scope(&[""]), alter)),
        ("DROP DATABASE shop", planner.drop_database(scope(&[""]))),
    ]
}

fn stored_objects(planner: DdlPlanner<'_>) -> Vec<Example> {
    let definition = |sql: &str| Definition {
        sql: sql.to_string(),
        account: DdlAccount::Definitions,
    };
    let view = "CREATE VIEW v AS SELECT * FROM a";
    let entry = ViewEntry {
        sql: view.to_string(),
        shards: SHARDS.to_vec(),
    };
    let trigger = "CREATE TRIGGER g BEFORE INSERT ON a FOR EACH ROW DO 1";
    let drop_trigger = "DROP TRIGGER g";
    let function = "CREATE FUNCTION f() RETURNS INT RETURN 1";
    let local = LocalRoutine {
        definition: definition(function),
        operation: RoutineOperation::Create,
        drop: "DROP FUNCTION IF EXISTS f".to_string(),
        uses_tables: false,
    };
    let procedure = "CREATE PROCEDURE p(k INT) DELETE FROM a WHERE id = k";
    let id = RoutineId::new(RoutineKind::Procedure, "shop", "p");
    let inverse = Some("DROP TRIGGER IF EXISTS g".to_string());
    vec![
        (
            view,
            planner.create_view(scope(&["v"]), &definition(view), entry),
        ),
        (
            "DROP VIEW v",
            planner.drop_views(scope(&["v"]), &[placed("v")]),
        ),
        (
            trigger,
            planner.create_trigger(scope(&["a"]), &definition(trigger), inverse),
        ),
        (
            drop_trigger,
            planner.drop_trigger(scope(&["a"]), &definition(drop_trigger)),
        ),
        (
            function,
            planner.local_routine(scope(&["f (function)"]), &local),
        ),
        (
            procedure,
            planner.routed_routine(scope(&["p (procedure)"]), &definition(procedure), &id),
        ),
    ]
}

pub(crate) fn examples() -> Vec<Example> {
    let planner = DdlPlanner {
        catalog: &shop(),
        is_under_locks: false,
    };
    let kinds = [
        creations,
        alterations,
        other_table_statements,
        database_statements,
        stored_objects,
    ];
    kinds
        .iter()
        .flat_map(|plans_of| plans_of(planner))
        .collect()
}

#[test]
fn plans_match_the_golden_file() {
    let catalog = shop();
    let mut text = String::new();
    for (statement, plan) in examples() {
        writeln!(text, "{statement}").unwrap();
        for (property, value) in plan.explanation(&catalog) {
            writeln!(text, "  {property}: {value}").unwrap();
        }
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(GOLDEN_FILE, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(GOLDEN_FILE).unwrap());
}

#[test]
fn another_proxy_reads_the_stored_plan() {
    for (statement, plan) in examples() {
        let stored = serde_json::to_string(&plan).unwrap();
        assert_eq!(
            serde_json::from_str::<SchemaPlan>(&stored).unwrap(),
            plan,
            "{statement}"
        );
    }
}
