//! A pipeline: one server connection shared by many sessions at once.
//!
//! Requests from different sessions are appended to one buffer, which is sent once per event loop iteration.
//! Responses are split at packet headers and delivered in order. Requests are accepted even before the
//! connection exists. A slow statement blocks all sessions behind it, so only fast statements are pipelined;
//! if one stalls anyway, the requests behind it are moved elsewhere.

mod driver;
mod response_slot;

pub use response_slot::{ReplySlot, SlotEnd, SlotEvent};

use crate::error::ShardError;
use crate::latency_baseline::LatencyBaseline;
use crate::pool::ShardPool;
use crate::prepared::{PreparedStatements, StatementKey};
use crate::profile::Profile;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;
use std::time::{Duration, Instant};
use wire::command::stmt_close;
use wire::framer::{Expect, Framer};

struct Pending {
    slot: Rc<ReplySlot>,
    framer: Framer,
    /// When the request was written to the connection.
    sent: Option<Instant>,
    failed: bool,
    /// The server's statement id, once a PREPARE request has received it.
    prepared: Option<u32>,
}

struct Inner {
    out: Vec<u8>,
    queue: VecDeque<Pending>,
    waker: Option<Waker>,
    closed: bool,
    /// True if the instance is marked down, so that no response is awaited.
    aborted: bool,
    last_use: Instant,
}

impl Inner {
    /// Queues COM_STMT_CLOSE, which has no response.
    fn put_close(&mut self, id: u32) {
        stmt_close::put(&mut self.out, id);
    }

    fn wake(&mut self) {
        if let Some(w) = self.waker.take() {
            w.wake();
        }
    }
}

/// A server connection that multiplexes the requests of many sessions.
pub struct Pipeline {
    inner: RefCell<Inner>,
    prepared: RefCell<PreparedStatements>,
    deprecate_eof: bool,
    latency: LatencyBaseline,
    pool: Rc<ShardPool>,
}

impl Pipeline {
    /// Opens a pipeline for sessions of `profile`. It has priority over leases for a connection, and queues
    /// requests until it has one. A statement with no response after `stall` keeps the connection to itself.
    pub fn open(pool: Rc<ShardPool>, profile: Profile, stall: Duration) -> Rc<Self> {
        let inner = Inner {
            out: Vec::new(),
            queue: VecDeque::new(),
            waker: None,
            closed: false,
            aborted: false,
            last_use: Instant::now(),
        };
        let this = Rc::new(Self {
            inner: RefCell::new(inner),
            prepared: RefCell::new(PreparedStatements::new(crate::pool::PREPARED_MAX)),
            deprecate_eof: profile.class.deprecate_eof,
            latency: LatencyBaseline::default(),
            pool: pool.clone(),
        });
        pool.note_pipeline(&this);
        tokio::task::spawn_local(driver::run(this.clone(), pool, profile, stall));
        this
    }

    /// Returns the latency baseline in microseconds: the minimum over this pipeline's statements and the
    /// health checks. 0 if unknown.
    pub fn fastest_us(&self) -> f64 {
        let own = self.latency.fastest_us();
        let check = self.pool.health.check_us();
        own.map_or(check, |own| if check > 0.0 { own.min(check) } else { own })
    }

    /// Returns the latency baseline of leased connections in microseconds; 0 if unknown.
    pub fn fastest_leased_us(&self) -> f64 {
        self.pool.leased_latency.fastest_us().unwrap_or(0.0)
    }

    /// Records the current mean latency of one kind of statement.
    pub fn note_mean(&self, mean_us: f64) {
        self.latency.note(mean_us);
    }

    /// Returns the number of requests awaiting a response.
    pub fn depth(&self) -> usize {
        self.inner.borrow().queue.len()
    }

    /// Returns true once the pipeline accepts no more requests.
    pub fn is_closed(&self) -> bool {
        self.inner.borrow().closed
    }

    /// Returns when the last request was sent.
    pub fn last_use(&self) -> Instant {
        self.inner.borrow().last_use
    }

    /// Stops accepting requests. The connection returns to the pool after the last response.
    pub fn close(&self) {
        let mut inner = self.inner.borrow_mut();
        inner.closed = true;
        inner.wake();
    }

    /// Aborts all pending requests. Their sessions may retry elsewhere, where they get the actual error.
    pub(crate) fn abort_waits(&self) {
        let mut inner = self.inner.borrow_mut();
        inner.aborted = true;
        inner.closed = true;
        inner.wake();
    }

    /// Appends a request whose packets `write` produces; the response goes to `slot`. Returns false if the
    /// pipeline is closed.
    pub fn submit(
        &self,
        slot: &Rc<ReplySlot>,
        expect: Expect,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> bool {
        let mut inner = self.inner.borrow_mut();
        if inner.closed {
            return false;
        }
        write(&mut inner.out);
        slot.begin();
        let framer = Framer::new(expect, self.deprecate_eof);
        inner.queue.push_back(Pending {
            slot: slot.clone(),
            framer,
            sent: None,
            failed: false,
            prepared: None,
        });
        inner.wake();
        true
    }

    /// Returns the server's id of a statement, if it is prepared on this pipeline.
    pub fn statement(&self, key: StatementKey) -> Option<u32> {
        self.prepared.borrow_mut().get(key)
    }

    /// Caches a statement that a session has prepared on this pipeline.
    pub fn remember(&self, key: StatementKey, id: u32) {
        if let Some(old) = self.prepared.borrow_mut().put(key, id) {
            self.inner.borrow_mut().put_close(old);
        }
    }

    /// Closes the cached statements, after the executions already queued.
    pub(crate) fn evict_prepared(&self) {
        let mut inner = self.inner.borrow_mut();
        for id in self.prepared.borrow_mut().take_all() {
            inner.put_close(id);
        }
        inner.wake();
    }

    /// Fails all queued requests with `error` and closes the pipeline, which could not get a connection.
    fn refuse(&self, error: &ShardError) {
        let mut inner = self.inner.borrow_mut();
        inner.closed = true;
        inner.out.clear();
        for p in inner.queue.drain(..) {
            p.slot.refuse(error.clone());
        }
    }
}
