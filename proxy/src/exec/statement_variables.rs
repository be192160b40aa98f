//! Variables that a session has for one statement: those of SET STATEMENT and of SET_VAR hints.

use crate::session::allowed::refuse_unsafe;
use crate::session::{Done, Session};
use crate::worker::texts::Assigned;

/// Texts whose values a worker remembers.
const KNOWN_MAX: usize = 256;

/// Keeps what a server has said of a text whose values are the same for every session.
pub(crate) fn remember(s: &Session, text: &[u8], assigned: &Assigned) {
    let mut known = s.worker.statement_variables.borrow_mut();
    if known.len() >= KNOWN_MAX {
        known.clear();
    }
    known.insert(text.into(), assigned.clone());
}

/// Runs a statement while the session has the variables: whatever shards it needs have them too.
pub(crate) async fn while_set(
    s: &mut Session,
    assigned: &Assigned,
    statement: impl AsyncFnOnce(&mut Session) -> Done,
) -> Done {
    let before = s.client.settings.all.clone();
    let mut with = (*before).clone();
    assigned
        .iter()
        .for_each(|(name, value)| with.set(name, value));
    refuse_unsafe(&with)?;
    s.client.settings.put(&s.worker, with);
    let done = Box::pin(statement(s)).await;
    // The statement may have changed others.
    let mut after = (*s.client.settings.all).clone();
    for (name, _) in assigned.iter() {
        after.restore(name, &before);
    }
    s.client.settings.put(&s.worker, after);
    done
}
