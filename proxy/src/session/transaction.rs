//! The state of a session's transaction.

use peers::call::TableBits;
use shard::Begin;
use txn::{Gid, TransactionMode};

/// A transaction that a statement opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Open {
    /// How a branch begins.
    pub begin: Begin,
    /// Savepoints so far, oldest first.
    pub savepoints: Vec<String>,
    /// Its name over several shards, once it has branches that can be prepared.
    pub gid: Option<Gid>,
    /// How it commits, once it uses a second shard.
    pub mode: Option<TransactionMode>,
    /// The proxy opened it for one read under autocommit: the client does not see it.
    pub is_hidden: bool,
    /// Tables of which it has moved rows to other shards.
    pub moved: TableBits,
}

impl Open {
    /// Opened by `begin`, without savepoints.
    pub(crate) fn by(begin: Begin) -> Self {
        Self {
            begin,
            savepoints: Vec::new(),
            gid: None,
            mode: None,
            is_hidden: false,
            moved: TableBits::default(),
        }
    }
}

/// The state of a session's transaction.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Transaction {
    /// None was opened by a statement. Under autocommit=0 a server may have opened a branch by itself.
    #[default]
    Idle,
    /// A statement opened it; branches open when a shard is first touched.
    Open(Open),
    /// A branch was lost: nothing of it may stay, and the client must be told before anything else.
    Aborted,
    /// COMMIT is on its way to the branches.
    Committing,
}

impl Transaction {
    /// The open transaction.
    pub(crate) fn open(&self) -> Option<&Open> {
        match self {
            Transaction::Open(open) => Some(open),
            _ => None,
        }
    }

    /// The same, to change it.
    pub(crate) fn open_mut(&mut self) -> Option<&mut Open> {
        match self {
            Transaction::Open(open) => Some(open),
            _ => None,
        }
    }

    /// True for one that the proxy opened for a read under autocommit.
    pub(crate) fn is_hidden(&self) -> bool {
        self.open().is_some_and(|o| o.is_hidden)
    }

    /// Its name over several shards.
    pub(crate) fn gid(&self) -> Option<Gid> {
        self.open().and_then(|o| o.gid)
    }

    /// Its savepoints, oldest first; `None` if none is open.
    pub(crate) fn savepoints(&mut self) -> Option<&mut Vec<String>> {
        self.open_mut().map(|open| &mut open.savepoints)
    }

    /// Opens it with BEGIN on each shard, if it is not yet. Under autocommit=0 a server opens one
    /// with the first table that it touches, which is too late for savepoints and for more than one shard.
    pub(crate) fn open_explicitly(&mut self) {
        if !matches!(self, Transaction::Open(_)) {
            *self = Transaction::Open(Open::by(Begin::default()));
        }
    }
}
