//! DDL for stored objects: views, routines, triggers and events, with their definers and dependencies.

pub(crate) mod definer;
pub(crate) mod dependents;
pub(crate) mod routed_routine;
pub(crate) mod routine;
pub(crate) mod routine_broadcast;
mod routine_job;
pub(crate) mod trigger;
pub(crate) mod view;
