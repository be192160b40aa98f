//! Online redistribution: rows move to other shards while applications read and write them.
//!
//! Layer 2. Every shard whose rows change gets new copies of the tables beside the old ones. They are
//! filled in order of the primary key, and follow the changes that the binary log names: a row that has
//! changed is read again, so that nothing depends on how a log writes a value, and to do something twice
//! does no harm. When old and new agree, statements on the tables are held up for a moment, the old tables
//! are renamed away, the new ones take their place, and the catalog says where rows are from then on. The
//! old tables go on following, so that the way back stays open, and are dropped when it ends.
//!
//! [`advice`] and [`moves`] are pure: what to move, and which shards that concerns. So is [`machine`]: what a
//! job does next. [`driver`] runs the jobs.

pub mod across;
pub mod advice;
mod arrival;
mod attempt;
mod cascade;
mod changing;
mod checks;
mod committed;
mod conns;
mod copy;
mod counters;
mod cutover;
mod differences;
pub mod driver;
pub mod examine;
mod fence;
mod fingerprint;
mod follow;
mod foreign;
mod images;
mod job;
mod keepers;
mod key;
mod leave;
mod locks;
mod logged;
pub mod machine;
pub mod moves;
mod names;
pub mod one_key;
mod pace;
mod place;
mod prepare;
mod privileges;
mod progress;
pub mod rehearse;
mod replicas;
mod settings;
pub mod sizes;
mod store;
mod table;
mod throttle;
mod triggers;
mod verify;
mod work;
mod write;

pub use job::NO_WAY_BACK;
pub use names::MOVE_DATABASE;

use errors::{AvailabilityError, ClientError, TransactionError};
use meta_client::MetaError;
use shard::ShardError;
use txn::undo::is_killed_by_guard;

/// ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK, ER_LOCK_NOWAIT.
const WAITED_IN_VAIN: [u16; 3] = [1205, 1213, 3572];
/// ER_MASTER_FATAL_ERROR_READING_BINLOG: the place in the log is gone.
const LOG_IS_GONE: u16 = 1236;

/// Why a job does not go on for now; it is tried again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Trouble {
    text: String,
    /// A server's code, if it refused a statement.
    code: Option<u16>,
    /// It stands in a log, where it would be met again: no further change can be followed.
    is_lasting: bool,
}

impl Trouble {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self::with_code(text.into(), None)
    }

    fn with_code(text: String, code: Option<u16>) -> Self {
        Self {
            text,
            code,
            is_lasting: false,
        }
    }

    /// The log has something that the copies cannot get past.
    pub(crate) fn lasting(text: String) -> Self {
        Self {
            is_lasting: true,
            ..Self::new(text)
        }
    }

    /// The log does not have what is needed: rows have to be copied anew.
    pub(crate) fn of_log(text: String) -> Self {
        Self::with_code(text, Some(LOG_IS_GONE))
    }

    /// True if the log has lost what is needed.
    pub(crate) fn is_of_log(&self) -> bool {
        self.code == Some(LOG_IS_GONE)
    }

    /// Somebody uses what is needed.
    pub(crate) fn in_use(text: String) -> Self {
        Self::with_code(text, Some(WAITED_IN_VAIN[0]))
    }

    /// The same, with what it was about in front.
    pub(crate) fn about(mut self, what: &str) -> Self {
        self.text = format!("{what}: {}", self.text);
        self
    }

    /// A server has refused a statement.
    pub(crate) fn is_refusal(&self) -> bool {
        self.code.is_some_and(|c| c != LOG_IS_GONE)
    }

    /// Somebody else had a lock for too long: it may go better at once.
    pub(crate) fn is_for_lock(&self) -> bool {
        self.code.is_some_and(|c| WAITED_IN_VAIN.contains(&c))
    }
}

impl From<ShardError> for Trouble {
    fn from(e: ShardError) -> Self {
        let code = match &e {
            ShardError::Server { err, .. } if is_killed_by_guard(err.code, &err.message) => {
                let why = ClientError::from(TransactionError::RowInDoubt);
                return Self::in_use(why.to_string());
            }
            ShardError::Server { err, .. } => Some(err.code),
            ShardError::Unusable(_) => None,
        };
        Self::with_code(e.to_string(), code)
    }
}

impl From<AvailabilityError> for Trouble {
    fn from(e: AvailabilityError) -> Self {
        Trouble::new(e.to_string())
    }
}

impl From<MetaError> for Trouble {
    fn from(e: MetaError) -> Self {
        Trouble::new(e.to_string())
    }
}

impl From<wire::Malformed> for Trouble {
    fn from(e: wire::Malformed) -> Self {
        Trouble::new(format!("a server's answer or log could not be read: {e}"))
    }
}
