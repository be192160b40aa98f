//! Takes views, routines, triggers and events along when tables move from or to an external server, and the
//! users when a database leaves the cluster (docs/decisions/stored-objects.md).

mod accounts;
mod cluster_rules;
mod definers;
mod dependencies;
pub(crate) mod events;
pub(crate) mod installation;
pub(crate) mod inventory;
pub mod planning;
pub(crate) mod statements;
