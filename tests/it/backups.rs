//! Cluster backups, the binlog archive, and restores, on real servers.

mod bad_input;
mod external_tools;
pub mod fixture;
pub mod point_in_time;
mod round_trip;
