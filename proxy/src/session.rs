//! A session and its parts.
//!
//! Commands (`command/`) and operators (`exec/`) are functions over the parts that they need; each statement
//! ends in [`Session::end_statement`].

mod after_steps;
pub(crate) mod allowed;
pub(crate) mod branch;
pub(crate) mod branches;
mod claims;
pub(crate) mod client_io;
pub(crate) mod client_state;
pub(crate) mod counters;
pub(crate) mod current_database;
mod described;
pub(crate) mod diagnostics;
pub(crate) mod guarded;
mod kept;
mod lock_waits;
pub(crate) mod long_data;
mod measured;
pub(crate) mod move_watch;
pub(crate) mod outcome;
pub(crate) mod settings;
pub(crate) mod statement_end;
pub(crate) mod statements;
pub(crate) mod steps;
mod stop;
pub(crate) mod transaction;
pub(crate) mod turns;
pub(crate) mod waiting;

use self::branches::Branches;
use self::client_io::ClientIo;
use self::client_state::{ClientState, TransactionChoice};
use self::outcome::Last;
use self::settings::SessionSettings;
use self::statements::Statements;
use self::waiting::{UnlessEnded, unless_ended};
use crate::registry::SessionInfo;
use crate::users::LoginUser;
use crate::worker::Worker;
use catalog::ShardId;
use catalog::user::VIRTUAL_DATABASE;
use errors::NameError;
use shard::account::AccountId;
use shard::{ConnClass, ReplySlot};
use stats::trace::TraceContext;
use std::rc::Rc;
use std::sync::Arc;
use wire::caps::*;
use wire::reply::OkPacket;
use wire::session_state::StateEntry;

pub(crate) use outcome::Outcome;
pub(crate) use stop::{Done, Stop, err_packet};

/// Who logged in, and with what.
#[derive(Debug)]
pub(crate) struct LoggedIn {
    pub user: Arc<LoginUser>,
    /// Database asked for.
    pub database: Option<String>,
    /// Collation number of the client.
    pub collation: u16,
    /// What all its statements are a part of, if a connection attribute says so.
    pub trace: Option<TraceContext>,
}

/// A client's session.
pub(crate) struct Session {
    pub worker: Rc<Worker>,
    /// The client's stream.
    pub io: ClientIo,
    /// What it knows of its client.
    pub client: ClientState,
    /// Its server connections and transaction.
    pub branches: Branches,
    /// Where answers of pipelined connections arrive.
    pub slot: Rc<ReplySlot>,
    /// Others were last shown a transaction or pins.
    shown_busy: bool,
}

impl Session {
    /// True if its servers may sort and group texts by fewer bytes than the planner counts on.
    pub(crate) fn may_sort_by_less(&self) -> bool {
        let is_set = self.client.settings.all.get("max_sort_length").is_some();
        is_set || self.worker.default_sort_bytes.get() < shard::defaults::USUAL_SORT_BYTES
    }

    /// A session that just logged in.
    pub(crate) fn new(
        worker: Rc<Worker>,
        mut io: ClientIo,
        info: Arc<SessionInfo>,
        who: LoggedIn,
    ) -> Self {
        io.user = who.user.clone();
        let mut settings = SessionSettings::fresh(&worker);
        settings.set_collation(&worker, who.collation);
        if io.capabilities & CLIENT_IGNORE_SPACE != 0 {
            settings.ignore_space(&worker);
        }
        let max = worker.shared.config.prepared_per_session_max;
        let mut client = ClientState {
            info,
            user: who.user,
            class: ConnClass::of(io.capabilities, AccountId::OWN),
            rights_of: None,
            settings,
            collation: who.collation,
            trace: who.trace,
            database: Default::default(),
            turns: Default::default(),
            statement_time: Default::default(),
            multi_statements: io.capabilities & CLIENT_MULTI_STATEMENTS != 0,
            counters: Default::default(),
            last: Last::default(),
            transactions: TransactionChoice::default(),
            default_mode: worker.shared.transactions.mode,
            statements: Statements::new(max),
            release: false,
            running: None,
        };
        client.info.set_identity(&client.user.name, None);
        if let Some(db) = who.database
            && client.use_database(&worker, &db).is_err()
        {
            // Dropped since the login looked.
            client.database = Default::default();
        }
        Self {
            worker,
            io,
            client,
            branches: Branches::default(),
            slot: Rc::default(),
            shown_busy: false,
        }
    }

    /// Waits; ends with KILL and with the client's leaving. What was waited for is dropped then.
    pub(crate) fn unless_ended<F: Future>(&mut self, work: F) -> UnlessEnded<'_, F> {
        unless_ended(&self.worker, &self.io, &self.client.info, work)
    }

    /// Makes a database current.
    pub(crate) fn use_database(&mut self, name: &str) -> Result<(), Stop> {
        let is_own = router::virtual_tables::is_own(&self.worker.catalog(), name);
        if is_own && self.branches.iter().next().is_some() {
            let database = VIRTUAL_DATABASE;
            return Err(NameError::OwnDatabaseLater { database }.into());
        }
        self.client.use_database(&self.worker, name)
    }

    /// Takes over what COM_RESET_CONNECTION or a new login says.
    pub(crate) async fn reset(&mut self) {
        self.branches.rollback_all().await;
        self.branches = Branches::default();
        self.client.reset(&self.worker);
        self.client.counters.bytes_before = self.io.bytes();
        self.publish();
    }

    /// After an error of a statement that several shards had: each may have ended its part of the
    /// transaction.
    pub(crate) async fn check_after_error(&mut self, shards: &[ShardId]) {
        let autocommit = self.client.settings.autocommit;
        for shard in shards {
            self.branches.check_after_error(*shard, autocommit).await;
        }
    }

    /// Status flags of an answer that the proxy makes.
    pub(crate) fn status(&self) -> u16 {
        let settings = &self.client.settings;
        let is_open = self.branches.in_transaction() && !self.branches.transaction.is_hidden();
        let flags = [
            (settings.autocommit, SERVER_STATUS_AUTOCOMMIT),
            (is_open, SERVER_STATUS_IN_TRANS),
            (
                settings.mode.no_backslash_escapes,
                SERVER_STATUS_NO_BACKSLASH_ESCAPES,
            ),
            (
                settings.mode.ansi_quotes && self.worker.flavor.get().mariadb,
                SERVER_STATUS_ANSI_QUOTES,
            ),
        ];
        let set = flags.iter().filter(|(on, _)| *on);
        set.fold(0, |all, (_, flag)| all | flag)
    }

    /// Queues an OK packet with the session's status.
    pub(crate) fn put_ok(&mut self, ok: OkPacket, more: u16) {
        let status = self.status() | more;
        self.io.put_ok(&OkPacket { status, ..ok });
    }

    /// OK that gives clients with session tracking the current database.
    pub(crate) fn put_ok_with_database(&mut self, more: u16) {
        let mut ok = OkPacket::default();
        if self.io.capabilities & CLIENT_SESSION_TRACK != 0
            && let Some(db) = self.client.database.name()
        {
            let changes = [StateEntry::Database(db.as_bytes()), StateEntry::Changed];
            ok.session_state = self.client.settings.tracking.report(changes);
        }
        self.put_ok(ok, more);
    }

    /// Shows others the session's transaction and pins, if there are or were any.
    pub(crate) fn publish(&mut self) {
        let open = self.branches.in_transaction();
        let busy = open || self.branches.pin_reasons().next().is_some();
        if busy || self.shown_busy {
            let pins: Vec<&str> = self.branches.pin_reasons().collect();
            // The youngest job is the one that waits.
            let moving = self.branches.claims.iter().map(|(job, _)| job).max();
            let moving = moving.filter(|_| self.branches.is_begun());
            let keeps = moving.map_or(0, |job| job.0);
            self.client.info.set_state(open, &pins.join(", "), keeps);
            self.shown_busy = busy;
        }
    }
}
