//! One module per top-level subcommand, with its arguments, requests and output.

pub(crate) mod admin;
pub(crate) mod advise;
pub(crate) mod alert;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod database;
pub(crate) mod index;
pub(crate) mod inspect;
pub(crate) mod instance;
pub(crate) mod job;
pub(crate) mod pki;
pub(crate) mod proxy;
pub(crate) mod reshard;
pub(crate) mod restore;
pub(crate) mod rule;
pub(crate) mod sequence;
pub(crate) mod session;
pub(crate) mod settings;
pub(crate) mod shard;
pub(crate) mod table;
pub(crate) mod traffic;
pub(crate) mod txn;
pub(crate) mod user;
pub(crate) mod version;
pub(crate) mod zone;
