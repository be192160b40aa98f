//! A shard connection held by a session, and the reasons it is pinned.

use crate::epoch_tracker::EpochGuard;
use crate::session::cancellation::kill_abandoned;
use crate::session::client_state::ClientState;
use crate::session::settings::is_on;
use crate::session::transaction::OpenTransaction;
use catalog::{Catalog, ShardId, TableName};
use peers::call::TableBits;
use shard::commands::status::{Scope, StatusVariables};
use shard::{Lease, NextTransaction, ServerConn, Settings, ShardError, TransactionEnd};
use std::rc::Rc;
use tokio::sync::OwnedSemaphorePermit;
use txn::commit::BranchWork;

fn is_autocommit(settings: &Settings) -> bool {
    settings.get("autocommit").is_none_or(is_on)
}

/// The reasons why a connection stays pinned to its session outside of transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pins {
    pub temporary_tables: bool,
    /// The connection may hold a lock of GET_LOCK.
    pub named_locks: bool,
    /// The session has used named locks, and the server has confirmed that it held none afterwards.
    pub released_locks: bool,
    /// LOCK TABLES.
    pub locked_tables: bool,
    /// FLUSH TABLES WITH READ LOCK has reserved the connection for a snapshot.
    pub read_lock: bool,
    /// User variables assigned inside a statement.
    pub user_variables: bool,
    /// User variables that exist only on this connection: the server cannot list them, or they are too large
    /// to replay on another.
    pub local_variables: bool,
    /// PREPARE as an SQL statement.
    pub sql_prepare: bool,
    pub handler: bool,
    /// An open cursor.
    pub cursor: bool,
    /// A stored program changed the session state, or may have.
    pub stored_code: bool,
    /// A stored program changed the session state, but created no temporary table.
    pub stored_variables: bool,
    /// The session has requested per-connection status counters.
    pub counters: bool,
    /// The temporary tables of a broadcast or a repartition hide real tables, until the statement ends.
    pub intermediate_tables: bool,
}

impl Pins {
    /// Returns the reasons for display.
    pub(crate) fn reasons(&self) -> impl Iterator<Item = &'static str> + use<> {
        [
            (self.temporary_tables, "temporary table"),
            (self.named_locks || self.released_locks, "GET_LOCK"),
            (self.locked_tables, "LOCK TABLES"),
            (self.read_lock, "read lock"),
            (self.user_variables || self.local_variables, "user variable"),
            (self.sql_prepare, "PREPARE"),
            (self.handler, "HANDLER"),
            (self.cursor, "cursor"),
            (self.stored_code || self.stored_variables, "stored program"),
            (self.counters, "SHOW STATUS"),
            (self.intermediate_tables, "intermediate result"),
        ]
        .into_iter()
        .filter(|(yes, _)| *yes)
        .map(|(_, why)| why)
    }

    /// Returns true if temporary tables may exist, created by the session or by a stored program.
    pub(crate) fn may_have_tables(&self) -> bool {
        self.temporary_tables || self.stored_code
    }

    /// Returns true if nothing pins the connection.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the pin that a statement's kind requires.
    pub(crate) fn add(&mut self, pin: router::plan::Pin) {
        match pin {
            router::plan::Pin::LockedTables => self.locked_tables = true,
            router::plan::Pin::Handler => self.handler = true,
            router::plan::Pin::TemporaryTables => self.temporary_tables = true,
        }
    }
}

/// The names of the locks that GET_LOCK may hold on a connection.
#[derive(Debug, Default)]
pub(crate) struct LockNames {
    /// The names that the statements spelled out.
    pub known: Vec<String>,
    /// True if there may be others.
    pub is_incomplete: bool,
}

/// A shard connection held by a session, either for its transaction's branch on that shard or because it is
/// pinned.
pub(crate) struct Branch {
    pub shard: ShardId,
    /// The leased connection.
    pub lease: Lease,
    /// A transaction is open on the connection.
    pub open: bool,
    /// The transaction has sent a statement that may have changed rows.
    pub wrote: bool,
    /// The transaction has sent a statement that may have locked the rows it read.
    pub has_locked: bool,
    /// The tables that the transaction may have changed, not counting cascades.
    pub written: TableBits,
    /// Tables for which the transaction may have written undo log entries.
    pub undo_tables: Vec<TableName>,
    /// The reasons to hold the connection apart from the transaction.
    pub pins: Pins,
    /// The named locks behind the pin `named_locks`.
    pub lock_names: LockNames,
    /// Since a stored program last ran, the server has confirmed that none created a temporary table.
    pub has_only_variables: bool,
    /// Lower-case names of the SQL prepared statements on this connection.
    pub prepared_names: Vec<String>,
    /// The session has not run a statement here yet, so the diagnostics area belongs to another session.
    is_new: bool,
    /// The connection's status counters when counting began for this session.
    counted_before: Option<Box<StatusVariables>>,
    /// The permit for this connection, if connections per user are limited.
    pub user_permit: Option<OwnedSemaphorePermit>,
    /// For a connection to a replica: the catalog epoch whose preceding changes it is known to have.
    pub replica_epoch: Option<u64>,
    /// Makes a switchover wait for the running statement or the open transaction.
    pub primary_use: Option<EpochGuard>,
}

/// Returns the tables that a transaction may have changed; all of them if none is known.
pub(crate) fn written_tables(branches: &[Branch]) -> TableBits {
    let known = branches
        .iter()
        .fold(TableBits::default(), |all, b| all.union(b.written));
    if known.is_empty() {
        TableBits::ALL
    } else {
        known
    }
}

impl Drop for Branch {
    /// Discards a connection with a transaction, lock or temporary table, which must never serve another
    /// session.
    fn drop(&mut self) {
        if self.open || !self.pins.is_empty() {
            self.lease.discard();
        }
    }
}

impl Branch {
    /// Creates a branch with no transaction and no pins.
    pub(crate) fn new(shard: ShardId, lease: Lease) -> Self {
        Self {
            shard,
            lease,
            open: false,
            wrote: false,
            has_locked: false,
            written: TableBits::default(),
            undo_tables: Vec::new(),
            pins: Pins::default(),
            lock_names: LockNames::default(),
            has_only_variables: false,
            prepared_names: Vec::new(),
            is_new: true,
            counted_before: None,
            user_permit: None,
            replica_epoch: None,
            primary_use: None,
        }
    }

    /// Returns true if the connection's status counters are attributed to the session.
    pub(crate) fn is_counted(&self) -> bool {
        self.counted_before.is_some()
    }

    /// Attributes the connection's status counters to the session from now on, which pins the connection.
    pub(crate) async fn start_counting(&mut self) -> Result<(), ShardError> {
        let now = self.idle_conn()?.counted(Scope::Session, None).await?;
        self.counted_before = Some(Box::new(now));
        self.pins.counters = true;
        Ok(())
    }

    /// Returns the session's part of the current counter values `now`.
    pub(crate) fn counted_since(&self, now: &StatusVariables) -> StatusVariables {
        let before = self.counted_before.as_ref();
        before.map_or_else(|| now.clone(), |before| now.since(before))
    }

    /// Excludes from the session's counters everything that was counted since `reading`.
    pub(crate) async fn exclude_from_counters(
        &mut self,
        reading: &StatusVariables,
    ) -> Result<(), ShardError> {
        let now = self.idle_conn()?.counted(Scope::Session, None).await?;
        if let Some(before) = &mut self.counted_before {
            before.add(&now.since(reading));
        }
        Ok(())
    }

    /// Returns the connection.
    pub(crate) fn conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        self.lease.conn()
    }

    /// Pins the connection if its state has changed in a way that the proxy does not track.
    pub(crate) fn note_unknown_state(&mut self) {
        if self.lease.state_is_unknown() {
            self.pins.stored_variables |= self.has_only_variables;
            self.pins.stored_code |= !self.has_only_variables;
        }
    }

    /// Returns what the transaction has done on this branch.
    pub(crate) fn work(&self) -> BranchWork {
        if self.wrote {
            BranchWork::Wrote
        } else if self.has_locked {
            BranchWork::Locked
        } else {
            BranchWork::Read
        }
    }

    /// Returns true if nothing depends on when the branch ends: it has no changes, row locks or pins.
    pub(crate) fn can_release(&mut self) -> bool {
        self.open
            && self.work() == BranchWork::Read
            && self.pins.is_empty()
            && self.conn().is_ok_and(|conn| conn.can_end_without_waiting())
    }

    /// Ends a branch that [`Self::can_release`], and returns its connection without waiting for the server.
    pub(crate) async fn release(mut self, end: TransactionEnd) {
        if let Ok(conn) = self.conn() {
            conn.end_without_waiting(end).await;
        }
        self.open = false;
    }

    /// Returns true if the shard has had another primary since the connection was opened, or was removed.
    pub(crate) fn is_on_former_primary(&self, catalog: &Catalog) -> bool {
        let term = &self.lease.pool().login.term;
        let shard = catalog.shards.get(&self.shard);
        term.has_ended() || shard.is_none_or(|shard| shard.term != term.number())
    }

    /// Returns true if session state has ended up on a replica, where later writes must not follow it.
    pub(crate) fn is_pinned_to_replica(&self) -> bool {
        self.replica_epoch.is_some() && !self.pins.is_empty()
    }

    /// Returns true if the connection may hold metadata locks although it is no part of a transaction.
    pub(crate) fn may_hold_stray_locks(&self) -> bool {
        !self.open && self.lease.may_hold_stray_locks()
    }

    /// Returns true if this branch can be prepared before it commits.
    pub(crate) fn can_prepare(&self) -> bool {
        self.lease.is_branch()
    }

    /// Call before each statement of the session. If the first one runs a stored program, which may read the
    /// previous statement's diagnostics, clears those left by another session.
    pub(crate) fn clear_foreign_warnings(&mut self, runs_code: bool) -> Result<(), ShardError> {
        if std::mem::take(&mut self.is_new) && runs_code {
            self.conn()?.plan_no_warnings();
        }
        Ok(())
    }

    /// Discards the connection and kills any statement still running on it: the server would notice the
    /// disconnect only when the statement finishes, and hold its locks until then. Returns true if the
    /// session cannot continue without the lost state: locks, user variables, or temporary tables, which may
    /// shadow other tables.
    pub(crate) fn abandon(&mut self) -> bool {
        kill_abandoned(&mut self.lease);
        self.lease.discard();
        let pins = &self.pins;
        pins.locked_tables || pins.named_locks || pins.may_have_tables() || pins.local_variables
    }

    /// Returns the connection, or an error if a response is still outstanding on it.
    pub(crate) fn idle_conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        let conn = self.lease.conn()?;
        if conn.dirty {
            Err(conn.lost())
        } else {
            Ok(conn)
        }
    }

    /// Queues the prefix for the session's next request: settings, database, and the start of the transaction
    /// branch if one is needed. The prefix is sent in the same write as the request.
    pub(crate) fn plan(
        &mut self,
        client: &ClientState,
        wanted: &Rc<Settings>,
        open: Option<&OpenTransaction>,
        xid: Option<Rc<str>>,
        next: Option<&NextTransaction>,
    ) -> Result<(), ShardError> {
        let all = &client.settings.all;
        // User variables that exist only on the pinned connection must not be reset.
        let settings = if self.pins.is_empty() { wanted } else { all };
        let conn = self.lease.conn()?;
        conn.plan_session(settings, client.database.on_servers());
        if !self.open {
            let savepoints = open.map_or(&[][..], |o| &o.savepoints);
            match (open, xid) {
                // START TRANSACTION would release the table locks.
                (Some(_), _) if self.pins.locked_tables => {
                    conn.plan_transaction_under_locks(is_autocommit(all), savepoints);
                }
                (Some(open), Some(xid)) => {
                    conn.plan_branch(&xid, next, open.begin, savepoints);
                }
                _ => conn.plan_transaction(next, open.map(|o| o.begin), savepoints),
            }
            self.wrote = false;
            self.written = TableBits::default();
            self.has_locked = false;
            self.undo_tables.clear();
            // Treat the branch as open even if BEGIN fails: only its end may follow.
            self.open = open.is_some();
        }
        Ok(())
    }
}
