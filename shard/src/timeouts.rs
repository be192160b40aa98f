//! Timeouts for waiting on a server. Client statements have no timeout: they end on client disconnect, on
//! KILL, or when the instance is marked down.

use std::time::Duration;

/// Timeouts for each kind of server request.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// For connecting and logging in, for one health check and for KILL.
    pub connect: Duration,
    /// For the ping of each branch before a distributed COMMIT.
    pub ping: Duration,
    /// For the response to COMMIT.
    pub commit: Duration,
    /// For internal statements: settings, ROLLBACK, savepoints, warnings and the like.
    pub own: Duration,
    /// Idle time before the first TCP keepalive probe (SO_KEEPALIVE); three more probes follow.
    pub keepalive: Duration,
    /// How long sent bytes may stay unacknowledged before the connection fails (TCP_USER_TIMEOUT).
    pub unacknowledged: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            ping: Duration::from_secs(3),
            commit: Duration::from_secs(60),
            own: Duration::from_secs(10),
            keepalive: Duration::from_secs(30),
            unacknowledged: Duration::from_secs(30),
        }
    }
}

impl Timeouts {
    /// Returns the default timeouts with the given connect timeout.
    pub fn connecting_within(connect: Duration) -> Self {
        Self {
            connect,
            ..Self::default()
        }
    }
}

/// A timeout with the name of its configuration key, for the error message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub time: Duration,
    pub setting: &'static str,
}

/// Ending a transaction may take this many times as long as its statements did: a rollback reads pages that
/// have left the buffer pool since, and a commit waits for the whole binlog to reach a replica.
const ENDING_FACTOR: u32 = 10;
/// The ordinary timeouts cover a transaction whose statements have taken this long.
pub(crate) const SMALL_TRANSACTION: Duration = Duration::from_secs(1);

impl Limit {
    /// This timeout for ending a transaction whose statements have taken the server `work`.
    pub(crate) fn after(self, work: Duration) -> Self {
        let extra = work
            .saturating_sub(SMALL_TRANSACTION)
            .saturating_mul(ENDING_FACTOR);
        Self {
            time: self.time.saturating_add(extra),
            ..self
        }
    }
}

impl Timeouts {
    pub(crate) fn kill(&self) -> Limit {
        Limit {
            time: self.connect,
            setting: "pool.connect_timeout_ms",
        }
    }

    pub(crate) fn ping(&self) -> Limit {
        Limit {
            time: self.ping,
            setting: if self.ping > self.connect {
                "pool.commit_timeout_ms"
            } else {
                "pool.connect_timeout_ms"
            },
        }
    }

    pub(crate) fn commit(&self) -> Limit {
        Limit {
            time: self.commit,
            setting: "pool.commit_timeout_ms",
        }
    }

    pub(crate) fn own(&self) -> Limit {
        Limit {
            time: self.own,
            setting: "pool.internal_statement_timeout_ms",
        }
    }
}
