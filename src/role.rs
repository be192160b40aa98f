//! The roles of the binary. Each assembles its components from the configuration and runs until shutdown.

pub(crate) mod meta;
pub(crate) mod proxy;
pub(crate) mod reshard_worker;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// What a signal asks the process to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignalRequest {
    /// SIGTERM: let open transactions finish, then exit.
    Drain,
    /// SIGINT: exit now.
    Stop,
    /// SIGHUP: read the configuration file again.
    Reload,
}

/// The signals that the process handles.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    /// Replaces the default actions, which kill the process. Needs a runtime.
    pub(crate) fn install() -> std::io::Result<Self> {
        let handle = |kind| {
            signal(kind).map_err(|e| std::io::Error::other(format!("cannot handle signals: {e}")))
        };
        Ok(Self {
            terminate: handle(SignalKind::terminate())?,
            interrupt: handle(SignalKind::interrupt())?,
            hangup: handle(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> SignalRequest {
        tokio::select! {
            _ = self.terminate.recv() => SignalRequest::Drain,
            _ = self.interrupt.recv() => SignalRequest::Stop,
            Some(()) = self.hangup.recv() => SignalRequest::Reload,
        }
    }

    /// Waits for the next SIGTERM or Ctrl-C, and ignores SIGHUP.
    pub(crate) async fn termination(&mut self) {
        while self.next().await == SignalRequest::Reload {
            tracing::info!("SIGHUP ignored");
        }
    }
}

/// Waits until standard input is closed.
pub(crate) async fn stdin_closed() {
    let read = tokio::task::spawn_blocking(|| {
        std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink())
    });
    let _ = read.await;
}
