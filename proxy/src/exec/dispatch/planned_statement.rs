//! Planning of SQL text that replaces, or is part of, a client's statement.

use crate::cached_plan::CachedPlan;
use crate::exec::{Run, new_plan, plan};
use crate::session::client_state::ClientState;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::Catalog;
use router::parse::statement_flags::StoredCalls;
use sql::Lexed;
use std::rc::Rc;
use std::sync::Arc;

/// A statement text with its tokens and plan.
pub(crate) struct PlannedText<'t> {
    text: &'t [u8],
    pub(crate) lexed: Lexed,
    pub(crate) plan: Rc<CachedPlan>,
    pub(crate) catalog: Arc<Catalog>,
}

impl<'t> PlannedText<'t> {
    /// Tokenizes and plans the text under the session's settings. Fails on a syntax error.
    pub(crate) fn new(
        session: &Session,
        catalog: &Arc<Catalog>,
        text: &'t [u8],
    ) -> Result<Self, ExecError> {
        let mut lexed = session.lex(text)?;
        Ok(Self {
            text,
            plan: plan(&session.worker, &session.client, catalog, text, &mut lexed),
            lexed,
            catalog: catalog.clone(),
        })
    }

    /// Plans against the current catalog, after a wait during which tables may have moved.
    pub(crate) fn current(session: &Session, text: &'t [u8]) -> Result<Self, ExecError> {
        Self::new(session, &session.client.catalog(&session.worker), text)
    }

    /// Plans a statement again, against the current catalog and the session's current settings.
    pub(crate) fn again(
        worker: &Worker,
        client: &ClientState,
        text: &'t [u8],
        lexed: &Lexed,
    ) -> Self {
        let catalog = client.catalog(worker);
        let mut lexed = lexed.clone();
        let plan = if lexed.matches_name_case(catalog.lower_case_names) {
            let settings = lexed.key.iter().rposition(|b| *b == 0xff);
            lexed.key.truncate(settings.unwrap_or(0));
            plan(worker, client, &catalog, text, &mut lexed)
        } else {
            // The statement will be refused. Bypass the cache, which may have a plan for the same text under
            // the current name case setting.
            let calls = StoredCalls::Unknown;
            new_plan(worker, client, &catalog, text, &lexed, calls)
        };
        Self {
            text,
            lexed,
            plan,
            catalog,
        }
    }

    /// Returns `run` with this statement substituted for its own.
    pub(crate) fn in_place_of<'a>(&'a self, run: Run<'a>) -> Run<'a> {
        Run {
            text: self.text,
            lexed: &self.lexed,
            plan: &self.plan,
            catalog: &self.catalog,
            ..run
        }
    }
}
