//! Creating, dropping, renaming and maintaining tables.

pub(crate) mod auto_increment;
pub(crate) mod collations;
pub(crate) mod create;
pub(crate) mod create_like;
pub(crate) mod create_select;
pub(crate) mod create_select_job;
pub(crate) mod create_select_session;
pub(crate) mod drop_rename;
pub(crate) mod foreign_keys;
pub(crate) mod maintenance;
mod restriction_warning;
pub(crate) mod sequences;
pub(crate) mod temporary;
