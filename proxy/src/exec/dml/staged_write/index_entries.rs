//! The values of global keys that a staged write removes and adds, read from its temporary tables.

use crate::exec::Run;
use crate::exec::dml::auto_increment::{IdRange, no_ids};
use crate::exec::dml::global_keys::{KeyContext, VALUES_MAX, claim, release};
use crate::exec::read::gather::connection::GatherConn;
use crate::session::{ExecError, Session};
use router::plan::dml::staged_write::{StagedWrite, StagingTable};
use router::plan::global_keys::{GlobalKeys, KeyedRow};
use shard::conn::TextRow;

/// Updates the entries for an UPDATE or DELETE whose rows have been written.
pub(super) async fn apply(
    session: &mut Session,
    gathers: &mut [GatherConn],
    changing: &[StagingTable],
    staged: &StagedWrite,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let catalog = run.catalog;
    let mut with_new_values = Vec::new();
    // All old values go first, because another staging table may have a row that takes one.
    for staging in changing {
        let Some(keys) = GlobalKeys::of(catalog, &staging.table)? else {
            continue;
        };
        let cx = KeyContext {
            keys: &keys,
            catalog,
        };
        let mut has_new_values = staged.upsert.is_some();
        for gather in gathers.iter_mut() {
            let mut after = 0;
            while let Some((old, new)) =
                next_changes(session, gather, staging, cx, &mut after).await?
            {
                release(session, cx, &old, &new).await?;
                has_new_values |= !new.is_empty();
            }
        }
        with_new_values.extend(has_new_values.then_some((staging, keys)));
    }
    for (staging, keys) in &with_new_values {
        for gather in gathers.iter_mut() {
            claim_new_values(
                session,
                gather,
                staging,
                staged,
                KeyContext { keys, catalog },
            )
            .await?;
        }
    }
    Ok(())
}

async fn claim_new_values(
    session: &mut Session,
    gather: &mut GatherConn,
    staging: &StagingTable,
    staged: &StagedWrite,
    cx: KeyContext<'_>,
) -> Result<(), ExecError> {
    let mut after = 0;
    while let Some((old, new)) = next_changes(session, gather, staging, cx, &mut after).await? {
        claim(session, cx, &old, &new).await?;
    }
    let mut added = NewRows {
        staging,
        generated: no_ids(),
        zero_is_value: false,
        after: 0,
    };
    while staged.upsert.is_some()
        && let Some((_, rows)) = added.next(session, gather, cx).await?
    {
        claim(session, cx, &[], &rows).await?;
    }
    Ok(())
}

/// Reads the old and new keys of the next changed rows after row number `after`, and advances it.
async fn next_changes(
    session: &Session,
    gather: &mut GatherConn,
    staging: &StagingTable,
    cx: KeyContext<'_>,
    after: &mut u64,
) -> Result<Option<(Vec<KeyedRow>, Vec<KeyedRow>)>, ExecError> {
    let mut old = Vec::new();
    let mut new = Vec::new();
    let width = cx.keys.columns.len();
    for (number, row) in read(gather, &staging.changed_keys(cx.keys, *after, VALUES_MAX)).await? {
        *after = number;
        old.push(cx.keys.read_row(row.get(1..).unwrap_or_default())?);
        if row.first().is_some_and(Option::is_some) {
            new.push(cx.keys.read_row(row.get(1 + width..).unwrap_or_default())?);
        }
    }
    if old.is_empty() {
        return Ok(None);
    }
    Ok(Some((
        cx.locate(session, &old).await?,
        cx.locate(session, &new).await?,
    )))
}

/// Reads the keys of a staging table's new rows in batches.
pub(super) struct NewRows<'a> {
    staging: &'a StagingTable,
    /// The ids for the remaining rows that have none.
    generated: IdRange,
    /// NO_AUTO_VALUE_ON_ZERO: 0 is an explicit id.
    zero_is_value: bool,
    after: u64,
}

impl<'a> NewRows<'a> {
    pub(super) fn of(staging: &'a StagingTable, generated: IdRange, zero_is_value: bool) -> Self {
        Self {
            staging,
            generated,
            zero_is_value,
            after: 0,
        }
    }

    /// Returns the next rows with their row numbers, or `None` after the last.
    pub(super) async fn next(
        &mut self,
        session: &Session,
        gather: &mut GatherConn,
        cx: KeyContext<'_>,
    ) -> Result<Option<(Vec<u64>, Vec<KeyedRow>)>, ExecError> {
        let mut numbers = Vec::new();
        let mut rows = Vec::new();
        let mut generated = Vec::new();
        for (number, row) in read(
            gather,
            &self.staging.new_keys(cx.keys, self.after, VALUES_MAX),
        )
        .await?
        {
            let mut values = cx.keys.read_row(&row)?;
            let id = cx.keys.id_position().map(|at| &mut values[at]);
            let missing = id.filter(|id| {
                id.as_ref()
                    .is_none_or(|id| id == b"0" && !self.zero_is_value)
            });
            generated.push(missing.is_some());
            if let Some(id) = missing {
                *id = self.generated.next().map(|id| id.to_string().into_bytes());
            }
            numbers.push(number);
            rows.push(values);
        }
        let Some(last) = numbers.last() else {
            return Ok(None);
        };
        self.after = *last;
        let mut rows = cx.locate(session, &rows).await?;
        for (row, is_generated) in rows.iter_mut().zip(generated) {
            row.has_generated_id = is_generated;
        }
        Ok(Some((numbers, rows)))
    }
}

/// Runs a query whose first column is a row number.
async fn read(gather: &mut GatherConn, select: &str) -> Result<Vec<(u64, TextRow)>, ExecError> {
    let conn = gather.conn()?;
    let (_, rows) = conn.run(select).await?.rows().map_err(|e| conn.broken(e))?;
    let numbered = |mut row: TextRow| {
        let number = String::from_utf8(row.drain(..1).next()??).ok()?;
        Some((number.parse().ok()?, row))
    };
    let rows = rows.into_iter().filter(|row| !row.is_empty()).map(numbered);
    Ok(rows
        .collect::<Option<_>>()
        .ok_or_else(|| conn.broken("a row number is not an integer"))?)
}
