//! INSERT into sharded and reference tables: ids are drawn, rows are split by shard.

use super::bound::statement_key;
use super::forward::forward;
use super::leased::{self, Answered};
use super::new_ids::consecutive;
use super::relay::RelayOptions;
use super::request::Request;
use super::returning::{self, Returning};
use super::write::{self, Duplicates, Write, now_text};
use super::{Run, any_shard, stored_id, text_keys};
use crate::session::{Done, Outcome, Session, Stop};
use catalog::Table;
use router::plan::insert::{PartSql, RowId};
use router::{InsertPlan, RowIds};
use std::rc::Rc;

/// Runs a planned INSERT or REPLACE.
pub(crate) async fn run(s: &mut Session, insert: &InsertPlan, run: Run<'_>) -> Done {
    let cx = run.route_context(s);
    insert.note_text_keys(&cx.args);
    if run.plan.text_keys.is_missing_any() {
        let any = any_shard(s, run.catalog);
        text_keys::learn(&s.worker, run.catalog, any).await;
    }
    let ids = insert.row_ids(&cx.args, s.client.settings.zero_is_value)?;
    if let Some(staged) = insert.staged_for_nulls(&cx, &ids) {
        return Box::pin(forward(s, staged, run)).await;
    }
    let generated = draw(s, insert, &ids).await?;
    let mut route = insert.route(&cx, &ids, &generated)?;
    if run.plan.traits.sets_last_insert_id && insert.insert.on_duplicate.is_none() {
        // To its shard the id is a given one, which does not win over LAST_INSERT_ID(expression).
        route.insert_id = route.insert_id.or(generated.first().copied());
    }
    let (mut parts, mut places) = (Vec::new(), Vec::new());
    for part in route.parts {
        parts.push((part.shard, request(s, run, part.sql)));
        places.push(part.rows);
    }
    let is_relayed = !route.returns_ids && !route.may_skip_ids && route.existing.is_empty();
    let (mut outcome, said) = match parts.as_slice() {
        [(shard, request)] if is_relayed => {
            let options = RelayOptions {
                status_set: run.more,
                insert_id: route.insert_id,
                ..Default::default()
            };
            leased::write(s, *shard, (request, options), run).await?
        }
        _ if run.plan.traits.writes_user_variables => {
            return Err(errors::WriteError::UserVariables.into());
        }
        [_, _, ..] if !route.replicated && !stored_id::is_id_known(run, &generated) => {
            return Err(errors::ReadError::LastInsertId.into());
        }
        _ => {
            let write = Write {
                parts,
                replicated: route.replicated,
                insert_id: route.insert_id,
                inserts: (insert.row_count() > 1).then_some(Duplicates::of(insert.insert.ignore)),
                rows: match route.replicated {
                    true => Vec::new(),
                    false => places.clone(),
                },
                traits: run.plan.traits,
                timestamp: now_text(),
                existing: route.existing,
            };
            if insert.insert.returning {
                let returning = Returning {
                    places,
                    with_ids: route.returns_ids,
                    generated: &generated,
                    ids: &ids.rows,
                };
                return returning::run(s, write, returning, run).await;
            }
            if route.may_skip_ids {
                return with_stored_id(s, write, (&insert.table, &generated), run).await;
            }
            write::run(s, write, run.more).await?
        }
    };
    outcome.insert_id = insert_id(insert, run, generated.first().copied(), &outcome, said);
    Ok(outcome)
}

/// Runs a write of rows of which some may be there already.
async fn with_stored_id(
    s: &mut Session,
    write: Write,
    (table, drawn): (&Table, &[u64]),
    run: Run<'_>,
) -> Done {
    let shards: Vec<_> = write.shards().collect();
    let asked = &shards[..if write.replicated { 1 } else { shards.len() }];
    let has_last_row = (0..write.rows.len()).max_by_key(|n| write.rows[*n].last());
    let mut done = write::carry_out(s, write).await?;
    let first =
        stored_id::first(s, (table, asked), drawn, (&mut done.ok, &mut done.warnings)).await;
    // Without a new row a server says the id of the last row, or what LAST_INSERT_ID(expression) made of it.
    let last = done.answers.get(has_last_row.unwrap_or(0));
    let last = last.and_then(|a| Some(a.ok.as_ref()?.last_insert_id).filter(|id| *id != 0));
    done.ok.last_insert_id = first.or(last).unwrap_or(0);
    Ok(Outcome {
        insert_id: first.or(last.filter(|_| run.plan.traits.sets_last_insert_id)),
        ..write::answer(s, shards.into(), done, run.more).0
    })
}

/// Ids for the rows without one, in the order of the rows: behind those that rows before them give.
async fn draw(s: &Session, insert: &InsertPlan, ids: &RowIds) -> Result<Vec<u64>, Stop> {
    let (mut out, mut given) = (Vec::new(), None);
    let last = last_new_id(s, &insert.table);
    let rows = ids.rows.chunk_by(|a, b| is_generated(a) == is_generated(b));
    for alike in rows {
        match alike.first() {
            Some(RowId::Generated) => {
                if let Some(max) = given.take() {
                    s.worker.shared.ids.observe(insert.table.id, max).await?;
                }
                out.extend(consecutive(s, &insert.table, alike.len() as u64).await?);
            }
            _ => {
                let own = alike.iter().filter_map(RowId::given);
                given = given.max(own.filter(|id| Some(*id) <= last).max());
            }
        }
    }
    if let Some(max) = given {
        s.worker.shared.ids.observe(insert.table.id, max).await?;
    }
    Ok(out)
}

/// The largest id that a statement can give a new row; `None` if it must not give any. The sequence never
/// goes back, so ids that are refused must not raise it: one of them could use it up.
fn last_new_id(s: &Session, table: &Table) -> Option<u64> {
    let may_give = table.sequence_key().is_none() || s.worker.shared.config.explicit_ids;
    let max = table.auto_increment.as_ref().map_or(u64::MAX, |id| id.max);
    may_give.then_some(max)
}

fn is_generated(id: &RowId) -> bool {
    *id == RowId::Generated
}

/// As on one server: the first generated id if its row was inserted, not ignored nor made to change
/// another; or what LAST_INSERT_ID(expression) said of that one.
fn insert_id(
    insert: &InsertPlan,
    run: Run<'_>,
    first: Option<u64>,
    outcome: &Outcome,
    said: Answered,
) -> Option<u64> {
    if outcome.error.is_some() {
        return None;
    }
    if insert.insert.returning {
        // Each row that came back is a new one.
        return first.filter(|_| outcome.found_rows > Some(0));
    }
    let affected = said.affected?;
    let inserted = match insert.row_count() {
        1 if insert.insert.on_duplicate.is_some() => first == Some(said.insert_id),
        _ => affected > 0,
    };
    let by_expression = || {
        let said = Some(said.insert_id).filter(|id| *id != 0);
        said.filter(|_| run.plan.traits.sets_last_insert_id)
    };
    first.filter(|_| inserted).or_else(by_expression)
}

/// What a shard is sent.
fn request(s: &Session, run: Run<'_>, sql: PartSql) -> Request {
    match (sql, run.bound) {
        (PartSql::AsSent, _) => run.request(),
        (PartSql::Changed { text, .. }, None) => Request::Query(text.into()),
        (PartSql::Changed { text, params }, Some(bound)) => {
            let text: Rc<[u8]> = text.into();
            let key = statement_key(s, &text, bound.statement.database.on_servers());
            bound.request_of(text, key, &params)
        }
    }
}
