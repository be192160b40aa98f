//! Finds unique keys that need a global index and cannot have one, because the proxy could not copy their
//! values or would miss changes of them.

use crate::collation_weights::charset_of;
use catalog::column_type::TypeParts;
use catalog::definition::{Action, Column, ForeignKey, ROW_ID, RowAccess, Trigger, UniqueKey};
use catalog::global_index::ValueClass;
use catalog::{Catalog, SameName, Table, TableName};
use errors::RuleObstacle;

/// The maximum length of an InnoDB primary key, in bytes.
const KEY_BYTES_MAX: u32 = 3072;

/// Checks that every unique key of `table` that needs a global index can have one.
pub fn check_indexed_keys(catalog: &Catalog, table: &Table) -> Result<(), RuleObstacle> {
    let mut keys = table.indexed_keys();
    keys.try_for_each(|key| check_key(catalog, table, key))
}

/// Checks that a new trigger on `table` writes no values that have a global index.
pub fn check_trigger(
    catalog: &Catalog,
    table: &Table,
    trigger: &Trigger,
) -> Result<(), RuleObstacle> {
    let used = trigger.statements().iter();
    let used = used.filter_map(|s| catalog.table(&table.name.database, &s.table));
    for target in [table].into_iter().chain(used.map(|t| &**t)) {
        for key in target.indexed_keys() {
            let why = trigger_obstacle(&table.name, trigger, &target.name, key);
            why.map_or(Ok(()), |why| Err(unindexable(key, why)))?;
        }
    }
    Ok(())
}

/// Checks that one unique key of `table` can have a global index.
pub fn check_key(catalog: &Catalog, table: &Table, key: &UniqueKey) -> Result<(), RuleObstacle> {
    let definition = &table.definition;
    let columns = || {
        key.columns
            .iter()
            .filter_map(|name| definition.column(name))
    };
    let own = definition.triggers.iter().map(|t| (&table.name, t));
    let mut triggers = own.chain(catalog.triggers_using(&table.name));
    let mut foreign_keys = definition.foreign_keys.iter();
    let why = if definition.non_transactional {
        Some("the table's storage engine is not InnoDB".to_string())
    } else if let Some(part) = key.partial.first() {
        Some(format!("it contains {part} instead of a whole column"))
    } else if columns().map(string_bytes).sum::<u32>() > KEY_BYTES_MAX {
        Some(format!("it is longer than {KEY_BYTES_MAX} bytes"))
    } else {
        columns()
            .find_map(column_obstacle)
            .or_else(|| {
                triggers.find_map(|(of, trigger)| trigger_obstacle(of, trigger, &table.name, key))
            })
            .or_else(|| foreign_keys.find_map(|f| cascade_obstacle(catalog, table, f, key)))
    };
    why.map_or(Ok(()), |why| Err(unindexable(key, why)))
}

fn unindexable(key: &UniqueKey, why: String) -> RuleObstacle {
    let prefixed = key
        .partial
        .iter()
        .filter_map(|p| Some(p.rsplit_once('(')?.0));
    let columns = key.columns.iter().map(String::as_str).chain(prefixed);
    let columns = Vec::from_iter(columns).join(", ");
    RuleObstacle::UnindexableKey {
        key: key.name.clone(),
        columns: if columns.is_empty() {
            "...".into()
        } else {
            columns
        },
        why,
    }
}

fn column_obstacle(column: &Column) -> Option<String> {
    let name = &column.name;
    if column.generated.is_some() {
        Some(format!("{name} is a generated column"))
    } else if let Some(clock) = &column.on_update {
        Some(format!("{name} has ON UPDATE {clock}"))
    } else {
        let is_unsupported = ValueClass::of(column).is_none();
        is_unsupported.then(|| format!("{name} is of type {}", column.base_type()))
    }
}

/// The bytes that a string column takes in an index; 0 for other types, which are short.
fn string_bytes(column: &Column) -> u32 {
    let parts = TypeParts::of(column);
    let per_character = match charset_of(&column.collation).unwrap_or_default() {
        _ if !parts.base.ends_with("char") && !parts.base.ends_with("binary") => 0,
        "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030" => 4,
        "utf8" | "utf8mb3" | "ujis" | "eucjpms" => 3,
        "ucs2" | "big5" | "gbk" | "gb2312" | "sjis" | "cp932" | "euckr" => 2,
        _ => 1,
    };
    parts.first.unwrap_or(0).saturating_mul(per_character)
}

/// Describes how a trigger on table `of` writes values of `key`, a key of table `target`.
fn trigger_obstacle(
    of: &TableName,
    trigger: &Trigger,
    target: &TableName,
    key: &UniqueKey,
) -> Option<String> {
    let name = &trigger.name;
    let statements = || {
        trigger
            .statements()
            .iter()
            .filter(|s| s.table == target.table)
    };
    if statements().any(|s| s.access == RowAccess::Adds) {
        return Some(format!("trigger {name} inserts into {target}"));
    }
    let own_row = trigger
        .analysis
        .iter()
        .filter(|_| of == target)
        .flat_map(|a| &a.sets);
    let mut assigned = own_row.chain(statements().flat_map(|s| &s.assigns));
    let column = assigned.find(|c| key.has(c) || c.is_name(ROW_ID))?;
    Some(format!("trigger {name} sets {column} of {target}"))
}

/// Describes how a foreign key changes values of `key`. SET NULL is harmless: NULL needs no entry.
fn cascade_obstacle(
    catalog: &Catalog,
    table: &Table,
    foreign_key: &ForeignKey,
    key: &UniqueKey,
) -> Option<String> {
    let parent = if foreign_key.table == table.name {
        Some(table)
    } else {
        catalog.tables.get(&foreign_key.table).map(|t| &**t)
    };
    // The parent's sharding key is never updated in place.
    let sharding = parent.and_then(Table::sharding);
    let is_fixed = |referred: &str| sharding.is_some_and(|s| s.key_index(referred).is_some());
    let mut pairs = foreign_key.columns.iter().zip(&foreign_key.referred);
    let (column, _) = pairs.find(|(column, referred)| key.has(column) && !is_fixed(referred))?;
    let parent = &foreign_key.table;
    (foreign_key.on_update == Action::Cascade)
        .then(|| format!("ON UPDATE CASCADE of the foreign key to {parent} changes {column}"))
}
