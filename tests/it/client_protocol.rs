//! The MySQL protocol as clients and drivers use it.

pub mod clients;
pub mod cursors;
pub mod drivers;
pub mod error_codes;
pub mod malformed_packets;
pub mod metadata_cache;
pub mod parameters;
pub mod prepared;
