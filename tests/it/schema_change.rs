//! DDL, views, triggers and stored programs.

pub mod basics;
pub mod create_select;
pub mod ddl_lock;
pub mod definitions;
pub mod epoch_barrier;
pub mod job_runner;
pub mod resumption;
pub mod stored_functions;
pub mod stored_objects;
pub mod triggers;
pub mod validation;
pub mod views;
