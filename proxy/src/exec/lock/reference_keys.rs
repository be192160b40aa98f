//! FOR UPDATE on a join of reference tables with other tables. The query runs on the other tables' shards;
//! before its response ends, the reference rows that it used are locked on all shards.
//!
//! A transaction first locks the rows predicted by a non-locking read: the other tables' rows, as a server
//! would, and then the reference rows on the first shard, where sessions queue. This only avoids deadlocks.

use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, Tree};
use crate::exec::read::gather::shard_query::ShardQuery;
use crate::exec::read::gather::source::{Sources, run_steps};
use crate::exec::read::scatter;
use crate::exec::session_state::isolation::isolation_variable;
use crate::exec::transaction::cross_shard_write;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use router::bind::reference_locks::KeyLockRoute;
use router::plan::locking::key_literals::{KEYS_PER_CONDITION_MAX, KeyLiterals};
use std::collections::{BTreeMap, BTreeSet};
use wire::resultset::RowFormat;

/// The rows to lock in one table.
#[derive(Clone)]
enum RowKeys {
    /// Primary key literals, at most `gather_keys_max`.
    Listed(BTreeSet<String>),
    /// There are too many rows, or a key cannot be written as a literal.
    WholeTable,
}

/// Row keys by shard and by the table's index in the route.
type KeysByTable = BTreeMap<(ShardId, usize), RowKeys>;

impl Execute for KeyLockRoute {
    async fn execute(&self, session: &mut Session, run: Run<'_>, _: Tree<'_>) -> Attempt {
        let first = run.catalog.named_lock_shard();
        let first = first.ok_or_else(router::plan::no_shards)?;
        let keeps_locks = session.branches.in_transaction() || !session.client.settings.autocommit;
        let mut locked = KeysByTable::new();
        // A separate connection would block on the session's own table locks.
        if keeps_locks && self.shards[..] != [first] && session.branches.locked().next().is_none() {
            let mut expected = expected_rows(session, self, run).await?;
            expected.retain(|_, rows| matches!(rows, RowKeys::Listed(_)));
            let (references, own) = expected
                .into_iter()
                .partition(|((_, n), _)| self.tables[*n].is_reference);
            lock(session, self, &own).await?;
            locked = replicate_keys(&references, [first].into_iter());
            lock(session, self, &locked).await?;
        }
        let before_end = async |session: &mut Session| {
            // Release idle connections before waiting for others.
            session.branches.release_idle();
            let used = used_rows(session, self, run).await?;
            let mut missing = replicate_keys(&used, run.catalog.shards.keys().copied());
            for (slot, held) in used.iter().chain(&locked) {
                if let (Some(RowKeys::Listed(keys)), RowKeys::Listed(held)) =
                    (missing.get_mut(slot), held)
                {
                    keys.retain(|key| !held.contains(key));
                }
            }
            if let [only] = self.shards[..] {
                missing.retain(|(shard, _), _| *shard != only);
            }
            lock(session, self, &missing).await
        };
        Ok(scatter::run_with(session, &self.shards, run, before_end).await?)
    }
}

/// Returns the union of the keys from all shards, once for each of `shards`.
fn replicate_keys(rows: &KeysByTable, shards: impl Iterator<Item = ShardId>) -> KeysByTable {
    let mut all = KeysByTable::new();
    for shard in shards {
        for ((_, n), more) in rows {
            let known = all.entry((shard, *n));
            match (known.or_insert(RowKeys::Listed(BTreeSet::new())), more) {
                (RowKeys::Listed(keys), RowKeys::Listed(more)) => keys.extend(more.iter().cloned()),
                (known, _) => *known = RowKeys::WholeTable,
            }
        }
    }
    all
}

/// Predicts the rows with a read outside the session's transaction, whose snapshot it would otherwise
/// establish. Predicts nothing after a failure.
async fn expected_rows(
    session: &mut Session,
    route: &KeyLockRoute,
    run: Run<'_>,
) -> Result<KeysByTable, ExecError> {
    let isolation = isolation_variable(&session.worker);
    let time = time_of(&session.client, run);
    run_steps(session, None, async |sources| {
        let mut sources = sources.for_client_text().outside_transaction(isolation);
        if !sources.try_acquire(&route.shards).await {
            return Ok(KeysByTable::new());
        }
        let found = read_keys(&mut sources, route, &route.expected_keys_query(), time, run).await;
        sources.abandon().await;
        // The statement itself will report any server error.
        Ok(found.unwrap_or_default())
    })
    .await
}

/// Returns the reference rows that satisfy the conditions. The result's rows are locked, and so included.
async fn used_rows(
    session: &mut Session,
    route: &KeyLockRoute,
    run: Run<'_>,
) -> Result<KeysByTable, ExecError> {
    let time = time_of(&session.client, run);
    run_steps(session, None, async |sources| {
        let mut sources = sources.for_client_text();
        let mut found = read_keys(&mut sources, route, &route.used_keys_query(), time, run).await?;
        found.retain(|(_, n), _| route.tables[*n].is_reference);
        Ok(found)
    })
    .await
}

fn time_of(client: &ClientState, run: Run<'_>) -> Option<String> {
    cross_shard_write::common_time(client).filter(|_| run.plan.flags.clock)
}

/// Runs one of the route's key queries on its shards and collects the keys.
async fn read_keys(
    sources: &mut Sources<'_>,
    route: &KeyLockRoute,
    select: &[u8],
    time: Option<String>,
    run: Run<'_>,
) -> Result<KeysByTable, ExecError> {
    let query = ShardQuery {
        time: time.as_deref(),
        ..ShardQuery::new(&route.shards, select).with_params(route.params(), run.bound)
    };
    let max = sources.worker.shared.pool.gather_keys_max;
    let mut found = KeysByTable::new();
    let reading = query.read(sources, async |shard, stream| {
        for n in 0..route.tables.len() {
            let rows = found.entry((shard, n));
            let rows = rows.or_insert(RowKeys::Listed(BTreeSet::new()));
            let RowKeys::Listed(keys) = rows else {
                continue;
            };
            let key = match stream.cell(RowFormat::Binary, n) {
                // The outer join matched no row of this table.
                Ok(Some([])) => continue,
                cell => cell.ok().flatten().and_then(KeyLiterals::checked),
            };
            match key.filter(|key| keys.len() < max || keys.contains(key)) {
                Some(key) => drop(keys.insert(key)),
                None => *rows = RowKeys::WholeTable,
            }
        }
        Ok(())
    });
    reading.await?;
    Ok(found)
}

/// Locks the rows one shard at a time, starting with the first shard. Locks the whole table where the keys
/// are not listed.
async fn lock(
    session: &mut Session,
    route: &KeyLockRoute,
    rows: &KeysByTable,
) -> Result<(), ExecError> {
    run_steps(session, None, async |mut sources| {
        // Apply the session's own lock wait timeouts.
        sources.use_session_settings(true);
        for ((shard, n), rows) in rows {
            let locking = |keys: Option<&[String]>| route.lock_query(&route.tables[*n], keys);
            let selects = match rows {
                RowKeys::WholeTable => vec![locking(None)],
                RowKeys::Listed(keys) => {
                    let keys = Vec::from_iter(keys.iter().cloned());
                    let parts = keys.chunks(KEYS_PER_CONDITION_MAX as usize);
                    parts.map(|keys| locking(Some(keys))).collect()
                }
            };
            for select in selects {
                let query = ShardQuery::new(std::slice::from_ref(shard), &select);
                query.read(&mut sources, async |_, _| Ok(())).await?;
            }
        }
        Ok(())
    })
    .await
}
