//! Pins the on-disk format of the metadata service against the files in `tests/fixtures`.
//!
//! - `log.jsonl`: a Raft log, one entry per line. Edited by hand.
//! - `state.json`: the state that the log produces. Regenerate it with
//!   `UPDATE_GOLDEN=1 cargo test -p shardwright-meta --test it formats`.
//! - `routing.txt`: the shard of each sample key. A change to this file would misplace existing rows.
//!
//! A change that makes existing files unreadable needs a new format version, in the crate and in this file.

use crate::storage::TempDir;
use crate::wait::until_closed;
use catalog::{Catalog, KeyUsage, KeyValue, Placement, Privilege, State, Table};
use meta::MetaNode;
use meta::disk::{Disk, Durable, RedbDisk};
use meta_client::MetaService;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// The format version of the fixtures.
const FIXTURE_FORMAT: u32 = 10;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures")
        .join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(fixture(name)).unwrap()
}

fn log_entries() -> Vec<Value> {
    let log = text("log.jsonl");
    log.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Prepends the on-disk header to a value, without using the crate's own encoder.
fn with_header(value: &Value, format: u32) -> Vec<u8> {
    let json = value.to_string();
    let mut tail = (json.len() as u32).to_le_bytes().to_vec();
    tail.extend_from_slice(&format.to_le_bytes());
    tail.extend_from_slice(json.as_bytes());
    let mut out = crc32fast::hash(&tail).to_le_bytes().to_vec();
    out.extend_from_slice(&tail);
    out
}

/// Creates a node's data directory from the fixture log and, if given, a snapshot at its last entry.
fn restore(dir: &Path, format: u32, snapshot: Option<&Value>) {
    let disk = RedbDisk::open(&dir.join("meta.redb")).unwrap();
    let put = |name: &str, value: &Value| {
        disk.put(name, &with_header(value, format), Durable::Now)
            .unwrap();
    };
    let log = log_entries();
    let first = &log[0];
    let last_id = &log[log.len() - 1]["log_id"];
    put(
        "vote",
        &json!({"leader_id": last_id["leader_id"], "committed": true}),
    );
    put("committed", last_id);
    if let Some(state) = snapshot {
        let members =
            json!({"log_id": first["log_id"], "membership": first["payload"]["Membership"]});
        let meta =
            json!({"last_log_id": last_id, "last_membership": members, "snapshot_id": "fixture"});
        put("snapshot", &json!({"meta": meta, "state": state}));
    }
    let encoded = log.iter().map(|entry| with_header(entry, format));
    let entries: Vec<_> = (0u64..).zip(encoded).collect();
    disk.append(&entries).unwrap();
}

const SAMPLES: [&str; 44] = [
    "NULL",
    "-1",
    "0",
    "1",
    "2",
    "3",
    "5",
    "9",
    "10",
    "11",
    "42",
    "99",
    "100",
    "101",
    "1000",
    "12345",
    "999999",
    "1.50",
    "-0.05",
    "9.99",
    "10.01",
    "north",
    "North",
    "south",
    "east",
    "west",
    "nowhere",
    "a",
    "b",
    "zz",
    "2024-12-31",
    "2025-01-01",
    "2025-06-30",
    "2026-01-01",
    "2026-05-05 10:00:00",
    "1,a",
    "10,m",
    "10,n",
    "11,a",
    "2,NULL",
    "NULL,NULL",
    "7,x",
    "100000,zz",
    "9,NULL",
];

/// Converts a sample to a sharding key of the table, if its types allow that.
fn key(sample: &str, table: &Table) -> Option<Vec<KeyValue>> {
    let columns = &table.sharding()?.key;
    let values: Vec<_> = sample.split(',').collect();
    if values.len() != columns.len() {
        return None;
    }
    let value = |(text, column): (&str, &catalog::KeyColumn)| match (text, text.parse::<i128>()) {
        ("NULL", _) => Some(KeyValue::Null),
        (_, Ok(n)) => column.kind.from_int(n, KeyUsage::Store).ok(),
        _ => {
            let as_text = column.kind.from_text(text.as_bytes(), KeyUsage::Store);
            as_text
                .or_else(|_| column.kind.from_decimal(text, KeyUsage::Store))
                .ok()
        }
    };
    values.into_iter().zip(columns).map(value).collect()
}

/// Prints each table's placement and the shard of each sample, in the format of `routing.txt`.
fn routing(c: &Catalog) -> String {
    let mut out = String::new();
    for t in c.tables.values() {
        let shards = match &t.placement {
            Placement::Single(s) | Placement::View(s) => vec![*s],
            Placement::Reference => c.shard_ids(),
            Placement::Sharded(s) => s.shards().to_vec(),
        };
        let shards: Vec<_> = shards.iter().map(|s| c.shard_name(*s)).collect();
        let shards = shards.join(",");
        let columns = t.definition.visible_names().join(",");
        let id = t.id.0;
        let kind = t.placement.kind();
        write!(
            out,
            "table {} id {id} {kind} on {shards} columns {columns}",
            t.name
        )
        .unwrap();
        if let Some(a) = &t.auto_increment {
            write!(out, " auto_increment {} to {}", a.column, a.max).unwrap();
        }
        out.push('\n');
        let Some(s) = t.sharding() else { continue };
        let names: Vec<_> = s.key.iter().map(|k| k.name.as_str()).collect();
        let group = s.group.id.0;
        let names = names.join(",");
        let parts = s.group.partitions().len();
        writeln!(out, "  group {group} key {names} partitions {parts}").unwrap();
        for sample in SAMPLES {
            let Some(key) = key(sample, t) else { continue };
            let at = s.shard(&key);
            let at = at.map_or("nowhere", |s| c.shard_name(s));
            writeln!(out, "  {sample} -> {at}").unwrap();
        }
    }
    out
}

fn check(state: &State) {
    let c = &state.catalog;
    assert_eq!(routing(c), text("routing.txt"));
    let shard = |s: &catalog::Shard| {
        let p = s.primary();
        let id = s.id.0;
        let name = &s.name;
        let disabled = s.disabled;
        format!("{id} {name} {} {}:{} {disabled}", p.id.0, p.host, p.port)
    };
    let shards: Vec<_> = c.shards.values().map(shard).collect();
    assert_eq!(
        shards,
        [
            "1 s1 1 s1.example:3311 false",
            "2 s2 2 s2b.example:4312 false",
            "3 s3 3 s3.example:3313 true"
        ]
    );
    let default_shards: Vec<_> = c
        .databases
        .iter()
        .map(|(n, d)| (n.as_str(), d.default_shard.0))
        .collect();
    assert_eq!(default_shards, [("crm", 2), ("shop", 1)]);
    let rules: Vec<_> = c
        .rules
        .iter()
        .map(|(n, r)| format!("{n}: {}", r.clause))
        .collect();
    assert_eq!(rules, ["shop.later: HASH (id) WITH shop.users"]);
    let jobs: Vec<_> = c
        .jobs
        .values()
        .map(|j| {
            let progress: Vec<_> = j
                .progress()
                .into_iter()
                .map(|(_, progress)| progress)
                .collect();
            format!(
                "{} {}: {}",
                j.objects[0],
                j.statement_text(),
                progress.join(", ")
            )
        })
        .collect();
    assert_eq!(
        jobs,
        [
            "shop.users ALTER TABLE shop.users ADD COLUMN age INT: done, done, pending",
            "crm.later import of crm.later as REFERENCE: checked, pending, pending",
            "shop.settings CREATE INDEX i ON shop.settings (v): sent: connection lost"
        ]
    );
    let users: Vec<_> = c.users.keys().map(String::as_str).collect();
    assert_eq!(users, ["ada", "bob"]);
    assert!(c.users["ada"].grants().is_superuser());
    let bob = c.users["bob"].grants();
    assert!(
        bob.on_database("shop").has(Privilege::Select)
            && !bob.on_database("shop").has(Privilege::Insert)
    );
    assert!(
        bob.on_database("old").has(Privilege::Create),
        "a grant outlives its database"
    );
    let running: Vec<_> = state
        .incarnations
        .iter()
        .map(|(n, i)| (*n, i.name.as_str(), i.draining))
        .collect();
    assert_eq!(
        running,
        [(2, "p2", true), (3, "p3", false), (4, "p4", true)]
    );
    assert_eq!(state.setting("lease_ms"), Some("4000"));
    let next = |database: &str, table: &str| {
        let id = c.table(database, table).unwrap().id.0;
        state.sequences.get(&id).copied()
    };
    assert_eq!(next("shop", "users"), Some(6000));
    assert_eq!(next("shop", "countries"), Some(300));
    assert_eq!(next("crm", "legacy"), Some(778));
}

/// Starts a node on the fixture, restarts it, and returns the state, which must be the same both times.
async fn load_state(snapshot: Option<&Value>) -> State {
    let data_dir = TempDir::new("format");
    restore(&data_dir.0, FIXTURE_FORMAT, snapshot);
    let node = MetaNode::embedded(&data_dir.0).await.unwrap();
    let state = node.state().await.unwrap();
    check(&state);
    node.stop().await;
    drop(node);
    until_closed(&data_dir.0).await;
    let restarted = MetaNode::embedded(&data_dir.0).await.unwrap();
    assert_eq!(restarted.state().await.unwrap(), state, "after a restart");
    restarted.stop().await;
    state
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_snapshot_and_cache_match_the_fixture() {
    let mut state = load_state(None).await;
    // The first two entries are Raft's own.
    let proposals = log_entries().len() as u64 - 2;
    assert_eq!(state.changes, proposals, "no proposal is rejected");
    // One record of each shape is enough to pin the format.
    state.audit.truncate(1);
    let mut kinds = HashSet::new();
    state
        .requests
        .retain(|(_, result)| kinds.insert(std::mem::discriminant(result)));
    let written = serde_json::to_string_pretty(&state).unwrap() + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(fixture("state.json"), &written).unwrap();
    }
    assert_eq!(written, text("state.json"));

    let pinned: Value = serde_json::from_str(&written).unwrap();
    assert_eq!(load_state(Some(&pinned)).await, state);

    let data_dir = TempDir::new("format-cache");
    let file = data_dir.0.join("catalog.cache");
    let json = pinned["catalog"].to_string();
    let crc = crc32fast::hash(json.as_bytes()).to_le_bytes();
    std::fs::write(
        &file,
        [&b"SWCACHE7"[..], &crc[..], json.as_bytes()].concat(),
    )
    .unwrap();
    assert_eq!(meta_client::cache::read(&file).unwrap(), state.catalog);
}

#[test]
fn a_catalog_of_another_format_is_refused() {
    let mut state: Value = serde_json::from_str(&text("state.json")).unwrap();
    for (format, why) in [
        (None, "is older than format"),
        (
            Some(catalog::format::OLDEST_FORMAT - 1),
            "is older than format",
        ),
        (Some(catalog::format::LATEST_FORMAT + 1), "upgrade it"),
    ] {
        state["catalog"]["format"] = json!(format);
        let error = serde_json::from_str::<State>(&state.to_string()).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[test]
fn proposals_serialize_as_in_the_fixture() {
    for entry in &log_entries()[2..] {
        let pinned = &entry["payload"]["Normal"];
        let proposal: catalog::Proposal = serde_json::from_value(pinned.clone()).unwrap();
        assert_eq!(serde_json::to_value(&proposal).unwrap(), *pinned);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_refuses_files_of_another_format_version() {
    let latest = FIXTURE_FORMAT + catalog::format::LATEST_FORMAT - catalog::format::OLDEST_FORMAT;
    for format in [FIXTURE_FORMAT - 1, latest + 1] {
        let data_dir = TempDir::new("other-format");
        restore(&data_dir.0, format, None);
        let started = MetaNode::embedded(&data_dir.0).await;
        let error = started.map(drop).unwrap_err().to_string();
        assert!(
            error.contains(&format!("has format version {format}")),
            "{error}"
        );
    }
}
