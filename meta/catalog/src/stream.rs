//! The catalog state of the change stream (docs/decisions/change-stream.md).
//!
//! A barrier commits in the same command as the DDL or cutover that it marks. So whatever crashes, a change
//! is in the stream exactly if it is in the catalog.

mod barrier;
mod layout;
mod rules;
mod state;
mod transitions;

pub use barrier::{BarrierId, BarrierOutcome, StreamBarrier, StreamStatement};
pub use layout::{LayoutChange, RowOrigin, StreamLayout};
pub use state::{ChangeStream, ChangeStreamState, NewStream, StreamRetention};
pub use transitions::StreamCommand;

/// The table in `shardwright_sys` that stores the events. A restore ends the stream, so backups omit it.
pub const CHUNK_TABLE: &str = "stream_chunk";
