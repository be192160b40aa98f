//! Updates the catalog's column types of views, which follow the tables that the views read. Cross-shard
//! queries sort and combine a view's values by these types.

use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::{Catalog, Command, DefinitionUpdate, Rejected, ShardId, Table, TableName};
use meta_client::{MetaError, MetaService, Precondition};
use router::analyze::views::views_naming;
use shard::{ConnClass, ServerConn, ShardDirectory};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts while other sessions change the same views.
const TRIES_MAX: u32 = 5;
/// How long to wait for concurrent catalog changes to arrive.
const CATALOG_WAIT: Duration = Duration::from_secs(2);

/// Reads the columns of the views that use `tables`, directly or through other views, from the shards.
/// `command` builds the catalog change for the views whose columns have changed.
///
/// # Errors
/// Fails if a shard does not respond, or if the metadata service does not accept the change.
pub async fn refresh_views(
    meta: &Arc<dyn MetaService>,
    shards: &Arc<ShardDirectory>,
    tables: &[TableName],
    command: impl Fn(&[Table]) -> Command,
) -> Result<(), ReshardError> {
    let servers = Servers::without_job(meta.clone(), shards.clone());
    for _ in 0..TRIES_MAX {
        let catalog = meta.watch().borrow().clone();
        let changed = changed_views(&servers, &catalog, tables).await?;
        if changed.is_empty() {
            return Ok(());
        }
        let precondition = Precondition {
            epoch: catalog.epoch,
            holds: |now: &Catalog| {
                let mut names = changed.iter().map(|view| &view.name);
                names.all(|name| now.tables.get(name) == catalog.tables.get(name))
            },
            timeout: CATALOG_WAIT,
        };
        let proposed = precondition.propose(&**meta, "proxy", command(&changed));
        match proposed.await {
            Err(MetaError::Rejected(Rejected::Epoch { .. })) => {}
            done => return Ok(done.map(drop)?),
        }
    }
    Err(ReshardError::new("other sessions keep changing the views"))
}

/// Builds the catalog change of [`refresh_views`] for a caller that runs no DDL job.
pub fn set_definitions(views: &[Table]) -> Command {
    let update = |view: &Table| DefinitionUpdate {
        table: view.name.clone(),
        definition: view.definition.clone(),
        auto_increment: view.auto_increment.clone(),
    };
    let tables = views.iter().map(update).collect();
    Command::SetDefinitions { tables }
}

async fn changed_views(
    servers: &Servers,
    catalog: &Catalog,
    tables: &[TableName],
) -> Result<Vec<Table>, ReshardError> {
    let views = tables.iter().flat_map(|table| views_naming(catalog, table));
    let views = BTreeMap::from_iter(views.map(|view| (view.name.clone(), view)));
    let mut connections = BTreeMap::<ShardId, ServerConn>::new();
    let mut changed = Vec::new();
    for view in views.into_values() {
        let Some(shard) = view.defining_shard(catalog) else {
            continue;
        };
        let conn = match connections.entry(shard) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(missing) => {
                let login = servers.login(shard)?;
                let opened = ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1);
                missing.insert(opened.await?)
            }
        };
        let columns = schema::read::columns_of(conn, &view.name).await?;
        // A view that has lost a table or column shows no columns, and fails in every statement.
        if !columns.is_empty() && columns != view.definition.columns {
            let mut view = Table::clone(&view);
            Arc::make_mut(&mut view.definition).columns = columns;
            changed.push(view);
        }
    }
    Ok(changed)
}
