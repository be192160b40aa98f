//! What a session knows of its client: who it is, its settings, its database, its prepared statements, and
//! what its last statements left.

use super::counters::Counters;
use super::current_database::CurrentDatabase;
use super::outcome::Last;
use super::settings::SessionSettings;
use super::statements::Statements;
use super::stop::Stop;
use super::turns::Turns;
use crate::plans::CachedPlan;
use crate::registry::SessionInfo;
use crate::statistics::recorder::Running;
use crate::users::LoginUser;
use crate::worker::Worker;
use catalog::Catalog;
use errors::ClientError;
use router::args::ParamRef;
use router::args::text_keys::TextKeys;
use router::{Args, PlanContext};
use shard::ConnClass;
use stats::trace::TraceContext;
use std::cell::OnceCell;
use std::sync::Arc;
use txn::{Gid, TransactionMode};

/// What a session has said of transactions over several shards.
#[derive(Debug, Default)]
pub(crate) struct TransactionChoice {
    /// SET shardwright_transaction_mode.
    pub mode: Option<TransactionMode>,
    /// SET shardwright_consistent_read: transactions and single reads see one moment of all shards.
    pub consistent_read: bool,
    /// The last transaction that was committed on several shards, or was to be.
    pub last_gid: Option<Gid>,
}

/// The client's side of a session's state.
pub(crate) struct ClientState {
    /// What others see of the session.
    pub info: Arc<SessionInfo>,
    /// Who it is.
    pub user: Arc<LoginUser>,
    /// What its server connections must have agreed on.
    pub class: ConnClass,
    /// The epoch by which the account in it was chosen.
    pub rights_of: Option<u64>,
    pub settings: SessionSettings,
    /// What its statements are a part of, unless they say it themselves.
    pub trace: Option<TraceContext>,
    /// Collation number of the login, which a reset comes back to.
    pub collation: u16,
    /// Its current database.
    pub database: CurrentDatabase,
    /// How far a change of structure is.
    pub turns: Turns,
    /// What NOW() is in the statement that runs, once that was needed.
    pub statement_time: OnceCell<Option<String>>,
    /// Several statements in one COM_QUERY are allowed.
    pub multi_statements: bool,
    /// What SHOW STATUS counts of it.
    pub counters: Counters,
    /// What its last statements left.
    pub last: Last,
    /// How its transactions over several shards end, if it has chosen; and the name of the last one.
    pub transactions: TransactionChoice,
    /// The mode of those that have not chosen.
    pub default_mode: TransactionMode,
    /// Prepared statements.
    pub statements: Statements,
    /// COMMIT RELEASE and the like: the session ends after the answer.
    pub release: bool,
    /// The statement that runs, until it is counted.
    pub running: Option<Running>,
}

impl ClientState {
    /// Notes what the statement that runs turned out to be, or what it runs in its place.
    pub(crate) fn runs(&mut self, plan: &CachedPlan) {
        if let Some(running) = &mut self.running {
            running.is(plan);
        }
    }

    /// As after a login: nothing is set, nothing prepared.
    pub(crate) fn reset(&mut self, worker: &Worker) {
        self.settings = SessionSettings::fresh(worker);
        self.settings.set_collation(worker, self.collation);
        self.last = Last::default();
        self.counters = Counters::default();
        self.transactions = TransactionChoice::default();
        self.statements.clear();
    }

    /// Makes a database current.
    pub(crate) fn use_database(&mut self, worker: &Worker, name: &str) -> Result<(), Stop> {
        let catalog = worker.catalog();
        let name = &*sql::name_case::as_kept(name, catalog.lower_case_names);
        self.authorize_entry(&catalog, name)?;
        if !router::scope::is_there(&catalog, name) {
            return Err(ClientError::unknown_database(name).into());
        }
        self.database = CurrentDatabase::of(worker, &catalog, name);
        self.info.set_identity(&self.user.name, Some(name));
        if let Some(rest) = self.settings.all.after_use() {
            self.settings.put(worker, rest);
        }
        Ok(())
    }

    /// The catalog of now, with the new table that the session fills.
    pub(crate) fn catalog(&self, worker: &Worker) -> Arc<Catalog> {
        let now = worker.catalog();
        match self.turns.filling.as_ref().map(|finish| now.apply(finish)) {
            Some(Ok(mut with_table)) => {
                with_table.epoch = now.epoch;
                Arc::new(with_table)
            }
            _ => now,
        }
    }

    /// How a transaction over several shards ends.
    pub(crate) fn transaction_mode(&self, worker: &Worker) -> TransactionMode {
        let shared = &worker.shared;
        let mode = self.transactions.mode.unwrap_or(self.default_mode);
        match mode {
            // Their XA survives crashes.
            TransactionMode::Compensating if !worker.flavor.get().mariadb => TransactionMode::Xa,
            TransactionMode::Auto if shared.xa_risk().is_none() => TransactionMode::Xa,
            TransactionMode::Auto => TransactionMode::Compensating,
            chosen => chosen,
        }
    }

    /// What the session's statements are planned against.
    pub(crate) fn plan_context<'c>(
        &'c self,
        worker: &Worker,
        catalog: &'c Catalog,
    ) -> PlanContext<'c> {
        PlanContext {
            catalog,
            database: self.database.name().filter(|_| !self.database.is_own()),
            in_own: self.database.is_own(),
            mode: self.settings.mode,
            flavor: worker.flavor.get(),
        }
    }

    /// The values of one execution, as routing reads them.
    pub(crate) fn args<'c>(
        &self,
        text_keys: &'c TextKeys,
        text: &'c [u8],
        tokens: &'c [sql::Token],
        params: &'c [ParamRef<'c>],
    ) -> Args<'c> {
        Args {
            text,
            tokens,
            mode: self.settings.mode,
            strings: self.settings.strings,
            params,
            text_keys,
        }
    }
}
