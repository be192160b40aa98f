//! Access to the servers: connections, table locks, fencing, and checks of settings, privileges and replicas.

pub(crate) mod connections;
pub(crate) mod external_claim;
pub(crate) mod external_privileges;
pub(crate) mod fencing;
pub(crate) mod primaries;
pub(crate) mod privileges;
pub(crate) mod settings;
pub(crate) mod table_locks;
