//! Collects evidence about running statements from their servers: lock waits and their blockers, plans, and
//! missing indexes. Nothing here is on the statement path, and no client SQL is executed.

mod conditions;
mod connections;
mod index_advice;
mod innodb_deadlock;
mod literals;
mod locks;
mod probe;
mod thread_waits;

pub use connections::Connections;
pub use innodb_deadlock::ServerDeadlock;
pub use literals::Literals;
pub use locks::{ServerLocks, clients, describe_threads};
pub use probe::{Prober, plan_of, shard_of};
pub use thread_waits::{ThreadWait, blocker_of, thread_waits};
