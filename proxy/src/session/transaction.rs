//! The state of a session's transaction.

use super::locked_rows::LockedRows;
use peers::call::TableBits;
use shard::Begin;
use txn::{Gid, TransactionMode};

/// An explicitly opened transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenTransaction {
    /// The statement that starts each branch.
    pub begin: Begin,
    /// The savepoints, oldest first.
    pub savepoints: Vec<String>,
    /// The global transaction id, assigned once there is a second branch and the coordinator is known.
    pub gid: Option<Gid>,
    /// The commit mode, fixed when a second shard is used.
    pub mode: Option<TransactionMode>,
    /// The proxy opened the transaction for one autocommit statement, and the client does not see it.
    pub is_hidden: bool,
    /// Tables in which the transaction has moved rows to other shards.
    pub moved: TableBits,
    pub locked_rows: LockedRows,
}

impl OpenTransaction {
    /// Creates a transaction started by `begin`, with no savepoints.
    pub(crate) fn by(begin: Begin) -> Self {
        Self {
            begin,
            savepoints: Vec::new(),
            gid: None,
            mode: None,
            is_hidden: false,
            moved: TableBits::default(),
            locked_rows: LockedRows::default(),
        }
    }
}

/// How much a transaction has changed.
#[derive(Debug, Default)]
pub(crate) struct TransactionSize {
    pub rows: u64,
    /// Estimated size of the undo log.
    pub undo_bytes: u64,
}

/// The state of a session's transaction.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Transaction {
    /// No transaction was opened explicitly. Under autocommit=0 a server may have opened a branch implicitly.
    #[default]
    Idle,
    /// A statement opened the transaction. Each branch begins when its shard is first used.
    Open(OpenTransaction),
    /// A branch was lost. Everything must be rolled back, and the client must be told first.
    Aborted,
    /// COMMIT is in progress on the branches.
    Committing,
}

impl Transaction {
    /// Returns the open transaction.
    pub(crate) fn open(&self) -> Option<&OpenTransaction> {
        match self {
            Transaction::Open(open) => Some(open),
            _ => None,
        }
    }

    /// Returns the open transaction mutably.
    pub(crate) fn open_mut(&mut self) -> Option<&mut OpenTransaction> {
        match self {
            Transaction::Open(open) => Some(open),
            _ => None,
        }
    }

    /// Returns true if the proxy opened the transaction for an autocommit statement.
    pub(crate) fn is_hidden(&self) -> bool {
        self.open().is_some_and(|o| o.is_hidden)
    }

    /// Returns true if the transaction uses several shards in mode `compensating`.
    pub(crate) fn is_compensating(&self) -> bool {
        self.open().and_then(|o| o.mode) == Some(TransactionMode::Compensating)
    }

    /// Returns the global transaction id, if there is one.
    pub(crate) fn gid(&self) -> Option<Gid> {
        self.open().and_then(|o| o.gid)
    }

    /// Returns the savepoints, oldest first, or `None` if no transaction is open.
    pub(crate) fn savepoints(&mut self) -> Option<&mut Vec<String>> {
        self.open_mut().map(|open| &mut open.savepoints)
    }

    /// Opens the transaction if necessary, so that each branch starts with BEGIN. Under autocommit=0 a server
    /// opens one only at the first table access, which is too late for savepoints and for several shards.
    pub(crate) fn open_explicitly(&mut self) {
        if !matches!(self, Transaction::Open(_)) {
            *self = Transaction::Open(OpenTransaction::by(Begin::default()));
        }
    }
}
