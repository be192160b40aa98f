//! Finds the rows that have given values of a unique key, including rows that other transactions are writing
//! or that an undo may restore.

use super::context::KeyContext;
use super::entries::pick;
use super::requests::{in_transaction, outside_transaction, rows_of};
use crate::exec::backend::side_connections::may_starve;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::TransactionError;
use futures_util::future::try_join_all;
use router::plan::global_keys::{KeyReadLock, KeyTuple, RowValues, TrackedKey, ordinals};
use schema::generated_columns::select_items;
use std::collections::BTreeMap;
use std::time::Duration;
use supervisor::Backoff;
use txn::undo::provisional_deletes::{PresenceScope, RowPresence};

/// How long a search waits for the decision on a provisional delete, as long as a writer waits for a global
/// row lock.
const IN_DOUBT_WAIT: Duration = Duration::from_secs(1);
/// The polling interval meanwhile.
const IN_DOUBT_POLL: Duration = Duration::from_millis(2);
/// A committed row that this many locking reads miss was deleted by the session's own transaction.
const REREADS_MAX: u32 = 2;

/// The positions of the values to look for on each shard.
pub(super) type SearchScope = BTreeMap<ShardId, Vec<usize>>;

/// The purpose of a search, which decides its locks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchLock {
    /// The new rows are written, and their shards have checked them. Any row found is a duplicate.
    OtherShards,
    /// The new rows are not written yet, and the statement will run on the rows found.
    ForUpdate,
}

/// An existing row.
#[derive(Clone)]
pub(super) struct FoundRow {
    pub shard: ShardId,
    pub values: RowValues,
}

/// A search for values of one key.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    pub cx: KeyContext<'a>,
    pub key: &'a TrackedKey,
    pub values: &'a [&'a KeyTuple],
    pub lock: SearchLock,
}

impl Search<'_> {
    /// Locks and returns the rows, each with the position of its value. Missing values get gap locks.
    pub(super) async fn read(
        self,
        session: &mut Session,
        scope: &SearchScope,
    ) -> Result<Vec<(usize, FoundRow)>, ExecError> {
        let keys = self.cx.keys;
        let (lock, written) = match self.lock {
            SearchLock::OtherShards => (KeyReadLock::Shared, None),
            SearchLock::ForUpdate => (KeyReadLock::Exclusive, Some(&keys.table.name)),
        };
        let statements = self.statements(scope, |values| keys.find_rows(self.key, values, lock));
        let responses = in_transaction(session, keys, written, &statements).await?;
        let mut found = Vec::new();
        for ((shard, positions), response) in scope.iter().zip(&responses) {
            for row in rows_of(&session.worker, *shard, response)? {
                let shard = *shard;
                let values = keys.read_row(row.get(1..).unwrap_or_default())?;
                let equal = ordinals(row.first().and_then(Option::as_deref));
                let row = FoundRow { shard, values };
                found.extend(
                    equal
                        .iter()
                        .filter_map(|n| Some((*positions.get(*n)?, row.clone()))),
                );
            }
        }
        Ok(found)
    }

    /// Like [`Self::read`], for values that probably do not exist: it locks no gaps on shards that have none
    /// of them, and waits for provisional deletes.
    pub(super) async fn run(
        self,
        session: &mut Session,
        mut scope: SearchScope,
    ) -> Result<Vec<(usize, FoundRow)>, ExecError> {
        let mut retries = Backoff::fixed(IN_DOUBT_POLL).within(IN_DOUBT_WAIT);
        let mut rereads = 0;
        let mut suspects = self.probe(session, &scope).await?;
        let mut found = Vec::new();
        loop {
            found.extend(self.read(session, &suspects).await?);
            for positions in scope.values_mut() {
                positions.retain(|position| found.iter().all(|(other, _)| other != position));
            }
            scope.retain(|_, positions| !positions.is_empty());
            let is_decided = self.lock == SearchLock::OtherShards && !found.is_empty();
            if is_decided || !session.worker.flavor.get().mariadb {
                return Ok(found);
            }
            let presence = self.presence(session, &scope).await?;
            let having = |wanted| {
                scope
                    .iter()
                    .zip(&presence)
                    .filter(move |(_, p)| **p == wanted)
            };
            suspects = having(RowPresence::Present)
                .map(|((shard, at), _)| (*shard, at.clone()))
                .collect();
            if having(RowPresence::InDoubt).next().is_none() {
                rereads += 1;
                if suspects.is_empty() || rereads > REREADS_MAX {
                    return Ok(found);
                }
            } else if !retries.wait().await {
                session.branches.rollback_all().await;
                return Err(TransactionError::RolledBackForUndo.into());
            }
        }
    }

    /// Narrows the scope to the shards on which a value exists or is being written, or that did not respond.
    async fn probe(self, session: &Session, scope: &SearchScope) -> Result<SearchScope, ExecError> {
        let shards = Vec::from_iter(scope.keys().copied());
        // Other connections would wait for the session's table locks.
        if shards.is_empty()
            || session.branches.locked().next().is_some()
            || may_starve(&session.worker, &session.branches, &shards)
        {
            return Ok(scope.clone());
        }
        let is_mariadb = session.worker.flavor.get().mariadb;
        let statements = self.statements(scope, |values| {
            self.cx.keys.probe_rows(self.key, values, is_mariadb)
        });
        let wait = session.worker.shared.pool.probe_wait_ms.millis();
        let responses =
            match tokio::time::timeout(wait, outside_transaction(session, &statements)).await {
                Ok(Ok(responses)) => responses,
                Ok(Err(error @ ExecError::Gone)) => return Err(error),
                _ => return Ok(scope.clone()),
            };
        let mut is_empty = responses
            .iter()
            .map(|r| r.err.is_none() && r.raw_rows().is_ok_and(|(_, rows)| rows.is_empty()));
        let mut suspects = scope.clone();
        suspects.retain(|_, _| is_empty.next() != Some(true));
        Ok(suspects)
    }

    async fn presence(
        self,
        session: &Session,
        scope: &SearchScope,
    ) -> Result<Vec<RowPresence>, ExecError> {
        let conditions =
            self.statements(scope, |values| self.cx.keys.row_condition(self.key, values));
        let keys = self.cx.keys;
        let table = &keys.table.name;
        let generated = select_items(&keys.table.definition, &keys.column_names(self.key));
        let searched = if session.branches.locked().next().is_none() {
            PresenceScope::UndoLogAndTable
        } else {
            PresenceScope::UndoLog
        };
        let each = conditions.iter();
        let each = each.map(|(shard, condition)| {
            session
                .worker
                .row_presence(*shard, table, &generated, condition, searched)
        });
        Ok(session.cancellable(try_join_all(each)).await??)
    }

    fn statements(
        self,
        scope: &SearchScope,
        sql: impl Fn(&[&KeyTuple]) -> String,
    ) -> Vec<(ShardId, String)> {
        Vec::from_iter(
            scope
                .iter()
                .map(|(shard, positions)| (*shard, sql(&pick(self.values, positions)))),
        )
    }
}
