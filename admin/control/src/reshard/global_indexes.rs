//! The effects of resharding on rule options and global indexes. The catalog starts the jobs that build and
//! drop indexes at the cutover; see [`catalog::index_job`].

use catalog::reshard::TableMove;
use catalog::{Catalog, Table, TableName, TableOptions};
use schema::global_index::check_key;
use schema::rule::table_options;
use sql::shard_by::Rule;
use std::sync::Arc;

/// Gives `table` the options of its new rule, also if its rows stay where they are.
pub(super) fn set_rule_options(
    moved: &mut Vec<TableMove>,
    table: &Table,
    rule: &Rule,
) -> Result<(), String> {
    let options =
        table_options(rule, &table.definition).map_err(|why| format!("{}: {why}", table.name))?;
    let options = Arc::new(TableOptions {
        unenforced_keys: table.options.unenforced_keys.clone(),
        ..options
    });
    match moved.iter_mut().find(|one| one.name == table.name) {
        Some(one) => one.options = options,
        None => {
            let one = TableMove {
                options,
                ..TableMove::in_place(table)
            };
            moved.extend(Some(one).filter(TableMove::changes_rule));
        }
    }
    Ok(())
}

/// Describes the unique keys that would need a global index after the cutover, and cannot have one.
pub(super) fn unindexable_keys(
    catalog: &Catalog,
    moved: &[TableMove],
) -> Result<Vec<String>, String> {
    let later = catalog.after_moves(moved).map_err(|e| e.to_string())?;
    let changed = moved.iter().filter(|one| one.changes_rule());
    let mut out = Vec::new();
    for table in changed.filter_map(|one| later.tables.get(&one.name)) {
        let found = table
            .indexed_keys()
            .filter_map(|key| check_key(&later, table, key).err());
        out.extend(found.map(|why| format!("{}: {why}", table.name)));
    }
    Ok(out)
}

/// Returns the other tables whose index tables are among `names`. Statements on them write index entries.
pub(super) fn base_tables(catalog: &Catalog, names: &[TableName]) -> Vec<TableMove> {
    let others = catalog.tables.values().filter(|t| !names.contains(&t.name));
    let bases = others.filter(|t| t.index_tables().any(|index| names.contains(&index)));
    bases.map(|t| TableMove::in_place(t)).collect()
}
