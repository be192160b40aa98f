//! When a draining proxy closes a session that has no open transaction.
//!
//! A connection pool resets a connection right after COMMIT. If that failed, the application would see an
//! error for a committed transaction, so the session stays open briefly and serves only such commands.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::time::Sleep;
use wire::command::ClientCommand;

/// How long a session stays open after its last command.
const LINGER: Duration = Duration::from_millis(250);

/// The timer that closes an idle session. Only a draining proxy allocates it.
#[derive(Default)]
pub(super) struct Linger(Option<Pin<Box<Sleep>>>);

impl Linger {
    /// Returns true once a session that has been idle for `idle_ms` at the first call must close.
    pub(super) fn is_over(&mut self, idle_ms: u64, cx: &mut Context<'_>) -> bool {
        let rest = LINGER.saturating_sub(Duration::from_millis(idle_ms));
        let timer = self
            .0
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(rest)));
        timer.as_mut().poll(cx).is_ready()
    }
}

/// Returns true for the commands with which drivers and pools clean up after a transaction.
pub(super) fn is_cleanup(command: &[u8]) -> bool {
    use ClientCommand::{Query, Quit, ResetConnection, StmtClose, StmtReset};
    let Some((&byte, text)) = command.split_first() else {
        return false;
    };
    let first_word = text.split(|b| !b.is_ascii_alphabetic()).next();
    let begins_with =
        |word: &str| first_word.is_some_and(|w| w.eq_ignore_ascii_case(word.as_bytes()));
    match ClientCommand::from_byte(byte) {
        Some(Query) => ["SET", "COMMIT", "ROLLBACK"].into_iter().any(begins_with),
        Some(Quit | ResetConnection | StmtClose | StmtReset) => true,
        _ => false,
    }
}
