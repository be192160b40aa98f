//! Applies a session's settings and current database to a connection.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use crate::settings::{ACTIVE_ROLE, Settings};
use sql::Flavor;
use sql::ident::quote_name;
use std::rc::Rc;

impl ServerConn {
    /// Plans the prefixes that apply a session's settings, database and timestamp. They replace those planned
    /// for an earlier request, except a transaction start. A current database cannot be unset, so a session
    /// without one needs a connection without one.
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
        if let Some(db) = database.or(self.database.as_ref())
            && (self.needs_use || self.database.as_ref() != Some(db))
        {
            self.plan_use(Section::Session, db.clone(), settings);
        }
        self.plan_use_after_role();
    }

    fn plan_use(&mut self, section: Section, database: Rc<str>, settings: &Settings) {
        let sql = format!("USE {}", quote_name(&database));
        self.plan(section, &sql, Effect::Database(database));
        if let Some(set) = settings.set_after_use() {
            self.plan(section, &set, Effect::Harmless);
        }
    }

    /// True if SET ROLE NONE makes the server forget the privileges on the current database (MySQL 8.0).
    pub(super) fn loses_privileges_with_role(&self) -> bool {
        let flavor = Flavor::from_version(&self.version);
        !flavor.mariadb && flavor.version < 80_400
    }

    /// Gives the next request the role of its settings, and restores the privileges that a change of role
    /// loses. It follows the planned start of the transaction, which may deactivate all roles.
    pub(super) fn plan_use_after_role(&mut self) {
        let begin = self.planned_effects(Section::Transaction);
        let is_lost = begin
            .iter()
            .any(|effect| matches!(effect, Effect::PrivilegesLost));
        let is_reset = is_lost || begin.iter().any(|effect| matches!(effect, Effect::Role(_)));
        let planned =
            self.planned_effects(Section::Session)
                .iter()
                .find_map(|effect| match effect {
                    Effect::Settings(planned) => Some(planned),
                    _ => None,
                });
        let role = planned
            .unwrap_or(&self.settings)
            .get(ACTIVE_ROLE)
            .filter(|_| self.has_roles);
        let changes_role = role != self.role.as_deref().filter(|_| !is_reset);
        if changes_role {
            let sql = format!("SET ROLE {}", role.unwrap_or("NONE"));
            let role = role.map(Rc::from);
            self.plan(Section::Request, &sql, Effect::Role(role));
        }
        if is_lost || changes_role && self.loses_privileges_with_role() {
            self.plan_use_again();
        }
    }

    /// Returns the role that is active once the planned prefixes have run.
    pub(super) fn planned_role(&self) -> Option<Rc<str>> {
        let sections = [Section::Transaction, Section::Request];
        let effects = sections
            .into_iter()
            .flat_map(|section| self.planned_effects(section));
        effects.fold(self.role.clone(), |role, effect| match effect {
            Effect::Role(planned) => planned.clone(),
            Effect::PrivilegesLost => None,
            _ => role,
        })
    }

    /// Plans a change of the active role, if it is another one.
    pub fn plan_role(&mut self, role: Option<Rc<str>>) {
        if role == self.planned_role() {
            return;
        }
        let sql = format!("SET ROLE {}", role.as_deref().unwrap_or("NONE"));
        self.plan(Section::Request, &sql, Effect::Role(role));
        if self.loses_privileges_with_role() {
            self.plan_use_again();
        }
    }

    /// Records the role and database that relayed SET ROLE and USE statements have selected.
    pub fn note_relayed_session(&mut self, role: Option<Rc<str>>, database: Option<&str>) {
        self.role = role;
        self.database = database.map(Rc::from);
    }

    /// Plans a USE of the current database, which makes the server reload the privileges on it.
    fn plan_use_again(&mut self) {
        let mut database = self.database.clone();
        let mut settings = self.settings.clone();
        for effect in self.planned_effects(Section::Session) {
            match effect {
                Effect::Database(planned) => database = Some(planned.clone()),
                Effect::Settings(planned) => settings = planned.clone(),
                _ => {}
            }
        }
        if let Some(database) = database {
            self.plan_use(Section::Request, database, &settings);
        }
    }

    /// Plans unique_checks=1 for one request if `settings` would enable MariaDB's bulk insert mode. Call it
    /// after [`Self::plan_session`] with the same settings. The next request gets the session's value again.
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

    /// Applies a session's settings and database, and waits for the server to confirm.
    pub async fn use_session(
        &mut self,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Result<(), ShardError> {
        self.plan_session(settings, database);
        self.confirm().await
    }
}
