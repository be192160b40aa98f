//! Queries on system tables that describe one server. PROCESSLIST lists the sessions of all proxies; the
//! others are empty, with a warning. The columns are those that the shards have.

use super::proxy_rows::ask_proxies;
use super::table_substitution::{Substitution, substitute_tables};
use super::virtual_tables::cell::{Cell, Rows};
use super::virtual_tables::columns::ColumnKind;
use super::virtual_tables::rows_query;
use crate::exec::{Run, default_shard};
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Session};
use catalog::{Privilege, TableName};
use errors::PrivilegeError;
use peers::call::{SessionView, SessionsRequest};
use router::analyze::system_tables::server_tables::{ServerTable, ServerTableName, column_name};
use std::collections::BTreeMap;

/// Returns the query with each table replaced by its rows, and adds the warnings for the client.
pub(crate) async fn rewrite_query(
    session: &mut Session,
    names: &[ServerTableName],
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<Vec<u8>, ExecError> {
    let tables = Vec::from_iter(
        names
            .iter()
            .map(|n| n.spelling(run.text, &run.lexed.tokens)),
    );
    let mut queries = BTreeMap::new();
    let mut substitutions = Vec::new();
    for (name, table) in names.iter().zip(&tables) {
        let qualified = TableName::new(name.table.schema(), table);
        if !queries.contains_key(&qualified) {
            let query = table_query(session, name.table, &qualified, run, warnings).await?;
            queries.insert(qualified.clone(), query);
        }
        substitutions.push(Substitution {
            tokens: name.tokens.clone(),
            name: table,
            role: name.role,
            rows: queries.get(&qualified).cloned().unwrap_or_default(),
        });
    }
    Ok(substitute_tables(substitutions, run))
}

/// Checks the user's privilege, and builds the query that returns the rows of one table.
async fn table_query(
    session: &mut Session,
    kind: ServerTable,
    table: &TableName,
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<String, ExecError> {
    let empty = match kind {
        ServerTable::ProcessList => None,
        ServerTable::InnoDb => Some((Privilege::Process, "query a shard directly")),
        ServerTable::Performance => Some((Privilege::Select, "use the database shardwright")),
        ServerTable::Routines => Some((Privilege::Select, "use information_schema.ROUTINES")),
    };
    if let Some((privilege, advice)) = empty {
        if !session.client.has_global(run.catalog, privilege) {
            let privilege = privilege.name();
            let what = format!("reading {table}").to_lowercase();
            return Err(PrivilegeError::GlobalPrivilegeDenied { privilege, what }.into());
        }
        let text = format!("{table} is empty, because each shard has its own; {advice}");
        warnings.add_warning(text);
    }
    let columns = columns_of(session, table, run).await?;
    let rows = match empty {
        Some(_) => Vec::new(),
        None => sessions(session, &columns, run, warnings).await?,
    };
    let columns = Vec::from_iter(columns.iter().map(|(name, kind)| (name.as_str(), *kind)));
    let mode = session.client.settings.mode;
    Ok(rows_query(
        &columns,
        &rows,
        mode,
        session.worker.flavor.get().mariadb,
    ))
}

/// Reads a table's columns with the proxy's own account, because the users' accounts may not see them.
async fn columns_of(
    session: &Session,
    table: &TableName,
    run: Run<'_>,
) -> Result<Vec<(String, ColumnKind)>, ExecError> {
    let shard = default_shard(&session.client, &session.branches, run.catalog)?;
    let querying = async {
        let mut lease = session.worker.own_lease(shard).await?;
        lease.conn()?.column_definitions(&table.quoted()).await
    };
    let rows = session.cancellable(querying).await??;
    let flavor = session.worker.flavor.get();
    let column = |row: &Vec<String>| {
        let kind = match row.get(1)? {
            t if t.contains("int") || t.starts_with("decimal") => ColumnKind::Number,
            _ => ColumnKind::Text,
        };
        Some((
            column_name(row.first()?, run.text, &run.lexed.tokens, flavor),
            kind,
        ))
    };
    Ok(rows.iter().filter_map(column).collect())
}

/// Returns the rows of PROCESSLIST: the sessions that the user may see.
async fn sessions(
    session: &mut Session,
    columns: &[(String, ColumnKind)],
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<Rows, ExecError> {
    let visible_to = session.client.view_scope(run.catalog)?;
    let replies = ask_proxies(session, SessionsRequest { visible_to }, warnings).await?;
    let row = |view: &SessionView| Vec::from_iter(columns.iter().map(|c| cell(view, &c.0)));
    let lists = replies.per_proxy.iter().flat_map(|reply| &reply.result);
    Ok(lists.flatten().map(row).collect())
}

fn cell(session: &SessionView, column: &str) -> Cell {
    match &*column.to_ascii_uppercase() {
        "ID" => u64::from(session.id).into(),
        "USER" => session.user.as_str().into(),
        "HOST" => session.host.as_str().into(),
        "DB" if !session.database.is_empty() => session.database.as_str().into(),
        "COMMAND" => session.command.as_str().into(),
        "TIME" => session.seconds.into(),
        "TIME_MS" => session.seconds.saturating_mul(1_000).into(),
        "STATE" => "".into(),
        "INFO" | "INFO_BINARY" => session.statement.as_deref().into(),
        _ => Cell::Null,
    }
}
