//! Finds unique keys that need a global index and cannot have one, because the proxy could not copy their
//! values or would miss changes of them.

use crate::collation_weights::charset_of;
use crate::generated_columns::all_session_dependent;
use catalog::column_type::TypeParts;
use catalog::definition::{Action, Column, ForeignKey, ROW_ID, RowAccess, Trigger, UniqueKey};
use catalog::global_index::ValueClass;
use catalog::{Catalog, SameName, Table, TableDefinition, TableName, TextRule};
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
            let why = trigger_obstacle(&table.name, trigger, target, key);
            why.map_or(Ok(()), |why| Err(unindexable(key, why)))?;
        }
    }
    Ok(())
}

/// Checks that one unique key of `table` can have a global index.
pub fn check_key(catalog: &Catalog, table: &Table, key: &UniqueKey) -> Result<(), RuleObstacle> {
    let definition = &table.definition;
    let columns = Vec::from_iter(key.parts().filter_map(|part| part.as_entry(definition)));
    let own = definition.triggers.iter().map(|t| (&table.name, t));
    let mut triggers = own.chain(catalog.triggers_using(&table.name));
    let mut foreign_keys = definition.foreign_keys.iter();
    let why = if definition.non_transactional {
        Some("the table's storage engine is not InnoDB".to_string())
    } else if key.has_expression() {
        Some("it contains an expression instead of a generated column".to_string())
    } else if columns.iter().map(string_bytes).sum::<u32>() > KEY_BYTES_MAX {
        Some(format!("it is longer than {KEY_BYTES_MAX} bytes"))
    } else {
        columns
            .iter()
            .find_map(type_obstacle)
            .or_else(|| prefix_obstacle(definition, key))
            .or_else(|| input_obstacle(definition, key))
            .or_else(|| {
                triggers.find_map(|(of, trigger)| trigger_obstacle(of, trigger, table, key))
            })
            .or_else(|| foreign_keys.find_map(|f| cascade_obstacle(catalog, table, f, key)))
    };
    why.map_or(Ok(()), |why| Err(unindexable(key, why)))
}

fn unindexable(key: &UniqueKey, why: String) -> RuleObstacle {
    let columns = key.part_names().join(", ");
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

fn type_obstacle(column: &Column) -> Option<String> {
    let base = column.base_type();
    // No expression has these types, so their values could not be computed from the undo log.
    let is_generated_list = column.generated.is_some() && matches!(base, "enum" | "set");
    let is_unsupported = is_generated_list || ValueClass::of(column).is_none();
    is_unsupported.then(|| format!("{} is of type {base}", column.name))
}

/// A server cannot sort by a prefix, and the search for one depends on the collation.
fn prefix_obstacle(definition: &TableDefinition, key: &UniqueKey) -> Option<String> {
    let first = key.partial.first()?;
    let Some(primary) = definition.whole_primary_key() else {
        return Some(format!(
            "the prefix {first} needs a primary key of whole columns"
        ));
    };
    let prefixes = key.parts().filter(|part| part.prefix.is_some());
    let prefixed = Vec::from_iter(prefixes.filter_map(|part| definition.column(part.name)));
    // Under uca1400, a prefix can end inside a contraction, as in Thai, and no range then finds its rows.
    let is_unsupported = |c: &&Column| {
        c.collation.contains("uca1400")
            || (!c.collation.is_empty() && TextRule::of_collation(&c.collation).is_none())
    };
    // The bounds of a search would have to be as long as the column.
    let is_too_long =
        |c: &&Column| c.has_expansions() && matches!(c.base_type(), "mediumtext" | "longtext");
    if let Some(Column {
        name, collation, ..
    }) = prefixed.iter().copied().find(is_too_long)
    {
        return Some(format!(
            "a prefix in {collation} needs {name} to be VARCHAR or TEXT"
        ));
    }
    if let Some(column) = prefixed.into_iter().find(is_unsupported) {
        return Some(format!(
            "the prefix of {} has the collation {}",
            column.name, column.collation
        ));
    }
    let mut columns = primary
        .columns
        .iter()
        .filter_map(|name| definition.column(name));
    columns.find_map(type_obstacle)
}

/// Describes a value that the key depends on, and that only the row's shard knows.
fn input_obstacle(definition: &TableDefinition, key: &UniqueKey) -> Option<String> {
    let by_session = all_session_dependent(definition);
    let sources = definition.generation_inputs(key);
    let primary = definition.whole_primary_key();
    definition.index_inputs(key).into_iter().find_map(|column| {
        let name = &column.name;
        if let Some(clock) = &column.on_update {
            Some(format!("{name} has ON UPDATE {clock}"))
        } else if by_session.contains(&column) {
            Some(format!(
                "generated column {name} depends on the session's time zone or settings"
            ))
        } else if column.generated.is_some() && primary.is_some_and(|key| key.has(name)) {
            Some(format!("generated column {name} is in the primary key"))
        } else {
            let is_id = column.auto_increment && sources.contains(&column);
            is_id.then(|| format!("it is computed from the AUTO_INCREMENT column {name}"))
        }
    })
}

fn is_input(table: &Table, key: &UniqueKey, column: &str) -> bool {
    // A predicted definition lacks the columns that a statement adds.
    key.has(column)
        || table
            .definition
            .index_inputs(key)
            .iter()
            .any(|c| c.name.is_name(column))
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

/// Describes how a trigger on table `of` writes values of `key`, a key of `table`.
fn trigger_obstacle(
    of: &TableName,
    trigger: &Trigger,
    table: &Table,
    key: &UniqueKey,
) -> Option<String> {
    let target = &table.name;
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
    let column = assigned.find(|c| is_input(table, key, c) || c.is_name(ROW_ID))?;
    Some(format!("trigger {name} sets {column} of {target}"))
}

/// Describes how a foreign key changes values of `key`. NULL in the key itself needs no entry.
fn cascade_obstacle(
    catalog: &Catalog,
    table: &Table,
    foreign_key: &ForeignKey,
    key: &UniqueKey,
) -> Option<String> {
    let mut bases = table.definition.generation_inputs(key).into_iter();
    if [foreign_key.on_update, foreign_key.on_delete].contains(&Action::SetNull)
        && let Some(base) =
            bases.find(|base| foreign_key.columns.iter().any(|c| c.is_name(&base.name)))
    {
        return Some(format!(
            "SET NULL of the foreign key to {} changes {}",
            foreign_key.table, base.name
        ));
    }
    let parent = if foreign_key.table == table.name {
        Some(table)
    } else {
        catalog.tables.get(&foreign_key.table).map(|t| &**t)
    };
    // The parent's sharding key is never updated in place.
    let sharding = parent.and_then(Table::sharding);
    let is_fixed = |referred: &str| sharding.is_some_and(|s| s.key_index(referred).is_some());
    let mut pairs = foreign_key.columns.iter().zip(&foreign_key.referred);
    let (column, _) =
        pairs.find(|(column, referred)| is_input(table, key, column) && !is_fixed(referred))?;
    let parent = &foreign_key.table;
    (foreign_key.on_update == Action::Cascade)
        .then(|| format!("ON UPDATE CASCADE of the foreign key to {parent} changes {column}"))
}
