//! Plans utility statements: SET, SHOW, transaction control and server administration.

pub mod listing;
pub(crate) mod local;
pub(crate) mod set;
pub(crate) mod show;
