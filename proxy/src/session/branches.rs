//! A session's shard connections, at most one per shard, and the transaction that spans them.

mod coordinator;
mod failover;
mod read_checks;
mod replicas;
mod statement_failure;
mod suspension;
mod warm_up;

use super::branch::{Branch, Pins};
use super::client_state::ClientState;
use super::exec_error::{ExecError, without_account};
use super::multi_step::Steps;
use super::settings::{READ_ONLY, UserVariables, is_on};
use super::transaction::{Transaction, TransactionSize};
use super::write_steps::StepCounter;
use crate::epoch_tracker::EpochGuard;
use crate::worker::Worker;
use crate::worker::lock_waits::Watch;
use catalog::user::VIRTUAL_DATABASE;
use catalog::{Catalog, JobId, ShardId};
use errors::number::ER_LOCK_DEADLOCK;
use errors::{AvailabilityError, NameError, SessionError, SettingError, TransactionError};
use futures_util::future::join_all;
use shard::{
    BranchName, Isolation, NextTransaction, Priority, ServerConn, Settings, ShardError, ShardPool,
    TransactionEnd,
};
use smallvec::SmallVec;
use stats::activity::SessionWait;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Instant;
use tokio::task::JoinSet;
use txn::TransactionMode;
use txn::commit::BranchWork;
use txn::read_validation::{ReadCheckError, ReadTracker};
use wire::caps::SERVER_STATUS_IN_TRANS;

/// The shard connections of a session, and its transaction.
#[derive(Default)]
pub(crate) struct Branches {
    list: SmallVec<[Branch; 2]>,
    /// A connection with the session's locks was lost. Others may hold them now, so the session must close.
    pub lost_locks: bool,
    /// Registers the connections for deadlock detection. A rollback must settle it before releasing them.
    pub watch: Option<Watch>,
    /// The multi-step statement that may send a KILL to the connections.
    killable_by: Weak<Steps>,

    pub transaction: Transaction,
    /// SET TRANSACTION characteristics for the next transaction.
    pub next: Option<NextTransaction>,
    pub transaction_size: TransactionSize,
    /// Where the session has locked and read rows.
    pub reads: ReadTracker,
    /// The validations that run beside the client's statements: one, and a second at COMMIT.
    validations: JoinSet<Result<(), ReadCheckError>>,
    /// The client's transaction, while one of its reads runs in another.
    suspended: Option<Box<Branches>>,
    pub write_steps: StepCounter,
    /// The catalog epoch at which the open transaction began on a server, or the next one will.
    pub transaction_epoch: u64,
    /// The transaction has only run statements without tables, such as a driver's `SELECT @@version`.
    pub has_used_no_table: bool,
    /// The transaction may have changed data. Stays set until the end of the statement that ends it.
    pub has_written: bool,
    /// The resharding jobs whose tables the transaction has used, which blocks their cutover.
    pub claims: Vec<(JobId, EpochGuard)>,
}

impl Branches {
    /// Returns true after BEGIN, or while a branch is open under autocommit=0.
    pub(crate) fn in_transaction(&self) -> bool {
        self.transaction != Transaction::Idle || self.list.iter().any(|b| b.open)
    }

    /// Returns true if the open or the next transaction is READ ONLY, by its own or the session's setting.
    pub(crate) fn is_read_only(&self, client: &ClientState) -> bool {
        let of_begin = self.transaction.open().and_then(|o| o.begin.read_only);
        let of_next = self.next.as_ref().and_then(|next| next.read_only);
        of_begin.or(of_next).unwrap_or_else(|| {
            let settings = &client.settings.all;
            let mut values = READ_ONLY.iter().filter_map(|name| settings.get(name));
            values.next().is_some_and(is_on) && values.all(is_on)
        })
    }

    /// Returns true if a server has begun the transaction, and so may hold a snapshot and metadata locks.
    pub(crate) fn is_begun(&self) -> bool {
        self.list.iter().any(|b| b.open)
    }

    /// Opens the transaction explicitly before a cross-shard read under autocommit=0. Otherwise each server
    /// would open its branch implicitly, and report it too late to join the branches.
    pub(crate) fn begin_cross_shard_read(&mut self, client: &ClientState) {
        let mode = client.transactions.mode.unwrap_or(client.default_mode);
        // Mode `single` still allows a read-only statement to use several shards.
        let is_single = mode == TransactionMode::Single;
        let begins = !client.settings.autocommit && !is_single;
        if begins && self.transaction == Transaction::Idle {
            self.transaction.open_explicitly();
        }
    }

    /// Returns the level of the open or next transaction: the session's choice, or else the server default.
    pub(crate) fn isolation(&self, worker: &Worker, client: &ClientState) -> Isolation {
        let variable = worker.flavor.get().isolation_variable();
        let next = self.next.as_ref().and_then(|n| n.isolation.as_deref());
        let requested = next.or_else(|| client.settings.all.get(variable));
        let requested = requested.and_then(Isolation::of);
        requested.unwrap_or_else(|| worker.default_isolation.get())
    }

    /// Records the epoch of a statement that may begin a transaction.
    pub(crate) fn note_epoch(&mut self, epoch: u64) {
        if !self.is_begun() {
            self.transaction_epoch = epoch;
        }
    }

    /// Returns true if the session has no connection, no transaction and no pending SET TRANSACTION.
    pub(crate) fn are_unused(&self) -> bool {
        self.list.is_empty() && self.transaction == Transaction::Idle && self.next.is_none()
    }

    /// Returns the branch on a shard.
    pub(crate) fn get(&mut self, shard: ShardId) -> Option<&mut Branch> {
        self.list.iter_mut().find(|b| b.shard == shard)
    }

    /// Removes a branch from the list; return it with [`Branches::put`].
    pub(crate) fn take(&mut self, shard: ShardId) -> Option<Branch> {
        let at = self.list.iter().position(|b| b.shard == shard)?;
        Some(self.list.remove(at))
    }

    /// Returns a branch to the list.
    pub(crate) fn put(&mut self, branch: Branch) {
        self.list.push(branch);
    }

    /// Returns the branch on a shard, or an error if it has been lost.
    pub(crate) fn held(&mut self, shard: ShardId) -> Result<&mut Branch, ExecError> {
        // Only a lost branch can be missing; its work is rolled back when the statement ends.
        let lost = || AvailabilityError::Disconnected.into();
        self.get(shard).ok_or_else(lost)
    }

    /// Like [`Self::held`]. An interruption of `steps` kills what runs on the branch.
    pub(crate) fn held_for(
        &mut self,
        steps: &Rc<Steps>,
        shard: ShardId,
    ) -> Result<&mut Branch, ExecError> {
        self.killable_by = Rc::downgrade(steps);
        let branch = self.held(shard)?;
        steps.note(&mut branch.lease);
        Ok(branch)
    }

    fn forbid_kills(&self) {
        if let Some(steps) = self.killable_by.upgrade() {
            steps.forget_branches();
        }
    }

    /// Iterates over all branches.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Branch> + Clone {
        self.list.iter()
    }

    /// Returns the databases that the connections are in, other than the session's. A connection can switch
    /// databases but cannot return to having none.
    pub(crate) fn other_databases(&mut self, client: &ClientState) -> Vec<Rc<str>> {
        let conns = self.list.iter_mut().filter_map(|b| b.conn().ok());
        let left = conns.filter_map(|c| c.database.clone());
        left.filter(|d| Some(&**d) != client.database.name())
            .collect()
    }

    /// Returns true if a held connection has the account of other privileges than `current`.
    pub(crate) fn has_other_account(&mut self, current: shard::account::AccountId) -> bool {
        let mut conns = self.list.iter_mut().filter_map(|b| b.conn().ok());
        conns.any(|conn| conn.class.account.rows() != current)
    }

    /// Returns the shards on which LOCK TABLES is in effect.
    pub(crate) fn locked(&self) -> impl Iterator<Item = ShardId> {
        let locked = self.list.iter().filter(|b| b.pins.locked_tables);
        locked.map(|b| b.shard)
    }

    /// Returns true if the session held named locks or table locks on a removed shard or a former primary:
    /// others may hold them by now. Also if it had temporary tables on a removed shard, whose names now mean
    /// other tables.
    pub(crate) fn has_lost_locks(&self, catalog: &Catalog) -> bool {
        self.list.iter().any(|b| {
            (b.pins.named_locks || b.pins.locked_tables) && b.is_on_former_primary(catalog)
                || b.pins.temporary_tables && !catalog.shards.contains_key(&b.shard)
        })
    }

    /// Returns true if a server has closed a connection that held named locks or table locks. Statements on
    /// other shards would not notice that.
    pub(crate) fn has_closed_lock_holder(&mut self) -> bool {
        self.list.iter_mut().any(|branch| {
            (branch.pins.named_locks || branch.pins.locked_tables)
                && branch.conn().is_ok_and(|conn| conn.is_closed())
        })
    }

    /// Closes connections that are pinned only by HANDLER, because DDL on another connection would wait for
    /// their open tables. A server likewise closes the handlers of a table that is altered.
    pub(crate) fn close_handlers(&mut self) {
        let only_handler = Pins {
            handler: true,
            ..Pins::default()
        };
        self.list.retain(|b| b.open || b.pins != only_handler);
    }

    /// Closes the connections that still have the temporary tables of a broadcast or a repartition.
    pub(crate) fn discard_intermediate_tables(&mut self) {
        for branch in self.list.iter_mut().filter(|b| b.pins.intermediate_tables) {
            branch.pins.intermediate_tables = false;
            self.lost_locks |= branch.abandon();
        }
    }

    /// Iterates mutably over all branches.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Branch> {
        self.list.iter_mut()
    }

    /// Returns true if a branch is open on a shard other than `shard`.
    pub(crate) fn others_open(&self, shard: ShardId) -> bool {
        self.list.iter().any(|b| b.shard != shard && b.open)
    }

    /// Returns the reasons why connections are pinned, for display.
    pub(crate) fn pin_reasons(&self) -> impl Iterator<Item = &'static str> {
        self.list.iter().flat_map(|b| b.pins.reasons())
    }

    /// Removes and returns the open branches. Pinned connections without a transaction stay.
    pub(crate) fn take_open(&mut self) -> Vec<Branch> {
        self.transaction_size = TransactionSize::default();
        self.forbid_kills();
        let mut open = Vec::new();
        for branch in std::mem::take(&mut self.list) {
            // A branch that the server rolled back on its own must still be ended.
            if branch.open || branch.can_prepare() {
                open.push(branch)
            } else {
                self.list.push(branch)
            }
        }
        open
    }

    /// Puts back a branch whose transaction has ended, if its connection is pinned.
    pub(crate) fn keep_if_pinned(&mut self, mut branch: Branch) {
        branch.open = false;
        branch.primary_use = None;
        branch.note_unknown_state();
        // An in-doubt branch belongs to recovery: the session's next COMMIT must not end it.
        let is_in_doubt = branch.conn().is_ok_and(|c| c.has_prepared_branch());
        match (
            branch.pins.is_empty(),
            branch.lease.is_dirty() || is_in_doubt || branch.is_pinned_to_replica(),
        ) {
            (false, false) => self.list.push(branch),
            (_, true) => self.lost_locks |= branch.abandon(),
            (true, false) => {}
        }
    }

    /// Returns the branch on `shard` for a request that may change rows. Session state and the start of the
    /// transaction branch are queued and sent with the next request.
    pub(crate) async fn acquire(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        user_variables: UserVariables,
    ) -> Result<&mut Branch, ExecError> {
        let write_set = &client.statement.write_set;
        if write_set.borrow().changes_nothing
            && self.mode(worker, client) == TransactionMode::Compensating
        {
            // The statement must not choose the coordinator. A view may lock the rows that it reads.
            let branch = self
                .acquire_to_read(worker, client, shard, user_variables)
                .await?;
            branch.has_locked = true;
            return Ok(branch);
        }
        if let Some(open) = self.transaction.open_mut() {
            open.locked_rows.forget(write_set.borrow().bits);
        }
        let admitted = if worker.may_fail_over() {
            Box::pin(self.admit(worker, client, shard)).await?
        } else {
            None
        };
        let participant = self.name_writer(worker, client, shard)?;
        let logged_tables = if matches!(participant, Some(BranchName::UndoLogged(_))) {
            // Boxed so that the futures of other writes do not include the state of a shard login.
            Box::pin(self.add_stored_writes(worker, client, shard)).await?;
            Box::pin(self.set_up_undo_log(worker, &client.statement, shard)).await?
        } else {
            Rc::default()
        };
        drop(admitted);
        let runs_code = write_set.borrow().has_unknown_tables;
        let writes = runs_code || !write_set.borrow().tables.is_empty();
        self.has_written |= writes;
        let step = worker.is_streaming().then(|| self.write_step_on(shard));
        let branch = self.acquire_to_read(worker, client, shard, user_variables);
        let branch = branch.await?;
        branch.wrote = true;
        if let Some(step) = step {
            let conn = branch.conn()?;
            conn.plan_write_step(step);
            conn.plan_commit_time();
            // A procedure may roll back to a savepoint that an earlier one has set.
            conn.has_logged_change &= !runs_code;
        }
        branch.written = branch.written.union(write_set.borrow().bits);
        branch.has_only_variables &= !runs_code;
        if writes && worker.flavor.get().mariadb {
            // The triggers of mode `compensating` need this, whatever this session's mode is
            // (docs/decisions/global-row-locks.md).
            let settings = if branch.pins.is_empty() {
                client.settings.wanted(user_variables)
            } else {
                &client.settings.all
            };
            branch.conn()?.plan_no_bulk(settings);
        }
        if let Some(name) = participant {
            branch.conn()?.plan_participant(name);
        }
        if !logged_tables.is_empty() {
            branch
                .conn()?
                .plan_relative_updates(write_set.borrow().is_relative);
        }
        for table in logged_tables.iter() {
            if !branch.undo_tables.contains(table) {
                branch.undo_tables.push(table.clone());
            }
        }
        self.choose_first_writer(worker)?;
        self.held(shard)
    }

    fn write_step_on(&mut self, shard: ShardId) -> u32 {
        let is_first_write = !self.list.iter().any(|b| b.open && b.wrote);
        self.write_steps.step_on(shard, is_first_write)
    }

    /// Fails if user variables would be read anywhere but on the only connection that has them.
    pub(crate) fn check_variables(&self, shard: Option<ShardId>) -> Result<(), ExecError> {
        let mut pinned = self.list.iter().filter(|b| b.pins.local_variables);
        if pinned.any(|b| Some(b.shard) != shard) {
            Err(SettingError::VariablesPinned.into())
        } else {
            Ok(())
        }
    }

    /// Like `acquire`, for a read-only request. A branch that has only read need not be prepared.
    pub(crate) async fn acquire_to_read(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        user_variables: UserVariables,
    ) -> Result<&mut Branch, ExecError> {
        self.check_aborted().await?;
        if user_variables == UserVariables::Needed {
            self.check_variables(Some(shard))?;
        }
        client.info.position.add_shard(shard);
        if let Some(reads) = client.statement.reads {
            self.await_commits(worker, client, &[shard], reads).await?;
        }
        let xid = self.enlist(worker, client, shard)?;
        let wanted = client.settings.wanted(user_variables);
        if client.database.is_virtual()
            && let Some(branch) = self.get(shard)
            && branch.conn().is_ok_and(|c| c.database.is_some())
        {
            // A statement prepared in another database selected it there, and it cannot be deselected.
            let database = VIRTUAL_DATABASE;
            return Err(NameError::VirtualDatabasePinned { database }.into());
        }
        if client.statement.replica_demand.is_some() {
            Box::pin(self.connect_to_replica(worker, client, shard, wanted)).await;
        }
        if worker.may_fail_over() {
            Box::pin(self.connect_with_failover(worker, client, shard, wanted)).await?;
        } else if self.get(shard).is_none() {
            let pool = worker.pool(shard)?;
            let started = Instant::now();
            let leased = self.lease(worker, client, shard, &pool, wanted).await;
            client.statement.waited_since(started);
            match leased {
                Ok(branch) => self.list.push(branch),
                Err(e) => return Err(self.lease_failed(e).await),
            }
        }
        let is_transactional = self.transaction != Transaction::Idle || !client.settings.autocommit;
        // Only now: a statement that got no connection has read nothing.
        self.note_visit(client, shard, is_transactional);
        // A branch keeps the level with which it began.
        let begins = is_transactional && self.get(shard).is_some_and(|b| !b.open);
        let locks = client.statement.write_set.borrow().locks_reads
            || begins && self.isolation(worker, client) == Isolation::Serializable;
        let open = self.transaction.open();
        let planned = match self.list.iter_mut().find(|b| b.shard == shard) {
            None => Ok(()),
            Some(branch) => branch.plan(client, wanted, open, xid, self.next.as_ref()),
        };
        match planned {
            Ok(()) => {
                let branch = self.held(shard)?;
                branch.has_locked |= locks;
                Ok(branch)
            }
            Err(e) => Err(self.abort(e).await),
        }
    }

    /// Runs the prefixes of the open branches on `shards` in parallel. A prepared statement cannot share a
    /// packet with them, and would wait for them on one shard after another.
    pub(crate) async fn confirm_prefixes(&mut self, shards: &[ShardId]) -> Result<(), ExecError> {
        let confirming = self
            .list
            .iter_mut()
            .filter(|branch| branch.open && shards.contains(&branch.shard))
            .filter_map(|branch| branch.idle_conn().ok())
            .filter(|conn| conn.has_required_prefixes())
            .map(|conn| conn.confirm());
        let results = join_all(confirming).await;
        match results.into_iter().find_map(Result::err) {
            Some(error) => Err(self.abort(error).await),
            None => Ok(()),
        }
    }

    /// Runs a command in parallel on those of `shards` that have a branch. Waits for all of them even if one
    /// fails, so that no response stays pending.
    pub(crate) async fn run_on_each<T>(
        &mut self,
        shards: &[ShardId],
        command: impl AsyncFn(&mut ServerConn) -> Result<T, ShardError>,
    ) -> BTreeMap<ShardId, Result<T, ShardError>> {
        let command = &command;
        let chosen = self.list.iter_mut().filter(|b| shards.contains(&b.shard));
        let running = chosen.map(|branch| async move {
            let result = match branch.idle_conn() {
                Ok(conn) => command(conn).await,
                Err(error) => Err(error),
            };
            (branch.shard, result)
        });
        join_all(running).await.into_iter().collect()
    }

    async fn lease_failed(&mut self, error: ShardError) -> ExecError {
        // No driver treats error 1040 as a rollback, so the transaction stays open.
        if error.is_exhaustion() {
            error.into()
        } else {
            self.abort(error).await
        }
    }

    async fn lease(
        &self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        pool: &Rc<ShardPool>,
        wanted: &Rc<Settings>,
    ) -> Result<Branch, ShardError> {
        client.info.position.set_wait(SessionWait::Pool);
        let shares = &worker.user_shares;
        let permit = if shares.are_limited() {
            let started = Instant::now();
            let permit = Box::pin(shares.take(client.login_name(), shard, pool)).await;
            client.statement.calls.add_pool_wait(started.elapsed());
            Some(permit?)
        } else {
            None
        };
        let database = client.database.on_servers();
        let holds_locks = self
            .list
            .iter()
            .any(|b| b.open && b.work() != BranchWork::Read);
        let priority = if holds_locks {
            Priority::LockHolder
        } else {
            Priority::Normal
        };
        let lease = pool
            .lease_with_priority(client.class, wanted, database, priority)
            .await;
        client.info.position.set_wait(SessionWait::Proxy);
        let mut lease = lease?;
        if !worker.identify_servers().await {
            let shard = pool.login.shard.to_string();
            let why = "no shard has passed a health check yet".to_string();
            return Err(AvailabilityError::Unreachable { shard, why }.into());
        }
        lease.note_calls(&client.statement.calls, shard.0);
        let mut branch = Branch::new(shard, lease);
        branch.user_permit = permit;
        if client.counters.tracks_connections {
            Box::pin(branch.start_counting()).await?;
        }
        Ok(branch)
    }

    /// Records each server's transaction state, and releases connections with no transaction and no pin.
    pub(crate) fn release_idle(&mut self) {
        for branch in &mut self.list {
            branch.open |= branch.lease.in_transaction();
            branch
                .primary_use
                .take_if(|_| !branch.open && !branch.pins.locked_tables);
            // An aborted statement left no state that the session relies on, and its prefix is not a change.
            if !branch.lease.is_dirty() {
                branch.note_unknown_state();
            }
            if !branch.open && branch.is_pinned_to_replica() {
                branch.lease.discard();
            }
        }
        if self.list.iter().any(|b| b.lease.is_dirty()) {
            self.drop_lost();
        }
        self.list.retain(|b| b.open || !b.pins.is_empty());
    }

    /// Handles a connection lost while its session state was being read. The error says what was lost.
    pub(crate) async fn lost(&mut self, shard: ShardId, cause: ShardError) -> ExecError {
        let idle = |b: &Branch| b.shard == shard && !b.open && !b.can_prepare();
        if let Some(at) = self.list.iter().position(idle) {
            self.lost_locks |= self.list.remove(at).abandon();
        }
        if self.lost_locks {
            SessionError::SessionStateLost.into()
        } else {
            self.abort(cause).await
        }
    }

    /// Closes connections that still have an outstanding response.
    #[cold]
    fn drop_lost(&mut self) {
        for mut branch in std::mem::take(&mut self.list) {
            if !branch.lease.is_dirty() {
                self.list.push(branch);
                continue;
            }
            if branch.open {
                self.transaction = Transaction::Aborted;
            }
            self.lost_locks |= branch.abandon();
        }
    }

    /// Records the transaction state from the status flags of a shard's response.
    pub(crate) fn note_status(&mut self, shard: ShardId, status: u16) {
        let Some(branch) = self.get(shard) else {
            return;
        };
        let was_open = branch.open;
        let under_locks = branch.pins.locked_tables;
        branch.open = status & SERVER_STATUS_IN_TRANS != 0;
        if was_open && !branch.open {
            // The statement itself ended the branch (a routine or an implicit commit), so the other branches
            // must not continue alone. Under LOCK TABLES a branch counts as open before it really is.
            self.transaction = if self.others_open(shard) && !under_locks {
                Transaction::Aborted
            } else {
                Transaction::Idle
            };
        }
        if !self.in_transaction() {
            // SET TRANSACTION applied to this statement.
            self.next = None;
        }
    }

    /// If the transaction has lost a branch, rolls it back on all shards and returns an error.
    pub(crate) async fn check_aborted(&mut self) -> Result<(), ExecError> {
        if self.transaction != Transaction::Aborted {
            return Ok(());
        }
        self.rollback_all().await;
        Err(TransactionError::LostBranch.into())
    }

    /// Rolls back the whole transaction after a branch failed, and returns the error for the client.
    pub(crate) async fn abort(&mut self, cause: ShardError) -> ExecError {
        if !self.in_transaction() {
            return cause.into();
        }
        let is_hidden = self.transaction.is_hidden();
        self.rollback_all().await;
        let cause = match cause {
            // The client has no transaction.
            cause if is_hidden => return cause.into(),
            // A procedure may have committed the transaction.
            ShardError::Unusable(e @ AvailabilityError::CommitUnconfirmed { .. }) => {
                return e.into();
            }
            // A deadlock error already implies a full rollback.
            ShardError::Server { err, .. } if err.code == ER_LOCK_DEADLOCK => {
                return ExecError::Server(err);
            }
            ShardError::Server { err, .. } => err.message,
            ShardError::Unusable(e) => without_account(e).to_string(),
        };
        TransactionError::RolledBack { cause }.into()
    }

    /// Passes a shard's ERR packet through; aborts the transaction if the connection broke.
    pub(crate) async fn abort_unless_server(&mut self, e: ShardError) -> ExecError {
        match e {
            ShardError::Server { err, .. } => ExecError::Server(err),
            e => self.abort(e).await,
        }
    }

    /// Rolls back every branch and ends the transaction. Closing an unreachable connection rolls it back.
    pub(crate) async fn rollback_all(&mut self) {
        // Boxed to keep the future of every statement small; few get here.
        Box::pin(self.roll_back()).await;
    }

    /// Ends the branches that only hold a snapshot, without waiting. The end of the transaction must follow.
    /// Not for use after a failed statement, whose KILL may still be on its way.
    pub(crate) async fn release_readers(&mut self, end: TransactionEnd) {
        self.forbid_kills();
        while let Some(at) = self.list.iter_mut().position(Branch::can_release) {
            let branch = self.list.remove(at);
            let releasing = Box::pin(branch.release(end));
            if self.transaction.is_hidden() {
                // The task runs when the session next waits, so the client gets its rows first.
                tokio::task::spawn_local(releasing);
            } else {
                releasing.await;
            }
        }
    }

    async fn roll_back(&mut self) {
        if let Some(watch) = &self.watch {
            watch.was_victim().await;
        }
        if self.in_transaction() {
            self.next = None;
        }
        self.transaction = Transaction::Idle;
        // Send all rollbacks before waiting for any, so that no shard delays another.
        let mut sent = Vec::new();
        for mut branch in self.take_open() {
            let is_sent = match branch.idle_conn() {
                Ok(conn) => conn.send_rollback().await.is_ok(),
                Err(_) => false,
            };
            if is_sent {
                sent.push(branch)
            } else {
                self.lost_locks |= branch.abandon()
            }
        }
        for mut branch in sent {
            let done = match branch.conn() {
                Ok(conn) => conn.rolled_back().await,
                Err(e) => Err(e),
            };
            match done {
                Ok(_) => self.keep_if_pinned(branch),
                Err(_) => self.lost_locks |= branch.abandon(),
            }
        }
    }
}
