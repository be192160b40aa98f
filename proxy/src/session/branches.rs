//! The server connections of a session, at most one a shard, and the transaction over them.

use super::branch::{Branch, Pins};
use super::client_state::ClientState;
use super::move_watch::MoveWatch;
use super::outcome::Outcome;
use super::steps::Steps;
use super::stop::{Stop, without_account};
use super::transaction::Transaction;
use crate::plans::MayChange;
use crate::worker::Worker;
use crate::worker::in_use::Using;
use crate::worker::lock_waits::{self, Watch};
use catalog::user::VIRTUAL_DATABASE;
use catalog::{Catalog, JobId, ShardId};
use errors::{AvailabilityError, NameError, SessionError, SettingError, TransactionError};
use shard::{BranchName, NextTransaction, Settings, ShardCalls, ShardError, ShardPool};
use smallvec::SmallVec;
use std::rc::Rc;
use std::time::{Duration, Instant};
use txn::{TransactionMode, Xid};
use wire::caps::SERVER_STATUS_IN_TRANS;

/// ER_LOCK_DEADLOCK.
const DEADLOCK: u16 = 1213;

/// The server connections of a session.
#[derive(Default)]
pub(crate) struct Branches {
    list: SmallVec<[Branch; 2]>,
    pub transaction: Transaction,
    /// SET TRANSACTION of the next transaction.
    pub next: Option<NextTransaction>,
    /// Rows that statements of the transaction have changed.
    pub changed: u64,
    /// How long the statement has waited for connections.
    pub waited: Duration,
    /// How long the proxy itself has worked on putting answers of several shards together.
    pub merged: Duration,
    /// What the statement asked of which shard.
    pub calls: Rc<ShardCalls>,
    /// The catalog's epoch when the open transaction began on a server, or that of the next one.
    pub began: u64,
    /// Redistributions whose tables it has named: none of them switches while it is here.
    pub claims: Vec<(JobId, Using)>,
    /// Bytes of the images that are kept of them.
    pub kept_bytes: u64,
    /// Bytes of an image of a row that the running statement changes, if images are kept.
    pub image_bytes: u64,
    /// Watches a statement that reads and writes shards in several steps, until it ends.
    pub watch: Option<Watch>,
    /// How such a statement is ended without losing its branches.
    pub steps: Rc<Steps>,
    /// Set while a statement runs whose rows must not move to other shards.
    pub move_watch: Option<Box<MoveWatch>>,
    /// What the statement may change that runs.
    pub may_change: MayChange,
    /// A connection with locks of the session is gone: others may have them by now, so it must end.
    pub lost_locks: bool,
}

impl Branches {
    /// True between BEGIN and its end, or while a branch is open under autocommit=0.
    pub(crate) fn in_transaction(&self) -> bool {
        self.transaction != Transaction::Idle || self.list.iter().any(|b| b.open)
    }

    /// True if a server has begun a transaction: it may have a snapshot, and keeps the tables that it has
    /// used.
    pub(crate) fn is_begun(&self) -> bool {
        self.list.iter().any(|b| b.open)
    }

    /// Before a statement reads several shards: under autocommit=0 a server opens its part by itself, and
    /// says so when it is too late for the parts to belong together.
    pub(crate) fn read_together(&mut self, client: &ClientState) {
        let mode = client.transactions.mode.unwrap_or(client.default_mode);
        // A read that changes nothing may see several shards there.
        let is_single = mode == TransactionMode::Single;
        let begins = !client.settings.autocommit && !is_single;
        if begins && self.transaction == Transaction::Idle {
            self.transaction.open_explicitly();
        }
    }

    /// Notes the epoch of a statement that may begin a transaction.
    pub(crate) fn note_epoch(&mut self, epoch: u64) {
        if !self.is_begun() {
            self.began = epoch;
        }
    }

    /// True if nothing of the session lives on a connection, and nothing is said about the next one.
    pub(crate) fn are_unused(&self) -> bool {
        self.list.is_empty() && self.transaction == Transaction::Idle && self.next.is_none()
    }

    /// The connection to a shard.
    pub(crate) fn get(&mut self, shard: ShardId) -> Option<&mut Branch> {
        self.list.iter_mut().find(|b| b.shard == shard)
    }

    /// Takes a connection out; it comes back by [`Branches::put`].
    pub(crate) fn take(&mut self, shard: ShardId) -> Option<Branch> {
        let at = self.list.iter().position(|b| b.shard == shard)?;
        Some(self.list.remove(at))
    }

    /// Puts one back.
    pub(crate) fn put(&mut self, branch: Branch) {
        self.list.push(branch);
    }

    /// The connection to a shard that must be there.
    pub(crate) fn held(&mut self, shard: ShardId) -> Result<&mut Branch, Stop> {
        // Only a lost one is missing, and what it did is rolled back when the statement ends.
        let lost = || AvailabilityError::Disconnected.into();
        self.get(shard).ok_or_else(lost)
    }

    /// All connections.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Branch> + Clone {
        self.list.iter()
    }

    /// Databases other than the session's that its connections are in. They can change it, but not leave it.
    pub(crate) fn databases_left(&mut self, client: &ClientState) -> Vec<Rc<str>> {
        let conns = self.list.iter_mut().filter_map(|b| b.conn().ok());
        let left = conns.filter_map(|c| c.database.clone());
        left.filter(|d| Some(&**d) != client.database.name())
            .collect()
    }

    /// Shards on which LOCK TABLES holds.
    pub(crate) fn locked(&self) -> impl Iterator<Item = ShardId> {
        let locked = self.list.iter().filter(|b| b.pins.locked_tables);
        locked.map(|b| b.shard)
    }

    /// True if named locks were on a shard that has left the cluster: others can have them by now.
    pub(crate) fn has_lost_locks(&self, catalog: &Catalog) -> bool {
        let is_gone = |b: &Branch| !catalog.shards.contains_key(&b.shard);
        self.list.iter().any(|b| b.pins.named_locks && is_gone(b))
    }

    /// Closes tables that HANDLER has open, where nothing else lives on their connections: DDL on another
    /// connection would wait for them. A server closes those of the table that changes.
    pub(crate) fn close_handlers(&mut self) {
        let only_handler = Pins {
            handler: true,
            ..Pins::default()
        };
        self.list.retain(|b| b.open || b.pins != only_handler);
    }

    /// All connections, to change them.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Branch> {
        self.list.iter_mut()
    }

    /// True if a branch besides that of `shard` is open.
    pub(crate) fn others_open(&self, shard: ShardId) -> bool {
        self.list.iter().any(|b| b.shard != shard && b.open)
    }

    /// Why connections stay with the session, for people.
    pub(crate) fn pin_reasons(&self) -> impl Iterator<Item = &'static str> {
        self.list.iter().flat_map(|b| b.pins.reasons())
    }

    /// Takes the open branches out; pinned connections without one stay.
    pub(crate) fn take_open(&mut self) -> Vec<Branch> {
        (self.changed, self.kept_bytes) = (0, 0);
        self.steps.forget_branches();
        let mut open = Vec::new();
        for branch in std::mem::take(&mut self.list) {
            // One that a server has rolled back by itself has an end to come still.
            match branch.open || branch.can_prepare() {
                true => open.push(branch),
                false => self.list.push(branch),
            }
        }
        open
    }

    /// Puts a branch back whose part of the transaction is over, if something else keeps it.
    pub(crate) fn keep_if_pinned(&mut self, mut branch: Branch) {
        branch.open = false;
        branch.note_unknown_state();
        // An undecided branch is recovery's: the session's next COMMIT must not end it.
        let is_left = branch.conn().is_ok_and(|c| c.has_prepared_branch());
        match (branch.pins.is_empty(), branch.lease.is_dirty() || is_left) {
            (false, false) => self.list.push(branch),
            (_, true) => self.lost_locks |= branch.give_up(),
            (true, false) => {}
        }
    }

    /// The connection to `shard`, for a request that may change rows. What the session needs of it, its
    /// branch of the transaction included, is planned and travels with the next request.
    pub(crate) async fn acquire(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        user_variables: bool,
    ) -> Result<&mut Branch, Stop> {
        let kept = self.keep_images(worker, client, shard).await?;
        let amounts = self.may_change.amounts;
        let writes = self.may_change.others || !self.may_change.tables.is_empty();
        let branch = self.acquire_to_read(worker, client, shard, user_variables);
        let branch = branch.await?;
        branch.wrote = true;
        if writes && worker.flavor.get().mariadb {
            // The triggers of mode `compensating` need it, whatever this session's mode is (decision 41).
            let settings = match branch.pins.is_empty() {
                true => client.settings.wanted(user_variables),
                false => &client.settings.all,
            };
            branch.conn()?.plan_no_bulk(settings);
        }
        if !kept.is_empty() {
            branch.conn()?.plan_amounts(amounts);
        }
        for table in kept.iter() {
            if !branch.kept.contains(table) {
                branch.kept.push(table.clone());
            }
        }
        Ok(branch)
    }

    /// Refuses to read user variables elsewhere than on the only connection that knows them.
    pub(crate) fn check_variables(&self, shard: Option<ShardId>) -> Result<(), Stop> {
        let mut apart = self.list.iter().filter(|b| b.pins.variables_apart);
        match apart.any(|b| Some(b.shard) != shard) {
            true => Err(SettingError::VariablesApart.into()),
            false => Ok(()),
        }
    }

    /// The same for a request that changes nothing on the shard: a branch that has seen no others need not be
    /// prepared.
    pub(crate) async fn acquire_to_read(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
        user_variables: bool,
    ) -> Result<&mut Branch, Stop> {
        self.check_aborted().await?;
        if user_variables {
            self.check_variables(Some(shard))?;
        }
        let name = self.name_branch(worker, client, shard)?;
        let wanted = client.settings.wanted(user_variables);
        let database = client.database.on_servers();
        if client.database.is_own()
            && let Some(branch) = self.get(shard)
            && branch.conn().is_ok_and(|c| c.database.is_some())
        {
            // A statement prepared in another database has brought it there, and it cannot leave.
            let database = VIRTUAL_DATABASE;
            return Err(NameError::OwnDatabaseLater { database }.into());
        }
        if self.get(shard).is_none() {
            let pool = worker.pool(shard)?;
            let asked = Instant::now();
            let leased = self.lease((worker, client), (shard, &pool), wanted).await;
            self.waited += asked.elapsed();
            match leased {
                Ok(branch) => self.list.push(branch),
                // No driver takes 1040 for a rollback, so the transaction stays open.
                Err(e) if e.is_exhaustion() => return Err(e.into()),
                Err(e) => return Err(self.abort(e).await),
            }
        }
        let settings = (&client.settings.all, wanted);
        let (open, next) = (self.transaction.open(), self.next.as_ref());
        let planned = match self.list.iter_mut().find(|b| b.shard == shard) {
            None => Ok(()),
            Some(branch) => branch.plan(settings, database, (open, name), next),
        };
        match planned {
            Ok(()) => self.held(shard),
            Err(e) => Err(self.abort(e).await),
        }
    }

    async fn lease(
        &self,
        (worker, client): (&Worker, &ClientState),
        (shard, pool): (ShardId, &Rc<ShardPool>),
        wanted: &Rc<Settings>,
    ) -> Result<Branch, ShardError> {
        let shares = &worker.user_shares;
        let place = match shares.are_limited() {
            true => Some(Box::pin(shares.take(&client.user.name, (shard, pool))).await?),
            false => None,
        };
        let database = client.database.on_servers();
        let mut lease = pool.lease(client.class, wanted, database).await?;
        lease.note_calls(&self.calls, shard.0);
        let mut branch = Branch::new(shard, lease);
        branch.place = place;
        if client.counters.of_connections {
            Box::pin(branch.count_from_here()).await?;
        }
        Ok(branch)
    }

    /// What a new branch of the transaction is called, if it can be prepared. The first one cannot: it costs
    /// nothing, and commits last.
    pub(super) fn name_branch(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<Option<BranchName>, Stop> {
        let is_open = self.get(shard).is_some_and(|b| b.open);
        let Some(home) = self.list.iter().find(|b| b.open && !b.can_prepare()) else {
            return Ok(None);
        };
        let home = home.shard;
        if is_open || home == shard {
            return Ok(None);
        }
        if self.transaction == Transaction::Idle {
            // A server opened it by itself: autocommit=0, or stored code.
            self.transaction.open_explicitly();
        }
        let locked = self.locked().next().is_some();
        let Some(open) = self.transaction.open_mut() else {
            return Ok(None);
        };
        let next = self.next.as_ref().and_then(|n| n.read_only);
        if locked || open.begin.read_only.or(next) == Some(true) {
            return Ok(None);
        }
        // One transaction has one mode, whatever becomes of the shards meanwhile.
        let mode = *open
            .mode
            .get_or_insert_with(|| client.transaction_mode(worker));
        match mode {
            TransactionMode::BestEffort => return Ok(None),
            TransactionMode::Single => {
                let catalog = worker.catalog();
                let name = |s| catalog.shard_name(s).to_string();
                let (home, shard) = (name(home), name(shard));
                return Err(TransactionError::SecondShard { home, shard }.into());
            }
            TransactionMode::Xa | TransactionMode::Auto | TransactionMode::Compensating => {}
        }
        let gid = match open.gid {
            Some(gid) => gid,
            None => {
                txn::driver::new_gid(&worker.catalog(), home).ok_or(TransactionError::NoName)?
            }
        };
        open.gid = Some(gid);
        Ok(Some(match mode {
            TransactionMode::Compensating => BranchName::Kept(gid.to_string().into()),
            _ => BranchName::Xa(Xid { gid, shard }.to_string().into()),
        }))
    }

    /// After a statement: what a server says of its transaction is noted, and connections that nothing
    /// keeps are given back.
    pub(crate) fn release_idle(&mut self) {
        for branch in &mut self.list {
            branch.open |= branch.lease.in_transaction();
            // A statement that was cut off left nothing that the session knows of, and settings ahead of it
            // are no change.
            if !branch.lease.is_dirty() {
                branch.note_unknown_state();
            }
        }
        if self.list.iter().any(|b| b.lease.is_dirty()) {
            self.drop_lost();
        }
        self.list.retain(|b| b.open || !b.pins.is_empty());
    }

    /// A connection was lost while the session looked for what it has there: the error that says what went
    /// with it.
    pub(crate) async fn lost(&mut self, shard: ShardId, cause: ShardError) -> Stop {
        let idle = |b: &Branch| b.shard == shard && !b.open && !b.can_prepare();
        if let Some(at) = self.list.iter().position(idle) {
            self.lost_locks |= self.list.remove(at).give_up();
        }
        match self.lost_locks {
            true => SessionError::LocksLost.into(),
            false => self.abort(cause).await,
        }
    }

    /// Closes connections whose answer did not come.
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
            self.lost_locks |= branch.give_up();
        }
    }

    /// Notes what the answer of a shard says of its transaction.
    pub(crate) fn note_status(&mut self, shard: ShardId, status: u16) {
        let Some(branch) = self.get(shard) else {
            return;
        };
        let (was_open, under_locks) = (branch.open, branch.pins.locked_tables);
        branch.open = status & SERVER_STATUS_IN_TRANS != 0;
        if was_open && !branch.open {
            // The statement ended it by itself (a routine, an implicit commit). What other shards have of it
            // must not stay alone.
            // Under LOCK TABLES a branch counts as open before it is.
            self.transaction = match self.others_open(shard) && !under_locks {
                true => Transaction::Aborted,
                false => Transaction::Idle,
            };
        }
        if !self.in_transaction() {
            // SET TRANSACTION was for this statement.
            self.next = None;
        }
    }

    /// A transaction that lost a branch is rolled back everywhere, and says so before anything else.
    pub(crate) async fn check_aborted(&mut self) -> Result<(), Stop> {
        if self.transaction != Transaction::Aborted {
            return Ok(());
        }
        self.rollback_all().await;
        Err(TransactionError::LostBranch.into())
    }

    /// One branch is lost, so the transaction is: everything is rolled back, and the client told.
    pub(crate) async fn abort(&mut self, cause: ShardError) -> Stop {
        if !self.in_transaction() {
            return cause.into();
        }
        self.rollback_all().await;
        let cause = match cause {
            // That says by itself that nothing is left.
            ShardError::Server { err, .. } if err.code == DEADLOCK => return Stop::Server(err),
            ShardError::Server { err, .. } => err.message,
            ShardError::Unusable(e) => without_account(e).to_string(),
        };
        TransactionError::RolledBack { cause }.into()
    }

    /// An ERR packet of a shard is only an error; a broken connection ends the transaction.
    pub(crate) async fn abort_unless_server(&mut self, e: ShardError) -> Stop {
        match e {
            ShardError::Server { err, .. } => Stop::Server(err),
            e => self.abort(e).await,
        }
    }

    /// Rolls every branch back and ends the transaction. What cannot be reached is closed, and the
    /// server rolls it back.
    pub(crate) async fn rollback_all(&mut self) {
        // Boxed: every statement may come to this, and few do.
        Box::pin(self.roll_back()).await;
    }

    async fn roll_back(&mut self) {
        if let Some(watch) = &self.watch {
            watch.gave_way().await;
        }
        if self.in_transaction() {
            self.next = None;
        }
        self.transaction = Transaction::Idle;
        // All are on their way before one is waited for: none is held up by another.
        let mut sent = Vec::new();
        for mut branch in self.take_open() {
            let is_sent = match branch.clean() {
                Ok(conn) => conn.send_rollback().await.is_ok(),
                Err(_) => false,
            };
            match is_sent {
                true => sent.push(branch),
                false => self.lost_locks |= branch.give_up(),
            }
        }
        for mut branch in sent {
            let done = match branch.conn() {
                Ok(conn) => conn.rolled_back().await,
                Err(e) => Err(e),
            };
            match done {
                Ok(_) => self.keep_if_pinned(branch),
                Err(_) => self.lost_locks |= branch.give_up(),
            }
        }
    }

    /// After an error that may have come inside a transaction: asks the server whether one is open. If
    /// it is gone on one shard (a deadlock), it is ended on all. Under autocommit=0 the statement that
    /// failed may have opened it.
    pub(crate) async fn check_after_error(&mut self, shard: ShardId, autocommit: bool) {
        let Some(branch) = self.get(shard) else {
            return;
        };
        let was_open = branch.open;
        if !was_open && autocommit {
            return;
        }
        let open = match branch.clean() {
            Ok(conn) => conn.is_transaction_open().await,
            Err(e) => Err(e),
        };
        let is_lost = open.is_err();
        branch.open = open.unwrap_or(false) || branch.conn().is_ok_and(|c| c.begun_under_locks());
        if !branch.open && was_open {
            self.rollback_all().await;
            if is_lost {
                // No server has ended it, so the error at hand does not say that it is gone.
                self.transaction = Transaction::Aborted;
            }
        }
    }

    /// After a statement has failed with `stop`. A deadlock ends the transaction on its shard; then it ends
    /// on all of them, which the client must not miss.
    pub(crate) async fn check_transaction(
        &mut self,
        client: &ClientState,
        stop: &Stop,
    ) -> Result<(), Stop> {
        let open: Vec<ShardId> = self.iter().filter(|b| b.open).map(|b| b.shard).collect();
        for shard in open {
            // A savepoint may still wait to be sent, and is forgotten by the question that follows.
            let confirmed = match self.held(shard)?.clean() {
                Ok(conn) => conn.confirm().await,
                // The question finds that out too.
                Err(_) => Ok(()),
            };
            if let Err(e) = confirmed {
                return Err(self.abort(e).await);
            }
            let is_final = matches!(stop, Stop::Server(err) if self.is_final_timeout(shard, err));
            let autocommit = client.settings.autocommit;
            self.check_after_error(shard, autocommit).await;
            if self.get(shard).is_none_or(|b| !b.open) {
                // This error says so, with the cause.
                self.rollback_all().await;
                let (code, cause) = match stop {
                    Stop::Server(err) if is_final => return Err(Stop::Server(err.clone())),
                    Stop::Server(err) => (err.code, err.message.clone()),
                    Stop::Error(error) => (error.code().number, error.to_string()),
                    Stop::Gone => (0, String::new()),
                };
                return Err(match code {
                    DEADLOCK => TransactionError::Deadlock.into(),
                    _ => TransactionError::RolledBack { cause }.into(),
                });
            }
        }
        Ok(())
    }

    /// The end of a statement: connections that nothing keeps go back, and if a branch was lost with the
    /// failure, the client learns that first.
    pub(crate) async fn settle(&mut self, done: Result<Outcome, Stop>) -> Result<Outcome, Stop> {
        let gave_way = lock_waits::gave_way(self.watch.take()).await;
        if gave_way && done.is_err() {
            self.rollback_all().await;
        }
        self.release_idle();
        match done {
            Ok(outcome) => Ok(outcome),
            Err(Stop::Gone) => Err(Stop::Gone),
            Err(stop) => {
                let lost = self.check_aborted().await.err();
                // Whether it was done is what the client must know first.
                let is_in_doubt =
                    matches!(&stop, Stop::Error(e) if e.retry() == errors::Retry::AfterCheck);
                if self.lost_locks && !is_in_doubt {
                    return Err(SessionError::LocksLost.into());
                }
                Err(match gave_way {
                    true => TransactionError::Deadlock.into(),
                    false => lost.unwrap_or(stop),
                })
            }
        }
    }
}
