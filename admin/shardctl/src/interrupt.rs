//! Ctrl-C during a wait: says what continues in the cluster, and exits.

use std::sync::{Mutex, PoisonError};
use tokio::signal::unix::{SignalKind, signal};

/// The shell's exit code for a command that SIGINT has ended.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;

static NOTICE: Mutex<Option<String>> = Mutex::new(None);

/// Sets what Ctrl-C prints from now on. No prompt may follow, because it would block the handler.
pub(crate) fn set_notice(notice: String) {
    let previous = NOTICE
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .replace(notice);
    // A signal handler cannot be removed, so one task serves the rest of the process.
    if previous.is_none()
        && let Ok(mut interrupts) = signal(SignalKind::interrupt())
    {
        tokio::spawn(async move {
            if interrupts.recv().await.is_some() {
                let notice = NOTICE.lock().unwrap_or_else(PoisonError::into_inner).take();
                eprintln!(
                    "\nshardctl: stopped waiting, but {}",
                    notice.unwrap_or_default()
                );
                std::process::exit(EXIT_INTERRUPTED.into());
            }
        });
    }
}
