//! Tests of which differences the drift check finds and how it reports them.

use super::*;
use catalog::TableId;
use schema::{TableInfo, TableInfos};

fn definition(list: &[(&str, &str)]) -> TableDefinition {
    let column = |(name, data_type): &(&str, &str)| Column {
        name: name.to_string(),
        data_type: data_type.to_string(),
        ..Column::default()
    };
    TableDefinition {
        columns: list.iter().map(column).collect(),
        ..TableDefinition::default()
    }
}

/// Builds a catalog with two shards and the table `d.t`.
fn catalog(placement: Placement, definition: TableDefinition) -> Catalog {
    let mut c = Catalog::default();
    for name in ["s1", "s2"] {
        let put = catalog::Command::PutShard {
            name: name.into(),
            host: "h".into(),
            port: 1,
        };
        c = c.apply(&put).unwrap();
    }
    c.insert_table(Table {
        id: TableId(1),
        name: TableName::new("d", "t"),
        placement,
        definition: definition.into(),
        auto_increment: None,
        options: Default::default(),
    });
    c
}

fn shards(definitions: [Option<TableDefinition>; 2]) -> BTreeMap<ShardId, ShardTables> {
    let tables = |definition: Option<TableDefinition>| {
        let info = definition.map(|definition| TableInfo {
            definition,
            ..TableInfo::default()
        });
        let tables: TableInfos = info.map(|i| ("t".to_string(), i)).into_iter().collect();
        ShardTables::from([("d".to_string(), tables)])
    };
    let ids = [ShardId(1), ShardId(2)];
    ids.into_iter().zip(definitions.map(tables)).collect()
}

fn found(catalog: &Catalog, definitions: [Option<TableDefinition>; 2]) -> Vec<(String, String)> {
    let all = compare(catalog, &shards(definitions));
    let reported = |f: Finding| (format!("{}: {}", f.subject, f.text), f.advice);
    all.into_iter().map(reported).collect()
}

fn good() -> TableDefinition {
    definition(&[("a", "int(11)"), ("b", "text")])
}

#[test]
fn a_shard_that_differs_from_the_others_is_reported() {
    let c = catalog(Placement::Reference, good());
    assert!(found(&c, [Some(good()), Some(good())]).is_empty());
    let of = |other: Option<TableDefinition>| found(&c, [Some(good()), other]);
    assert_eq!(
        of(None),
        [(
            "table d.t on s2: the table is missing".to_string(),
            ABSENT.to_string()
        )]
    );
    let wider = of(Some(definition(&[("a", "bigint(20)"), ("b", "text")])));
    let reported =
        "table d.t on s2: column a is bigint(20) not null, the catalog has int(11) not null";
    assert_eq!(wider, [(reported.to_string(), UNEQUAL.to_string())]);
}

#[test]
fn a_change_on_all_shards_can_be_refreshed_into_the_catalog() {
    let c = catalog(Placement::Reference, good());
    let more = definition(&[("a", "int(11)"), ("b", "text"), ("c", "int(11)")]);
    let reported = found(&c, [Some(more.clone()), Some(more)]);
    let on = |shard: &str| format!("table d.t on {shard}: extra column c (not in the catalog)");
    assert_eq!(reported, ["s1", "s2"].map(|s| (on(s), CHANGED.to_string())));
    assert!(CHANGED.contains("shardctl table refresh"));
}

#[test]
fn views_are_compared_by_column_names_only() {
    let wide = definition(&[("a", "bigint"), ("b", "text")]);
    let hidden = definition(&[("a", "int"), ("hidden", "int"), ("b", "text")]);
    let c = catalog(Placement::View(ShardId(1)), good());
    let of = |here: &TableDefinition| {
        let reported = found(&c, [Some(here.clone()), None]).into_iter();
        reported
            .map(|(text, _)| text)
            .collect::<Vec<_>>()
            .join("; ")
    };
    assert_eq!(of(&wide), "");
    assert_eq!(of(&hidden), "");
    let swapped = of(&definition(&[("b", "text"), ("a", "int")]));
    assert!(
        swapped.contains("column order differs from the catalog: a, b"),
        "{swapped}"
    );
    let less = of(&definition(&[("a", "int")]));
    assert!(
        less.contains("column b is missing, but is in the catalog"),
        "{less}"
    );
}

#[test]
fn an_invalid_view_is_a_warning() {
    let c = catalog(Placement::View(ShardId(1)), good());
    let all = compare(&c, &shards([None, None]));
    let all: Vec<_> = all.iter().map(|f| (f.severity, &*f.subject)).collect();
    assert_eq!(all, [(Severity::Warning, "view d.t on s1")]);
}
