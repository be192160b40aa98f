//! The authenticated caller of a request, and its name in the audit log.

use crate::role::required_for_command;
use admin_types::administrator::AdministratorRequest;
use admin_types::command::AdminCommand;
use catalog::Catalog;
use catalog::administrator::{AccessRole, AdminVerifier};

/// Maximum length of the name that a client gives for itself.
const CLIENT_CHARS_MAX: usize = 32;

/// What a caller has proved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identity {
    /// Nothing: the port is open to local clients.
    Anonymous,
    /// Knowledge of a role's token.
    Token(AccessRole),
    /// Knowledge of the password that an administrator had at the time.
    Person {
        name: String,
        verifier: AdminVerifier,
    },
}

/// An identity with its current role.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    identity: Identity,
    pub(crate) role: AccessRole,
}

impl Identity {
    /// Looks up the current role. Returns `None` for a person who was dropped or whose password has changed.
    pub(crate) fn resolve(self, catalog: &Catalog) -> Option<Caller> {
        let role = match &self {
            Identity::Anonymous => AccessRole::Admin,
            Identity::Token(role) => *role,
            Identity::Person { name, verifier } => {
                let known = catalog.administrators.get(name);
                known.filter(|a| a.verifier == *verifier)?.role
            }
        };
        Some(Caller {
            identity: self,
            role,
        })
    }
}

impl Caller {
    /// Returns the administrator's name, if the caller is one.
    pub(crate) fn person(&self) -> Option<&str> {
        match &self.identity {
            Identity::Person { name, .. } => Some(name),
            Identity::Anonymous | Identity::Token(_) => None,
        }
    }

    /// Returns the name for the audit log. `client` is what the client calls itself; nothing verifies it, so
    /// it only follows the authenticated part.
    pub(crate) fn audit_name(&self, client: &str) -> String {
        let client = client.chars().filter(char::is_ascii_graphic);
        let client = String::from_iter(client.take(CLIENT_CHARS_MAX));
        match &self.identity {
            Identity::Person { name, .. } => format!("administrator {name}"),
            Identity::Token(role) => format!("{} token ({client})", role.name()),
            Identity::Anonymous => format!("local client ({client})"),
        }
    }

    /// Returns the role that the caller needs for a command. Everybody may change their own password.
    pub(crate) fn role_needed_for(&self, command: &AdminCommand, catalog: &Catalog) -> AccessRole {
        match command {
            AdminCommand::Administrator(AdministratorRequest::SetAdministratorPassword {
                name,
                ..
            }) if self.person() == Some(name) => AccessRole::Viewer,
            other => required_for_command(other, catalog),
        }
    }
}
