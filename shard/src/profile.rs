//! The session state that sessions must share to reuse a connection unchanged, or to share a pipeline.

use crate::conn::{ConnClass, ServerConn};
use crate::settings::Settings;
use std::rc::Rc;

/// A session profile. Settings are interned, so they are compared by pointer.
#[derive(Debug, Clone)]
pub struct Profile {
    /// The capabilities and account fixed at login.
    pub class: ConnClass,
    /// The session settings.
    pub settings: Rc<Settings>,
    /// The current database.
    pub database: Option<Rc<str>>,
}

impl Profile {
    /// Returns true if a connection with one profile can serve a session with the other unchanged.
    pub fn equals(&self, other: &Profile) -> bool {
        self.has_settings_of(other) && self.database == other.database
    }

    /// Returns true if the profiles differ at most in the database.
    pub(crate) fn has_settings_of(&self, other: &Profile) -> bool {
        self.class == other.class && Rc::ptr_eq(&self.settings, &other.settings)
    }

    /// Returns true if `conn` can be switched to this profile. A current database cannot be unset.
    pub(crate) fn can_have(&self, conn: &ServerConn) -> bool {
        conn.class == self.class && (self.database.is_some() || conn.database.is_none())
    }

    /// Returns true if `conn` already matches this profile.
    pub(crate) fn is_of(&self, conn: &ServerConn) -> bool {
        conn.class == self.class && conn.is_ready_for(&self.settings, self.database.as_ref())
    }
}
