//! SHOW TABLES and the like for a database whose objects live on several shards: each shard lists its own.

use crate::exec::{Run, leased, sizes};
use crate::session::outcome::Conditions;
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{ShardId, TableName};
use errors::ReadError;
use router::List;
use router::sizes::SIZE_COLUMNS;
use std::collections::BTreeMap;
use txn::undo::is_of_undo;
use wire::resultset::ResultSet;

/// Lists by name, as a server does; what the home does not list is taken from where it lives.
pub(crate) async fn run(s: &mut Session, list: &List, run: Run<'_>) -> Done {
    let has_params = run.bound.is_some_and(|b| !b.refs.is_empty());
    if list.sizes_of.is_some()
        && list.others.is_empty()
        && (has_params || !s.client.settings.is_utf8())
    {
        // Rows are put together as UTF-8 text; one shard's estimates serve a dump better than a refusal.
        return leased::run(s, list.home, None, run).await;
    }
    let text = String::from_utf8_lossy(run.text).into_owned();
    let mut set = list_of(s, list.home, &text).await?;
    let name_at = usize::from(set.columns.first().is_some_and(|c| c.name == "Database"));
    if list.others.is_empty() {
        return answered(s, list, set, run).await;
    }
    let key = |row: &[Option<String>]| row.get(name_at).cloned().flatten().unwrap_or_default();
    let mut rows: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for row in set.rows.drain(..) {
        rows.entry(key(&row)).or_default().push(row);
    }
    for &shard in &list.others {
        let mut more: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for row in list_of(s, shard, &text).await?.rows {
            more.entry(key(&row)).or_default().push(row);
        }
        for (name, listed) in more {
            rows.entry(name).or_insert(listed);
        }
    }
    set.rows.extend(rows.into_values().flatten());
    answered(s, list, set, run).await
}

async fn answered(s: &mut Session, list: &List, mut set: ResultSet, run: Run<'_>) -> Done {
    let is_hidden = |name: &String| match list.of_triggers {
        // In UTF-16 and UTF-32 results, ASCII characters are padded with zero bytes.
        true => is_of_undo(&name.replace('\0', "")),
        false => list.unfilled.contains(name),
    };
    set.rows
        .retain(|row| !row.iter().take(1).flatten().any(is_hidden));
    if let Some(database) = &list.sizes_of {
        let name =
            |row: &Vec<Option<String>>| Some(TableName::new(database, row.first()?.as_ref()?));
        let listed: Vec<TableName> = set.rows.iter().filter_map(name).collect();
        let totals = sizes::totals(s, run.catalog, &listed).await?;
        for row in &mut set.rows {
            let Some(total) = name(row).and_then(|name| totals.get(&name)) else {
                continue;
            };
            for (column, value) in set.columns.iter().zip(row) {
                if let Some(n) = SIZE_COLUMNS.iter().position(|c| c.1 == column.name) {
                    *value = Some(total[n].to_string());
                }
            }
        }
    }
    Ok(Outcome {
        conditions: Conditions::Cleared,
        shards: list.shards().into(),
        ..super::answer(s, &set, run)
    })
}

/// What a shard lists, as UTF-8.
pub(super) async fn list_of(
    s: &mut Session,
    shard: ShardId,
    text: &str,
) -> Result<ResultSet, Stop> {
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false);
    acquired.await?;
    let answer = leased::ask(s, shard, text).await;
    let conn = s.branches.held(shard)?.conn()?;
    let listed = answer.and_then(|a| a.rows().map_err(|e| conn.broken(e)));
    let (columns, rows) = match listed {
        Ok(listed) => listed,
        Err(e) => return Err(s.branches.abort_unless_server(e).await),
    };
    let text = |v: Option<Vec<u8>>| v.map(String::from_utf8).transpose();
    let rows = rows.into_iter();
    let rows = rows.map(|r| r.into_iter().map(text).collect::<Result<Vec<_>, _>>());
    let rows = rows
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| ReadError::ListingNotUtf8)?;
    Ok(ResultSet {
        columns,
        rows,
        warnings: 0,
    })
}
