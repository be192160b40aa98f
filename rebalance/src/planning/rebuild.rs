//! Plans an online rebuild: the resharding job that applies an ALTER TABLE.

use catalog::definition::{ForeignKey, TableDefinition};
use catalog::reshard::{
    Conversion, Goal, NewReshard, Rebuild, ReshardLimits, ReshardMethod, TableMove,
};
use catalog::table_record::{PlacementRecord, TableRecord};
use catalog::{Catalog, GroupId, Placement, SameName, Sharding, Table, TableName};
use schema::definition_change::{DefinitionChange, defaults_to_now, implicit_default, is_exact};
use schema::global_index::alter::unenforceable_keys;
use schema::key::sharding_key;
use sql::ddl::AlterClauses;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The `sql_mode` flags that affect the conversion of values.
const CONVERSION_MODES: [&str; 6] = [
    "NO_ZERO_DATE",
    "NO_ZERO_IN_DATE",
    "ALLOW_INVALID_DATES",
    "ERROR_FOR_DIVISION_BY_ZERO",
    "TIME_ROUND_FRACTIONAL",
    "TIME_TRUNCATE_FRACTIONAL",
];

/// An ALTER TABLE, and what a server has said about it.
pub struct RebuildRequest<'a> {
    /// The table as it is.
    pub table: &'a Table,
    /// The table with the new column names in its options and unique keys.
    pub renamed: &'a Table,
    /// The table with its new definition and options, and its old placement.
    pub altered: Table,
    /// The new CREATE TABLE after the table name.
    pub create: &'a str,
    /// The old and the new name of each retained column.
    pub columns: Vec<(String, String)>,
    /// The client's statement.
    pub statement: &'a str,
    /// The statement's clauses.
    pub clauses: &'a AlterClauses,
    /// The session's `sql_mode`.
    pub sql_mode: &'a str,
    /// The session's time zone; empty for the server's default.
    pub time_zone: &'a str,
    /// The statement's time, in seconds since 1970.
    pub time: Option<&'a str>,
    /// True if the job waits for `shardctl reshard cutover`.
    pub postpones_cutover: bool,
}

/// Why a table cannot be rebuilt online.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RebuildRefusal(String);

/// Plans the job.
pub fn plan_rebuild(
    catalog: &Catalog,
    request: RebuildRequest<'_>,
) -> Result<NewReshard, RebuildRefusal> {
    let table = request.table;
    let after = request.altered.definition.clone();
    let names = request.columns.iter().map(|(old, new)| (old, new));
    let change = DefinitionChange::new(&table.definition, &after, names);
    check_columns(&change).map_err(RebuildRefusal)?;
    if catalog.is_streaming() && change.computes_defaults() {
        let why = "consumers of the change stream would compute other defaults";
        return Err(RebuildRefusal(why.to_string()));
    }
    check_dependents(catalog, &request, &change).map_err(RebuildRefusal)?;
    let (placement, moves_rows) = new_placement(table, &change).map_err(RebuildRefusal)?;
    check_session(&request, &change, moves_rows).map_err(|why| RebuildRefusal(why.into()))?;
    let altered = Table {
        placement,
        ..request.altered.clone()
    };
    if let Some((_, why)) = unenforceable_keys(catalog, request.renamed, &altered).first() {
        return Err(RebuildRefusal(why.to_string()));
    }
    let modes = CONVERSION_MODES
        .into_iter()
        .filter(|m| request.sql_mode.contains(m));
    let modes = modes.chain(["STRICT_ALL_TABLES", "NO_AUTO_VALUE_ON_ZERO"]);
    let conversion = Conversion {
        statement: request.statement.to_string(),
        create: request.create.to_string(),
        before: table.definition.clone(),
        after: after.clone(),
        columns: request.columns.clone(),
        sql_mode: Vec::from_iter(modes).join(","),
        time_zone: change
            .depends_on_time_zone()
            .then(|| request.time_zone.to_string()),
        time: request
            .time
            .filter(|_| change.added().any(defaults_to_now))
            .map(str::to_string),
        moves_rows,
        is_reversible: change.is_reversible(),
        unproven_keys: change.unproven_keys(table, &altered),
        needs_index_check: false,
        streamed: Vec::new(),
    };
    let mut placement = TableRecord::from(&altered).placement;
    if let (PlacementRecord::Sharded(sharding), true) = (&mut placement, moves_rows) {
        sharding.group = GroupId(0);
    }
    let mut tables = vec![TableMove {
        after: placement,
        auto_increment: altered.auto_increment.clone(),
        options: TableMove::in_place(&altered).options,
        rebuild: Some(Rebuild::Altered(Arc::new(conversion))),
        ..TableMove::in_place(table)
    }];
    tables.extend(connected_tables(catalog, &table.name));
    Ok(NewReshard {
        text: request.statement.to_string(),
        tables,
        joins: Vec::new(),
        leaves: Vec::new(),
        method: ReshardMethod::TableSwap,
        objects: None,
        goal: if request.postpones_cutover {
            Goal::Ready
        } else {
            Goal::CutOver
        },
        limits: ReshardLimits {
            rows_per_second: catalog.integer_setting("online_ddl_rows_per_second"),
            pause_ms_max: catalog.integer_setting("online_ddl_pause_ms_max") as u32,
            rollback_window_s: catalog.integer_setting("online_ddl_rollback_window_s"),
            ..ReshardLimits::default()
        },
    })
}

/// Checks that copying a row twice gives the same result, and that the copy can be found.
fn check_columns(change: &DefinitionChange<'_>) -> Result<(), String> {
    change.key_fit()?;
    if change.to.non_transactional {
        return Err("the new storage engine is not InnoDB".to_string());
    }
    for (old, new) in &change.copied {
        let fills_nulls = old.nullable && !new.nullable && new.base_type() == "timestamp";
        if fills_nulls || new.auto_increment && !old.auto_increment {
            return Err(format!("the server would generate values for {}", new.name));
        }
    }
    let mut added = change.added_without_default();
    match added.find(|c| c.auto_increment || implicit_default(c).is_none()) {
        Some(c) => Err(format!("the new column {} needs a DEFAULT", c.name)),
        None => Ok(()),
    }
}

/// Checks that the foreign keys and triggers can be moved to the new table as they are.
fn check_dependents(
    catalog: &Catalog,
    request: &RebuildRequest<'_>,
    change: &DefinitionChange<'_>,
) -> Result<(), String> {
    let table = request.table;
    let is_retained = |name: &str| change.pair(name).filter(|(a, b)| a.name.is_name(&b.name));
    let is_same = |name: &String| {
        is_retained(name).is_some_and(|(a, b)| {
            (&a.data_type, &a.collation, a.nullable) == (&b.data_type, &b.collation, b.nullable)
        })
    };
    let all = catalog
        .tables
        .values()
        .flat_map(|t| &t.definition.foreign_keys);
    let inbound = all
        .filter(|key| key.table == table.name)
        .map(|key| (key, &key.referred));
    let own = table
        .definition
        .foreign_keys
        .iter()
        .map(|key| (key, &key.columns));
    for (key, columns) in own.chain(inbound) {
        if request.clauses.drops_index || !columns.iter().all(is_same) {
            return Err(format!(
                "the change may affect the foreign key {}",
                key.name
            ));
        }
    }
    let keeps_names = change
        .from
        .columns
        .iter()
        .all(|c| change.to.column(&c.name).is_some());
    match table.definition.triggers.first().filter(|_| !keeps_names) {
        Some(trigger) => Err(format!(
            "the trigger {} may use a dropped column",
            trigger.name
        )),
        None => Ok(()),
    }
}

/// Returns the placement under the new definition, and true if rows may change shards.
fn new_placement(
    table: &Table,
    change: &DefinitionChange<'_>,
) -> Result<(Placement, bool), String> {
    let Some(old) = table.sharding() else {
        return Ok((table.placement.clone(), false));
    };
    let pairs: Option<Vec<_>> = old.key.iter().map(|k| change.pair(&k.name)).collect();
    let pairs = pairs.ok_or("a sharding key column is dropped")?;
    let names = Vec::from_iter(pairs.iter().map(|(_, new)| new.name.clone()));
    let key = sharding_key(change.to, &names).map_err(|why| why.to_string())?;
    let keeps_values = pairs.iter().all(|(a, b)| is_exact(a, b));
    let (sharding, moves_rows) = match Sharding::in_group(key.clone(), old.group.clone()) {
        Ok(same) => (same, !keeps_values),
        Err(_) => {
            let new = Sharding::new(key, old.group.function(), GroupId(0));
            (new.map_err(|why| why.to_string())?, true)
        }
    };
    Ok((Placement::Sharded(Box::new(sharding)), moves_rows))
}

/// Checks that the job can convert values as the client's session would.
fn check_session(
    request: &RebuildRequest<'_>,
    change: &DefinitionChange<'_>,
    moves_rows: bool,
) -> Result<(), &'static str> {
    let has_timestamp_key = |d: &TableDefinition| {
        let primary = d.unique_keys.iter().filter(|k| k.name == "PRIMARY");
        let mut columns = primary
            .flat_map(|k| &k.columns)
            .filter_map(|name| d.column(name));
        columns.any(|c| c.base_type() == "timestamp")
    };
    let computes = request.clauses.has_check
        || change.added().next().is_some()
        || change.changes_generated_columns()
        || change.depends_on_time_zone();
    if !request.sql_mode.contains("STRICT_") && change.can_fail() {
        Err("sql_mode is not strict, so values could be truncated")
    } else if request.sql_mode.contains("PAD_CHAR_TO_FULL_LENGTH") {
        Err("sql_mode has PAD_CHAR_TO_FULL_LENGTH")
    } else if moves_rows && computes {
        Err("the statement changes the sharding key together with other things")
    } else if change.depends_on_time_zone() && has_timestamp_key(change.from) {
        Err("the new values depend on the time zone, and the primary key has a TIMESTAMP")
    } else if change.computes_with_clock() {
        Err(
            "the default of a new column is an expression of the current time, which advances meanwhile",
        )
    } else if change.computes_defaults() && request.table.placement == Placement::Reference {
        Err("each shard would compute its own default values")
    } else {
        Ok(())
    }
}

/// Returns the other tables of the job. Foreign keys follow a renamed parent, so children are copied too, as
/// are parents whose changes cascade. Statements on the remaining parents are only buffered.
fn connected_tables(catalog: &Catalog, name: &TableName) -> Vec<TableMove> {
    let keys = catalog.tables.values().flat_map(|t| {
        let keys = t.definition.foreign_keys.iter();
        keys.map(|key| (&t.name, key))
    });
    let keys: Vec<(&TableName, &ForeignKey)> = keys.collect();
    let mut copied = BTreeSet::from([name]);
    let mut queue = vec![name];
    while let Some(next) = queue.pop() {
        for (child, key) in &keys {
            let children = (key.table == *next).then_some(*child);
            let parents = (*child == next && key.changes_rows()).then_some(&key.table);
            queue.extend(
                children
                    .into_iter()
                    .chain(parents)
                    .filter(|t| copied.insert(*t)),
            );
        }
    }
    let parents = keys.iter().filter(|(child, _)| copied.contains(child));
    let mut all = BTreeSet::from_iter(parents.map(|(_, key)| &key.table));
    all.extend(&copied);
    let others = all.into_iter().filter(|other| *other != name);
    let entry = |table: &Arc<Table>| TableMove {
        rebuild: copied.contains(&table.name).then_some(Rebuild::Unchanged),
        ..TableMove::in_place(table)
    };
    others
        .filter_map(|other| catalog.tables.get(other))
        .map(entry)
        .collect()
}
