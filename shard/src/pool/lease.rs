//! Exclusive use of a pooled connection until the lease is dropped.

use super::{Purpose, ShardPool};
use crate::account::AccountId;
use crate::call_timing::ShardCalls;
use crate::conn::ServerConn;
use crate::error::ShardError;
use crate::login::Login;
use crate::profile::Profile;
use errors::AvailabilityError;
use std::rc::Rc;
use std::time::Duration;

/// A connection owned by one session or pipeline until dropped. A connection with a pending response or
/// session-specific state is closed instead of returned to the pool.
pub struct Lease {
    pool: Rc<ShardPool>,
    purpose: Purpose,
    /// Boxed, because it is large and moved often.
    conn: Option<Box<ServerConn>>,
    /// True if the connection was discarded with no request running.
    was_idle: bool,
    /// How long the lease waited for a free slot.
    pub(super) queued: Duration,
}

impl Lease {
    pub(super) fn new(
        pool: Rc<ShardPool>,
        purpose: Purpose,
        conn: Option<Box<ServerConn>>,
    ) -> Self {
        Self {
            pool,
            purpose,
            conn,
            was_idle: false,
            queued: Duration::ZERO,
        }
    }

    /// Returns the connection. Only a lease whose setup failed has none.
    pub fn conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        let what = "a lease has no connection";
        let missing = || AvailabilityError::UnexpectedState { what }.into();
        self.conn.as_deref_mut().ok_or_else(missing)
    }

    /// Returns the pool that the lease came from.
    pub fn pool(&self) -> &Rc<ShardPool> {
        &self.pool
    }

    /// Returns a login with the connection's account, for killing its statement.
    pub fn login(&self) -> Login {
        let id = self
            .conn
            .as_ref()
            .map_or(AccountId::OWN, |c| c.class.account);
        self.pool.login.with_account(id)
    }

    /// Closes the connection if the previous lease's transaction has failed to end.
    pub(super) fn check_release(&mut self) {
        self.conn.take_if(|conn| !conn.poll_release());
    }

    /// Returns true if the lease has a connection that is not stale and can be switched to `profile`.
    pub(super) fn has_live(&self, profile: &Profile) -> bool {
        let usable = |c: &ServerConn| profile.can_have(c) && !c.is_stale();
        self.conn.as_deref().is_some_and(usable)
    }

    pub(crate) fn put_conn(&mut self, conn: Box<ServerConn>) {
        self.conn = Some(conn);
    }

    /// Takes the connection out to drive it elsewhere; the pool slot stays occupied.
    pub(crate) fn take_conn(&mut self) -> Option<Box<ServerConn>> {
        self.conn.take()
    }

    /// Converts a pipeline's lease into an exclusive lease of one session.
    pub(crate) fn convert_to_lease(&mut self) {
        if self.purpose == Purpose::Pipeline {
            self.purpose = Purpose::Exclusive;
            self.pool.convert_to_lease();
        }
    }

    /// Records the connection's wait times in `calls`, under shard number `shard`.
    pub fn note_calls(&mut self, calls: &Rc<ShardCalls>, shard: u32) {
        calls.add_pool_wait(std::mem::take(&mut self.queued));
        if let Some(conn) = &mut self.conn {
            conn.start_timing(calls, shard);
        }
    }

    /// Marks the connection to be closed instead of returned to the pool.
    pub fn discard(&mut self) {
        if let Some(conn) = &mut self.conn {
            self.was_idle |= !conn.dirty;
            conn.dirty = true;
        }
    }

    /// Returns true if the server may still be executing a request: a response is pending and the connection
    /// is open.
    pub fn awaits_response(&self) -> bool {
        let mut conn = self.conn.iter();
        !self.was_idle && conn.any(|c| c.dirty && !c.is_closed())
    }

    /// Returns true if the server last reported an open transaction.
    pub fn in_transaction(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.in_transaction)
    }

    /// See [`ServerConn::may_hold_stray_locks`].
    pub fn may_hold_stray_locks(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.may_hold_stray_locks())
    }

    /// Returns true if the connection runs a transaction branch that can be prepared.
    pub fn is_branch(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.is_branch())
    }

    /// Returns true if the connection's changes are undo-logged.
    pub fn is_undo_logged(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.is_undo_logged())
    }

    /// Returns true if the connection's session state changed in an untracked way.
    pub fn state_is_unknown(&self) -> bool {
        self.conn.as_ref().is_some_and(|c| c.state_is_unknown())
    }

    /// Returns true if the connection can no longer be used.
    pub fn is_dirty(&self) -> bool {
        self.conn.as_ref().is_none_or(|c| c.dirty)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // An open transaction is never handed on; the server rolls it back when the connection closes.
        let mut conn = self.conn.take();
        conn.iter_mut().for_each(|c| c.stop_timing());
        let mut conn = conn.filter(|c| c.is_reusable());
        // Unsent prefixes must not leak into the next session's request.
        if let Some(conn) = &mut conn {
            conn.unplan_all();
        }
        self.pool.give_back(self.purpose, conn);
    }
}
