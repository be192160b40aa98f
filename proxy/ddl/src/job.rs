//! A DDL job in a real cluster: how it starts, how its progress reaches the catalog, and how it ends.

pub(crate) mod active_job;
pub(crate) mod ddl_lock;
mod ending;
mod environment;
mod fencing;
pub(crate) mod reservation;
pub(crate) mod rollback_window;
pub(crate) mod takeover;
