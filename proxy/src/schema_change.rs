//! A session's side of DDL and account management. The `ddl` crate plans and runs schema changes; here are
//! its access to the proxy, and the statements that need the session's own connections.

pub(crate) mod account;
mod client;
pub(crate) mod context;
mod create_select;
mod create_select_session;
pub(crate) mod dispatch;
mod enabled_events;
mod host;
mod lock_tables;
mod maintenance;
mod pending_table;
pub(crate) mod sharding_rule;
mod temporary;

use crate::exec::Run;
use crate::session::client_state::ClientState;
use catalog::{Catalog, Table, TableName};
use ddl::DdlText;
use errors::ClientError;
use sql::ObjectName;
use std::sync::Arc;

/// Qualifies a name with the current database; fails if it needs one and none is selected.
fn full_name(client: &ClientState, name: &ObjectName) -> Result<TableName, ClientError> {
    let database = name.database.as_deref().or(client.database.name());
    let database = database.ok_or_else(ClientError::no_database)?;
    Ok(TableName::new(database, name.name.clone()))
}

fn find_table<'c>(
    client: &ClientState,
    catalog: &'c Catalog,
    name: &ObjectName,
) -> Option<&'c Arc<Table>> {
    catalog.tables.get(&full_name(client, name).ok()?)
}

fn text_of<'t>(client: &ClientState, run: Run<'t>) -> DdlText<'t> {
    DdlText {
        text: run.text,
        tokens: &run.lexed.tokens,
        mode: client.settings.mode,
    }
}
