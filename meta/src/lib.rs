//! The metadata service: the catalog, id sequences, proxy registrations and settings, replicated by Raft.
//!
//! [`MetaNode`] is one node. It is either embedded in a proxy or runs as a separate process with an HTTP API
//! (`api.rs`). It persists its log through [`disk::Disk`]. Its state machine is in the `catalog` crate.

mod api;
pub mod disk;
pub mod encoding;
mod leases;
pub mod listener;
mod node;
mod probes;
pub mod raft;
pub mod run;
mod service;

pub use node::{MetaNode, NodeStartError, WitnessRequest};
pub use service::{MetaConfig, Service, ServiceOpenError};
