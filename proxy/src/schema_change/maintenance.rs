//! Table maintenance statements: ANALYZE, OPTIMIZE, CHECK, REPAIR and CHECKSUM TABLE.

use super::find_table;
use crate::exec::backend::leased;
use crate::exec::transaction::control;
use crate::exec::{Run, default_shard};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::{ExecError, ExecResult, Session};
use crate::show;
use crate::worker::Worker;
use catalog::ShardId;
use errors::{ClientError, DdlError};
use router::analyze::create_select::is_unfilled;
use router::analyze::scope::is_system_schema;
use router::plan::ddl::steps;
use router::plan::ddl::table_maintenance::TableList;
use router::plan::engine_limits::TableFeature;
use sql::ObjectName;
use std::collections::BTreeSet;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

type Row = Vec<Option<String>>;

/// A table named in the statement.
struct TableResult {
    shards: Vec<ShardId>,
    is_sharded: bool,
    /// The result rows for this table, merged from the shards so far.
    rows: Vec<Row>,
}

/// Runs the statement on each shard in turn for the tables it has, and merges the results into those of a
/// single server.
pub(crate) async fn run(session: &mut Session, names: &[ObjectName], run: Run<'_>) -> ExecResult {
    for name in names {
        let database = name.database.as_deref().or(session.client.database.name());
        if let Some(database) = database.filter(|d| is_unfilled(run.catalog, d, &name.name)) {
            return Err(ClientError::no_such_table(database, &name.name).into());
        }
    }
    let first = run.lexed.tokens.first();
    let checksum = first.is_some_and(|t| router::parse::tokens::is_word(run.text, *t, b"CHECKSUM"));
    // CHECKSUM TABLE only reads and causes no implicit commit.
    if !checksum {
        control::commit_all(session).await?;
    }
    let tables = names.iter().map(|name| match missing_database(name, run) {
        Some(database) if checksum => Ok(TableResult::missing(database, name)),
        _ => locate_table(session, name, run),
    });
    let mut tables = tables.collect::<Result<Vec<_>, _>>()?;
    if checksum {
        for table in names
            .iter()
            .filter_map(|name| find_table(&session.client, run.catalog, name))
        {
            TableFeature::Checksum.require(run.catalog, &table.placement)?;
        }
    }
    let shards = BTreeSet::from_iter(tables.iter().flat_map(|t| t.shards.clone()));
    let same_shards = tables.iter().all(|t| t.shards.len() == shards.len());
    if let (Some(&shard), 1, true) = (shards.first(), shards.len(), same_shards) {
        return leased::run(session, shard, None, run).await;
    }
    let list = if same_shards {
        None
    } else {
        let list = TableList::of(run.text, &run.lexed.tokens, names);
        Some(list.ok_or(DdlError::AnalyzeAcrossShards)?)
    };
    let mut all = ResultSet::default();
    let mut warnings = Diagnostics::default();
    // Rows for tables that are named after a clause that only the server parses.
    let mut extra_rows = Vec::new();
    for shard in shards {
        let is_here = |t: &TableResult| t.shards.contains(&shard);
        let own = list.as_ref().map(|l| l.with_only(|n| is_here(&tables[n])));
        let part = query_shard(
            session,
            shard,
            own.as_deref().unwrap_or(run.text),
            &mut warnings,
        )
        .await?;
        let mut here = tables.iter_mut().filter(|t| is_here(t));
        for rows in part.rows.chunk_by(|a, b| a.first() == b.first()) {
            match here.next() {
                Some(t) if t.rows.is_empty() => t.rows = rows.to_vec(),
                Some(t) if !checksum => add_messages(&mut t.rows, rows.to_vec()),
                Some(t) if t.is_sharded => add_checksum(&mut t.rows, rows),
                Some(_) => {}
                None => add_messages(&mut extra_rows, rows.to_vec()),
            }
        }
        all.columns = part.columns;
    }
    if checksum {
        add_missing(
            &session.worker,
            names,
            &tables,
            &mut all,
            &mut warnings,
            run,
        );
    }
    let rows = tables.into_iter().flat_map(|t| t.rows);
    all.rows = rows.chain(extra_rows).collect();
    Ok(show::send_partial_result(session, all, warnings, run))
}

impl TableResult {
    /// The CHECKSUM TABLE result for a table in a missing database; no shard is queried.
    fn missing(database: &str, name: &ObjectName) -> Self {
        Self {
            shards: Vec::new(),
            is_sharded: false,
            rows: vec![vec![Some(format!("{database}.{}", name.name)), None]],
        }
    }
}

/// Returns the name's database if it does not exist. Shard accounts have no privileges in such a database.
fn missing_database<'n>(name: &'n ObjectName, run: Run<'_>) -> Option<&'n str> {
    let exists = |d: &&str| run.catalog.databases.contains_key(*d) || is_system_schema(d);
    name.database.as_deref().filter(|d| !exists(d))
}

/// Adds the server's warnings for tables in missing databases. Each table without a checksum has one.
fn add_missing(
    worker: &Worker,
    names: &[ObjectName],
    tables: &[TableResult],
    all: &mut ResultSet,
    warnings: &mut Diagnostics,
    run: Run<'_>,
) {
    const NAME_CHARS: u32 = 384;
    const BINARY: u16 = 0x80;
    if all.columns.is_empty() {
        let sum = ResultColumn {
            flags: BINARY,
            ..ResultColumn::number("Checksum")
        };
        all.columns = vec![ResultColumn::text("Table", NAME_CHARS), sum];
    }
    let has_none = |t: &TableResult| t.rows.iter().any(|row| row.last() == Some(&None));
    let without = names.iter().zip(tables).filter(|(_, t)| has_none(t));
    for (at, (name, _)) in without.enumerate() {
        let error = match missing_database(name, run) {
            None => continue,
            Some(d) if worker.flavor.get().mariadb => ClientError::no_such_table(d, &name.name),
            Some(d) => ClientError::unknown_database(d),
        };
        let condition = (
            "Error".into(),
            error.code().number.to_string(),
            error.to_string(),
        );
        let conditions = &mut warnings.conditions;
        conditions.insert(at.min(conditions.len()), condition);
    }
}

/// Finds a table's shards. For a table that is not in the catalog, the default shard responds.
fn locate_table(
    session: &Session,
    name: &ObjectName,
    run: Run<'_>,
) -> Result<TableResult, ExecError> {
    let found = find_table(&session.client, run.catalog, name);
    let (shards, is_sharded) = match found {
        Some(table) => (
            steps::shards_of(run.catalog, table),
            table.sharding().is_some(),
        ),
        None => (
            vec![default_shard(
                &session.client,
                &session.branches,
                run.catalog,
            )?],
            false,
        ),
    };
    Ok(TableResult {
        shards,
        is_sharded,
        rows: Vec::new(),
    })
}

/// Runs `text` on the session's connection, which may hold the table locks, and adds any new warnings.
async fn query_shard(
    session: &mut Session,
    shard: ShardId,
    text: &[u8],
    warnings: &mut Diagnostics,
) -> Result<ResultSet, ExecError> {
    let part = leased::query_rows(session, shard, &String::from_utf8_lossy(text)).await?;
    let mut fetched = diagnostics::fetch(session.branches.held(shard)?.conn()?).await?;
    fetched
        .conditions
        .retain(|c| !warnings.conditions.contains(c));
    warnings.add(fetched);
    Ok(part)
}

/// Adds a shard's checksums. A server sums row checksums modulo 2^32 in any order, so the sum over the shards
/// equals the checksum on a single server.
fn add_checksum(all: &mut [Row], part: &[Row]) {
    let number = |cell: &Option<String>| cell.as_ref()?.parse::<u32>().ok();
    for (row, more) in all.iter_mut().zip(part) {
        if let ([_, sum], [_, more]) = (&mut row[..], &more[..]) {
            *sum = number(sum)
                .zip(number(more))
                .map(|(a, b)| a.wrapping_add(b).to_string());
        }
    }
}

/// Merges a shard's messages without duplicates. Tools read a table's last row as its status, which is OK
/// only if all shards report OK.
fn add_messages(all: &mut Vec<Row>, part: Vec<Row>) {
    const OK_MESSAGES: [&str; 2] = ["OK", "Table is already up to date"];
    let is_ok =
        |row: &Row| matches!(&row[..], [.., Some(text)] if OK_MESSAGES.contains(&text.as_str()));
    let mut part = part.into_iter().peekable();
    while let Some(row) = part.next() {
        let is_status = part.peek().is_none_or(|next| next.first() != row.first());
        match all.iter().rposition(|known| known.first() == row.first()) {
            _ if all.contains(&row) => {}
            None => all.push(row),
            Some(_) if is_ok(&row) => {}
            Some(state) if is_status && is_ok(&all[state]) => all[state] = row,
            Some(state) => all.insert(state, row),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Row> {
        let row = |row: &str| row.split(' ').map(|cell| Some(cell.to_string())).collect();
        text.split(", ").map(row).collect()
    }

    #[test]
    fn merged_status_is_that_of_the_worst_shard() {
        let healthy = "a status OK, b status OK";
        let damaged = "a warning page, a error Corrupt, b status OK";
        for (first, second) in [(healthy, damaged), (damaged, healthy), (damaged, damaged)] {
            let mut all = rows(first);
            add_messages(&mut all, rows(second));
            assert_eq!(all, rows(damaged));
        }
    }
}
