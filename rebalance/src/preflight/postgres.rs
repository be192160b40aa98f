//! Finds what keeps a table from moving to or from a PostgreSQL shard.

use crate::ReshardError;
use crate::ddl::table_definition::exact_definition;
use crate::model::moving_table::MovingTable;
use crate::server::connections::Servers;
use catalog::{Capability, Catalog, Placement, ShardId};
use schema::adapted_definition;
use schema::show_create::table_body;
use shard::ServerConn;

/// Returns the obstacles, each with its remedy. Scans the table if it has columns that can hold unfit values.
pub(super) async fn obstacles(
    servers: &Servers,
    catalog: &Catalog,
    table: &MovingTable,
) -> Result<Vec<String>, ReshardError> {
    let is_adapted = |shards: &[ShardId]| !catalog.all_have(shards, Capability::NativeSql);
    let name = &table.name;
    let mut out = Vec::new();
    let Some(first) = table
        .sources
        .first()
        .filter(|_| is_adapted(&table.sources) || is_adapted(&table.targets))
    else {
        return Ok(out);
    };
    let mut report =
        |why: String| out.push(format!("{name} cannot move to or from PostgreSQL: {why}"));
    if table.cross_engine.is_some() {
        report(
            "move it between the external server and a MariaDB or MySQL shard first".to_string(),
        );
    }
    if table.key.is_substitute() {
        report("it has no primary key: add one".to_string());
    }
    if let Some(column) = table.key.column_without_change_log() {
        report(format!(
            "its primary key has {column}, which is no number, DATE, DATETIME, binary or UTF-8 string"
        ));
    }
    for trigger in &table.triggers {
        report(format!("drop the trigger {}", trigger.name));
    }
    for view in table
        .views
        .iter()
        .filter(|_| table.to != Placement::Reference)
    {
        report(format!(
            "drop the view {view}, and create it again after the move"
        ));
    }
    let create = exact_definition(&mut servers.connect(*first).await?, name).await?;
    match adapted_definition(name, table_body(&create)) {
        Err(why) => report(why.to_string()),
        Ok(definition) => {
            let conditions = Vec::from_iter(
                definition
                    .columns
                    .iter()
                    .filter_map(|c| Some((&*c.name, c.unfit_condition()?))),
            );
            for source in table.sources.iter().filter(|shard| {
                catalog.shard_has(**shard, Capability::NativeSql) && !conditions.is_empty()
            }) {
                let mut conn = servers.connect(*source).await?;
                unfit_values(&mut conn, table, &conditions)
                    .await?
                    .into_iter()
                    .for_each(&mut report);
            }
        }
    }
    Ok(out)
}

/// Counts, for each column, the rows that meet its condition, and describes what was found.
async fn unfit_values(
    conn: &mut ServerConn,
    table: &MovingTable,
    conditions: &[(&str, (String, &str))],
) -> Result<Vec<String>, ReshardError> {
    let sums = Vec::from_iter(
        conditions
            .iter()
            .map(|(_, (condition, _))| format!("COUNT(IF({condition}, 1, NULL))")),
    );
    let sql = format!("SELECT {} FROM {}", sums.join(", "), table.name.quoted());
    let counts = conn.run(&sql).await?.text_rows()?.pop().unwrap_or_default();
    let found = conditions
        .iter()
        .zip(counts)
        .filter(|(_, count)| count != "0");
    Ok(found
        .map(|((column, (_, what)), count)| {
            format!(
                "change the rows on {} whose {column} has {what} ({count} found)",
                conn.shard
            )
        })
        .collect())
}
