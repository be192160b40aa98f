//! Detects a session's temporary tables by querying its connections.

use crate::exec::Run;
use crate::session::branches::Branches;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use catalog::{Placement, ShardId, TableName};
use errors::DdlError;
use errors::number::{
    ER_CONNECTION_KILLED, ER_OPTION_PREVENTS_STATEMENT, ER_OUT_OF_RESOURCES, ER_OUTOFMEMORY,
    ER_QUERY_INTERRUPTED, ER_QUERY_TIMEOUT, ER_SERVER_SHUTDOWN, ER_STATEMENT_TIMEOUT,
};
use router::Plan;
use shard::ShardError;
use sql::ObjectName;
use sql::ddl::Ddl;

/// Errors of a statement that was killed, or ran out of time or memory, before it had a result.
const INTERRUPTED: [u16; 8] = [
    ER_OUTOFMEMORY,
    ER_OUT_OF_RESOURCES,
    ER_SERVER_SHUTDOWN,
    ER_OPTION_PREVENTS_STATEMENT,
    ER_QUERY_INTERRUPTED,
    ER_CONNECTION_KILLED,
    ER_STATEMENT_TIMEOUT,
    ER_QUERY_TIMEOUT,
];

/// Returns the shards on which the session may have temporary tables.
pub(crate) fn owning_shards(branches: &Branches) -> Vec<ShardId> {
    let all = branches.iter().filter(|b| b.pins.may_have_tables());
    all.map(|b| b.shard).collect()
}

/// Returns the tables that must already exist for a DDL statement to succeed.
pub(crate) fn existing_tables(ddl: &Ddl) -> Vec<&ObjectName> {
    match ddl {
        Ddl::DropTable { tables, .. } => tables.iter().collect(),
        Ddl::RenameTable { pairs, .. } => pairs.iter().map(|(from, _)| from).collect(),
        Ddl::AlterTable { table, .. }
        | Ddl::Truncate(table)
        | Ddl::CreateIndex { table, .. }
        | Ddl::DropIndex(table) => vec![table],
        Ddl::CreateTable(t) => t.like.iter().collect(),
        _ => Vec::new(),
    }
}

/// Lets a user with write privileges alter temporary tables. Returns `refused` unless the statement affects
/// only temporary tables and all of the session's are on one connection.
pub(crate) async fn authorize_temporary(
    session: &mut Session,
    run: Run<'_>,
    refused: ExecError,
) -> Result<(), ExecError> {
    let tables = match &run.plan.plan {
        Plan::Ddl(d) => match &d.ddl {
            Ddl::CreateTable(_) => Vec::new(),
            // MySQL renames only permanent tables, and a later pair may name one that is no longer shadowed.
            Ddl::RenameTable { pairs, .. }
                if pairs.len() > 1 || !session.worker.flavor.get().mariadb =>
            {
                Vec::new()
            }
            other => existing_tables(other),
        },
        _ => Vec::new(),
    };
    let needed = run.plan.privileges.of_temporary_tables();
    if tables.is_empty() || session.client.authorize(run.catalog, &needed).is_err() {
        return Err(refused);
    }
    let [owner] = owning_shards(&session.branches)[..] else {
        return Err(refused);
    };
    for table in tables {
        if definition(session, owner, table).await?.is_none() {
            return Err(refused);
        }
    }
    Ok(())
}

/// Returns a table's definition if it is a temporary table.
pub(crate) async fn definition(
    session: &mut Session,
    shard: ShardId,
    table: &ObjectName,
) -> Result<Option<String>, ExecError> {
    session
        .acquire_to_read(shard, UserVariables::Unused)
        .await?;
    read_definition(&mut session.branches, shard, table).await
}

/// Like [`definition`], but uses the connection in its current state. `table` must include its database.
async fn read_definition(
    branches: &mut Branches,
    shard: ShardId,
    table: &ObjectName,
) -> Result<Option<String>, ExecError> {
    let conn = branches.held(shard)?.conn()?;
    match conn.table_definition(&table.quoted()).await {
        Ok(text) => Ok(
            schema::show_create::is_temporary_table(&text).then(|| schema::with_backticks(text))
        ),
        // Treating this as "not temporary" would direct the statement at the permanent table.
        Err(ShardError::Server { err, .. }) if INTERRUPTED.contains(&err.code) => {
            Err(ExecError::Server(err))
        }
        Err(ShardError::Server { .. }) => Ok(None),
        Err(e) => Err(branches.lost(shard, e).await),
    }
}

/// Refuses a statement that would bypass a temporary table. A temporary table shadows the permanent table of
/// the same name, even one created later, but only if all the statement's tables are on its shard.
pub(crate) async fn check_shadowed(branches: &mut Branches, run: Run<'_>) -> Result<(), ExecError> {
    for owner in owning_shards(branches) {
        check_shadowed_on(branches, owner, run).await?;
    }
    Ok(())
}

async fn check_shadowed_on(
    branches: &mut Branches,
    owner: ShardId,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let is_on_owner = |name: &TableName| {
        let table = run.catalog.table(&name.database, &name.table);
        table.is_some_and(
            |t| matches!(t.placement, Placement::Single(shard) | Placement::View(shard) if shard == owner),
        )
    };
    if run.plan.tables.iter().all(is_on_owner) {
        return Ok(());
    }
    for name in run.plan.tables.iter() {
        let object = ObjectName {
            database: Some(name.database.clone()),
            name: name.table.clone(),
        };
        // This is only a check, so the shard must not join the transaction.
        if read_definition(branches, owner, &object).await?.is_some() {
            return Err(DdlError::TemporaryTableShard.into());
        }
    }
    Ok(())
}
