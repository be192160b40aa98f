//! Shared test infrastructure: servers, clusters, ports and waits.

pub mod bare_server;
pub mod binaries;
pub mod cluster;
pub mod configured;
pub mod management_account;
pub mod meta_node;
pub mod module_cluster;
pub mod ports;
pub mod replica;
pub mod server_status;
pub mod signal;
pub mod temp_dir;
pub mod tier;
pub mod wait;
