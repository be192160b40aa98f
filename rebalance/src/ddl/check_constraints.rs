//! Avoids name conflicts between CHECK constraints. MySQL requires these names to be unique per database
//! (error 3822). Generated names (`table_chk_1`) are renamed with their table. User-defined names are not, so
//! the copies of such a table get a database each, except on an external server.

use crate::ReshardError;
use crate::ddl::table_definition::{exact_definition, shadow_definition};
use crate::model::copy_plan::CopyPlan;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use crate::server::privileges::may_create_shadow_databases;
use catalog::{Capability, NewReshard, SameName};
use errors::number::ER_CHECK_CONSTRAINT_DUP_NAME;
use shard::ServerConn;
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::ShownTable;
use std::ops::Range;

/// Returns the byte ranges of the quoted CHECK names in a `CREATE TABLE`. Empty on MariaDB, where they cannot
/// conflict.
fn name_ranges(create: &str, flavor: Flavor) -> Vec<Range<usize>> {
    let Some(shown) = ShownTable::parse(create, flavor).filter(|_| !flavor.mariadb) else {
        return Vec::new();
    };
    let checks = shown.items.iter().filter(|item| item.is_named_check());
    checks
        .map(|check| shown.tokens[check.tokens.start + 1].range())
        .collect()
}

/// Returns the part of a generated constraint name after the table name, including the closing quote.
fn generated_suffix<'n>(name: &'n str, table: &str) -> Option<&'n str> {
    let rest = name.strip_prefix(quote_name(table).strip_suffix('`')?)?;
    (rest.starts_with("_chk_") && rest != "_chk_`").then_some(rest)
}

/// Returns the quoted CHECK names in the definition of `table` that a user has chosen.
fn chosen_names<'c>(create: &'c str, table: &str, flavor: Flavor) -> Vec<&'c str> {
    let all = name_ranges(create, flavor)
        .into_iter()
        .map(|at| &create[at]);
    all.filter(|name| generated_suffix(name, table).is_none())
        .collect()
}

/// Sets `has_own_databases` for the tables of a job that need it, and that can have it.
pub(crate) async fn assign_databases(
    servers: &Servers,
    plan: &CopyPlan,
    job: &mut NewReshard,
) -> Result<(), ReshardError> {
    let shards = plan.affected_shards();
    let Some(model) = shards.first() else {
        return Ok(());
    };
    if shards.iter().any(|shard| servers.is_external(*shard)) {
        return Ok(());
    }
    let flavor = Flavor::from_version(&servers.connect(*model).await?.version);
    if flavor.mariadb {
        return Ok(());
    }
    // The new definition of an ALTER TABLE has lost the chosen names, so its rebuild must stay refused.
    for moved in job
        .tables
        .iter_mut()
        .filter(|moved| moved.rebuild.is_none())
    {
        let table = plan.tables.iter().find(|table| table.name == moved.name);
        let Some(holder) = table.and_then(|table| table.holders.first()) else {
            continue;
        };
        let mut conn = servers.connect(*holder).await?;
        if conn.has(Capability::Binlog) {
            let create = exact_definition(&mut conn, &moved.name).await?;
            moved.has_own_databases = !chosen_names(&create, &moved.name.table, flavor).is_empty()
                && may_create_shadow_databases(&mut conn).await?;
        }
    }
    Ok(())
}

/// Rewrites the generated CHECK names in `create` as if the table were renamed to its shadow table.
pub(crate) fn for_shadow_table(create: &str, table: &MovingTable, flavor: Flavor) -> String {
    let mut out = create.to_string();
    for at in name_ranges(create, flavor).into_iter().rev() {
        if let Some(rest) = generated_suffix(&create[at.clone()], &table.name.table) {
            out.replace_range(at, &format!("`{}{rest}", table.shadow.table));
        }
    }
    out
}

/// Adds the remedy to the error if a shadow table was refused because of a duplicate CHECK name.
pub(crate) fn with_hint(error: ReshardError, table: &MovingTable) -> ReshardError {
    match error.code {
        Some(ER_CHECK_CONSTRAINT_DUP_NAME) => error.with_context(&format!(
            "another table being moved has a CHECK with the same name as one of {}; cancel the job, and add \
             one of the constraints again without a name",
            table.name
        )),
        _ => error,
    }
}

/// Lists the CHECK constraints of the shadow tables already on a server, as (constraint, table) rows.
async fn existing_checks(conn: &mut ServerConn) -> Result<Vec<Vec<String>>, ReshardError> {
    let sql = format!(
        "SELECT CONSTRAINT_NAME, TABLE_NAME FROM information_schema.TABLE_CONSTRAINTS \
         WHERE CONSTRAINT_SCHEMA = '{MOVE_DATABASE}' AND CONSTRAINT_TYPE = 'CHECK'"
    );
    Ok(conn.run(&sql).await?.text_rows()?)
}

/// Describes each user-defined CHECK name that would occur twice among the shadow tables of a shard.
pub(crate) async fn find_name_conflicts(
    servers: &Servers,
    plan: &CopyPlan,
) -> Result<Vec<String>, ReshardError> {
    let mut found = Vec::new();
    let mut seen = Vec::<(_, String, String)>::new();
    for table in plan
        .tables
        .iter()
        .filter(|table| !table.has_own_databases())
    {
        let Some(model) = table.sources.first().or(table.holders.first()) else {
            continue;
        };
        let mut conn = servers.connect(*model).await?;
        let create = shadow_definition(&mut conn, table).await?;
        let chosen = chosen_names(
            &create,
            &table.name.table,
            Flavor::from_version(&conn.version),
        );
        if chosen.is_empty() {
            continue;
        }
        let outgoing = table.holders.iter().filter(|_| !table.keeps_source);
        // A cross-engine target gets a translated definition instead.
        let incoming = table
            .targets
            .iter()
            .filter(|_| table.cross_engine.is_none());
        for shard in outgoing.chain(incoming) {
            let others = existing_checks(&mut servers.connect(*shard).await?).await?;
            for check in &chosen {
                // An earlier job on the same table ends before this one starts.
                let is_taken = |row: &Vec<String>| {
                    matches!(&row[..], [name, copy]
                        if quote_name(name).is_name(check) && !copy.ends_with(&format!("_{}", table.id.0)))
                };
                let duplicate = seen
                    .iter()
                    .find(|(s, name, _)| s == shard && name.is_name(check));
                let own = table.name.to_string();
                let conflict = match duplicate {
                    Some((.., other)) if *other == own => Some("its shadow table".to_string()),
                    Some((.., other)) => Some(format!("{other}, which moves in the same job")),
                    None => others.iter().any(is_taken).then(|| {
                        "the shadow tables of another resharding job that is not finished"
                            .to_string()
                    }),
                };
                found.extend(conflict.map(|conflict| {
                    format!(
                        "{own} has the CHECK {check}, whose name MySQL would reject as a duplicate of one \
                         in {conflict}: drop the constraint, and add it again without a name"
                    )
                }));
                seen.push((*shard, check.to_string(), own));
            }
        }
    }
    Ok(found)
}
