//! A server connection that stays with a session, and why it does.

use crate::session::settings::is_on;
use crate::session::transaction::Open;
use crate::session::waiting::end_unawaited;
use catalog::{ShardId, TableName};
use shard::verbs::status::{Counted, Scope};
use shard::{BranchName, Lease, NextTransaction, ServerConn, Settings, ShardError};
use std::rc::Rc;
use tokio::sync::OwnedSemaphorePermit;

fn is_autocommit(settings: &Settings) -> bool {
    settings.get("autocommit").is_none_or(is_on)
}

/// Why a connection stays with its session outside of transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pins {
    pub temporary_tables: bool,
    /// GET_LOCK.
    pub named_locks: bool,
    /// LOCK TABLES.
    pub locked_tables: bool,
    /// User variables assigned inside a statement.
    pub user_variables: bool,
    /// User variables that other connections do not know: the server does not say which there are, or they
    /// are too large to travel.
    pub variables_apart: bool,
    /// PREPARE as an SQL statement.
    pub sql_prepare: bool,
    pub handler: bool,
    /// An open cursor.
    pub cursor: bool,
    /// Stored code changed something of the session, or may have.
    pub stored_code: bool,
    /// The session has asked for what servers count of its connections.
    pub counters: bool,
}

impl Pins {
    /// The reasons, for people.
    pub(crate) fn reasons(&self) -> impl Iterator<Item = &'static str> + use<> {
        [
            (self.temporary_tables, "temporary table"),
            (self.named_locks, "GET_LOCK"),
            (self.locked_tables, "LOCK TABLES"),
            (self.user_variables || self.variables_apart, "user variable"),
            (self.sql_prepare, "PREPARE"),
            (self.handler, "HANDLER"),
            (self.cursor, "cursor"),
            (self.stored_code, "stored code"),
            (self.counters, "SHOW STATUS"),
        ]
        .into_iter()
        .filter(|(yes, _)| *yes)
        .map(|(_, why)| why)
    }

    /// Temporary tables may be there: the session has made some, or stored code may have.
    pub(crate) fn may_have_tables(&self) -> bool {
        self.temporary_tables || self.stored_code
    }

    /// True if there is none.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds what a statement asks for by its kind.
    pub(crate) fn add(&mut self, pin: router::plan::Pin) {
        match pin {
            router::plan::Pin::LockedTables => self.locked_tables = true,
            router::plan::Pin::Handler => self.handler = true,
            router::plan::Pin::TemporaryTables => self.temporary_tables = true,
        }
    }
}

/// A server connection that stays with the session: the part of its transaction on one shard, or pinned.
pub(crate) struct Branch {
    pub shard: ShardId,
    /// The connection.
    pub lease: Lease,
    /// A transaction is open on it.
    pub open: bool,
    /// Something that may have changed rows was sent in that transaction.
    pub wrote: bool,
    /// Images of what changes in that transaction are kept, from its first statement on.
    pub keeps_images: bool,
    /// Tables of which images may have been kept in that transaction.
    pub kept: Vec<TableName>,
    /// Why it stays besides.
    pub pins: Pins,
    /// Names of PREPARE as an SQL statement that it knows, in lower case.
    pub prepared_names: Vec<String>,
    /// SET TRANSACTION was sent for a statement outside of transactions. If that began none, the server
    /// keeps it for the next one.
    has_next: bool,
    /// No statement of the session ran here yet: what the last one left is another session's.
    is_new: bool,
    /// What its server had counted of it when the session's counting began.
    counted_before: Option<Box<Counted>>,
    /// Its place among the connections that one user may hold, where these are limited.
    pub place: Option<OwnedSemaphorePermit>,
}

impl Drop for Branch {
    /// A connection with a transaction, a lock or a table of its own must never serve somebody else.
    fn drop(&mut self) {
        if self.open || self.has_next || !self.pins.is_empty() {
            self.lease.discard();
        }
    }
}

impl Branch {
    /// A connection without anything that keeps it.
    pub(crate) fn new(shard: ShardId, lease: Lease) -> Self {
        Self {
            shard,
            lease,
            open: false,
            wrote: false,
            keeps_images: false,
            kept: Vec::new(),
            pins: Pins::default(),
            prepared_names: Vec::new(),
            has_next: false,
            is_new: true,
            counted_before: None,
            place: None,
        }
    }

    /// True if what its server counts of it is the session's.
    pub(crate) fn is_counted(&self) -> bool {
        self.counted_before.is_some()
    }

    /// What its server counts from now on is the session's, so it stays with it.
    pub(crate) async fn count_from_here(&mut self) -> Result<(), ShardError> {
        let now = self.clean()?.counted(Scope::Session, None).await?;
        self.counted_before = Some(Box::new(now));
        self.pins.counters = true;
        Ok(())
    }

    /// What was counted for the session, by a reading of now.
    pub(crate) fn counted_since(&self, now: &Counted) -> Counted {
        let before = self.counted_before.as_ref();
        before.map_or_else(|| now.clone(), |before| now.since(before))
    }

    /// What was counted since a reading was not the session's doing.
    pub(crate) async fn leave_out(&mut self, reading: &Counted) -> Result<(), ShardError> {
        let now = self.clean()?.counted(Scope::Session, None).await?;
        if let Some(before) = &mut self.counted_before {
            before.add(&now.since(reading));
        }
        Ok(())
    }

    /// The connection.
    pub(crate) fn conn(&mut self) -> Result<&mut ServerConn, ShardError> {
        self.lease.conn()
    }

    /// Notes if something changed on the connection that nobody has accounted for: it stays with the session.
    pub(crate) fn note_unknown_state(&mut self) {
        self.pins.stored_code |= self.lease.state_is_unknown();
    }

    /// True if its part of the transaction can be prepared before it commits.
    pub(crate) fn can_prepare(&self) -> bool {
        self.lease.is_branch()
    }

    /// A statement of the session comes next. If it runs code, which may ask for the conditions of the
    /// statement before it, that finds none of another session.
    pub(crate) fn plan_first(&mut self, runs_code: bool) -> Result<(), ShardError> {
        if std::mem::take(&mut self.is_new) && runs_code {
            self.conn()?.plan_no_warnings();
        }
        Ok(())
    }

    /// The connection is of no use any more. What still runs there is ended: a server notices that nobody
    /// waits for it only when it is done, and keeps its locks until then. True if the session cannot go on
    /// without what it had there: locks, variables, and temporary tables, which may hide others.
    pub(crate) fn give_up(&mut self) -> bool {
        end_unawaited(&mut self.lease);
        self.lease.discard();
        let pins = &self.pins;
        pins.locked_tables || pins.named_locks || pins.may_have_tables() || pins.variables_apart
    }

    /// The connection, if no answer is due on it.
    pub(crate) fn clean(&mut self) -> Result<&mut ServerConn, ShardError> {
        let conn = self.lease.conn()?;
        match conn.dirty {
            true => Err(conn.lost()),
            false => Ok(conn),
        }
    }

    /// Plans what the session's next request needs of the connection: settings, database, and its part of the
    /// transaction, if one is open and it has none yet. All of it travels with the request.
    pub(crate) fn plan(
        &mut self,
        (all, wanted): (&Rc<Settings>, &Rc<Settings>),
        database: Option<&Rc<str>>,
        (open, name): (Option<&Open>, Option<BranchName>),
        next: Option<&NextTransaction>,
    ) -> Result<(), ShardError> {
        // User variables that only the pinned connection knows must not be reset.
        let settings = match self.pins.is_empty() {
            true => wanted,
            false => all,
        };
        let conn = self.lease.conn()?;
        conn.plan_session(settings, database);
        if !self.open {
            let savepoints = open.map_or(&[][..], |o| &o.savepoints);
            let is_named = open.is_some() && !self.pins.locked_tables;
            self.keeps_images = is_named && matches!(name, Some(BranchName::Kept(_)));
            match (open, name) {
                // START TRANSACTION would end the locks.
                (Some(_), _) if self.pins.locked_tables => {
                    conn.plan_transaction_under_locks(is_autocommit(all), savepoints);
                }
                (Some(open), Some(name)) => {
                    conn.plan_named_branch(&name, next, open.begin, savepoints);
                }
                _ => conn.plan_transaction(next, open.map(|o| o.begin), savepoints),
            }
            self.has_next |= open.is_none() && next.is_some();
            self.wrote = false;
            self.kept.clear();
            // Whether it begins or not: nothing but its end may come between.
            self.open = open.is_some();
        }
        Ok(())
    }
}
