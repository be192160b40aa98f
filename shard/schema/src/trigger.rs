//! Checks that triggers use only rows of their own shard, and installs them on the shards.

mod colocation;
mod sync;

pub(crate) use colocation::check_colocated;
pub use sync::{definer_of, names, sync_triggers};
