//! Administration, monitoring and the process lifecycle.

pub mod add_shard;
pub mod admin_api;
pub mod bootstrap;
pub mod catalog_format;
pub mod dashboard;
pub mod dba_tools;
pub mod dumps;
pub mod exporters;
pub mod getting_started;
pub mod import;
pub mod lifecycle;
pub mod listings;
pub mod logs;
pub mod metadata_service;
pub mod observability;
pub mod online_settings;
pub mod peers;
pub mod proxy_protocol;
pub mod safeguards;
pub mod server_limits;
pub mod server_options;
pub mod server_settings;
pub mod server_state;
pub mod shardctl;
pub mod table_sizes;
