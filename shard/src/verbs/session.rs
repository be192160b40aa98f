//! Settings and current database.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use crate::settings::Settings;
use sql::ident::quote_name;
use std::rc::Rc;

impl ServerConn {
    /// Plans what brings settings, database and clock to what a session wants, in place of what was planned
    /// for another request; the beginning of a transaction stays planned. A current database cannot be
    /// taken away again, so a session without one must be given a connection without one.
    pub fn plan_session(&mut self, settings: &Rc<Settings>, database: Option<&Rc<str>>) {
        self.unplan(Section::Session);
        self.unplan(Section::Request);
        self.plan_running_clock();
        if !Rc::ptr_eq(&self.settings, settings) {
            match self.settings.change_to(settings) {
                Some(set) => {
                    let effect = Effect::Settings(settings.clone());
                    self.plan(Section::Session, &set, effect);
                }
                None => self.settings = settings.clone(),
            }
        }
        if let Some(db) = database
            && self.database.as_ref() != Some(db)
        {
            let sql = format!("USE {}", quote_name(db));
            self.plan(Section::Session, &sql, Effect::Database(db.clone()));
            if let Some(set) = settings.behind_use() {
                self.plan(Section::Session, &set, Effect::Harmless);
            }
        }
    }

    /// Behind [`Self::plan_session`] with these settings: plans unique_checks for one request, if they would
    /// let MariaDB insert in bulk. The next request finds the session's own again.
    pub fn plan_no_bulk(&mut self, settings: &Settings) {
        let is_on = |v: &str| v == "1" || v.trim_matches('\'').eq_ignore_ascii_case("ON");
        let is_off = |name| settings.get(name).is_some_and(|v| !is_on(v));
        if is_off("unique_checks") && is_off("foreign_key_checks") {
            let mut checked = settings.clone();
            checked.set("unique_checks", "1");
            let effect = Effect::Settings(Rc::new(checked));
            self.plan(Section::Request, "SET unique_checks = 1", effect);
        }
    }

    /// Brings settings and database to what a session wants.
    pub async fn use_session(
        &mut self,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Result<(), ShardError> {
        self.plan_session(settings, database);
        self.confirm().await
    }
}
