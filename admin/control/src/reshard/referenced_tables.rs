//! Adds to a job the reference tables that its tables' foreign keys point to, and the base tables of its
//! index tables. They do not move, but statements on them are buffered during the cutover.

use super::global_indexes::base_tables;
use catalog::reshard::TableMove;
use catalog::{Catalog, Placement, TableName};

/// The description of a resharding job and the tables that it moves.
type Job = (String, Vec<TableMove>);

/// Adds the referenced tables to the jobs. Jobs that share a table are merged, because they could not run
/// concurrently.
pub(super) fn with_referred(catalog: &Catalog, jobs: Vec<Job>) -> Vec<Job> {
    let mut out: Vec<Job> = Vec::new();
    for (mut text, mut moved) in jobs {
        let names: Vec<_> = moved.iter().map(|m| m.name.clone()).collect();
        let mut parents: Vec<TableName> = names
            .iter()
            .filter_map(|n| catalog.tables.get(n))
            .flat_map(|t| t.definition.foreign_keys.iter().map(|k| k.table.clone()))
            .filter(|parent| !names.contains(parent))
            .collect();
        parents.sort();
        parents.dedup();
        // Any other kind of parent table blocks the job and is reported by the preflight checks.
        let parents = parents.iter().filter_map(|name| catalog.tables.get(name));
        let parents = parents.filter(|t| t.placement == Placement::Reference);
        moved.extend(
            parents.map(|t| TableMove::new(t, Placement::Reference, t.auto_increment.clone())),
        );
        moved.extend(base_tables(catalog, &names));
        while let Some(at) = out.iter().position(|(_, other)| overlap(other, &moved)) {
            let (other, more) = out.remove(at);
            text = format!("{other}; {text}");
            // A table that one job only buffers may move in the other.
            moved.retain(|m| {
                m.changes_rule() || !more.iter().any(|b| b.name == m.name && b.changes_rule())
            });
            let is_new = |m: &TableMove| !moved.iter().any(|b| b.name == m.name);
            let more: Vec<_> = more.into_iter().filter(is_new).collect();
            moved.extend(more);
        }
        out.push((text, moved));
    }
    out
}

fn overlap(some: &[TableMove], others: &[TableMove]) -> bool {
    let mut some = some.iter();
    some.any(|a| others.iter().any(|b| a.name == b.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::definition::{ForeignKey, TableDefinition};
    use catalog::{ShardId, Table, TableId};

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn refers_to(parent: &str) -> ForeignKey {
        ForeignKey {
            name: "k".into(),
            columns: vec!["a".into()],
            table: name(parent),
            referred: vec!["a".into()],
            on_update: Default::default(),
            on_delete: Default::default(),
        }
    }

    #[test]
    fn jobs_that_share_a_table_are_merged() {
        let single = |s| Placement::Single(ShardId(s));
        let mut catalog = Catalog::default();
        let mut moves = Vec::new();
        for (id, (table, parent, placement)) in [
            ("country", None, Placement::Reference),
            ("a", Some("country"), single(1)),
            ("b", None, single(1)),
            ("c", Some("country"), single(1)),
            ("d", Some("a"), single(1)),
        ]
        .into_iter()
        .enumerate()
        {
            let table = Table {
                id: TableId(id as u64),
                name: name(table),
                placement,
                definition: TableDefinition {
                    foreign_keys: parent.map(refers_to).into_iter().collect(),
                    ..Default::default()
                }
                .into(),
                auto_increment: None,
                options: Default::default(),
            };
            moves.push(TableMove::new(&table, single(2), None));
            catalog.insert_table(table);
        }
        let jobs = ["a", "b", "c", "d"].iter().zip(moves.into_iter().skip(1));
        let jobs = jobs.map(|(text, moved)| (text.to_string(), vec![moved]));
        let jobs = with_referred(&catalog, jobs.collect());
        let found: Vec<_> = jobs
            .iter()
            .map(|(text, moved)| {
                let names = moved.iter().map(|m| m.name.table.as_str());
                (text.as_str(), names.collect::<Vec<_>>())
            })
            .collect();
        // `a` is not a reference table; the preflight checks of the job for `d` report that.
        let expected = [
            ("b", vec!["b"]),
            ("a; c", vec!["c", "country", "a"]),
            ("d", vec!["d"]),
        ];
        assert_eq!(found, expected);
    }
}
