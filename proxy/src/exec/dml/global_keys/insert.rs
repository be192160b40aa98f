//! INSERT ... VALUES whose values of global keys, or else primary keys, are known before it runs.

use super::update_delete::read_after;
use super::{KeyContext, SAVEPOINT, claim, duplicates};
use crate::exec::Run;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write::{
    Write, WriteResult, add_info, combine_ok, execute_step,
};
use crate::session::diagnostics::Diagnostics;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::WriteError;
use router::plan::dml::insert::{DuplicateHandling, GlobalInsert};
use router::plan::global_keys::KeyedRow;
use std::collections::HashSet;
use wire::reply::OkPacket;

/// Writes the rows and their entries atomically. `write` sends each row to its own shard, and `step` builds
/// the write that sends some rows to other shards. Returns all parts as they ran.
pub(crate) async fn execute(
    session: &mut Session,
    global: &GlobalInsert,
    rows: &[KeyedRow],
    write: Write,
    step: impl Fn(&Session, &[(usize, ShardId)]) -> Write,
    run: Run<'_>,
) -> Result<(Write, WriteResult), ExecError> {
    let cx = KeyContext {
        keys: &global.keys,
        catalog: run.catalog,
    };
    cx.check_transactional()?;
    let (write, mut done) = run_atomically(session, SAVEPOINT, async |session| {
        if global.handling != DuplicateHandling::Error {
            return Box::pin(in_steps(session, cx, global.handling, rows, step)).await;
        }
        let done = execute_step(session, write.clone()).await?;
        if global.reads_back {
            let stored = Box::pin(read_back(session, cx, rows)).await?;
            claim(session, cx, &[], &stored).await?;
        } else {
            claim(session, cx, &[], rows).await?;
        }
        Ok((write, done))
    })
    .await?;
    if write.insert_id.is_none() {
        // For a single row, the shard reports the id.
        let last = done.responses.last().and_then(|r| r.ok.as_ref());
        done.ok.last_insert_id = last.map_or(0, |ok| ok.last_insert_id);
    }
    Ok((write, done))
}

/// Reads the keys of rows that have just been inserted.
async fn read_back(
    session: &mut Session,
    cx: KeyContext<'_>,
    rows: &[KeyedRow],
) -> Result<Vec<KeyedRow>, ExecError> {
    let id = |row: &KeyedRow| row.values.get(cx.keys.id_position()?).cloned();
    let generated: HashSet<_> = rows
        .iter()
        .filter(|row| row.has_generated_id)
        .map(id)
        .collect();
    let existing = rows.iter().map(|row| KeyedRow {
        has_generated_id: false,
        ..row.clone()
    });
    let mut stored = read_after(session, cx, &Vec::from_iter(existing)).await?;
    if stored.len() != rows.len() {
        let table = cx.keys.table.name.to_string();
        return Err(WriteError::StagedRowsMissing { table }.into());
    }
    for row in &mut stored {
        row.has_generated_id = generated.contains(&id(row));
    }
    Ok(stored)
}

async fn in_steps(
    session: &mut Session,
    cx: KeyContext<'_>,
    handling: DuplicateHandling,
    rows: &[KeyedRow],
    step: impl Fn(&Session, &[(usize, ShardId)]) -> Write,
) -> Result<(Write, WriteResult), ExecError> {
    let mut all = step(session, &[]);
    let mut responses = Vec::new();
    let mut warnings = Diagnostics::default();
    let write_rows = async |session: &mut Session, placed: &[(usize, ShardId)]| {
        let write = step(session, placed);
        let done = execute_step(session, write.clone()).await?;
        all.parts.extend(write.parts);
        all.rows.extend(write.rows);
        warnings.add(done.warnings);
        // With RETURNING, the result has a row for each row that was inserted or updated.
        let returned = done.responses.iter().filter_map(|r| r.raw_rows().ok());
        let affected =
            done.ok.affected_rows + returned.map(|(_, rows)| rows.len() as u64).sum::<u64>();
        responses.extend(done.responses);
        Ok(affected)
    };
    let deleted = duplicates::insert(session, cx, handling, rows, write_rows).await?;
    let mut ok = combine_ok(&all, &responses);
    count_deleted(&mut ok, deleted);
    Ok((
        all,
        WriteResult {
            ok,
            responses,
            warnings,
        },
    ))
}

/// Adds the rows that REPLACE deleted on other shards to the statement's counts.
fn count_deleted(ok: &mut OkPacket, deleted: u64) {
    ok.affected_rows += deleted;
    if !ok.info.is_empty() {
        ok.info = add_info(&ok.info, format!("0 {deleted} 0").as_bytes());
    }
}
