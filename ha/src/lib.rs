//! High availability: monitors the instances of each shard, repairs replication, and replaces primaries.
//!
//! Replication is the servers' own, with GTIDs and lossless semi-sync. Every proxy probes all instances and
//! publishes a [`Topology`]. One of them, the failover leader, also acts. What it does next is a function of
//! the catalog and the latest probes, so any proxy can take over at any point.
//!
//! [`observation`], [`diagnosis`], [`failover_candidate`] and [`machine`] have no I/O; [`server`] and
//! [`monitor`] are their drivers.
//! `docs/decisions/high-availability.md` explains why no acknowledged commit is lost.

pub mod diagnosis;
pub mod failover_candidate;
pub mod machine;
pub mod monitor;
pub mod observation;
mod provision;
pub mod server;
mod summary;
pub mod throttle;
pub mod topology;
mod verification;

pub use diagnosis::{Problem, ProblemKind};
pub use monitor::Monitor;
pub use provision::{DumpFiles, DumpStatement, ProvisionHandler, StoredDump, StoredDumpFinder};
pub use summary::InstanceSummary;
pub use topology::{InstanceReport, ShardReport, Topology};
pub use verification::VerificationHandler;
