//! ANALYZE, OPTIMIZE, CHECK, REPAIR and CHECKSUM TABLE.

use super::Change;
use crate::exec::{Run, default_shard, leased, transaction};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::{Done, Session, Stop};
use crate::show;
use catalog::ShardId;
use errors::{ClientError, DdlError};
use router::plan::ddl::filling::is_unfilled;
use router::plan::ddl::maintained::TableList;
use router::scope::is_system_schema;
use sql::ObjectName;
use std::collections::BTreeSet;
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

type Row = Vec<Option<String>>;

/// A table that the statement names.
struct Maintained {
    shards: Vec<ShardId>,
    is_sharded: bool,
    /// What the shards have said of it so far.
    rows: Vec<Row>,
}

/// Each shard does it in turn for the tables that it has; the client gets what one server says of a table.
pub(super) async fn run(s: &mut Session, names: &[ObjectName], run: Run<'_>) -> Done {
    for name in names {
        let database = name.database.as_deref().or(s.client.database.name());
        if let Some(database) = database.filter(|d| is_unfilled(run.catalog, d, &name.name)) {
            return Err(ClientError::no_such_table(database, &name.name).into());
        }
    }
    let first = run.lexed.tokens.first();
    let checksum = first.is_some_and(|t| router::traits::is_word(run.text, *t, b"CHECKSUM"));
    // It only reads: one server ends no transaction for it.
    if !checksum {
        transaction::commit_all(s).await?;
    }
    let tables = names.iter().map(|name| match missing_database(name, run) {
        Some(database) if checksum => Ok(Maintained::missing(database, name)),
        _ => maintained(s, name, run),
    });
    let mut tables = tables.collect::<Result<Vec<_>, _>>()?;
    let shards = BTreeSet::from_iter(tables.iter().flat_map(|t| t.shards.clone()));
    let is_alike = tables.iter().all(|t| t.shards.len() == shards.len());
    if let (Some(&shard), 1, true) = (shards.first(), shards.len(), is_alike) {
        return leased::run(s, shard, None, run).await;
    }
    let list = match is_alike {
        true => None,
        false => {
            let list = TableList::of(run.text, &run.lexed.tokens, names);
            Some(list.ok_or(DdlError::MaintainApart)?)
        }
    };
    let (mut all, mut warnings) = (ResultSet::default(), Diagnostics::default());
    // Of tables that are named behind a clause, which is the server's alone to read.
    let mut further = Vec::new();
    for shard in shards {
        let is_here = |t: &Maintained| t.shards.contains(&shard);
        let own = list.as_ref().map(|l| l.with_only(|n| is_here(&tables[n])));
        let part = ask(s, shard, own.as_deref().unwrap_or(run.text), &mut warnings).await?;
        let mut here = tables.iter_mut().filter(|t| is_here(t));
        for rows in part.rows.chunk_by(|a, b| a.first() == b.first()) {
            match here.next() {
                Some(t) if t.rows.is_empty() => t.rows = rows.to_vec(),
                Some(t) if !checksum => add_messages(&mut t.rows, rows.to_vec()),
                Some(t) if t.is_sharded => add_checksum(&mut t.rows, rows),
                Some(_) => {}
                None => add_messages(&mut further, rows.to_vec()),
            }
        }
        all.columns = part.columns;
    }
    if checksum {
        add_missing(s, (names, &tables), (&mut all, &mut warnings), run);
    }
    let rows = tables.into_iter().flat_map(|t| t.rows);
    all.rows = rows.chain(further).collect();
    Ok(show::answer_in_part(s, all, warnings, run))
}

impl Maintained {
    /// For CHECKSUM TABLE of a table that no shard is asked for.
    fn missing(database: &str, name: &ObjectName) -> Self {
        Self {
            shards: Vec::new(),
            is_sharded: false,
            rows: vec![vec![Some(format!("{database}.{}", name.name)), None]],
        }
    }
}

/// The database of a name, if there is none such: accounts on shards have no right to ask for its tables.
fn missing_database<'n>(name: &'n ObjectName, run: Run<'_>) -> Option<&'n str> {
    let is_there = |d: &&str| run.catalog.databases.contains_key(*d) || is_system_schema(d);
    name.database.as_deref().filter(|d| !is_there(d))
}

/// Adds what a server says of tables in missing databases. Each table without a checksum has one warning.
fn add_missing(
    s: &Session,
    (names, tables): (&[ObjectName], &[Maintained]),
    (all, warnings): (&mut ResultSet, &mut Diagnostics),
    run: Run<'_>,
) {
    const NAME_CHARS: u32 = 384;
    const BINARY: u16 = 0x80;
    if all.columns.is_empty() {
        let sum = ResultColumn {
            flags: BINARY,
            ..ResultColumn::number("Checksum", false)
        };
        all.columns = vec![ResultColumn::text("Table", NAME_CHARS), sum];
    }
    let has_none = |t: &Maintained| t.rows.iter().any(|row| row.last() == Some(&None));
    let without = names.iter().zip(tables).filter(|(_, t)| has_none(t));
    for (at, (name, _)) in without.enumerate() {
        let error = match missing_database(name, run) {
            None => continue,
            Some(d) if s.worker.flavor.get().mariadb => ClientError::no_such_table(d, &name.name),
            Some(d) => ClientError::unknown_database(d),
        };
        let said = (
            "Error".into(),
            error.code().number.to_string(),
            error.to_string(),
        );
        let conditions = &mut warnings.conditions;
        conditions.insert(at.min(conditions.len()), said);
    }
}

/// Of a table that the catalog does not know, the default shard says what there is to say.
fn maintained(s: &mut Session, name: &ObjectName, run: Run<'_>) -> Result<Maintained, Stop> {
    let change = Change::of(s);
    let (shards, is_sharded) = match change.table(name) {
        Ok((_, table)) => (change.shards_of(&table), table.sharding().is_some()),
        Err(_) => (vec![default_shard(s, run.catalog)?], false),
    };
    Ok(Maintained {
        shards,
        is_sharded,
        rows: Vec::new(),
    })
}

/// On the session's connection, which may have locked the tables. Adds the warnings that are new.
async fn ask(
    s: &mut Session,
    shard: ShardId,
    text: &[u8],
    warnings: &mut Diagnostics,
) -> Result<ResultSet, Stop> {
    let part = leased::ask_rows(s, shard, &String::from_utf8_lossy(text)).await?;
    let mut said = diagnostics::fetch(s.branches.held(shard)?.conn()?).await?;
    said.conditions.retain(|c| !warnings.conditions.contains(c));
    warnings.add(said);
    Ok(part)
}

/// A server adds up the checksums of the rows in 32 bits, in whatever order they come: the sum over the
/// shards is that of one server with all rows.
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

/// Each message once. Tools take the last row of a table for its state: that is OK only if all shards say so.
fn add_messages(all: &mut Vec<Row>, part: Vec<Row>) {
    const FINE: [&str; 2] = ["OK", "Table is already up to date"];
    let is_fine = |row: &Row| matches!(&row[..], [.., Some(text)] if FINE.contains(&text.as_str()));
    let mut part = part.into_iter().peekable();
    while let Some(row) = part.next() {
        let is_state = part.peek().is_none_or(|next| next.first() != row.first());
        match all.iter().rposition(|known| known.first() == row.first()) {
            _ if all.contains(&row) => {}
            None => all.push(row),
            Some(_) if is_fine(&row) => {}
            Some(state) if is_state && is_fine(&all[state]) => all[state] = row,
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
    fn a_table_is_as_well_as_its_worst_part() {
        let (well, damaged) = (
            "a status OK, b status OK",
            "a warning page, a error Corrupt, b status OK",
        );
        for (first, second) in [(well, damaged), (damaged, well), (damaged, damaged)] {
            let mut all = rows(first);
            add_messages(&mut all, rows(second));
            assert_eq!(all, rows(damaged));
        }
    }
}
