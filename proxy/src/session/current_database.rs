//! A session's current database. The virtual database `shardwright` exists on no server: while it is current,
//! shard connections have no database and resolve only qualified table names.

use crate::worker::Worker;
use catalog::Catalog;
use std::rc::Rc;

/// The database that unqualified names refer to.
#[derive(Debug, Clone, Default)]
pub(crate) struct CurrentDatabase {
    name: Option<Rc<str>>,
    on_servers: Option<Rc<str>>,
    is_virtual: bool,
}

impl CurrentDatabase {
    /// Creates the value for an existing database.
    pub(crate) fn of(worker: &Worker, catalog: &Catalog, name: &str) -> Self {
        let name = worker.database_name(name);
        let is_virtual = router::analyze::system_tables::virtual_tables::is_own(catalog, &name);
        Self {
            on_servers: (!is_virtual).then(|| name.clone()),
            name: Some(name),
            is_virtual,
        }
    }

    /// Selects the database on shard connections only while the user has access to it.
    pub(crate) fn update_access(&mut self, has_any_privilege: bool) {
        self.on_servers = self
            .name
            .clone()
            .filter(|_| has_any_privilege && !self.is_virtual);
    }

    /// Returns true for the virtual database.
    pub(crate) fn is_virtual(&self) -> bool {
        self.is_virtual
    }

    /// Returns the name as the client sees it.
    pub(crate) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the database to select on shard connections.
    pub(crate) fn on_servers(&self) -> Option<&Rc<str>> {
        self.on_servers.as_ref()
    }

    /// Returns the name if shard connections are not in this database, and so would report another.
    pub(crate) fn name_if_not_on_servers(&self) -> Option<&str> {
        self.name().filter(|_| self.on_servers.is_none())
    }

    /// Unsets the current database if it is `name`, which is about to be dropped. Returns the previous value.
    pub(crate) fn take_if(&mut self, name: &str) -> Option<Self> {
        (self.name() == Some(name)).then(|| std::mem::take(self))
    }

    /// Undoes [`take_if`](Self::take_if).
    pub(crate) fn restore(&mut self, taken: Option<Self>) {
        if let Some(taken) = taken {
            *self = taken;
        }
    }
}
