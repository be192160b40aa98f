//! A server connection for one user at a time: what is sent, what is due, and the state that it is in.

mod answer;
mod class;
mod planned;
mod prefix;
mod requests;
mod waiting;

pub use answer::{ServerAnswer, TextRow};
pub use class::ConnClass;

use crate::calls::{CallClock, ShardCalls};
use crate::error::ShardError;
use crate::health::InstanceHealth;
use crate::login::{Challenge, LoggedIn, Login};
use crate::net::NetStream;
use crate::prepared::PreparedStatements;
use crate::scratch::with_scratch;
use crate::settings::Settings;
use crate::term::PrimaryTerm;
use crate::threads::OpenThread;
use crate::timeouts::Timeouts;
use crate::tracked;
use crate::verbs::transaction::Begun;
use errors::AvailabilityError;
use planned::Planned;
pub(crate) use planned::{Effect, Section};
use prefix::Due;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use wire::caps::CLIENT_DEPRECATE_EOF;
use wire::framer::Expect;

/// A connection to a shard's server.
#[derive(Debug)]
pub struct ServerConn {
    /// The shard's name.
    pub shard: Arc<str>,
    /// The stream.
    pub stream: NetStream,
    /// Thread id on the server.
    pub thread_id: u32,
    /// The server's version.
    pub version: Arc<str>,
    /// Its server is a guest: applications use it past the proxies, and no hold keeps them back.
    pub is_guest: bool,
    capabilities: u64,
    challenge: Challenge,
    open: OpenThread,
    /// Its class.
    pub class: ConnClass,
    /// Settings that it has now.
    pub settings: Rc<Settings>,
    /// Database that is current.
    pub database: Option<Rc<str>>,
    /// See [`Effect::PrivilegesLost`].
    pub(crate) needs_use: bool,
    /// Statements prepared on it.
    pub prepared: PreparedStatements,
    /// Bytes read that no step took yet.
    pub carry: Vec<u8>,
    out: Vec<u8>,
    out_at: usize,
    /// What goes ahead of the next request; nothing of it is sent yet.
    planned: Planned,
    /// What was sent ahead of the last request and is not answered yet.
    due: Due,
    /// Number of the first packet of the last request's answer.
    answer_seq: u8,
    /// One COM_QUERY may hold several statements, as far as the server is concerned.
    multi_statements: bool,
    /// SET timestamp was sent, and not taken back.
    clock_is_set: bool,
    /// How the transaction on it was begun.
    pub(crate) begun: Begun,
    /// The images of its changes are noted as those of changes by an amount.
    pub(crate) amounts: bool,
    /// Clients have accounts of their own there, which reach the proxy's tables by a role alone.
    pub(crate) has_roles: bool,
    /// An answer is due, or the connection is in a state that nobody else may have.
    pub dirty: bool,
    /// What the server last said: a transaction is open. An ERR packet says nothing about it.
    pub in_transaction: bool,
    /// Something of the session changed in a way that nobody has accounted for.
    state_changed: bool,
    /// The request that is due runs nothing that clients have stored on the server.
    runs_no_code: bool,
    /// The request that is due is known to leave the session as it is.
    leaves_session: bool,
    /// The server names every variable that changes.
    names_all_changes: bool,
    /// Statements so far that made something which lives as long as the connection.
    objects_made: u64,
    /// Statements so far whose effect a server may keep to itself.
    pub(crate) may_be_untold: u64,
    /// Its max_allowed_packet, once that was asked; it stays as it was at the login.
    pub(crate) packet_bytes_max: Option<usize>,
    /// When it was last given back.
    pub idle_since: Instant,
    /// What was left over came behind answers of prefixes: nobody has seen it.
    carry_is_news: bool,
    timeouts: Timeouts,
    /// Nothing is sent or awaited once this term has ended.
    pub term: PrimaryTerm,
    /// What the checks of its instance say, if somebody checks it.
    health: Option<Arc<InstanceHealth>>,
    /// Times what the session asks for that has the connection.
    calls: Option<CallClock>,
}

impl ServerConn {
    /// Connects and logs in.
    pub async fn connect(
        login: &Login,
        class: ConnClass,
        fresh: Rc<Settings>,
        prepared_max: usize,
    ) -> Result<Self, ShardError> {
        let l = login.connect(class).await?;
        if class.deprecate_eof && l.capabilities & CLIENT_DEPRECATE_EOF == 0 {
            let what = "it is too old: CLIENT_DEPRECATE_EOF is needed".to_string();
            let shard = login.shard.to_string();
            return Err(AvailabilityError::ProtocolBroken { shard, what }.into());
        }
        let shard = login.shard.clone();
        let mut conn = Self::of(shard, l, class, fresh, prepared_max);
        conn.timeouts = login.timeouts;
        conn.term = login.term.clone();
        conn.has_roles = login.accounts.is_some();
        let (host, port, version) = (&login.host, login.port, conn.version.clone());
        if conn.names_all_changes && tracked::list_of(host, port, &version).is_none() {
            let list = conn
                .run_own("SELECT @@session_track_system_variables")
                .await?;
            let rows = list.text_rows().map_err(|e| conn.broken(e))?;
            if let Some(list) = rows.first().and_then(|r| r.first()) {
                tracked::put((host, port, &version), list);
            }
        }
        Ok(conn)
    }

    /// The same stream as a fresh connection of the login's account: no TCP or TLS handshake, and no new
    /// thread on the server.
    pub(crate) async fn for_account(
        self,
        login: &Login,
        fresh: Rc<Settings>,
        prepared_max: usize,
    ) -> Result<Self, ShardError> {
        let earlier = LoggedIn {
            stream: self.stream,
            thread_id: self.thread_id,
            version: self.version.to_string(),
            capabilities: self.capabilities,
            names_all_changes: self.names_all_changes,
            challenge: self.challenge,
            open: self.open,
        };
        let class = ConnClass {
            account: login.account,
            ..self.class
        };
        let l = login.take_over(earlier).await?;
        Ok(Self {
            // An option of the connection, which a login leaves as it is.
            multi_statements: self.multi_statements,
            timeouts: self.timeouts,
            term: self.term,
            has_roles: self.has_roles,
            ..Self::of(self.shard, l, class, fresh, prepared_max)
        })
    }

    /// Over a stream that is logged in.
    fn of(
        shard: Arc<str>,
        l: LoggedIn,
        class: ConnClass,
        fresh: Rc<Settings>,
        prepared_max: usize,
    ) -> Self {
        Self {
            shard,
            stream: l.stream,
            thread_id: l.thread_id,
            version: l.version.into(),
            capabilities: l.capabilities,
            challenge: l.challenge,
            open: l.open,
            class,
            settings: fresh,
            database: None,
            needs_use: false,
            prepared: PreparedStatements::new(prepared_max),
            carry: Vec::new(),
            out: Vec::new(),
            out_at: 0,
            planned: Planned::default(),
            due: Due::default(),
            answer_seq: 1,
            multi_statements: l.capabilities & wire::caps::CLIENT_MULTI_STATEMENTS != 0,
            clock_is_set: false,
            begun: Begun::default(),
            amounts: false,
            has_roles: false,
            dirty: false,
            in_transaction: false,
            state_changed: false,
            runs_no_code: false,
            leaves_session: false,
            names_all_changes: l.names_all_changes,
            objects_made: 0,
            may_be_untold: 0,
            packet_bytes_max: None,
            idle_since: Instant::now(),
            carry_is_news: false,
            timeouts: Timeouts::default(),
            term: PrimaryTerm::default(),
            health: None,
            is_guest: false,
            calls: None,
        }
    }

    /// The error of a broken connection.
    pub fn lost(&mut self) -> ShardError {
        self.dirty = true;
        let shard = self.shard.to_string();
        AvailabilityError::ConnectionLost { shard }.into()
    }

    /// The error of a server that breaks the protocol.
    pub fn broken(&mut self, what: impl std::fmt::Display) -> ShardError {
        self.dirty = true;
        let (shard, what) = (self.shard.to_string(), what.to_string());
        AvailabilityError::ProtocolBroken { shard, what }.into()
    }

    /// True if the server has closed it.
    pub fn is_closed(&self) -> bool {
        let mut cx = Context::from_waker(std::task::Waker::noop());
        self.stream.poll_news(&mut cx).is_ready()
            && matches!(self.stream.peek(), Some(crate::net::Peek::Closed))
    }

    /// True if the server closed it while it was idle, sent something unasked, or is no longer the primary.
    pub fn is_stale(&self) -> bool {
        let mut cx = Context::from_waker(std::task::Waker::noop());
        !self.carry.is_empty()
            || self.term.has_ended()
            || self.stream.poll_news(&mut cx).is_ready() && self.stream.peek().is_some()
    }

    /// Queues bytes of a client's file that the server asked for.
    pub fn queue_raw(&mut self, packets: &[u8]) {
        self.out.extend_from_slice(packets);
        self.dirty = true;
    }

    /// Sends what is queued.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ShardError>> {
        while self.out_at < self.out.len() {
            if self.term.has_ended() {
                return Poll::Ready(Err(self.given_up(waiting::GivenUp::replaced())));
            }
            match self.stream.poll_write(cx, &self.out[self.out_at..]) {
                Poll::Ready(Ok(n)) if n > 0 => self.out_at += n,
                Poll::Ready(_) => return Poll::Ready(Err(self.lost())),
                Poll::Pending => return Poll::Pending,
            }
        }
        if self.out_at > 0 {
            self.out.clear();
            self.out_at = 0;
            if self.out.capacity() > 64 * 1024 {
                self.out = Vec::new();
            }
        }
        match self.stream.poll_flush(cx) {
            Poll::Ready(Err(_)) => Poll::Ready(Err(self.lost())),
            Poll::Ready(Ok(())) => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Reads what is there and hands it to `f` as one buffer, together with bytes left over from
    /// before; `f` says how many it took. Answers to what went ahead of the request are taken off first.
    pub fn poll_read_with<R>(
        &mut self,
        cx: &mut Context<'_>,
        f: impl FnOnce(&mut [u8]) -> (usize, R),
    ) -> Poll<Result<R, ShardError>> {
        if std::mem::take(&mut self.carry_is_news) {
            let (taken, r) = f(&mut self.carry);
            self.carry.drain(..taken);
            return Poll::Ready(Ok(r));
        }
        with_scratch(|buf| {
            loop {
                let n = match self.stream.poll_read(cx, buf) {
                    Poll::Ready(Ok(n)) if n > 0 => n,
                    Poll::Ready(_) => return Poll::Ready(Err(self.lost())),
                    Poll::Pending => {
                        self.calls.iter_mut().for_each(CallClock::pends);
                        return Poll::Pending;
                    }
                };
                self.calls.iter_mut().for_each(CallClock::answers);
                if !self.due.is_empty() {
                    self.carry.extend_from_slice(&buf[..n]);
                    self.take_due()?;
                    if self.carry.is_empty() || !self.due.is_empty() {
                        continue;
                    }
                } else if self.carry.is_empty() {
                    let (taken, r) = f(&mut buf[..n]);
                    self.carry.extend_from_slice(&buf[taken..n]);
                    return Poll::Ready(Ok(r));
                } else {
                    self.carry.extend_from_slice(&buf[..n]);
                }
                let (taken, r) = f(&mut self.carry);
                self.carry.drain(..taken);
                return Poll::Ready(Ok(r));
            }
        })
    }

    /// Notes in `calls` from now on how long the shard of this number takes; until [`ServerConn::untimed`].
    pub(crate) fn timed(&mut self, calls: &Rc<ShardCalls>, shard: u32) {
        self.calls = Some(CallClock::new(calls.clone(), shard));
    }

    /// Nobody's statement is served here any more.
    pub(crate) fn untimed(&mut self) {
        self.calls = None;
    }

    /// Notes the status flags of an answer that was no error; not every kind of answer has them.
    pub fn note_status(&mut self, expect: Expect, status: u16) {
        if matches!(expect, Expect::Result | Expect::Cursor | Expect::Rows) {
            self.in_transaction = status & wire::caps::SERVER_STATUS_IN_TRANS != 0;
        }
    }

    /// Notes if an answer says that something of the session changed; `state` is what its packet says of it.
    /// The flag alone may mean the database, or the transaction on MySQL.
    pub fn note_changes(&mut self, status: u16, state: &[u8]) {
        let runs_no_code = std::mem::take(&mut self.runs_no_code);
        let leaves_session = std::mem::take(&mut self.leaves_session);
        if status & wire::caps::SERVER_SESSION_STATE_CHANGED != 0 && !leaves_session {
            if runs_no_code
                && wire::session_state::is_there_and_back(state, self.database.as_deref())
            {
                return;
            }
            self.state_changed |= state.is_empty() || wire::session_state::is_change(state);
        }
    }

    /// Notes whether the request that was queued last may run what clients have stored. The proxies' own
    /// triggers change nothing of a session, but a server says that it was in their database meanwhile.
    pub fn expect_code(&mut self, may_run: bool) {
        self.runs_no_code = !may_run;
    }

    /// Notes that the request that was queued last changes nothing of the session. Behind rows, a server
    /// reports a change without saying which, also if a function was only in another database meanwhile.
    pub fn expect_no_changes(&mut self) {
        self.leaves_session = true;
    }

    /// For requests that only read, and run no stored code. MariaDB reports a change of the session whenever
    /// it opens a view of another database than the connection's, because it is in that one meanwhile.
    pub async fn only_reading<T>(&mut self, work: impl AsyncFnOnce(&mut Self) -> T) -> T {
        let before = self.state_changed;
        let done = work(self).await;
        self.state_changed = before;
        done
    }

    /// True if a statement changed something of the session, and nobody has said what: stored code did, or
    /// the statement itself. Nobody else may have the connection then.
    pub fn state_is_unknown(&self) -> bool {
        self.state_changed
    }

    /// True if the server names every variable that changes.
    pub fn names_all_changes(&self) -> bool {
        self.names_all_changes
    }

    /// Notes how many statements have made something; how many it was before.
    pub(crate) fn note_objects_made(&mut self, made: u64) -> u64 {
        std::mem::replace(&mut self.objects_made, made)
    }

    /// Something may have changed that nobody knows.
    pub fn state_is_doubtful(&mut self) {
        self.state_changed = true;
    }

    /// Whoever ran the last statement knows what it changed.
    pub fn state_is_known(&mut self) {
        self.state_changed = false;
    }

    /// Number of the first packet of the last request's answer: not 1 if the request shared its packet with
    /// what went ahead of it.
    pub fn answer_seq(&self) -> u8 {
        self.answer_seq
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.timeouts
    }

    /// True if SET timestamp was sent, and not taken back.
    pub(crate) fn clock_is_set(&self) -> bool {
        self.clock_is_set
    }

    /// True if another session may have it next.
    pub(crate) fn is_anybodys(&self) -> bool {
        !self.dirty
            && !self.in_transaction
            && !self.state_changed
            && !self.begun.is_of_several()
            && self.carry.is_empty()
    }

    /// True if it is as the session wants it.
    pub(crate) fn is_ready_for(&self, settings: &Rc<Settings>, database: Option<&Rc<str>>) -> bool {
        self.database.as_ref() == database
            && Rc::ptr_eq(&self.settings, settings)
            && !self.clock_is_set
    }
}
