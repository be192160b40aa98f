//! Management connections that stay open between the steps of a schema change, where a login would cost more
//! than the queries.

use shard::{Login, ServerConn};
use std::cell::RefCell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// How long an unused connection may be reused. Nothing checks its health meanwhile.
const IDLE_MAX: Duration = Duration::from_secs(1);

struct IdleConnection {
    conn: ServerConn,
    since: Instant,
}

/// At most one connection for each server and account, all with the same session settings.
#[derive(Default)]
pub(crate) struct IdleConnections(RefCell<HashMap<String, IdleConnection>>);

fn key_of(login: &Login) -> String {
    let account = login.accounts.as_ref().map(|_| login.account);
    let Login { shard, user, .. } = login;
    format!("{shard} {} {user} {account:?}", login.address())
}

impl IdleConnections {
    /// Takes the connection to the server of `login`, if there is a usable one.
    pub(crate) fn take(&self, login: &Login) -> Option<ServerConn> {
        self.close_expired();
        let idle = self.0.borrow_mut().remove(&key_of(login))?;
        Some(idle.conn).filter(|conn| !conn.is_stale())
    }

    /// Stores a connection that holds no lock and has no open transaction.
    pub(crate) fn put(&self, login: &Login, conn: ServerConn) {
        let idle = IdleConnection {
            conn,
            since: Instant::now(),
        };
        self.0.borrow_mut().insert(key_of(login), idle);
    }

    pub(crate) fn close_expired(&self) {
        let mut all = self.0.borrow_mut();
        all.retain(|_, idle| idle.since.elapsed() < IDLE_MAX);
    }
}
