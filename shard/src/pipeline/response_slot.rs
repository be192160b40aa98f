//! The per-session buffer that receives the response to a pipelined request.

use crate::error::ShardError;
use std::cell::{Cell, RefCell};
use std::task::{Context, Poll, Waker};

/// Buffered bytes at which the reader is woken before the response is complete.
pub(super) const SLOT_BYTES_WAKE: usize = 256 * 1024;

/// Summary of a completed response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotEnd {
    /// Warning count of the statement.
    pub warnings: u16,
    /// Number of result rows.
    pub rows: u64,
    /// True if the response ended with an ERR packet.
    pub failed: bool,
    /// Microseconds from the previous response, or from sending if later, to the end of this one.
    pub service_us: u64,
    /// Size of the response in bytes.
    pub bytes: usize,
}

/// The state of a slot's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SlotState {
    Idle,
    Waiting,
    /// The response has been the next one expected for too long; the pipeline accepts no more requests.
    Stalled,
    Done(SlotEnd),
    /// The connection broke.
    Lost {
        is_partial: bool,
    },
    /// The request was not sent, and will not be.
    Refused,
}

/// Receives one session's pipelined responses. The session reuses it across statements.
#[derive(Debug)]
pub struct ReplySlot {
    /// Bytes received and not yet consumed.
    pub bytes: RefCell<Vec<u8>>,
    /// CONNECTION_ID() of the session.
    pub session: Cell<u32>,
    state: Cell<SlotState>,
    received: Cell<usize>,
    refusal: RefCell<Option<ShardError>>,
    waker: RefCell<Option<Waker>>,
    blocked: RefCell<Option<Waker>>,
}

/// An event reported to the reader of a slot.
#[derive(Debug, Clone)]
pub enum SlotEvent {
    /// The buffer holds the rest of the response.
    Done(SlotEnd),
    /// The buffer holds part of the response, and more will follow.
    Part,
    /// The statement is blocking the pipeline; its response is still pending. Reported once.
    Stalled,
    /// The connection broke, or another statement blocked it.
    Lost {
        /// True if part of the response had arrived.
        is_partial: bool,
    },
    /// The pipeline could not get a connection.
    Refused(ShardError),
}

impl Default for ReplySlot {
    fn default() -> Self {
        Self {
            bytes: RefCell::default(),
            session: Cell::new(0),
            state: Cell::new(SlotState::Idle),
            received: Cell::new(0),
            refusal: RefCell::default(),
            waker: RefCell::default(),
            blocked: RefCell::default(),
        }
    }
}

impl ReplySlot {
    /// Waits until the response ends or enough of it is buffered.
    pub fn poll_event(&self, cx: &mut Context<'_>) -> Poll<SlotEvent> {
        match self.state.get() {
            SlotState::Done(end) => Poll::Ready(SlotEvent::Done(end)),
            SlotState::Lost { is_partial } => Poll::Ready(SlotEvent::Lost { is_partial }),
            SlotState::Refused => Poll::Ready(match self.refusal.borrow_mut().take() {
                Some(error) => SlotEvent::Refused(error),
                None => SlotEvent::Lost { is_partial: false },
            }),
            SlotState::Idle => Poll::Ready(SlotEvent::Lost { is_partial: false }),
            SlotState::Waiting | SlotState::Stalled
                if self.bytes.borrow().len() >= SLOT_BYTES_WAKE =>
            {
                Poll::Ready(SlotEvent::Part)
            }
            SlotState::Stalled => {
                self.state.set(SlotState::Waiting);
                Poll::Ready(SlotEvent::Stalled)
            }
            SlotState::Waiting => {
                let mut waker = self.waker.borrow_mut();
                match waker.as_ref() {
                    Some(w) if w.will_wake(cx.waker()) => {}
                    _ => *waker = Some(cx.waker().clone()),
                }
                Poll::Pending
            }
        }
    }

    /// Signals that the reader has consumed the buffer, which resumes a blocked pipeline.
    pub fn drained(&self) {
        if let Some(w) = self.blocked.borrow_mut().take() {
            w.wake();
        }
    }

    /// Resets the slot for a new request.
    pub(super) fn begin(&self) {
        self.state.set(SlotState::Waiting);
        self.received.set(0);
        self.bytes.borrow_mut().clear();
    }

    /// Appends response bytes, or only counts them if the reader is gone.
    pub(super) fn receive(&self, bytes: &[u8], has_reader: bool) {
        if has_reader {
            self.bytes.borrow_mut().extend_from_slice(bytes);
        }
        self.received.set(self.received.get() + bytes.len());
    }

    /// Returns the number of response bytes received so far.
    pub(super) fn received(&self) -> usize {
        self.received.get()
    }

    /// Registers `waker` to be woken when the reader has consumed the buffer.
    pub(super) fn block(&self, waker: &Waker) {
        *self.blocked.borrow_mut() = Some(waker.clone());
    }

    pub(super) fn stall(&self) {
        self.finish(SlotState::Stalled);
    }

    /// Reports that the response will never arrive.
    pub(super) fn lose(&self) {
        self.finish(SlotState::Lost {
            is_partial: self.received.get() > 0,
        });
    }

    pub(super) fn refuse(&self, error: ShardError) {
        *self.refusal.borrow_mut() = Some(error);
        self.finish(SlotState::Refused);
    }

    pub(super) fn finish(&self, state: SlotState) {
        self.state.set(state);
        self.wake();
    }

    pub(super) fn wake(&self) {
        if let Some(w) = self.waker.borrow_mut().take() {
            w.wake();
        }
    }
}
