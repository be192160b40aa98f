//! Which temporary tables a session has: its connections are asked.

use super::Run;
use crate::session::{Session, Stop};
use catalog::{Placement, ShardId, TableName};
use errors::DdlError;
use router::Plan;
use shard::ShardError;
use sql::ObjectName;
use sql::ddl::Ddl;

/// Errors of a statement that was ended, or ran out of time or memory, before it had an answer.
const INTERRUPTED: [u16; 8] = [1037, 1041, 1053, 1290, 1317, 1927, 1969, 3024];

/// The shards where the session may have temporary tables.
pub(crate) fn homes(s: &Session) -> Vec<ShardId> {
    let all = s.branches.iter().filter(|b| b.pins.may_have_tables());
    all.map(|b| b.shard).collect()
}

/// The tables that are there already if the statement makes sense.
pub(crate) fn named(ddl: &Ddl) -> Vec<&ObjectName> {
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

/// Who may write may make temporary tables, and change them: `refused` stays unless the statement is about
/// such tables alone, and one connection has all of the session's.
pub(crate) async fn authorize_own(
    s: &mut Session,
    run: Run<'_>,
    refused: Stop,
) -> Result<(), Stop> {
    let tables = match &run.plan.plan {
        Plan::Ddl(d) => match &d.ddl {
            Ddl::CreateTable(_) => Vec::new(),
            // MySQL renames permanent tables alone; a later pair may mean one that is uncovered by then.
            Ddl::RenameTable { pairs, .. } if pairs.len() > 1 || !s.worker.flavor.get().mariadb => {
                Vec::new()
            }
            other => named(other),
        },
        _ => Vec::new(),
    };
    let needed = run.plan.privileges.of_temporary_tables();
    if tables.is_empty() || s.client.authorize(run.catalog, &needed).is_err() {
        return Err(refused);
    }
    let [home] = homes(s)[..] else {
        return Err(refused);
    };
    for table in tables {
        if definition(s, home, table).await?.is_none() {
            return Err(refused);
        }
    }
    Ok(())
}

/// The definition of a table, if it is a temporary one.
pub(crate) async fn definition(
    s: &mut Session,
    shard: ShardId,
    table: &ObjectName,
) -> Result<Option<String>, Stop> {
    let acquired = s.branches.acquire(&s.worker, &s.client, shard, false);
    acquired.await?;
    definition_there(s, shard, table).await
}

/// The same on a connection as the session left it; the table has its database.
async fn definition_there(
    s: &mut Session,
    shard: ShardId,
    table: &ObjectName,
) -> Result<Option<String>, Stop> {
    let conn = s.branches.held(shard)?.conn()?;
    match conn.table_definition(&table.quoted()).await {
        Ok(text) => {
            Ok(schema::shown::is_temporary_table(&text).then(|| schema::with_backticks(text)))
        }
        // Taken for "no temporary table", it would turn the statement on the permanent one.
        Err(ShardError::Server { err, .. }) if INTERRUPTED.contains(&err.code) => {
            Err(Stop::Server(err))
        }
        Err(ShardError::Server { .. }) => Ok(None),
        Err(e) => Err(s.branches.lost(shard, e).await),
    }
}

/// A temporary table hides the permanent one of its name, also one that another session made later. A
/// statement that does not run beside it, with all its tables, would reach that.
pub(crate) async fn check_hidden(s: &mut Session, run: Run<'_>) -> Result<(), Stop> {
    for home in homes(s) {
        check_hidden_on(s, home, run).await?;
    }
    Ok(())
}

async fn check_hidden_on(s: &mut Session, home: ShardId, run: Run<'_>) -> Result<(), Stop> {
    let is_home = |name: &TableName| {
        let table = run.catalog.table(&name.database, &name.table);
        table.is_some_and(
            |t| matches!(t.placement, Placement::Single(s) | Placement::View(s) if s == home),
        )
    };
    if run.plan.tables.iter().all(is_home) {
        return Ok(());
    }
    for name in run.plan.tables.iter() {
        let object = ObjectName {
            database: Some(name.database.clone()),
            name: name.table.clone(),
        };
        // It only looks: the shard must not become a part of the transaction for that.
        if definition_there(s, home, &object).await?.is_some() {
            return Err(DdlError::TemporaryApart.into());
        }
    }
    Ok(())
}
