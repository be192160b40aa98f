//! FOR UPDATE of reference rows beside others, on the shards of these: before the answer ends, all shards
//! lock the reference rows that it has used.
//!
//! A transaction first locks the rows that a read without locks expects: its own ones, as a server would, and
//! then the reference rows on the first shard, where sessions queue. That only spares deadlocks.

use super::gather::reference_locks::ask;
use super::gather::select::Selected;
use super::gather::source::Sources;
use super::isolation::isolation_variable;
use super::{Run, scatter, write};
use crate::session::{Done, Session, Stop};
use catalog::ShardId;
use router::plan::key_literals::{KeyLiterals, NAMED_ROWS_MAX};
use router::plan::locks_by_key::KeyLockRoute;
use shard::RowStream;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Rows of one table.
#[derive(Clone)]
enum Rows {
    /// The literals of their primary keys, `gather_keys_max` at most.
    Named(BTreeSet<String>),
    /// They are more, or one cannot be named.
    Unnamed,
}

/// Rows by their shard and the number of their table in the route.
type RowsByPlace = BTreeMap<(ShardId, usize), Rows>;

pub(super) async fn run(s: &mut Session, route: &KeyLockRoute, run: Run<'_>) -> Done {
    let first = run.catalog.lock_keeper();
    let first = first.ok_or_else(router::plan::no_shards)?;
    let keeps_locks = s.branches.in_transaction() || !s.client.settings.autocommit;
    let mut locked = RowsByPlace::new();
    // Another connection would wait for the session's own locks on tables.
    if keeps_locks && route.shards[..] != [first] && s.branches.locked().next().is_none() {
        let mut expected = expected(s, route, run).await?;
        expected.retain(|_, rows| matches!(rows, Rows::Named(_)));
        let (references, own) = expected
            .into_iter()
            .partition(|((_, n), _)| route.tables[*n].is_reference);
        lock(s, route, &own).await?;
        locked = on_shards(&references, [first].into_iter());
        lock(s, route, &locked).await?;
    }
    let behind = async |s: &mut Session| {
        // Connections that nothing keeps go back before the session waits for others.
        s.branches.release_idle();
        let used = used(s, route, run).await?;
        let mut missing = on_shards(&used, run.catalog.shards.keys().copied());
        for (place, held) in used.iter().chain(&locked) {
            if let (Some(Rows::Named(keys)), Rows::Named(held)) = (missing.get_mut(place), held) {
                keys.retain(|key| !held.contains(key));
            }
        }
        if let [only] = route.shards[..] {
            missing.retain(|(shard, _), _| *shard != only);
        }
        lock(s, route, &missing).await
    };
    scatter::run_with(s, &route.shards, run, behind).await
}

/// The rows of all shards, for each of these.
fn on_shards(rows: &RowsByPlace, shards: impl Iterator<Item = ShardId>) -> RowsByPlace {
    let mut all = RowsByPlace::new();
    for shard in shards {
        for ((_, n), more) in rows {
            let known = all.entry((shard, *n));
            match (known.or_insert(Rows::Named(BTreeSet::new())), more) {
                (Rows::Named(keys), Rows::Named(more)) => keys.extend(more.iter().cloned()),
                (known, _) => *known = Rows::Unnamed,
            }
        }
    }
    all
}

/// Read beside the session's transaction, whose snapshot it would fix. Nothing if that fails.
async fn expected(
    s: &mut Session,
    route: &KeyLockRoute,
    run: Run<'_>,
) -> Result<RowsByPlace, Stop> {
    let (isolation, time) = (isolation_variable(s), time_of(s, run));
    let wait = Duration::from_millis(s.worker.shared.pool.first_rows_wait_ms);
    in_steps(s, async |sources| {
        let mut sources = sources.for_client_text().beside_transaction(isolation);
        let (select, mut found) = (route.expected(), RowsByPlace::new());
        for &shard in &route.shards {
            // Those who have the connections may all wait for one more.
            if !matches!(
                tokio::time::timeout(wait, sources.conn(shard)).await,
                Ok(Ok(_))
            ) {
                break;
            }
            let query = (&select[..], time.as_deref());
            match find(&mut sources, (route, shard), query, run).await {
                Ok(rows) => found.extend(rows),
                // What a server has against the statement, it says again.
                Err(_) => break,
            }
        }
        sources.abandon().await;
        Ok(found)
    })
    .await
}

/// The reference rows that satisfy the conditions. Those of the answer are locked, and so among them.
async fn used(s: &mut Session, route: &KeyLockRoute, run: Run<'_>) -> Result<RowsByPlace, Stop> {
    let time = time_of(s, run);
    in_steps(s, async |sources| {
        let mut sources = sources.for_client_text();
        let (select, mut found) = (route.used(), RowsByPlace::new());
        for &shard in &route.shards {
            let query = (&select[..], time.as_deref());
            found.extend(find(&mut sources, (route, shard), query, run).await?);
        }
        found.retain(|(_, n), _| route.tables[*n].is_reference);
        Ok(found)
    })
    .await
}

fn time_of(s: &Session, run: Run<'_>) -> Option<String> {
    write::common_time(s).filter(|_| run.plan.traits.clock)
}

/// The rows that a query of the route names on a shard.
async fn find(
    sources: &mut Sources<'_>,
    (route, shard): (&KeyLockRoute, ShardId),
    (select, time): (&[u8], Option<&str>),
    run: Run<'_>,
) -> Result<RowsByPlace, Stop> {
    let query = Selected {
        time,
        ..Selected::plain(select, route.params())
    };
    let max = sources.worker.shared.pool.gather_keys_max;
    let mut found = vec![Rows::Named(BTreeSet::new()); route.tables.len()];
    let note = |stream: &RowStream| {
        let (columns, format) = (stream.columns(), RowFormat::Binary);
        for (n, rows) in found.iter_mut().enumerate() {
            let Rows::Named(keys) = rows else { continue };
            let key = match (RowShape { columns, format }).cell(stream.row(), n) {
                // An outer join has no row of this table.
                Ok(Some([])) => continue,
                cell => cell.ok().flatten().and_then(KeyLiterals::checked),
            };
            match key.filter(|key| keys.len() < max || keys.contains(key)) {
                Some(key) => drop(keys.insert(key)),
                None => *rows = Rows::Unnamed,
            }
        }
    };
    ask(sources, shard, (&query, run.bound), note).await?;
    Ok((0..).map(|n| (shard, n)).zip(found).collect())
}

/// One shard after the other, the first one first. For rows that are not named, the whole table is locked.
async fn lock(s: &mut Session, route: &KeyLockRoute, rows: &RowsByPlace) -> Result<(), Stop> {
    in_steps(s, async |mut sources| {
        // The session's own limits for waits hold.
        sources.compute(true);
        for ((shard, n), rows) in rows {
            let locking = |keys: Option<&[String]>| route.locking(&route.tables[*n], keys);
            let selects = match rows {
                Rows::Unnamed => vec![locking(None)],
                Rows::Named(keys) => {
                    let keys = Vec::from_iter(keys.iter().cloned());
                    let parts = keys.chunks(NAMED_ROWS_MAX as usize);
                    parts.map(|keys| locking(Some(keys))).collect()
                }
            };
            for select in selects {
                let query = Selected::plain(&select, &[]);
                ask(&mut sources, *shard, (&query, None), |_| {}).await?;
            }
        }
        Ok(())
    })
    .await
}

/// Work on the session's branches that ends with KILL and with the client.
async fn in_steps<T>(
    s: &mut Session,
    work: impl AsyncFnOnce(Sources<'_>) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let (worker, client, steps) = (&*s.worker, &s.client, s.branches.steps.clone());
    let sources = Sources::new(worker, client, &mut s.branches, (1, false));
    let done = steps
        .wait((worker, &s.io, client), None, work(sources))
        .await;
    s.branches.after_steps(client, done).await
}
