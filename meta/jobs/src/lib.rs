//! The runner of all durable jobs: resharding, schema changes, imports and provisioning.
//!
//! Every job is recorded in the catalog with its owner, a proxy incarnation ([`catalog::JobLease`]). Each
//! process has one [`JobRunner`], which takes over the jobs whose owner has lost its lease, and runs those
//! that it owns with the [`JobHandler`] of their type. A new type of job needs a [`catalog::JobType`] and a
//! handler whose steps are safe to repeat.

mod retry;
mod runner;

pub use retry::{JobError, record_failure, retry_job, run_with_retries};
pub use runner::{IncarnationSource, JobHandler, JobRunner};
