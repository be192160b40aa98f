//! Planning of SQL text that replaces, or is part of, a client's statement.

use crate::cached_plan::CachedPlan;
use crate::exec::{Run, plan};
use crate::session::{ExecError, Session};
use catalog::Catalog;
use router::Refusal;
use sql::Lexed;
use std::rc::Rc;

/// A statement text with its tokens and plan.
pub(crate) struct PlannedText<'t> {
    text: &'t [u8],
    pub(crate) lexed: Lexed,
    pub(crate) plan: Rc<CachedPlan>,
}

impl<'t> PlannedText<'t> {
    /// Tokenizes and plans the text under the session's settings. Fails on a syntax error.
    pub(crate) fn new(s: &Session, catalog: &Catalog, text: &'t [u8]) -> Result<Self, ExecError> {
        let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
        let mut lexed = Lexed::new(text, mode, flavor).map_err(Refusal::syntax)?;
        let plan = plan(&s.worker, &s.client, catalog, text, &mut lexed);
        Ok(Self { text, lexed, plan })
    }

    /// Returns `run` with this statement substituted for its own.
    pub(crate) fn in_place_of<'a>(&'a self, run: Run<'a>) -> Run<'a> {
        Run {
            text: self.text,
            lexed: &self.lexed,
            plan: &self.plan,
            ..run
        }
    }
}
